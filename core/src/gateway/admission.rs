//! Whose call begins next. Connections take turns; a call begins when there is room for its answer.
//!
//! Who does not read what was answered uses that room up, and there may be many of them. So a part of it is
//! kept for small answers to those that have read all before, whose sockets take them at once
//! ([`crate::pools::Pool::of_answers`]), and for fetches of those that have read many; large answers have a
//! pool of their own, and begin one in a turn, behind all small ones. Of those that wait for room the ones
//! that have read many answers go first, then the newest and the oldest by turns: whoever came after a crowd
//! need not wait until all of it has been given up.

use super::connection::{is_produce, Conn};
use super::metadata::Cluster;
use super::work_list::{Admission, Answer, Room};
use super::Gateway;
use crate::api::Request;
use crate::ids::ConnId;
use crate::limits::Limits;
use crate::time::Instant;
use crate::turn::Turn;

impl Gateway {
    /// Put a connection on the work list if it has something to do.
    pub fn list(&mut self, conn: ConnId) {
        let Some(row) = self.conns.get_mut(&conn) else {
            return;
        };
        if !row.listed && row.has_calls() {
            row.listed = true;
            self.work.ready.push_back(conn);
        }
    }

    /// Clients are served from now on: go on with what waited for that.
    pub fn list_all(&mut self) {
        let conns: Vec<ConnId> = self.conns.keys().copied().collect();
        conns.into_iter().for_each(|conn| self.list(conn));
    }

    /// A turn begins: one call with a large answer may.
    pub fn allow_large(&mut self) {
        self.work.began_large = false;
    }

    /// There is room for the next call of those that wait for this. A socket takes a small answer, but not
    /// whatever a fetch gives: what is kept back is for those only that have shown that they read.
    fn room_for(&self, answer: Answer) -> Room {
        let pools = &self.pools;
        let (proven, others) = match answer {
            Answer::Fetch => (pools.fetches.has_room(), pools.fetches.spare() > 0),
            Answer::Small => (pools.replies.has_room(), pools.replies.has_room()),
            Answer::Large => {
                let room = pools.large_replies.room() > self.work.promised;
                (room, room)
            }
        };
        Room { proven, others }
    }

    /// Let the next connection on the work list begin a call, if it may. False if there is none.
    pub fn run_next_conn(&mut self, turn: &mut Turn) -> bool {
        let mut next = self.work.ready.pop_front().map(|conn| (conn, false));
        for answer in [Answer::Fetch, Answer::Small, Answer::Large] {
            let large = answer == Answer::Large;
            if next.is_none() && !(large && self.work.began_large) {
                let room = self.room_for(answer);
                let waiting = self.work.waiting(answer).pop(room);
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
            (&work.fetches, Answer::Fetch),
            (&work.replies, Answer::Small),
            (&work.large, Answer::Large),
        ];
        let mut waiting = waiting.into_iter();
        !work.ready.is_empty() || waiting.any(|(list, answer)| list.any(self.room_for(answer)))
    }

    /// Calls that were heard are to begin, or wait for room in a pool: who holds it without moving soon
    /// lets go. Or they wait for their own socket.
    pub fn has_waiting_calls(&self, turn: &Turn) -> bool {
        let sockets = &mut self.sockets_waited_for(&turn.config.limits);
        !self.work.is_empty() || sockets.any(|until| until > turn.now.mono)
    }

    /// Connections whose next call waits until their socket has taken something: how long a stop waits for
    /// that.
    pub fn sockets_waited_for(&self, limits: &Limits) -> impl Iterator<Item = Instant> + '_ {
        let most_ms = limits.pressed_stall_ms;
        let blocked = |row: &&Conn| !row.gone && row.has_calls() && row.unsent() > 0;
        let blocked = self.conns.values().filter(blocked);
        blocked.map(move |row| row.sent_at.plus_millis(most_ms))
    }

    /// How a connection's next call with such an answer goes on; it has come to its turn among large ones,
    /// or has not.
    fn admission(&self, answer: Answer, row: &Conn, in_turn: bool) -> Admission {
        let has_read = row.unsent() == 0;
        let room = self.room_for(answer).of(row.is_proven());
        let spare = match answer {
            Answer::Fetch => self.pools.fetches.spare() > 0,
            Answer::Small => self.pools.replies.spare() > 0,
            Answer::Large => has_read && room && in_turn,
        };
        match (spare, has_read) {
            (true, _) => Admission::Begins,
            (false, false) => Admission::WaitsForSocket,
            (false, true) if room && answer != Answer::Large => Admission::Begins,
            (false, true) => Admission::WaitsForRoom,
        }
    }

