//! The index of one partition's archive, and its pages.

use bytes::Bytes;

use super::{decode, encode};
use crate::codec::Malformed;
use crate::format::frame::OFFSET_MAX;
use crate::image::{ConfigEntry, Part};
use crate::schema;

const INDEX: &[u8; 4] = b"SLIX";
const PAGE: &[u8; 4] = b"SLPG";
/// More bytes than any entry has. Sums of entries thus cannot overflow.
const BYTES_MAX: u64 = 1 << 44;

schema! {
    /// All that a restore of one partition needs.
    #[non_exhaustive]
    pub struct Index {
        /// The name of the topic.
        topic: String;
        /// The configs that were set on the topic.
        configs: Vec<ConfigEntry>;
        /// The topic's number of partitions.
        partitions: u32;
        /// The log start offset.
        start: i64;
        /// The objects and pages, without a gap. The first is an object, and holds `start`.
        entries: Vec<Entry>;
    }

    /// Adjacent objects that an index lists as one entry, so that it stays small.
    #[non_exhaustive]
    pub struct Page {
        /// The objects.
        entries: Vec<Entry>;
    }

    /// An object or a page.
    #[non_exhaustive]
    pub struct Entry {
        /// The object's table, or the page.
        part: Part;
        /// Whether the entry is a page.
        is_page: bool;
        /// The first offset.
        start: i64;
        /// The offset after the last. A fork may use less of an object than it holds.
        end: i64;
        /// The size of the batches.
        bytes: u64;
        /// The leader epoch of the last batch; -1 if it is unknown.
        last_epoch: i32;
        /// The largest timestamp of a record, or -1.
        max_timestamp: i64;
        /// The wall time from which `retention.ms` counts, in ms since 1970.
        aged_from_ms: i64;
    }
}

impl Entry {
    /// Whether a fork uses less of it than it holds.
    pub(crate) fn is_cut(&self) -> bool {
        self.last_epoch < 0
    }
}

fn check(entries: &[Entry]) -> Result<(), Malformed> {
    let is_valid = |it: &Entry| {
        (0..it.end).contains(&it.start) && it.end <= OFFSET_MAX && it.bytes < BYTES_MAX
    };
    let are_adjacent = entries.windows(2).all(|it| it[0].end == it[1].start);
    if entries.len() < 1 << 19 && entries.iter().all(is_valid) && are_adjacent {
        Ok(())
    } else {
        Err(Malformed("its entries leave a gap, or are impossible"))
    }
}

/// Drops what lies at or after `end`.
fn cut(entries: &mut Vec<Entry>, end: i64) {
    entries.retain(|it| it.start < end);
    if let Some(last) = entries.last_mut().filter(|it| it.end > end) {
        // Too small a size makes retention keep more, never less.
        (last.end, last.bytes, last.last_epoch) = (end, 0, -1);
    }
}

impl Index {
    pub(crate) fn encode(&self) -> Bytes {
        encode(INDEX, self)
    }

    /// Decodes an index.
    ///
    /// # Errors
    /// If the bytes are damaged, or were written by a later build.
    pub fn decode(bytes: &Bytes) -> Result<Index, Malformed> {
        let index: Index = decode(INDEX, bytes)?;
        check(&index.entries)?;
        let holds_start = |it: &Entry| !it.is_page && (it.start..it.end).contains(&index.start);
        if (0..=OFFSET_MAX).contains(&index.start) && index.entries.first().is_none_or(holds_start)
        {
            Ok(index)
        } else {
            Err(Malformed("its first object does not hold its start"))
        }
    }

    /// The offset after the last record.
    pub fn end(&self) -> i64 {
        self.entries.last().map_or(self.start, |it| it.end)
    }

    /// The size of all batches.
    pub fn bytes(&self) -> u64 {
        self.entries.iter().map(|it| it.bytes).sum()
    }

    pub(crate) fn cut(&mut self, end: i64) {
        cut(&mut self.entries, end);
    }
}

impl Page {
    pub(crate) fn encode(&self) -> Bytes {
        encode(PAGE, self)
    }

    /// Decodes a page.
    ///
    /// # Errors
    /// If the bytes are damaged, or were written by a later build.
    pub fn decode(bytes: &Bytes) -> Result<Page, Malformed> {
        let page: Page = decode(PAGE, bytes)?;
        check(&page.entries)?;
        if page.entries.is_empty() || page.entries.iter().any(|it| it.is_page) {
            return Err(Malformed("it lists no object, or another page"));
        }
        Ok(page)
    }

    /// The objects that `entry`, which stands for this page, uses.
    ///
    /// # Errors
    /// If they do not have the offsets of `entry`.
    pub fn objects_of(&self, entry: &Entry) -> Result<Vec<Entry>, Malformed> {
        let mut objects = self.entries.clone();
        cut(&mut objects, entry.end);
        let offsets = objects.first().zip(objects.last());
        if offsets.is_some_and(|(first, last)| (first.start, last.end) == (entry.start, entry.end))
        {
            Ok(objects)
        } else {
            Err(Malformed("it has other offsets than its entry"))
        }
    }

    /// The entry that stands for this page, which is stored as `part`.
    pub(crate) fn entry(&self, part: Part) -> Entry {
        let all = self.entries.iter().cloned();
        let joined = all.reduce(|first, next| Entry {
            start: first.start,
            bytes: first.bytes + next.bytes,
            max_timestamp: first.max_timestamp.max(next.max_timestamp),
            aged_from_ms: first.aged_from_ms.max(next.aged_from_ms),
            ..next
        });
        Entry {
            part,
            is_page: true,
            ..joined.unwrap_or_default()
        }
    }
}
