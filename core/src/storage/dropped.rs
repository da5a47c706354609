//! Partitions that are gone from this journal, until nothing is left of them.
//!
//! A frame says so, which needs no room on a full disk, and a tombstone in the checkpoint log, which frees the ring.
//! The folder is removed without waiting for either: committed metadata says the same to every start, and on a full disk
//! the ring may have no page left until then. The tombstone stays until frame and removal are durable: a crash, or a
//! clean stop, in between leaves it to the next start.
//! A folder bears its topic's id, so no later partition uses it. A replica that is reassigned away may come back: its folder
//! goes only once the frame is durable, and it is hosted again only once the folder is gone.
//! They count as partitions of the broker until then: new ones are refused where there are too many.

use std::collections::{BTreeMap, BTreeSet};

use crate::disk::Path;
use crate::ids::PartitionId;
use crate::log::format::checkpoint::{Entry, Tombstone};
use crate::time::Instant;
use crate::timers::Timers;

/// Folders being removed at a time.
pub const ACTIVE_MAX: usize = 8;
/// How far the removal of a folder is.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// It has not begun, or begins again.
    Waiting,
    /// It is being given to another shard.
    SentOff,
    /// Looking for what is in it.
    Listing,
    /// So many files are being unlinked; one of them may have failed.
    Unlinking { left: usize, failed: bool },
    /// It is empty and goes.
    Removing,
    /// It is gone; that is to be made durable.
    Removed,
}

/// A partition that is gone.
#[derive(Clone, Debug)]
pub struct Dropped {
    /// Folder to be removed; `None` if the partition moved, with its files.
    pub(super) dir: Option<Path>,
    /// See [`Tombstone::since`].
    pub(super) since: u64,
    /// The frame that says so is durable.
    pub(super) durable: bool,

    pub(super) step: Step,
    /// An operator knows that the folder cannot be removed.
    pub(super) told: bool,
}

impl Dropped {
    pub(super) fn tombstone(&self) -> Tombstone {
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

/// All of them.
#[derive(Clone, Debug, Default)]
pub struct Dropping {
    pub(super) rows: BTreeMap<PartitionId, Dropped>,
    /// Folders whose removal may begin, and from when on.
    pub(super) waiting: Timers<PartitionId>,
    pub(super) active: usize,
    pub(super) removed: Vec<PartitionId>,
    pub(super) syncing: bool,
    /// Those that are to be hosted again.
    pub(super) returning: BTreeSet<PartitionId>,
}

impl Dropping {
    /// The partition is gone; the frame that says so is `durable`, or is to be.
    pub(super) fn insert(
        &mut self,
        id: PartitionId,
        Tombstone { since, dir }: Tombstone,
        durable: bool,
    ) {
        self.cancel(id);
        let dir = (!dir.is_empty()).then(|| dir.into());
        self.rows.insert(
            id,
            Dropped {
                dir,
                since,
                durable,
                step: Step::Waiting,
                told: false,
            },
        );
    }

    /// Its folder is removed next, if it has one and that is not under way.
    pub(super) fn begin(&mut self, id: PartitionId) {
        if self
            .rows
            .get(&id)
            .is_some_and(|row| row.dir.is_some() && row.step == Step::Waiting)
        {
            self.waiting.set(Instant(0), id);
        }
    }

    /// Its folder stays until the frame is durable, after all.
    pub(super) fn await_frame(&mut self, id: PartitionId) {
        self.waiting.cancel(Instant(0), id);
    }

    /// Those that are to be hosted again, and of which nothing is left.
    pub(super) fn take_returning(&mut self) -> Vec<PartitionId> {
        let free = Vec::from_iter(
            self.returning
                .iter()
                .copied()
                .filter(|it| !self.rows.contains_key(it)),
        );
        free.iter().for_each(|it| _ = self.returning.remove(it));
        free
    }

    /// Nothing more is done about it. True if there was something.
    pub(super) fn cancel(&mut self, id: PartitionId) -> bool {
        let row = self.rows.remove(&id);
        self.active -= usize::from(row.as_ref().is_some_and(Dropped::is_active));
        row.is_some()
    }

    /// What the checkpoint log must say of them.
    pub(super) fn tombstones(&self) -> impl Iterator<Item = (PartitionId, Entry)> + '_ {
        self.rows
            .iter()
            .map(|(id, row)| (*id, Entry::Tombstone(row.tombstone())))
    }

    /// Panics if a folder that is not being removed counts as one that is.
    pub(super) fn check(&self) {
        let active = self.rows.values().filter(|row| row.is_active()).count();
        assert_eq!(active, self.active, "removals are miscounted");
    }

    /// No folder is left to be removed.
    pub(super) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Partitions of which something is left.
    pub(super) fn count(&self) -> u64 {
        self.rows.len() as u64
    }

    /// Folders that another shard is to remove; those being worked on follow if that fails.
    pub(super) fn send_off(&mut self) -> Vec<(PartitionId, Path)> {
        let mut sent = Vec::new();
        for id in self.waiting.take() {
            if let Some(row) = self
                .rows
                .get_mut(&id)
                .filter(|row| row.durable && row.step == Step::Waiting)
            {
                row.step = Step::SentOff;
                sent.extend(row.dir.clone().map(|dir| (id, dir)));
            }
        }
        sent
    }

    /// This journal durably says that the folder is to be removed.
    pub(super) fn is_durable(&self, id: PartitionId) -> bool {
        self.rows.get(&id).is_some_and(|row| row.durable)
    }

    /// Another shard was asked to remove the folder.
    pub(super) fn is_sent_off(&self, id: PartitionId) -> bool {
        self.rows
            .get(&id)
            .is_some_and(|row| row.step == Step::SentOff)
    }

    /// When a removal is to be tried again.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let room = self.active < ACTIVE_MAX;
        self.waiting.next().filter(|_| room)
    }
}