    /// A parked fetch is to read again. It holds no room for that, and one record may wake thousands: it waits
    /// for room with those that are yet to begin.
    pub fn resume_fetch(&mut self, turn: &mut Turn, token: u64) {
        let room = self.room_for(Answer::Fetch);
        let conn = self.calls.get(&token).map(|call| call.conn);
        let Some((conn, row)) = conn.and_then(|conn| Some((conn, self.conns.get_mut(&conn)?)))
        else {
            return;
        };
        let proven = row.is_proven();
        if row.woken_fetch.is_none() && room.of(proven) {
            return self.ask_for_records(turn, token);
        }
        row.woken_fetch = Some(token);
        if !std::mem::replace(&mut row.listed, true) {
            self.work.fetches.push(conn, proven);
        }
    }

    /// Begin this connection's next call, if it may; `large` if it has waited for its turn as a large one.
    fn run_conn(&mut self, turn: &mut Turn, conn: ConnId, large: bool) {
        let Some(row) = self.conns.get_mut(&conn) else {
            return;
        };
        row.listed = false;
        // It may have ended meanwhile, with its connection.
        if let Some(token) = row
            .woken_fetch
            .take()
            .filter(|token| self.calls.contains_key(token))
        {
            return self.resume_fetch(turn, token);
        }
        let Some((_, request, _)) = row.waiting().front() else {
            return self.forget_if_done(conn);
        };
        let (produce, gone) = (is_produce(request), row.gone);
        // Listed again when a call ends, or when the socket takes something.
        let in_turn = row.running == 0 || (produce && row.running_produce);
        let in_turn = in_turn || planted!(turn, RequestsOvertakeOnConnection);
        if !in_turn || row.unsent() > turn.config.limits.unsent_per_connection {
            return;
        }
        if !gone && !self.is_admitted(turn, conn, large) {
            return;
        }
        let row = self.conns.get_mut(&conn);
        let Some((row, first)) = row.and_then(|row| row.pop().map(|it| (row, it))) else {
            return;
        };
        row.next_answer = None;
        let (call, request, held) = first;
        if gone && !produce {
            self.request_pool(produce).give(held);
            return self.list_or_forget(conn);
        }
        row.running += 1;
        row.running_produce = produce;
        self.list(conn);
        self.begin(turn, conn, call, (request, held));
    }

    /// A connection's next call may begin. If not, it waits, for room or for its socket.
    fn is_admitted(&mut self, turn: &mut Turn, conn: ConnId, large: bool) -> bool {
        let answer = self.answer_to(turn, conn);
        let Some(row) = self.conns.get(&conn) else {
            return false;
        };
        match self.admission(answer, row, large) {
            Admission::Begins => {
                self.work.began_large |= answer == Answer::Large;
                true
            }
            // Listed again when it has taken something.
            Admission::WaitsForSocket => false,
            Admission::WaitsForRoom => {
                let proven = row.is_proven();
                if let Some(row) = self.conns.get_mut(&conn) {
                    row.listed = true;
                }
                self.work.waiting(answer).push(conn, proven);
                false
            }
        }
    }

    /// What the answer to a connection's next call needs.
    fn answer_to(&mut self, turn: &Turn, conn: ConnId) -> Answer {
        let Some(row) = self.conns.get_mut(&conn) else {
            return Answer::Small;
        };
        let Some((_, request, _)) = row.waiting().front() else {
            return Answer::Small;
        };
        let metadata = turn.image.offset();
        let known = row.next_answer.filter(|(of, _)| *of == metadata);
        let cluster = Cluster::of(turn);
        let small = turn.config.limits.small_answer_bytes;
        let (_, answer) = known.unwrap_or_else(|| {
            let answer = match request {
                Request::Fetch(_) => Answer::Fetch,
                request if cluster.creates(request) => Answer::Large,
                request if cluster.answer_bytes(request) > small => Answer::Large,
                _ => Answer::Small,
            };
            (metadata, answer)
        });
        row.next_answer = Some((metadata, answer));
        answer
    }

    /// A call is the ledger's: its answer will hold so much. Until it ends ([`Gateway::redeem`]).
    pub fn promise(&mut self, bytes: u64) {
        self.work.promised += bytes;
    }

    /// The answer is there, or there is none.
    pub fn redeem(&mut self, bytes: u64) {
        self.work.promised -= bytes;
    }

    /// What was promised is what calls that are open hold.
    pub fn check_promised(&self) {
        let promised: u64 = self.calls.values().map(|call| call.promised).sum();
        assert_eq!(promised, self.work.promised, "promises are miscounted");
    }
}
