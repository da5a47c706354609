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

use crate::batch::{header_alone, BatchHeader};
use crate::disk::{DiskRequest, Path};
use crate::log::format::batch_index::{BatchEntry, Owner, ENTRY_LEN};
use crate::log::format::frame::identity_checksum;
use crate::log::{Log, Segment, SegmentName};

/// What compaction asks for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CompactionDue {
    /// A pass is due over the segments below this offset.
    pub to: Option<i64>,
    /// If none is, none is before this wall time, ms, unless the log changes. `None`: never.
    pub again_ms: Option<i64>,
}

impl Log {
    /// What compaction asks for at this wall time: a pass, if enough is new, if something new has waited for
    /// `max.compaction.lag.ms`, or if a tombstone may go.
    pub fn compaction_due(&self, now_ms: i64) -> CompactionDue {
        let config = &self.config;
        if !config.compacts || self.job.is_some() {
            return CompactionDue {
                to: None,
                again_ms: config.compacts.then_some(now_ms),
            };
        }
        let is_dirty = |it: &&Segment| it.end > self.cleaned_to;
        let overdue_ms = |it: &Segment| it.begun_ms.saturating_add(config.max_lag_ms);
        let ripe_ms = |it: &Segment| it.last_ms.min(now_ms).saturating_add(config.min_lag_ms);
        // The last one is closed for a pass that cannot wait, and was by one that has made it.
        let is_closed =
            |it: &Segment| it.cleaning > 0 || (overdue_ms(it) <= now_ms && !self.is_pinned());
        let closed = self.segments.len()
            - usize::from(self.segments.last().is_some_and(|it| !is_closed(it)));
        let is_ripe =
            |it: &&Segment| ripe_ms(it) <= now_ms || planted!(self, IgnoreMinCompactionLag);
        let ripe = &self.segments[..self.segments[..closed].iter().take_while(is_ripe).count()];
        let dirty: u64 = ripe.iter().filter(is_dirty).map(|it| it.size).sum();
        let all: u64 = ripe.iter().map(|it| it.size).sum();
        let is_dirty_enough = dirty > 0
            && u128::from(dirty) * 1_000_000
                >= u128::from(all) * u128::from(config.dirty_millionths);
        let deadline_ms = |segments: &[Segment]| {
            let horizons = segments
                .iter()
                .filter(|it| it.end <= self.cleaned_by_all())
                .map(|it| it.horizon_ms)
                .filter(|it| *it >= 0 && !planted!(self, DeleteHorizonStartsNoPass))
                .map(|it| it.saturating_add(self.horizon_delay_ms));
            horizons
                .chain(segments.iter().find(is_dirty).map(overdue_ms))
                .min()
        };
        if is_dirty_enough || deadline_ms(ripe).is_some_and(|at| at <= now_ms) {
            return CompactionDue {
                to: ripe.last().map(|it| it.end),
                again_ms: Some(now_ms),
            };
        }
        let ripens_ms = self.segments[ripe.len()..closed].first().map(ripe_ms);
        let again_ms = deadline_ms(&self.segments)
            .into_iter()
            .chain(ripens_ms)
            .min();
        CompactionDue {
            to: None,
            again_ms: again_ms.filter(|at| *at < i64::MAX),
        }
    }

    /// A pass over the segments below `to` begins: none of them is added to any more. Returns the offset from which on
    /// keys count.
    pub(crate) fn begin_cleaning(&mut self, to: i64) -> i64 {
        self.roll_next |= self.segments.last().is_some_and(|it| it.end <= to)
            && !planted!(self, CompactActiveSegment);
        self.cleaned_to.max(self.log_start)
    }

    /// No segment that begins below this offset is added to any more.
    pub(crate) fn is_closed_below(&self, offset: i64) -> bool {
        self.roll_next || self.segments.last().is_none_or(|it| it.base >= offset)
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
        self.cleanings = self.cleanings.checked_add(1)?;
        let new = Segment {
            cleaning: self.cleanings,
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
    pub(crate) fn keeps_header(&self, head: &BatchHeader) -> bool {
        self.producers.last_is(head) && !planted!(self, CompactionDropsProducersLastBatch)
    }

    /// Add batches to a segment that is to replace others. Returns what is to be written; `None` if one is no batch.
    pub(crate) fn add_rewritten(
        &self,
        segment: &mut Segment,
        batches: Vec<Bytes>,
        rows_per_page: u64,
    ) -> Option<Vec<DiskRequest>> {
        let (name, at, row) = (segment.name(), segment.size, segment.row_count);
        let mut rows = BytesMut::new();
        for batch in &batches {
            self.add_compacted(
                segment,
                &header_alone(batch).ok()?,
                &mut rows,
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
                    row * ENTRY_LEN as u64,
                    vec![rows.freeze()],
                ),
            ],
        })
    }

