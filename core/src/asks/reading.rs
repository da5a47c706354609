//! Reads of segments that are on their way.

use std::collections::{BTreeMap, VecDeque};

use super::lookup::Lookup;
use crate::ids::{OpId, PartitionId};
use crate::log::ColdRead;
use crate::turn::Turn;

/// What ends a read of a partition that has more.
#[derive(Clone, Copy, Debug)]
pub enum Limit {
    /// What all partitions of a request may give together.
    OfAll,
    /// What the client takes of this one, bytes.
    Own(usize),
}

/// What a read is for.
#[derive(Clone, Debug)]
pub enum ReadFor {
    /// A part of an ask: records from an offset on.
    Fetch {
        ask: u64,
        slot: u32,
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
pub struct ReadRow {
    pub id: PartitionId,
    pub purpose: ReadFor,
    pub read: ColdRead,
}

impl ReadRow {
    pub fn is_lookup(&self) -> bool {
        matches!(self.purpose, ReadFor::Time(_))
    }
}

/// All of them. Of rows no more are read at once than may be kept: a request may ask for the beginnings of a thousand
/// segments.
#[derive(Clone, Debug, Default)]
pub struct Reads {
    running: BTreeMap<OpId, ReadRow>,
    waiting: VecDeque<ReadRow>,
    /// Bytes of rows that are being read.
    row_bytes: u64,
}

impl Reads {
    /// Read this, once there is room.
    pub fn start(&mut self, turn: &mut Turn, row: ReadRow) {
        match row.read.row_bytes() {
            0 => self.run(turn, row),
            _ => {
                self.waiting.push_back(row);
                self.run_waiting(turn);
            }
        }
    }

    fn run(&mut self, turn: &mut Turn, row: ReadRow) {
        self.row_bytes += row.read.row_bytes();
        let op = turn.disk(row.read.request());
        self.running.insert(op, row);
    }

    fn run_waiting(&mut self, turn: &mut Turn) {
        let most = turn.config.limits.row_bytes;
        let fits = |held: u64, next: &ReadRow| held == 0 || held + next.read.row_bytes() <= most;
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
    pub fn get(&self, op: OpId) -> Option<&ReadRow> {
        self.running.get(&op)
    }

    /// It has ended.
    pub fn end(&mut self, turn: &mut Turn, op: OpId) -> Option<ReadRow> {
        let row = self.running.remove(&op)?;
        self.row_bytes -= row.read.row_bytes();
        self.run_waiting(turn);
        Some(row)
    }

    /// How many of them are for lookups.
    pub fn lookups(&self) -> usize {
        let all = self.running.values().chain(&self.waiting);
        all.filter(|row| row.is_lookup()).count()
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.running.len() + self.waiting.len()
    }
}
