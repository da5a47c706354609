//! Write-behind jobs: tails go into segments in rounds, and one operation syncs all that a round wrote.

use std::ops::Bound::{Excluded, Unbounded};

use crate::contract::Note;
use crate::disk::{DiskError, DiskRequest, DiskResult, Path};
use crate::ids::PartitionId;
use crate::log::{Job, Log, OrphanScanStep};
use crate::storage::journal::RETRY_AFTER_MS;
use crate::storage::{DiskTask, Storage};
use crate::turn::Turn;

/// Jobs of a round: so many, and one more for so many bytes that the ring may have. A round costs three flushes.
const JOBS_MIN: u64 = 32;
const BYTES_PER_JOB: u64 = 128 << 10;

/// Files, folders, and the jobs that wrote there.
type ToSync = (Vec<Path>, Vec<Path>, Vec<(PartitionId, u64)>);

fn jobs_max(turn: &Turn) -> usize {
    (JOBS_MIN + turn.config.journal_max_bytes / BYTES_PER_JOB) as usize
}

impl Storage {
    /// Partitions that could not be written behind are tried again, whether or not the ring needs it: what
    /// they hold is bounded meanwhile, and batches beyond that are refused. They take turns, and get half of a round:
    /// with all of it no other tail would be written, and the ring would never be freed.
    pub(in crate::storage) fn try_failing(&mut self, turn: &mut Turn) {
        let share = (jobs_max(turn) / 2).saturating_sub(self.jobs);
        let later = self.failing.range((Excluded(self.last_tried), Unbounded));
        let next = later.chain(self.failing.range(..=self.last_tried));
        for id in Vec::from_iter(next.take(share).copied()) {
            self.last_tried = id;
            let Some(log) = self.replicas.log_mut(&id) else {
                self.failing.remove(&id);
                continue;
            };
            if log.tail().len() == log.batches_below_start() && log.orphans_scanned() {
                self.set_failing(id, false);
            } else {
                self.start_job(turn, id);
            }
        }
    }

    /// Its folder cannot be written, or can again. True if that is news, which its peers then hear.
    fn set_failing(&mut self, id: PartitionId, fails: bool) -> bool {
        let is_news = if fails {
            self.failing.insert(id)
        } else {
            self.failing.remove(&id)
        };
        if is_news {
            self.unreplicated.touch(id);
        }
        is_news
    }

    /// The disk was full: find out whether it still is, though nothing has to be written behind.
    pub(in crate::storage) fn try_disk(&mut self, turn: &mut Turn) {
        if self.jobs > 0 || self.growing || turn.now.mono < self.no_jobs_until {
            return;
        }
        match self.replicas.unwritten().first().copied() {
            Some((_, id)) => self.start_job(turn, id),
            None => self.set_disk_full(turn, false),
        }
    }

    /// How many segments may yet be begun. Beyond that they grow instead of rolling.
    pub(in crate::storage) fn rolls_left(&mut self, turn: &mut Turn) -> u64 {
        let left = turn
            .config
            .limits
            .segments
            .saturating_sub(self.replicas.closed_segments());
        if !std::mem::replace(&mut self.segments_grow, left == 0) && left == 0 {
            turn.out.notes.push(Note::SegmentsGrow);
        }
        left
    }

    pub(in crate::storage) fn may_start_job(&self, turn: &Turn) -> bool {
        turn.now.mono >= self.no_jobs_until && self.jobs < jobs_max(turn)
    }

    /// Begin to write a partition's durable tail behind, unless a round is about to be synced: the next one
    /// begins once it is.
    pub(in crate::storage) fn start_job(&mut self, turn: &mut Turn, id: PartitionId) {
        if self.written.is_empty() {
            self.write_behind(turn, id);
        }
    }

    fn write_behind(&mut self, turn: &mut Turn, id: PartitionId) {
        // What follows those may yet be written through, which a job would keep from it.
        if self.list_through(turn, id, i64::MAX) {
            return;
        }
        let bounds = (self.rolls_left(turn), turn.config.limits.rows_per_page);
        // While its folder is looked through a second look would lose count of the first.
        let idle = |log: &&mut Log| log.is_idle();
        let Some(log) = self.replicas.log_mut(&id).filter(idle) else {
            return;
        };
        if !log.orphans_scanned() {
            return self.look_for_strays(turn, id, true);
        }
        let mut rolled = 0;
        let ring = self.journal.ring();
        let latest_ms = self.clock.latest_ms();
        let written = |seq: u64| ring.written_ms(seq).unwrap_or(latest_ms);

        let one_segment = self.disk_full && !planted!(turn, FullDiskWritesAllSegments);
        let requests = log.begin_write_behind(&written, bounds, one_segment, &mut rolled);
        if requests.is_empty() {
            return;
        }
        log.job_began(turn.now.mono);
        self.jobs += 1;

        (0..rolled).for_each(|_| turn.out.notes.push(Note::SegmentRolled));
        let number = log.job_number();
        for request in requests {
            self.disk(turn, request, DiskTask::Job(id, number));
        }
    }

    /// No manifest says that its tail is gone before its folder is looked through, unless that fails: then
    /// the ring must not wait for it, and what is found later is set aside, copy or not.
    pub(in crate::storage) fn must_look_first(&self, id: PartitionId) -> bool {
        let log = self.replicas.log(&id);
        let open = log.is_some_and(|it| !it.orphans_scanned() && !it.tail().is_empty());
        open && !self.failing.contains(&id)
    }

