//! Caches the batch index pages of one log that were used last.

use std::collections::VecDeque;

use super::{holds, OffsetRange};
use crate::log::format::batch_index::BatchEntry;
use crate::time::Instant;

/// Pages that one log keeps: so many readers can stand at different places without taking each other's.
const PAGES_KEPT: usize = 16;

/// The rows of one log that are in memory: of each page all, its first ones, or those behind a damaged one. Those
/// that came last are at the back.
#[derive(Clone, Debug, Default)]
pub struct IndexCache {
    pages: VecDeque<Vec<BatchEntry>>,
    read_at: Instant,
}

impl IndexCache {
    /// Adjacent rows of one page that hold these offsets, if they are here.
    pub fn of(&self, wanted: OffsetRange) -> Option<&[BatchEntry]> {
        let holding = self.pages().filter(|entries| holds(entries, wanted));
        holding.max_by_key(|entries| entries.last().map(|entry| entry.next))
    }

    /// Take those of the page that begins at this offset out.
    pub fn take(&mut self, base: i64) -> Vec<BatchEntry> {
        let at = self
            .pages
            .iter()
            .position(|entries| entries[0].base == base);
        at.and_then(|at| self.pages.remove(at)).unwrap_or_default()
    }

    /// Keep the rows of a page, unless more of them are here.
    pub fn keep(&mut self, mut entries: Vec<BatchEntry>) {
        // They are counted by their number.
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

    /// Forget the pages that begin below this offset.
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
