//! Records dropped partitions in the journal and the checkpoint log, and drives the removal of files and directories.

use super::planted::planted_halt;
use crate::contract::ShardMessage;
use crate::disk::{DiskRequest, DiskResult};
use crate::format::checkpoint::{Entry, Tombstone};
use crate::ids::PartitionId;
use crate::log::Log;
use crate::storage::Storage;
use crate::storage::disk_ops::DiskTask;
use crate::storage::journal::Change;
use crate::turn::Turn;

impl Storage {
    /// Tells the quorum's shard which metadata offset this shard has applied, and how many removals it has left.
    pub fn report_applied(&mut self, turn: &mut Turn) {
        if !turn.has_metadata() {
            return;
        }
        let offset = turn.image.offset();
        let removing = self.cleanup.removals.count();
        turn.send_to_shard(
            turn.config.quorum(),
            ShardMessage::Applied { offset, removing },
        );
    }

    /// Schedules the files of a log's dropped segments for unlinking, and asks for a manifest if the log start has
    /// passed batches of its tail.
    ///
    /// The files go as soon as the log start's frame is durable. They do not wait for a manifest, which may find the
    /// disk full.
    pub(in crate::storage) fn release_dropped(&mut self, id: PartitionId) {
        if let Some(log) = self.replicas.log_mut(&id) {
            if log.batches_below_start() > 0 || log.starts_in_extents() {
                self.checkpoints.owe_manifest(id);
            }
            self.cleanup.unlinker.take_dropped(log);
        }
    }

    /// Stages the tombstone and the `Drop` frame of a log, and schedules the removal of `dir`.
    pub(in crate::storage) fn stage_drop(&mut self, turn: &Turn, log: &Log, dir: Option<&str>) {
        self.stage_tombstone(turn, log.id(), dir.unwrap_or_default(), log.oldest_seq());
        self.stage_drop_frame(log.id());
        self.cleanup.removals.begin(log.id());
    }

    /// Until the tombstone is synced, recovery may find frames of the partition, and needs all blocks from
    /// `needed_seq` on.
    pub(in crate::storage) fn stage_tombstone(
        &mut self,
        turn: &Turn,
        id: PartitionId,
        dir: &str,
        needed_seq: Option<u64>,
    ) {
        let tombstone = Tombstone {
            since: self.journal.ring().next_seq(),
            dir: dir.into(),
        };
        self.cleanup.removals.insert(id, tombstone.clone(), false);
        let needed_seq = needed_seq.unwrap_or(u64::MAX).min(self.journal.open_seq());
        let entry = Entry::Tombstone(tombstone);
        let entry = planted!(turn, TombstoneNotCheckpointed => Entry::Removed, else entry);
        self.checkpoints.stage(id, &entry, Some(needed_seq));
    }

    pub(in crate::storage) fn stage_drop_frame(&mut self, id: PartitionId) {
        if let Some(frame) = self.cleanup.removals.drop_frame(id) {
            self.journal.stage(id, [frame], Change::Dropped);
        }
    }

    /// The `Drop` frame of this partition is durable.
    pub(in crate::storage) fn drop_durable(&mut self, id: PartitionId) {
        self.reshard.dropped(id);
        if !self.cleanup.removals.frame_durable(id) {
            self.forget_dropped(id);
        }
    }

    /// Removes the tombstone of a partition of which nothing is left.
    pub(in crate::storage) fn forget_dropped(&mut self, id: PartitionId) {
        if self.cleanup.removals.cancel(id) {
            self.checkpoints.stage(id, &Entry::Removed, None);
        }
    }

    /// Starts the removals of directories and of segment files that are due.
    pub(in crate::storage) fn remove_files(&mut self, turn: &mut Turn) {
        if !self.is_ready() || self.lifecycle.is_stopping() {
            return;
        }
        let is_cleaning = |id| self.cleaner.is_cleaning(id);
        self.cleanup
            .removals
            .start_due(turn, &mut self.ops, is_cleaning);
        if planted!(turn, ForgetPartitionBeforeRemovalSync) {
            self.cleanup
                .removals
                .take_removed()
                .into_iter()
                .for_each(|id| self.forget_dropped(id));
        }
        self.cleanup.removals.sync_removed(turn, &mut self.ops);
        // Until the metadata arrives the broker may be resharding, and a partition may be in two journals.
        if turn.has_metadata() {
            self.cleanup
                .unlinker
                .start_due(turn, &self.replicas, &mut self.ops);
        }
    }

    pub(in crate::storage) fn unlink_step(
        &mut self,
        turn: &mut Turn,
        id: PartitionId,
        result: DiskResult,
    ) {
        self.cleanup
            .unlinker
            .step(turn, &mut self.replicas, &mut self.ops, id, result);
    }

    pub(in crate::storage) fn removal_step(
        &mut self,
        turn: &mut Turn,
        id: PartitionId,
        result: DiskResult,
    ) {
        if let Some(cause) = planted_halt(turn, &self.cleanup.removals, id, &result) {
            return self.fail(turn, cause);
        }
        self.cleanup.removals.step(turn, &mut self.ops, id, result);
    }

    pub(in crate::storage) fn removals_synced(
        &mut self,
        turn: &mut Turn,
        removed: Vec<PartitionId>,
        result: DiskResult,
    ) {
        for id in self.cleanup.removals.synced(turn, removed, result) {
            self.forget_dropped(id);
        }
        // The controller may admit new partitions in their place.
        self.report_applied(turn);
    }

    /// Unlinks the leftovers in the journal directory. Only a completed start proves that their journals are not lost.
    pub fn unlink_leftovers(&mut self, turn: &mut Turn) {
        for file in std::mem::take(&mut self.cleanup.leftovers) {
            let task = DiskTask::Leftover(file.clone());
            self.ops.submit(turn, DiskRequest::Unlink { file }, task);
        }
    }
}
