//! What each disk operation of storage is for.

use crate::disk::Path;
use crate::ids::PartitionId;
use crate::log::format::pieces::Pieces;
use crate::log::format::ring::Extent;
use crate::log::format::ring_scan::Recovered;
use crate::log::ColdRead;

/// What a disk operation was for.
#[derive(Clone, Debug)]
pub enum DiskTask {
    ListJournal,
    /// The next piece of a journal of this size.
    ReadJournal(Pieces, u64),
    /// So much of the checkpoint file of this number, before that journal is replayed.
    ReadCheckpoints(Box<Recovered>, (u32, Extent)),
    Checkpoint(u32),
    Format,
    Open,
    Block,
    Grow(u64),
    /// A copy of the journal's header, which names so many pages; these are left.
    Header {
        left: Vec<u64>,
        pages: u64,
    },
    Job(PartitionId, u64),
    /// Batches or rows that are written through.
    Through(PartitionId),
    /// A folder that may hold files nobody lists.
    Strays(PartitionId, u64),
    /// A file of a shard that does not run.
    Leftover(Path),
    SyncJobs(Vec<(PartitionId, u64)>),
    Leave,
    /// The folder of a partition that is gone.
    Remove(PartitionId),
    SyncRemoved(Vec<PartitionId>),
    /// Files of dropped segments.
    Unlink(PartitionId),
    /// Of the compaction of this number.
    Clean(PartitionId, u64, Cleans),
    /// Of the scrubber, or its repair.
    Scrub(PartitionId),
}

/// What an operation of a compaction is for.
#[derive(Clone, Debug)]
pub enum Cleans {
    Read(ColdRead),
    Write,
    Sync,
}
