//! What others may look at in a log. Only this module's files change one.

use std::collections::{BTreeSet, VecDeque};

use super::format::batch_index::BatchEntry;
use super::{Log, OffsetRange, Producers, Segment, SegmentName, TailBatch};
use crate::ids::{PartitionId, Uuid};
use crate::metadata::TopicConfig;
use crate::planted::Knobs;
use crate::time::Instant;

impl Log {
    /// Which partition.
    pub fn id(&self) -> PartitionId {
        self.id
    }

    /// The cluster, which is part of every seal.
    pub fn cluster(&self) -> Uuid {
        self.cluster
    }

    /// Its folder below the data folder.
    pub fn dir(&self) -> &str {
        &self.dir
    }

    /// Its topic's configs.
    pub fn config(&self) -> &TopicConfig {
        &self.config
    }

    /// First offset kept.
    pub fn start(&self) -> i64 {
        self.log_start
    }

    /// The highest log start that was staged; it may not be durable yet.
    pub fn pending_start(&self) -> i64 {
        self.pending_start
    }

    /// Next offset to give out.
    pub fn end(&self) -> i64 {
        self.log_end
    }

    /// Everything below is durable here.
    pub fn durable_end(&self) -> i64 {
        self.durable_end
    }

    /// Batches after the last checkpoint, oldest first.
    pub fn tail(&self) -> &VecDeque<TailBatch> {
        &self.tail
    }

    /// Bytes of those.
    pub fn tail_bytes(&self) -> u64 {
        self.tail.bytes()
    }

    /// Segments, oldest first.
    pub fn segments(&self) -> &[Segment] {
        &self.segments
    }

    /// (epoch, first offset), oldest first.
    pub fn epochs(&self) -> &[(i32, i64)] {
        &self.epochs
    }

    /// Idempotent producers.
    pub fn producers(&self) -> &Producers {
        self.producers.table()
    }

    /// Producers that are to send a refused batch again.
    pub fn refusals(&self) -> usize {
        self.producers.refusals()
    }

    /// Rows of segments that are in memory, by page.
    pub fn cached_index_pages(&self) -> impl Iterator<Item = &[BatchEntry]> {
        self.index_cache.pages()
    }

    /// When some were last read.
    pub fn index_read_at(&self) -> Instant {
        self.index_cache.read_at()
    }

    /// Segments that are dropped, and not given to be unlinked yet.
    pub fn to_drop(&self) -> &BTreeSet<SegmentName> {
        self.dropped.to_drop()
    }

    /// Segments that are durably dropped, and whose files may still be there.
    pub fn to_unlink(&self) -> &BTreeSet<SegmentName> {
        self.dropped.to_unlink()
    }

    /// Only metadata beyond this offset says, by not having the topic, that it was deleted.
    pub fn topic_seen_at(&self) -> i64 {
        self.topic_seen_at
    }

    /// What it holds below is committed as soon as it counts as held.
    pub fn committed(&self) -> i64 {
        self.committed
    }

    /// What could not be read when it was last tried, in order.
    pub fn faulty(&self) -> &[OffsetRange] {
        self.damage.faulty()
    }

    /// It has never had a record, and expects none that was refused.
    pub fn is_unused(&self) -> bool {
        self.log_end == 0 && self.refusals() == 0
    }

    /// Bytes of its batches, in segments or in the journal.
    pub fn size(&self) -> u64 {
        self.synced_segments_from(0).map(|it| it.size).sum::<u64>() + self.tail.bytes()
    }

    /// Below this offset batches may count as held without being durable, as an earlier config of its topic allowed.
    pub fn opted_out_below(&self) -> i64 {
        self.opted_out_below
    }

    /// Planted bugs.
    pub fn knobs(&self) -> &Knobs {
        &self.knobs
    }

    /// Everything below counts as held by this replica: it is durable, or written where the topic asks for no more.
    pub fn counted_end(&self) -> i64 {
        self.durable_end.max(self.written_end)
    }

    /// The range that a reader has failed to read, and that the scrubber has yet to verify.
    pub fn suspected(&self) -> Option<OffsetRange> {
        self.damage.suspected()
    }

    /// Whether a faulty or suspected range ends after `offset`.
    pub fn is_in_doubt_from(&self, offset: i64) -> bool {
        self.damage.is_in_doubt_from(offset)
    }
}
