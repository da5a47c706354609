//! A start with another number of shards: every partition moves to the journal of its new home
//! before any client is served, and then the broker is booted again.
//!
//! The local store counts the journals that may hold something, and says for how many shards everything
//! is at home. Before the first move it says "all that run, nothing is at home"; after the last,
//! "as many as wanted". In between a partition stands in one journal or in two, never in none: it is
//! written behind, its manifest becomes durable on the new shard, and only then does a frame drop
//! it from the old one. Nothing is appended meanwhile, so of two copies either will do, whatever
//! number of shards the next start wants.

use super::{Leaving, Rehoming};
use crate::contract::{DiskAction, Halt, HaltCause, NeighbourMessage};
use crate::disk::{DiskRequest, DiskResult, Path};
use crate::ids::{PartitionId, ShardId};
use crate::log::format::checkpoint::Manifest;
use crate::log::Log;
use crate::metadata::shard_of;
use crate::storage::{DiskTask, Stage, Storage};

use crate::turn::Turn;

/// How many shards must run where `wanted` are wanted and the folder `journal` holds these files:
/// each journal needs one, if only to be emptied. The quorum's shard runs beside them.
pub fn shards_to_run<'a>(wanted: u16, journals: impl IntoIterator<Item = &'a str>) -> u16 {
    let number = |name: &str| {
        let digits = name.strip_prefix("shard-")?.strip_suffix(".ring")?;
        let number = digits.parse::<u16>().ok()?;
        // Only as it is written: "+3" and "03" are nobody's.
        (digits == number.to_string()).then_some(number.checked_add(1)?)
    };
    let held = journals.into_iter().filter_map(number).max();
    held.unwrap_or(0).max(wanted)
}

impl Storage {
    /// The quorum says: what is not at home moves.
    pub fn begin_reshard(&mut self, turn: &mut Turn) {
        let (shards, me) = (turn.config.shards, turn.config.shard.0);
        let strangers = self.replicas.keys();
        self.rehoming = Some(Rehoming {
            here: strangers.filter(|id| shard_of(*id, shards) != me).collect(),
            ..Rehoming::default()
        });
    }

    /// Go on with what moves out.
    pub(in crate::storage) fn move_on(&mut self, turn: &mut Turn) {
        let Some(rehoming) = &self.rehoming else {
            return;
        };
        let waiting: Vec<PartitionId> = rehoming.here.difference(&rehoming.told).copied().collect();
        for id in waiting {
            let Some(log) = self.replicas.log(&id) else {
                continue;
            };
            if !log.is_idle() || self.owed.contains(&id) {
                continue;
            }
            if log.tail().is_empty() {
                // A start must find here what is sent, or it would write the same files again.
                if self.checkpoints.is_proved() || planted!(turn, ReshardBeforeManifestProved) {
                    self.send_home(turn, id);
                }
            } else if self.may_start_job(turn) {
                self.start_job(turn, id);
            }
        }
        // A journal that goes takes its frames with it. A folder that cannot be removed must not hold
        // up the start: a shard that stays goes on trying.
        let unwanted = !turn.config.is_wanted();
        if unwanted {
            self.send_removals(turn);
        }
        let owes =
            (unwanted || planted!(turn, FailedRemovalBlocksReshard)) && !self.dropping.is_empty();
        let rehomed =
            |rehoming: &&mut Rehoming| rehoming.here.is_empty() && !rehoming.done && !owes;
        if let Some(rehoming) = self.rehoming.as_mut().filter(rehomed) {
            rehoming.done = true;
            turn.tell(turn.config.quorum(), NeighbourMessage::Rehomed);
        }
    }

    fn send_home(&mut self, turn: &mut Turn, id: PartitionId) {
        let (Some(log), Some(rehoming)) = (self.replicas.log_mut(&id), &mut self.rehoming) else {
            return;
        };
        rehoming.told.insert(id);
        let manifest = Box::new(log.manifest(true));
        let home = ShardId(shard_of(id, turn.config.shards));
        let message = NeighbourMessage::Move {
            partition: id,
            manifest,
        };
        turn.tell(home, message);
    }

    /// A partition comes home.
    pub fn partition_arrives(&mut self, from: ShardId, id: PartitionId, manifest: Manifest) {
        self.moving_in.push((from, id, manifest));
    }

