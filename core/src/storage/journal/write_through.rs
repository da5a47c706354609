//! Decides which logs are written through (`log/segment/write_through.rs`), and holds their frames back meanwhile.
//!
//! A batch is first staged whole and gets its space in the ring like any other. Once enough of one log is staged, the
//! batches are written to its segment. Their frames, and all frames behind them, wait for that and then shrink to
//! extents. The journal can therefore always continue as if the write had not been tried.
//!
//! This takes three syncs where a block takes one, and two more for each further log, so it pays only from
//! `Limits::through_bytes` on.

use super::Change;
use crate::contract::ShardEvent;
use crate::disk::DiskResult;
use crate::format::ring::PAGE;
use crate::ids::PartitionId;
use crate::storage::Storage;
use crate::storage::disk_ops::DiskTask;
use crate::turn::Turn;

/// The feature level from which every build reads extents.
const EXTENTS_SINCE: i16 = 3;

impl Storage {
    /// Whether both the config and the feature level allow extents.
    fn may_have_extents(&self, turn: &Turn) -> bool {
        self.journal.through.min_bytes < u64::MAX
            && (turn.image.level() >= EXTENTS_SINCE || planted!(turn, ExtentsBelowFeatureLevel))
    }

    /// Whether the ring holds extents although they are not allowed. It is then freed, so that an older build can read
    /// it.
    pub(in crate::storage) fn sheds_extents(&self, turn: &Turn) -> bool {
        self.journal.has_extents() && turn.has_metadata() && !self.may_have_extents(turn)
    }

    /// Makes a log a candidate, after it has staged more or has finished a job that was in the way.
    pub(in crate::storage) fn consider_through(&mut self, id: PartitionId) {
        let log = self.replicas.log(&id);
        if log.is_some_and(|it| it.may_have_staged(self.journal.through.min_bytes)) {
            self.journal.through.due.insert(id);
        }
    }

    /// Whether frames may be held back. That ends a block early and costs a page, which a staged truncation may be
    /// counting on.
    fn may_hold_frames(&self) -> bool {
        self.journal.is_sure_to_write(PAGE as usize)
    }

    /// Starts the write-throughs that are due. The ring does not bound tails that are written through, so this stops
    /// when all tails reach half of the journal's maximum size.
    pub(in crate::storage) fn write_through(&mut self, turn: &mut Turn) {
        if self.journal.through.due.is_empty() {
            return;
        }
        let due = std::mem::take(&mut self.journal.through.due);
        let is_wanted = self.may_have_extents(turn) && !self.lifecycle.is_stopping();
        if !is_wanted
            || self.write_behind.is_disk_full()
            || !self.may_hold_frames()
            || self.replicas.tail_bytes() > turn.config.journal_max_bytes / 2
        {
            return;
        }
        self.clock.read(turn.now, turn.knobs());
        for id in due {
            let is_proved = |position| self.checkpoints.log().has_proved(position);
            let Some(log) = self.replicas.log_mut(&id) else {
                continue;
            };
            let Some(requests) = log.begin_write_through(
                self.journal.through.min_bytes,
                self.clock.latest_ms(),
                is_proved,
            ) else {
                continue;
            };
            log.job_began(turn.now.mono);
            for request in requests {
                self.journal.through.ops += 1;
                self.ops.submit(turn, request, DiskTask::WriteThrough(id));
            }
        }
    }

    /// How many of the staged changes the next block may take.
    pub(in crate::storage) fn frames_ready(&self) -> usize {
        if self.journal.through.ops == 0 || !self.may_hold_frames() {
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

    /// A write has completed. After a failure, the next write-behind finds and reports the cause.
    pub(in crate::storage) fn through_step(
        &mut self,
        turn: &mut Turn,
        id: PartitionId,
        result: DiskResult,
    ) {
        self.journal.through.ops -= 1;
        let Some(log) = self.replicas.log_mut(&id) else {
            return;
        };
        if !log.through_step(result.is_err()) {
            return;
        }
        let bytes = self.journal.shrink(id, |to| log.extent_of(to));
        turn.out
            .notes
            .extend((bytes > 0).then_some(ShardEvent::WrittenThrough { bytes }));
        self.consider_through(id);
        self.release_dropped(id);
    }

    /// Calls [`Log::list_extents`](crate::log::Log::list_extents) and stages the manifest. Returns whether any
    /// extent was listed.
    pub(in crate::storage) fn list_extents(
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
        let written = self.journal.write_times(self.clock.latest_ms());
        let log = self.replicas.log_mut(&id);
        let rows_per_page = turn.config.limits.rows_per_page;
        let is_listed = log.is_some_and(|it| it.list_extents(end, &written, rows_per_page));
        drop(written);
        if is_listed {
            self.stage_manifest(id);
            self.release_dropped(id);
        }
        is_listed
    }

    /// Identifies the disk operation that the shard is waiting for. The number changes when that operation completes.
    pub fn writing(&self) -> Option<u64> {
        let oldest = || self.ops.oldest_awaited().map(|op| !op.0);
        self.journal.writing().or_else(oldest)
    }
}
