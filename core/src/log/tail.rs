//! The tail of a log: the batches that are in the journal and in memory, and that no segment lists yet.

use std::collections::VecDeque;
use std::ops::{Deref, RangeBounds};

use bytes::Bytes;

use crate::batch::{
    ABORTING_MARKER_LEN, ATTRIBUTE_CONTROL, AbortedRange, BatchHeader, attributes_of,
    parse_bare_header,
};
use crate::format::batch_index::BatchEntry;

/// A batch that the journal holds, whole or as an extent, and that no segment lists yet.
#[derive(Clone, Debug, PartialEq)]
pub struct TailBatch {
    /// Its batch index entry. `position` is set when the batch is written to a segment.
    pub row: BatchEntry,

    /// The journal block that holds it, or 0 while it is only staged.
    pub seq: u64,
    /// The patched header and the untouched records. The records are absent if [`Log::is_cold`](super::Log::is_cold),
    /// unless the batch is a marker.
    pub pieces: [Bytes; 2],
}

impl TailBatch {
    /// Its header, if an idempotent producer sent it.
    pub(super) fn producer_header(&self) -> Option<BatchHeader> {
        parse_bare_header(&self.pieces[0])
            .ok()
            .filter(BatchHeader::has_producer)
    }

    pub(super) fn is_marker(&self) -> bool {
        attributes_of(&self.pieces[0]) & ATTRIBUTE_CONTROL != 0
    }

    /// The range that this batch aborts, if it is an abort marker.
    pub(super) fn aborted(&self) -> Option<AbortedRange> {
        if self.row.size as usize != ABORTING_MARKER_LEN {
            return None;
        }
        AbortedRange::of(&self.producer_header()?, &self.pieces[1])
    }
}

/// The leader had appended the batches below `end` by the wall time `at_ms`.
#[derive(Clone, Copy, Debug)]
struct Backdated {
    end: i64,
    at_ms: i64,
}

/// The batches, oldest first. It dereferences to them for reading.
#[derive(Clone, Debug, Default)]
pub(super) struct Tail {
    batches: VecDeque<TailBatch>,
    bytes: u64,
    /// In ascending order of offsets. See `append_times.rs`.
    backdated: Vec<Backdated>,
}

impl Deref for Tail {
    type Target = VecDeque<TailBatch>;

    fn deref(&self) -> &VecDeque<TailBatch> {
        &self.batches
    }
}

impl Tail {
    /// The total size of the batches.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The number of batches that end at or before `offset`.
    pub fn count_up_to(&self, offset: i64) -> usize {
        self.count_while(|it| it.row.next <= offset)
    }

    /// The number of batches for which `is_earlier` holds. They must precede all others.
    pub fn count_while(&self, is_earlier: impl Fn(&TailBatch) -> bool + Copy) -> usize {
        // Most offsets are at the end, where a binary search would visit batches that have left the CPU's cache.
        match self.batches.iter().rev().take(3).position(is_earlier) {
            Some(later) => self.batches.len() - later,
            None => self.batches.partition_point(is_earlier),
        }
    }

    pub fn push(&mut self, batch: TailBatch) {
        self.bytes += u64::from(batch.row.size);
        self.batches.push_back(batch);
    }

    /// For recording where batches are stored. The caller must not change their offsets or sizes.
    pub fn range_mut(
        &mut self,
        range: impl RangeBounds<usize>,
    ) -> impl DoubleEndedIterator<Item = &mut TailBatch> {
        self.batches.range_mut(range)
    }

    /// Removes the batches that end after `offset`. Returns the base offset of the first one removed.
    pub fn truncate(&mut self, offset: i64) -> Option<i64> {
        let kept = self.count_up_to(offset);
        let end = self.batches.get(kept).map(|it| it.row.base);
        self.remove(kept..);
        end
    }

    /// Removes the `count` oldest batches.
    pub fn remove_front(&mut self, count: usize) {
        self.remove(..count);
        if self.batches.is_empty() {
            // An idle log keeps no buffer.
            self.batches = VecDeque::new();
        }
    }

    fn remove(&mut self, range: impl RangeBounds<usize>) {
        let removed = self.batches.drain(range);
        self.bytes -= removed.map(|it| u64::from(it.row.size)).sum::<u64>();
        let start = self.batches.front().map_or(0, |it| it.row.base);
        let end = self.batches.back().map_or(0, |it| it.row.next);
        self.backdated.retain(|it| start < it.end && it.end <= end);
    }

    /// Records that the leader had appended the batches below `end` by this wall time.
    pub fn backdate(&mut self, end: i64, at_ms: i64) {
        self.backdated.pop_if(|it| it.at_ms == at_ms);
        self.backdated.push(Backdated { end, at_ms });
    }

    pub fn is_backdated(&self) -> bool {
        !self.backdated.is_empty()
    }

    /// When this batch was appended, given that its journal block was written at `written_ms`.
    pub fn appended_ms(&self, batch: &TailBatch, written_ms: i64) -> i64 {
        let at = self
            .backdated
            .partition_point(|it| it.end <= batch.row.base);
        self.backdated
            .get(at)
            .map_or(written_ms, |it| it.at_ms.min(written_ms))
    }
}
