//! Sends partitions to their new shard, adopts those that arrive, and ends the shard for the reboot.

use super::{Incoming, Outgoing, Reboot};
use crate::contract::{DiskAction, Halt, HaltCause, ShardMessage};
use crate::disk::{DiskRequest, DiskResult, Path};
use crate::format::checkpoint::Manifest;
use crate::ids::{PartitionId, ShardId};
use crate::log::Log;
use crate::metadata::{METADATA, shard_of};
use crate::partition::Replica;
use crate::storage::Storage;
use crate::storage::disk_ops::DiskTask;
use crate::storage::lifecycle::Stage;
use crate::turn::Turn;

impl Storage {
    /// Owes a manifest for each replicated tail, so that a start after a clean stop can reshard. Only later batches
    /// would otherwise record that the last ones are committed.
    pub(in crate::storage) fn store_commit_points(&mut self) {
        let shared = self
            .replicas
            .values()
            .filter(|it| it.is_follower() || it.log().is_shared());
        let logs = shared.map(Replica::log);
        for log in logs.filter(|it| it.id() != METADATA && !it.tail().is_empty()) {
            self.checkpoints.owe_manifest(log.id());
        }
    }

    /// Begins to move every partition that belongs to another shard now.
    pub fn begin_reshard(&mut self, turn: &mut Turn) {
        let shards = turn.config.shards;
        let me = turn.config.shard.0;
        let remaining = self
            .replicas
            .keys()
            .filter(|id| shard_of(*id, shards) != me)
            .collect();
        self.reshard.outgoing = Some(Outgoing {
            remaining,
            ..Outgoing::default()
        });
    }

    /// Writes the outgoing partitions behind, sends their manifests, and reports when all have left.
    pub(in crate::storage) fn send_outgoing(&mut self, turn: &mut Turn) {
        let Some(unsent) = self.reshard.unsent() else {
            return;
        };
        for id in unsent {
            let Some(log) = self.replicas.log(&id) else {
                continue;
            };
            if !log.is_idle() || self.checkpoints.owes_manifest(id) {
                continue;
            }
            if log.tail().is_empty() {
                // Recovery must find here what was sent, or it would write the same files again.
                if self.checkpoints.log().is_proved() || planted!(turn, ReshardBeforeManifestProved)
                {
                    self.send_manifest(turn, id);
                }
            } else if self.write_behind.may_start_job(turn) {
                self.start_job(turn, id);
            }
        }
        // A journal that is removed loses its tombstones, so its pending removals move too. A shard that stays keeps
        // trying its own, because a directory that cannot be removed must not block the start.
        let is_unwanted = !turn.config.is_wanted();
        if is_unwanted {
            self.send_removals(turn);
        }
        let awaits_removals = (is_unwanted || planted!(turn, FailedRemovalBlocksReshard))
            && self.cleanup.removals().count() > 0;
        if !awaits_removals && self.reshard.take_finished() {
            turn.send_to_shard(turn.config.quorum(), ShardMessage::Rehomed);
        }
    }

    fn send_manifest(&mut self, turn: &mut Turn, partition: PartitionId) {
        let (Some(log), Some(outgoing)) = (
            self.replicas.log_mut(&partition),
            &mut self.reshard.outgoing,
        ) else {
            return;
        };
        outgoing.sent.insert(partition);
        let manifest = Box::new(log.manifest(true));
        let to = ShardId(shard_of(partition, turn.config.shards));
        turn.send_to_shard(
            to,
            ShardMessage::Move {
                partition,
                manifest,
            },
        );
    }

    fn send_removals(&mut self, turn: &mut Turn) {
        for (partition, dir) in self.cleanup.removals_mut().hand_over() {
            let to = ShardId(shard_of(partition, turn.config.shards));
            turn.send_to_shard(to, ShardMessage::MoveRemoval { partition, dir });
        }
    }

    /// Receives a partition from another shard.
    pub fn partition_arrives(&mut self, from: ShardId, id: PartitionId, manifest: Manifest) {
        self.reshard.incoming.push(Incoming { from, id, manifest });
    }

    /// Takes over the removal of a directory from another shard.
    pub fn removal_arrives(&mut self, turn: &mut Turn, from: ShardId, id: PartitionId, dir: Path) {
        if !self.cleanup.removals().contains(id) {
            self.stage_tombstone(turn, id, &dir, None);
            self.stage_drop_frame(id);
        }
        self.reshard.unconfirmed.push((from, id));
    }

