//! Frees journal space. When the ring is half full or a request waits, this grows the file, writes the oldest tails
//! behind or carries them forward, and stages the manifests that release their blocks.

use std::ops::Bound::{Excluded, Unbounded};

use super::checkpoint_path;
use crate::contract::DiskAction;
use crate::disk::{DiskError, DiskResult};
use crate::format::ring::PAGE;
use crate::ids::PartitionId;
use crate::log::Log;
use crate::storage::Storage;
use crate::storage::disk_ops::DiskTask;
use crate::turn::Turn;

impl Storage {
    /// Advances every step that frees the ring, and writes the staged checkpoint entries.
    pub(in crate::storage) fn checkpoint(&mut self, turn: &mut Turn) {
        self.write_behind
            .sync_written(turn, &mut self.replicas, &mut self.ops);
        let needs_space = self.journal.needs_space() || self.write_behind.is_disk_full();
        // Until there is metadata the start may still be refused, and should leave the data directory unchanged.
        if needs_space || turn.has_metadata() || self.reshard.is_active() {
            self.stage_owed_manifests(turn);
        }
        if self.write_behind.any_failing() && self.write_behind.may_join_round(turn) {
            self.retry_failing(turn);
        }
        let crowded =
            turn.has_metadata() && self.replicas.tail_batches() > turn.config.limits.tail_batches;
        if needs_space && !self.holds_enough_batches(turn) {
            self.grow(turn);
        }
        let is_wiping = self.journal.wipe().horizon().is_some();
        let frees_anyway =
            (crowded || is_wiping || self.sheds_extents(turn)) && !self.lifecycle.is_stopping();
        if needs_space || frees_anyway {
            // Producers also wait for the disk or for followers, so a waiter does not prove a shortage. Written-through
            // batches take almost no journal space, and are better kept in memory for readers.
            let largest = turn.config.batch_bytes_max() as usize;
            let is_short = self.journal.is_half_full() || !self.has_space_for(largest, true);
            self.free_ring(
                turn,
                is_short || frees_anyway || self.write_behind.is_disk_full(),
            );
        }
        self.compact_checkpoints(turn);
        if self.checkpoints.log.is_refused() && self.write_behind.is_paused(turn.now.mono) {
            return;
        }
        if let Some(request) = self.checkpoints.log.next_write(turn.config) {
            let task = DiskTask::WriteCheckpoints(self.checkpoints.log.writes_to());
            self.ops.submit(turn, request, task);
        }
    }

    /// Whether the ring should not grow: the tails hold so many small batches that half of it already reaches the limit
    /// on batches in memory. A larger ring would admit more whenever the disk falls behind. Tails that cannot be
    /// written behind do need the space, and have their own bound.
    fn holds_enough_batches(&mut self, turn: &Turn) -> bool {
        let batches = self.replicas.tail_batches();
        let bytes = self.replicas.tail_bytes();
        let most = turn.config.limits.tail_batches;
        !self.write_behind.any_failing()
            && batches > most / 2
            && bytes / batches * most < self.journal.ring().capacity() * PAGE / 2
    }

    /// Frees the blocks before the horizon. With `of_extents`, written-through logs give up their blocks too.
    fn free_ring(&mut self, turn: &mut Turn, of_extents: bool) {
        if self.journal.is_growing()
            && !self.journal.is_waited_for()
            && self.journal.used() * 8 < self.journal.ring().capacity() * 5
        {
            return;
        }
        // The horizon covers the older half of the blocks, and moves only once these are free. A tail that waits longer
        // is written in larger pieces.
        if self.move_tail(turn) >= self.checkpoints.horizon {
            let live = self.journal.ring().live();
            let first = live.front().map_or(0, |block| block.seq);
            self.checkpoints.horizon = first + (live.len() as u64 / 2).max(1);
        }
        let of_wipe = self.journal.wipe().horizon().unwrap_or(0);
        self.checkpoints.horizon = self.checkpoints.horizon.max(of_wipe);
        self.write_oldest(turn, of_extents);
        let horizon = self.checkpoints.horizon;
        self.carry_oldest(turn, horizon);
        while !self.checkpoints.log.has_enough_staged(turn.config) {
            match self.replicas.uncheckpointed().first().copied() {
                Some((seq, id)) if seq < horizon => self.stage_manifest(id),
                _ => break,
            }
        }
        if self.write_behind.is_disk_full() {
            self.probe_full_disk(turn);
        }
    }

