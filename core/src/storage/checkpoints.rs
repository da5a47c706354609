//! Checkpoints, which free the ring: tails of the oldest partitions written behind, into their
//! segments, and manifests and snapshots carried forward (design.md section 3).

use std::ops::Bound;

use bytes::Bytes;

use super::journal::{StagedChange, RETRY_AFTER_MS};
use super::{DiskTask, Stage, Storage};
use crate::contract::Note;
use crate::disk::{DiskError, DiskRequest, DiskResult, Path};
use crate::ids::PartitionId;
use crate::limits::PRODUCERS_MAX;
use crate::log::{Job, Log, Looked, SEGMENT_BYTES};
use crate::turn::Turn;

/// Files, folders, and the jobs that wrote there.
type ToSync = (Vec<Path>, Vec<Path>, Vec<(PartitionId, u64)>);

impl Storage {
    /// Free the ring: carry manifests forward, write the oldest partitions behind. `snapshot`: the ledger's
    /// state in a frame.
    pub fn checkpoint(&mut self, turn: &mut Turn, snapshot: impl FnOnce() -> Bytes) {
        if self.stage != Stage::Ready {
            return;
        }
        self.sync_written(turn);
        self.try_failing(turn);
        let waited_for = self.waited_for;
        let journal = &self.journal;
        if !journal.is_pressed() && !waited_for && !journal.disk_full {
            return self.owed_manifests(turn);
        }
        self.grow(turn, 0);
        let journal = &self.journal;
        let growing = journal.growing && !waited_for;
        if growing && journal.used() * 8 < journal.ring.capacity * 5 {
            return self.owed_manifests(turn);
        }
        let ledger = self.ledger.map_or(u64::MAX, |ledger| ledger.oldest_seq);
        let oldest_of_all = self.move_tail(turn);
        // Only the older half is moved on, and the next half once that is free: moving more would
        // fill the ring with manifests while one partition cannot be written.
        let journal = &mut self.journal;
        if journal.tail >= journal.horizon {
            let live = &journal.ring.live;
            journal.horizon = live.get(live.len() / 2).map_or(0, |block| block.seq);
            self.bound_manifests(turn);
        }
        let horizon = self.journal.horizon;
        if ledger < horizon {
            self.stage_snapshot(snapshot);
        }
        self.carry_drops(horizon, oldest_of_all);
        self.move_on_listed(turn, oldest_of_all);
        self.write_oldest(turn, oldest_of_all);
        if self.journal.disk_full {
            self.try_disk(turn);
        }
        self.owed_manifests(turn);
    }

    /// Put the ledger's state into the journal's head, so that its old blocks can go.
    fn stage_snapshot(&mut self, snapshot: impl FnOnce() -> Bytes) {
        let ledger = self.ledger.as_mut();
        if let Some(ledger) = ledger.filter(|ledger| !ledger.snapshot_staged) {
            ledger.snapshot_staged = true;
            self.journal.stage([snapshot()], StagedChange::Snapshot);
        }
    }

    /// All partitions' manifests stand in the ring. Metadata has room there for each with one segment; lists
    /// of more take a sixteenth of it at most, producers an eighth, or nothing could be freed any more.
    /// Beyond that segments grow instead of rolling, and fewer producers are remembered, where there are
    /// most of them.
    pub fn bound_manifests(&mut self, turn: &mut Turn) {
        let most = turn.config.listed_bytes_max();
        let logs = || self.replicas.logs();
        let listed: u64 = logs().map(Log::listed_bytes).sum();
        let tables = |max: usize| -> u64 {
            let each = logs().map(|log| log.producers().bytes(max));
            each.sum()
        };
        let mut max = PRODUCERS_MAX;
        while max > 1 && tables(max) > turn.config.batch_bytes_max() {
            max /= 2;
        }
        let left = most.saturating_sub(listed) / SEGMENT_BYTES;
        self.journal.rolls_left = left;
        if !std::mem::replace(&mut self.journal.segments_grow, left == 0) && left == 0 {
            turn.out.notes.push(Note::SegmentsGrow);
        }
        for replica in self.replicas.values_mut() {
            replica.log_mut().bound_manifest(left > 0, max);
        }
    }

