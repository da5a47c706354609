//! Passes of compaction (`pass.rs`) at work: their reads, jobs and writes, and what follows a swap.
//!
//! Whatever fails ends the pass and changes nothing: its unfinished segment goes, and it begins again later. It never
//! passes over what it cannot read, as a tombstone behind that would go while what it replaces stays.

use super::pass::{Next, Pass};
use super::Running;
use crate::contract::Note;
use crate::disk::{DiskDone, DiskResult};
use crate::ids::{PartitionId, WorkId};
use crate::log::{ColdRead, SegmentName};
use crate::partition::Replica;
use crate::storage::disk_ops::Cleans;
use crate::storage::{DiskTask, Storage};
use crate::turn::Turn;
use crate::work::{Weight, WorkJob, WorkResult};

/// Writes of a pass that may be under way while it reads on.
const WRITES_MAX: usize = 4;
/// After a failure the next pass waits so long, ms, and twice as long each time up to 128 times that: it may read
/// gigabytes before it comes to the same bad place.
const RETRY_AFTER_MS: u64 = 2_500;
/// The ids of the cleaner's jobs have this bit, and those that clients bring about have not.
const CLEANER_WORK: u64 = 1 << 63;

impl Storage {
    /// Let replaced segments go, and begin the next pass.
    pub(in crate::storage) fn clean(&mut self, turn: &mut Turn) {
        while let Some((place, ..)) = self.cleaner.replaced.front() {
            if !self.checkpoints.has_proved(*place) && !planted!(turn, UnlinkBeforeSwapIsDurable) {
                break;
            }
            if let Some((_, id, names)) = self.cleaner.replaced.pop_front() {
                self.replicas
                    .log_mut(&id)
                    .into_iter()
                    .for_each(|log| log.release_replaced(&names));
                self.unreplicated.touch(id);
                self.let_go(id);
            }
        }
        if self.stopping {
            return self.end_pass(turn, None);
        }
        while let Some(id) = self
            .cleaner
            .first()
            .filter(|_| self.cleaner.running.is_none())
        {
            let served = self.replicas.get(&id).filter(|it| !it.is_quarantined());
            // A repair may bring back values, whose tombstones must not go meanwhile.
            let served = served.filter(|it| turn.config.is_alone() || it.log().faulty().is_empty());
            let Some(log) = served.map(Replica::log) else {
                self.cleaner.pop();
                continue;
            };
            if log.job().is_some() {
                return;
            }
            match log.compaction_due(self.clock.earliest_ms()).to {
                Some(to) if log.orphans_scanned() => self.begin_pass(turn, id, to),
                Some(_) => {
                    self.look_for_strays(turn, id, false);
                    if self.replicas.log(&id).is_some_and(|it| it.job().is_some()) {
                        return;
                    }
                }
                None => {}
            }
            self.cleaner.pop();
        }
    }

    fn begin_pass(&mut self, turn: &mut Turn, id: PartitionId, to: i64) {
        let secret = self.draws.uuid().0;
        self.cleaner.passes += 1;
        self.cleaner.running = self.replicas.log_mut(&id).map(|log| Running {
            id,
            number: self.cleaner.passes,
            pass: Pass::begin(log, to, secret),
            segment_begun: turn.now.mono,
            waits: false,
            work: None,
            writes: 0,
            sync: None,
        });
        self.go_on_cleaning(turn);
    }

    /// The pass is over, for this reason if it has failed.
    fn end_pass(&mut self, turn: &mut Turn, failure: Option<String>) {
        let Some(Running { id, pass, .. }) = self.cleaner.running.take() else {
            return;
        };
        let failures = self
            .cleaner
            .failing
            .remove(&id)
            .map_or(0, |(failures, _)| failures);
        let Some(log) = self.replicas.log_mut(&id) else {
            return;
        };
        log.release_replaced(
            pass.unfinished()
                .filter(|_| !planted!(turn, FailedPassLeavesFiles))
                .as_slice(),
        );
        if let Some(why) = failure {
            turn.out
                .notes
                .extend((failures == 0).then(|| Note::CannotCompact {
                    dir: log.dir().into(),
                    why,
                }));
            let until = turn.now.mono.plus_millis(RETRY_AFTER_MS << failures.min(7));
            self.cleaner.failing.insert(id, (failures + 1, until));
        }
        self.let_go(id);
    }

    fn go_on_cleaning(&mut self, turn: &mut Turn) {
        let Some(running) = self
            .cleaner
            .running
            .as_mut()
            .filter(|it| !it.waits && it.writes < WRITES_MAX)
        else {
            return;
        };
        let (id, number) = (running.id, running.number);
        let Some(log) = self.replicas.log_mut(&id).filter(|it| it.config().compacts) else {
            return self.end_pass(turn, None);
        };
        let next = running
            .sync
            .take()
            .map_or_else(|| running.pass.next(log, turn.config), Next::Sync);
        running.waits = true;
        match next {
            Next::Read(read) => self.disk(
                turn,
                read.request(),
                DiskTask::Clean(id, number, Cleans::Read(read)),
            ),
            Next::Work(request) => self.give_work(turn, request),
            Next::Sync(request) if running.writes > 0 => {
                (running.sync, running.waits) = (Some(request), false)
            }
            Next::Sync(request) => {
                self.disk(turn, request, DiskTask::Clean(id, number, Cleans::Sync))
            }
            Next::Overtaken => self.end_pass(turn, None),
            Next::Done => {
                let is_left = running.pass.has_left_some();
                self.end_pass(turn, None);
                if is_left {
                    self.cleaner.push(id, turn.now.mono);
                }
            }
        }
    }

