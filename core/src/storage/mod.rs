//! The logs of the partitions that one shard hosts, and the journal that makes them durable.
//!
//! Every change to a log is staged as a frame, and the frames of a turn go to the journal as one block with one sync.
//! Committed batches are later written behind into segment files, and a checkpoint then frees their journal blocks.
//! Only storage knows what is durable, and it reports each advance in order as a [`Released`] event.
//!
//! The `mod.rs` of each folder defines a struct that owns that folder's state. The `impl Storage` blocks in the other
//! files coordinate these parts.
//!
//! | Path | Job |
//! |---|---|
//! | `append.rs`, `changes.rs` | produced batches; role changes, truncation and the log start |
//! | `misdirected.rs` | batches that came while another broker led |
//! | `tiering/` | what tiered topics need from storage |
//! | `replicas/` | the hosted replicas, which follow the metadata |
//! | `journal/` | the journal's file, blocks, wipes and recovery |
//! | `write_behind/` | jobs that write tails into segments |
//! | `checkpoint/` | the checkpoint log, and freeing journal blocks |
//! | `cleanup/` | retention, and the removal of files and partition directories |
//! | `compaction/` | the log cleaner |
//! | `repair/` | the scrubber, and segment repair from peers |
//! | `replication/` | what leaders and followers need from storage |
//! | `reshard/` | a start with another shard count |
//! | `lifecycle.rs`, `disk_ops.rs`, `clock.rs` | start and halt; disk operations in flight; the guarded wall clock |

mod append;
mod changes;
mod checkpoint;
mod cleanup;
mod clock;
mod compaction;
mod disk_ops;
mod journal;
mod lifecycle;
mod mirror;
mod misdirected;
mod repair;
mod replicas;
mod replication;
mod reshard;
mod tiering;
mod write_behind;

#[doc(hidden)]
pub use crate::legacy::storage::Appending;
pub use append::{AppendOutcome, Appended};
pub(crate) use repair::piece_bytes;
pub use replicas::Released;
pub(crate) use replication::{FetchedBatches, ReplicaUpdate, Stall};
pub use reshard::shards_to_run;
pub(crate) use tiering::TierUpdate;

use std::ops::Bound;

use checkpoint::Checkpoints;
use cleanup::Cleanup;
use clock::GuardedClock;
use compaction::Cleaner;
use disk_ops::{DiskOps, DiskTask};
use journal::Journal;
use lifecycle::{Lifecycle, Stage};
use misdirected::Misdirected;
use repair::Scrubber;
use replicas::Replicas;
use replication::Backlog;
use reshard::Reshard;
use tiering::Tiered;
use write_behind::WriteBehind;

use crate::config::Config;
use crate::contract::{DiskAction, HaltCause, JournalReport};
use crate::disk::{DiskDone, DiskError, DiskResult, Path};
use crate::format::ring::PAGE;
use crate::ids::{OpId, PartitionId};
use crate::log::Log;
use crate::partition::Replica;
use crate::seed::Stream;
use crate::time::{Instant, Now, earliest};
use crate::turn::Turn;

/// How many replicas [`Storage::check_sample`] checks at once.
const REPLICAS_IN_SAMPLE: usize = 256;

/// The logs of one shard.
#[derive(Clone, Debug)]
pub struct Storage {
    lifecycle: Lifecycle,
    ops: DiskOps,
    clock: GuardedClock,
    draws: Stream,
    replicas: Replicas,
    journal: Journal,
    write_behind: WriteBehind,
    checkpoints: Checkpoints,
    cleanup: Cleanup,
    cleaner: Cleaner,
    scrubber: Scrubber,
    backlog: Backlog,
    misdirected: Misdirected,
    reshard: Reshard,
    tiered: Tiered,
}

impl Storage {
    /// Storage that has read nothing yet. [`Storage::begin`] starts recovery.
    pub fn new(config: &Config, now: Now, draws: Stream) -> Storage {
        Storage {
            lifecycle: Lifecycle::default(),
            ops: DiskOps::default(),
            clock: GuardedClock::new(now),
            draws,
            replicas: Replicas::default(),
            journal: Journal::new(config),
            write_behind: WriteBehind::default(),
            checkpoints: Checkpoints::new(),
            cleanup: Cleanup::new(now.mono),
            cleaner: Cleaner::default(),
            scrubber: Scrubber::new(config, now.mono),
            backlog: Backlog::default(),
            misdirected: Misdirected::default(),
            reshard: Reshard::default(),
            tiered: Tiered::default(),
        }
    }

    /// Takes the oldest event that the shard has not seen yet.
    pub fn next_released(&mut self) -> Option<Released> {
        self.replicas.next_released()
    }

    /// Whether recovery is complete and the journal accepts frames.
    pub fn is_ready(&self) -> bool {
        self.lifecycle.is_ready()
    }

    /// Whether storage has stopped, cleanly or not.
    pub fn is_halted(&self) -> bool {
        self.lifecycle.stage() == Stage::Halted
    }

    /// Begins a clean stop.
    pub fn stop(&mut self) {
        self.lifecycle.request_stop();
        self.resign_shared();
        self.store_commit_points();
    }

