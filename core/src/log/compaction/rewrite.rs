//! Builds a compacted or repaired segment, and swaps it in for the old ones.
//!
//! Only closed segments are rewritten, and they hold only committed, durable batches. The new segment has a name that
//! no segment has had, so no file is ever renamed or overwritten. The swap is the manifest that lists the new name, and
//! the old files go once that manifest is proved. A file that a crash leaves unlisted goes with the next orphan scan.

use bytes::{Bytes, BytesMut};

use crate::batch::{
    AbortedRange, BatchHeader, BatchSpec, HEADER_LEN, build_batch, parse_bare_header, place,
    with_records,
};
use crate::disk::{DiskRequest, Path};
use crate::format::batch_index::{BatchEntry, ENTRY_LEN, Owner};
use crate::format::frame::identity_checksum;
use crate::log::{Log, Segment, SegmentName};

impl Log {
    /// Closes the segments below `to` for a pass. Returns the first dirty offset.
    pub(crate) fn begin_cleaning(&mut self, to: i64) -> i64 {
        if self.segments.last().is_some_and(|it| it.end <= to)
            && !planted!(self, CompactActiveSegment)
        {
            self.writer.close_segment();
        }
        self.cleaner.cleaned_to.max(self.log_start)
    }

    /// Whether no segment that begins below this offset can still grow.
    pub(crate) fn is_closed_below(&self, offset: i64) -> bool {
        self.writer.is_segment_closed() || self.segments.last().is_none_or(|it| it.base >= offset)
    }

    /// Chooses the segments that are merged next: from the one that holds `from`, none that begins at or after `to`,
    /// and as many as fit into one segment uncompacted. Returns the empty new segment, the old names and their end
    /// offset.
    pub(crate) fn begin_segment(
        &mut self,
        from: i64,
        to: i64,
    ) -> Option<(Segment, Vec<SegmentName>, i64)> {
        let later = &self.segments[self.segments.partition_point(|it| it.end <= from)..];
        let first = later.first().filter(|it| it.base < to)?;
        let mut size = 0;
        // Retention deletes whole segments, so old records must not be merged with much newer ones.
        let is_near = |it: &Segment| {
            self.config.keeps_all
                || it.last_ms.saturating_sub(first.begun_ms) < self.config.segment_ms
        };
        let fits = |it: &&Segment| {
            size += it.size;
            it.base == first.base
                || (it.base < to && size <= self.config.segment_bytes as u64 && is_near(it))
        };
        let old = Vec::from_iter(later.iter().take_while(fits));
        self.cleaner.last_number = self.cleaner.last_number.checked_add(1)?;
        let last_ms = old.iter().map(|it| it.last_ms).max()?;
        let new = Segment {
            cleaning: self.cleaner.last_number,
            last_ms: planted!(self, MergedSegmentAgesFromFirst => first.last_ms, else last_ms),
            ..Segment::empty(first.base, first.begun_ms)
        };
        Some((
            new,
            old.iter().map(|it| it.name()).collect(),
            old.last()?.end,
        ))
    }

    /// Whether this batch's header must stay even without records, because its producer may still retry it. A replica
    /// that has only the log learns the producer's state from it.
    pub(crate) fn keeps_header(&self, header: &BatchHeader) -> bool {
        self.producers().remembers(header) && !planted!(self, CompactionDropsProducersLastBatch)
    }

    /// Adds batches to a replacement segment, and returns the writes. `None` if a header cannot be parsed.
    pub(crate) fn add_rewritten(
        &self,
        segment: &mut Segment,
        batches: Vec<Bytes>,
        rows_per_page: u64,
    ) -> Option<Vec<DiskRequest>> {
        let name = segment.name();
        let at = segment.size;
        let first_entry = segment.row_count;
        let mut index = BytesMut::new();
        for batch in &batches {
            self.add_compacted(segment, batch, &mut index, rows_per_page)?;
        }
        let write = |file, offset, pieces| DiskRequest::Write {
            file,
            offset,
            pieces,
            sync: false,
        };
        Some(if batches.is_empty() {
            Vec::new()
        } else {
            vec![
                write(self.segment_path(name), at, batches),
                write(
                    self.index_path(name),
                    first_entry * ENTRY_LEN as u64,
                    vec![index.freeze()],
                ),
            ]
        })
    }

    /// The request that makes a replacement segment durable once its writes have completed.
    pub(crate) fn sync_rewritten(&self, name: SegmentName) -> DiskRequest {
        let mut files = vec![self.segment_path(name), self.index_path(name)];
        let mut dirs = vec![Path::from(self.dir())];
        planted!(self, CompactedSegmentNotSynced => files.remove(0));
        planted!(self, CompactedSegmentNameNotSynced => dirs.clear());
        DiskRequest::SyncMany { files, dirs }
    }

    /// Adds a batch to a replacement segment, and encodes its entry into `index`.
    fn add_compacted(
        &self,
        segment: &mut Segment,
        batch: &[u8],
        index: &mut BytesMut,
        rows_per_page: u64,
    ) -> Option<()> {
        let header = &parse_bare_header(batch).ok()?;
        let aborted = AbortedRange::of(header, &batch[HEADER_LEN..]);
        let entry = BatchEntry {
            base: segment.end,
            next: header.next_offset(),
            position: segment.size,
            size: header.size as u32,
            max_timestamp: header.max_record_timestamp(),
            seal: identity_checksum(self.cluster, self.id, self.end_generation, header),
            generation: self.end_generation,
        };
        entry.encode_with(aborted, Owner::of(self.cluster, self.id), index);
        segment.add(&entry, segment.last_ms, rows_per_page);
        segment.add_aborted(aborted);
        Some(())
    }

