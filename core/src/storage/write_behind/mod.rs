//! Write-behind: jobs copy committed tails from memory into segment files.
//!
//! Jobs run in rounds, and one operation syncs all files of a round, because a sync per file does not scale to
//! thousands of partitions. After a failure the batches stay in the journal, and new jobs pause for a moment.
//! `jobs.rs` starts and completes jobs, and `tail_memory.rs` starts a round when tails take too much memory.

mod jobs;
mod tail_memory;

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};

use super::disk_ops::{DiskOps, DiskTask, JobId};
use super::journal::RETRY_AFTER_MS;
use super::replicas::Replicas;
use crate::contract::ShardEvent;
use crate::disk::{DiskRequest, Path};
use crate::ids::PartitionId;
use crate::log::Log;
use crate::time::Instant;
use crate::turn::Turn;

/// A round has up to `JOBS_MIN` jobs, plus one per `BYTES_PER_JOB` of the journal's maximum size. Each round costs
/// three device flushes.
const JOBS_MIN: u64 = 32;
const BYTES_PER_JOB: u64 = 128 << 10;

fn jobs_max(turn: &Turn) -> usize {
    (JOBS_MIN + turn.config.journal_max_bytes / BYTES_PER_JOB) as usize
}

/// The write-behind jobs of one shard, and what their failures have shown about the disk.
#[derive(Clone, Debug, Default)]
pub struct WriteBehind {
    /// The number of logs that have a job, orphan scans included.
    jobs: usize,
    /// The end of the pause after a failure, or `Instant(0)`.
    paused_until: Instant,
    /// Jobs that have written their files and wait for the round's sync.
    written: Vec<PartitionId>,
    /// Partitions whose last job failed for another reason than a full disk.
    failing: BTreeSet<PartitionId>,
    last_retried: PartitionId,
    is_disk_full: bool,
    /// The shard was at its segment limit at the last count.
    is_at_segment_limit: bool,
    /// The bytes of all tails at the end of the last turn.
    tail_bytes: u64,
    /// The part of `tail_bytes` that the last round for memory left out.
    left_out_bytes: u64,
    /// The part of `tail_bytes` that this round could not have written, however small.
    unwritable_bytes: u64,
    /// See [`crate::shard::Shard::fit_to_memory`].
    all_tails_max: Option<u64>,
}

/// What one sync operation covers.
#[derive(Default)]
struct SyncGroup {
    files: Vec<Path>,
    dirs: Vec<Path>,
    jobs: Vec<JobId>,
}

impl SyncGroup {
    fn submit(self, turn: &mut Turn, ops: &mut DiskOps) {
        let SyncGroup { files, dirs, jobs } = self;
        if !jobs.is_empty() {
            ops.submit(
                turn,
                DiskRequest::SyncMany { files, dirs },
                DiskTask::SyncJobs(jobs),
            );
        }
    }
}

impl WriteBehind {
    pub fn jobs(&self) -> usize {
        self.jobs
    }

    /// The number of jobs that wait for the round's sync.
    pub fn awaiting_sync(&self) -> usize {
        self.written.len()
    }

    /// Whether a job slot is free and no pause is in force.
    pub fn may_start_job(&self, turn: &Turn) -> bool {
        !self.is_paused(turn.now.mono) && self.jobs < jobs_max(turn)
    }

    /// Whether a job may start, and would not delay a round that is about to be synced.
    pub fn may_join_round(&self, turn: &Turn) -> bool {
        self.may_start_job(turn) && self.written.is_empty()
    }

    /// Whether an orphan scan of this partition may start. The pause holds back only scans that would fail again: a
    /// broken directory is retried first whenever a pause ends, and starts the next pause at once.
    fn may_start_scan(&self, turn: &Turn, id: PartitionId) -> bool {
        let would_fail =
            self.is_disk_full || self.is_failing(id) || planted!(turn, OrphanScanWaitsForPause);
        let waits = would_fail && self.is_paused(turn.now.mono);
        !waits && self.jobs < jobs_max(turn) && self.written.is_empty()
    }

    /// Whether this log's tail must stay until its directory has been scanned, because only the tail can prove an
    /// orphan file to be a copy. If the scan fails, the ring does not wait for it, and a later scan sets such files
    /// aside.
    pub fn must_scan_first(&self, log: &Log) -> bool {
        !log.orphans_scanned() && !log.tail().is_empty() && !self.is_failing(log.id())
    }

    /// Frees the job slot of a log that is no longer hosted.
    pub fn abandon_job(&mut self, log: &Log) {
        self.jobs -= usize::from(log.job().is_some());
    }

