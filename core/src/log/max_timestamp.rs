//! Finds the first record with the largest timestamp, for ListOffsets (KIP-734).
//!
//! Batches, index pages and segments each store their max timestamp. If the log start lies inside one of them, the
//! record with that timestamp may be deleted, so the lookup has to read its contents.

use super::{Page, Prefix, TailBatch, TimeLookup};
use crate::format::batch_index::BatchEntry;

/// An index page or a batch that begins before an offset and ends after it.
#[derive(Clone, Copy, Debug)]
enum Straddling<'a> {
    /// An index page that is not cached.
    Page(Page),
    /// A batch of a segment.
    Entry(Page, &'a BatchEntry),
    /// A batch of the tail.
    Tail(&'a TailBatch),
}

impl Straddling<'_> {
    /// An upper bound of its records' timestamps.
    fn max_timestamp(&self) -> i64 {
        match self {
            Straddling::Page(page) => page.from.max_timestamp,
            Straddling::Entry(_, entry) => entry.max_timestamp,
            Straddling::Tail(batch) => batch.row.max_timestamp,
        }
    }
}

impl Prefix<'_> {
    /// Returns where the first record with the largest timestamp may be, from offset `from` on, and the timestamp that
    /// it must at least have. If that batch has no such record, the caller continues after it. `from` advances past
    /// what cannot hold the record. A negative timestamp counts as none.
    pub fn locate_max_timestamp(&self, from: &mut i64) -> (TimeLookup, i64) {
        *from = self.log.log_start.max(*from);
        let (max_timestamp, straddling) = self.max_timestamp_from(*from);
        let at_least = max_timestamp.unwrap_or(0);
        // The straddling part comes first, so it also wins a tie.
        let place = match straddling.filter(|straddling| straddling.max_timestamp() >= at_least) {
            Some(Straddling::Page(page)) => {
                TimeLookup::Cold(self.log.index_read(page, page.range()))
            }
            Some(Straddling::Entry(page, entry)) => {
                TimeLookup::Cold(self.log.data_read(&page, vec![*entry]))
            }
            Some(Straddling::Tail(batch)) => self.log.inside_tail(batch),
            None if max_timestamp.is_none() => TimeLookup::Nowhere,
            None => self.locate_time(at_least, from),
        };
        (place, at_least)
    }

    /// The largest timestamp of all that lies wholly at or after `from`, and the part that straddles `from`.
    fn max_timestamp_from(&self, from: i64) -> (Option<i64>, Option<Straddling<'_>>) {
        let mut times = Vec::new();
        let mut straddling = None;
        let mut segments = self.log.synced_segments_from(from);
        let first = segments.next();
        times.extend(segments.map(|segment| segment.max_timestamp));
        for page in first.iter().flat_map(|segment| segment.pages_from(from)) {
            match self.log.index_cache.of(page.range()) {
                _ if page.from.base >= from => times.push(page.from.max_timestamp),
                None => straddling = Some(Straddling::Page(page)),
                Some(entries) => {
                    for entry in entries.iter().filter(|entry| entry.next > from) {
                        if entry.base >= from {
                            times.push(entry.max_timestamp)
                        } else {
                            straddling = Some(Straddling::Entry(page, entry))
                        }
                    }
                }
            }
        }
        // A batch that is being written behind is read from the tail.
        let seen = |batch: &&TailBatch| batch.row.next > from && batch.row.next <= self.end;
        for batch in self.log.tail.iter().filter(seen) {
            if batch.row.base >= from {
                times.push(batch.row.max_timestamp)
            } else {
                straddling = Some(Straddling::Tail(batch))
            }
        }
        (
            times.into_iter().filter(|time| *time >= 0).max(),
            straddling,
        )
    }
}
