//! How what is left of partitions that are gone is removed: see `dropped.rs`.

use super::dropped::{Dropped, Step, ACTIVE_MAX};
use super::journal::StagedChange;
use super::{DiskTask, Stage, Storage};
use crate::contract::{NeighbourMessage, Note};
use crate::disk::{DiskDone, DiskRequest, DiskResult, Path};
use crate::ids::{PartitionId, ShardId};
use crate::log::frame::{Frame, TOPICS};
use crate::log::Log;
use crate::time::Instant;
use crate::turn::Turn;

/// Files of one folder being unlinked at a time.
const UNLINKS_MAX: usize = 64;
/// After a failure the next try waits this long.
const RETRY_AFTER_MS: u64 = 5_000;

impl Storage {
    /// Shard 0 is told how far this one follows its metadata, and how much of what is gone is left.
    pub fn tell_applied(&mut self, turn: &mut Turn) {
        if !turn.has_metadata() {
            return;
        }
        let offset = turn.image.offset;
        let removing = self.journal.dropping.count();
        let message = NeighbourMessage::Applied { offset, removing };
        turn.tell(ShardId(0), message);
    }

    /// The partition is gone: the journal says so next. `moved` if its files are in use elsewhere.
    pub fn stage_drop(&mut self, log: &Log, moved: bool) {
        let dir = (!moved).then(|| log.dir().into());
        self.stage_gone(log.id(), dir, log.oldest_seq());
    }

    /// The folder is to be removed, of a partition that was never in this journal.
    pub fn stage_removal(&mut self, id: PartitionId, dir: Path) {
        self.stage_gone(id, Some(dir), 0);
    }

    fn stage_gone(&mut self, id: PartitionId, dir: Option<Path>, oldest: u64) {
        let row = Dropped {
            dir,
            oldest,
            durable: false,
            staged: false,
            step: Step::Waiting,
            told: false,
        };
        self.journal.dropping.rows.insert(id, row);
        self.stage_drop_frame(id);
    }

    fn stage_drop_frame(&mut self, id: PartitionId) {
        let Some(row) = self.journal.dropping.rows.get_mut(&id) else {
            return;
        };
        row.staged = true;
        let dir = row.dir.as_deref().unwrap_or_default().to_string();
        let change = match row.dir {
            Some(_) => StagedChange::Dropped(id),
            None => StagedChange::MovedOut(id),
        };
        let frame = Frame::Drop { partition: id, dir };
        self.journal.stage([frame.encode()], change);
    }

    /// Its first frame was still staged, and is in this block now.
    pub fn note_dropping(&mut self, id: PartitionId, seq: u64) {
        if let Some(row) = self.journal.dropping.rows.get_mut(&id) {
            row.oldest = seq;
        }
    }

    /// Block `seq` durably says so: nothing else of the partition is needed any more, and not that
    /// either if no folder is to be removed.
    pub fn drop_durable(&mut self, id: PartitionId, seq: u64) {
        let dropping = &mut self.journal.dropping;
        let Some(row) = dropping.rows.get_mut(&id) else {
            return;
        };
        if row.dir.is_none() {
            dropping.rows.remove(&id);
            return;
        }
        (row.oldest, row.staged) = (seq, false);
        if !std::mem::replace(&mut row.durable, true) {
            dropping.waiting.set(Instant(0), id);
        }
    }

    /// Folders that take their time do not hold up the ring: their frames go into its head once more.
    /// `oldest`: the block that keeps the ring from being freed, for which nothing waits.
    pub fn carry_drops(&mut self, horizon: u64, oldest: u64) {
        let rows = self.journal.dropping.rows.iter();
        let old = rows.filter(|(_, row)| row.durable && !row.staged && row.oldest < horizon);
        let old: Vec<(PartitionId, u64)> = old.map(|(id, row)| (*id, row.oldest)).collect();
        for (id, seq) in old {
            if seq == oldest || !self.journal.is_crowded() {
                self.stage_drop_frame(id);
            }
        }
    }

