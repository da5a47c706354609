//! The reads of archives that a shard's requests wait for.

use std::collections::VecDeque;

use super::disk_reads::FetchRead;
use super::query::lookups::Lookup;
use crate::ids::PartitionId;
use crate::tier::Cursor;
use crate::time::Instant;

#[derive(Clone, Debug)]
pub(super) enum Reader {
    Fetch(FetchRead),
    Lookup(Lookup),
}

/// A read of a partition's archive.
#[derive(Clone, Debug)]
pub(crate) struct RemoteRead {
    pub(super) id: PartitionId,
    pub(super) cursor: Cursor,
    pub(super) reader: Reader,
    pub(super) deadline: Instant,
    /// How often it has waited until a deadline.
    pub(super) waits: u8,
}

impl RemoteRead {
    pub fn place(&mut self) -> (PartitionId, &mut Cursor) {
        (self.id, &mut self.cursor)
    }
}

/// The reads of archives, in the order of their arrival.
#[derive(Clone, Debug, Default)]
pub struct RemoteReads {
    pub(super) runnable: VecDeque<RemoteRead>,
    pub(super) waiting: VecDeque<RemoteRead>,
}

impl RemoteReads {
    pub fn len(&self) -> usize {
        self.runnable.len() + self.waiting.len()
    }

    /// Counts the reads of timestamp lookups.
    pub fn lookups(&self) -> usize {
        let all = self.runnable.iter().chain(&self.waiting);
        all.filter(|it| matches!(it.reader, Reader::Lookup(_)))
            .count()
    }
}
