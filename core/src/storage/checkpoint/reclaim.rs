//! Checkpoints, which free the ring (design.md section 3). In order: the oldest tails are written behind and synced,
//! manifests that say so are synced, and a block proves those and tells the new tail.
//!
//! Departure from the design: files below a log start are unlinked once its frame is durable, without waiting for a
//! manifest, which may find the disk full.

use std::ops::Bound::{Excluded, Unbounded};

use super::log::checkpoint_path;
use crate::contract::{DiskAction, HaltCause};
use crate::disk::{DiskError, DiskResult};
use crate::ids::PartitionId;
use crate::log::format::checkpoint::Entry;
use crate::log::format::ring::PAGE;
use crate::log::Log;
use crate::storage::journal::RETRY_AFTER_MS;
use crate::storage::{DiskTask, Storage};
use crate::turn::Turn;

impl Storage {
    /// Go on with all that frees the ring.
    pub(in crate::storage) fn checkpoint(&mut self, turn: &mut Turn) {
        self.sync_written(turn);
        let pressed = self.journal.is_pressed() || self.waited_for || self.disk_full;
        // Until there is metadata the start may be refused, and should leave the folder as it was.
        if pressed || turn.has_metadata() || self.rehoming.is_some() {
            self.owed_manifests(turn);
        }
        if self.may_start_job(turn) && self.written.is_empty() {
            self.try_failing(turn);
        }
        let crowded =
            turn.has_metadata() && self.replicas.tails().0 > turn.config.limits.tail_batches;
        if pressed && !self.holds_enough_batches(turn) {
            self.grow(turn);
        }
        let is_tidied = (crowded || self.sheds_extents(turn)) && !self.stopping;
        if pressed || is_tidied {
            // Producers also wait for the disk, or for followers. What is written through takes next to no room, and is wanted in memory.
            let largest = turn.config.batch_bytes_max() as usize;
            let is_short = self.journal.is_pressed() || !self.has_space_for(largest, true);
            self.free_ring(turn, is_short || is_tidied || self.disk_full);
        }
        self.compact(turn);
        if self.checkpoints.is_refused() && turn.now.mono < self.no_jobs_until {
            return;
        }
        if let Some(request) = self.checkpoints.next_write(turn.config) {
            let task = DiskTask::Checkpoint(self.checkpoints.writes_to());
            self.disk(turn, request, task);
        }
    }

    /// Tails have many batches, so small that half of the ring takes as many of them as memory should. A larger ring would
    /// let in more whenever the disk falls behind. Tails that cannot be written behind need the room, and have their own bound.
    fn holds_enough_batches(&mut self, turn: &Turn) -> bool {
        let ((batches, bytes), most) = (self.replicas.tails(), turn.config.limits.tail_batches);
        self.failing.is_empty()
            && batches > most / 2
            && bytes / batches * most < self.journal.ring().capacity() * PAGE / 2
    }

    /// With `of_extents` logs that are written through give up their blocks too.
    fn free_ring(&mut self, turn: &mut Turn, of_extents: bool) {
        if self.growing
            && !self.waited_for
            && self.journal.used() * 8 < self.journal.ring().capacity() * 5
        {
            return;
        }
        // The older half first, and the next half once that is free: later, tails go out in larger pieces.
        if self.move_tail(turn) >= self.horizon {
            let live = self.journal.ring().live();
            let first = live.front().map_or(0, |block| block.seq);
            self.horizon = first + (live.len() as u64 / 2).max(1);
        }
        self.write_oldest(turn, of_extents);
        self.carry_oldest(turn);
        let horizon = self.horizon;
        while !self.checkpoints.has_enough_staged(turn.config) {
            match self.replicas.unlisted().first().copied() {
                Some((seq, id)) if seq < horizon => self.stage_manifest(id),
                _ => break,
            }
        }
        if self.disk_full {
            self.try_disk(turn);
        }
    }

