//! The log of one partition, and the formats on disk that hold it.
//!
//! A [`Log`] is Kafka segments and, behind them, a tail that is in memory and in the shard's journal. The journal is
//! the authority. Segments are written behind from memory and synced at checkpoints; a manifest frame in the journal
//! then says what they hold, and journal space before the oldest frame still needed is recycled (design.md section
//! 3). What may be appended, and what retention removes, follows Kafka's `UnifiedLog` and `LogValidator`.
//!
//! A log knows no role: leader epoch and high watermark are arguments. It never asks the disk itself; it says what
//! is to be read or written, and is told the outcome.
//!
//! - `append.rs`, `producers.rs`, `refused.rs`, `epochs.rs` what enters it, and what follows from its batches
//! - `read.rs`, `youngest.rs` reads by offset and by time; `state.rs` what others may look at
//! - `journaled.rs`, `manifest.rs` what stands of it in the journal, and what is owed there
//! - `write_behind.rs`, `job.rs`, `retain.rs` segments come and go; `strays.rs`, `look.rs` files that nobody lists
//! - `journal.rs`, `frame.rs`, `rows.rs` the formats; `recovery.rs` what a start makes of a journal's bytes

mod append;
mod epochs;
pub mod frame;
mod job;
pub mod journal;
mod journaled;
mod look;
mod manifest;
mod producers;
mod read;
pub mod recovery;
mod refused;
mod retain;
pub mod rows;
mod state;
mod strays;
mod write_behind;
mod youngest;

pub use append::{
    admit_checked, is_compressed, is_transactional, is_zstd, unfit_at_sight, Admitted, AppendError,
    Appended,
};
pub use job::Job;
pub use manifest::SEGMENT_BYTES;
pub use producers::{Producers, Verdict, PRODUCER_WINDOW};
pub use read::{ColdRead, Place, Prefix, ReadPlan};
pub use refused::Refused;
pub use retain::{Ages, Retention};
pub use strays::{Looked, SET_ASIDE};

use bytes::Bytes;
use std::collections::{BTreeSet, VecDeque};

use crate::config::Knobs;
use crate::disk::Path;
use crate::ids::{PartitionId, Uuid};
use crate::log::rows::Row;
use crate::metadata::TopicConfig;
use crate::time::Instant;

/// A batch that is in memory and in the journal, and not yet known to be in a segment.
#[derive(Clone, Debug, PartialEq)]
pub struct TailBatch {
    /// Where it will stand and its seal; `position` is set when it is written behind.
    pub row: Row,
    /// Leader epoch.
    pub epoch: i32,
    /// Journal block that holds it; 0 while it is only staged.
    pub seq: u64,
    /// Whole batch in two pieces: patched head, untouched records.
    pub pieces: [Bytes; 2],
}

/// A segment file and what is known of it.
#[derive(Clone, Debug, PartialEq)]
pub struct Segment {
    /// Base offset: the file's name.
    pub base: i64,
    /// Offset after the last batch written to it.
    pub end: i64,
    /// Bytes written to it.
    pub size: u64,
    /// Rows in its side file.
    pub row_count: u64,
    /// Largest timestamp, ms.
    pub max_timestamp: i64,
    /// Wall time when its first batch was appended, ms.
    pub begun_ms: i64,
    /// Wall time when its last batch was appended, ms. With `begun_ms` it bounds what a producer's
    /// clock can do to retention (KIP-937).
    pub last_ms: i64,
    /// Rows, when loaded: of its batches that are in no tail any more.
    pub rows: Option<Vec<Row>>,
}

