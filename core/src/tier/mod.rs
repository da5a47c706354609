//! Tiered storage (KIP-405): a leader uploads committed records to a remote store, and serves them from there once the
//! disks have dropped them.
//!
//! A log stays the records on one disk. Older records are in the topic's archive, and each partition's pointer in the
//! metadata says which. See "Tiering rules" in `docs/architecture.md`.
//!
//! | file | job |
//! |---|---|
//! | `leaders.rs`, `leader.rs`, `job.rs` | which job a partition needs, when it runs, and its commit |
//! | `comparison.rs` | whether the store is ahead of the metadata; forks and adoption |
//! | `same_store.rs` | whether the other nodes use the same store |
//! | `upload.rs`, `indexing.rs` | the next object and the next index |
//! | `collector.rs`, `housekeeping.rs` | deletions in the store |
//! | `reads.rs`, `cache.rs` | reads by offset and by time |
//! | `store.rs`, `remote.rs`, `context.rs` | operations on the store, and what the others share |
//!
//! Work is polled: each step returns `Pending` while it waits for the store or the disk, and is tried again at the end of
//! each turn in which a result has come.

mod cache;
mod collector;
mod comparison;
mod context;
mod housekeeping;
mod indexing;
mod job;
mod leader;
mod leaders;
mod reads;
mod remote;
mod same_store;
mod store;
mod upload;

pub(crate) use cache::WAIT_MS;
pub(crate) use reads::{Cursor, Found, Wanted};

use std::collections::BTreeSet;
use std::ops::Range;
use std::task::Poll;

use cache::{Cache, Priority};
use context::Updates;
use housekeeping::Housekeeping;
use leader::State;
use leaders::{Leaders, Surroundings};
use reads::ReadAhead;
use remote::Remote;
use store::Failure;

use crate::contract::{
    CommitTier, Internal, RemoteConfig, RemoteOpId, RemoteRequest, RemoteResult, ShardMessage,
    TierEvent, TierReport,
};
use crate::disk::DiskResult;
use crate::error_code::ErrorCode;
use crate::ids::{ConnId, OpId, PartitionId};
use crate::seed::Stream;
use crate::storage::Storage;
use crate::time::{Instant, earliest};
use crate::turn::Turn;

const COMMITS_IN_MESSAGE: usize = 256;
const CACHE_SCAN_MS: u64 = 1_000;

/// One shard's part in tiered storage.
#[derive(Clone, Debug)]
pub(crate) struct Tiers {
    remote: Remote,
    leaders: Leaders,
    housekeeping: Housekeeping,
    read_ahead: ReadAhead,
    scan_cache_at: Instant,
    due_at: Option<Instant>,
}

impl Tiers {
    pub fn new(draws: Stream) -> Tiers {
        Tiers {
            remote: Remote::new(draws),
            leaders: Leaders::default(),
            housekeeping: Housekeeping::default(),
            read_ahead: ReadAhead::default(),
            scan_cache_at: Instant(0),
            due_at: None,
        }
    }

    /// Begins to use the driver's store. One shard of each broker `announces` that.
    pub fn attach(&mut self, config: RemoteConfig, announces: bool) {
        (self.remote.is_attached, self.remote.config) = (true, config);
        self.remote.cache = Cache::new(config.cache_bytes);
        if announces {
            self.housekeeping.announce();
            self.wake();
        }
    }

    fn wake(&mut self) {
        self.due_at = Some(Instant(0));
    }

    pub fn take_requests(&mut self) -> Vec<(RemoteOpId, RemoteRequest)> {
        self.remote.store.take_requests()
    }

    pub fn take_events(&mut self) -> Vec<TierEvent> {
        std::mem::take(&mut self.remote.events)
    }

    pub fn remote_done(&mut self, now: Instant, op: RemoteOpId, result: RemoteResult) {
        let Remote { cache, store, .. } = &mut self.remote;
        store.completed(op, result);
        // A newer index may have replaced an absent one. Only who still wants a part can tell.
        if let Some(failure @ Failure::Store(_)) = cache.receive(store, now, op) {
            self.remote.failed(None, &failure);
        }
        self.wake();
    }

    pub fn disk_done(&mut self, op: OpId, result: DiskResult) {
        self.leaders.disk_results.insert(op, result);
        self.wake();
    }

    /// On the metadata shard: an archive may have been deleted, or the controller has changed.
    pub fn metadata_changed(&mut self, turn: &Turn) {
        if self.remote.is_attached {
            self.housekeeping.find_deleted(turn);
            self.wake();
        }
    }

