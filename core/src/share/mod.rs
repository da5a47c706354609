//! The queues of share groups (KIP-932), on the shard that leads their partitions.
//!
//! A queue is one group's state for one partition. Three rules carry the rest:
//!
//! 1. The partition's leader decides who gets which record, and holds the locks in memory (`queue.rs`).
//! 2. The group's coordinator stores each queue as one value, by compare-and-swap (`saves.rs`, `group/share/`).
//! 3. No record and no confirmation leaves before that value is committed (`requests.rs`).
//!
//! This component reads no records itself. It reads through `requests/`, as a gateway does. Start at `queue.rs`.

mod batches;
mod deliveries;
mod descriptions;
mod fetches;
mod hosted;
mod pending;
mod polling;
mod queue;
mod reads;
mod repeats;
mod requests;
mod saves;
mod span;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use hosted::{Hosted, QueueKey, bytes_of};
use pending::{Leaving, PendingRequest};
use queue::Plan;
use repeats::Applied;
use span::PendingId;

use crate::contract::{Discarded, QueueReport};
use crate::ids::{Caller, PartitionId};
use crate::image::numeric_configs::QUEUE_BYTES;
use crate::ledger::Clock;
use crate::limits::SHARES_MAX;
use crate::seed::Stream;
use crate::storage::Storage;
use crate::time::{Instant, earliest};
use crate::timers::Timers;
use crate::turn::Turn;

/// The tokens of this component's requests to its own shard begin here. A gateway's never get so far.
pub const FIRST_READ_TOKEN: u64 = 1 << 46;

/// A request of a queue to its own shard.
#[derive(Clone, Debug)]
struct Read {
    key: QueueKey,
    generation: u64,
    /// `None` for the lookup of a new queue's start.
    plan: Option<Plan>,
    /// The end of what the request could see when it was sent.
    end: i64,
}

/// The queues of one shard, and the requests that wait for them.
#[derive(Clone, Debug)]
pub struct Queues {
    all: BTreeMap<QueueKey, Hosted>,
    by_group: BTreeSet<(Arc<str>, PartitionId)>,
    pending: BTreeMap<PendingId, PendingRequest>,
    /// The fetch of each caller, which has one at a time.
    fetches: BTreeMap<Caller, PendingId>,
    /// The responses with records, until their gateways say which of those have left.
    leaving: BTreeMap<Caller, Leaving>,
    applied: Applied,
    reads: BTreeMap<u64, Read>,
    /// The fetches that can go on, and the queues that may have changed.
    runnable: VecDeque<PendingId>,
    touched: BTreeSet<QueueKey>,
    /// It does not count a stall of this broker, so that no lock expires because its holder was not heard.
    clock: Clock,
    timers: Timers<QueueKey>,
    request_deadlines: Timers<PendingId>,
    /// Numbers the requests, reads, saves and generations.
    last_number: u64,
    draws: Stream,
    /// This shard's part of `max.queue.bytes`, and the metadata offset that it is from.
    bytes_max: (u64, i64),
    is_stopped: bool,
    report: QueueReport,
    /// The latest records that were given up without a dead letter, until the driver takes them.
    discarded: Vec<Discarded>,
}

impl Queues {
    pub fn new(draws: Stream, now: Instant) -> Queues {
        Queues {
            all: BTreeMap::new(),
            by_group: BTreeSet::new(),
            pending: BTreeMap::new(),
            fetches: BTreeMap::new(),
            leaving: BTreeMap::new(),
            applied: Applied::default(),
            reads: BTreeMap::new(),
            runnable: VecDeque::new(),
            touched: BTreeSet::new(),
            clock: Clock::new(now),
            timers: Timers::default(),
            request_deadlines: Timers::default(),
            last_number: 0,
            draws,
            bytes_max: (0, -1),
            is_stopped: false,
            report: QueueReport::default(),
            discarded: Vec::new(),
        }
    }

    /// Reads the clock and the configs. Every entry point calls this first.
    fn begin(&mut self, turn: &Turn) -> Instant {
        self.clock
            .read(turn.now.mono, Instant(0), !self.all.is_empty());
        if self.bytes_max.1 != turn.image.offset() {
            let shards = u64::from(turn.config.shards.clamp(1, SHARES_MAX));
            self.bytes_max = (
                QUEUE_BYTES.value(turn.image.cluster_configs()) / shards,
                turn.image.offset(),
            );
        }
        self.clock.time()
    }

    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    fn is_full(&self) -> bool {
        self.report.bytes >= self.bytes_max.0
    }

    /// Notes that a partition's role, high watermark or log start may have changed, or that it is gone.
    #[inline]
    pub fn partition_changed(&mut self, id: PartitionId) {
        if !self.all.is_empty() {
            let group = Arc::default();
            let keys = self.all.range(QueueKey { id, group }..).map(|(key, _)| key);
            self.touched
                .extend(keys.take_while(|it| it.id == id).cloned());
        }
    }

    /// Whether [`Queues::run`] has something to do.
    #[inline]
    pub fn has_work(&self) -> bool {
        !self.touched.is_empty() || !self.runnable.is_empty()
    }

    /// When a turn is needed without input.
    #[inline]
    pub fn next_deadline(&self) -> Option<Instant> {
        if self.all.is_empty() {
            return None;
        }
        // Parked fetches alone set no timer, and the clock must still be read.
        let at = earliest([self.timers.next(), self.request_deadlines.next()]);
        Some(self.clock.wake_at(at.unwrap_or(Instant(u64::MAX)), true))
    }

    pub fn report(&self) -> QueueReport {
        self.report
    }

    pub fn take_discarded(&mut self) -> Vec<Discarded> {
        std::mem::take(&mut self.discarded)
    }

    /// Counts the requests and reads, of which a shard at rest has none.
    pub fn unfinished(&self) -> usize {
        let requests = self.pending.len() + self.fetches.len() + self.leaving.len();
        requests + self.reads.len() + self.request_deadlines.len()
    }

    /// Panics if an invariant is broken.
    pub fn check(&self, storage: &Storage) {
        let mut sums = (0, 0);
        for (key, it) in &self.all {
            it.queue().inspect(|it| it.check());
            sums = (
                sums.0 + it.counted_open,
                sums.1 + bytes_of(key, it.counted_open),
            );
            let mut pending = it.readers.iter().chain(it.parked.keys()).chain(&it.woken);
            assert!(
                pending.all(|it| self.pending.contains_key(it)),
                "{key:?} waits for a request that has ended"
            );
            // Memory that another queue frees wakes nobody, so this takes the limits of a full shard.
            let replica = storage.replica(key.id).filter(|_| !self.has_work());
            assert!(
                replica.is_none_or(|replica| !it.must_wake(replica, true, self.clock.time())),
                "{key:?} has a record for a parked fetch"
            );
        }
        assert_eq!(
            sums,
            (self.report.open, self.report.bytes),
            "queues are miscounted"
        );
        assert_eq!(
            [self.by_group.len(), self.report.queues as usize],
            [self.all.len(); 2]
        );
    }
}
