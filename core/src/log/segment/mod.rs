//! A segment, and the sparse index over its rows.
//!
//! The side file has a row for every batch. Memory has one [`PageStart`] of 32 bytes for each page of rows
//! ([`crate::limits::Limits::rows_per_page`]), and the rows of a few pages that were used last.

mod damage;
mod dropped;
mod index_cache;
mod orphans;
mod verify;
mod write_behind;
mod write_through;
mod writer;

pub(super) use damage::Damage;
pub(super) use dropped::DroppedSegments;
pub(super) use index_cache::IndexCache;
pub use orphans::{OrphanScanStep, SET_ASIDE};
pub use verify::{SegmentVerifier, Verified};
pub use writer::Job;
pub(super) use writer::SegmentWriter;

use super::format::batch_index::BatchEntry;
use super::format::frame::OFFSET_MAX;
use crate::batch::HEAD_LEN;
use crate::schema;

schema! {
    /// A segment file and what is known of it, in memory as in a checkpoint.
    pub struct Segment {
        /// Base offset: the file's name.
        base: i64;
        /// Offset after the last batch written to it.
        end: i64;
        /// Bytes written to it.
        size: u64;
        /// Rows in its side file.
        row_count: u64;
        /// Largest timestamp, ms.
        max_timestamp: i64 = -1;
        /// Wall time when its first batch was appended, ms.
        begun_ms: i64;
        /// Wall time when its last batch was appended, ms. With `begun_ms` it bounds what a producer's
        /// clock can do to retention (KIP-937).
        last_ms: i64;
        /// Where each page of its rows begins.
        index: Vec<PageStart>;
        /// See [`SegmentName::cleaning`].
        cleaning: u32, since(2);
        /// When the first of its tombstones may go, ms since 1970; -1 if compaction has given none a horizon.
        horizon_ms: i64 = -1, since(2);
    }

    /// What the files of a segment are named by: `BASE.log` and `BASE.seal`, or `BASE.CLEANING.log` and so on.
    #[derive(Copy, PartialOrd, Ord)]
    pub struct SegmentName {
        /// Base offset.
        base: i64;
        /// 0 as it was appended. What compaction writes has a number that no segment of its log has had.
        cleaning: u32;
    }

    /// Adjacent offsets.
    #[derive(Copy)]
    pub struct OffsetRange {
        /// The first.
        from: i64;
        /// The one after the last.
        to: i64;
    }

    /// The beginning of a page of rows.
    #[derive(Copy)]
    pub struct PageStart {
        /// Offset.
        base: i64;
        /// Byte of the segment file.
        position: u64;
        /// Number of the row in the side file.
        row: u64;
        /// Largest timestamp of the page, ms.
        max_timestamp: i64;
    }
}

impl SegmentName {
    /// Of the segment that is appended to from this offset on.
    pub fn at(base: i64) -> SegmentName {
        SegmentName { base, cleaning: 0 }
    }

    /// Of a segment's file, or its side file. No log has an offset beyond [`OFFSET_MAX`].
    pub fn of_file(file: &str) -> Option<SegmentName> {
        let stem = file.strip_suffix(".log").or(file.strip_suffix(".seal"))?;
        let (base, cleaning) = stem.split_once('.').unwrap_or((stem, "0"));
        let name = SegmentName {
            base: base.parse().ok()?,
            cleaning: cleaning.parse().ok()?,
        };
        ((0..=OFFSET_MAX).contains(&name.base) && name.to_string() == stem).then_some(name)
    }
}

impl std::fmt::Display for SegmentName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.cleaning {
            0 => write!(f, "{:020}", self.base),
            cleaning => write!(f, "{:020}.{cleaning}", self.base),
        }
    }
}

impl OffsetRange {
    /// This offset alone.
    pub fn at(offset: i64) -> OffsetRange {
        OffsetRange {
            from: offset,
            to: offset + 1,
        }
    }
}

/// Rows that are read together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Page {
    /// Their segment.
    pub segment: SegmentName,
    /// Where they begin.
    pub from: PageStart,
    /// Where what follows them begins.
    pub to: PageStart,
}

impl Page {
    /// How many they are.
    pub fn count(&self) -> u64 {
        self.to.row - self.from.row
    }

    /// The offsets that it holds.
    pub fn range(&self) -> OffsetRange {
        OffsetRange {
            from: self.from.base,
            to: self.to.base,
        }
    }

