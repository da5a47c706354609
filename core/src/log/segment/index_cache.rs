//! Caches the batch index pages of one log that were used last.

use std::collections::VecDeque;

use super::OffsetRange;
use crate::batch::AbortedRange;
use crate::format::batch_index::BatchEntry;
use crate::format::segment::holds;
use crate::time::Instant;

/// The pages that one log caches, so that this many readers at different offsets do not evict each other's.
const PAGES_KEPT: usize = 16;

/// Adjacent entries of one page, and the aborted ranges among them.
#[derive(Clone, Debug, Default)]
pub struct CachedPage {
    pub entries: Vec<BatchEntry>,
    pub aborted: Vec<AbortedRange>,
}

/// Each cached page is complete, or has its first entries, or those after a damaged one. The newest page is at the
/// back.
#[derive(Clone, Debug, Default)]
pub struct IndexCache {
    pages: VecDeque<CachedPage>,
    read_at: Instant,
}

impl IndexCache {
    /// Adjacent entries of one page that cover these offsets, if they are cached.
    pub fn of(&self, wanted: OffsetRange) -> Option<&[BatchEntry]> {
        Some(&self.page_of(wanted)?.entries)
    }

    /// The aborted ranges among those entries, and the offset at which the entries end.
    pub fn aborted(&self, wanted: OffsetRange) -> Option<(&[AbortedRange], i64)> {
        let page = self.page_of(wanted)?;
        Some((&page.aborted, page.entries.last()?.next))
    }

    fn page_of(&self, wanted: OffsetRange) -> Option<&CachedPage> {
        let holding = self.pages.iter().filter(|it| holds(&it.entries, wanted));
        holding.max_by_key(|it| it.entries.last().map(|entry| entry.next))
    }

    /// Removes and returns the entries that begin at this offset.
    pub fn take(&mut self, base: i64) -> CachedPage {
        let at = self.pages.iter().position(|it| it.entries[0].base == base);
        at.and_then(|at| self.pages.remove(at)).unwrap_or_default()
    }

    /// Caches the entries of a page, unless more of them are cached already.
    pub fn keep(&mut self, mut page: CachedPage) {
        // The cache is bounded by the number of entries, so it must hold no spare capacity.
        page.entries.shrink_to_fit();
        page.aborted.shrink_to_fit();
        let Some(before) = page.entries.first().map(|entry| self.take(entry.base)) else {
            return;
        };
        if self.pages.len() == PAGES_KEPT {
            self.pages.pop_front();
        }
        self.pages
            .push_back(std::cmp::max_by_key(before, page, |it| it.entries.len()));
    }

    /// Evicts the pages that begin below this offset.
    pub fn forget_below(&mut self, offset: i64) {
        self.pages.retain(|it| it.entries[0].base >= offset);
    }

    pub fn clear(&mut self) {
        self.pages = VecDeque::new();
    }

    /// Keeps entries that were just read from the disk.
    pub fn keep_read(&mut self, page: CachedPage, now: Instant) {
        self.keep(page);
        self.read_at = now;
    }

    pub fn read_at(&self) -> Instant {
        self.read_at
    }

    pub fn pages(&self) -> impl Iterator<Item = &[BatchEntry]> {
        self.pages.iter().map(|it| &it.entries[..])
    }
}