    /// Partitions that could not be written behind are tried again, whether or not the ring needs it: what
    /// they hold is bounded meanwhile, and batches beyond that are refused. All of them at once: each brings a
    /// manifest, and where only some did the ring was full of these before the oldest block was free.
    fn try_failing(&mut self, turn: &mut Turn) {
        for id in self.journal.failing.clone() {
            let Some(log) = self.replicas.log_mut(&id) else {
                self.journal.failing.remove(&id);
                continue;
            };
            if log.tail().len() == log.passed() && log.listed() {
                self.journal.failing.remove(&id);
            } else if log.is_idle() && self.may_start_job(turn) {
                self.start_job(turn, id);
            }
        }
    }

    /// The disk was full: find out whether it still is, though nothing has to be written behind.
    fn try_disk(&mut self, turn: &mut Turn) {
        let journal = &self.journal;
        if journal.jobs > 0 || journal.growing || turn.now.mono < journal.no_jobs_until {
            return;
        }
        let waiting = |log: &&Log| !log.tail().is_empty() && !log.manifest_pending();
        let first = self.replicas.logs().find(waiting);
        let first = first.map(|log| log.id());
        match first {
            Some(id) => self.start_job(turn, id),
            None => self.set_disk_full(turn, false),
        }
    }

    /// Partitions that have nothing to be written leave old blocks with a manifest.
    fn move_on_listed(&mut self, turn: &mut Turn, oldest_of_all: u64) {
        let mut after = Bound::Unbounded;
        loop {
            let next = self.replicas.listed().range((after, Bound::Unbounded));
            let Some((seq, id)) = next.copied().next() else {
                return;
            };
            // In a nearly full ring nothing goes out until whatever holds its oldest block is staged.
            let journal = &self.journal;
            let enough = journal.jobs >= journal.jobs_max() || journal.is_crowded();
            if seq >= journal.horizon || (enough && seq != oldest_of_all) {
                return;
            }
            after = Bound::Excluded((seq, id));
            match self.must_look_first(id) {
                true => self.look_for_strays(turn, id, false),
                false => self.stage_manifest(turn, id, None),
            }
        }
    }

    /// The oldest tails are written behind, or carried forward if their files cannot be written.
    fn write_oldest(&mut self, turn: &mut Turn, oldest_of_all: u64) {
        let horizon = self.journal.horizon;
        let mut after = Bound::Unbounded;
        while self.may_start_job(turn) && self.journal.written.is_empty() {
            let next = self.replicas.unwritten().range((after, Bound::Unbounded));
            let Some((seq, id)) = next.copied().next().filter(|(seq, _)| *seq < horizon) else {
                return;
            };
            after = Bound::Excluded((seq, id));
            self.start_job(turn, id);
        }
        if self.may_start_job(turn) {
            return;
        }
        // Whether their files can be written again shows only by trying, and that has to wait.
        let enough = self.journal.jobs >= self.journal.jobs_max();
        let mut kept = None;
        for id in self.journal.failing.clone() {
            let Some(seq) = self.replicas.log(&id).map(Log::oldest_seq) else {
                continue;
            };
            let old = seq < horizon && (seq == oldest_of_all || !enough);
            if old && self.replicas.unwritten().contains(&(seq, id)) {
                let pages = kept.unwrap_or_else(|| self.pages_to_come(horizon));
                kept = Some(pages);
                self.carry(turn, id, pages);
            }
        }
    }

    pub fn may_start_job(&self, turn: &mut Turn) -> bool {
        let journal = &self.journal;
        turn.now.mono >= journal.no_jobs_until && journal.jobs < journal.jobs_max()
    }