    /// The oldest tails are written behind, as far as they are committed.
    fn write_oldest(&mut self, turn: &mut Turn, of_extents: bool) {
        let (horizon, mut after) = (self.horizon, Unbounded);
        while self.may_start_job(turn) && self.written.is_empty() {
            let next = self.replicas.unwritten().range((after, Unbounded)).next();
            let Some((seq, id)) = next.copied().filter(|(seq, _)| *seq < horizon) else {
                return;
            };
            after = Excluded((seq, id));
            if !of_extents && self.replicas.log(&id).is_some_and(Log::can_list_extents) {
                continue;
            }
            // Of an uncommitted tail only the folder is looked through, which a cut may wait for.
            if !self.replicas.uncommitted().contains(&(seq, id)) || self.must_look_first(id) {
                self.start_job(turn, id);
            }
        }
    }

    pub(in crate::storage) fn stage_manifest(&mut self, id: PartitionId) {
        if let Some(log) = self.replicas.log_mut(&id) {
            let (manifest, needed_seq) = log.checkpoint(self.checkpoints.file());
            self.checkpoints
                .stage(id, &Entry::Manifest(Box::new(manifest)), needed_seq);
        }
    }

    /// What a log has dropped goes: files, and batches of its tail that the log start has passed.
    pub(in crate::storage) fn let_go(&mut self, id: PartitionId) {
        if let Some(log) = self.replicas.log_mut(&id) {
            let is_passed = log.batches_below_start() > 0 || log.starts_in_extents();
            self.owed.extend(is_passed.then_some(id));
            self.unlinking.go_again(id, &log.release_dropped());
            self.wants_unlinking(id);
        }
    }

    /// Manifests that are owed though the ring has room.
    fn owed_manifests(&mut self, turn: &mut Turn) {
        // On a full disk manifests wait, and it may be a pinned segment that has to go first.
        if self.checkpoints.is_refused() {
            let is_passed =
                |id: &&PartitionId| self.replicas.log(id).is_some_and(Log::starts_in_extents);
            for id in Vec::from_iter(self.owed.iter().filter(is_passed).copied()) {
                self.list_through(turn, id, i64::MAX);
            }
        }
        let mut after = Unbounded;
        while let Some(id) = self.owed.range((after, Unbounded)).next().copied() {
            after = Excluded(id);
            if !self.checkpoints.has_enough_staged(turn.config) {
                self.list_through(turn, id, i64::MAX);
            }
            let must_look = self.must_look_first(id);
            match self.replicas.log_mut(&id) {
                _ if self.checkpoints.has_enough_staged(turn.config) => return,
                Some(log) if !log.is_idle() || log.first_seq() == 0 => {}
                Some(log) if must_look && log.batches_below_start() > 0 => {
                    self.look_for_strays(turn, id, false)
                }
                log => {
                    log.into_iter()
                        .for_each(|log| log.leave_tail(log.batches_below_start()));
                    self.owed.remove(&id);
                    self.stage_manifest(id);
                }
            }
        }
    }

    /// Go on with a compaction of the checkpoint log.
    fn compact(&mut self, turn: &Turn) {
        while let Some(from) = self.checkpoints.to_copy() {
            if self.checkpoints.has_enough_staged(turn.config) || self.stopping {
                return;
            }
            let file = self.checkpoints.file();
            let older = |log: &&Log| ![0, file].contains(&log.checkpoint_file());
            let next = self.replicas.logs_from(from).find(older).map(Log::id);
            match next {
                Some(id) => self.stage_manifest(id),
                None => {
                    for (id, tombstone) in self.dropping.tombstones() {
                        self.checkpoints.stage(id, &tombstone, None);
                    }
                }
            }
            self.checkpoints.copied(next);
        }
    }

    /// An operation on the checkpoint file of this number ended. Only a full disk is waited out.
    pub(in crate::storage) fn checkpoint_done(
        &mut self,
        turn: &mut Turn,
        file: u32,
        result: DiskResult,
    ) {
        match result {
            Ok(_) => {
                if let Some(request) = self.checkpoints.done(turn.config) {
                    self.disk(turn, request, DiskTask::Checkpoint(file));
                }
            }
            Err(DiskError::NoSpace) => {
                self.checkpoints.no_space();
                self.no_jobs_until = turn.now.mono.plus_millis(RETRY_AFTER_MS);
                self.set_disk_full(turn, true);
            }
            Err(error) => {
                let path = checkpoint_path(turn.config, file);
                self.fail(
                    turn,
                    HaltCause::Disk {
                        path,
                        action: DiskAction::Write,
                        error,
                    },
                );
            }
        }
    }
}
