//! The gateway: what clients of this shard's connections ask, split over the shards that host the partitions
//! or passed to the metadata ledger, and joined into answers.
//!
//! It alone knows connections, owns the deadlines of their calls, and counts what clients make the shard hold.
//! It never touches a log: it asks, in messages, also where the partition is hosted by the same shard.
//!
//! - `connection.rs` what is known of one; `connections.rs` what it sends and takes; `stalled.rs` when it is given up
//! - `work_list.rs`, `admission.rs` whose call begins next
//! - `in_flight.rs`, `in_flight.rs` a call from its beginning to its answer; `hurry.rs` those that hold others up
//! - `partition_requests.rs`, `split.rs`, `partial.rs` a request over partitions, and its answer
//! - `fetching.rs`, `fetch.rs`, `purgatory.rs`, `parking.rs` fetches, which may wait
//! - `sessions.rs` fetch sessions; `groups.rs` calls about groups
//! - `metadata.rs`, `describing.rs` what is told of topics and of the cluster; `listeners.rs` with which addresses

mod connection;
mod fanout;
mod fetch;
mod handlers;
mod request;

use std::collections::BTreeMap;

use connection::state::{is_produce, Connection};
use connection::work_list::WorkList;
use fetch::sessions::Sessions;
use request::in_flight::InFlight;
use request::purgatory::Purgatory;

use crate::config::ClientListener;
use crate::ids::ConnId;
use crate::limits::Limits;
use crate::pools::Pools;
use crate::time::Instant;
use crate::timers::Timers;
use crate::turn::Turn;

/// Clients of one shard.
#[derive(Clone, Debug)]
pub(crate) struct Gateway {
    /// What clients make this shard hold.
    pools: Pools,
    conns: BTreeMap<ConnId, Connection>,
    work: WorkList,
    timeouts: Timeouts,
    in_flight: BTreeMap<u64, InFlight>,
    request_deadlines: Timers<u64>,
    next_token: u64,
    /// Fetches that wait for records, and members that wait for others.
    purgatory: Purgatory,
    sessions: Sessions,
    shedding: Shedding,
    /// Producer ids to be given out: the next, and the end of the block.
    producer_ids: (i64, i64),
    /// Empty if the driver names none.
    listeners: Vec<ClientListener>,
}

/// When connections that are stalled or idle are given up.
#[derive(Clone, Debug)]
struct Timeouts {
    /// When each connection is looked at.
    deadlines: Timers<ConnId>,
    /// A pool is nearly used up, and the longest stalled that hold some of it give it back then.
    pressed_until: Option<Instant>,
    /// When the next turn is due, and no earlier than the last one.
    awaited: Option<Instant>,
    /// No connection is given up before.
    sparing_until: Instant,
    /// The last turn.
    turned_at: Instant,
    /// After one that came long after the one before it: no connection is given up before.
    recheck_at: Instant,
    /// Some connection was not, for that reason.
    spared: bool,
    /// That is for a second stop, which came before the shard had looked again after the first.
    is_second_stop: bool,
    /// The last turn came soon after the one before it.
    is_quick: bool,
}

/// Calls that have been told not to wait for heavy jobs.
#[derive(Clone, Debug, Default)]
struct Shedding {
    /// Those before this one: of calls that produce nothing, and of others.
    before: [u64; 2],
    /// When the next ones will have waited long.
    again_at: Option<Instant>,
    /// When those with others behind them are looked for next.
    blocking_at: Instant,
}

impl Gateway {
    pub fn new(limits: &Limits, listeners: Vec<ClientListener>) -> Gateway {
        Gateway {
            pools: Pools::new(limits),
            conns: BTreeMap::new(),
            work: WorkList::default(),
            timeouts: Timeouts {
                deadlines: Timers::default(),
                pressed_until: None,
                awaited: None,
                sparing_until: Instant(0),
                turned_at: Instant(0),
                recheck_at: Instant(0),
                spared: false,
                is_second_stop: false,
                is_quick: false,
            },
            in_flight: BTreeMap::new(),
            request_deadlines: Timers::default(),
            next_token: 0,
            purgatory: Purgatory::default(),
            sessions: Sessions::default(),
            shedding: Shedding::default(),
            producer_ids: (0, 0),
            listeners,
        }
    }

    /// Every pool holds what connections and calls hold, neither more nor less.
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
            let replies: u64 = connections()
                .map(|connection| connection.unsent[lane])
                .sum();
            assert_eq!(replies, pool.held(), "answers are miscounted");
        }
        let waiting = connections().flat_map(Connection::waiting);
        let waiting = waiting.map(|(_, request, held)| (is_produce(request), *held));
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

    /// When a turn is needed even without input; `drains` if the broker is to stop and owes answers.
    pub fn next_deadline(&self, limits: &Limits, drains: bool) -> Option<Instant> {
        let in_flight = self.request_deadlines.next();
        let conn = self.timeouts.deadlines.next();
        let [conn, pressed] =
            [conn, self.timeouts.pressed_until].map(|at| at.map(|at| self.turn_for(at)));
        // One that was waited for long enough needs no turn of its own any more.
        let to_come = |until: &Instant| *until > self.timeouts.turned_at;
        let sockets = drains.then(|| self.sockets_waited_for(limits).filter(to_come).min());
        let sockets = sockets.flatten();
        let all = [in_flight, conn, pressed, sockets, self.shedding.again_at];
        all.into_iter().flatten().min()
    }

    /// Bytes in pools.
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

    /// What stands in tables that only work in progress fills. Every field is named, so that whoever adds a
    /// table decides whether a row that is left there is one too many.
    pub fn pending_counts(&self) -> [(&'static str, usize); 6] {
        let Gateway {
            conns,
            work,
            timeouts,
            in_flight,
            request_deadlines,
            purgatory,
            sessions,
            pools: _,
            next_token: _,
            shedding: _,
            producer_ids: _,
            listeners: _,
        } = self;
        let leaked = timeouts.deadlines.len().saturating_sub(conns.len());
        let has_ended = |conn: &&ConnId| conns.get(conn).is_none_or(|connection| connection.gone);
        [
            (
                "sessions of no connection",
                sessions.connections().filter(has_ended).count(),
            ),
            ("parked calls", purgatory.len()),
            ("connections with calls", work.len()),
            ("deadlines of no connection", leaked),
            ("calls", in_flight.len()),
            ("deadlines of calls", request_deadlines.len()),
        ]
    }

    /// The broker is to stop: parked calls are answered. True if some answer is still owed.
    pub fn drain(&mut self, turn: &mut Turn) -> bool {
        let tokens: Vec<u64> = self.in_flight.keys().copied().collect();
        for token in tokens {
            self.respond_now(turn, token);
        }
        !self.in_flight.is_empty()
    }
}