    /// What makes such a segment durable, once its writes are done.
    pub(crate) fn sync_rewritten(&self, name: SegmentName) -> DiskRequest {
        let files = [self.segment_path(name), self.index_path(name)].into_iter();
        let files = files
            .filter(|it| !(planted!(self, CompactedSegmentNotSynced) && it.ends_with(".log")))
            .collect();
        let dirs = Vec::from_iter(
            (!planted!(self, CompactedSegmentNameNotSynced)).then(|| Path::from(self.dir())),
        );
        DiskRequest::SyncMany { files, dirs }
    }

    /// Add a batch to a compacted segment, and its row to these bytes.
    pub(crate) fn add_compacted(
        &self,
        segment: &mut Segment,
        head: &BatchHeader,
        rows: &mut BytesMut,
        rows_per_page: u64,
    ) {
        let row = BatchEntry {
            base: segment.end,
            next: head.next_offset(),
            position: segment.size,
            size: head.size as u32,
            max_timestamp: if head.record_count > 0 {
                head.max_timestamp
            } else {
                -1
            },
            seal: identity_checksum(self.cluster, self.id, self.end_generation, head),
            generation: self.end_generation,
        };
        row.encode(Owner::of(self.cluster, self.id), rows);
        segment.add(&row, segment.last_ms, rows_per_page);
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
            self.unchanged_below = self.unchanged_below.min(new.base);
        }
        self.cleaned_to = self
            .cleaned_to
            .max(if planted!(self, UnmappedRangeCountsAsClean) {
                new.end
            } else {
                new.end.min(keys_to)
            });
        self.segments.splice(from..from + old.len(), [new]);
        self.replaced.extend(old);
        self.swaps += 1;
        if !planted!(self, ReplacedIndexStaysLoaded) {
            self.clear_index_cache();
        }
        true
    }

    /// How long tombstones outlast their horizons, ms: the longest that making a segment has taken in this life. A
    /// horizon is written while readers still get the values that its tombstone replaces, until the swap, and
    /// `delete.retention.ms` is owed to the last of those readers too.
    pub(crate) fn horizon_delay_ms(&self) -> i64 {
        self.horizon_delay_ms
    }

    /// A segment was swapped in so long after it was begun.
    pub(crate) fn record_segment_time(&mut self, millis: u64) {
        self.horizon_delay_ms = self.horizon_delay_ms.max(millis as i64);
    }

    /// No start would list these any more, or never has: their files may go.
    pub(crate) fn release_replaced(&mut self, names: &[SegmentName]) {
        for name in names {
            self.replaced.remove(name);
            self.to_drop.insert(*name);
        }
    }

    /// How often compaction has replaced segments since the broker started.
    pub fn swaps(&self) -> u64 {
        self.swaps
    }

    /// Every replica has compacted up to here, and only tombstones below go. Else a replica that repairs its log from
    /// another, or catches up with it, could be left with a value and without the tombstone that has deleted it.
    pub fn cleaned_by_all(&self) -> i64 {
        self.cleaned_by_all
            .filter(|_| !planted!(self, TombstoneIgnoresOtherReplicas))
            .unwrap_or(i64::MAX)
    }

    /// They have up to this offset at least; `None` if there is no other.
    pub(crate) fn set_cleaned_by_all(&mut self, offset: Option<i64>) {
        self.cleaned_by_all = offset.and(offset.max(self.cleaned_by_all));
    }

    /// [`Log::cleaned_to`] as other replicas are told: nothing while a crash or a repair could take it back.
    pub(crate) fn durable_cleaned_to(&self) -> i64 {
        match self.has_unproved_swap() || !self.faulty.is_empty() {
            true => 0,
            false => self.cleaned_to,
        }
    }

    /// Below this offset no record has the key of a later one that is below it too.
    pub fn cleaned_to(&self) -> i64 {
        self.cleaned_to
    }
}