    /// Completes a clean stop and returns true, unless recovery still has a disk operation in flight.
    pub fn try_finish_stop(&mut self) -> bool {
        let is_finished = self.is_ready() || self.ops.is_empty();
        if is_finished {
            self.lifecycle.enter(Stage::Halted);
        }
        is_finished
    }

    /// Halts the shard for this cause.
    pub fn fail(&mut self, turn: &mut Turn, cause: HaltCause) {
        self.lifecycle.fail(turn, cause);
    }

    /// The cause of the last [`Storage::fail`].
    pub fn halt_cause(&self) -> Option<&HaltCause> {
        self.lifecycle.halt_cause()
    }

    fn disk_failed(&mut self, turn: &mut Turn, path: Path, action: DiskAction, error: DiskError) {
        let cause = HaltCause::Disk {
            path,
            action,
            error,
        };
        self.fail(turn, cause);
    }

    fn journal_failed(&mut self, turn: &mut Turn, action: DiskAction, error: DiskError) {
        self.disk_failed(turn, self.journal.path().clone(), action, error);
    }

    /// The driver has broken its contract, for example by answering a read with a listing.
    fn unexpected_result(&mut self, turn: &mut Turn, result: DiskDone) {
        let journal = self.journal.path().clone();
        self.fail(turn, HaltCause::UnexpectedDiskResult { journal, result });
    }

    /// The replica of a partition, if this shard hosts it.
    pub fn replica(&self, id: PartitionId) -> Option<&Replica> {
        self.replicas.get(&id)
    }

    /// The replica, for changes that need no frame, such as caching an index page.
    pub fn replica_mut(&mut self, id: PartitionId) -> Option<&mut Replica> {
        self.replicas.get_mut(&id)
    }

    /// All hosted replicas.
    pub fn replicas(&self) -> impl Iterator<Item = &Replica> {
        self.replicas.values()
    }

    /// Hands a completed disk operation to the part that submitted it.
    pub fn disk_done(&mut self, turn: &mut Turn, op: OpId, result: DiskResult) {
        let Some(task) = self.ops.complete(op) else {
            return;
        };
        match task {
            DiskTask::ListJournal => self.journal_listed(turn, result),
            DiskTask::ReadJournal { read, size } => self.journal_read(turn, read, size, result),
            DiskTask::ReadCheckpoints {
                journal,
                file,
                extent,
            } => self.checkpoints_read(turn, journal, file, extent, result),
            DiskTask::WriteCheckpoints(file) => self.checkpoint_done(turn, file, result),
            DiskTask::Format => self.format_step(turn, result),
            DiskTask::Open => self.journal_synced(turn, result),
            DiskTask::Block => self.block_done(turn, result),
            DiskTask::Grow(pages) => self.grown(turn, pages, result),
            DiskTask::Header { left, pages } => self.header_written(turn, left, pages, result),
            DiskTask::Wipe => self.wiped(turn, result),
            DiskTask::WriteBehind(job) => self.job_step(turn, job, result),
            DiskTask::SyncJobs(jobs) => {
                for job in jobs {
                    self.job_step(turn, job, result.clone());
                }
            }
            DiskTask::WriteThrough(id) => self.through_step(turn, id, result),
            DiskTask::OrphanScan(job) => self.orphan_scan_step(turn, job, result),
            DiskTask::Leftover(file) => self.cleanup.leftover_done(file, result),
            DiskTask::RemoveJournal => self.journal_removal_step(turn, result),
            DiskTask::RemoveDirectory(id) => self.removal_step(turn, id, result),
            DiskTask::SyncRemoved(ids) => self.removals_synced(turn, ids, result),
            DiskTask::Unlink(id) => self.unlink_step(turn, id, result),
            DiskTask::Scrub(_) => self.scrub_step(turn, result),
            DiskTask::Clean { pass, op, .. } => self.clean_step(turn, pass, op, result),
        }
    }

    /// Ends a turn: runs the background work that is due, frees journal space, and writes the turn's frames.
    /// `waited_for` says that a request waits for journal space.
    pub fn settle(&mut self, turn: &mut Turn, waited_for: bool) {
        self.adopt_incoming(turn);
        if !self.is_ready() {
            return;
        }
        if !planted!(turn, ElapsedPauseStaysDeadline) {
            self.journal.end_elapsed_pause(turn.now.mono);
            self.write_behind.end_elapsed_pause(turn.now.mono);
        }
        if self.checkpoints.log().is_proved() && self.lifecycle.take_owed_report() {
            self.report_opened(turn, false);
        }
        self.scrub(turn);
        self.run_retention(turn);
        self.run_cleaner(turn);
        self.send_outgoing(turn);
        self.remove_files(turn);
        self.host_returning(turn);
        self.restart_leaders(turn);
        self.stage_creates();
        self.journal.set_waited_for(waited_for);
        self.replicas.enforce_limits(turn);
        self.write_through(turn);
        let between_rounds = self.write_behind.jobs() == 0;
        self.plan_wipe(turn);
        self.checkpoint(turn);
        self.free_memory(turn, between_rounds);
        self.wipe(turn);
        self.write_block(turn);
    }

