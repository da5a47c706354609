//! Handles the events of a client connection: connect, bytes received, request decoded, bytes sent and hangup.
//!
//! A connection runs its requests in order, and only a Produce may overlap another Produce. Requests are queued here
//! and started by `admission.rs`.

use super::state::{Connection, Pace, is_produce};
use crate::api::{Request, Response};
use crate::contract::{AuditEvent, CloseReason, Origin, ReadBudget};
use crate::gateway::Gateway;
use crate::gateway::login::state::Login;
use crate::ids::{ConnId, RequestId};
use crate::pools::{LANES, Pool, Pools};
use crate::turn::Turn;

/// Under memory pressure, a connection must move this fraction of what it holds in each stall interval.
const PACE_PART: u64 = 64;
/// A reader never has to move more, because the broker has chosen the size of its response.
const READ_PACE_MAX: u64 = 128 << 10;

impl Gateway {
    pub fn connect(&mut self, turn: &mut Turn, conn: ConnId, origin: Origin) {
        let listener = origin.listener;
        let settings = self.listeners.get(listener);
        let needs_login = settings.is_some_and(|it| !it.mechanisms.is_empty());
        let login = Login::new(turn, origin, needs_login);
        let has_certificate = login.identity().principal.is_user();
        self.conns
            .insert(conn, Connection::new(turn.now.mono, listener, login));
        if listener == Origin::PROXIED {
            return self.watch(turn, conn);
        }
        if has_certificate {
            let event = AuditEvent::Login {
                mechanism: None,
                is_renewal: false,
            };
            self.audit(turn, conn, event);
        }
        self.watch(turn, conn);
        self.charge_connection(turn, conn);
    }

    /// How many more bytes of requests the shard accepts now.
    pub fn read_budget(&self) -> ReadBudget {
        ReadBudget {
            frame_bytes: self.pools.frames.available(),
            produce_bytes: self.pools.produces.available(),
            request_bytes: self.pools.requests.available(),
            large_bytes: [self.pools.produces.spare(), self.pools.requests.spare()],
        }
    }

    pub fn connections(&self) -> usize {
        self.conns.len()
    }

    pub fn pools(&self) -> &Pools {
        &self.pools
    }

    /// The pool that a request of this kind is charged to.
    pub fn request_pool(&mut self, produce: bool) -> &mut Pool {
        if produce {
            &mut self.pools.produces
        } else {
            &mut self.pools.requests
        }
    }

