//! Hides from consumers the batches that compaction has emptied.
//!
//! A segment always ends with a batch, so a log has more empty batches than in Kafka, and clients fail on them. After a
//! response without a record kafka-go goes back to offset 1, and librdkafka gives up at the eleventh in a row. A
//! response therefore begins with an empty batch only if that is the log's last, where it leads the consumer to the
//! end. kafka-go also misreads two consecutive empty batches, so a response has only the first of them.

use bytes::Bytes;

use super::{Log, OffsetRange, Page, Prefix};
use crate::batch::{HEADER_LEN, parse_bare_header};
use crate::format::batch_index::BatchEntry;

impl Log {
    /// Only a log that is or was compacted has empty batches.
    fn may_have_empty_batches(&self) -> bool {
        self.config.compacts || self.cleaner.last_number() > 0
    }

    /// Removes each empty batch that directly follows another one. A batch may span several `pieces`.
    pub(crate) fn drop_adjacent_empty_batches(&self, pieces: &mut Vec<Bytes>) {
        if !self.may_have_empty_batches() {
            return;
        }
        let mut left = 0;
        let mut follows_empty = false;
        pieces.retain(|piece| {
            if left == 0 && !piece.is_empty() {
                left = parse_bare_header(piece).map_or(piece.len(), |header| header.size);
                if std::mem::replace(&mut follows_empty, left == HEADER_LEN) && left == HEADER_LEN {
                    left = 0;
                    return false;
                }
            }
            left = left.saturating_sub(piece.len());
            true
        });
    }
}

impl Prefix<'_> {
    /// The offset after the empty batches at `offset`, but not after the last batch. It stops early at an index page
    /// that is needed and not cached. The caller then loads that page and calls again.
    pub fn skip_empty(&self, mut offset: i64) -> i64 {
        let log = self.log;
        if !(log.log_start..self.end).contains(&offset) {
            return offset;
        }
        let is_skipped =
            |entry: &&BatchEntry| entry.size as usize == HEADER_LEN && entry.next < self.end;
        let is_empty =
            |page: &Page| page.to.position - page.from.position == page.count() * HEADER_LEN as u64;
        while let Some(page) = log.page_at(offset) {
            if is_empty(&page) && page.to.base < self.end {
                offset = page.to.base;
                continue;
            }
            let entries = log
                .index_cache
                .of(OffsetRange::at(offset))
                .unwrap_or_default();
            let later = entries[entries.partition_point(|entry| entry.next <= offset)..].iter();
            match later.take_while(is_skipped).last() {
                Some(entry) => offset = entry.next,
                None => return offset,
            }
        }
        let from = log.tail.count_up_to(offset);
        let later = log.tail.range(from..).map(|it| &it.row);
        let skipped = later.take_while(is_skipped).last();
        skipped.map_or(offset, |entry| entry.next)
    }
}