    /// Begin to write a partition's durable tail behind, unless a round is about to be synced: the next one
    /// begins once it is.
    pub fn start_job(&mut self, turn: &mut Turn, id: PartitionId) {
        if self.journal.written.is_empty() {
            self.write_behind(turn, id);
        }
    }

    fn write_behind(&mut self, turn: &mut Turn, id: PartitionId) {
        // While its folder is looked through a second look would lose count of the first, and files that a
        // staged manifest drops must not be begun anew: they are unlinked once it is durable.
        let idle = |log: &&mut Log| log.is_idle();
        let Some(log) = self.replicas.log_mut(&id).filter(idle) else {
            return;
        };
        if !log.listed() {
            return self.look_for_strays(turn, id, true);
        }
        let mut rolled = 0;
        let ring = &self.journal.ring;
        let latest_ms = self.clock.latest_ms();
        let written = |seq: u64| ring.written_ms(seq).unwrap_or(latest_ms);
        let left = self.journal.rolls_left;
        let requests = log.begin_write_behind(&written, left, &mut rolled);
        if requests.is_empty() {
            return;
        }
        log.job_began(turn.now.mono);
        self.journal.jobs += 1;
        self.journal.rolls_left = left.saturating_sub(rolled);
        (0..rolled).for_each(|_| turn.out.notes.push(Note::SegmentRolled));
        let number = log.job_number();
        for request in requests {
            self.disk(turn, request, DiskTask::Job(id, number));
        }
    }

    /// No manifest says that its tail is gone before its folder is looked through, unless that fails: then
    /// the ring must not wait for it, and what is found later is set aside, copy or not.
    fn must_look_first(&self, id: PartitionId) -> bool {
        let log = self.replicas.log(&id);
        let open = log.is_some_and(|it| !it.listed() && !it.tail().is_empty());
        open && !self.journal.failing.contains(&id)
    }

    /// This partition's folder may hold files of segments that no manifest lists.
    fn look_for_strays(&mut self, turn: &mut Turn, id: PartitionId, to_write: bool) {
        // A round that is about to be synced would wait for it.
        if !self.may_start_job(turn) || !self.journal.written.is_empty() {
            return;
        }
        if let Some(log) = self.replicas.log_mut(&id) {
            self.journal.jobs += 1;
            let request = log.begin_look(to_write);
            let task = DiskTask::Strays(id, log.job_number());
            self.disk(turn, request, task);
        }
    }