    /// Holds back new jobs after a failure.
    pub fn pause(&mut self, now: Instant) {
        self.paused_until = now.plus_millis(RETRY_AFTER_MS);
    }

    pub fn is_paused(&self, now: Instant) -> bool {
        now < self.paused_until
    }

    /// Forgets a pause that is over, so that it is no longer a deadline.
    pub fn end_elapsed_pause(&mut self, now: Instant) {
        if !self.is_paused(now) {
            self.paused_until = Instant(0);
        }
    }

    pub fn deadline(&self) -> Option<Instant> {
        Some(self.paused_until).filter(|until| until.0 > 0)
    }

    pub fn is_disk_full(&self) -> bool {
        self.is_disk_full
    }

    /// Whether this partition's files cannot be written.
    pub fn is_failing(&self, id: PartitionId) -> bool {
        self.failing.contains(&id)
    }

    pub fn any_failing(&self) -> bool {
        !self.failing.is_empty()
    }

    pub fn failing_logs<'a>(&'a self, replicas: &'a Replicas) -> impl Iterator<Item = &'a Log> {
        self.failing.iter().filter_map(|id| replicas.log(id))
    }

    /// The bytes in the tails of the failing partitions.
    pub fn failing_bytes(&self, replicas: &Replicas) -> u64 {
        self.failing_logs(replicas).map(Log::tail_bytes).sum()
    }

    pub fn forget_failure(&mut self, id: PartitionId) {
        self.failing.remove(&id);
    }

    /// The failing partitions to retry next. They take turns, and get half of a round: with all of it no other tail
    /// would be written, and the ring would never be freed.
    fn next_retries(&mut self, turn: &Turn) -> Vec<PartitionId> {
        let share = (jobs_max(turn) / 2).saturating_sub(self.jobs);
        let later = self.failing.range((Excluded(self.last_retried), Unbounded));
        let all = later.chain(self.failing.range(..=self.last_retried));
        let next = Vec::from_iter(all.take(share).copied());
        self.last_retried = next.last().copied().unwrap_or(self.last_retried);
        next
    }

    /// How many more segments the shard may have. At the limit, segments grow instead of rolling.
    pub fn rolls_left(&mut self, turn: &mut Turn, replicas: &mut Replicas) -> u64 {
        let left = turn
            .config
            .limits
            .segments
            .saturating_sub(replicas.closed_segments());
        if !std::mem::replace(&mut self.is_at_segment_limit, left == 0) && left == 0 {
            turn.note(ShardEvent::SegmentsGrow);
        }
        left
    }

    /// Syncs the round once all its jobs have written their files. It also waits for the jobs that scan for orphan
    /// files first, which saves many flushes when partitions are new. A partition that has failed before is synced
    /// separately, so that it cannot keep failing the others.
    pub fn sync_written(&mut self, turn: &mut Turn, replicas: &mut Replicas, ops: &mut DiskOps) {
        if self.written.is_empty() || replicas.any_writing() {
            return;
        }
        let mut round = SyncGroup::default();
        for id in std::mem::take(&mut self.written) {
            let Some(log) = replicas.log_mut(&id) else {
                continue;
            };
            let Some((mut files, dir)) = log.begin_sync() else {
                continue;
            };
            planted!(turn, IndexNotSynced => files.retain(|file| !file.ends_with(".seal")));
            let mut separate = SyncGroup::default();
            let group = if self.is_failing(id) {
                &mut separate
            } else {
                &mut round
            };
            group.files.extend(files);
            group
                .dirs
                .extend(dir.filter(|_| !planted!(turn, NoDirectorySync)));
            group.jobs.push(JobId::of(log));
            separate.submit(turn, ops);
        }
        round.submit(turn, ops);
    }

    /// The tail bytes that count against the memory limit.
    fn counted_bytes(&self) -> u64 {
        self.tail_bytes - self.left_out_bytes
    }

    /// Whether the writable tails, small ones too, take at least their limit divided by `part`.
    fn all_tails_exceed(&self, part: u64) -> bool {
        let writable = self.tail_bytes - self.unwritable_bytes;
        self.all_tails_max.is_some_and(|it| writable >= it / part)
    }

    /// Whether every batch, a follower's too, should wait for the running round to free memory.
    pub fn is_out_of_memory(&self) -> bool {
        self.jobs > 0 && !self.is_disk_full && self.all_tails_exceed(1)
    }

    /// Panics if the job count disagrees with the logs.
    pub fn check(&self, replicas: &Replicas) {
        let jobs = replicas.logs().filter(|log| log.job().is_some()).count();
        assert_eq!(jobs, self.jobs, "write-behind jobs are miscounted");
    }
}