    /// Replaces the `old` segments by a durable new one, whose pass has mapped the keys below `keys_to`. Returns false
    /// if one of them is no longer listed. A manifest must follow, and [`Log::release_replaced`] once that is proved.
    pub(crate) fn swap(&mut self, new: Segment, old: &[SegmentName], keys_to: i64) -> bool {
        let from = self.segments.partition_point(|it| it.base < new.base);
        let listed = self.segments.get(from..from + old.len());
        if !listed.is_some_and(|it| it.iter().map(Segment::name).eq(old.iter().copied())) {
            return false;
        }
        if !planted!(self, ManifestOmitsSwap) {
            self.persisted.segments_changed_from(new.base);
        }
        let cleaned_to = new.end.min(keys_to);
        let cleaned_to = planted!(self, UnmappedRangeCountsAsClean => new.end, else cleaned_to);
        self.cleaner.cleaned_to = self.cleaner.cleaned_to.max(cleaned_to);
        self.segments.splice(from..from + old.len(), [new]);
        self.dropped.add_replaced(old);
        self.cleaner.swaps += 1;
        if !planted!(self, ReplacedIndexStaysLoaded) {
            self.clear_index_cache();
        }
        true
    }

    /// How long tombstones outlive their delete horizon: the longest time that rewriting a segment has taken since the
    /// start. Consumers read the deleted values until the swap, and the last of them is owed `delete.retention.ms` too.
    pub(crate) fn horizon_delay_ms(&self) -> i64 {
        self.cleaner.horizon_delay_ms
    }

    /// Records how long rewriting a segment has taken.
    pub(crate) fn record_segment_time(&mut self, millis: u64) {
        self.cleaner.horizon_delay_ms = self.cleaner.horizon_delay_ms.max(millis as i64);
    }

    /// Drops segments that no recovery will list any more, or that no manifest ever listed.
    pub(crate) fn release_replaced(&mut self, names: &[SegmentName]) {
        self.dropped.release_replaced(names);
    }

    /// The number of swaps since the broker started.
    pub fn swaps(&self) -> u64 {
        self.cleaner.swaps
    }

    /// Every replica has compacted up to this offset, and only tombstones below it are removed. Otherwise a replica
    /// that repairs or catches up from another could keep a value and miss the tombstone that deleted it.
    pub fn cleaned_by_all(&self) -> i64 {
        self.cleaner
            .cleaned_by_all
            .filter(|_| !planted!(self, TombstoneIgnoresOtherReplicas))
            .unwrap_or(i64::MAX)
    }

    /// Raises [`Log::cleaned_by_all`]. `None` says that there is no other replica.
    pub(crate) fn set_cleaned_by_all(&mut self, offset: Option<i64>) {
        self.cleaner.cleaned_by_all = offset.and(offset.max(self.cleaner.cleaned_by_all));
    }

    /// [`Log::cleaned_to`] as it is reported to peers: 0 while a crash or a repair could take it back.
    pub(crate) fn durable_cleaned_to(&self) -> i64 {
        if self.has_unproved_swap() || !self.faulty().is_empty() {
            0
        } else {
            self.cleaner.cleaned_to
        }
    }

    /// Below this offset each key has at most one record.
    pub fn cleaned_to(&self) -> i64 {
        self.cleaner.cleaned_to
    }

    /// Closes the segment that holds this offset, to rewrite it. No write-behind may be running. Returns the same as
    /// [`Log::begin_segment`].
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

    /// An empty batch that ends at this offset. A segment must end with a batch, and a peer with other segment
    /// boundaries may have compacted that one away.
    pub(crate) fn closing_batch(&self, end: i64) -> Bytes {
        let batch = build_batch(BatchSpec::plain(-1), &[(None, &[])]);
        let (header, front, _) = place(&batch, end - 1, self.epoch_before(end), None);
        with_records(
            &front,
            &BatchHeader {
                record_count: 0,
                ..header
            },
            &[],
        )
    }

    /// Like [`Log::swap`]. The peer may have compacted less, so the log is dirty again from this segment on.
    pub(crate) fn swap_repaired(&mut self, new: Segment, old: &[SegmentName]) -> bool {
        self.cleaner.cleaned_to = self.cleaner.cleaned_to.min(new.base);
        self.swap(new, old, 0)
    }

    /// Records that a repair has brought a transactional batch, which a log that was sent compacted has never seen.
    pub(crate) fn repaired_with_transactions(&mut self) {
        self.transactions.set_seen();
    }

    /// Whether recovery might still list a replaced segment.
    pub fn has_unproved_swap(&self) -> bool {
        self.dropped.has_replaced()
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
            ..Log::default()
        };
        log.cleaner.cleaned_to = 30;
        let (new, old, end) = log.begin_repair(15).expect("a segment");
        assert!(log.swap_repaired(Segment { end, ..new }, &old));
        assert_eq!((log.cleaned_to(), log.durable_cleaned_to()), (10, 0));
        log.release_replaced(&old);
        assert_eq!(log.durable_cleaned_to(), 10);
    }
}