    /// Does the work that is due, and sends the proposals to the metadata shard. `news` has the partitions whose role,
    /// pointer or retention may have changed.
    pub fn step(
        &mut self,
        turn: &mut Turn,
        storage: &Storage,
        news: BTreeSet<PartitionId>,
    ) -> Updates {
        let now = turn.now.mono;
        let (mut commits, mut updates) = (Vec::new(), Vec::new());
        let with = &mut Surroundings {
            storage,
            updates: &mut updates,
            remote: &mut self.remote,
            housekeeping: &mut self.housekeeping,
            commits: &mut commits,
        };
        self.leaders.step(turn, with, news);
        self.housekeeping.step(turn, &mut self.remote, &mut commits);
        self.remote.store.end_turn();
        if self.scan_cache_at <= now || self.remote.cache.room_at().is_some_and(|it| it <= now) {
            self.scan_cache_at = now.plus_millis(CACHE_SCAN_MS);
            self.remote.cache.expire(now);
        }
        for some in commits.chunks(COMMITS_IN_MESSAGE) {
            send(turn, some.to_vec());
        }
        self.due_at = earliest([
            self.leaders.next_deadline(now),
            self.housekeeping.next_deadline(),
            (self.remote.cache.bytes() > 0).then_some(self.scan_cache_at),
        ]);
        updates
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        earliest([self.due_at, self.remote.cache.room_at()])
    }

    /// Whether a reader that waits for the store may get on now.
    pub fn take_news(&mut self) -> bool {
        self.remote.cache.take_news()
    }

    /// Finds a batch in a partition's archive. `None` means that the reader must go on in the log, at the cursor.
    pub fn read(
        &mut self,
        turn: &Turn,
        id: PartitionId,
        cursor: &mut Cursor,
    ) -> Poll<Result<Option<Found>, ErrorCode>> {
        let now = turn.now.mono;
        let Some(pointer) = turn.image.archives().pointer(id) else {
            return Poll::Ready(Ok(None));
        };
        let progress = match self.remote.require_store() {
            Ok(()) => cursor.find(&mut self.remote.loader(now, Priority::Reader), pointer),
            Err(failure) => Poll::Ready(Err(failure)),
        };
        match progress {
            // The other partitions of the fetch must not wait for a store that is down.
            Poll::Pending if self.remote.cache.is_store_silent(now) => {
                Poll::Ready(Err(ErrorCode::KafkaStorageError))
            }
            progress => progress.map_err(|failure: Failure| {
                // The store has answered, so the operation has not counted as failed yet.
                self.remote.store.counts.failed_operations +=
                    u64::from(matches!(failure, Failure::Fault(_)));
                self.remote.failed(Some(id), &failure);
                ErrorCode::KafkaStorageError
            }),
        }
    }

    /// Records a response with these offsets and bytes, and reads ahead if its reader goes on in order.
    pub fn served(&mut self, turn: &Turn, id: PartitionId, offsets: Range<i64>, bytes: u64) {
        let end = offsets.end;
        let is_in_order =
            self.read_ahead.served(id, offsets, bytes) > self.remote.config.chunk_bytes;
        if let Some(pointer) = turn.image.archives().pointer(id).filter(|_| is_in_order) {
            // The reader itself will meet any failure.
            _ = ReadAhead::request(
                &mut self.remote.loader(turn.now.mono, Priority::ReadAhead),
                pointer,
                end,
            );
        }
    }

    pub fn report(&self) -> TierReport {
        let leaders = || self.leaders.iter();
        TierReport {
            cached_bytes: self.remote.cache.bytes(),
            archived_bytes: leaders().map(|it| it.archived_bytes).sum(),
            backlog_bytes: leaders().map(|it| it.backlog_bytes).sum(),
            stalled_partitions: leaders().filter(|it| it.is_stalled).count() as u64,
            ..self.remote.store.counts
        }
    }

    /// Counts the work that must end before the shard is at rest.
    pub fn unfinished(&self) -> usize {
        let busy = self
            .leaders
            .iter()
            .filter(|it| !matches!(it.state, State::Idle) || it.is_proposing());
        busy.count() + self.housekeeping.unfinished()
    }
}

fn send(turn: &mut Turn, commits: Vec<CommitTier>) {
    let message = ShardMessage::Ask {
        token: 0,
        conn: ConnId(0),
        metadata: turn.image.offset(),
        ask: Internal::CommitTier(commits).into(),
    };
    turn.send_to_shard(turn.config.quorum(), message);
}
