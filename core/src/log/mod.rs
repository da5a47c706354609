//! The log of one partition, and the formats on disk that hold it.
//!
//! A [`Log`] is Kafka segments and, behind them, a tail that is in memory and in the shard's journal. The journal is
//! the authority. Segments are written behind from memory and synced at checkpoints; a manifest in the checkpoint log
//! then says what they hold, and journal space before the oldest frame still needed is recycled (design.md section
//! 3). What may be appended, and what retention removes, follows Kafka's `UnifiedLog` and `LogValidator`.
//!
//! A log knows no role: leader epoch and high watermark are arguments. It never asks the disk itself; it says what
//! is to be read or written, and is told the outcome.
//!
//! - `append.rs`, `producers.rs`, `refused.rs`, `epochs.rs` what enters it, and what follows from its batches
//! - `read.rs`, `youngest.rs` reads by offset and by time; `empty_batches.rs` what consumers are spared; `state.rs` what others may look at
//! - `journaled.rs`, `manifest.rs` what it tells the journal and the checkpoint log; `replay.rs` the way back
//! - `truncate.rs` what is cut off its end; `retain.rs` what goes at its start; `compaction.rs` what goes by key
//! - `segment.rs`, `write_behind.rs`, `job.rs`, `write_through.rs`, `through.rs` segments; `strays.rs`, `look.rs` files that nobody lists
//! - `walk.rs` segments are verified; `damage.rs` what is suspected, and repaired
//! - `journal.rs`, `frame.rs`, `checkpoint.rs`, `rows.rs` the formats; `recovery.rs`, `pieces.rs` a journal's whole blocks

mod append;
mod append_times;
mod compaction;
mod empty_batches;
mod epochs;
pub mod format;
mod look;
mod max_timestamp;
mod persist;
pub(crate) mod planted;
mod producer;
mod read;
mod retention;
mod segment;
mod state;
mod through;
mod truncate;

#[doc(hidden)]
pub use crate::legacy::log::*;
pub use append::{precheck_batch, validate_checked, AppendError, Appended, ValidatedBatch};
pub use compaction::rewrite::CompactionDue;
pub use persist::journaled::Position;
pub use producer::refused::Refused;
pub use producer::table::{Producer, Producers, SequenceCheck, PRODUCER_WINDOW};
pub use read::{ColdRead, Prefix, ReadPlan, TimeLookup};
pub use retention::{Ages, Retention};
pub use segment::orphans::{OrphanScanStep, SET_ASIDE};
pub use segment::verify::{SegmentVerifier, Verified};
pub use segment::writer::Job;
pub use segment::{OffsetRange, Page, PageStart, Segment, SegmentName};
pub use truncate::Committed;

use bytes::Bytes;
use std::collections::{BTreeSet, VecDeque};

use crate::batch::{header_alone, BatchHeader};
use crate::config::Knobs;
use crate::disk::Path;
use crate::ids::{PartitionId, Uuid};
use crate::log::format::batch_index::BatchEntry;
use crate::metadata::TopicConfig;
use crate::time::Instant;
use segment::LoadedRows;
use through::Through;

/// A batch that the journal has, whole or as an extent, and that no segment lists yet.
#[derive(Clone, Debug, PartialEq)]
pub struct TailBatch {
    /// Where it will stand and its seal; `position` is set when it is written behind or through.
    pub row: BatchEntry,

    /// Journal block that holds it; 0 while it is only staged.
    pub seq: u64,
    /// Whole batch in two pieces: patched head, untouched records. The second is empty if it [`Log::is_cold`].
    pub pieces: [Bytes; 2],
}

impl TailBatch {
    /// Its head, if it is of an idempotent producer.
    fn producer_head(&self) -> Option<BatchHeader> {
        header_alone(&self.pieces[0])
            .ok()
            .filter(BatchHeader::has_producer)
    }
}

/// No disk holds as many bytes.
const BYTES_MAX: u64 = u64::MAX / 4;

