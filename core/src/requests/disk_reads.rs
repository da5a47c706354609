//! Tracks the segment reads of fetches and timestamp lookups, and bounds the index bytes that they load at once.

use std::collections::{BTreeMap, VecDeque};

use super::isolation::Isolation;
use super::query::lookups::Lookup;
use crate::api::PartitionFetched;
use crate::ids::{OpId, OpOwner, PartId, PartitionId};
use crate::log::{AbortSearch, ColdRead};
use crate::turn::Turn;

/// The limit that ends the read of a partition.
#[derive(Clone, Copy, Debug)]
pub enum Limit {
    /// The byte limit of the whole request.
    Request,
    /// The client's byte limit for this partition.
    Partition(usize),
}

/// What a fetch wants of one partition: the records from `offset` on.
#[derive(Clone, Copy, Debug)]
pub struct FetchRead {
    pub at: PartId,
    pub offset: i64,
    /// See [`super::pending::PendingRequest::until`].
    pub until: i64,
    pub limit: usize,
    /// Return the first batch even if it exceeds `limit`.
    pub whole: bool,
    /// The origin of `limit`.
    pub by: Limit,
    pub isolation: Isolation,
}

/// The result of a read_committed fetch, while its aborted transactions are searched.
#[derive(Clone, Debug)]
pub struct AwaitsAborted {
    pub part: PartitionFetched,
    pub search: AbortSearch,
    /// [`Log::swaps`](crate::log::Log::swaps) when its records were known to be the log's.
    pub swaps: u64,
}

/// What a read is for.
#[derive(Clone, Debug)]
pub enum ReadFor {
    /// The records of a fetch, or an index page that leads to them.
    Fetch(FetchRead),
    /// An index page with aborted ranges, for a fetch that has its records.
    Aborted(FetchRead, Box<AwaitsAborted>),
    /// The batch that a timestamp lookup searches next.
    Time(Lookup),
}

/// A read in progress.
#[derive(Clone, Debug)]
pub struct DiskRead {
    pub id: PartitionId,
    pub purpose: ReadFor,
    pub read: ColdRead,
}

impl DiskRead {
    pub fn is_lookup(&self) -> bool {
        matches!(self.purpose, ReadFor::Time(_))
    }
}

/// The running and the waiting reads. One request can start in a thousand segments, so reads of index pages wait while
/// the running ones would fill the index cache.
#[derive(Clone, Debug, Default)]
pub struct DiskReads {
    running: BTreeMap<OpId, DiskRead>,
    waiting: VecDeque<DiskRead>,
    /// Index bytes that are being read.
    row_bytes: u64,
}

impl DiskReads {
    /// Starts the read, or queues it until its index page fits.
    pub fn start(&mut self, turn: &mut Turn, pending: DiskRead) {
        match pending.read.index_bytes() {
            0 => self.run(turn, pending),
            _ => {
                self.waiting.push_back(pending);
                self.run_waiting(turn);
            }
        }
    }

    fn run(&mut self, turn: &mut Turn, pending: DiskRead) {
        self.row_bytes += pending.read.index_bytes();
        let op = turn.disk_for(OpOwner::Requests, pending.read.request());
        self.running.insert(op, pending);
    }

    fn run_waiting(&mut self, turn: &mut Turn) {
        let most = turn.config.limits.row_bytes;
        let fits = |held: u64, next: &DiskRead| held == 0 || held + next.read.index_bytes() <= most;
        while self
            .waiting
            .front()
            .is_some_and(|next| fits(self.row_bytes, next))
        {
            if let Some(next) = self.waiting.pop_front() {
                self.run(turn, next);
            }
        }
    }

    /// The running read of this disk operation.
    pub fn get(&self, op: OpId) -> Option<&DiskRead> {
        self.running.get(&op)
    }

    /// Removes a finished read, and starts those that waited for it.
    pub fn end(&mut self, turn: &mut Turn, op: OpId) -> Option<DiskRead> {
        let pending = self.running.remove(&op)?;
        self.row_bytes -= pending.read.index_bytes();
        self.run_waiting(turn);
        Some(pending)
    }

    /// Counts the reads of timestamp lookups.
    pub fn lookups(&self) -> usize {
        let all = self.running.values().chain(&self.waiting);
        all.filter(|pending| pending.is_lookup()).count()
    }

    pub fn len(&self) -> usize {
        self.running.len() + self.waiting.len()
    }
}