    pub fn client(
        &mut self,
        turn: &mut Turn,
        conn: ConnId,
        id: RequestId,
        request: Request,
        held: u64,
    ) {
        let Some(connection) = self.conns.get_mut(&conn).filter(|it| !it.gone) else {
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

    /// Records the bytes of a connection that have arrived and are not decoded. `whole` says that they start with a
    /// complete request.
    pub fn receiving(&mut self, turn: &mut Turn, conn: ConnId, bytes: u64, whole: bool) {
        let least = turn.config.limits.pressed_pace_bytes;
        let Some(connection) = self.conns.get_mut(&conn).filter(|it| !it.gone) else {
            return;
        };
        let receiving = connection.is_receiving();
        let before = std::mem::replace(&mut connection.receiving, bytes);
        connection.received = whole;
        (connection.heard_at, connection.received_at) = (turn.now.mono, turn.now.mono);
        let begins = connection.is_receiving() && !receiving;
        connection.is_left_unread = receiving && bytes == before;
        if begins || bytes <= before {
            connection.pace_in = Pace::new(turn.now.mono)
        } else {
            // A connection that holds more must send faster.
            let least = least.max(bytes / PACE_PART);
            connection
                .pace_in
                .moved(turn.now.mono, bytes - before, least);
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

    /// Releases response bytes that the socket has taken.
    pub fn sent(&mut self, turn: &mut Turn, conn: ConnId, bytes: u64) {
        let least = turn.config.limits.pressed_pace_bytes;
        let Some(connection) = self.conns.get_mut(&conn) else {
            return;
        };
        (connection.heard_at, connection.sent_at) = (turn.now.mono, turn.now.mono);
        connection.sent_bytes += bytes;
        let least = least.max((connection.held() / PACE_PART).min(READ_PACE_MAX));
        connection.pace_out.moved(turn.now.mono, bytes, least);
        // The lane of these bytes is unknown until all have left, so the scarcest pool is credited first.
        let mut left = bytes;
        for lane in [0, 2, 1] {
            let taken = left.min(connection.unsent[lane]);
            connection.unsent[lane] -= taken;
            left -= taken;
            self.pools.responses(lane).give(taken);
        }
        planted!(turn, UnblockedConnectionNotScheduled => return);
        self.schedule(conn);
    }

    /// Passes a response to the driver, and charges it to a pool until the socket has taken it. Only
    /// [`Gateway::respond`] calls it.
    pub fn send_response(
        &mut self,
        turn: &mut Turn,
        conn: ConnId,
        id: RequestId,
        mut response: Response,
    ) {
        self.addresses(turn, conn).rewrite(&mut response);
        self.note_added_offsets(turn, conn, &response);
        let Some(connection) = self.conns.get_mut(&conn).filter(|it| !it.gone) else {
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
            Response::Fetch(_) | Response::ShareFetch(_) => 0,
            _ if held <= turn.config.limits.small_answer_bytes => 1,
            _ => 2,
        };
        connection.unsent[lane] += held;
        self.pools.responses(lane).take(held);
        turn.out.replies.push((conn, id, response));
        self.watch(turn, conn);
    }

    /// Lets the connection's next request start.
    pub fn request_ended(&mut self, conn: ConnId) {
        if let Some(connection) = self.conns.get_mut(&conn) {
            connection.running -= 1;
            self.schedule_or_forget(conn);
        }
    }

    /// The client has closed its side. Its parked requests respond now, because its final hangup would go unnoticed.
    pub fn leaving(&mut self, turn: &mut Turn, conn: ConnId) {
        let Some(connection) = self.conns.get_mut(&conn) else {
            return;
        };
        connection.leaving = true;
        for token in connection.open.clone() {
            self.respond_now(turn, token);
        }
    }

    /// Whether the client has closed its side or hung up.
    pub fn is_leaving(&self, conn: ConnId) -> bool {
        self.conns.get(&conn).is_none_or(|it| it.leaving || it.gone)
    }

    /// Whether the client has hung up.
    pub fn is_gone(&self, conn: ConnId) -> bool {
        self.conns.get(&conn).is_none_or(|it| it.gone)
    }

    /// Ends the parked requests of a closed connection. Batches that it has already sent are still appended.
    pub fn hangup(&mut self, turn: &mut Turn, conn: ConnId) {
        let Some(connection) = self.conns.get_mut(&conn).filter(|it| !it.gone) else {
            return;
        };
        connection.gone = true;
        self.sessions.close(turn, conn);
        self.pauses
            .shift(connection.paused_until.take(), None, conn);
        let receiving = connection.receiving;
        let unsent = connection.unsent;
        (connection.receiving, connection.unsent) = (0, [0; LANES]);
        let open = planted!(turn, ClosedConnectionStaysParked => Default::default(), else connection.open.clone());
        let check_at = connection.check_at;
        self.pools.frames.give(receiving);
        for (lane, bytes) in unsent.into_iter().enumerate() {
            self.pools.responses(lane).give(bytes);
        }
        self.timeouts.deadlines.cancel(check_at, conn);
        self.close_share_session(turn, conn);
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
        let is_done = |it: &Connection| it.gone && !it.has_queued() && it.running == 0;
        if self.conns.get(&conn).is_some_and(is_done) {
            self.conns.remove(&conn);
        }
    }

    /// Tells the driver to close a connection, and forgets it.
    pub fn close(&mut self, turn: &mut Turn, conn: ConnId, why: CloseReason) {
        if !self.is_gone(conn) {
            turn.out.closes.push((conn, why));
            self.hangup(turn, conn);
        }
    }
}
