//! Compaction as a log sees it: when it is due, and how a compacted segment takes the place of others.
//!
//! Only closed segments are compacted, and those hold only what is committed and durable. What a pass writes has a name
//! that no segment has had, so no file is ever renamed or written over: the swap is the manifest that lists the new
//! name, and the old files go once a start would find that manifest. A file that a crash leaves unlisted goes with the
//! next look through the folder (`strays.rs`).
//!
//! Ages count from when records were appended. Kafka goes by their timestamps (`LogCleanerManager.java`), with which a
//! producer's clock can have records compacted before `min.compaction.lag.ms`, or never.

use bytes::{Bytes, BytesMut};

use crate::batch::{build_batch, header_alone, place, with_records, BatchHeader, BatchSpec};
use crate::disk::{DiskRequest, Path};
use crate::log::format::batch_index::{BatchEntry, Owner, ENTRY_LEN};
use crate::log::format::frame::identity_checksum;
use crate::log::{Log, Segment, SegmentName};

impl Log {
    /// A pass over the segments below `to` begins: none of them is added to any more. Returns the offset from which on
    /// keys count.
    pub(crate) fn begin_cleaning(&mut self, to: i64) -> i64 {
        if self.segments.last().is_some_and(|it| it.end <= to)
            && !planted!(self, CompactActiveSegment)
        {
            self.writer.close_segment();
        }
        self.cleaner.cleaned_to.max(self.log_start)
    }

    /// No segment that begins below this offset is added to any more.
    pub(crate) fn is_closed_below(&self, offset: i64) -> bool {
        self.writer.is_segment_closed() || self.segments.last().is_none_or(|it| it.base >= offset)
    }

    /// The next segments that become one: from the one that holds `from` on, none that begins at `to` or later, and as
    /// many as fit into a segment as they are. Returns the new one without a batch, and the names of the old ones.
    pub(crate) fn begin_segment(
        &mut self,
        from: i64,
        to: i64,
    ) -> Option<(Segment, Vec<SegmentName>, i64)> {
        let later = &self.segments[self.segments.partition_point(|it| it.end <= from)..];
        let (first, mut size) = (later.first().filter(|it| it.base < to)?, 0);
        // Retention takes whole segments: old records must not stay for the sake of young ones.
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
        let new = Segment {
            cleaning: self.cleaner.last_number,
            last_ms: old.iter().map(|it| it.last_ms).max()?,
            ..Segment::empty(first.base, first.begun_ms)
        };
        Some((
            new,
            old.iter().map(|it| it.name()).collect(),
            old.last()?.end,
        ))
    }

    /// The head of this batch stays though no record does: by it a replica that has only the log knows its producer.
    pub(crate) fn keeps_header(&self, header: &BatchHeader) -> bool {
        self.producers().last_is(header) && !planted!(self, CompactionDropsProducersLastBatch)
    }

    /// Add batches to a segment that is to replace others. Returns what is to be written; `None` if one is no batch.
    pub(crate) fn add_rewritten(
        &self,
        segment: &mut Segment,
        batches: Vec<Bytes>,
        rows_per_page: u64,
    ) -> Option<Vec<DiskRequest>> {
        let (name, at, first_entry) = (segment.name(), segment.size, segment.row_count);
        let mut index = BytesMut::new();
        for batch in &batches {
            self.add_compacted(
                segment,
                &header_alone(batch).ok()?,
                &mut index,
                rows_per_page,
            );
        }
        let write = |file, offset, pieces| DiskRequest::Write {
            file,
            offset,
            pieces,
            sync: false,
        };
        Some(match batches.is_empty() {
            true => Vec::new(),
            false => vec![
                write(self.segment_path(name), at, batches),
                write(
                    self.index_path(name),
                    first_entry * ENTRY_LEN as u64,
                    vec![index.freeze()],
                ),
            ],
        })
    }

    /// What makes such a segment durable, once its writes are done.
    pub(crate) fn sync_rewritten(&self, name: SegmentName) -> DiskRequest {
        let mut files = vec![self.segment_path(name), self.index_path(name)];
        let mut dirs = vec![Path::from(self.dir())];
        if planted!(self, CompactedSegmentNotSynced) {
            files.remove(0);
        }
        if planted!(self, CompactedSegmentNameNotSynced) {
            dirs.clear();
        }
        DiskRequest::SyncMany { files, dirs }
    }

