//! Finds the aborted transactions that overlap a range of offsets, for read_committed fetches and for compaction.
//!
//! The number of aborted transactions has no bound, so memory holds only those of the tail. The others are entries of
//! the batch index, and each segment knows which of its index pages a range needs.

use crate::batch::{AbortedRange, BatchHeader};
use crate::log::{ColdRead, Log, OffsetRange};

/// A search in progress. Its result is valid unless a segment was swapped or the log start has passed the range.
#[derive(Clone, Debug)]
pub struct AbortSearch {
    /// The markers below this offset have been searched, or lie before the range.
    next: i64,
    /// The end of the range.
    to: i64,
    /// Once the search is complete, they are sorted by producer id and offset.
    found: Vec<AbortedRange>,
}

impl AbortSearch {
    /// A search for the transactions that overlap this range, and whose abort marker is in the log.
    pub fn new(range: OffsetRange) -> AbortSearch {
        AbortSearch {
            next: range.from,
            to: range.to,
            found: Vec::new(),
        }
    }

    /// Searches as far as memory allows. Returns the index page to load before the next call, or `None` once the search
    /// is complete. Each loaded page is used at once, so a search advances even if the cache keeps nothing.
    pub fn advance(&mut self, log: &Log) -> Option<ColdRead> {
        let to = self.to;
        let segments = log.synced_segments_from(self.next);
        let segments = segments.filter(|_| !planted!(log, AbortsFromTailOnly));
        for page in segments.flat_map(|it| it.pages_aborting_below(to)) {
            self.next = self.next.max(page.from.base);
            while self.next < page.to.base {
                let wanted = OffsetRange::at(self.next);
                let Some((aborted, end)) = log.index_cache.aborted(wanted) else {
                    return Some(log.index_read(page, wanted));
                };
                self.take(aborted.iter());
                self.next = end;
            }
        }
        self.take(log.transactions.aborted_from(self.next));
        self.next = i64::MAX;
        self.found
            .sort_unstable_by_key(|it| (it.producer_id, it.marker_offset));
        None
    }

    fn take<'a>(&mut self, aborted: impl Iterator<Item = &'a AbortedRange>) {
        let overlaps =
            |it: &&AbortedRange| it.marker_offset >= self.next && it.first_offset < self.to;
        self.found.extend(aborted.filter(overlaps));
    }

    /// The transactions that a complete search has found, in the order of their markers.
    pub(crate) fn into_found(mut self) -> Vec<AbortedRange> {
        self.found.sort_unstable_by_key(|it| it.marker_offset);
        self.found
    }

    /// The aborted transaction that a batch of the range belongs to. The search must be complete.
    pub fn range_of(&self, header: &BatchHeader) -> Option<AbortedRange> {
        let batch = (header.producer_id, header.base_offset);
        let is_before = |it: &AbortedRange| (it.producer_id, it.marker_offset) < batch;
        let next = self.found.get(self.found.partition_point(is_before));
        next.filter(|it| it.covers(header)).copied()
    }
}