    /// This partition's folder may hold files of segments that no manifest lists.
    pub(in crate::storage) fn look_for_strays(
        &mut self,
        turn: &mut Turn,
        id: PartitionId,
        to_write: bool,
    ) {
        // The pause after a failure is only for who would fail again: a broken folder is tried first whenever one ends, and begins
        // the next at once.
        let may_start = match self.disk_full
            || self.failing.contains(&id)
            || planted!(turn, OrphanScanWaitsForPause)
        {
            true => self.may_start_job(turn),
            false => self.jobs < jobs_max(turn),
        };
        // A round that is about to be synced would wait for it.
        if !may_start || !self.written.is_empty() {
            return;
        }
        if let Some(log) = self.replicas.log_mut(&id) {
            self.jobs += 1;
            let request = log.begin_orphan_scan(to_write);
            let task = DiskTask::Strays(id, log.job_number());
            self.disk(turn, request, task);
        }
    }

    /// An operation of a look ended.
    pub(in crate::storage) fn look_step(
        &mut self,
        turn: &mut Turn,
        job: (PartitionId, u64),
        result: DiskResult,
    ) {
        let Some(log) = self.working(job) else {
            return;
        };
        match log.orphan_scan_step(result) {
            OrphanScanStep::Ask(request) => {
                self.disk(turn, request, DiskTask::Strays(job.0, job.1))
            }
            OrphanScanStep::Over { aside, to_write } => {
                let dir = log.dir().to_string();
                self.jobs -= 1;
                if aside.files > 0 {
                    turn.out.notes.push(Note::SetAside { dir, aside });
                }
                self.let_go(job.0);
                // The round has waited for it.
                if to_write {
                    self.write_behind(turn, job.0);
                }
            }
            OrphanScanStep::Wrong(done) => self.wrong_kind(turn, &done),
            OrphanScanStep::Failed(error) => self.cannot_write(turn, job.0, error),
        }
    }

    /// The log that this job is at work for, if it still is.
    fn working(&mut self, (id, number): (PartitionId, u64)) -> Option<&mut Log> {
        let log = self.replicas.log_mut(&id);
        log.filter(|it| it.job_number() == number && it.job().is_some())
    }

    /// A write-behind failed: its batches stay in the journal, and it is tried again.
    fn cannot_write(&mut self, turn: &mut Turn, id: PartitionId, error: DiskError) {
        let Some(log) = self.replicas.log_mut(&id) else {
            return;
        };
        log.job_failed();
        let dir = log.dir().to_string();
        self.jobs -= 1;
        self.no_jobs_until = turn.now.mono.plus_millis(RETRY_AFTER_MS);
        self.let_go(id);
        match error {
            DiskError::NoSpace => self.set_disk_full(turn, true),
            _ if self.set_failing(id, true) => {
                turn.out.notes.push(Note::CannotWrite { dir });
            }
            _ => {}
        }
    }

    /// An operation of a write-behind ended.
    pub(in crate::storage) fn job_step(
        &mut self,
        turn: &mut Turn,
        (id, number): (PartitionId, u64),
        result: DiskResult,
    ) {
        let (knobs, place) = (turn.config.knobs, self.checkpoints.next_place());
        let Some(log) = self.working((id, number)) else {
            return;
        };
        match result {
            Err(error) if !planted!(knobs, IgnoreSegmentWriteError) => {
                return self.cannot_write(turn, id, error);
            }
            _ => {}
        }
        log.advance_job(&knobs);
        match log.job() {
            Some(&Job::Synced { end }) => {
                log.job_done(end);
                log.listed_at(place);
                // A segment may have been closed: a fast writer would be seconds ahead of retention's next look.
                if log.config().compacts {
                    self.cleaner.push(id, turn.now.mono);
                }
                self.jobs -= 1;
                self.set_failing(id, false);
                self.set_disk_full(turn, false);
                self.stage_manifest(id);
                self.consider_through(id);
                self.let_go(id);
            }
            Some(Job::Written { .. }) => self.written.push(id),
            _ => {}
        }
    }

    /// Once every job of the round is written, one operation syncs what all of them wrote, and one more each
    /// partition that failed before: it must not make the others fail with it for ever. Folders that are
    /// looked through first belong to the round: without them 5,000 new partitions took up to 145 flushes more.
    pub(in crate::storage) fn sync_written(&mut self, turn: &mut Turn) {
        if self.written.is_empty() || self.replicas.any_writing() {
            return;
        }
        let mut all = (Vec::new(), Vec::new(), Vec::new());
        for id in std::mem::take(&mut self.written) {
            let Some(log) = self.replicas.log_mut(&id) else {
                continue;
            };
            let Some((written, dir)) = log.begin_sync() else {
                continue;
            };
            let rows = |file: &Path| file.ends_with(".seal") && planted!(turn, IndexNotSynced);
            let job = (id, log.job_number());
            let mut alone = (Vec::new(), Vec::new(), Vec::new());
            let (files, dirs, jobs) = match self.failing.contains(&id) {
                true => &mut alone,
                false => &mut all,
            };
            files.extend(written.into_iter().filter(|file| !rows(file)));
            dirs.extend(dir.filter(|_| !planted!(turn, NoDirectorySync)));
            jobs.push(job);
            self.sync_jobs(turn, alone);
        }
        self.sync_jobs(turn, all);
    }

    fn sync_jobs(&mut self, turn: &mut Turn, (files, dirs, jobs): ToSync) {
        if !jobs.is_empty() {
            let request = DiskRequest::SyncMany { files, dirs };
            self.disk(turn, request, DiskTask::SyncJobs(jobs));
        }
    }
}
