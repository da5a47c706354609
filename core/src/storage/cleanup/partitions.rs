//! Tracks dropped partitions, and removes their directories.
//!
//! A drop is recorded twice: as a journal frame, which needs no new disk space, and as a tombstone in the checkpoint
//! log, which frees the ring. The tombstone stays until both the frame and the removal are durable, so the next start
//! continues an interrupted removal. Until then the partition counts against the broker's partition limit.
//!
//! The directory of a deleted topic is removed without waiting for the frame. Committed metadata tells every start the
//! same, its name holds the topic id and is never reused, and on a full disk the ring may have no page until it is
//! gone. A reassigned replica may come back, so its directory is removed only after the frame is durable, and it is
//! hosted again only after the removal.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::contract::ShardEvent;
use crate::disk::{DiskDone, DiskRequest, DiskResult, Path};
use crate::format::checkpoint::{Entry, Tombstone};
use crate::format::frame::{Frame, JournalRecord, TOPICS};
use crate::ids::PartitionId;
use crate::storage::disk_ops::{DiskOps, DiskTask};
use crate::time::Instant;
use crate::timers::Timers;
use crate::turn::Turn;

/// The most directories that are removed at once.
const ACTIVE_MAX: usize = 8;
/// The most files of one directory that are unlinked at once.
const UNLINKS_MAX: usize = 64;
/// The pause after a failure.
const RETRY_AFTER_MS: u64 = 5_000;

/// The progress of a directory's removal.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// Not begun, or to be retried.
    Waiting,
    /// Resharding is handing the removal to another shard.
    HandedOver,
    Listing,
    /// `left` unlinks are in flight.
    Unlinking {
        left: usize,
        failed: bool,
    },
    /// The empty directory is being removed.
    Removing,
    /// The directory is gone, but not durably yet.
    Removed,
}

/// A dropped partition.
#[derive(Clone, Debug)]
pub struct Dropped {
    /// The directory to remove. `None` if the partition has moved to another shard with its files.
    pub(super) dir: Option<Path>,
    /// See [`Tombstone::since`].
    since: u64,
    /// The `Drop` frame is durable.
    durable: bool,
    pub(super) step: Step,
    /// A failure of the removal has been reported.
    reported: bool,
}

impl Dropped {
    fn tombstone(&self) -> Tombstone {
        Tombstone {
            since: self.since,
            dir: self.dir.as_deref().unwrap_or_default().into(),
        }
    }

    fn is_active(&self) -> bool {
        matches!(
            self.step,
            Step::Listing | Step::Unlinking { .. } | Step::Removing
        )
    }
}

/// The dropped partitions of one shard.
#[derive(Clone, Debug, Default)]
pub struct Removals {
    pub(super) dropped: BTreeMap<PartitionId, Dropped>,
    /// When each removal may begin.
    waiting: Timers<PartitionId>,
    active: usize,
    /// Removed directories that wait for the next sync of their parent.
    removed: Vec<PartitionId>,
    syncing: bool,
    /// Partitions to host again once their directory is gone.
    returning: BTreeSet<PartitionId>,
}

impl Removals {
    /// Adds a dropped partition. `durable` says whether its `Drop` frame is.
    pub fn insert(&mut self, id: PartitionId, Tombstone { since, dir }: Tombstone, durable: bool) {
        self.cancel(id);
        let dir = (!dir.is_empty()).then(|| dir.into());
        self.dropped.insert(
            id,
            Dropped {
                dir,
                since,
                durable,
                step: Step::Waiting,
                reported: false,
            },
        );
    }

    /// Forgets a dropped partition. Returns whether it was known.
    pub fn cancel(&mut self, id: PartitionId) -> bool {
        let dropped = self.dropped.remove(&id);
        self.active -= usize::from(dropped.as_ref().is_some_and(Dropped::is_active));
        dropped.is_some()
    }

    pub fn contains(&self, id: PartitionId) -> bool {
        self.dropped.contains_key(&id)
    }

    pub fn count(&self) -> u64 {
        self.dropped.len() as u64
    }

    pub fn partitions(&self) -> Vec<PartitionId> {
        self.dropped.keys().copied().collect()
    }

