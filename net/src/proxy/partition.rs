//! The records that wait for one partition, and the producer ids that write to it.

use std::collections::{BTreeMap, VecDeque};

use seedlog_core::principal::Identity;
use seedlog_core::time::Instant;

use super::requests::{Failure, RecordRef, Ticket};
use crate::records::{self, Record};

/// Requests are merged up to this size, which is half of the default `max.message.bytes`.
pub const BATCH_BYTES: usize = 512 << 10;
/// The most bytes that a record or a header takes beside its contents.
const FRAMING_BYTES: usize = 32;

/// An upper bound on the size of a record in a batch.
pub fn size_bound(record: &Record) -> usize {
    let len = |it: &Option<bytes::Bytes>| it.as_ref().map_or(0, |it| it.len());
    let headers = record.headers.iter();
    let headers: usize = headers
        .map(|(name, value)| FRAMING_BYTES + name.len() + len(value))
        .sum();
    FRAMING_BYTES + len(&record.key) + len(&record.value) + headers
}

/// The records of one future batch. The batch is split if the leader refuses it.
#[derive(Clone, Debug, Default)]
pub struct PendingBatch {
    pub records: Vec<Record>,
    pub refs: Vec<RecordRef>,
    /// The producer id, epoch and sequence that the client has chosen.
    pub producer: Option<records::Producer>,
    /// Whether the batch is closed to later requests.
    pub is_closed: bool,
    pub bytes: usize,
    /// The number of times that the records of the batch's single request have been halved.
    pub splits: u8,
}

/// The pending batches of one client, oldest first.
#[derive(Clone, Debug, Default)]
pub struct Queue {
    pub pending: VecDeque<PendingBatch>,
}

impl Queue {
    pub fn push(
        &mut self,
        record: Record,
        record_ref: RecordRef,
        producer: Option<records::Producer>,
    ) {
        let bytes = size_bound(&record);
        let takes = |pending: &PendingBatch| match producer {
            Some(_) => pending
                .refs
                .last()
                .is_some_and(|it| it.ticket == record_ref.ticket),
            None => !pending.is_closed && pending.bytes + bytes <= BATCH_BYTES,
        };
        if !self.pending.back().is_some_and(takes) {
            self.pending.push_back(PendingBatch {
                producer,
                is_closed: producer.is_some(),
                ..PendingBatch::default()
            });
        }
        if let Some(pending) = self.pending.back_mut() {
            pending.records.push(record);
            pending.refs.push(record_ref);
            pending.bytes += bytes;
        }
    }

    /// Splits a refused batch in two, and queues both parts first. A batch of several requests splits between requests.
    pub fn split(&mut self, mut records: Vec<Record>, mut refs: Vec<RecordRef>, splits: u8) {
        let middle = refs.len() / 2;
        let boundaries = (1..refs.len()).filter(|at| refs[at - 1].ticket != refs[*at].ticket);
        let boundary = boundaries.min_by_key(|at| at.abs_diff(middle));
        let (half, splits) = boundary.map_or((middle, splits + 1), |at| (at, splits));
        let second = (records.split_off(half), refs.split_off(half));
        let halves = [second, (records, refs)].into_iter();
        for (records, refs) in halves.filter(|(records, _)| !records.is_empty()) {
            self.pending.push_front(PendingBatch {
                records,
                refs,
                is_closed: true,
                splits,
                ..PendingBatch::default()
            });
        }
    }

    /// Removes the records of this request and of all older ones, and returns their references.
    pub fn expire(&mut self, last: Ticket) -> Vec<RecordRef> {
        let mut expired = Vec::new();
        while let Some(pending) = self.pending.front_mut() {
            let count = pending.refs.partition_point(|it| it.ticket <= last);
            expired.extend(pending.refs.drain(..count));
            pending.records.drain(..count);
            if !pending.refs.is_empty() {
                break;
            }
            self.pending.pop_front();
        }
        expired
    }
}

/// One of the producers that may write to a partition at the same time. The slots with the same index share a producer
/// id in all partitions, so a partition sees few ids.
#[derive(Clone, Copy, Debug, Default)]
pub struct Slot {
    /// The producer id, epoch and next sequence, kept only after an acknowledged batch. Otherwise the next batch takes
    /// a higher epoch, so the leader cannot mistake it for a retry of the one before.
    pub producer: Option<records::Producer>,
    pub is_busy: bool,
}

#[derive(Clone, Debug)]
pub struct Partition {
    /// The clients that have a batch in flight, or wait for a slot.
    pub queues: BTreeMap<Identity, Queue>,
    /// The clients that wait for a slot, in the order of their turns.
    pub ready: VecDeque<Identity>,
    pub slots: Vec<Slot>,
    pub used_at: Instant,
    /// The failure that has ended a session's writes to this partition.
    pub failure: Option<Failure>,
}

impl Partition {
    pub fn new(now: Instant) -> Partition {
        Partition {
            queues: BTreeMap::new(),
            ready: VecDeque::new(),
            slots: Vec::new(),
            used_at: now,
            failure: None,
        }
    }

    /// Returns the client's queue. A client that had none begins to wait for a slot.
    pub fn queue_of(&mut self, identity: Identity) -> &mut Queue {
        self.queues.entry(identity).or_insert_with_key(|identity| {
            self.ready.push_back(identity.clone());
            Queue::default()
        })
    }

    /// Records that the client has no batch in flight. The client waits for a slot again if it has more records.
    pub fn release(&mut self, identity: &Identity) {
        match self.queues.get(identity) {
            Some(queue) if !queue.pending.is_empty() => self.ready.push_back(identity.clone()),
            _ => drop(self.queues.remove(identity)),
        }
    }
}
