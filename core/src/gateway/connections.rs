//! Connections: each one's calls in order, what it holds, and when it is given up.
//!
//! A connection executes in order; only Produce overlaps Produce. Connections take turns, one call
//! each, from a work list (`admission.rs`): however many calls a client sends at once, nothing recurses over
//! them. A call that would make the shard hold more than it may waits, and its connection with it.

use super::connection::{is_produce, Conn, Pace};
use super::Gateway;
use crate::api::{Request, Response};
use crate::contract::{Appetite, CloseReason};
use crate::ids::{CallId, ConnId};
use crate::pools::{Pool, Pools, LANES};
use crate::turn::Turn;

/// Of what a connection holds this part must move in the time in which a little must, where room is short.
const PACE_PART: u64 = 64;

impl Gateway {
    pub fn connect(&mut self, turn: &mut Turn, conn: ConnId, listener: usize) {
        self.conns.insert(conn, Conn::new(turn.now.mono, listener));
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
        call: CallId,
        request: Request,
        held: u64,
    ) {
        let Some(row) = self.conns.get_mut(&conn).filter(|row| !row.gone) else {
            return;
        };
        row.heard_at = turn.now.mono;
        if row.running == 0 && !row.has_calls() && row.unsent() == 0 {
            row.rounds = row.rounds.saturating_add(1);
        }
        let produce = is_produce(&request);
        row.push((call, request, held));
        self.parked.queued_behind(&row.open);
        self.request_pool(produce).take(held);
        self.list(conn);
    }

    /// So much of a connection has arrived and is not decoded, a `whole` request first or not.
    pub fn receiving(&mut self, turn: &mut Turn, conn: ConnId, bytes: u64, whole: bool) {
        let least = turn.config.limits.pressed_pace_bytes;
        let Some(row) = self.conns.get_mut(&conn).filter(|row| !row.gone) else {
            return;
        };
        let receiving = row.is_receiving();
        let before = std::mem::replace(&mut row.receiving, bytes);
        row.received = whole;
        (row.heard_at, row.received_at) = (turn.now.mono, turn.now.mono);
        let begins = row.is_receiving() && !receiving;
        match begins || bytes < before {
            true => row.pace_in = Pace::new(turn.now.mono),
            false => {
                // The more it holds, the faster it must come.
                let least = least.max(bytes / PACE_PART);
                row.pace_in.moved(turn.now.mono, bytes - before, least);
            }
        }
        if whole {
            self.parked.queued_behind(&row.open);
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
        let Some(row) = self.conns.get_mut(&conn) else {
            return;
        };
        (row.heard_at, row.sent_at) = (turn.now.mono, turn.now.mono);
        let least = least.max(row.held() / PACE_PART);
        row.pace_out.moved(turn.now.mono, bytes, least);
        // Answers leave in order, so which lane's bytes went is known only when all have; records are
        // the ones that are short, and small answers are not.
        let mut left = bytes;
        for lane in [0, 2, 1] {
            let taken = left.min(row.unsent[lane]);
            row.unsent[lane] -= taken;
            left -= taken;
            self.pools.answers(lane).give(taken);
        }
        if planted!(turn, UnblockedConnectionNotScheduled) {
            return;
        }
        self.list(conn);
    }

    /// An answer goes out.
    pub fn hand_over(
        &mut self,
        turn: &mut Turn,
        conn: ConnId,
        call: CallId,
        mut response: Response,
    ) {
        self.addresses(turn, conn).rewrite(&mut response);
        let Some(row) = self.conns.get_mut(&conn).filter(|row| !row.gone) else {
            return;
        };
        if row.unsent() == 0 {
            if !planted!(turn, ResponseDelayedByIdleTime) {
                row.sent_at = turn.now.mono;
            }
            row.pace_out = Pace::new(turn.now.mono);
        }
        let held = response.held_bytes();
        let lane = match &response {
            Response::Fetch(_) => 0,
            _ if held <= turn.config.limits.small_answer_bytes => 1,
            _ => 2,
        };
        row.unsent[lane] += held;
        self.pools.answers(lane).take(held);
        turn.out.replies.push((conn, call, response));
        self.watch(turn, conn);
    }

    /// A call of this connection is over: the next may begin.
    pub fn call_over(&mut self, conn: ConnId) {
        if let Some(row) = self.conns.get_mut(&conn) {
            row.running -= 1;
            self.list_or_forget(conn);
        }
    }

    /// The client sends no more: nobody would notice that it is gone while a fetch waits.
    pub fn leaving(&mut self, turn: &mut Turn, conn: ConnId) {
        let Some(row) = self.conns.get_mut(&conn) else {
            return;
        };
        row.leaving = true;
        for token in row.open.clone() {
            self.give_up(turn, token);
        }
    }

    /// True if the client of this connection waits for nothing new.
    pub fn is_leaving(&self, conn: ConnId) -> bool {
        self.conns
            .get(&conn)
            .is_none_or(|row| row.leaving || row.gone)
    }

    /// The connection is gone. Its parked calls end; what it produced before is still done.
    pub fn hangup(&mut self, turn: &mut Turn, conn: ConnId) {
        let Some(row) = self.conns.get_mut(&conn).filter(|row| !row.gone) else {
            return;
        };
        row.gone = true;
        self.sessions.close(conn);
        let (receiving, unsent) = (row.receiving, row.unsent);
        (row.receiving, row.unsent) = (0, [0; LANES]);
        let open = match planted!(turn, ClosedConnectionStaysParked) {
            true => Default::default(),
            false => row.open.clone(),
        };
        let looked_at = row.looked_at;
        self.pools.frames.give(receiving);
        for (lane, bytes) in unsent.into_iter().enumerate() {
            self.pools.answers(lane).give(bytes);
        }
        self.patience.deadlines.cancel(looked_at, conn);
        if open.is_empty() && planted!(turn, IdleClosedConnectionLeaks) {
            return;
        }
        for token in open {
            self.cancel(turn, token);
        }
        self.list_or_forget(conn);
    }

    pub fn list_or_forget(&mut self, conn: ConnId) {
        self.list(conn);
        self.forget_if_done(conn);
    }

    pub fn forget_if_done(&mut self, conn: ConnId) {
        let done = |row: &&Conn| row.gone && !row.has_calls() && row.running == 0;
        if self.conns.get(&conn).filter(done).is_some() {
            self.conns.remove(&conn);
        }
    }

    /// Give a connection up.
    pub fn close(&mut self, turn: &mut Turn, conn: ConnId, why: CloseReason) {
        if self.conns.get(&conn).is_some_and(|row| !row.gone) {
            turn.out.closes.push((conn, why));
            self.hangup(turn, conn);
        }
    }
}
