//! The state of one client connection: its queued requests, the memory that it holds, and when it last made progress.

use std::cmp::min_by_key;
use std::collections::{BTreeSet, VecDeque};

use super::work_list::ResponseClass;
use crate::access::Granted;
use crate::api::Request;
use crate::contract::CloseReason;
use crate::gateway::login::state::Login;
use crate::gateway::quotas::buckets::ClientQuotas;
use crate::ids::RequestId;
use crate::limits::Limits;
use crate::pools::LANES;
use crate::time::Instant;

/// A connection is a proven reader once it has read so many responses, each before its next request. Socket buffers
/// alone can absorb a few responses for a client that reads nothing.
const PROVEN_ROUNDS: u32 = 8;

/// The sizes to which Linux lets a socket's buffers grow by default.
const SEND_BUFFER_MAX: u64 = 4 << 20;
const RECEIVE_BUFFER_MAX: u64 = 32 << 20;
/// A client that reads this fast does not count as stalled.
const STEADY_BYTES_PER_MS: u64 = 512;

/// The time since which fewer than [`Limits::pressed_pace_bytes`] have moved.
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

    /// Counts moved bytes, and restarts the clock when they reach `least`.
    pub fn moved(&mut self, now: Instant, bytes: u64, least: u64) {
        self.moved += bytes;
        if self.moved >= least {
            *self = Pace::new(now);
        }
    }
}

/// A request that has not started.
#[derive(Clone, Debug)]
pub struct Queued {
    pub id: RequestId,
    pub request: Request,
    /// The bytes that it holds in a pool.
    pub held: u64,
}

/// A client connection.
#[derive(Clone, Debug)]
pub struct Connection {
    /// The index of the listener that accepted it.
    pub(in crate::gateway) listener: usize,
    pub(in crate::gateway) connected_at: Instant,
    pub(in crate::gateway) login: Login,
    pub(in crate::gateway) quotas: ClientQuotas,
    pub(in crate::gateway) granted: Granted,
    /// A quota keeps the driver from reading the connection until then.
    pub(in crate::gateway) paused_until: Option<Instant>,
    waiting: VecDeque<Queued>,
    /// The number of Produce requests in `waiting`, and the bytes of all of them.
    waiting_produces: usize,
    waiting_held: u64,
    /// The response class of the first queued request, with the metadata offset that it was computed at. It is cached
    /// because a request can name 100,000 topics.
    pub(in crate::gateway) next_response_class: Option<(i64, ResponseClass)>,
    pub(in crate::gateway) running: usize,
    pub(in crate::gateway) running_produce: bool,
    /// The connection is on the work list, or waits there for memory.
    pub(in crate::gateway) is_scheduled: bool,
    /// Its parked fetch waits for memory to read again.
    pub(in crate::gateway) woken_fetch: Option<u64>,
    /// The number of requests that it sent after it had read all earlier responses.
    pub(in crate::gateway) rounds: u32,
    /// The client has closed its side, so its fetches do not park.
    pub(in crate::gateway) leaving: bool,
    /// The client has hung up, and only its Produce requests still run.
    pub(in crate::gateway) gone: bool,
    /// The tokens of its in-flight requests.
    pub(in crate::gateway) open: BTreeSet<u64>,
    /// Bytes that have arrived and are not decoded.
    pub(in crate::gateway) receiving: u64,
    /// Those bytes include a complete request, so the shard is not waiting for the client.
    pub(in crate::gateway) received: bool,
    /// At the last report, further bytes of the arriving request were waiting for the shard to read them.
    pub(in crate::gateway) is_left_unread: bool,
    /// Response bytes that the socket has not taken: of fetches, of small responses and of large ones.
    pub(in crate::gateway) unsent: [u64; LANES],
    /// When a byte was last received or sent.
    pub(in crate::gateway) heard_at: Instant,
    /// When a byte of the arriving request was last received.
    pub(in crate::gateway) received_at: Instant,
    /// When the socket last took bytes, or a response began to wait for it.
    pub(in crate::gateway) sent_at: Instant,
    /// The same two times under memory pressure, where a trickle does not count as progress.
    pub(in crate::gateway) pace_in: Pace,
    pub(in crate::gateway) pace_out: Pace,
    /// When the connection is next checked for a timeout.
    pub(in crate::gateway) check_at: Instant,
    /// All response bytes that the socket has taken.
    pub(in crate::gateway) sent_bytes: u64,
    /// Its last request was a successful AddOffsetsToTxn.
    pub(in crate::gateway) has_added_offsets: bool,
    /// When it counts as idle without a further request, if that is earlier than usual (`lost_coordinator.rs`).
    pub(in crate::gateway) idle_at: Option<Instant>,
}