    /// Stages a manifest for each partition that has arrived, and confirms to the senders once these are proved.
    pub(in crate::storage) fn adopt_incoming(&mut self, turn: &mut Turn) {
        for Incoming { from, id, manifest } in std::mem::take(&mut self.reshard.incoming) {
            // If the partition has left this journal before, that `Drop` frame must precede its new first block.
            if self.cleanup.removals().contains(id) {
                self.partition_arrives(from, id, manifest);
                continue;
            }
            match self.replicas.log(&id) {
                Some(log) if log.matches_manifest(&manifest) => {}
                Some(_) => {
                    let path = self.journal.path().clone();
                    return self.fail(
                        turn,
                        HaltCause::ConflictingCopies {
                            path,
                            partition: id,
                            other: from,
                        },
                    );
                }
                None => self.adopt_partition(turn, id, manifest),
            }
            self.reshard.unconfirmed.push((from, id));
        }
        if self.checkpoints.log().is_proved() || planted!(turn, ReshardDropsBeforeSync) {
            for (sender, partition) in std::mem::take(&mut self.reshard.unconfirmed) {
                turn.send_to_shard(sender, ShardMessage::Moved { partition });
            }
        }
    }

    fn adopt_partition(&mut self, turn: &Turn, id: PartitionId, manifest: Manifest) {
        let mut log = Log::empty(id, turn.config.cluster_id, String::new());
        let since = self.journal.ring().next_seq();
        log.adopt_manifest(Manifest { since, ..manifest }, 0);
        self.replicas.insert(log);
        self.change_replica(id, |replica| replica.made_durable(replica.log().position()));
        self.stage_manifest(id);
    }

    /// The new shard durably has this partition, or its removal. This journal drops it and leaves its files alone.
    pub fn partition_moved(&mut self, turn: &mut Turn, id: PartitionId) {
        match self.replicas.remove(&id) {
            Some(replica) => {
                self.write_behind.abandon_job(replica.log());
                if planted!(turn, ReshardRemovesFiles) {
                    return self.stage_drop(turn, replica.log(), Some(replica.log().dir()));
                }
                self.stage_drop(turn, replica.log(), None);
            }
            None if self.cleanup.removals().is_handed_over(id) => self.forget_dropped(id),
            None => {}
        }
    }

    /// All partitions have moved, so this shard is to end for the reboot.
    pub fn begin_reboot(&mut self) {
        self.reshard.reboot = Some(Reboot::Requested);
    }

    /// Whether [`Storage::begin_reboot`] was called.
    pub fn is_rebooting(&self) -> bool {
        self.reshard.reboot.is_some()
    }

    /// Waits for the disk, removes the journal if this shard is no longer wanted, and then halts with [`Halt::Again`].
    pub fn advance_reboot(&mut self, turn: &mut Turn) {
        if self.journal.has_staged() {
            // No journal space is freed any more, so some frames may not fit. No response depends on them: the next
            // boot recovers the journal as after a crash, and every moved partition is durable on its new shard.
            self.write_block(turn);
        }
        if !self.ops.is_empty() {
            return;
        }
        match self.reshard.reboot {
            Some(Reboot::Requested) if !turn.config.is_wanted() => {
                self.reshard.reboot = Some(Reboot::Unlinking);
                let file = self.journal.path().clone();
                self.ops
                    .submit(turn, DiskRequest::Unlink { file }, DiskTask::RemoveJournal);
            }
            Some(Reboot::Unlinking) => {
                self.reshard.reboot = Some(Reboot::Syncing);
                let dir = "journal".into();
                self.ops
                    .submit(turn, DiskRequest::SyncDir { dir }, DiskTask::RemoveJournal);
            }
            Some(Reboot::Requested | Reboot::Syncing) => {
                self.lifecycle.enter(Stage::Halted);
                turn.out.halt = Some(Halt::Again);
            }
            None => {}
        }
    }

    pub(in crate::storage) fn journal_removal_step(&mut self, turn: &mut Turn, result: DiskResult) {
        if let Err(error) = result {
            self.journal_failed(turn, DiskAction::Remove, error);
        }
    }
}
