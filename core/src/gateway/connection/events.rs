//! Connections: each one's calls in order, what it holds, and when it is given up.
//!
//! A connection executes in order; only Produce overlaps Produce. Connections take turns, one call
//! each, from a work list (`admission.rs`): however many calls a client sends at once, nothing recurses over
//! them. A call that would make the shard hold more than it may waits, and its connection with it.

use super::state::{is_produce, Connection, Pace};
use crate::api::{Request, Response};
use crate::contract::{Appetite, CloseReason};
use crate::gateway::Gateway;
use crate::ids::{CallId, ConnId};
use crate::pools::{Pool, Pools, LANES};
use crate::turn::Turn;

/// Of what a connection holds this part must move in the time in which a little must, where room is short.
const PACE_PART: u64 = 64;

impl Gateway {
    pub fn connect(&mut self, turn: &mut Turn, conn: ConnId, listener: usize) {
        self.conns
            .insert(conn, Connection::new(turn.now.mono, listener));
        self.watch(turn, conn);
    }

    /// How much client work the shard takes now.
    pub fn appetite(&self) -> Appetite {
        Appetite {
            frame_bytes: self.pools.frames.room(),
            produce_bytes: self.pools.produces.room(),
            request_bytes: self.pools.requests.room(),
            large_bytes: [self.pools.produces.spare(), self.pools.requests.spare()],
        }
    }

    /// Connections that this shard knows: for checkers.
    pub fn connections(&self) -> usize {
        self.conns.len()
    }

    /// What clients make this shard hold: for checkers.
    pub fn pools(&self) -> &Pools {
        &self.pools
    }

    /// The pool that a request of this kind is charged to.
    pub fn request_pool(&mut self, produce: bool) -> &mut Pool {
        match produce {
            true => &mut self.pools.produces,
            false => &mut self.pools.requests,
        }
    }

    pub fn client(
        &mut self,
        turn: &mut Turn,
        conn: ConnId,
        id: CallId,
        request: Request,
        held: u64,
    ) {
        let Some(connection) = self
            .conns
            .get_mut(&conn)
            .filter(|connection| !connection.gone)
        else {
            return;
        };
        connection.heard_at = turn.now.mono;
        if connection.running == 0 && !connection.has_queued() && connection.unsent() == 0 {
            connection.rounds = connection.rounds.saturating_add(1);
        }
        let produce = is_produce(&request);
        connection.push(id, request, held);
        self.purgatory.queued_behind(&connection.open);
        self.request_pool(produce).take(held);
        self.schedule(conn);
    }

    /// So much of a connection has arrived and is not decoded, a `whole` request first or not.
    pub fn receiving(&mut self, turn: &mut Turn, conn: ConnId, bytes: u64, whole: bool) {
        let least = turn.config.limits.pressed_pace_bytes;
        let Some(connection) = self
            .conns
            .get_mut(&conn)
            .filter(|connection| !connection.gone)
        else {
            return;
        };
        let receiving = connection.is_receiving();
        let before = std::mem::replace(&mut connection.receiving, bytes);
        connection.received = whole;
        (connection.heard_at, connection.received_at) = (turn.now.mono, turn.now.mono);
        let begins = connection.is_receiving() && !receiving;
        match begins || bytes < before {
            true => connection.pace_in = Pace::new(turn.now.mono),
            false => {
                // The more it holds, the faster it must come.
                let least = least.max(bytes / PACE_PART);
                connection
                    .pace_in
                    .moved(turn.now.mono, bytes - before, least);
            }
        }
        if whole {
            self.purgatory.queued_behind(&connection.open);
        }
        self.pools.frames.give(before);
        self.pools.frames.take(bytes);
        if begins {
            self.watch(turn, conn);
        }
    }

