//! How what is left of partitions that are gone is removed: see `dropped.rs`.

use crate::contract::{DiskAction, HaltCause, NeighbourMessage, Note};
use crate::disk::{DiskDone, DiskRequest, DiskResult};
use crate::ids::PartitionId;
use crate::log::format::checkpoint::{Entry, Tombstone};
use crate::log::format::frame::{Frame, JournalRecord, TOPICS};
use crate::log::Log;
use crate::storage::dropped::{Step, ACTIVE_MAX};
use crate::storage::journal::Change;
use crate::storage::{DiskTask, Stage, Storage};
use crate::turn::Turn;

/// Files of one folder being unlinked at a time.
const UNLINKS_MAX: usize = 64;
/// After a failure the next try waits this long.
const RETRY_AFTER_MS: u64 = 5_000;

impl Storage {
    /// The quorum is told how far this one follows its metadata, and how much of what is gone is left.
    pub fn report_applied(&mut self, turn: &mut Turn) {
        if !turn.has_metadata() {
            return;
        }
        let offset = turn.image.offset();
        let removing = self.dropping.count();
        let message = NeighbourMessage::Applied { offset, removing };
        turn.tell(turn.config.quorum(), message);
    }

    /// The partition is gone: the journal says so next. `moved` if its files are in use elsewhere.
    pub(in crate::storage) fn stage_drop(&mut self, turn: &Turn, log: &Log, moved: bool) {
        let dir = if moved { "" } else { log.dir() };
        self.stage_tombstone(turn, log.id(), dir, log.oldest_seq());
        self.stage_drop_frame(log.id());
        self.dropping.begin(log.id());
    }

