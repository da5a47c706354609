//! A start with another number of shards: every partition moves to the journal of its new home
//! before any client is served, and then the broker is booted again.
//!
//! The ledger counts the journals that may hold something, and says for how many shards everything
//! is at home. Before the first move it says "all that run, nothing is at home"; after the last,
//! "as many as wanted". In between a partition stands in one journal or in two, never in none: it is
//! written behind, its manifest becomes durable in the new journal, and only then does a frame drop
//! it from the old one. Nothing is appended meanwhile, so of two copies either will do, whatever
//! number of shards the next start wants.

use bytes::Bytes;

use super::journal::StagedChange;
use super::moves::{Leaving, Rehoming};
use super::{DiskTask, Stage, Storage};
use crate::contract::{Halt, NeighbourMessage};
use crate::disk::{DiskRequest, DiskResult, Path};
use crate::ids::{PartitionId, ShardId};
use crate::log::frame::Frame;
use crate::log::journal::PAGE;
use crate::log::Log;
use crate::metadata::shard_of;
use crate::partition::Replica;
use crate::turn::Turn;

/// How many shards must run where `wanted` are wanted and the folder `journal` holds these files:
/// each journal needs one, if only to be emptied.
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
    /// Shard 0 says: what is not at home moves.
    pub fn begin_rehoming(&mut self, turn: &mut Turn) {
        let (shards, me) = (turn.config.shards, turn.config.shard.0);
        let strangers = self.replicas.keys();
        self.rehoming = Some(Rehoming {
            here: strangers.filter(|id| shard_of(*id, shards) != me).collect(),
            ..Rehoming::default()
        });
    }

    /// Go on with what moves out.
    pub fn move_on(&mut self, turn: &mut Turn) {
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
                self.send_home(turn, id);
            } else if self.may_start_job(turn) {
                self.start_job(turn, id);
            }
        }
        // A journal that goes takes its frames with it. A folder that cannot be removed must not hold
        // up the start: a shard that stays goes on trying.
        let unwanted = turn.config.shard.0 >= turn.config.shards;
        if unwanted {
            self.send_removals(turn);
        }
        let owes = (unwanted || turn.has_bug(227)) && !self.journal.dropping.is_empty();
        let rehomed =
            |rehoming: &&mut Rehoming| rehoming.here.is_empty() && !rehoming.done && !owes;
        if let Some(rehoming) = self.rehoming.as_mut().filter(rehomed) {
            rehoming.done = true;
            turn.tell(ShardId(0), NeighbourMessage::Rehomed);
        }
    }

    fn send_home(&mut self, turn: &mut Turn, id: PartitionId) {
        let (Some(log), Some(rehoming)) = (self.replicas.log_mut(&id), &mut self.rehoming) else {
            return;
        };
        rehoming.told.insert(id);
        // It must fit into the other journal as well.
        let manifest = log.fitted_manifest(log.end(), turn.config.listed_bytes_max());
        let home = ShardId(shard_of(id, turn.config.shards));
        let message = NeighbourMessage::Move {
            partition: id,
            manifest,
        };
        turn.tell(home, message);
    }

    /// A partition comes home.
    pub fn arrives(&mut self, turn: &mut Turn, from: ShardId, id: PartitionId, manifest: Bytes) {
        let path = self.journal.path.clone();
        if let Some(here) = self.replicas.log(&id) {
            if !here.tail().is_empty() || !here.is_listed_by(&manifest) {
                let other = from.0;
                let text = format!(
                    "{path}: {id:?} also stands in journal/shard-{other}.ring, and they differ"
                );
                return self.halt(turn, text);
            }
            return match self.arrivals.get_mut(&id) {
                Some(senders) => senders.push(from),
                None => turn.tell(from, NeighbourMessage::Moved { partition: id }),
            };
        }
        let mut log = Log::empty(id, turn.config.cluster_id, String::new());
        if log.adopt_manifest(manifest.clone(), 0).is_none() {
            let text = format!("{path}: {id:?} comes with a bad manifest");
            return self.halt(turn, text);
        }
        log.manifest_staged();
        let mut replica = Replica::new(log);
        replica.made_durable(replica.log().end());
        self.replicas.insert(id, replica);
        self.arrivals.insert(id, vec![from]);
        self.moving_in.push_back(id);
        if turn.has_bug(123) {
            turn.tell(from, NeighbourMessage::Moved { partition: id });
            self.arrivals.remove(&id);
        }
    }

    /// What has come home goes into the journal as that has room: who waits for it has it freed and grown.
    pub fn take_arrivals(&mut self, turn: &mut Turn) {
        while let Some(id) = self.moving_in.front().copied() {
            let Some(log) = self.replicas.log(&id) else {
                self.moving_in.pop_front();
                continue;
            };
            let body = log.manifest(log.end());
            if !self.journal.has_room_for(body.len(), false) {
                return self.wait_for_room(turn);
            }
            self.moving_in.pop_front();
            self.no_room_since = None;
            let frame = Frame::Manifest {
                partition: id,
                body,
            };
            self.journal
                .stage([frame.encode()], StagedChange::Arrived(id));
        }
    }

    /// Everything in the journal is carried to its head in turn, and what is needed no more is left behind. Once all
    /// of it has come round, there is as much room as there will be.
    fn wait_for_room(&mut self, turn: &mut Turn) {
        let ring = &self.journal.ring;
        let since = *self.no_room_since.get_or_insert(ring.next_seq);
        let largest = ring.capacity * PAGE >= turn.config.journal_max_bytes;
        if largest && ring.next_seq > since + ring.capacity {
            let (path, count) = (&self.journal.path, self.moving_in.len());
            let text = format!(
                "{path}: it has no room for {count} of the partitions that move here: start with more shards, or with a \
                 larger --journal-max-bytes"
            );
            self.halt(turn, text);
        }
    }

    /// The partition is durable in this journal: whoever sent it may drop it.
    pub fn arrived(&mut self, turn: &mut Turn, id: PartitionId) {
        if let Some(log) = self.replicas.log_mut(&id) {
            log.arrived();
        }
        for sender in self.arrivals.remove(&id).unwrap_or_default() {
            turn.tell(sender, NeighbourMessage::Moved { partition: id });
        }
    }

    fn send_removals(&mut self, turn: &mut Turn) {
        for (id, dir) in self.journal.dropping.send_off() {
            let home = ShardId(shard_of(id, turn.config.shards));
            let message = NeighbourMessage::MoveRemoval { partition: id, dir };
            turn.tell(home, message);
        }
    }

    /// A folder is this shard's to remove from now on.
    pub fn removal_arrives(&mut self, turn: &mut Turn, from: ShardId, id: PartitionId, dir: Path) {
        if self.journal.dropping.is_durable(id) {
            return turn.tell(from, NeighbourMessage::Moved { partition: id });
        }
        let senders = self.arrivals.entry(id).or_default();
        senders.push(from);
        if senders.len() == 1 {
            self.stage_removal(id, dir);
        }
    }

    /// A partition is durable in its new home: this journal forgets it. Its files stay. Or a removal.
    pub fn moved(&mut self, turn: &mut Turn, id: PartitionId) {
        match self.replicas.remove(&id) {
            Some(replica) => {
                self.journal.jobs -= usize::from(replica.log().job().is_some());
                self.stage_drop(replica.log(), !turn.has_bug(124))
            }
            None => self.journal.dropping.forget(id),
        }
    }

    pub fn moved_out(&mut self, id: PartitionId, seq: u64) {
        self.drop_durable(id, seq);
        if let Some(rehoming) = &mut self.rehoming {
            rehoming.here.remove(&id);
        }
    }

    /// All are rehomed: this shard ends, and takes its journal with it if that is not wanted any
    /// more. What is under way ends first.
    pub fn leave(&mut self, turn: &mut Turn) {
        if !self.journal.changes.is_empty() {
            // What the ring has no room for, as nothing frees it any more, was promised to nobody: the
            // next boot finds the journal as after a crash. All that moved is durable where it went.
            self.write_block(turn);
        }
        if self.journal.in_flight.is_some() || !self.ops.is_empty() {
            return;
        }
        let unwanted = turn.config.shard.0 >= turn.config.shards;
        let file = self.journal.path.clone();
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

    pub fn left(&mut self, turn: &mut Turn, result: DiskResult) {
        if let Err(error) = result {
            let path = &self.journal.path;
            self.halt(turn, format!("{path}: cannot be removed: {error:?}"));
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