    /// The socket took so much of what was answered.
    pub fn sent(&mut self, turn: &mut Turn, conn: ConnId, bytes: u64) {
        let least = turn.config.limits.pressed_pace_bytes;
        let Some(connection) = self.conns.get_mut(&conn) else {
            return;
        };
        (connection.heard_at, connection.sent_at) = (turn.now.mono, turn.now.mono);
        let least = least.max(connection.held() / PACE_PART);
        connection.pace_out.moved(turn.now.mono, bytes, least);
        // Answers leave in order, so which lane's bytes went is known only when all have; records are
        // the ones that are short, and small answers are not.
        let mut left = bytes;
        for lane in [0, 2, 1] {
            let taken = left.min(connection.unsent[lane]);
            connection.unsent[lane] -= taken;
            left -= taken;
            self.pools.answers(lane).give(taken);
        }
        if planted!(turn, UnblockedConnectionNotScheduled) {
            return;
        }
        self.schedule(conn);
    }

    /// An answer goes out.
    pub fn send_response(
        &mut self,
        turn: &mut Turn,
        conn: ConnId,
        id: CallId,
        mut response: Response,
    ) {
        self.addresses(turn, conn).rewrite(&mut response);
        let Some(connection) = self
            .conns
            .get_mut(&conn)
            .filter(|connection| !connection.gone)
        else {
            return;
        };
        if connection.unsent() == 0 {
            if !planted!(turn, ResponseDelayedByIdleTime) {
                connection.sent_at = turn.now.mono;
            }
            connection.pace_out = Pace::new(turn.now.mono);
        }
        let held = response.held_bytes();
        let lane = match &response {
            Response::Fetch(_) => 0,
            _ if held <= turn.config.limits.small_answer_bytes => 1,
            _ => 2,
        };
        connection.unsent[lane] += held;
        self.pools.answers(lane).take(held);
        turn.out.replies.push((conn, id, response));
        self.watch(turn, conn);
    }

    /// A call of this connection is over: the next may begin.
    pub fn request_ended(&mut self, conn: ConnId) {
        if let Some(connection) = self.conns.get_mut(&conn) {
            connection.running -= 1;
            self.schedule_or_forget(conn);
        }
    }

    /// The client sends no more: nobody would notice that it is gone while a fetch waits.
    pub fn leaving(&mut self, turn: &mut Turn, conn: ConnId) {
        let Some(connection) = self.conns.get_mut(&conn) else {
            return;
        };
        connection.leaving = true;
        for token in connection.open.clone() {
            self.respond_now(turn, token);
        }
    }

    /// True if the client of this connection waits for nothing new.
    pub fn is_leaving(&self, conn: ConnId) -> bool {
        self.conns
            .get(&conn)
            .is_none_or(|connection| connection.leaving || connection.gone)
    }

    /// The connection is gone. Its parked calls end; what it produced before is still done.
    pub fn hangup(&mut self, turn: &mut Turn, conn: ConnId) {
        let Some(connection) = self
            .conns
            .get_mut(&conn)
            .filter(|connection| !connection.gone)
        else {
            return;
        };
        connection.gone = true;
        self.sessions.close(conn);
        let (receiving, unsent) = (connection.receiving, connection.unsent);
        (connection.receiving, connection.unsent) = (0, [0; LANES]);
        let open = match planted!(turn, ClosedConnectionStaysParked) {
            true => Default::default(),
            false => connection.open.clone(),
        };
        let check_at = connection.check_at;
        self.pools.frames.give(receiving);
        for (lane, bytes) in unsent.into_iter().enumerate() {
            self.pools.answers(lane).give(bytes);
        }
        self.timeouts.deadlines.cancel(check_at, conn);
        if open.is_empty() && planted!(turn, IdleClosedConnectionLeaks) {
            return;
        }
        for token in open {
            self.cancel(turn, token);
        }
        self.schedule_or_forget(conn);
    }

    pub fn schedule_or_forget(&mut self, conn: ConnId) {
        self.schedule(conn);
        self.forget_if_done(conn);
    }

    pub fn forget_if_done(&mut self, conn: ConnId) {
        let done = |connection: &&Connection| {
            connection.gone && !connection.has_queued() && connection.running == 0
        };
        if self.conns.get(&conn).filter(done).is_some() {
            self.conns.remove(&conn);
        }
    }

    /// Give a connection up.
    pub fn close(&mut self, turn: &mut Turn, conn: ConnId, why: CloseReason) {
        if self
            .conns
            .get(&conn)
            .is_some_and(|connection| !connection.gone)
        {
            turn.out.closes.push((conn, why));
            self.hangup(turn, conn);
        }
    }
}