/// One log. Segments follow each other, the tail follows them, and durable end <= end ([`Log::check`]).
#[derive(Clone, Debug, Default)]
pub struct Log {
    /// Which partition.
    id: PartitionId,
    /// Cluster, for seals.
    cluster: Uuid,
    /// Its folder below the data folder.
    dir: String,
    /// The topic's configs.
    config: TopicConfig,
    /// First offset kept.
    log_start: i64,
    /// Next offset to give out.
    log_end: i64,
    /// Everything below is durable here.
    durable_end: i64,
    /// Everything below is written, and need not be durable to count: its topic opted out of syncing.
    written_end: i64,
    /// Batches after the last checkpoint, oldest first.
    tail: VecDeque<TailBatch>,
    /// Bytes in `tail`.
    tail_bytes: u64,
    /// (end, wall time) by rising offsets: the leader had appended the tail below `end` by that time.
    backdated: Vec<(i64, i64)>,
    /// Segments, oldest first.
    segments: Vec<Segment>,
    /// (epoch, first offset), oldest first.
    epochs: Vec<(i32, i64)>,
    /// Idempotent producers.
    producers: Producers,
    /// What producers that are not among them are to send again first.
    refused: Refused,
    /// See [`Log::lead_shared`].
    is_shared: bool,
    /// What it holds below is committed, or will be as soon as it counts as held.
    committed: i64,
    /// How often it was truncated.
    generation: u32,
    /// Generation of the last batch that has left the tail.
    end_generation: u32,
    /// Its first block in this journal; 0 until that is durable.
    since: u64,
    /// The oldest block that says something of it which is neither in its tail nor in a manifest.
    unlisted_seq: Option<u64>,
    /// The oldest block that it needed before a truncation that is not durable yet.
    cut_seq: Option<u64>,
    /// Number of the checkpoint file with its last manifest; 0 if there is none.
    checkpoint_file: u32,
    /// Segments that begin below are as that manifest has them.
    unchanged_below: i64,
    /// A segment is to begin at this offset.
    roll_at: i64,
    /// What could not be read when it was last tried, in order.
    faulty: Vec<OffsetRange>,
    /// See [`Log::suspect`].
    suspected: Option<OffsetRange>,
    /// A write-behind in progress.
    job: Option<Job>,
    /// The last segment as it was when that began.
    before_job: Option<Segment>,
    /// What of the tail stands in that segment's files already.
    through: Through,
    /// Rows of segments that are in memory.
    rows: LoadedRows,
    /// When some were last read.
    rows_read_at: Instant,
    /// When a write-behind last began.
    written_behind_at: Instant,
    /// The next write-behind begins a new segment: after boot, and after a failed write, a file is
    /// never appended to again.
    roll_next: bool,
    /// Segments roll by size and age; not while the shard has too many.
    rolls: bool,
    /// In this life its folder was looked through for files that no manifest lists ([`OrphanScanStep`]): before
    /// anything is written there, and before a tail that was read back leaves otherwise, as files are
    /// compared with it.
    listed: bool,
    /// Dropped segments, and files that no manifest knew, until they are given to be unlinked.
    to_drop: BTreeSet<SegmentName>,
    /// Segments that compaction has replaced, while a start might still list them.
    replaced: BTreeSet<SegmentName>,
    /// The last number that compaction has given to a segment, and how often it has swapped one in, in this life.
    cleanings: u32,
    swaps: u64,
    /// See [`Log::horizon_delay_ms`].
    horizon_delay_ms: i64,
    /// See [`Log::cleaned_to`].
    cleaned_to: i64,
    /// See [`Log::cleaned_by_all`]; `None` if there is no other replica.
    cleaned_by_all: Option<i64>,
    /// Below this offset batches may count as held without being durable: their topic has opted out of syncing.
    opted_out_below: i64,
    /// Dropped segments whose files may still be there: manifests name them until the
    /// files are durably gone.
    gone: BTreeSet<SegmentName>,
    /// Metadata offset at which its topic was last seen by this log: only metadata that is further
    /// says, by not having the topic, that it was deleted (design.md section 4). `i64::MAX` once the
    /// metadata has gone back behind that: none can say so any more until it has the topic again.
    seen: i64,
    /// Frames that repeat its tail are staged.
    carrying: bool,
    /// The highest log start that was staged.
    pending_start: i64,
    /// While the journal is read back: it goes on at this offset, beyond the log's end.
    hole: Option<i64>,
    /// Number of the newest write-behind; completions of an older one are ignored.
    job_number: u64,
    /// Planted bugs, as the shard's config has them.
    knobs: Knobs,
}

impl Log {
    /// A log without a record.
    pub fn empty(id: PartitionId, cluster: Uuid, dir: String) -> Log {
        Log {
            id,
            cluster,
            dir,
            roll_next: true,
            rolls: true,
            seen: -1,
            ..Log::default()
        }
    }

    /// Batches at the front of the tail that the log start has passed: they go with the next manifest. None does while the
    /// last segment is pinned, which would leave a gap behind that.
    pub fn batches_below_start(&self) -> usize {
        if self.is_pinned() {
            return 0;
        }
        let start = self.log_start - i64::from(planted!(self, KeepBatchEndingAtLogStart));
        self.tail.partition_point(|batch| batch.row.next <= start)
    }

    /// Offset at which the tail begins: the end of its last checkpoint.
    pub fn tail_start(&self) -> i64 {
        self.tail
            .front()
            .map_or(self.log_end, |batch| batch.row.base)
    }

    /// Everything below is durable here and committed: it may be written behind.
    pub fn stable_end(&self) -> i64 {
        self.durable_end.min(self.committed)
    }

