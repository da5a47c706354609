//! Decides which connection starts its next request. Connections take turns, and a request starts only when there is
//! memory for its response.
//!
//! Many clients that do not read their responses can use that memory up. So part of it is reserved
//! ([`crate::pools::Pool::of_responses`]): for small responses to clients that have read everything so far, and for
//! fetches of clients that have read many responses. Large responses have their own pool, and one starts per turn,
//! after all small ones.
//!
//! Among waiting connections, proven readers alternate with the others. Of the others, the newest and the oldest
//! alternate, so a client that arrives after a crowd does not wait until the whole crowd has timed out.

use super::state::{Connection, Queued, is_produce};
use super::work_list::{Admission, Capacity, ResponseClass};
use crate::api::Request;
use crate::gateway::Gateway;
use crate::gateway::handlers::metadata::Cluster;
use crate::ids::ConnId;
use crate::limits::Limits;
use crate::time::Instant;
use crate::turn::Turn;

impl Gateway {
    /// Puts a connection on the work list if it has queued requests.
    pub fn schedule(&mut self, conn: ConnId) {
        let Some(connection) = self.conns.get_mut(&conn) else {
            return;
        };
        if !connection.is_scheduled && connection.has_queued() {
            connection.is_scheduled = true;
            self.work.ready.push_back(conn);
        }
    }

    /// Schedules every connection, once the shard has begun to serve.
    pub fn schedule_all(&mut self) {
        let conns: Vec<ConnId> = self.conns.keys().copied().collect();
        conns.into_iter().for_each(|conn| self.schedule(conn));
    }

    /// Lets one request with a large response start in this turn.
    pub fn allow_large(&mut self) {
        self.work.began_large = false;
    }

    /// Which connections may start a request of this class. A socket takes a small response at once but not a fetch, so
    /// only proven readers may use the reserve for fetches.
    fn capacity_for(&self, class: ResponseClass) -> Capacity {
        let pools = &self.pools;
        let (proven, others) = match class {
            ResponseClass::Fetch => (pools.fetches.has_space(), pools.fetches.spare() > 0),
            ResponseClass::Small => (pools.replies.has_space(), pools.replies.has_space()),
            ResponseClass::Large => {
                let capacity = pools.large_replies.available() > self.work.response_reserved;
                (capacity, capacity)
            }
        };
        Capacity { proven, others }
    }

    /// Whether a connection counts as a proven reader. A share group's workers do not: they hold memory for the time of a
    /// commit, so they could fill the reserve for good and starve new connections.
    fn is_proven(&self, conn: ConnId) -> bool {
        self.conns.get(&conn).is_some_and(Connection::is_proven)
            && self.share_sessions.get(conn).is_none()
    }

