//! Tells what became of the transaction of each batch in a recovered log, for `seedlog export`.
//!
//! A coordinator sends a marker only after its outcome is committed, so a marker counts even above the high watermark.

use seedlog_core::batch::BatchHeader;
use seedlog_core::disk::DiskDone;
use seedlog_core::log::{AbortSearch, ColdRead, Log, OffsetRange};
use seedlog_core::time::Instant;

use crate::check::overlay::Overlay;

/// The offsets that one search covers. This bounds its memory.
const SEARCHED_OFFSETS: i64 = 100_000;

/// What became of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It is committed, or belongs to no transaction.
    Committed,
    /// Its transaction was aborted.
    Aborted,
    /// Its transaction has no marker in this replica.
    Open,
    /// The batch index that says whether it was aborted cannot be read.
    Unreadable,
}

/// Answers for the batches of one log, in their order.
pub struct Outcomes {
    /// A copy that caches index pages.
    log: Log,
    /// The last complete search, and the end of its range.
    searched: Option<(AbortSearch, i64)>,
}

impl Outcomes {
    pub fn new(log: &Log) -> Outcomes {
        Outcomes {
            log: log.clone(),
            searched: None,
        }
    }

    pub fn of(&mut self, header: &BatchHeader, disk: &mut Overlay) -> Outcome {
        if !header.is_transactional() || header.is_control() {
            return Outcome::Committed;
        }
        let (from, open) = (
            header.base_offset,
            self.log.open_transaction(header.producer_id),
        );
        if open.is_some_and(|it| it.first_offset <= from) {
            return Outcome::Open;
        }
        if self.searched.as_ref().is_none_or(|(_, to)| *to <= from) {
            // The batch alone may not need the page that is damaged.
            let mut ends = [from + SEARCHED_OFFSETS, from + 1].into_iter();
            self.searched =
                ends.find_map(|to| Some((self.search(OffsetRange { from, to }, disk)?, to)));
        }
        match &self.searched {
            Some((search, _)) if search.range_of(header).is_some() => Outcome::Aborted,
            Some(_) => Outcome::Committed,
            None => Outcome::Unreadable,
        }
    }

    fn search(&mut self, range: OffsetRange, disk: &mut Overlay) -> Option<AbortSearch> {
        let mut search = AbortSearch::new(range);
        while let Some(read) = search.advance(&self.log) {
            match (disk.execute(&read.request()), read) {
                (Ok(DiskDone::Data(bytes)), ColdRead::Rows { page, wanted, .. })
                    if self.log.cache_index_page(&page, wanted, &bytes, Instant(0)) => {}
                _ => return None,
            }
        }
        Some(search)
    }
}
