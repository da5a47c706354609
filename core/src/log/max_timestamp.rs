//! Where the first of the youngest records stands (KIP-734).
//!
//! A batch bears the time of its youngest record, a segment that of its youngest batch. Where the log
//! start stands inside a batch or a segment, that record may be before it: what such a one bears says
//! nothing of the records that are left, so it is looked into.

use super::{Page, Prefix, TailBatch, TimeLookup};
use crate::log::format::batch_index::BatchEntry;

/// What stands on both sides of an offset.
#[derive(Clone, Copy, Debug)]
enum Straddling<'a> {
    /// A page whose rows are not loaded.
    Page(Page),
    /// A batch of a segment.
    Entry(Page, &'a BatchEntry),
    /// A batch of the tail.
    Tail(&'a TailBatch),
}

impl Straddling<'_> {
    /// No record of it is younger.
    fn max_timestamp(&self) -> i64 {
        match self {
            Straddling::Page(page) => page.from.max_timestamp,
            Straddling::Entry(_, entry) => entry.max_timestamp,
            Straddling::Tail(batch) => batch.row.max_timestamp,
        }
    }
}

impl Prefix<'_> {
    /// Where the first of the youngest records may stand, from offset `from` on, and how young it must
    /// be, ms; who finds no such record there goes on after that batch. `from` moves past what does not
    /// hold it. Records of a time below 0 have none.
    pub fn locate_max_timestamp(&self, from: &mut i64) -> (TimeLookup, i64) {
        *from = self.log.log_start.max(*from);
        let (max_timestamp, straddling) = self.max_timestamp_from(*from);
        let at_least = max_timestamp.unwrap_or(0);
        // It comes before all others, so it is also meant if they are as young.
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

    /// The largest time that is borne by what stands whole from offset `from` on, and what `from` cuts.
    fn max_timestamp_from(&self, from: i64) -> (Option<i64>, Option<Straddling<'_>>) {
        let (mut times, mut straddling) = (Vec::new(), None);
        let mut segments = self.log.synced_segments_from(from);
        let first = segments.next();
        times.extend(segments.map(|segment| segment.max_timestamp));
        for page in first.iter().flat_map(|segment| segment.pages_from(from)) {
            match self.log.index_cache.of(page.range()) {
                _ if page.from.base >= from => times.push(page.from.max_timestamp),
                None => straddling = Some(Straddling::Page(page)),
                Some(rows) => {
                    for entry in rows.iter().filter(|entry| entry.next > from) {
                        match entry.base >= from {
                            true => times.push(entry.max_timestamp),
                            false => straddling = Some(Straddling::Entry(page, entry)),
                        }
                    }
                }
            }
        }
        // A batch on its way into a segment is read here.
        let seen = |batch: &&TailBatch| batch.row.next > from && batch.row.next <= self.end;
        for batch in self.log.tail.iter().filter(seen) {
            match batch.row.base >= from {
                true => times.push(batch.row.max_timestamp),
                false => straddling = Some(Straddling::Tail(batch)),
            }
        }
        (
            times.into_iter().filter(|time| *time >= 0).max(),
            straddling,
        )
    }
}
