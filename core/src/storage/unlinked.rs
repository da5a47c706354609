//! Files of segments that retention dropped or compaction replaced, or that a write-behind began and did not end: unlinked
//! until they are durably gone.
//!
//! A manifest names them until then, so that a start after a crash, or after a clean stop, goes on.
//! A name that retention dropped never comes again, as the log start has passed its offset. One that a
//! write-behind began may: then it is not named any more, and as the disk keeps the order of what is
//! asked of one file, an unlink under way comes before what is written to it anew.

use std::collections::{BTreeMap, BTreeSet};

use crate::ids::PartitionId;
use crate::log::SegmentName;
use crate::time::Instant;
use crate::timers::Timers;

/// Partitions whose files are being unlinked at a time.
pub const ACTIVE_MAX: usize = 8;
/// A partition whose files are being unlinked.
#[derive(Clone, Debug)]
pub struct Row {
    pub(super) names: Vec<SegmentName>,
    /// Operations still out.
    pub(super) left: usize,
    pub(super) failed: bool,
    /// The folder's entries are being made durable.
    pub(super) syncing: bool,
}

/// All of them, and those to come.
#[derive(Clone, Debug, Default)]
pub struct Unlinking {
    pub(super) waiting: Timers<PartitionId>,
    pub(super) active: BTreeMap<PartitionId, Row>,
    /// Some of its files could not be removed, which an operator was told. The next try begins behind this one: a
    /// file that never goes must not keep the others.
    pub(super) failing: BTreeMap<PartitionId, SegmentName>,
}

impl Unlinking {
    /// Rows, for reports.
    pub(super) fn len(&self) -> usize {
        self.waiting.len() + self.active.len()
    }

    /// When the next try is due.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let room = self.active.len() < ACTIVE_MAX;
        self.waiting.next().filter(|_| room)
    }

    /// These may go from now on, maybe once more: a write-behind that failed had begun them anew since an
    /// unlink of theirs was asked for, so that its end says nothing of them.
    pub(super) fn go_again(&mut self, id: PartitionId, names: &BTreeSet<SegmentName>) {
        if let Some(row) = self.active.get_mut(&id) {
            row.names.retain(|name| !names.contains(name));
        }
    }
}
