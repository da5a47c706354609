//! Which log of a shard is compacted: one at a time, in the order in which they were found due.

pub(super) mod pass;
pub(super) mod schedule;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::compaction::pass::Pass;
use crate::disk::DiskRequest;
use crate::ids::{PartitionId, WorkId};
use crate::log::SegmentName;
use crate::time::Instant;

/// A pass at work.
#[derive(Clone, Debug)]
pub struct Running {
    pub(super) id: PartitionId,
    /// Completions of another pass are ignored.
    pub(super) number: u64,
    pub(super) pass: Pass,
    /// When the pass began, or last swapped a segment in.
    pub(super) segment_begun: Instant,
    /// A read, a job or a sync is under way.
    pub(super) waits: bool,
    pub(super) work: Option<WorkId>,
    pub(super) writes: usize,
    /// What follows the writes.
    pub(super) sync: Option<DiskRequest>,
}

#[derive(Clone, Debug, Default)]
pub struct Cleaner {
    queue: VecDeque<PartitionId>,
    queued: BTreeSet<PartitionId>,
    pub(super) running: Option<Running>,
    pub(super) passes: u64,
    /// Logs of which the last passes have failed: how many, and when the next may begin.
    pub(super) failing: BTreeMap<PartitionId, (u32, Instant)>,
    /// Segments that were replaced, until the checkpoint log is proved beyond this place.
    pub(super) replaced: VecDeque<((u32, u64), PartitionId, Vec<SegmentName>)>,
}

impl Cleaner {
    /// A pass over this log is due.
    pub fn push(&mut self, id: PartitionId, now: Instant) {
        let pauses = self.failing.get(&id).is_some_and(|(_, until)| now < *until);
        if !pauses && self.queued.insert(id) {
            self.queue.push_back(id);
        }
    }

    pub fn first(&self) -> Option<PartitionId> {
        self.queue.front().copied()
    }

    pub fn pop(&mut self) {
        self.queue.pop_front().map(|id| self.queued.remove(&id));
    }

    /// Rows, for reports.
    pub fn len(&self) -> usize {
        self.queue.len() + self.replaced.len() + usize::from(self.running.is_some())
    }
}
