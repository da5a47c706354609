//! Damage as a log sees it: what readers suspect, and how a repaired segment takes the place of a faulty one.

use bytes::Bytes;

use crate::batch::{build_batch, place, with_records, BatchHeader, BatchSpec};
use crate::log::{Log, OffsetRange, Segment, SegmentName};

impl Log {
    /// A read of these offsets has failed. In a cluster the scrubber looks at them next. One range is kept: whoever
    /// needs another tries again.
    pub(crate) fn suspect(&mut self, range: OffsetRange) {
        if !self
            .faulty
            .iter()
            .any(|it| it.from < range.to && range.from < it.to)
        {
            self.suspected.get_or_insert(range);
        }
    }

    /// What the scrubber has yet to look at.
    pub fn suspected(&self) -> Option<OffsetRange> {
        self.suspected
    }

    /// It has.
    pub(crate) fn end_suspicion(&mut self) {
        self.suspected = None;
    }

    /// Something from this offset on is faulty or suspected.
    pub fn is_in_doubt_from(&self, offset: i64) -> bool {
        self.faulty
            .iter()
            .chain(&self.suspected)
            .any(|it| it.to > offset)
    }

    /// A start might still list a segment that was replaced.
    pub fn has_unproved_swap(&self) -> bool {
        !self.replaced.is_empty()
    }

    /// The segment that holds this offset, as far as its files are synced.
    pub fn segment_at(&self, offset: i64) -> Option<&Segment> {
        self.stored_from(offset)
            .next()
            .filter(|it| it.base <= offset)
    }

    /// The epoch of the batch that ends at this offset.
    pub(crate) fn epoch_before(&self, end: i64) -> i32 {
        self.epochs
            .iter()
            .rfind(|(_, start)| *start < end)
            .map_or(-1, |it| it.0)
    }

    /// The segment that holds this offset is closed, to be written anew; no write-behind may be under way. Returns as
    /// [`Log::begin_segment`] does.
    pub(crate) fn begin_repair(&mut self, offset: i64) -> Option<(Segment, Vec<SegmentName>, i64)> {
        let &Segment {
            base,
            end,
            horizon_ms,
            ..
        } = self.segment_at(offset)?;
        if !planted!(self, SegmentGrowsDuringRepair) {
            self.begin_cleaning(end);
        }
        let (new, old, end) = self.begin_segment(base, base + 1)?;
        Some((Segment { horizon_ms, ..new }, old, end))
    }

    /// A batch without records that ends at this offset. A segment ends with a batch, and a peer whose segments end
    /// elsewhere may have compacted that one away.
    pub(crate) fn closing_batch(&self, end: i64) -> Bytes {
        let batch = build_batch(BatchSpec::plain(-1), &[(None, &[])]);
        let (head, front, _) = place(&batch, end - 1, self.epoch_before(end), None);
        with_records(
            &front,
            &BatchHeader {
                record_count: 0,
                ..head
            },
            &[],
        )
    }

    /// As [`Log::swap`]. The peer may have compacted less, so all keys from the segment on count again.
    pub(crate) fn swap_repaired(&mut self, new: Segment, old: &[SegmentName]) -> bool {
        self.cleaned_to = self.cleaned_to.min(new.base);
        self.swap(new, old, 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repaired_segment_does_not_count_as_compacted() {
        let segments = [0, 10, 20].map(|base| Segment {
            end: base + 10,
            ..Segment::empty(base, 0)
        });
        let mut log = Log {
            segments: segments.into(),
            log_end: 30,
            cleaned_to: 30,
            ..Log::default()
        };
        let (new, old, end) = log.begin_repair(15).expect("a segment");
        assert!(log.swap_repaired(Segment { end, ..new }, &old));
        assert_eq!((log.cleaned_to(), log.durable_cleaned_to()), (10, 0));
        log.release_replaced(&old);
        assert_eq!(log.durable_cleaned_to(), 10);
    }
}
