//! The log of one partition.
//!
//! A [`Log`] consists of Kafka segment files followed by a tail, which is in memory and in the shard's journal. The
//! journal is the only authority on what exists after the last checkpoint. Committed batches are written behind into
//! segments and synced, a manifest then lists them, and their journal blocks become free. A log knows no role and does
//! no I/O: it takes the leader epoch and the high watermark as arguments, returns disk requests, and is given their
//! results.
//!
//! - `validate.rs`, `append.rs`, `mirror.rs`, `producer/`, `epochs.rs`: what enters the log, after Kafka's `LogValidator`
//! - `transactions/`: open transactions, the last stable offset, and aborted ranges
//! - `read.rs`, `max_timestamp.rs`, `empty_batches.rs`: reads by offset and by time
//! - `truncate.rs`, `retention.rs`, `compaction/`: what leaves it at the end, at the start, and by key
//! - `tail.rs`, `append_times.rs`, `state.rs`: the tail, when its batches were appended, and read-only accessors
//! - `segment/`: segment files, their index, and damage
//! - `persist/`: journal frames, manifests and replay

mod append;
mod append_times;
mod compaction;
mod empty_batches;
mod epochs;
mod max_timestamp;
mod mirror;
mod persist;
pub(crate) mod planted;
mod producer;
mod read;
mod retention;
mod segment;
mod state;
mod tail;
mod transactions;
mod truncate;
mod validate;

#[doc(hidden)]
pub use crate::legacy::log::*;
pub use append::Appended;
pub use compaction::CompactionDue;
pub(crate) use mirror::{MirroredBatch, mirrored_batches};
pub use persist::Position;
pub(crate) use producer::comes_before;
pub use producer::{OpenTransaction, PRODUCER_WINDOW, Producer, Producers, Refused, SequenceCheck};
pub use read::{ColdRead, Prefix, ReadPlan, TimeLookup};
pub use retention::{Ages, Retention};
pub use segment::{
    AbortPage, Job, OffsetRange, OrphanScanStep, Page, PageStart, SET_ASIDE, Segment, SegmentName,
    SegmentVerifier, Verified,
};
pub use tail::TailBatch;
pub use transactions::AbortSearch;
pub use truncate::Committed;
pub use validate::{AppendError, ValidatedBatch, precheck_batch, validate_checked};

use compaction::CleanerState;
use persist::Persisted;
use producer::ProducerState;
use segment::{Damage, DroppedSegments, IndexCache, SegmentWriter};
use tail::Tail;
use transactions::Transactions;

use crate::disk::Path;
use crate::ids::{PartitionId, Uuid};
use crate::image::TopicConfig;
use crate::planted::Knobs;

/// More bytes than any disk holds.
const BYTES_MAX: u64 = u64::MAX / 4;

/// The log of one partition. Its segments are contiguous, the tail follows them, and [`Log::check`] asserts this.
#[derive(Clone, Debug, Default)]
pub struct Log {
    id: PartitionId,
    cluster: Uuid,
    dir: String,
    config: TopicConfig,
    knobs: Knobs,
    /// See [`Log::topic_seen_at`].
    topic_seen_at: i64,

    log_start: i64,
    /// The highest log start that was staged.
    pending_start: i64,
    log_end: i64,
    /// The batches below this offset are durable on this broker.
    durable_end: i64,
    /// See [`Log::committed`].
    committed: i64,
    /// The number of truncations so far. Within one generation, an offset names one record.
    generation: u32,
    /// The generation of the last batch that has left the tail.
    end_generation: u32,

    segments: Vec<Segment>,
    tail: Tail,
    /// Each leader epoch with its first offset, oldest first.
    epochs: Vec<(i32, i64)>,
    producers: ProducerState,
    transactions: Transactions,
    persisted: Persisted,
    writer: SegmentWriter,
    index_cache: IndexCache,
    dropped: DroppedSegments,
    damage: Damage,
    cleaner: CleanerState,
}

impl Log {
    /// A log without records.
    pub fn empty(id: PartitionId, cluster: Uuid, dir: String) -> Log {
        Log {
            id,
            cluster,
            dir,
            writer: SegmentWriter::new(),
            topic_seen_at: -1,
            ..Log::default()
        }
    }

    /// The number of tail batches that the log start has passed. They are discarded with the next manifest. It is 0
    /// while the last segment is pinned, because discarding them would leave a gap after that segment.
    pub fn batches_below_start(&self) -> usize {
        if self.is_pinned() {
            return 0;
        }
        let start = self.log_start;
        let start = planted!(self, KeepBatchEndingAtLogStart => start - 1, else start);
        self.tail.count_up_to(start)
    }

    /// The offset at which the tail begins.
    pub fn tail_start(&self) -> i64 {
        self.tail
            .front()
            .map_or(self.log_end, |batch| batch.row.base)
    }