    /// Of what was read for it, the rows that hold the `wanted` offsets: all, or those before the first damaged one, or
    /// those behind the last. They must lead on from the page's beginning or up to its end. Those of another place do
    /// not: a reader would find nothing where something stands.
    pub(super) fn valid_entries(
        &self,
        read: &[Option<BatchEntry>],
        wanted: OffsetRange,
    ) -> Option<Vec<BatchEntry>> {
        let read = &read[..read.len().min(self.count() as usize)];
        let start = |entry: &BatchEntry| (entry.base, entry.position);
        let end =
            |entry: &BatchEntry| (entry.next, entry.position.saturating_add(entry.size.into()));
        let (from, to) = (self.from, self.to);
        let within = |entry: &BatchEntry| {
            from.base <= entry.base && entry.base < entry.next && entry.next <= to.base
        };
        let ends_well = |entry: &BatchEntry| entry.next < to.base || end(entry).1 == to.position;
        let sound = read.iter().map(|it| it.filter(within).filter(ends_well));
        let mut at = (from.base, from.position);
        let follows = |entry: &BatchEntry| std::mem::replace(&mut at, end(entry)) == start(entry);
        let front: Vec<BatchEntry> = sound
            .clone()
            .map_while(|it| it)
            .take_while(follows)
            .collect();
        if holds(&front, wanted) {
            return Some(front);
        }
        let mut at = (to.base, to.position);
        let precedes = |entry: &BatchEntry| std::mem::replace(&mut at, start(entry)) == end(entry);
        let mut back: Vec<BatchEntry> = sound
            .rev()
            .map_while(|it| it)
            .take_while(precedes)
            .collect();
        back.reverse();
        holds(&back, wanted).then_some(back)
    }
}

/// These adjacent rows hold all of these offsets.
fn holds(entries: &[BatchEntry], wanted: OffsetRange) -> bool {
    let ends = entries.first().zip(entries.last());
    ends.is_some_and(|(first, last)| first.base <= wanted.from && wanted.to <= last.next)
}

impl Segment {
    /// One that begins at this offset and wall time.
    pub fn empty(base: i64, at_ms: i64) -> Segment {
        Segment {
            base,
            end: base,
            begun_ms: at_ms,
            last_ms: at_ms,
            ..Segment::default()
        }
    }

    /// What its files are named by.
    pub fn name(&self) -> SegmentName {
        SegmentName {
            base: self.base,
            cleaning: self.cleaning,
        }
    }

    fn end_entry(&self) -> PageStart {
        PageStart {
            base: self.end,
            position: self.size,
            row: self.row_count,
            max_timestamp: -1,
        }
    }

    /// One more batch, appended at this wall time, is written to its end.
    pub fn add(&mut self, entry: &BatchEntry, at_ms: i64, rows_per_page: u64) {
        if self
            .index
            .last()
            .is_none_or(|it| self.row_count - it.row >= rows_per_page)
        {
            self.index.push(self.end_entry());
        }
        if let Some(page) = self.index.last_mut() {
            page.max_timestamp = page.max_timestamp.max(entry.max_timestamp);
        }
        self.size += u64::from(entry.size);
        self.row_count += 1;
        (self.end, self.last_ms) = (entry.next, at_ms);
        self.max_timestamp = self.max_timestamp.max(entry.max_timestamp);
    }

    fn page(&self, at: usize) -> Page {
        let to = self.index.get(at + 1).copied();
        Page {
            segment: self.name(),
            from: self.index[at],
            to: to.unwrap_or_else(|| self.end_entry()),
        }
    }

    /// Its pages that end after this offset.
    pub fn pages_from(&self, offset: i64) -> impl Iterator<Item = Page> + '_ {
        let first = self
            .index
            .partition_point(|it| it.base <= offset)
            .saturating_sub(1);
        let pages = (first..self.index.len()).map(|at| self.page(at));
        pages.filter(move |page| page.to.base > offset)
    }

    /// A broker can have written it: its pages lead through it, and every row stands for a batch's head at least.
    pub(super) fn is_valid(&self) -> bool {
        let rises = |Page { from, to, .. }| {
            from.base < to.base && from.position < to.position && from.row < to.row
        };
        self.index
            .first()
            .is_some_and(|it| (it.base, it.position, it.row) == (self.base, 0, 0))
            && (0..self.index.len()).map(|at| self.page(at)).all(rises)
            && self.row_count <= self.size / HEAD_LEN as u64
    }
}