/// One log. Segments follow each other, the tail follows them, and durable end <= end ([`Log::check`]).
#[derive(Clone, Debug)]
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
    /// Segments, oldest first.
    segments: Vec<Segment>,
    /// (epoch, first offset), oldest first.
    epochs: Vec<(i32, i64)>,
    /// Idempotent producers.
    producers: Producers,
    /// What producers that are not among them are to send again first.
    refused: Refused,
    /// Journal block that holds the newest manifest (or the Create frame).
    manifest_seq: u64,
    /// A write-behind in progress.
    job: Option<Job>,
    /// The last segment as it was when that began, without its rows.
    before_job: Option<Segment>,
    /// How many rows of all segments are loaded.
    loaded_rows: usize,
    /// The segment whose rows were read last.
    read_segment: Option<i64>,
    /// When some were last read for that.
    rows_read_at: Instant,
    /// When a write-behind last began.
    written_behind_at: Instant,
    /// The next write-behind begins a new segment: after boot, and after a failed write, a file is
    /// never appended to again.
    roll_next: bool,
    /// Segments roll by size and age; not while they are too many for the journal to list.
    rolls: bool,
    /// In this life its folder was looked through for files that no manifest lists ([`Looked`]): before
    /// anything is written there, and before a tail that was read back leaves otherwise, as files are
    /// compared with it.
    listed: bool,
    /// Base offsets of dropped segments, and of files that no manifest knew, until a manifest that says
    /// so is durable.
    to_drop: BTreeSet<i64>,
    /// Base offsets of dropped segments whose files may still be there: manifests name them until the
    /// files are durably gone.
    gone: BTreeSet<i64>,
    /// Metadata offset at which its topic was last seen by this log: only metadata that is further
    /// says, by not having the topic, that it was deleted (design.md section 4). `i64::MAX` once the
    /// topic was missed in metadata that was not further: no later metadata can say so any more.
    seen: i64,
    /// A manifest is owed though no data was written (segments dropped).
    manifest_owed: bool,
    /// A manifest is staged or in flight.
    manifest_pending: bool,
    /// A log start on its way to the journal: manifests staged after it must not undo it.
    pending_start: i64,
    /// While the journal is read back: records below this offset are in a manifest yet to come.
    awaits_manifest: Option<i64>,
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
            config: TopicConfig::default(),
            log_start: 0,
            log_end: 0,
            durable_end: 0,
            written_end: 0,
            tail: VecDeque::new(),
            tail_bytes: 0,
            segments: Vec::new(),
            epochs: Vec::new(),
            producers: Producers::default(),
            refused: Refused::default(),
            manifest_seq: 0,
            job: None,
            before_job: None,
            loaded_rows: 0,
            read_segment: None,
            rows_read_at: Instant(0),
            written_behind_at: Instant(0),
            roll_next: true,
            rolls: true,
            listed: false,
            to_drop: BTreeSet::new(),
            gone: BTreeSet::new(),
            seen: -1,
            manifest_owed: false,
            manifest_pending: false,
            pending_start: 0,
            awaits_manifest: None,
            job_number: 0,
            knobs: Knobs::default(),
        }
    }

    /// Batches at the front of the tail that the log start has passed: they go with the next manifest.
    pub fn passed(&self) -> usize {
        let start = self.log_start - i64::from(self.knobs.has(90));
        self.tail.partition_point(|batch| batch.row.next <= start)
    }

    /// Offset from which on the tail alone holds the log, when no write-behind is in progress.
    pub fn covered_end(&self) -> i64 {
        let first = self.tail.get(self.passed());
        first.map_or(self.log_end, |batch| batch.row.base)
    }

    /// The segment file with this base offset, in Kafka's naming.
    pub fn segment_path(&self, base: i64) -> Path {
        format!("{}/{base:020}.log", self.dir).into()
    }

    /// The side file of that segment.
    pub fn rows_path(&self, base: i64) -> Path {
        format!("{}/{base:020}.seal", self.dir).into()
    }

    /// A block with batches up to `end` must be synced before they are acknowledged.
    pub fn must_sync(&self, end: i64) -> bool {
        !self.config.opts_out_of_syncing() || end - self.durable_end >= self.config.flush_messages
    }

    /// Rows can be read again. Those of the segment that is being filled stay at hand.
    fn forget_sealed_rows(&mut self) {
        let sealed = self.segments.len().saturating_sub(1);
        let sealed = self.segments[..sealed].iter_mut();
        sealed.for_each(|segment| segment.rows = None);
        self.count_rows();
    }

    /// Their room is wanted.
    pub fn forget_rows(&mut self) {
        self.segments.iter_mut().for_each(|it| it.rows = None);
        self.loaded_rows = 0;
    }

    fn count_rows(&mut self) {
        self.loaded_rows = self.rows_at_hand();
    }

    fn rows_at_hand(&self) -> usize {
        let loaded = self.segments.iter().filter_map(|it| it.rows.as_ref());
        loaded.map(Vec::len).sum()
    }

    /// The segment as far as its files are there: what is being written stands in the tail as well.
    fn on_disk<'a>(&'a self, segment: &'a Segment) -> &'a Segment {
        let before = self.before_job.as_ref().filter(|_| self.job.is_some());
        let before = before.filter(|before| before.base == segment.base);
        before.unwrap_or(segment)
    }

    /// Nothing of it is on its way to its files or the journal's manifest.
    pub fn is_idle(&self) -> bool {
        self.job.is_none() && !self.manifest_pending
    }

    /// A write-behind has not come to its manifest yet.
    pub fn is_writing(&self) -> bool {
        matches!(
            self.job,
            Some(Job::Looking(_) | Job::Writing { .. } | Job::Written { .. } | Job::Syncing { .. })
        )
    }

    /// A manifest that is owed would let a block go: one that only drops segments leaves the batches
    /// of the tail where they are.
    pub fn would_free(&self) -> bool {
        self.tail.is_empty() || self.passed() > 0
    }

    /// The manifest that is owed would only drop files that a failed write-behind has begun.
    pub fn owes_only_begun(&self) -> bool {
        let end = self.covered_end();
        let begun = !self.to_drop.is_empty() && self.to_drop.iter().all(|base| *base >= end);
        begun && !self.would_free()
    }

    /// Oldest journal block this log still needs.
    pub fn oldest_seq(&self) -> u64 {
        match self.tail.front() {
            Some(batch) if batch.seq > 0 => batch.seq.min(self.manifest_seq),
            _ => self.manifest_seq,
        }
    }

    /// Panics if an invariant is broken (P1, P2 of `failures.md`).
    pub fn check(&self) {
        assert!(
            self.durable_end <= self.log_end,
            "{:?}: durable beyond the end",
            self.id
        );
        assert_eq!(self.rows_at_hand(), self.loaded_rows);
        if let Some(fault) = self.fault() {
            panic!("{:?}: {fault}", self.id);
        }
    }

    /// A segment of this base offset is not listed any more, and its files may still be there.
    fn is_dropped(&self, base: i64) -> bool {
        self.to_drop.contains(&base) || self.gone.contains(&base)
    }

    /// What in this log does not fit together, if anything: segments, tail, epochs and the ends of
    /// the log. What a journal holds is held against it before it serves.
    pub fn fault(&self) -> Option<String> {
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
            if self.is_dropped(segment.base) {
                return Some("a listed segment is to be unlinked".into());
            }
        }
        if let (Some(end), Some(front)) = (next, self.tail.front()) {
            let follows = end == front.row.base || (self.job.is_some() && end > front.row.base);
            if !follows {
                return Some("tail does not follow the segments".into());
            }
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
