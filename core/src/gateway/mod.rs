//! The gateway: serves the client connections of one shard.
//!
//! It splits each request over the shards that host its partitions, or passes it to the controller, and joins the
//! results into a response. It alone knows connections and their logins, owns the deadlines of requests, and accounts
//! for the memory that clients hold. It never touches a log: it sends messages, even to its own shard.

mod connection;
mod fanout;
mod fetch;
mod handlers;
mod login;
mod quotas;
mod recent;
mod request;
mod share;

use std::collections::BTreeSet;
use std::ops::Range;

use connection::state::{Connection, is_produce};
use connection::work_list::WorkList;
use fanout::partial::Sequence;
use fetch::session_cache::SessionCache;
use quotas::buckets::Buckets;
use recent::RecentSet;
use request::in_flight::InFlight;
use share::sessions::ShareSessions;

use crate::config::ClientListener;
use crate::dense::DenseMap;
use crate::ids::ConnId;
use crate::limits::Limits;
use crate::pools::Pools;
use crate::time::{Instant, earliest};
use crate::timers::Timers;
use crate::turn::Turn;

/// The client connections of one shard, and their in-flight requests.
#[derive(Clone, Debug)]
pub(crate) struct Gateway {
    /// The memory that clients hold.
    pools: Pools,
    conns: DenseMap<ConnId, Connection>,
    work: WorkList,
    timeouts: Timeouts,
    in_flight: DenseMap<u64, InFlight>,
    request_deadlines: Timers<u64>,
    next_token: u64,
    purgatory: Purgatory,
    sessions: SessionCache,
    share_sessions: ShareSessions,
    shedding: Shedding,
    /// The ids of this shard's block that are not issued yet.
    producer_ids: Range<i64>,
    /// Empty if the driver names none.
    listeners: Vec<ClientListener>,
    buckets: Buckets,
    /// When each connection that a quota has paused is released.
    pauses: Timers<ConnId>,
    /// The sequences that follow batches with a retriable error. An entry is needed for one round trip.
    successors: RecentSet<(ConnId, Sequence)>,
    /// When this shard last saw that a broker was fenced, or may have missed it.
    fenced_at: Option<Instant>,
}

/// The tokens of the parked requests. The lowest is the oldest.
#[derive(Clone, Debug, Default)]
struct Purgatory {
    waiting: BTreeSet<u64>,
    /// The parked requests that have other requests queued behind them.
    blocking: BTreeSet<u64>,
    /// When a parked request last had to respond early, and the pools at that moment.
    last_eviction: Option<(Instant, Pools)>,
}

/// The timers that close idle and stalled connections.
#[derive(Clone, Debug, Default)]
struct Timeouts {
    /// When each connection is next checked.
    deadlines: Timers<ConnId>,
    /// When the next stalled holder of a nearly full pool is closed.
    pressure_check_at: Option<Instant>,
    /// When the next turn is due, but no earlier than the last one.
    awaited: Option<Instant>,
    /// The end of the grace period after a long pause.
    sparing_until: Instant,
    /// The time of the last turn.
    turned_at: Instant,
    /// The end of the grace period after a short pause.
    recheck_at: Instant,
    /// A grace period has kept a connection open.
    spared: bool,
    /// The current grace period is for a second pause, which came before the first period had ended.
    is_second_stop: bool,
    /// The last turn came soon after the one before it.
    is_quick: bool,
}

/// The progress of shedding.
#[derive(Clone, Debug, Default)]
struct Shedding {
    /// Requests with lower tokens have been considered: for the pool of other requests, and for that of Produce.
    before: [u64; 2],
    /// When the next request will have waited too long.
    again_at: Option<Instant>,
    /// When requests that block others are next looked for.
    blocking_at: Instant,
}

impl Gateway {
    pub fn new(limits: &Limits, listeners: Vec<ClientListener>) -> Gateway {
        Gateway {
            pools: Pools::new(limits),
            conns: DenseMap::default(),
            work: WorkList::default(),
            timeouts: Timeouts::default(),
            in_flight: DenseMap::default(),
            request_deadlines: Timers::default(),
            next_token: 0,
            purgatory: Purgatory::default(),
            sessions: SessionCache::default(),
            share_sessions: ShareSessions::default(),
            shedding: Shedding::default(),
            producer_ids: 0..0,
            listeners,
            buckets: Buckets::default(),
            pauses: Timers::default(),
            successors: RecentSet::new(),
            fenced_at: None,
        }
    }

