//! Whose call begins next. Connections take turns; a call begins when there is room for its answer.
//!
//! Who does not read what was answered uses that room up, and there may be many of them. So a part of it is
//! kept for small answers to those that have read all before, whose sockets take them at once
//! ([`crate::pools::Pool::of_answers`]), and for fetches of those that have read many; large answers have a
//! pool of their own, and begin one in a turn, behind all small ones. Of those that wait for room the ones
//! that have read many answers go first, then the newest and the oldest by turns: whoever came after a crowd
//! need not wait until all of it has been given up.

use super::state::{is_produce, Connection};
use super::work_list::{Admission, Capacity, ResponseClass};
use crate::api::Request;
use crate::gateway::handlers::metadata::Cluster;
use crate::gateway::Gateway;
use crate::ids::ConnId;
use crate::limits::Limits;
use crate::time::Instant;
use crate::turn::Turn;

impl Gateway {
    /// Put a connection on the work list if it has something to do.
    pub fn schedule(&mut self, conn: ConnId) {
        let Some(connection) = self.conns.get_mut(&conn) else {
            return;
        };
        if !connection.is_scheduled && connection.has_queued() {
            connection.is_scheduled = true;
            self.work.ready.push_back(conn);
        }
    }

    /// Clients are served from now on: go on with what waited for that.
    pub fn schedule_all(&mut self) {
        let conns: Vec<ConnId> = self.conns.keys().copied().collect();
        conns.into_iter().for_each(|conn| self.schedule(conn));
    }

    /// A turn begins: one call with a large answer may.
    pub fn allow_large(&mut self) {
        self.work.began_large = false;
    }

    /// There is room for the next call of those that wait for this. A socket takes a small answer, but not
    /// whatever a fetch gives: what is kept back is for those only that have shown that they read.
    fn capacity_for(&self, class: ResponseClass) -> Capacity {
        let pools = &self.pools;
        let (proven, others) = match class {
            ResponseClass::Fetch => (pools.fetches.has_room(), pools.fetches.spare() > 0),
            ResponseClass::Small => (pools.replies.has_room(), pools.replies.has_room()),
            ResponseClass::Large => {
                let capacity = pools.large_replies.room() > self.work.response_reserved;
                (capacity, capacity)
            }
        };
        Capacity { proven, others }
    }

    /// Let the next connection on the work list begin a call, if it may. False if there is none.
    pub fn run_next_conn(&mut self, turn: &mut Turn) -> bool {
        let mut next = self.work.ready.pop_front().map(|conn| (conn, false));
        for class in [
            ResponseClass::Fetch,
            ResponseClass::Small,
            ResponseClass::Large,
        ] {
            let large = class == ResponseClass::Large;
            if next.is_none() && !(large && self.work.began_large) {
                let capacity = self.capacity_for(class);
                let waiting = self.work.waiting(class).pop(capacity);
                next = waiting.map(|conn| (conn, large));
            }
        }
        if let Some((conn, large)) = next {
            self.run_conn(turn, conn, large);
        }
        next.is_some()
    }

    /// Connections may begin calls now, and no input will come to make them.
    pub fn has_runnable(&self) -> bool {
        let work = &self.work;
        let waiting = [
            (&work.fetches, ResponseClass::Fetch),
            (&work.replies, ResponseClass::Small),
            (&work.large, ResponseClass::Large),
        ];
        let mut waiting = waiting.into_iter();
        !work.ready.is_empty() || waiting.any(|(list, class)| list.any(self.capacity_for(class)))
    }

    /// Calls that were heard are to begin, or wait for room in a pool: who holds it without moving soon
    /// lets go. Or they wait for their own socket.
    pub fn has_queued_requests(&self, turn: &Turn) -> bool {
        let sockets = &mut self.sockets_waited_for(&turn.config.limits);
        !self.work.is_empty() || sockets.any(|until| until > turn.now.mono)
    }