    /// The tombstones that the checkpoint log must hold.
    pub fn tombstones(&self) -> impl Iterator<Item = (PartitionId, Entry)> + '_ {
        self.dropped
            .iter()
            .map(|(id, it)| (*id, Entry::Tombstone(it.tombstone())))
    }

    /// Whether block `seq` was written before this partition was dropped.
    pub fn is_dropped_after(&self, id: PartitionId, seq: u64) -> bool {
        self.dropped.get(&id).is_some_and(|it| seq < it.since)
    }

    pub(super) fn drop_frame(&self, partition: PartitionId) -> Option<Bytes> {
        let fact = JournalRecord::Drop(self.dropped.get(&partition)?.tombstone().dir);
        Some(
            Frame {
                partition,
                generation: 0,
                fact,
            }
            .encode(),
        )
    }

    /// Whether the partition's `Drop` frame is durable.
    pub fn is_durable(&self, id: PartitionId) -> bool {
        self.dropped.get(&id).is_some_and(|it| it.durable)
    }

    /// Records that recovery found no `Drop` frame after this partition's frames. Returns false if it has no tombstone.
    pub fn needs_frame(&mut self, id: PartitionId) -> bool {
        self.dropped
            .get_mut(&id)
            .map(|it| it.durable = false)
            .is_some()
    }

    /// Records that the `Drop` frame is durable. Returns false if there is no directory to remove.
    pub(super) fn frame_durable(&mut self, id: PartitionId) -> bool {
        let Some(dropped) = self.dropped.get_mut(&id).filter(|it| it.dir.is_some()) else {
            return false;
        };
        dropped.durable = true;
        self.begin(id);
        true
    }

    /// Schedules the removal of the partition's directory, unless it has none or that has begun.
    pub fn begin(&mut self, id: PartitionId) {
        if self
            .dropped
            .get(&id)
            .is_some_and(|it| it.dir.is_some() && it.step == Step::Waiting)
        {
            self.waiting.set(Instant(0), id);
        }
    }

    /// Postpones a scheduled removal until the `Drop` frame is durable.
    pub fn await_frame(&mut self, id: PartitionId) {
        self.waiting.cancel(Instant(0), id);
    }

    pub fn host_again_later(&mut self, id: PartitionId) {
        self.returning.insert(id);
    }

    /// Takes the partitions that can be hosted again now.
    pub fn take_returning(&mut self) -> Vec<PartitionId> {
        if self.returning.is_empty() {
            return Vec::new();
        }
        let free = Vec::from_iter(
            self.returning
                .iter()
                .copied()
                .filter(|it| !self.contains(*it)),
        );
        free.iter().for_each(|it| _ = self.returning.remove(it));
        free
    }

    /// Takes the waiting removals, for another shard. A removal in progress follows if it fails.
    pub fn hand_over(&mut self) -> Vec<(PartitionId, Path)> {
        let mut handed = Vec::new();
        for id in self.waiting.take() {
            let dropped = self.dropped.get_mut(&id);
            if let Some(dropped) = dropped.filter(|it| it.durable && it.step == Step::Waiting) {
                dropped.step = Step::HandedOver;
                handed.extend(dropped.dir.clone().map(|dir| (id, dir)));
            }
        }
        handed
    }

    pub fn is_handed_over(&self, id: PartitionId) -> bool {
        self.is_at(id, Step::HandedOver)
    }

    fn is_at(&self, id: PartitionId, step: Step) -> bool {
        self.dropped.get(&id).is_some_and(|it| it.step == step)
    }

    /// When the next removal is due, if a slot is free.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.waiting.next().filter(|_| self.active < ACTIVE_MAX)
    }

    /// Starts the removals that are due, as far as slots are free. A directory that is still in use has to wait.
    pub(super) fn start_due(
        &mut self,
        turn: &mut Turn,
        ops: &mut DiskOps,
        is_cleaning: impl Fn(PartitionId) -> bool,
    ) {
        while self.active < ACTIVE_MAX {
            let Some(id) = self.waiting.pop_due(turn.now.mono) else {
                return;
            };
            if !self.is_at(id, Step::Waiting) {
                continue;
            }
            // The same partition may be hosted again, in the same directory.
            if ops.may_write_to(id) || ops.is_maintaining(id) || is_cleaning(id) {
                self.postpone(turn, id);
            } else {
                self.active += 1;
                self.list(turn, ops, id);
            }
        }
    }

    fn postpone(&mut self, turn: &Turn, id: PartitionId) {
        self.waiting.set(turn.after_ms(RETRY_AFTER_MS), id);
    }

    fn list(&mut self, turn: &mut Turn, ops: &mut DiskOps, id: PartitionId) {
        if let Some(dropped) = self.dropped.get_mut(&id) {
            dropped.step = Step::Listing;
            let dir = dropped.dir.clone().unwrap_or_else(|| TOPICS.into());
            ops.submit(
                turn,
                DiskRequest::List { dir },
                DiskTask::RemoveDirectory(id),
            );
        }
    }

    /// An operation of a removal has completed.
    pub(super) fn step(
        &mut self,
        turn: &mut Turn,
        ops: &mut DiskOps,
        id: PartitionId,
        result: DiskResult,
    ) {
        let Some(Dropped {
            dir: Some(dir),
            step,
            ..
        }) = self.dropped.get_mut(&id)
        else {
            return;
        };
        let task = || DiskTask::RemoveDirectory(id);
        match (&mut *step, result) {
            (Step::Listing, Ok(DiskDone::Listing(files))) if files.is_empty() => {
                *step = Step::Removing;
                ops.submit(turn, DiskRequest::RemoveDir { dir: dir.clone() }, task());
            }
            (Step::Listing, Ok(DiskDone::Listing(files))) => {
                let left = files.len().min(UNLINKS_MAX);
                *step = Step::Unlinking {
                    left,
                    failed: false,
                };
                for (name, _) in files.into_iter().take(UNLINKS_MAX) {
                    let file = format!("{dir}/{name}").into();
                    ops.submit(turn, DiskRequest::Unlink { file }, task());
                }
            }
            (Step::Unlinking { left, failed }, result) => {
                *left -= 1;
                *failed |= result.is_err();
                match (*left, *failed) {
                    (0, true) => self.failed(turn, id),
                    // Another listing finds the files beyond the limit, and any that came since.
                    (0, false) => self.list(turn, ops, id),
                    _ => {}
                }
            }
            (Step::Removing, Ok(_)) => {
                *step = Step::Removed;
                self.active -= 1;
                self.removed.push(id);
            }
            (Step::Listing | Step::Removing, _) => self.failed(turn, id),
            (Step::Waiting | Step::HandedOver | Step::Removed, _) => {}
        }
    }

    fn failed(&mut self, turn: &mut Turn, id: PartitionId) {
        if !planted!(turn, FailedRemovalKeepsSlot) {
            self.active -= 1;
        }
        self.retry_later(turn, id);
    }

    fn retry_later(&mut self, turn: &mut Turn, id: PartitionId) {
        if let Some(dropped) = self.dropped.get_mut(&id) {
            dropped.step = Step::Waiting;
            if !std::mem::replace(&mut dropped.reported, true) {
                let dir = dropped.tombstone().dir;
                turn.note(ShardEvent::CannotRemove { dir });
            }
        }
        self.postpone(turn, id);
    }

    pub(super) fn take_removed(&mut self) -> Vec<PartitionId> {
        std::mem::take(&mut self.removed)
    }

    /// Makes the removals so far durable, with one sync of the parent directory.
    pub(super) fn sync_removed(&mut self, turn: &mut Turn, ops: &mut DiskOps) {
        if !self.syncing && !self.removed.is_empty() {
            self.syncing = true;
            let request = DiskRequest::SyncDir { dir: TOPICS.into() };
            ops.submit(turn, request, DiskTask::SyncRemoved(self.take_removed()));
        }
    }

    /// That sync has completed. Returns the partitions whose tombstones may go.
    pub(super) fn synced(
        &mut self,
        turn: &mut Turn,
        removed: Vec<PartitionId>,
        result: DiskResult,
    ) -> Vec<PartitionId> {
        self.syncing = false;
        let mut finished = Vec::new();
        for id in removed {
            match (&result, self.dropped.get_mut(&id)) {
                (Ok(_), Some(dropped)) if dropped.durable => finished.push(id),
                // The removal runs once more when the frame is durable.
                (Ok(_), Some(dropped)) => dropped.step = Step::Waiting,
                (Ok(_), None) => {}
                (Err(_), _) => self.retry_later(turn, id),
            }
        }
        finished
    }

    /// Panics if the count of active removals is wrong.
    pub fn check(&self) {
        let active = self.dropped.values().filter(|it| it.is_active()).count();
        assert_eq!(active, self.active, "removals are miscounted");
    }
}