    /// Panics unless every pool counts exactly what connections and requests hold.
    pub fn check(&self) {
        let connections = || self.conns.values();
        let frames: u64 = connections().map(|connection| connection.receiving).sum();
        assert_eq!(frames, self.pools.frames.held(), "frames are miscounted");
        let fetched: u64 = connections().map(|connection| connection.unsent[0]).sum();
        let reserved: u64 = self.in_flight.values().map(InFlight::reserved).sum();
        let held = self.pools.fetches.held();
        assert_eq!(fetched + reserved, held, "fetched bytes are miscounted");
        let pools = [(1, &self.pools.replies), (2, &self.pools.large_replies)];
        for (lane, pool) in pools {
            let replies: u64 = connections().map(|it| it.unsent[lane]).sum();
            assert_eq!(replies, pool.held(), "responses are miscounted");
        }
        let waiting = connections().flat_map(Connection::waiting);
        let waiting = waiting.map(|it| (is_produce(&it.request), it.held));
        let in_flight = self.in_flight.iter();
        let in_flight = in_flight.filter(|(token, _)| !self.purgatory.contains(**token));
        let in_flight = in_flight.map(|(_, in_flight)| (in_flight.produce, in_flight.held));
        let mut sums = [0; 2];
        for (produce, held) in waiting.chain(in_flight) {
            sums[usize::from(!produce)] += held;
        }
        let held = [self.pools.produces.held(), self.pools.requests.held()];
        assert_eq!(sums, held, "requests are miscounted");
        self.check_parked();
        self.check_response_reservations();
    }

    /// When a turn is needed without input. `drains` says that the broker is stopping and still owes responses.
    pub fn next_deadline(&self, limits: &Limits, drains: bool) -> Option<Instant> {
        let in_flight = self.request_deadlines.next();
        let conn = self.timeouts.deadlines.next();
        let [conn, pressed] =
            [conn, self.timeouts.pressure_check_at].map(|at| at.map(|at| self.turn_for(at)));
        // A socket whose wait has passed needs no further turn.
        let to_come = |until: &Instant| *until > self.timeouts.turned_at;
        let sockets = drains.then(|| self.sockets_waited_for(limits).filter(to_come).min());
        let sockets = sockets.flatten();
        let all = [
            in_flight,
            conn,
            pressed,
            sockets,
            self.shedding.again_at,
            self.pauses.next(),
        ];
        earliest(all)
    }

    /// The bytes in each pool.
    pub fn held(&self) -> [(&'static str, usize); 7] {
        let pools = &self.pools;
        let pools = [
            ("frames", pools.frames),
            ("produces", pools.produces),
            ("requests", pools.requests),
            ("parked fetches", pools.parked),
            ("fetches", pools.fetches),
            ("replies", pools.replies),
            ("large replies", pools.large_replies),
        ];
        pools.map(|(name, pool)| (name, pool.held() as usize))
    }

    /// The sizes of the tables that must be empty at rest. The pattern names every field, so that a new table cannot be
    /// forgotten here.
    pub fn pending_counts(&self) -> [(&'static str, usize); 7] {
        let Gateway {
            conns,
            work,
            timeouts,
            in_flight,
            request_deadlines,
            purgatory,
            sessions,
            share_sessions,
            pools: _,
            next_token: _,
            shedding: _,
            producer_ids: _,
            listeners: _,
            buckets: _,
            successors: _,
            fenced_at: _,
            pauses,
        } = self;
        let leaked = timeouts.deadlines.len().saturating_sub(conns.len());
        let has_ended = |conn: &&ConnId| conns.get(conn).is_none_or(|connection| connection.gone);
        [
            (
                "sessions of no connection",
                sessions
                    .connections()
                    .chain(share_sessions.connections())
                    .filter(has_ended)
                    .count(),
            ),
            ("parked requests", purgatory.len()),
            ("connections with requests", work.len()),
            ("deadlines of no connection", leaked),
            (
                "pauses of no connection",
                pauses.len().saturating_sub(conns.len()),
            ),
            ("requests in flight", in_flight.len()),
            ("deadlines of requests", request_deadlines.len()),
        ]
    }

    /// Makes all parked requests respond, for a shutdown. Returns true while a response is still owed.
    pub fn drain(&mut self, turn: &mut Turn) -> bool {
        let tokens: Vec<u64> = self.in_flight.keys().copied().collect();
        for token in tokens {
            self.respond_now(turn, token);
        }
        !self.in_flight.is_empty()
    }
}
