//! The gateway: what clients of this shard's connections ask, split over the shards that host the partitions
//! or passed to the metadata ledger, and joined into answers.
//!
//! It alone knows connections, owns the deadlines of their calls, and counts what clients make the shard hold.
//! It never touches a log: it asks, in messages, also where the partition is hosted by the same shard.
//!
//! - `connection.rs` what is known of one; `connections.rs` what it sends and takes; `stalled.rs` when it is given up
//! - `work_list.rs`, `admission.rs` whose call begins next
//! - `call.rs`, `calls.rs` a call from its beginning to its answer; `hurry.rs` those that hold others up
//! - `questions.rs`, `split.rs`, `partial.rs` a request over partitions, and its answer
//! - `fetching.rs`, `fetch.rs`, `parked.rs`, `parking.rs` fetches, which may wait
//! - `sessions.rs` fetch sessions; `groups.rs` calls about groups
//! - `metadata.rs`, `describing.rs` what is told of topics and of the cluster; `listeners.rs` with which addresses

mod admission;
mod call;
mod calls;
mod connection;
mod connections;
mod describing;
mod fetch;
mod fetching;
mod groups;
mod hints;
mod hurry;
mod late;
mod listeners;
mod log_dirs;
mod metadata;
mod parked;
mod parking;
mod partial;
mod questions;
mod sessions;
mod split;
mod stalled;
mod work_list;

use std::collections::BTreeMap;

use call::Call;
use connection::{is_produce, Conn};
use parked::Parked;
use sessions::Sessions;
use work_list::WorkList;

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
    conns: BTreeMap<ConnId, Conn>,
    work: WorkList,
    patience: Patience,
    calls: BTreeMap<u64, Call>,
    call_deadlines: Timers<u64>,
    next_token: u64,
    /// Fetches that wait for records, and members that wait for others.
    parked: Parked,
    sessions: Sessions,
    hurried: Hurried,
    /// Producer ids to be given out: the next, and the end of the block.
    producer_ids: (i64, i64),
    /// Empty if the driver names none.
    listeners: Vec<ClientListener>,
}

/// When connections that are stalled or idle are given up.
#[derive(Clone, Debug)]
struct Patience {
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
    looks_again_at: Instant,
    /// Some connection was not, for that reason.
    spared: bool,
    /// That is for a second stop, which came before the shard had looked again after the first.
    is_second_stop: bool,
    /// The last turn came soon after the one before it.
    is_quick: bool,
}

/// Calls that have been told not to wait for heavy jobs.
#[derive(Clone, Debug, Default)]
struct Hurried {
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
            patience: Patience {
                deadlines: Timers::default(),
                pressed_until: None,
                awaited: None,
                sparing_until: Instant(0),
                turned_at: Instant(0),
                looks_again_at: Instant(0),
                spared: false,
                is_second_stop: false,
                is_quick: false,
            },
            calls: BTreeMap::new(),
            call_deadlines: Timers::default(),
            next_token: 0,
            parked: Parked::default(),
            sessions: Sessions::default(),
            hurried: Hurried::default(),
            producer_ids: (0, 0),
            listeners,
        }
    }

    /// Every pool holds what connections and calls hold, neither more nor less.
    pub fn check(&self) {
        let rows = || self.conns.values();
        let frames: u64 = rows().map(|row| row.receiving).sum();
        assert_eq!(frames, self.pools.frames.held(), "frames are miscounted");
        let fetched: u64 = rows().map(|row| row.unsent[0]).sum();
        let reserved: u64 = self.calls.values().map(Call::reserved).sum();
        let held = self.pools.fetches.held();
        assert_eq!(fetched + reserved, held, "fetched bytes are miscounted");
        let pools = [(1, &self.pools.replies), (2, &self.pools.large_replies)];
        for (lane, pool) in pools {
            let replies: u64 = rows().map(|row| row.unsent[lane]).sum();
            assert_eq!(replies, pool.held(), "answers are miscounted");
        }
        let waiting = rows().flat_map(Conn::waiting);
        let waiting = waiting.map(|(_, request, held)| (is_produce(request), *held));
        let calls = self.calls.iter();
        let calls = calls.filter(|(token, _)| !self.parked.contains(**token));
        let calls = calls.map(|(_, call)| (call.produce, call.held));
        let mut sums = [0; 2];
        for (produce, held) in waiting.chain(calls) {
            sums[usize::from(!produce)] += held;
        }
        let held = [self.pools.produces.held(), self.pools.requests.held()];
        assert_eq!(sums, held, "requests are miscounted");
        self.check_parked();
        self.check_promised();
    }

    /// When a turn is needed even without input; `drains` if the broker is to stop and owes answers.
    pub fn next_deadline(&self, limits: &Limits, drains: bool) -> Option<Instant> {
        let call = self.call_deadlines.next();
        let conn = self.patience.deadlines.next();
        let [conn, pressed] =
            [conn, self.patience.pressed_until].map(|at| at.map(|at| self.turn_for(at)));
        // One that was waited for long enough needs no turn of its own any more.
        let to_come = |until: &Instant| *until > self.patience.turned_at;
        let sockets = drains.then(|| self.sockets_waited_for(limits).filter(to_come).min());
        let sockets = sockets.flatten();
        let all = [call, conn, pressed, sockets, self.hurried.again_at];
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
    pub fn rows(&self) -> [(&'static str, usize); 6] {
        let Gateway {
            conns,
            work,
            patience,
            calls,
            call_deadlines,
            parked,
            sessions,
            pools: _,
            next_token: _,
            hurried: _,
            producer_ids: _,
            listeners: _,
        } = self;
        let strays = patience.deadlines.len().saturating_sub(conns.len());
        let has_ended = |conn: &&ConnId| conns.get(conn).is_none_or(|row| row.gone);
        [
            (
                "sessions of no connection",
                sessions.connections().filter(has_ended).count(),
            ),
            ("parked calls", parked.len()),
            ("connections with calls", work.len()),
            ("deadlines of no connection", strays),
            ("calls", calls.len()),
            ("deadlines of calls", call_deadlines.len()),
        ]
    }

    /// The broker is to stop: parked calls are answered. True if some answer is still owed.
    pub fn drain(&mut self, turn: &mut Turn) -> bool {
        let tokens: Vec<u64> = self.calls.keys().copied().collect();
        for token in tokens {
            self.give_up(turn, token);
        }
        !self.calls.is_empty()
    }
}
