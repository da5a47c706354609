//! Caches the batch index pages of one log that were used last.

use std::collections::VecDeque;

use super::OffsetRange;
use crate::format::batch_index::BatchEntry;
use crate::format::segment::holds;
use crate::time::Instant;

/// The pages that one log caches, so that this many readers at different offsets do not evict each other's.
const PAGES_KEPT: usize = 16;

/// Each cached page is complete, or has its first entries, or those after a damaged one. The newest page is at the
/// back.
#[derive(Clone, Debug, Default)]
pub struct IndexCache {
    pages: VecDeque<Vec<BatchEntry>>,
    read_at: Instant,
}

impl IndexCache {
    /// Adjacent entries of one page that cover these offsets, if they are cached.
    pub fn of(&self, wanted: OffsetRange) -> Option<&[BatchEntry]> {
        let holding = self.pages().filter(|entries| holds(entries, wanted));
        holding.max_by_key(|entries| entries.last().map(|entry| entry.next))
    }

    /// Removes and returns the entries that begin at this offset.
    pub fn take(&mut self, base: i64) -> Vec<BatchEntry> {
        let at = self
            .pages
            .iter()
            .position(|entries| entries[0].base == base);
        at.and_then(|at| self.pages.remove(at)).unwrap_or_default()
    }

    /// Caches the entries of a page, unless more of them are cached already.
    pub fn keep(&mut self, mut entries: Vec<BatchEntry>) {
        // The cache is bounded by the number of entries, so it must hold no spare capacity.
        entries.shrink_to_fit();
        let Some(before) = entries.first().map(|entry| self.take(entry.base)) else {
            return;
        };
        if self.pages.len() == PAGES_KEPT {
            self.pages.pop_front();
        }
        self.pages
            .push_back(std::cmp::max_by_key(before, entries, Vec::len));
    }

    /// Evicts the pages that begin below this offset.
    pub fn forget_below(&mut self, offset: i64) {
        self.pages.retain(|entries| entries[0].base >= offset);
    }

    pub fn clear(&mut self) {
        self.pages = VecDeque::new();
    }

    /// Keeps entries that were just read from the disk.
    pub fn keep_read(&mut self, entries: Vec<BatchEntry>, now: Instant) {
        self.keep(entries);
        self.read_at = now;
    }

    pub fn read_at(&self) -> Instant {
        self.read_at
    }

    pub fn pages(&self) -> impl Iterator<Item = &[BatchEntry]> {
        self.pages.iter().map(Vec::as_slice)
    }
}
