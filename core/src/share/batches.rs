//! Passes the batches of one read to a queue, and keeps those in which the fetch has acquired an offset.

use std::ops::Range;

use bytes::Bytes;

use super::queue::{Budget, Plan, Queue};
use super::span::PendingId;
use crate::api::{AbortFilter, PartitionFetched};
use crate::batch::{BatchHeader, parse_bare_header};
use crate::contract::OpenRange;
use crate::error_code::ErrorCode;
use crate::image::ShareConfig;
use crate::planted::Knobs;

/// What a fetch has acquired from one read.
#[derive(Clone, Debug, Default)]
pub struct Delivery {
    pub records: Vec<Bytes>,
    pub acquired: Vec<OpenRange>,
}

/// Splits pieces into batches, each with its header. A batch begins at the start of a piece.
fn batches_in(mut pieces: &[Bytes]) -> impl Iterator<Item = (BatchHeader, &[Bytes])> {
    std::iter::from_fn(move || {
        pieces = &pieces[pieces.iter().position(|it| !it.is_empty())?..];
        let header = parse_bare_header(&pieces[0]).ok()?;
        let mut size = 0;
        let last = pieces.iter().position(|it| {
            size += it.len();
            size >= header.size
        })?;
        Some((header, pieces.split_off(..=last)?))
    })
}

/// One fetch's acquisition from one read.
pub struct Acquisition<'a> {
    pub(super) queue: &'a mut Queue,
    pub(super) budget: &'a mut Budget,
    pub(super) plan: &'a Plan,
    pub(super) fetch: PendingId,
    pub(super) config: &'a ShareConfig,
    pub(super) knobs: &'a Knobs,
}

impl Acquisition<'_> {
    /// Returns the delivery, and the offset from which the fetch may read this queue again, if it may.
    pub fn run(mut self, read: &PartitionFetched) -> (Delivery, Option<i64>) {
        if self.budget.takes_dead_letters {
            return (self.dead_letters(read), None);
        }
        let (mut delivery, mut aborted) = (Delivery::default(), AbortFilter::new(read));
        let mut from = (read.bytes() > 0).then_some(self.plan.offsets.start);
        for (header, pieces) in batches_in(&read.records) {
            let Some(start) = from else {
                break;
            };
            // A verified read leaves out only what compaction has removed.
            self.skip_compacted(start..header.base_offset);
            let offsets = start.max(header.base_offset)..header.next_offset();
            let is_hidden = aborted.hides(&header)
                && (header.is_control() || !planted!(self.knobs, AbortedBatchesAcquired));
            from = Some(offsets.end);
            if is_hidden {
                self.queue.skip(offsets);
            } else if header.record_count == 0 {
                self.skip_compacted(offsets);
            } else if !self.acquire(offsets, &header, pieces, &mut delivery) {
                from = None;
            }
        }
        if self.plan.is_throttled && !delivery.acquired.is_empty() {
            self.budget.records = 0;
        }
        // A small part would keep the whole read buffer alive, without a pool counting it.
        if 2 * delivery.records.iter().map(Bytes::len).sum::<usize>() < read.bytes() {
            delivery
                .records
                .iter_mut()
                .for_each(|it| *it = Bytes::copy_from_slice(it));
        }
        (delivery, from)
    }

    /// Acquires the planned dead letters that the read has covered. Those whose records are gone get a letter too.
    fn dead_letters(self, read: &PartitionFetched) -> Delivery {
        let Range { start, end } = self.plan.offsets;
        let covered = match batches_in(&read.records).last() {
            Some((last, _)) => last.next_offset(),
            None if read.error == ErrorCode::OffsetOutOfRange => {
                read.log_start_offset.max(start + 1)
            }
            None => start,
        };
        let offsets = start..covered.min(end);
        let (acquired, _) =
            self.queue
                .acquire(offsets, self.plan, self.budget, self.fetch, self.config);
        self.budget.records = 0;
        self.budget.has_records |= !acquired.is_empty();
        Delivery {
            records: read.records.clone(),
            acquired,
        }
    }

    fn skip_compacted(&mut self, mut offsets: Range<i64>) {
        planted!(self.knobs, CompactedOffsetsStayOpen => offsets.start = offsets.start.max(self.queue.end()));
        self.queue.skip(offsets);
    }

    /// Acquires from one batch. Returns whether the fetch goes on to the next.
    fn acquire(
        &mut self,
        mut offsets: Range<i64>,
        header: &BatchHeader,
        pieces: &[Bytes],
        delivery: &mut Delivery,
    ) -> bool {
        let budget = &mut *self.budget;
        if budget.records == 0 || (budget.has_records && header.size > budget.bytes) {
            budget.records = 0;
            return false;
        }
        if self.plan.is_throttled {
            offsets.end = offsets.end.min(self.plan.offsets.end);
        }
        let mut config = *self.config;
        if planted!(self.knobs, RedeliveryIgnoresLockLimit) && offsets.start < self.queue.end() {
            config.open_max = u64::MAX;
        }
        if planted!(self.knobs, LoadedQueueTakesWholeBatch)
            && self.queue.changes() == 0
            && offsets.start == self.queue.end()
        {
            self.queue.truncate(header.base_offset);
            offsets.start = header.base_offset;
        }
        if offsets.is_empty() {
            return false;
        }
        let is_whole = offsets.end == header.next_offset();
        let (acquired, is_complete) = self
            .queue
            .acquire(offsets, self.plan, budget, self.fetch, &config);
        if !acquired.is_empty() {
            delivery.records.extend_from_slice(pieces);
            (budget.bytes, budget.has_records) = (budget.bytes.saturating_sub(header.size), true);
        }
        for range in acquired {
            budget.records = budget
                .records
                .saturating_sub(range.offsets.end.abs_diff(range.offsets.start));
            match delivery.acquired.last_mut() {
                Some(last) if last.is_continued_by(&range) => last.offsets.end = range.offsets.end,
                _ => delivery.acquired.push(range),
            }
        }
        is_whole && is_complete
    }
}