    /// The segment file of this name. Kafka's tools take what stands before the first dot for its base offset.
    pub fn segment_path(&self, name: SegmentName) -> Path {
        format!("{}/{name}.log", self.dir).into()
    }

    /// The side file of that segment.
    pub fn index_path(&self, name: SegmentName) -> Path {
        format!("{}/{name}.seal", self.dir).into()
    }

    /// A block with batches up to `end` must be synced before they are acknowledged.
    pub fn must_sync(&self, end: i64) -> bool {
        !self.config.opts_out_of_syncing() || end - self.durable_end >= self.config.flush_messages
    }

    /// The room of its rows is wanted; they can be read again.
    pub(crate) fn clear_index_cache(&mut self) {
        self.rows = LoadedRows::default();
    }

    /// The segments that end after this offset, as far as their files are synced: what is being written stands in the
    /// tail as well.
    fn stored_from(&self, offset: i64) -> impl DoubleEndedIterator<Item = &Segment> {
        let stored = &self.segments[..self
            .segments
            .partition_point(|it| it.base < self.tail_start())];
        let later = stored[stored.partition_point(|it| it.end <= offset)..].iter();
        let before = self
            .before_job
            .as_ref()
            .filter(|_| !planted!(self, RelyOnUnsyncedWriteBehind));
        let synced = later.map(move |it| {
            before
                .filter(|before| before.name() == it.name())
                .unwrap_or(it)
        });
        synced.filter(move |it| it.end > offset)
    }

    /// Its tail is neither being written behind nor carried forward.
    pub fn is_idle(&self) -> bool {
        self.job.is_none() && !self.carrying
    }

    /// The block with the first batch of its tail, unless that is only staged.
    pub fn tail_seq(&self) -> Option<u64> {
        self.tail
            .front()
            .map(|batch| batch.seq)
            .filter(|seq| *seq > 0)
    }

    /// Oldest journal block this log still needs.
    pub fn oldest_seq(&self) -> Option<u64> {
        let unlisted = self
            .unlisted_seq
            .filter(|_| !planted!(self, JournalFreesUncheckpointedFrames));
        [self.tail_seq(), unlisted, self.cut_seq]
            .into_iter()
            .flatten()
            .min()
    }

    /// Panics if an invariant is broken (P1, P2 of `failures.md`).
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

    /// A segment of this name is not listed any more, and its files may still be there.
    fn is_dropped(&self, name: SegmentName) -> bool {
        [&self.to_drop, &self.gone, &self.replaced]
            .iter()
            .any(|it| it.contains(&name))
    }

    /// A segment of this name is listed.
    fn is_listed(&self, name: SegmentName) -> bool {
        self.segments
            .binary_search_by_key(&name, Segment::name)
            .is_ok()
    }

    /// What in this log does not fit together, if anything: segments, tail, epochs and the ends of
    /// the log. What a journal holds is held against it before it serves.
    pub fn find_inconsistency(&self) -> Option<String> {
        if let Some(to) = self
            .hole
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
            return Some("no disk holds its segments".into());
        }
        if self.log_start > self.log_end {
            let (start, end) = (self.log_start, self.log_end);
            return Some(format!("the log starts at {start} and ends at {end}"));
        }
        let mut next = self.segments.first().map(|segment| segment.base);
        for segment in &self.segments {
            if Some(segment.base) != next || segment.end < segment.base {
                return Some("segments leave a gap".into());
            }
            next = Some(segment.end);
            if self.is_dropped(segment.name()) {
                return Some("a listed segment is to be unlinked".into());
            }
        }
        if let (Some(end), Some(front)) = (next, self.tail.front()) {
            let follows = end == front.row.base || (self.job.is_some() && end > front.row.base);
            if !follows {
                return Some("tail does not follow the segments".into());
            }
        }
        if self.through_count() > 0 && self.segments.last().is_none_or(|it| it.cleaning > 0) {
            return Some("extents are in no segment".into());
        }
        // A block is freed with the oldest batch in it: later ones must not stand before it.
        let placed = self.tail.iter().map(|batch| batch.seq);
        let placed = placed.map(|seq| if seq == 0 { u64::MAX } else { seq });
        if !placed.is_sorted() {
            return Some("tail out of order".into());
        }
        // P1: the log ends where its last batch does.
        let end = self.tail.back().map(|batch| batch.row.next).or(next);
        if end.is_some_and(|end| end != self.log_end) {
            return Some(format!("end {end:?} and {}", self.log_end));
        }
        let mut pairs = self.epochs.windows(2);
        let ascend = pairs.all(|w| w[0].0 < w[1].0 && w[0].1 < w[1].1);
        (!ascend).then(|| format!("epochs {:?}", self.epochs))
    }
}

#[cfg(test)]
mod tests;
