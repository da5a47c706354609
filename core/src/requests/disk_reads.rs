//! Reads of segments that are on their way.

use std::collections::{BTreeMap, VecDeque};

use super::query::lookups::Lookup;
use crate::ids::{OpId, PartId, PartitionId};
use crate::log::ColdRead;
use crate::turn::Turn;

/// What ends a read of a partition that has more.
#[derive(Clone, Copy, Debug)]
pub enum Limit {
    /// What all partitions of a request may give together.
    Request,
    /// What the client takes of this one, bytes.
    Partition(usize),
}

/// What a read is for.
#[derive(Clone, Debug)]
pub enum ReadFor {
    /// A part of an ask: records from an offset on.
    Fetch {
        at: PartId,
        offset: i64,
        limit: usize,
        /// The first batch in any case, if it is larger than `limit`.
        whole: bool,
        /// Which limit it is.
        by: Limit,
    },
    /// The batch that a lookup by time is to look into.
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

/// All of them. Of rows no more are read at once than may be kept: a request may ask for the beginnings of a thousand
/// segments.
#[derive(Clone, Debug, Default)]
pub struct DiskReads {
    running: BTreeMap<OpId, DiskRead>,
    waiting: VecDeque<DiskRead>,
    /// Bytes of rows that are being read.
    row_bytes: u64,
}

impl DiskReads {
    /// Read this, once there is room.
    pub fn start(&mut self, turn: &mut Turn, pending: DiskRead) {
        match pending.read.row_bytes() {
            0 => self.run(turn, pending),
            _ => {
                self.waiting.push_back(pending);
                self.run_waiting(turn);
            }
        }
    }

    fn run(&mut self, turn: &mut Turn, pending: DiskRead) {
        self.row_bytes += pending.read.row_bytes();
        let op = turn.disk(pending.read.request());
        self.running.insert(op, pending);
    }

    fn run_waiting(&mut self, turn: &mut Turn) {
        let most = turn.config.limits.row_bytes;
        let fits = |held: u64, next: &DiskRead| held == 0 || held + next.read.row_bytes() <= most;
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

    /// This one.
    pub fn get(&self, op: OpId) -> Option<&DiskRead> {
        self.running.get(&op)
    }

    /// It has ended.
    pub fn end(&mut self, turn: &mut Turn, op: OpId) -> Option<DiskRead> {
        let pending = self.running.remove(&op)?;
        self.row_bytes -= pending.read.row_bytes();
        self.run_waiting(turn);
        Some(pending)
    }

    /// How many of them are for lookups.
    pub fn lookups(&self) -> usize {
        let all = self.running.values().chain(&self.waiting);
        all.filter(|pending| pending.is_lookup()).count()
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.running.len() + self.waiting.len()
    }
}
