//! Read-only accessors of a [`Log`].

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;

use super::{Log, OffsetRange, Producers, Segment, SegmentName, TailBatch};
use crate::format::batch_index::BatchEntry;
use crate::ids::{PartitionId, Uuid};
use crate::image::TopicConfig;
use crate::planted::Knobs;
use crate::time::Instant;

impl Log {
    /// The partition.
    pub fn id(&self) -> PartitionId {
        self.id
    }

    /// The cluster id, which is part of every identity checksum.
    pub fn cluster(&self) -> Uuid {
        self.cluster
    }

    /// The directory of the segments, relative to the data directory.
    pub fn dir(&self) -> &str {
        &self.dir
    }

    /// The topic's config.
    pub fn config(&self) -> &TopicConfig {
        &self.config
    }

    /// The log start offset.
    pub fn start(&self) -> i64 {
        self.log_start
    }

    /// The highest log start that was staged. It may not be durable yet.
    pub fn pending_start(&self) -> i64 {
        self.pending_start
    }

    /// The log end offset.
    pub fn end(&self) -> i64 {
        self.log_end
    }

    /// The batches below this offset are durable on this broker.
    pub fn durable_end(&self) -> i64 {
        self.durable_end
    }

    /// The batches that no segment lists yet, oldest first.
    pub fn tail(&self) -> &VecDeque<TailBatch> {
        &self.tail
    }

    /// The size of the tail.
    pub fn tail_bytes(&self) -> u64 {
        self.tail.bytes()
    }

    /// The segments, oldest first.
    pub fn segments(&self) -> &[Segment] {
        &self.segments
    }

    /// Each leader epoch with its first offset, oldest first.
    pub fn epochs(&self) -> &[(i32, i64)] {
        &self.epochs
    }

    /// The table of idempotent producers.
    pub fn producers(&self) -> &Producers {
        self.producers.table()
    }

    /// See [`Producers::batches_below`].
    pub(crate) fn producers_below(&self, offset: i64, most: usize) -> Vec<Bytes> {
        let tail = self.tail.iter().filter_map(TailBatch::producer_header);
        self.producers().batches_below(tail, offset, most)
    }

    /// The number of producers that must resend a refused batch.
    pub fn refusals(&self) -> usize {
        self.producers.refusals()
    }

    /// The batch index entries in memory, by page.
    pub fn cached_index_pages(&self) -> impl Iterator<Item = &[BatchEntry]> {
        self.index_cache.pages()
    }

    /// When an index page was last read from the disk.
    pub fn index_read_at(&self) -> Instant {
        self.index_cache.read_at()
    }

    /// Dropped segments that storage has not taken over for unlinking yet.
    pub fn to_drop(&self) -> &BTreeSet<SegmentName> {
        self.dropped.to_drop()
    }

    /// Dropped segments whose files storage is unlinking.
    pub fn to_unlink(&self) -> &BTreeSet<SegmentName> {
        self.dropped.to_unlink()
    }

    /// The metadata offset at which the topic was last seen. Only a later image can prove, by lacking the topic, that
    /// it was deleted. It is `i64::MAX` after the metadata was rolled back, until an image has the topic again.
    pub fn topic_seen_at(&self) -> i64 {
        self.topic_seen_at
    }

    /// The batches below this offset are committed, or will be as soon as they are below [`Log::durable_end`].
    pub fn committed(&self) -> i64 {
        self.committed
    }

    /// The ranges whose last read failed, in order.
    pub fn faulty(&self) -> &[OffsetRange] {
        self.damage.faulty()
    }

    /// Whether the log has never had a record and waits for no retry.
    pub fn is_unused(&self) -> bool {
        self.log_end == 0 && self.refusals() == 0
    }

    /// The bytes of all batches, in the segments and in the tail.
    pub fn size(&self) -> u64 {
        self.synced_segments_from(0).map(|it| it.size).sum::<u64>() + self.tail.bytes()
    }

    /// The planted bugs of the shard.
    pub fn knobs(&self) -> &Knobs {
        &self.knobs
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
