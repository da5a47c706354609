//! Starts write-behind jobs and orphan scans, and handles their completions and failures.

use crate::contract::ShardEvent;
use crate::disk::{DiskError, DiskResult};
use crate::ids::PartitionId;
use crate::log::{Job, Log, OrphanScanStep};
use crate::storage::Storage;
use crate::storage::disk_ops::{DiskTask, JobId};
use crate::turn::Turn;

impl Storage {
    /// Starts to write a partition's committed tail behind, unless a round is about to be synced.
    pub(in crate::storage) fn start_job(&mut self, turn: &mut Turn, id: PartitionId) {
        if self.write_behind.written.is_empty() {
            self.begin_job(turn, id);
        }
    }

    fn begin_job(&mut self, turn: &mut Turn, id: PartitionId) {
        // The batches after the listed extents may still be written through, which a job would prevent.
        if self.list_extents(turn, id, i64::MAX) {
            return;
        }
        let rolls = self.write_behind.rolls_left(turn, &mut self.replicas);
        // A second scan during a running one would lose count of the first.
        let Some(log) = self.replicas.log_mut(&id).filter(|log| log.is_idle()) else {
            return;
        };
        if !log.orphans_scanned() {
            return self.scan_for_orphans(turn, id, true);
        }
        let written = self.journal.write_times(self.clock.latest_ms());
        let limits = (rolls, turn.config.limits.rows_per_page);
        let one_segment =
            self.write_behind.is_disk_full && !planted!(turn, FullDiskWritesAllSegments);
        let mut rolled = 0;
        let requests = log.begin_write_behind(&written, limits, one_segment, &mut rolled);
        if requests.is_empty() {
            return;
        }
        log.job_began(turn.now.mono);
        self.write_behind.jobs += 1;
        (0..rolled).for_each(|_| turn.note(ShardEvent::SegmentRolled));
        let job = JobId::of(log);
        for request in requests {
            self.ops.submit(turn, request, DiskTask::WriteBehind(job));
        }
    }

    /// A write or the sync of a job has completed.
    pub(in crate::storage) fn job_step(&mut self, turn: &mut Turn, job: JobId, result: DiskResult) {
        let id = job.partition;
        let position = self.checkpoints.log().next_position();
        let Some(log) = self.log_of_job(job) else {
            return;
        };
        if let Some(error) = result
            .err()
            .filter(|_| !planted!(turn, IgnoreSegmentWriteError))
        {
            return self.job_failed(turn, id, error);
        }
        log.advance_job(&turn.config.knobs);
        match log.job() {
            Some(&Job::Synced { end }) => {
                assert!(end <= log.committed(), "a segment has uncommitted batches");
                log.job_done(end);
                log.listed_at(position);
                // A segment may have been closed. A fast producer would be seconds ahead of retention's next scan.
                if log.config().compacts {
                    self.cleaner.push(id, turn.now.mono);
                }
                self.write_behind.jobs -= 1;
                self.set_failing(id, false);
                self.set_disk_full(turn, false);
                self.stage_manifest(id);
                self.consider_through(id);
                self.release_dropped(id);
            }
            Some(Job::Written { .. }) => self.write_behind.written.push(id),
            _ => {}
        }
    }

    /// The log that this job belongs to, unless the job has ended.
    fn log_of_job(&mut self, job: JobId) -> Option<&mut Log> {
        let log = self.replicas.log_mut(&job.partition);
        log.filter(|it| it.job_number() == job.number && it.job().is_some())
    }

    /// Ends a failed job. Its batches stay in the journal, and it is retried after a pause.
    fn job_failed(&mut self, turn: &mut Turn, id: PartitionId, error: DiskError) {
        let Some(log) = self.replicas.log_mut(&id) else {
            return;
        };
        log.job_failed();
        let dir = log.dir().to_string();
        self.write_behind.jobs -= 1;
        self.write_behind.pause(turn.now.mono);
        self.release_dropped(id);
        if error == DiskError::NoSpace {
            self.set_disk_full(turn, true);
        } else if self.set_failing(id, true) {
            turn.note(ShardEvent::CannotWrite { dir });
        }
    }

