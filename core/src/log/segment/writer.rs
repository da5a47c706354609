//! The state of a log's writes to its segments: the job in progress, when to roll, and how much of the tail is written
//! through.

use super::Segment;
use super::orphans::OrphanScan;
use crate::disk::Path;
use crate::format::checkpoint::CheckpointPosition;
use crate::time::Instant;

/// The stage of a log's background job. A write-behind passes through these in order.
#[derive(Clone, Debug, PartialEq)]
pub enum Job {
    /// An orphan scan, which must precede the first write to the directory.
    Looking(OrphanScan),
    /// Batches and index entries are being written.
    Writing {
        /// The operations in flight.
        pending: usize,
        /// The offset after the job's last batch.
        end: i64,
        /// The files to sync.
        files: Vec<Path>,
        /// A file was created, so the directory must be synced too.
        created: bool,
    },
    /// The files wait to be synced together with those of other partitions.
    Written {
        /// The offset after the job's last batch.
        end: i64,
        /// The files to sync.
        files: Vec<Path>,
        /// A file was created, so the directory must be synced too.
        created: bool,
    },
    /// The files and the directory are being synced.
    Syncing {
        /// The offset after the job's last batch.
        end: i64,
    },
    /// Everything is synced.
    Synced {
        /// The offset after the job's last batch.
        end: i64,
    },
}

/// How much of the tail is already in the files of the last segment.
#[derive(Clone, Debug, Default)]
pub struct Through {
    /// The tail's batches below this offset are durable in those files, after the data that the segment lists.
    pub(super) end: i64,
    /// The batches below this offset were recovered from extents, so only their headers are in memory.
    pub(super) cold_end: i64,
    pub(super) writing: Option<Writing>,
    /// An upper bound of the staged bytes that are neither written through nor being written.
    pub(super) fresh_bytes: u64,
    /// The base offset of the newest segment that a write-behind began, and the position of its first manifest.
    pub(super) listed_at: Option<(i64, CheckpointPosition)>,
}

/// The writes of a write-through in flight.
#[derive(Clone, Copy, Debug)]
pub struct Writing {
    /// The offset after their last batch. `None` once a write has failed or one of the batches was truncated.
    pub(super) end: Option<i64>,
    pub(super) pending: usize,
}

#[derive(Clone, Debug, Default)]
pub struct SegmentWriter {
    pub(super) job: Option<Job>,
    /// The last segment as it was when the write-behind began.
    pub(super) before_job: Option<Segment>,
    pub(super) job_number: u64,
    /// When the last write-behind or write-through began.
    pub(super) began_at: Instant,
    pub(super) through: Through,
    /// The last segment is closed. A file is never appended to after a start or after a failed write.
    pub(super) roll_next: bool,
    /// Segments roll by size and age. They do not while the shard has too many.
    pub(super) rolls: bool,
    /// A new segment is to begin at this offset.
    pub(super) roll_at: i64,
    /// The directory was scanned for orphan files since the start. This must happen before anything is written there,
    /// and before a recovered tail is discarded, because the scan compares the files with that tail.
    pub(super) orphans_scanned: bool,
}

impl SegmentWriter {
    pub fn new() -> SegmentWriter {
        SegmentWriter {
            roll_next: true,
            rolls: true,
            ..SegmentWriter::default()
        }
    }

    pub fn before_job(&self) -> Option<&Segment> {
        self.before_job.as_ref()
    }

    pub fn roll_at(&self) -> i64 {
        self.roll_at
    }

    pub fn set_roll_at(&mut self, offset: i64) {
        self.roll_at = offset;
    }

    /// Makes the next write begin a new segment.
    pub fn close_segment(&mut self) {
        self.roll_next = true;
    }

    pub fn is_segment_closed(&self) -> bool {
        self.roll_next
    }

    /// Counts a new batch towards the next write-through.
    pub fn appended(&mut self, bytes: u64) {
        self.through.fresh_bytes += bytes;
    }

    /// A replayed extent shows that the batches below `end` were written through.
    pub fn extent_replayed(&mut self, end: i64) {
        self.through.end = end;
    }
}