    /// Go on with the folders that are to be removed.
    pub fn remove_folders(&mut self, turn: &mut Turn) {
        if self.stage != Stage::Ready || self.stopping {
            return;
        }
        while self.journal.dropping.active < ACTIVE_MAX {
            let Some(id) = self.journal.dropping.waiting.pop_due(turn.now.mono) else {
                break;
            };
            // A write-behind that was given to the disk may yet write, and would make the folder anew.
            let writes = |task: &DiskTask| matches!(task, DiskTask::Job(of, _) if *of == id);
            if self.ops.values().any(writes) {
                self.removal_waits(turn, id);
                continue;
            }
            self.journal.dropping.active += 1;
            self.list_folder(turn, id);
        }
        let dropping = &mut self.journal.dropping;
        if turn.has_bug(107) {
            for id in std::mem::take(&mut dropping.removed) {
                dropping.rows.remove(&id);
            }
        }
        if !dropping.syncing && !dropping.removed.is_empty() {
            dropping.syncing = true;
            let removed = std::mem::take(&mut dropping.removed);
            let dir = TOPICS.into();
            self.disk(
                turn,
                DiskRequest::SyncDir { dir },
                DiskTask::SyncRemoved(removed),
            );
        }
    }

    fn removal_waits(&mut self, turn: &mut Turn, id: PartitionId) {
        let at = turn.now.mono.plus_millis(RETRY_AFTER_MS);
        self.journal.dropping.waiting.set(at, id);
    }

    fn list_folder(&mut self, turn: &mut Turn, id: PartitionId) {
        let Some(row) = self.journal.dropping.rows.get_mut(&id) else {
            return;
        };
        row.step = Step::Listing;
        let dir = row.dir.clone().unwrap_or_else(|| TOPICS.into());
        self.disk(turn, DiskRequest::List { dir }, DiskTask::Remove(id));
    }

    /// An operation of a removal ended.
    pub fn removal_step(&mut self, turn: &mut Turn, id: PartitionId, result: DiskResult) {
        let Some(row) = self.journal.dropping.rows.get_mut(&id) else {
            return;
        };
        let Some(dir) = row.dir.clone() else {
            return;
        };
        match (&mut row.step, result) {
            (Step::Listing, Ok(DiskDone::Listing(files))) if files.is_empty() => {
                row.step = Step::Removing;
                self.disk(turn, DiskRequest::RemoveDir { dir }, DiskTask::Remove(id));
            }
            (Step::Listing, Ok(DiskDone::Listing(files))) => {
                let left = files.len().min(UNLINKS_MAX);
                row.step = Step::Unlinking {
                    left,
                    failed: false,
                };
                for (name, _) in files.into_iter().take(UNLINKS_MAX) {
                    let file = format!("{dir}/{name}").into();
                    self.disk(turn, DiskRequest::Unlink { file }, DiskTask::Remove(id));
                }
            }
            (Step::Unlinking { left, failed }, result) => {
                *left -= 1;
                *failed |= result.is_err();
                match (*left, *failed) {
                    (0, true) => self.removal_failed(turn, id),
                    // What was beyond the limit, or came since, shows when it is looked at again.
                    (0, false) => self.list_folder(turn, id),
                    _ => {}
                }
            }
            (Step::Removing, Ok(_)) => {
                row.step = Step::Removed;
                let dropping = &mut self.journal.dropping;
                dropping.active -= 1;
                dropping.removed.push(id);
            }
            (Step::Waiting | Step::SentOff | Step::Removed, _) => {}
            (Step::Removing, Err(error)) if turn.has_bug(225) => {
                self.halt(turn, format!("{dir}: cannot be removed: {error:?}"));
            }
            (Step::Listing | Step::Removing, _) => self.removal_failed(turn, id),
        }
    }

    fn removal_failed(&mut self, turn: &mut Turn, id: PartitionId) {
        self.journal.dropping.active -= usize::from(!turn.has_bug(155));
        self.removal_again(turn, id);
    }

    fn removal_again(&mut self, turn: &mut Turn, id: PartitionId) {
        if let Some(row) = self.journal.dropping.rows.get_mut(&id) {
            row.step = Step::Waiting;
            let dir = row.dir.as_deref().unwrap_or_default().to_string();
            if !std::mem::replace(&mut row.told, true) {
                turn.out.notes.push(Note::CannotRemove { dir });
            }
        }
        self.removal_waits(turn, id);
    }

    /// The folders are durably gone, and with that the last trace of their partitions may go.
    pub fn removed_synced(
        &mut self,
        turn: &mut Turn,
        removed: Vec<PartitionId>,
        result: DiskResult,
    ) {
        self.journal.dropping.syncing = false;
        for id in removed {
            match result {
                Ok(_) => drop(self.journal.dropping.rows.remove(&id)),
                Err(_) => self.removal_again(turn, id),
            }
        }
        // There is room for others.
        self.tell_applied(turn);
    }
}