    /// Connections whose next call waits until their socket has taken something: how long a stop waits for
    /// that.
    pub fn sockets_waited_for(&self, limits: &Limits) -> impl Iterator<Item = Instant> + '_ {
        let most_ms = limits.pressed_stall_ms;
        let blocked = |connection: &&Connection| {
            !connection.gone && connection.has_queued() && connection.unsent() > 0
        };
        let blocked = self.conns.values().filter(blocked);
        blocked.map(move |connection| connection.sent_at.plus_millis(most_ms))
    }

    /// How a connection's next call with such an answer goes on; it has come to its turn among large ones,
    /// or has not.
    fn admission(&self, class: ResponseClass, connection: &Connection, in_turn: bool) -> Admission {
        let has_read = connection.unsent() == 0;
        let capacity = self.capacity_for(class).of(connection.is_proven());
        let spare = match class {
            ResponseClass::Fetch => self.pools.fetches.spare() > 0,
            ResponseClass::Small => self.pools.replies.spare() > 0,
            ResponseClass::Large => has_read && capacity && in_turn,
        };
        match (spare, has_read) {
            (true, _) => Admission::Begins,
            (false, false) => Admission::WaitsForSocket,
            (false, true) if capacity && class != ResponseClass::Large => Admission::Begins,
            (false, true) => Admission::WaitsForMemory,
        }
    }

    /// A parked fetch is to read again. It holds no room for that, and one record may wake thousands: it waits
    /// for room with those that are yet to begin.
    pub fn resume_fetch(&mut self, turn: &mut Turn, token: u64) {
        let capacity = self.capacity_for(ResponseClass::Fetch);
        let conn = self.in_flight.get(&token).map(|in_flight| in_flight.conn);
        let Some((conn, connection)) =
            conn.and_then(|conn| Some((conn, self.conns.get_mut(&conn)?)))
        else {
            return;
        };
        let proven = connection.is_proven();
        if connection.woken_fetch.is_none() && capacity.of(proven) {
            return self.start_fetch_round(turn, token);
        }
        connection.woken_fetch = Some(token);
        if !std::mem::replace(&mut connection.is_scheduled, true) {
            self.work.fetches.push(conn, proven);
        }
    }

    /// Begin this connection's next call, if it may; `large` if it has waited for its turn as a large one.
    fn run_conn(&mut self, turn: &mut Turn, conn: ConnId, large: bool) {
        let Some(connection) = self.conns.get_mut(&conn) else {
            return;
        };
        connection.is_scheduled = false;
        // It may have ended meanwhile, with its connection.
        if let Some(token) = connection
            .woken_fetch
            .take()
            .filter(|token| self.in_flight.contains_key(token))
        {
            return self.resume_fetch(turn, token);
        }
        let Some((_, request, _)) = connection.waiting().front() else {
            return self.forget_if_done(conn);
        };
        let (produce, gone) = (is_produce(request), connection.gone);
        // Listed again when a call ends, or when the socket takes something.
        let in_turn = connection.running == 0 || (produce && connection.running_produce);
        let in_turn = in_turn || planted!(turn, RequestsOvertakeOnConnection);
        if !in_turn || connection.unsent() > turn.config.limits.unsent_per_connection {
            return;
        }
        if !gone && !self.is_admitted(turn, conn, large) {
            return;
        }
        let connection = self.conns.get_mut(&conn);
        let Some((connection, first)) =
            connection.and_then(|connection| connection.pop().map(|it| (connection, it)))
        else {
            return;
        };
        connection.next_response_class = None;
        let (id, request, held) = first;
        if gone && !produce {
            self.request_pool(produce).give(held);
            return self.schedule_or_forget(conn);
        }
        connection.running += 1;
        connection.running_produce = produce;
        self.schedule(conn);
        self.begin(turn, conn, id, request, held);
    }

    /// A connection's next call may begin. If not, it waits, for room or for its socket.
    fn is_admitted(&mut self, turn: &mut Turn, conn: ConnId, large: bool) -> bool {
        let class = self.next_response_class_of(turn, conn);
        let Some(connection) = self.conns.get(&conn) else {
            return false;
        };
        match self.admission(class, connection, large) {
            Admission::Begins => {
                self.work.began_large |= class == ResponseClass::Large;
                true
            }
            // Listed again when it has taken something.
            Admission::WaitsForSocket => false,
            Admission::WaitsForMemory => {
                let proven = connection.is_proven();
                if let Some(connection) = self.conns.get_mut(&conn) {
                    connection.is_scheduled = true;
                }
                self.work.waiting(class).push(conn, proven);
                false
            }
        }
    }

    /// What the answer to a connection's next call needs.
    fn next_response_class_of(&mut self, turn: &Turn, conn: ConnId) -> ResponseClass {
        let Some(connection) = self.conns.get_mut(&conn) else {
            return ResponseClass::Small;
        };
        let Some((_, request, _)) = connection.waiting().front() else {
            return ResponseClass::Small;
        };
        let metadata = turn.image.offset();
        let known = connection
            .next_response_class
            .filter(|(of, _)| *of == metadata);
        let cluster = Cluster::of(turn);
        let small = turn.config.limits.small_answer_bytes;
        let (_, class) = known.unwrap_or_else(|| {
            let class = match request {
                Request::Fetch(_) => ResponseClass::Fetch,
                request if cluster.creates(request) => ResponseClass::Large,
                request if cluster.response_bytes(request) > small => ResponseClass::Large,
                _ => ResponseClass::Small,
            };
            (metadata, class)
        });
        connection.next_response_class = Some((metadata, class));
        class
    }

    /// A call is the ledger's: its answer will hold so much. Until it ends ([`Gateway::release_response`]).
    pub fn reserve_response(&mut self, bytes: u64) {
        self.work.response_reserved += bytes;
    }

    /// The answer is there, or there is none.
    pub fn release_response(&mut self, bytes: u64) {
        self.work.response_reserved -= bytes;
    }

    /// What was promised is what calls that are open hold.
    pub fn check_response_reservations(&self) {
        let response_reserved: u64 = self
            .in_flight
            .values()
            .map(|in_flight| in_flight.response_reserved)
            .sum();
        assert_eq!(
            response_reserved, self.work.response_reserved,
            "promises are miscounted"
        );
    }
}
