//! The metadata of a segment, as manifests store it, and the sparse index over its batch index.
//!
//! A segment is two files: the batches in Kafka's format (`.log`), and a batch index with one entry per batch
//! (`.seal`). Memory holds one [`PageStart`] for each page of that index ([`crate::limits::Limits::rows_per_page`]).

use super::batch_index::BatchEntry;
use super::frame::OFFSET_MAX;
use crate::batch::{AbortedRange, HEADER_LEN};
use crate::schema;

schema! {
    /// The metadata of a segment, the same in memory and in a manifest.
    pub struct Segment {
        /// The base offset, which names its files.
        base: i64;
        /// The offset after its last batch.
        end: i64;
        /// The bytes of its batches.
        size: u64;
        /// The number of entries in its batch index.
        row_count: u64;
        /// The largest record timestamp, in ms.
        max_timestamp: i64 = -1;
        /// The wall time at which its first batch was appended, in ms.
        begun_ms: i64;
        /// The wall time at which its last batch was appended, in ms. With `begun_ms` it bounds the effect of a
        /// producer's clock on retention.
        last_ms: i64;
        /// The start of each page of its batch index.
        index: Vec<PageStart>;
        /// See [`SegmentName::cleaning`].
        cleaning: u32, since(2);
        /// The earliest delete horizon of its tombstones, in ms since 1970, or -1.
        horizon_ms: i64 = -1, since(2);
        /// The pages of its batch index that hold aborted ranges, in order.
        abort_pages: Vec<AbortPage>, since(3);
    }

    /// A page of the batch index that holds aborted ranges.
    #[derive(Copy)]
    pub struct AbortPage {
        /// The first offset of the page.
        base: i64;
        /// The lowest first offset of those ranges. A reader that stops before it does not need the page.
        first_offset: i64;
    }

    /// The name of a segment's files: `BASE.log` and `BASE.seal`, or `BASE.CLEANING.log` and `BASE.CLEANING.seal`.
    #[derive(Copy, PartialOrd, Ord)]
    pub struct SegmentName {
        /// Base offset.
        base: i64;
        /// 0 for an appended segment. A rewritten one has a number that no segment of its log has had.
        cleaning: u32;
    }

    /// A range of offsets.
    #[derive(Copy)]
    pub struct OffsetRange {
        /// The first offset.
        from: i64;
        /// The offset after the last.
        to: i64;
    }

    /// Where a page of the batch index begins.
    #[derive(Copy)]
    pub struct PageStart {
        /// The first offset.
        base: i64;
        /// The byte in the segment file.
        position: u64;
        /// The number of the entry in the batch index.
        row: u64;
        /// The largest record timestamp of the page, in ms.
        max_timestamp: i64;
    }
}

impl SegmentName {
    /// The name of the appended segment that begins at this offset.
    pub fn at(base: i64) -> SegmentName {
        SegmentName { base, cleaning: 0 }
    }

    /// Parses the name of a segment file or an index file. No log has an offset beyond [`OFFSET_MAX`].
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
    /// The range of this one offset.
    pub fn at(offset: i64) -> OffsetRange {
        OffsetRange {
            from: offset,
            to: offset + 1,
        }
    }
}

/// A page of a batch index: the entries that are read together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Page {
    /// Its segment.
    pub segment: SegmentName,
    /// Where it begins.
    pub from: PageStart,
    /// Where it ends.
    pub to: PageStart,
}

impl Page {
    /// The number of its entries.
    pub fn count(&self) -> u64 {
        self.to.row - self.from.row
    }

    /// The offsets that it covers.
    pub fn range(&self) -> OffsetRange {
        OffsetRange {
            from: self.from.base,
            to: self.to.base,
        }
    }

    /// Picks the entries that cover `wanted` from what was read for this page: all, those before the first damaged one,
    /// or those after the last. They must continue from the page's start or lead up to its end. This rejects a
    /// misplaced page, in which a reader would miss records.
    pub(crate) fn valid_entries(
        &self,
        read: &[Option<BatchEntry>],
        wanted: OffsetRange,
    ) -> Option<Vec<BatchEntry>> {
        let read = &read[..read.len().min(self.count() as usize)];
        let start = |entry: &BatchEntry| (entry.base, entry.position);
        let end =
            |entry: &BatchEntry| (entry.next, entry.position.saturating_add(entry.size.into()));
        let from = self.from;
        let to = self.to;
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

/// Whether these adjacent entries cover all `wanted` offsets.
pub(crate) fn holds(entries: &[BatchEntry], wanted: OffsetRange) -> bool {
    let ends = entries.first().zip(entries.last());
    ends.is_some_and(|(first, last)| first.base <= wanted.from && wanted.to <= last.next)
}

impl Segment {
    /// A segment that begins at this offset and wall time.
    pub fn empty(base: i64, at_ms: i64) -> Segment {
        Segment {
            base,
            end: base,
            begun_ms: at_ms,
            last_ms: at_ms,
            ..Segment::default()
        }
    }

    /// The name of its files.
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

    /// Adds a batch that was appended at this wall time.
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

    /// Records the range that the batch added last aborts, if it has one.
    pub(crate) fn add_aborted(&mut self, aborted: Option<AbortedRange>) {
        let (Some(AbortedRange { first_offset, .. }), Some(page)) = (aborted, self.index.last())
        else {
            return;
        };
        match self.abort_pages.last_mut() {
            Some(last) if last.base == page.base => {
                last.first_offset = last.first_offset.min(first_offset)
            }
            _ => self.abort_pages.push(AbortPage {
                base: page.base,
                first_offset,
            }),
        }
    }

    /// Its index pages that hold an aborted range which begins below this offset.
    pub(crate) fn pages_aborting_below(&self, offset: i64) -> impl Iterator<Item = Page> + '_ {
        let pages = self.abort_pages.iter();
        let pages = pages.filter(move |it| it.first_offset < offset);
        pages.filter_map(|it| self.pages_from(it.base).next())
    }

    fn page(&self, at: usize) -> Page {
        let to = self.index.get(at + 1).copied();
        Page {
            segment: self.name(),
            from: self.index[at],
            to: to.unwrap_or_else(|| self.end_entry()),
        }
    }

    /// Its index pages that end after this offset.
    pub fn pages_from(&self, offset: i64) -> impl Iterator<Item = Page> + '_ {
        let first = self
            .index
            .partition_point(|it| it.base <= offset)
            .saturating_sub(1);
        let pages = (first..self.index.len()).map(|at| self.page(at));
        pages.filter(move |page| page.to.base > offset)
    }

    /// Whether a broker can have written this: the pages ascend from the segment's start, and each entry stands for at
    /// least a batch header.
    pub(crate) fn is_valid(&self) -> bool {
        let rises = |Page { from, to, .. }| {
            from.base < to.base && from.position < to.position && from.row < to.row
        };
        let is_page = |page: &AbortPage| {
            let found = self.index.binary_search_by_key(&page.base, |it| it.base);
            found.is_ok()
        };
        self.index
            .first()
            .is_some_and(|it| (it.base, it.position, it.row) == (self.base, 0, 0))
            && (0..self.index.len()).map(|at| self.page(at)).all(rises)
            && self.row_count <= self.size / HEADER_LEN as u64
            && self.abort_pages.is_sorted_by(|a, b| a.base < b.base)
            && self.abort_pages.iter().all(is_page)
    }
}