    fn give_work(&mut self, turn: &mut Turn, request: crate::work::WorkRequest) {
        let id = WorkId(CLEANER_WORK | *turn.next_op);
        *turn.next_op += 1;
        self.cleaner
            .running
            .iter_mut()
            .for_each(|it| it.work = Some(id));
        turn.out.work.push(WorkJob {
            id,
            weight: Weight::Heavy,
            request,
        });
    }

    /// An operation of this pass ended.
    pub(in crate::storage) fn clean_step(
        &mut self,
        turn: &mut Turn,
        number: u64,
        what: Cleans,
        result: DiskResult,
    ) {
        let Some(running) = self
            .cleaner
            .running
            .as_mut()
            .filter(|it| it.number == number)
        else {
            return;
        };
        let (id, times) = (
            running.id,
            (self.clock.earliest_ms(), self.clock.latest_ms()),
        );
        let Some(log) = self.replicas.log_mut(&id) else {
            return self.end_pass(turn, None);
        };
        match (what, result) {
            (Cleans::Read(read), _) if !log.is_live_file(read.file()) => {
                return self.end_pass(turn, None)
            }
            (Cleans::Read(read), Ok(DiskDone::Data(bytes))) => {
                let good = match &read {
                    ColdRead::Rows { page, wanted, .. } => log
                        .cache_index_page(page, *wanted, &bytes, turn.now.mono)
                        .then(Vec::new),
                    ColdRead::Data { rows, .. } => {
                        Some(log.verify_batches(rows, &bytes)).filter(|it| !it.is_empty())
                    }
                };
                match good {
                    None => {
                        log.suspect(read.range(1));
                        let (file, offset) = (read.file(), read.range(1).from);
                        let why = format!("{file} is damaged at offset {offset}");
                        return self.end_pass(turn, Some(why));
                    }
                    Some(batches) if batches.is_empty() => running.waits = false,
                    Some(batches) => {
                        let request = running.pass.job(log, turn.config, batches, times);
                        return self.give_work(turn, request);
                    }
                }
            }
            (Cleans::Read(read), _) => {
                log.suspect(read.range(usize::MAX));
                return self.end_pass(turn, Some(format!("{} cannot be read", read.file())));
            }
            (_, Err(error)) if !planted!(turn, IgnoreCompactionWriteError) => {
                return self.end_pass(
                    turn,
                    Some(format!("a compacted segment cannot be written: {error:?}")),
                )
            }
            (Cleans::Write, _) => running.writes -= 1,
            (Cleans::Sync, _) => {
                let Some(old) = running.pass.swap(log) else {
                    return self.end_pass(turn, None);
                };
                log.record_segment_time(turn.now.mono.millis_since(running.segment_begun));
                (running.waits, running.segment_begun) = (false, turn.now.mono);
                self.swapped(id, old);
                turn.out.notes.push(Note::Compacted);
            }
        }
        self.go_on_cleaning(turn);
    }

    /// These segments were replaced: a manifest says so, and their files go once a start would find that.
    pub(in crate::storage) fn swapped(&mut self, id: PartitionId, old: Vec<SegmentName>) {
        self.cleaner
            .replaced
            .push_back((self.checkpoints.next_place(), id, old));
        self.stage_manifest(id);
    }

    /// End the pass, if it is over this log.
    pub(in crate::storage) fn end_pass_of(&mut self, turn: &mut Turn, id: PartitionId) {
        if self.cleaner.running.as_ref().is_some_and(|it| it.id == id) {
            self.end_pass(turn, None);
        }
    }

    /// Panics if a pass is at a segment that may still grow.
    pub(in crate::storage) fn check_cleaning(&self) {
        let running = self.cleaner.running.iter();
        for (pass, log) in running.filter_map(|it| Some((&it.pass, self.replicas.log(&it.id)?))) {
            assert!(
                log.is_closed_below(pass.to()),
                "a pass has the active segment"
            );
        }
    }

    /// This job is one of a compaction.
    pub fn owns_work(id: WorkId) -> bool {
        id.0 & CLEANER_WORK != 0
    }

    /// Such a job is done.
    pub fn work_done(&mut self, turn: &mut Turn, work: WorkId, result: WorkResult) {
        let Some(running) = self
            .cleaner
            .running
            .as_mut()
            .filter(|it| it.work == Some(work))
        else {
            return;
        };
        let (id, number) = (running.id, running.number);
        let Some(writes) = self
            .replicas
            .log(&id)
            .and_then(|log| running.pass.worked(log, turn.config, result))
        else {
            return self.end_pass(turn, Some("a batch is not what its head says, or grows too much when it is compressed again".into()));
        };
        (running.waits, running.work, running.writes) =
            (false, None, running.writes + writes.len());
        for request in writes {
            self.disk(turn, request, DiskTask::Clean(id, number, Cleans::Write));
        }
        self.go_on_cleaning(turn);
    }
}
