//! Remembers the purpose of each disk operation that storage has in flight.

use std::collections::BTreeMap;

use crate::disk::{DiskRequest, Path};
use crate::format::pieces::Pieces;
use crate::format::ring::Extent;
use crate::format::ring_scan::Recovered;
use crate::ids::{OpId, PartitionId};
use crate::log::{ColdRead, Log};
use crate::metadata::METADATA;
use crate::turn::Turn;

/// Identifies a write-behind or an orphan scan, so that a late completion of an earlier one is ignored.
#[derive(Clone, Copy, Debug)]
pub struct JobId {
    pub partition: PartitionId,
    pub number: u64,
}

impl JobId {
    /// The latest job of this log.
    pub fn of(log: &Log) -> JobId {
        JobId {
            partition: log.id(),
            number: log.job_number(),
        }
    }
}

/// The purpose of a disk operation.
#[derive(Clone, Debug)]
pub enum DiskTask {
    ListJournal,
    /// Reads the next piece of a journal of `size` bytes.
    ReadJournal {
        read: Pieces,
        size: u64,
    },
    /// Reads the proved part of a checkpoint file. The journal is replayed afterwards.
    ReadCheckpoints {
        journal: Box<Recovered>,
        file: u32,
        extent: Extent,
    },
    /// Writes to the checkpoint file of this number.
    WriteCheckpoints(u32),
    /// One step of creating the journal.
    Format,
    /// Syncs the recovered journal.
    Open,
    /// Writes a journal block.
    Block,
    /// Extends the journal file to this many pages.
    Grow(u64),
    /// Writes a file header that names `pages` pages, or erases a torn block. The pages in `left` follow.
    Header {
        left: Vec<u64>,
        pages: u64,
    },
    /// Writes zeroes over freed journal blocks.
    Wipe,
    WriteBehind(JobId),
    /// Syncs the files of these write-behind jobs.
    SyncJobs(Vec<JobId>),
    WriteThrough(PartitionId),
    OrphanScan(JobId),
    /// Unlinks a leftover file in the journal directory.
    Leftover(Path),
    /// Removes the journal that resharding has emptied.
    RemoveJournal,
    /// One step of removing the directory of a dropped partition.
    RemoveDirectory(PartitionId),
    /// Makes the removal of these partitions' directories durable.
    SyncRemoved(Vec<PartitionId>),
    /// Unlinks files of dropped segments, or syncs their directory.
    Unlink(PartitionId),
    /// Belongs to the compaction pass with the number `pass`.
    Clean {
        partition: PartitionId,
        pass: u64,
        op: CleanerOp,
    },
    /// Belongs to the scrubber or to its repair.
    Scrub(PartitionId),
}

/// A disk operation of a compaction pass.
#[derive(Clone, Debug)]
pub enum CleanerOp {
    Read(ColdRead),
    Write,
    Sync,
}

/// The operations in flight.
#[derive(Clone, Debug, Default)]
pub struct DiskOps(BTreeMap<OpId, DiskTask>);

impl DiskOps {
    pub fn submit(&mut self, turn: &mut Turn, request: DiskRequest, task: DiskTask) {
        self.0.insert(turn.disk(request), task);
    }

    pub fn complete(&mut self, op: OpId) -> Option<DiskTask> {
        self.0.remove(&op)
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether an operation may still write a file of this partition, which would create its directory again.
    pub fn may_write_to(&self, id: PartitionId) -> bool {
        self.0.values().any(|task| match task {
            DiskTask::WriteBehind(JobId { partition, .. })
            | DiskTask::WriteThrough(partition)
            | DiskTask::Clean { partition, .. }
            | DiskTask::Scrub(partition) => *partition == id,
            _ => false,
        })
    }

    /// Whether a scan, unlink or sync of this partition is in flight. A later replica of the same partition would take
    /// its completion for its own.
    pub fn is_maintaining(&self, id: PartitionId) -> bool {
        self.0.values().any(|task| match task {
            DiskTask::OrphanScan(JobId { partition, .. }) | DiskTask::Unlink(partition) => {
                *partition == id
            }
            DiskTask::SyncJobs(jobs) => jobs.iter().any(|job| job.partition == id),
            _ => false,
        })
    }

    /// The oldest operation outside the journal that holds up an acknowledgement, or the metadata.
    pub fn oldest_awaited(&self) -> Option<OpId> {
        let found = self.0.iter().find(|(_, task)| match task {
            DiskTask::WriteThrough(_) => true,
            // A broker that waits for this scan learns of no leadership, so it never writes a block that could stall.
            DiskTask::OrphanScan(job) => job.partition == METADATA,
            _ => false,
        });
        found.map(|(op, _)| *op)
    }
}
