//! What of a tail stands in the last segment's files already: see `write_through.rs`.

use crate::log::format::checkpoint::CheckpointPosition;

/// How far a log is written through.
#[derive(Clone, Debug, Default)]
pub struct Through {
    /// The batches of the tail below this offset are durable in the files of the last segment, behind what that lists.
    pub(super) end: i64,
    /// Of those below this one only the heads are in memory: a start has found them.
    pub(super) cold_end: i64,
    pub(super) writing: Option<Writing>,
    /// No more bytes than these are staged and neither written through nor being so.
    pub(super) fresh_bytes: u64,
    /// The base of the last segment that a write-behind has begun, and where in the checkpoint log it is first listed.
    pub(super) listed_at: Option<(i64, CheckpointPosition)>,
}

/// Writes that are under way.
#[derive(Clone, Copy, Debug)]
pub struct Writing {
    /// Offset after their last batch; `None` once one has failed, or a batch of theirs is cut off.
    pub(super) end: Option<i64>,
    pub(super) pending: usize,
}

impl Through {
    /// A batch of so many bytes has come.
    pub fn appended(&mut self, bytes: u64) {
        self.fresh_bytes += bytes;
    }

    /// A frame that is replayed says so of the batches below this offset.
    pub fn replayed(&mut self, end: i64) {
        self.end = end;
    }
}