    /// Add a batch to a compacted segment, and its row to these bytes.
    pub(crate) fn add_compacted(
        &self,
        segment: &mut Segment,
        header: &BatchHeader,
        index: &mut BytesMut,
        rows_per_page: u64,
    ) {
        let entry = BatchEntry {
            base: segment.end,
            next: header.next_offset(),
            position: segment.size,
            size: header.size as u32,
            max_timestamp: if header.record_count > 0 {
                header.max_timestamp
            } else {
                -1
            },
            seal: identity_checksum(self.cluster, self.id, self.end_generation, header),
            generation: self.end_generation,
        };
        entry.encode(Owner::of(self.cluster, self.id), index);
        segment.add(&entry, segment.last_ms, rows_per_page);
    }

    /// A compacted segment is durable, and takes the place of these; keys counted up to `keys_to`. False if one of them
    /// is not listed any more. A manifest is to follow, and [`Log::release_replaced`] once that is proved.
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
        let cleaned_to = if planted!(self, UnmappedRangeCountsAsClean) {
            new.end
        } else {
            cleaned_to
        };
        self.cleaner.cleaned_to = self.cleaner.cleaned_to.max(cleaned_to);
        self.segments.splice(from..from + old.len(), [new]);
        self.dropped.add_replaced(old);
        self.cleaner.swaps += 1;
        if !planted!(self, ReplacedIndexStaysLoaded) {
            self.clear_index_cache();
        }
        true
    }

    /// How long tombstones outlast their horizons, ms: the longest that making a segment has taken in this life. A
    /// horizon is written while readers still get the values that its tombstone replaces, until the swap, and
    /// `delete.retention.ms` is owed to the last of those readers too.
    pub(crate) fn horizon_delay_ms(&self) -> i64 {
        self.cleaner.horizon_delay_ms
    }

    /// A segment was swapped in so long after it was begun.
    pub(crate) fn record_segment_time(&mut self, millis: u64) {
        self.cleaner.horizon_delay_ms = self.cleaner.horizon_delay_ms.max(millis as i64);
    }

    /// No start would list these any more, or never has: their files may go.
    pub(crate) fn release_replaced(&mut self, names: &[SegmentName]) {
        self.dropped.release_replaced(names);
    }

    /// How often compaction has replaced segments since the broker started.
    pub fn swaps(&self) -> u64 {
        self.cleaner.swaps
    }

    /// Every replica has compacted up to here, and only tombstones below go. Else a replica that repairs its log from
    /// another, or catches up with it, could be left with a value and without the tombstone that has deleted it.
    pub fn cleaned_by_all(&self) -> i64 {
        self.cleaner
            .cleaned_by_all
            .filter(|_| !planted!(self, TombstoneIgnoresOtherReplicas))
            .unwrap_or(i64::MAX)
    }

    /// They have up to this offset at least; `None` if there is no other.
    pub(crate) fn set_cleaned_by_all(&mut self, offset: Option<i64>) {
        self.cleaner.cleaned_by_all = offset.and(offset.max(self.cleaner.cleaned_by_all));
    }

    /// [`Log::cleaned_to`] as other replicas are told: nothing while a crash or a repair could take it back.
    pub(crate) fn durable_cleaned_to(&self) -> i64 {
        match self.has_unproved_swap() || !self.faulty().is_empty() {
            true => 0,
            false => self.cleaner.cleaned_to,
        }
    }

    /// Below this offset no record has the key of a later one that is below it too.
    pub fn cleaned_to(&self) -> i64 {
        self.cleaner.cleaned_to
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

    /// As [`Log::swap`]. The peer may have compacted less, so all keys from the segment on count again.
    pub(crate) fn swap_repaired(&mut self, new: Segment, old: &[SegmentName]) -> bool {
        self.cleaner.cleaned_to = self.cleaner.cleaned_to.min(new.base);
        self.swap(new, old, 0)
    }

    /// A start might still list a segment that was replaced.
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