    /// Retries failing partitions even if the ring has space, because they refuse batches once their tails are large.
    pub(in crate::storage) fn retry_failing(&mut self, turn: &mut Turn) {
        for id in self.write_behind.next_retries(turn) {
            let Some(log) = self.replicas.log_mut(&id) else {
                self.write_behind.forget_failure(id);
                continue;
            };
            if log.tail().len() == log.batches_below_start() && log.orphans_scanned() {
                self.set_failing(id, false);
            } else {
                self.start_job(turn, id);
            }
        }
    }

    /// Records whether a partition's files cannot be written. Returns true for a change, which its peers then hear.
    fn set_failing(&mut self, id: PartitionId, fails: bool) -> bool {
        let failing = &mut self.write_behind.failing;
        let is_changed = if fails {
            failing.insert(id)
        } else {
            failing.remove(&id)
        };
        if is_changed {
            self.backlog.touch(id);
        }
        is_changed
    }

    /// Records whether the disk is full, and reports a change. It stays full while the checkpoint log finds no space.
    pub(in crate::storage) fn set_disk_full(&mut self, turn: &mut Turn, full: bool) {
        let full = full || self.checkpoints.log().is_refused();
        if std::mem::replace(&mut self.write_behind.is_disk_full, full) != full {
            turn.note(if full {
                ShardEvent::DiskFull
            } else {
                ShardEvent::DiskFullOver
            });
        }
    }

    /// Finds out whether the disk is still full by writing the oldest tail behind, even if the ring does not need it.
    pub(in crate::storage) fn probe_full_disk(&mut self, turn: &mut Turn) {
        if self.write_behind.jobs > 0
            || self.journal.is_growing()
            || self.write_behind.is_paused(turn.now.mono)
        {
            return;
        }
        match self.replicas.unwritten().first().copied() {
            Some((_, id)) => self.start_job(turn, id),
            None => self.set_disk_full(turn, false),
        }
    }

    pub(in crate::storage) fn must_scan_first(&self, id: PartitionId) -> bool {
        self.replicas
            .log(&id)
            .is_some_and(|log| self.write_behind.must_scan_first(log))
    }

    /// Starts to scan a partition's directory for segment files that no manifest lists. With `to_write`, a
    /// write-behind follows.
    pub(in crate::storage) fn scan_for_orphans(
        &mut self,
        turn: &mut Turn,
        id: PartitionId,
        to_write: bool,
    ) {
        if !self.write_behind.may_start_scan(turn, id) {
            return;
        }
        if let Some(log) = self.replicas.log_mut(&id) {
            self.write_behind.jobs += 1;
            let request = log.begin_orphan_scan(to_write);
            self.ops
                .submit(turn, request, DiskTask::OrphanScan(JobId::of(log)));
        }
    }

    /// An operation of an orphan scan has completed.
    pub(in crate::storage) fn orphan_scan_step(
        &mut self,
        turn: &mut Turn,
        job: JobId,
        result: DiskResult,
    ) {
        let Some(log) = self.log_of_job(job) else {
            return;
        };
        match log.orphan_scan_step(result) {
            OrphanScanStep::Ask(request) => {
                self.ops.submit(turn, request, DiskTask::OrphanScan(job))
            }
            OrphanScanStep::Over { aside, to_write } => {
                let dir = log.dir().to_string();
                self.write_behind.jobs -= 1;
                if aside.files > 0 {
                    turn.note(ShardEvent::SetAside { dir, aside });
                }
                self.release_dropped(job.partition);
                // The round has waited for this job, so it joins even if others are already written.
                if to_write {
                    self.begin_job(turn, job.partition);
                }
            }
            OrphanScanStep::Wrong(done) => self.unexpected_result(turn, done),
            OrphanScanStep::Failed(error) => self.job_failed(turn, job.partition, error),
        }
    }
}