    /// When the shard needs a turn even without input.
    pub fn next_deadline(&self, has_metadata: bool) -> Option<Instant> {
        let at_once = self.cleanup.is_scanning() || self.has_changed() || self.has_tier_news();
        let retains = self.is_ready() && !self.replicas.is_empty();
        let removes = self.is_ready() && !self.lifecycle.is_stopping();
        let deadlines = [
            at_once.then_some(Instant(0)),
            retains.then_some(self.cleanup.next_scan_at()),
            self.cleanup
                .removal_deadline(has_metadata)
                .filter(|_| removes),
            self.journal.deadline(),
            self.journal
                .wipe()
                .deadline()
                .filter(|_| self.may_wipe(has_metadata)),
            self.write_behind.deadline(),
            self.scrubber.deadline(),
        ];
        earliest(deadlines)
    }

    /// Whether no write is in flight or owed, and the journal attests all that was written.
    pub fn is_at_rest(&self) -> bool {
        // Manifests only save the next start some work, so a stop does not wait for them on a full disk.
        let checkpoints = self.checkpoints.log();
        let is_checkpointed = checkpoints.is_idle() || checkpoints.is_refused() || !self.is_ready();
        self.journal.is_at_rest() && self.write_behind.jobs() == 0 && is_checkpointed
    }

    /// How full the journal is.
    pub fn journal_report(&self) -> JournalReport {
        JournalReport {
            used_bytes: self.journal.used() * PAGE,
            size_bytes: self.journal.ring().capacity() * PAGE,
            is_wiping: self.journal.wipe().is_due(),
        }
    }

    /// The stage and the free journal space, for reports.
    pub fn stage_name(&self) -> String {
        let ring = self.journal.ring();
        let free = ring.free_pages();
        let all = ring.capacity();
        format!("{:?}, {free} of {all} pages free", self.lifecycle.stage())
    }

    /// Panics if an invariant is broken.
    pub fn check(&self) {
        self.replicas.values().for_each(Replica::check);
        self.write_behind.check(&self.replicas);
        self.cleaner.check(&self.replicas);
        self.cleanup.removals().check();
        let needed = self
            .replicas
            .logs()
            .filter_map(Log::oldest_seq)
            .chain(self.checkpoints.log().needed_seq());
        let ring = self.journal.ring();
        let oldest = ring
            .live()
            .front()
            .map_or(ring.next_seq(), |block| block.seq);
        let freed = needed.filter(|seq| (1..oldest).contains(seq)).min();
        assert_eq!(freed, None, "a block that is needed may be overwritten");
    }

    /// Panics if the totals over all replicas disagree with the replicas.
    pub fn check_index(&self) {
        self.replicas.check();
    }

    /// Checks the next few replicas after `after`, and returns where the next call should continue. Runs the full
    /// check if one sample covers all replicas.
    pub fn check_sample(&self, after: Option<PartitionId>) -> Option<PartitionId> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let last = self.replicas.check_from(from, REPLICAS_IN_SAMPLE);
        if after.or(last).is_none() {
            self.check();
            self.check_index();
        }
        last
    }

    /// Counts the work in progress by kind. All counts are 0 on an idle shard, so a leak shows here.
    pub fn pending_counts(&self) -> [(&'static str, usize); 8] {
        // Every field is named, so that whoever adds a part decides what it counts.
        let Storage {
            lifecycle: _,
            ops,
            clock: _,
            draws: _,
            replicas,
            journal,
            write_behind,
            checkpoints,
            cleanup,
            cleaner,
            scrubber,
            backlog: _,
            misdirected: _,
            reshard,
            tiered,
        } = self;
        // The scrubber also reads on an idle shard.
        let at_disk = ops.len() - usize::from(scrubber.is_at_disk());
        [
            ("disk operations", at_disk + write_behind.awaiting_sync()),
            (
                "frames for the journal",
                journal.unfinished() + replicas.uncreated() + tiered.restarting.len(),
            ),
            ("manifests owed", checkpoints.pending()),
            ("moves", reshard.pending()),
            ("wipes", journal.wipe().is_due().into()),
            (
                "partitions to clean up or remove",
                cleanup.pending_partitions() + cleaner.pending(),
            ),
            ("files to unlink", cleanup.pending_files()),
            ("unreported events", replicas.unreported()),
        ]
    }

    /// Describes a partition that has a job in progress or files to unlink, if there is one.
    pub fn busy_partition(&self) -> Option<String> {
        let is_busy =
            |log: &&Log| !log.is_idle() || !log.to_drop().is_empty() || !log.to_unlink().is_empty();
        let busy = self.replicas.logs().find(is_busy)?;
        let dir = busy.dir();
        let job = busy.job();
        let to_drop = busy.to_drop();
        let to_unlink = busy.to_unlink();
        Some(format!(
            "{dir}: {job:?}, to go: {to_drop:?} and {to_unlink:?}"
        ))
    }
}