    /// Gives the next connection on the work list its turn. Returns false if there is none.
    pub fn run_next_conn(&mut self, turn: &mut Turn) -> bool {
        let mut next = self.work.ready.pop_front().map(|conn| (conn, false));
        for class in [
            ResponseClass::Fetch,
            ResponseClass::Small,
            ResponseClass::Large,
        ] {
            let large = class == ResponseClass::Large;
            let is_skipped = large && self.work.began_large;
            if next.is_none() && !is_skipped && !self.work.waiting(class).is_empty() {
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

    /// Whether a connection is ready or waits for memory.
    #[inline]
    pub fn has_scheduled(&self) -> bool {
        !self.work.is_empty()
    }

    /// Whether a connection can start a request without further input.
    #[inline]
    pub fn has_runnable(&self) -> bool {
        let work = &self.work;
        if work.is_empty() {
            return false;
        }
        let waiting = [
            (&work.fetches, ResponseClass::Fetch),
            (&work.replies, ResponseClass::Small),
            (&work.large, ResponseClass::Large),
        ];
        let mut waiting = waiting.into_iter();
        !work.ready.is_empty() || waiting.any(|(list, class)| list.any(self.capacity_for(class)))
    }

    /// Whether queued requests can still start: they are scheduled, or wait for memory, or wait for a socket that has
    /// not stalled yet.
    pub fn has_queued_requests(&self, turn: &Turn) -> bool {
        let sockets = &mut self.sockets_waited_for(&turn.config.limits);
        self.has_scheduled() || sockets.any(|until| until > turn.now.mono)
    }

    /// For each connection that waits for its socket, the time until which a shutdown waits for it.
    pub fn sockets_waited_for(&self, limits: &Limits) -> impl Iterator<Item = Instant> + use<'_> {
        let most_ms = limits.pressed_stall_ms;
        let blocked = |connection: &&Connection| {
            !connection.gone && connection.has_queued() && connection.unsent() > 0
        };
        let blocked = self.conns.values().filter(blocked);
        blocked.map(move |connection| connection.sent_at.plus_millis(most_ms))
    }

    /// Decides whether a connection's next request starts. `in_turn` says that its turn among large responses has come.
    fn admission(
        &self,
        class: ResponseClass,
        conn: ConnId,
        has_read: bool,
        in_turn: bool,
    ) -> Admission {
        let capacity = || self.capacity_for(class).of(self.is_proven(conn));
        let spare = match class {
            ResponseClass::Fetch => self.pools.fetches.spare() > 0,
            ResponseClass::Small => self.pools.replies.spare() > 0,
            ResponseClass::Large => has_read && capacity() && in_turn,
        };
        match (spare, has_read) {
            (true, _) => Admission::Begins,
            (false, false) => Admission::WaitsForSocket,
            (false, true) if capacity() && class != ResponseClass::Large => Admission::Begins,
            (false, true) => Admission::WaitsForMemory,
        }
    }

    /// Starts another round of a parked fetch. A parked fetch holds no memory for records, and one record can wake
    /// thousands, so it queues for memory like a new request.
    pub fn resume_fetch(&mut self, turn: &mut Turn, token: u64) {
        let capacity = self.capacity_for(ResponseClass::Fetch);
        let Some(conn) = self.in_flight.get(&token).map(|in_flight| in_flight.conn) else {
            return;
        };
        let proven = self.is_proven(conn);
        let Some(connection) = self.conns.get_mut(&conn) else {
            return;
        };
        if connection.woken_fetch.is_none() && capacity.of(proven) {
            return self.start_fetch_round(turn, token);
        }
        connection.woken_fetch = Some(token);
        if !std::mem::replace(&mut connection.is_scheduled, true) {
            self.work.fetches.push(conn, proven);
        }
    }

    /// Starts the connection's next request if it may. `large` says that its turn among large responses has come.
    fn run_conn(&mut self, turn: &mut Turn, conn: ConnId, large: bool) {
        let Some(connection) = self.conns.get_mut(&conn) else {
            return;
        };
        connection.is_scheduled = false;
        // The fetch may have ended meanwhile.
        let woken = connection.woken_fetch.take();
        if let Some(token) = woken.filter(|token| self.in_flight.contains_key(token)) {
            return self.resume_fetch(turn, token);
        }
        let Some(Queued { request, .. }) = connection.waiting().front() else {
            return self.forget_if_done(conn);
        };
        let produce = is_produce(request);
        let gone = connection.gone;
        // The connection is scheduled again when a request ends or its socket makes progress.
        let in_turn = connection.running == 0 || (produce && connection.running_produce);
        let in_turn = in_turn || planted!(turn, RequestsOvertakeOnConnection);
        if !in_turn || connection.unsent() > turn.config.limits.unsent_per_connection {
            return;
        }
        if !gone && !self.is_admitted(turn, conn, large) {
            return;
        }
        let connection = self.conns.get_mut(&conn);
        let Some((Queued { id, request, held }, connection)) =
            connection.and_then(|it| Some((it.pop()?, it)))
        else {
            return;
        };
        connection.next_response_class = None;
        if gone && !produce {
            self.request_pool(produce).give(held);
            return self.schedule_or_forget(conn);
        }
        connection.running += 1;
        connection.running_produce = produce;
        self.schedule(conn);
        self.begin(turn, conn, id, request, held);
    }

    /// Whether the connection's next request may start. If not, the connection waits for memory or for its socket.
    fn is_admitted(&mut self, turn: &mut Turn, conn: ConnId, large: bool) -> bool {
        let class = self.next_response_class_of(turn, conn);
        let Some(connection) = self.conns.get(&conn) else {
            return false;
        };
        match self.admission(class, conn, connection.unsent() == 0, large) {
            Admission::Begins => {
                self.work.began_large |= class == ResponseClass::Large;
                true
            }
            // Progress of the socket schedules it again.
            Admission::WaitsForSocket => false,
            Admission::WaitsForMemory => {
                let proven = self.is_proven(conn);
                if let Some(connection) = self.conns.get_mut(&conn) {
                    connection.is_scheduled = true;
                }
                self.work.waiting(class).push(conn, proven);
                false
            }
        }
    }

    /// The class of the response to the connection's next request.
    fn next_response_class_of(&mut self, turn: &Turn, conn: ConnId) -> ResponseClass {
        let Some(connection) = self.conns.get_mut(&conn) else {
            return ResponseClass::Small;
        };
        let Some(Queued { request, .. }) = connection.waiting().front() else {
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
                Request::Fetch(_) | Request::ShareFetch(_) => ResponseClass::Fetch,
                request if cluster.creates(request) => ResponseClass::Large,
                request if cluster.response_bytes(request) > small => ResponseClass::Large,
                _ => ResponseClass::Small,
            };
            (metadata, class)
        });
        connection.next_response_class = Some((metadata, class));
        class
    }

    /// Reserves memory for a response that another shard builds, until [`Gateway::release_response`].
    pub fn reserve_response(&mut self, bytes: u64) {
        self.work.response_reserved += bytes;
    }

    pub fn release_response(&mut self, bytes: u64) {
        self.work.response_reserved -= bytes;
    }

    /// Panics unless the reservations equal those of the in-flight requests.
    pub fn check_response_reservations(&self) {
        let response_reserved: u64 = self.in_flight.values().map(|it| it.response_reserved).sum();
        assert_eq!(
            response_reserved, self.work.response_reserved,
            "promises are miscounted"
        );
    }
}
