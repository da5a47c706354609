//! One client connection: its calls in order, what it holds, and since when it has stood still.

use std::collections::{BTreeSet, VecDeque};

use super::work_list::ResponseClass;
use crate::api::Request;
use crate::contract::CloseReason;
use crate::ids::CallId;
use crate::limits::Limits;
use crate::pools::LANES;
use crate::time::Instant;

/// Who has read so many answers, each before it asked for more, may be trusted to read the next one. A
/// socket alone takes some of them for a client that reads nothing.
const PROVEN_ROUNDS: u32 = 8;

/// Since when less than [`Limits::pressed_pace_bytes`] have moved.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    pub(in crate::gateway) since: Instant,
    moved: u64,
}

impl Pace {
    pub fn new(now: Instant) -> Pace {
        Pace {
            since: now,
            moved: 0,
        }
    }

    /// So much moved, of a pace of `least`.
    pub fn moved(&mut self, now: Instant, bytes: u64, least: u64) {
        self.moved += bytes;
        if self.moved >= least {
            *self = Pace::new(now);
        }
    }
}

/// A client connection.
#[derive(Clone, Debug)]
pub struct Connection {
    /// The index of the listener that accepted it.
    pub(in crate::gateway) listener: usize,
    /// Calls that have not begun, and what they hold of a pool.
    waiting: VecDeque<(CallId, Request, u64)>,
    /// How many of them produce, and what all hold.
    waiting_produces: usize,
    waiting_held: u64,
    /// What the answer to the first of them needs, and the metadata that says so: a request may name 100,000
    /// topics, and it is looked at again whenever the connection moves.
    pub(in crate::gateway) next_response_class: Option<(i64, ResponseClass)>,
    pub(in crate::gateway) running: usize,
    pub(in crate::gateway) running_produce: bool,
    /// It stands on the work list, or among those that wait for a pool.
    pub(in crate::gateway) is_scheduled: bool,
    /// Its parked fetch waits for room to read again; it is listed meanwhile.
    pub(in crate::gateway) woken_fetch: Option<u64>,
    /// How often it has asked once it had read all that was answered before.
    pub(in crate::gateway) rounds: u32,
    /// It has closed its side: no fetch of it parks.
    pub(in crate::gateway) leaving: bool,
    /// It hung up: only what it produced before is still done.
    pub(in crate::gateway) gone: bool,
    /// Its calls that wait for something, by token.
    pub(in crate::gateway) open: BTreeSet<u64>,
    /// Bytes that have arrived and are not decoded.
    pub(in crate::gateway) receiving: u64,
    /// A whole request is among them: nobody waits for the client.
    pub(in crate::gateway) received: bool,
    /// Bytes of answers that its socket has not taken: of fetched records, of small ones, of large ones.
    pub(in crate::gateway) unsent: [u64; LANES],
    /// When a byte was last heard or sent.
    pub(in crate::gateway) heard_at: Instant,
    /// When a byte of the request that is arriving last came.
    pub(in crate::gateway) received_at: Instant,
    /// When the socket last took something, or something began to wait for it.
    pub(in crate::gateway) sent_at: Instant,
    /// The same two where a pool is used up: a little does not count.
    pub(in crate::gateway) pace_in: Pace,
    pub(in crate::gateway) pace_out: Pace,
    /// When it is looked at next, to see whether it is stalled or idle.
    pub(in crate::gateway) check_at: Instant,
}

impl Connection {
    pub fn new(now: Instant, listener: usize) -> Connection {
        Connection {
            listener,
            waiting: VecDeque::new(),
            waiting_produces: 0,
            waiting_held: 0,
            next_response_class: None,
            running: 0,
            running_produce: false,
            is_scheduled: false,
            woken_fetch: None,
            rounds: 0,
            leaving: false,
            gone: false,
            open: BTreeSet::new(),
            receiving: 0,
            received: false,
            unsent: [0; LANES],
            heard_at: now,
            received_at: now,
            sent_at: now,
            pace_in: Pace::new(now),
            pace_out: Pace::new(now),
            check_at: Instant(u64::MAX),
        }
    }