    /// An operation of a look ended.
    pub fn look_step(&mut self, turn: &mut Turn, job: (PartitionId, u64), result: DiskResult) {
        let Some(log) = self.working(job) else {
            return;
        };
        match log.look_on(result) {
            Looked::Ask(request) => self.disk(turn, request, DiskTask::Strays(job.0, job.1)),
            Looked::Over { aside, to_write } => {
                let (owed, dir) = (log.manifest_owed(), log.dir().to_string());
                self.journal.jobs -= 1;
                if aside.files > 0 {
                    turn.out.notes.push(Note::SetAside { dir, aside });
                }
                if owed {
                    self.owed.insert(job.0);
                }
                // The round has waited for it, and its manifest says what is owed as well.
                if to_write || !owed {
                    self.write_behind(turn, job.0);
                }
            }
            Looked::Wrong(done) => self.wrong_kind(turn, &done),
            Looked::Failed(error) => self.cannot_write(turn, job.0, error),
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
        log.job_failed(error == DiskError::NoSpace);
        self.journal.jobs -= 1;
        self.journal.no_jobs_until = turn.now.mono.plus_millis(RETRY_AFTER_MS);
        if log.manifest_owed() {
            self.owed.insert(id);
        }
        match error {
            DiskError::NoSpace => self.set_disk_full(turn, true),
            _ if self.journal.failing.insert(id) => {
                let dir = log.dir().to_string();
                turn.out.notes.push(Note::CannotWrite { dir });
            }
            _ => {}
        }
    }

    /// An operation of a write-behind ended.
    pub fn job_step(
        &mut self,
        turn: &mut Turn,
        (id, number): (PartitionId, u64),
        result: DiskResult,
    ) {
        let knobs = turn.config.knobs;
        let Some(log) = self.working((id, number)) else {
            return;
        };
        match result {
            Err(error) if !knobs.ignore_file_errors => {
                return self.cannot_write(turn, id, error);
            }
            _ => {}
        }
        log.advance_job(&knobs);
        match log.job() {
            Some(&Job::Manifest { end }) => {
                self.journal.failing.remove(&id);
                self.set_disk_full(turn, false);
                self.stage_manifest(turn, id, Some(end));
            }
            Some(Job::Written { .. }) => self.journal.written.push(id),
            _ => {}
        }
    }

    /// Once every job of the round is written, one operation syncs what all of them wrote, and one more each
    /// partition that failed before: it must not make the others fail with it for ever. Folders that are
    /// looked through first belong to the round: without them 5,000 new partitions took up to 145 flushes more.
    fn sync_written(&mut self, turn: &mut Turn) {
        if self.journal.written.is_empty() || self.replicas.any_writing() {
            return;
        }
        let mut all = (Vec::new(), Vec::new(), Vec::new());
        for id in std::mem::take(&mut self.journal.written) {
            let Some(log) = self.replicas.log_mut(&id) else {
                continue;
            };
            let Some((written, dir)) = log.begin_sync() else {
                continue;
            };
            let rows = |file: &Path| file.ends_with(".seal") && turn.has_bug(205);
            let job = (id, log.job_number());
            let mut alone = (Vec::new(), Vec::new(), Vec::new());
            let (files, dirs, jobs) = match self.journal.failing.contains(&id) {
                true => &mut alone,
                false => &mut all,
            };
            files.extend(written.into_iter().filter(|file| !rows(file)));
            dirs.extend(dir.filter(|_| !turn.config.knobs.no_folder_sync));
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

    fn stage_manifest(&mut self, turn: &mut Turn, id: PartitionId, job_end: Option<i64>) {
        let Some(log) = self.replicas.log_mut(&id) else {
            return;
        };
        let end = job_end.unwrap_or_else(|| log.covered_end());
        let frame = log.manifest_frame(end, turn.config.listed_bytes_max());
        let end = end + i64::from(turn.has_bug(105) && job_end.is_some());
        let change = StagedChange::Manifest {
            id,
            end,
            job: job_end.is_some(),
            dropped: log.manifest_staged(),
        };
        self.journal.stage([frame], change);
    }

    /// Manifests that only drop segments or note a new log start.
    fn owed_manifests(&mut self, turn: &mut Turn) {
        let owed: Vec<PartitionId> = std::mem::take(&mut self.owed).into_iter().collect();
        for id in owed {
            // Nearly full, the ring is for what frees it: a write-behind's manifest says the same and
            // does. Each manifest staged leaves less room for the next. What a failed try has begun is
            // begun again with the next one, on a full disk twice a second: the last room that batches
            // do not get is for what makes room there.
            let only_begun = self.replicas.log(&id).is_some_and(Log::owes_only_begun);
            let roomy = match only_begun {
                true => self.journal.has_room_for(0, false),
                false => self.journal.admin_room(true).is_some(),
            };
            match self.replicas.log(&id) {
                Some(log) if !log.is_idle() => {
                    self.owed.insert(id);
                }
                Some(log) if log.manifest_owed() && self.must_look_first(id) => {
                    self.owed.insert(id);
                    self.look_for_strays(turn, id, false);
                }
                Some(log) if log.manifest_owed() && !roomy && !log.would_free() => {
                    self.owed.insert(id);
                }
                Some(log) if log.manifest_owed() => self.stage_manifest(turn, id, None),
                _ => {}
            }
        }
    }
}