    /// What has come home gets its manifest here, and whoever sent it is told once a start would find that.
    pub(in crate::storage) fn take_arrivals(&mut self, turn: &mut Turn) {
        for (from, id, manifest) in std::mem::take(&mut self.moving_in) {
            // The frame by which it left once must come before its first block.
            if self.dropping.rows.contains_key(&id) {
                self.moving_in.push((from, id, manifest));
                continue;
            }
            match self.replicas.log(&id) {
                Some(here) if here.matches_manifest(&manifest) => {}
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
                None => self.adopt_arrival(turn, id, manifest),
            }
            self.arrivals.push((from, id));
        }
        if self.checkpoints.is_proved() || planted!(turn, ReshardDropsBeforeSync) {
            for (sender, partition) in std::mem::take(&mut self.arrivals) {
                turn.tell(sender, NeighbourMessage::Moved { partition });
            }
        }
    }

    fn adopt_arrival(&mut self, turn: &Turn, id: PartitionId, manifest: Manifest) {
        let mut log = Log::empty(id, turn.config.cluster_id, String::new());
        let since = self.journal.ring().next_seq();
        log.adopt_manifest(Manifest { since, ..manifest }, 0);
        self.replicas.insert(log);
        self.change_replica(id, |replica| replica.made_durable(replica.log().position()));
        self.stage_manifest(id);
    }

    fn send_removals(&mut self, turn: &mut Turn) {
        for (id, dir) in self.dropping.send_off() {
            let home = ShardId(shard_of(id, turn.config.shards));
            let message = NeighbourMessage::MoveRemoval { partition: id, dir };
            turn.tell(home, message);
        }
    }

    /// A folder is this shard's to remove from now on.
    pub fn removal_arrives(&mut self, turn: &mut Turn, from: ShardId, id: PartitionId, dir: Path) {
        if !self.dropping.rows.contains_key(&id) {
            self.stage_tombstone(turn, id, &dir, None);
            self.stage_drop_frame(id);
        }
        self.arrivals.push((from, id));
    }

    /// A partition is durable in its new home: this journal forgets it. Its files stay. Or a removal.
    pub fn partition_moved(&mut self, turn: &mut Turn, id: PartitionId) {
        match self.replicas.remove(&id) {
            Some(replica) => {
                self.jobs -= usize::from(replica.log().job().is_some());
                self.stage_drop(turn, replica.log(), !planted!(turn, ReshardRemovesFiles))
            }
            None if self.dropping.is_sent_off(id) => self.forget_dropped(id),
            None => {}
        }
    }

    /// All are rehomed: this shard ends, and takes its journal with it if that is not wanted any
    /// more. What is under way ends first.
    pub fn advance_reboot(&mut self, turn: &mut Turn) {
        if self.journal.has_staged() {
            // What the ring has no room for, as nothing frees it any more, was promised to nobody: the
            // next boot finds the journal as after a crash. All that moved is durable where it went.
            self.write_block(turn);
        }
        if !self.ops.is_empty() {
            return;
        }
        let unwanted = !turn.config.is_wanted();
        let file = self.journal.path().clone();
        match self.leaving {
            Some(Leaving::Asked) if unwanted => {
                self.leaving = Some(Leaving::Unlinking);
                self.disk(turn, DiskRequest::Unlink { file }, DiskTask::Leave);
            }
            Some(Leaving::Unlinking) => {
                self.leaving = Some(Leaving::Syncing);
                let dir = "journal".into();
                self.disk(turn, DiskRequest::SyncDir { dir }, DiskTask::Leave);
            }
            Some(Leaving::Asked | Leaving::Syncing) => {
                self.stage = Stage::Halted;
                turn.out.halt = Some(Halt::Again);
            }
            None => {}
        }
    }

    pub(in crate::storage) fn left(&mut self, turn: &mut Turn, result: DiskResult) {
        if let Err(error) = result {
            self.journal_failed(turn, DiskAction::Remove, error);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_journal_needs_a_shard() {
        assert_eq!(shards_to_run(2, []), 2);
        assert_eq!(shards_to_run(2, ["shard-0.ring", "shard-4.ring"]), 5);
        assert_eq!(shards_to_run(4, ["shard-0.ring", "shard-x.ring"]), 4);
        assert_eq!(shards_to_run(1, ["shard-65535.ring", "notes"]), 1);
    }
}
