//! Which logs are written through (`log/segment/write_through.rs`), and how the journal waits for that.
//!
//! A batch is staged whole, and has its room in the ring, like any other. Once enough of one log is staged it is written through.
//! Its frames, and all behind them, wait for that and then shrink to extents. So the journal can always go on as if this had never
//! been tried, and the next batches are written while a block is.
//!
//! That takes three syncs where a block takes one, and two more for each further log. So it pays only from
//! `Limits::through_bytes` on (node/BENCHMARKS.md).

use super::Change;
use crate::contract::Note;
use crate::disk::DiskResult;
use crate::ids::PartitionId;
use crate::log::format::ring::PAGE;
use crate::storage::{DiskTask, Storage};
use crate::turn::Turn;

/// The feature level whose builds read extents.
const EXTENTS_SINCE: i16 = 3;

impl Storage {
    /// Neither the operator nor the feature level forbids extents.
    fn may_have_extents(&self, turn: &Turn) -> bool {
        self.through.least < u64::MAX
            && (turn.config.is_alone()
                || turn.image.level() >= EXTENTS_SINCE
                || planted!(turn, ExtentsBelowFeatureLevel))
    }

    /// The ring has some all the same. It is freed of them, so that an older build can read it.
    pub(in crate::storage) fn sheds_extents(&self, turn: &Turn) -> bool {
        self.journal.has_extents() && turn.has_metadata() && !self.may_have_extents(turn)
    }

    /// More of this log is staged, or it has ended something that was in the way.
    pub(in crate::storage) fn consider_through(&mut self, id: PartitionId) {
        let log = self.replicas.log(&id);
        if log.is_some_and(|it| it.may_have_staged(self.through.least)) {
            self.through.due.insert(id);
        }
    }

    /// Frames may wait. Each time they do, a block ends early, and a truncation behind them counts on the page that this costs.
    fn may_hold_frames(&self) -> bool {
        self.journal.is_sure_to_write(PAGE as usize)
    }

    /// Begin with those that are due. The ring bounds only the tails that it holds, so those that it does not get half as much again.
    pub(in crate::storage) fn write_through(&mut self, turn: &mut Turn) {
        let due = std::mem::take(&mut self.through.due);
        let is_wanted = !due.is_empty() && self.may_have_extents(turn) && !self.stopping;
        if !is_wanted
            || self.disk_full
            || !self.may_hold_frames()
            || self.replicas.tails().1 > turn.config.journal_max_bytes / 2
        {
            return;
        }
        self.clock
            .read(turn.now, planted!(turn, IgnoreClockSetBack));
        for id in due {
            let is_proved = |place| self.checkpoints.has_proved(place);
            let Some(log) = self.replicas.log_mut(&id) else {
                continue;
            };
            let Some(requests) =
                log.begin_write_through(self.through.least, self.clock.latest_ms(), is_proved)
            else {
                continue;
            };
            log.job_began(turn.now.mono);
            for request in requests {
                self.through.ops += 1;
                self.disk(turn, request, DiskTask::Through(id));
            }
        }
    }

    /// How many of the staged changes the next block may take.
    pub(in crate::storage) fn frames_ready(&self) -> usize {
        if self.through.is_idle() || !self.may_hold_frames() {
            return usize::MAX;
        }
        let waits = |(id, change): (PartitionId, Change)| match (change, self.replicas.log(&id)) {
            (Change::Batches(to), Some(log)) => {
                let is_there = to.generation == log.position().generation;
                log.is_writing_through() && is_there && to.end > log.through_end()
            }
            _ => false,
        };
        self.journal.staged().position(waits).unwrap_or(usize::MAX)
    }

    /// An operation has ended. After a failure the write-behind that follows finds out what is wrong.
    pub(in crate::storage) fn through_step(
        &mut self,
        turn: &mut Turn,
        id: PartitionId,
        result: DiskResult,
    ) {
        self.through.ops -= 1;
        let Some(log) = self.replicas.log_mut(&id) else {
            return;
        };
        if !log.through_step(result.is_err()) {
            return;
        }
        let bytes = self.journal.shrink(id, |to| log.extent_of(to));
        turn.out
            .notes
            .extend((bytes > 0).then_some(Note::WrittenThrough { bytes }));
        self.consider_through(id);
        self.let_go(id);
    }

    /// [`Log::list_extents`](crate::log::Log::list_extents), and its manifest.
    pub(in crate::storage) fn list_through(
        &mut self,
        turn: &Turn,
        id: PartitionId,
        end: i64,
    ) -> bool {
        if !self
            .replicas
            .log(&id)
            .is_some_and(|it| it.can_list_extents())
        {
            return false;
        }
        let (ring, latest_ms) = (self.journal.ring(), self.clock.latest_ms());
        let written = |seq: u64| ring.written_ms(seq).unwrap_or(latest_ms);
        let log = self.replicas.log_mut(&id);
        let rows_per_page = turn.config.limits.rows_per_page;
        let is_listed = log.is_some_and(|it| it.list_extents(end, &written, rows_per_page));
        if is_listed {
            self.stage_manifest(id);
            self.let_go(id);
        }
        is_listed
    }

    /// What acknowledgements wait for at the disk, as a number that changes when that is done.
    pub fn writing(&self) -> Option<u64> {
        let is_through = |(_, task): &(_, &DiskTask)| matches!(task, DiskTask::Through(_));
        let oldest = || self.ops.iter().find(is_through).map(|(op, _)| !op.0);
        self.journal.writing().or_else(oldest)
    }
}