    /// The batches below this offset are durable and committed, so they may be written behind.
    pub fn stable_end(&self) -> i64 {
        self.durable_end.min(self.committed)
    }

    /// The path of a segment's data file. Kafka's tools read the base offset from the part before the first dot.
    pub fn segment_path(&self, name: SegmentName) -> Path {
        format!("{}/{name}.log", self.dir).into()
    }

    /// The path of a segment's batch index.
    pub fn index_path(&self, name: SegmentName) -> Path {
        format!("{}/{name}.seal", self.dir).into()
    }

    /// Frees the cached index pages.
    pub(crate) fn clear_index_cache(&mut self) {
        self.index_cache.clear();
    }

    /// The segments that end after `offset`, as far as their files are synced. Batches that are being written behind
    /// are still in the tail.
    fn synced_segments_from(&self, offset: i64) -> impl DoubleEndedIterator<Item = &Segment> {
        let stored = &self.segments[..self
            .segments
            .partition_point(|it| it.base < self.tail_start())];
        let later = stored[stored.partition_point(|it| it.end <= offset)..].iter();
        let before = self
            .writer
            .before_job()
            .filter(|_| !planted!(self, RelyOnUnsyncedWriteBehind));
        let synced = later.map(move |it| {
            before
                .filter(|before| before.name() == it.name())
                .unwrap_or(it)
        });
        synced.filter(move |it| it.end > offset)
    }

    /// Whether the log has no job, and its tail is not being carried forward.
    pub fn is_idle(&self) -> bool {
        self.job().is_none() && !self.is_carrying()
    }

    /// Panics if the durable end exceeds the log end, or if [`Log::find_inconsistency`] finds something.
    pub fn check(&self) {
        assert!(
            self.durable_end <= self.log_end,
            "{:?}: durable beyond the end",
            self.id
        );

        if let Some(fault) = self.find_inconsistency() {
            panic!("{:?}: {fault}", self.id);
        }
    }

    /// Whether the log has a segment of this name.
    fn is_listed(&self, name: SegmentName) -> bool {
        self.segments
            .binary_search_by_key(&name, Segment::name)
            .is_ok()
    }

    /// Describes the first contradiction between the segments, the tail, the epochs and the log's offsets. A recovered
    /// log must pass this check before it serves.
    pub fn find_inconsistency(&self) -> Option<String> {
        if let Some(to) = self
            .persisted
            .hole()
            .or((self.committed > self.log_end).then_some(self.committed))
        {
            return Some(format!("offsets {} to {to} are missing", self.log_end));
        }
        if self
            .segments
            .iter()
            .map(|it| it.size)
            .fold(0, u64::saturating_add)
            > BYTES_MAX
        {
            return Some("its segment sizes are impossibly large".into());
        }
        if self.log_start > self.log_end {
            let start = self.log_start;
            let end = self.log_end;
            return Some(format!("the log starts at {start} and ends at {end}"));
        }
        let mut next = self.segments.first().map(|segment| segment.base);
        for segment in &self.segments {
            if Some(segment.base) != next || segment.end < segment.base {
                return Some("segments leave a gap".into());
            }
            next = Some(segment.end);
            if self.dropped.contains(segment.name()) {
                return Some("a listed segment is to be unlinked".into());
            }
        }
        if let (Some(end), Some(front)) = (next, self.tail.front()) {
            let follows = end == front.row.base || (self.job().is_some() && end > front.row.base);
            if !follows {
                return Some("tail does not follow the segments".into());
            }
        }
        if self.through_count() > 0 && self.segments.last().is_none_or(|it| it.cleaning > 0) {
            return Some("extents are in no segment".into());
        }
        // The log holds only the block of its oldest batch and later ones, so no newer batch may be in an older block.
        let placed = self.tail.iter().map(|batch| batch.seq);
        let placed = placed.map(|seq| if seq == 0 { u64::MAX } else { seq });
        if !placed.is_sorted() {
            return Some("tail out of order".into());
        }
        // The log ends where its last batch ends.
        let end = self.tail.back().map(|batch| batch.row.next).or(next);
        if end.is_some_and(|end| end != self.log_end) {
            return Some(format!("end {end:?} and {}", self.log_end));
        }
        let mut pairs = self.epochs.windows(2);
        let ascend = pairs.all(|w| w[0].0 < w[1].0 && w[0].1 < w[1].1);
        (!ascend).then(|| format!("epochs {:?}", self.epochs))
    }

    /// The segment that holds this offset, as far as its files are synced.
    pub fn segment_at(&self, offset: i64) -> Option<&Segment> {
        self.synced_segments_from(offset)
            .next()
            .filter(|it| it.base <= offset)
    }
}

#[cfg(test)]
mod tests;