impl Connection {
    pub fn new(now: Instant, listener: usize, login: Login) -> Connection {
        Connection {
            listener,
            connected_at: now,
            login,
            quotas: ClientQuotas::default(),
            granted: Granted::default(),
            paused_until: None,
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
            is_left_unread: false,
            unsent: [0; LANES],
            heard_at: now,
            received_at: now,
            sent_at: now,
            pace_in: Pace::new(now),
            pace_out: Pace::new(now),
            check_at: Instant(u64::MAX),
            sent_bytes: 0,
            has_added_offsets: false,
            idle_at: None,
        }
    }

    pub fn unsent(&self) -> u64 {
        self.unsent.iter().sum()
    }

    /// Whether a complete request waits to be decoded.
    pub fn has_whole_request(&self) -> bool {
        self.receiving > 0 && self.received
    }

    /// All bytes that the shard holds for this connection.
    pub fn held(&self) -> u64 {
        self.receiving + self.waiting_held + self.unsent()
    }

    /// Whether the client has shown that it reads its responses.
    pub fn is_proven(&self) -> bool {
        self.rounds >= PROVEN_ROUNDS
    }

    /// Whether a request has partly arrived, and the shard waits for the rest.
    pub fn is_receiving(&self) -> bool {
        self.receiving > 0 && !self.received && self.paused_until.is_none()
    }

    /// The latest time at which a steady reader may still be reading what the socket has taken.
    ///
    /// TCP reports a reader's progress only when a sixteenth of its receive buffer is free. That buffer grows with what
    /// the client reads, so a client that has read nothing gets no allowance.
    fn may_have_read_at(&self) -> Instant {
        let delivered = self.sent_bytes.saturating_sub(SEND_BUFFER_MAX);
        let receive_buffer = delivered.min(RECEIVE_BUFFER_MAX);
        let reading_ms = receive_buffer / 16 / STEADY_BYTES_PER_MS;
        self.pace_out.since.plus_millis(reading_ms)
    }

    /// The time since which the connection has held this kind of memory without progress.
    pub fn stalled_with(&self, held: Held) -> Option<Instant> {
        match held {
            Held::Request if self.is_receiving() => Some(self.pace_in.since),
            // A complete request waits for memory, or for its client to read.
            Held::Request => {
                (self.receiving > 0 && self.unsent() > 0).then(|| self.may_have_read_at())
            }
            Held::Response(lane) => (self.unsent[lane] > 0).then(|| self.may_have_read_at()),
            Held::Waiting { produce } => {
                let stalled = self.has_waiting(produce) && self.unsent() > 0;
                stalled.then(|| self.may_have_read_at())
            }
        }
    }

    pub fn has_queued(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Whether a Produce request, or a request of another kind, is queued.
    pub fn has_waiting(&self, produce: bool) -> bool {
        if produce {
            self.waiting_produces > 0
        } else {
            self.waiting.len() > self.waiting_produces
        }
    }

    /// The queued requests, the next one first.
    pub fn waiting(&self) -> &VecDeque<Queued> {
        &self.waiting
    }

    pub fn push(&mut self, id: RequestId, request: Request, held: u64) {
        self.waiting_produces += usize::from(is_produce(&request));
        self.waiting_held += held;
        self.has_added_offsets = false;
        self.idle_at = None;
        self.waiting.push_back(Queued { id, request, held });
    }

    pub fn pop(&mut self) -> Option<Queued> {
        let first = self.waiting.pop_front()?;
        self.waiting_produces -= usize::from(is_produce(&first.request));
        self.waiting_held -= first.held;
        Some(first)
    }

    /// When and why the connection closes if it makes no progress.
    pub fn deadline(&self, limits: &Limits) -> (Instant, CloseReason) {
        let heard_at = self.heard_at.max(self.paused_until.unwrap_or_default());
        let idle = (heard_at.plus_millis(limits.idle_ms), CloseReason::Idle);
        let login = self.login.deadline();
        let login = login.map(|at| (at, CloseReason::LoginTimeout));
        let request = self.received_at.plus_millis(limits.stalled_request_ms);
        let reader = self.sent_at.plus_millis(limits.stalled_reader_ms);
        let request = self
            .is_receiving()
            .then_some((request, CloseReason::StalledRequest));
        let reader = (self.unsent() > 0).then_some((reader, CloseReason::StalledReader));
        let early = self.idle_at.map(|at| (at, CloseReason::Idle));
        let others = [early, login, request, reader].into_iter().flatten();
        others.fold(idle, |first, next| min_by_key(first, next, |(at, _)| *at))
    }
}

/// The kinds of memory that a connection can hold: an arriving request, responses in a lane of [`Connection::unsent`],
/// and requests queued behind responses that it does not read.
#[derive(Clone, Copy, Debug)]
pub enum Held {
    Request,
    Response(usize),
    Waiting { produce: bool },
}

impl Held {
    /// Arriving requests come last. While there is no memory to decode them, they stall through no fault of their
    /// clients.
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