    pub fn unsent(&self) -> u64 {
        self.unsent.iter().sum()
    }

    /// A request of it has come that is not decoded.
    pub fn has_whole_request(&self) -> bool {
        self.receiving > 0 && self.received
    }

    /// Bytes of all that waits for its client, one way or the other.
    pub fn held(&self) -> u64 {
        self.receiving + self.waiting_held + self.unsent()
    }

    /// It has shown that it reads what it asks for.
    pub fn is_proven(&self) -> bool {
        self.rounds >= PROVEN_ROUNDS
    }

    /// A request of it has begun and is not whole.
    pub fn is_receiving(&self) -> bool {
        self.receiving > 0 && !self.received
    }

    /// Since when it has not moved, if it holds some of this.
    pub fn stalled_with(&self, held: Held) -> Option<Instant> {
        match held {
            Held::Request if self.is_receiving() => Some(self.pace_in.since),
            // A whole request waits for room, or for its client to read.
            Held::Request => {
                (self.receiving > 0 && self.unsent() > 0).then_some(self.pace_out.since)
            }
            Held::Response(lane) => (self.unsent[lane] > 0).then_some(self.pace_out.since),
            Held::Waiting { produce } => {
                let stalled = self.has_waiting(produce) && self.unsent() > 0;
                stalled.then_some(self.pace_out.since)
            }
        }
    }

    /// A call waits for others of the connection.
    pub fn has_queued(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// A call of this kind does.
    pub fn has_waiting(&self, produce: bool) -> bool {
        match produce {
            true => self.waiting_produces > 0,
            false => self.waiting.len() > self.waiting_produces,
        }
    }

    /// Calls that wait for others of the connection, the next one first.
    pub fn waiting(&self) -> &VecDeque<(CallId, Request, u64)> {
        &self.waiting
    }

    /// One more call waits.
    pub fn push(&mut self, id: CallId, request: Request, held: u64) {
        self.waiting_produces += usize::from(is_produce(&request));
        self.waiting_held += held;
        self.waiting.push_back((id, request, held));
    }

    /// The first of them begins, or is dropped.
    pub fn pop(&mut self) -> Option<(CallId, Request, u64)> {
        let first = self.waiting.pop_front()?;
        self.waiting_produces -= usize::from(is_produce(&first.1));
        self.waiting_held -= first.2;
        Some(first)
    }

    /// When it is given up if nothing moves until then, and why.
    pub fn deadline(&self, limits: &Limits) -> (Instant, CloseReason) {
        let idle = (self.heard_at.plus_millis(limits.idle_ms), CloseReason::Idle);
        let request = self.received_at.plus_millis(limits.stalled_request_ms);
        let reader = self.sent_at.plus_millis(limits.stalled_reader_ms);
        let request = self
            .is_receiving()
            .then_some((request, CloseReason::StalledRequest));
        let reader = (self.unsent() > 0).then_some((reader, CloseReason::StalledReader));
        let first = [request, reader].into_iter().flatten();
        first.fold(idle, |first, next| match next.0 < first.0 {
            true => next,
            false => first,
        })
    }
}

/// What a connection may hold of a pool: bytes of a request that arrives, of answers in one of
/// [`Connection::unsent`], of calls that wait behind answers which its socket does not take.
#[derive(Clone, Copy, Debug)]
pub enum Held {
    Request,
    Response(usize),
    Waiting { produce: bool },
}

impl Held {
    /// Where there is no room for decoded requests, those that arrive stand still through no fault of their
    /// clients: so these come last.
    pub const ALL: [Held; 6] = [
        Held::Waiting { produce: false },
        Held::Waiting { produce: true },
        Held::Response(0),
        Held::Response(1),
        Held::Response(2),
        Held::Request,
    ];
}

pub fn is_produce(request: &Request) -> bool {
    matches!(request, Request::Produce(_))
}