    /// Until it is synced a start may find frames of the partition, and needs all from block `needed_seq` on.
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
        self.dropping.insert(id, tombstone.clone(), false);
        let needed_seq = needed_seq.unwrap_or(u64::MAX).min(self.journal.open_seq());
        let entry = if planted!(turn, RemovalNotJournaled) {
            Entry::Removed
        } else {
            Entry::Tombstone(tombstone)
        };
        self.checkpoints.stage(id, &entry, Some(needed_seq));
    }

    pub(in crate::storage) fn stage_drop_frame(&mut self, id: PartitionId) {
        if let Some(row) = self.dropping.rows.get(&id) {
            let frame = Frame {
                partition: id,
                generation: 0,
                fact: JournalRecord::Drop(row.tombstone().dir),
            };
            self.journal.stage(id, [frame.encode()], Change::Dropped);
        }
    }

    /// That frame is durable.
    pub(in crate::storage) fn drop_durable(&mut self, id: PartitionId) {
        if let Some(rehoming) = &mut self.rehoming {
            rehoming.here.remove(&id);
        }
        match self.dropping.rows.get_mut(&id) {
            Some(row) if row.dir.is_some() => {
                row.durable = true;
                self.dropping.begin(id);
            }
            _ => self.forget_dropped(id),
        }
    }

    /// Nothing is left of the partition.
    pub(in crate::storage) fn forget_dropped(&mut self, id: PartitionId) {
        if self.dropping.cancel(id) {
            self.checkpoints.stage(id, &Entry::Removed, None);
        }
    }

    /// Go on with the folders that are to be removed.
    pub(in crate::storage) fn remove_folders(&mut self, turn: &mut Turn) {
        if self.stage != Stage::Ready || self.stopping {
            return;
        }
        while self.dropping.active < ACTIVE_MAX {
            let Some(id) = self.dropping.waiting.pop_due(turn.now.mono) else {
                break;
            };
            if !self
                .dropping
                .rows
                .get(&id)
                .is_some_and(|row| row.step == Step::Waiting)
            {
                continue;
            }
            // A write-behind, write-through, compaction or repair that was given to the disk may yet write, and would make the folder anew.
            let writes = |task: &DiskTask| matches!(task, DiskTask::Job(of, _) | DiskTask::Through(of) | DiskTask::Clean(of, ..) | DiskTask::Scrub(of) if *of == id);
            if self.ops.values().any(writes) || (!turn.config.is_alone() && self.is_worked_on(id)) {
                self.removal_waits(turn, id);
                continue;
            }
            self.dropping.active += 1;
            self.list_folder(turn, id);
        }
        if planted!(turn, ForgetPartitionBeforeRemovalSync) {
            for id in std::mem::take(&mut self.dropping.removed) {
                self.forget_dropped(id);
            }
        }
        let dropping = &mut self.dropping;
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

    /// Something has yet to end that a later replica of this partition would take for its own.
    fn is_worked_on(&self, id: PartitionId) -> bool {
        let is_of_it = |task: &DiskTask| match task {
            DiskTask::Strays(of, _) | DiskTask::Unlink(of) => *of == id,
            DiskTask::SyncJobs(jobs) => jobs.iter().any(|it| it.0 == id),
            _ => false,
        };
        self.ops.values().any(is_of_it)
            || self.cleaner.running.as_ref().is_some_and(|it| it.id == id)
    }

    fn removal_waits(&mut self, turn: &mut Turn, id: PartitionId) {
        let at = turn.now.mono.plus_millis(RETRY_AFTER_MS);
        self.dropping.waiting.set(at, id);
    }

    fn list_folder(&mut self, turn: &mut Turn, id: PartitionId) {
        let Some(row) = self.dropping.rows.get_mut(&id) else {
            return;
        };
        row.step = Step::Listing;
        let dir = row.dir.clone().unwrap_or_else(|| TOPICS.into());
        self.disk(turn, DiskRequest::List { dir }, DiskTask::Remove(id));
    }

    /// An operation of a removal ended.
    pub(in crate::storage) fn removal_step(
        &mut self,
        turn: &mut Turn,
        id: PartitionId,
        result: DiskResult,
    ) {
        let Some(row) = self.dropping.rows.get_mut(&id) else {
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
                let dropping = &mut self.dropping;
                dropping.active -= 1;
                dropping.removed.push(id);
            }
            (Step::Waiting | Step::SentOff | Step::Removed, _) => {}
            (Step::Removing, Err(error)) if planted!(turn, HaltOnFailedRemoval) => {
                self.fail(
                    turn,
                    HaltCause::Disk {
                        path: dir,
                        action: DiskAction::Remove,
                        error,
                    },
                );
            }
            (Step::Listing | Step::Removing, _) => self.removal_failed(turn, id),
        }
    }

    fn removal_failed(&mut self, turn: &mut Turn, id: PartitionId) {
        self.dropping.active -= usize::from(!planted!(turn, FailedRemovalKeepsSlot));
        self.removal_again(turn, id);
    }

    fn removal_again(&mut self, turn: &mut Turn, id: PartitionId) {
        if let Some(row) = self.dropping.rows.get_mut(&id) {
            row.step = Step::Waiting;
            let dir = row.dir.as_deref().unwrap_or_default().to_string();
            if !std::mem::replace(&mut row.told, true) {
                turn.out.notes.push(Note::CannotRemove { dir });
            }
        }
        self.removal_waits(turn, id);
    }

    /// The folders are durably gone, and with that the last trace of their partitions may go.
    pub(in crate::storage) fn removed_synced(
        &mut self,
        turn: &mut Turn,
        removed: Vec<PartitionId>,
        result: DiskResult,
    ) {
        self.dropping.syncing = false;
        for id in removed {
            match result {
                Ok(_) if self.dropping.is_durable(id) => self.forget_dropped(id),
                // It is looked at once more when the frame is durable.
                Ok(_) => {
                    if let Some(row) = self.dropping.rows.get_mut(&id) {
                        row.step = Step::Waiting;
                    }
                }
                Err(_) => self.removal_again(turn, id),
            }
        }
        // There is room for others.
        self.report_applied(turn);
    }
}