    /// Starts write-behind jobs for the committed tails before the horizon.
    fn write_oldest(&mut self, turn: &mut Turn, of_extents: bool) {
        let horizon = self.checkpoints.horizon;
        let mut after = Unbounded;
        while self.write_behind.may_join_round(turn) {
            let next = self.replicas.unwritten().range((after, Unbounded)).next();
            let Some((seq, id)) = next.copied().filter(|(seq, _)| *seq < horizon) else {
                return;
            };
            after = Excluded((seq, id));
            if !of_extents && self.replicas.log(&id).is_some_and(Log::can_list_extents) {
                continue;
            }
            // For an uncommitted tail the job only scans for orphan files, which a truncation may be waiting for.
            if !self.replicas.uncommitted().contains(&(seq, id)) || self.must_scan_first(id) {
                self.start_job(turn, id);
            }
        }
    }

    pub(in crate::storage) fn stage_manifest(&mut self, id: PartitionId) {
        if let Some(log) = self.replicas.log_mut(&id) {
            self.checkpoints.stage_manifest(log);
        }
    }

    /// Stages the manifests that are needed even though the ring has space.
    fn stage_owed_manifests(&mut self, turn: &mut Turn) {
        // On a full disk manifests must wait, and deleting a pinned segment may be the only way to free space.
        if self.checkpoints.log.is_refused() {
            let is_passed =
                |id: &&PartitionId| self.replicas.log(id).is_some_and(Log::starts_in_extents);
            for id in Vec::from_iter(self.checkpoints.owed.iter().filter(is_passed).copied()) {
                self.list_extents(turn, id, i64::MAX);
            }
        }
        let mut after = Unbounded;
        while let Some(id) = self
            .checkpoints
            .owed
            .range((after, Unbounded))
            .next()
            .copied()
        {
            after = Excluded(id);
            if !self.checkpoints.log.has_enough_staged(turn.config) {
                self.list_extents(turn, id, i64::MAX);
            }
            let must_scan = self.must_scan_first(id);
            match self.replicas.log_mut(&id) {
                _ if self.checkpoints.log.has_enough_staged(turn.config) => return,
                Some(log) if !log.is_idle() || log.first_seq() == 0 => {}
                Some(log) if must_scan && log.batches_below_start() > 0 => {
                    self.scan_for_orphans(turn, id, false)
                }
                log => {
                    log.into_iter()
                        .for_each(|log| log.leave_tail(log.batches_below_start()));
                    self.checkpoints.owed.remove(&id);
                    self.stage_manifest(id);
                }
            }
        }
    }

    /// Advances a compaction of the checkpoint log.
    fn compact_checkpoints(&mut self, turn: &Turn) {
        while let Some(from) = self.checkpoints.log.to_copy() {
            if self.checkpoints.log.has_enough_staged(turn.config) || self.lifecycle.is_stopping() {
                return;
            }
            let file = self.checkpoints.log.file();
            let older = |log: &&Log| ![0, file].contains(&log.checkpoint_file());
            let next = self.replicas.logs_from(from).find(older).map(Log::id);
            match next {
                Some(id) => self.stage_manifest(id),
                None => {
                    for (id, tombstone) in self.cleanup.removals().tombstones() {
                        self.checkpoints.log.stage(id, &tombstone, None);
                    }
                }
            }
            self.checkpoints.log.copied(next);
        }
    }

    /// An operation on checkpoint file number `file` has completed. A full disk is retried, and any other error halts
    /// the shard.
    pub(in crate::storage) fn checkpoint_done(
        &mut self,
        turn: &mut Turn,
        file: u32,
        result: DiskResult,
    ) {
        match result {
            Ok(_) => {
                if let Some(request) = self.checkpoints.log.done(turn.config) {
                    self.ops
                        .submit(turn, request, DiskTask::WriteCheckpoints(file));
                }
            }
            Err(DiskError::NoSpace) => {
                self.checkpoints.log.no_space();
                self.write_behind.pause(turn.now.mono);
                self.set_disk_full(turn, true);
            }
            Err(error) => {
                let path = checkpoint_path(turn.config, file);
                self.disk_failed(turn, path, DiskAction::Write, error);
            }
        }
    }
}
