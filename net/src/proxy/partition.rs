//! The records that wait for one partition, and the producer ids that write to it.

use std::collections::{BTreeMap, VecDeque};

use seedlog_core::principal::Identity;
use seedlog_core::time::Instant;

use super::requests::{Place, Ticket};
use crate::records::{self, Record};

/// Requests are merged up to this size, which is half of the default `max.message.bytes`.
const BATCH_BYTES: usize = 512 << 10;
/// The most bytes that a record or a header takes beside its contents.
const FRAMING_BYTES: usize = 32;

fn size_of(record: &Record) -> usize {
    let len = |it: &Option<bytes::Bytes>| it.as_ref().map_or(0, |it| it.len());
    let headers = record.headers.iter();
    let headers: usize = headers
        .map(|it| FRAMING_BYTES + it.0.len() + len(&it.1))
        .sum();
    FRAMING_BYTES + len(&record.key) + len(&record.value) + headers
}

/// Records that become one batch, unless they are too many.
#[derive(Clone, Debug, Default)]
pub struct Run {
    pub records: Vec<Record>,
    pub places: Vec<Place>,
    /// The producer id, epoch and sequence that the client has chosen.
    pub producer: Option<records::Producer>,
    /// No later record may join it.
    pub is_closed: bool,
    pub bytes: usize,
    /// How often the records of its one request have been halved.
    pub splits: u8,
}

/// The runs of one client, oldest first.
#[derive(Clone, Debug, Default)]
pub struct Queue {
    pub runs: VecDeque<Run>,
    /// It has a batch in flight, or waits for a slot.
    pub is_busy: bool,
}

impl Queue {
    pub fn push(&mut self, record: Record, place: Place, producer: Option<records::Producer>) {
        let bytes = size_of(&record);
        let takes = |run: &Run| match producer {
            Some(_) => run
                .places
                .last()
                .is_some_and(|it| it.ticket == place.ticket),
            None => !run.is_closed && run.bytes + bytes <= BATCH_BYTES,
        };
        if !self.runs.back().is_some_and(takes) {
            self.runs.push_back(Run {
                producer,
                is_closed: producer.is_some(),
                ..Run::default()
            });
        }
        if let Some(run) = self.runs.back_mut() {
            run.records.push(record);
            run.places.push(place);
            run.bytes += bytes;
        }
    }

    /// Puts the two parts of a refused batch in front. It keeps each request whole as long as there are several.
    pub fn split(&mut self, mut records: Vec<Record>, mut places: Vec<Place>, splits: u8) {
        let middle = places.len() / 2;
        let boundaries = (1..places.len()).filter(|at| places[at - 1].ticket != places[*at].ticket);
        let boundary = boundaries.min_by_key(|at| at.abs_diff(middle));
        let (half, splits) = boundary.map_or((middle, splits + 1), |at| (at, splits));
        let second = (records.split_off(half), places.split_off(half));
        let halves = [second, (records, places)].into_iter();
        for (records, places) in halves.filter(|it| !it.0.is_empty()) {
            self.runs.push_front(Run {
                records,
                places,
                is_closed: true,
                splits,
                ..Run::default()
            });
        }
    }

    /// Removes the records of this request and of all older ones, and returns their places.
    pub fn expire(&mut self, last: Ticket) -> Vec<Place> {
        let mut expired = Vec::new();
        while let Some(run) = self.runs.front_mut() {
            let count = run.places.partition_point(|it| it.ticket <= last);
            expired.extend(run.places.drain(..count));
            run.records.drain(..count);
            if !run.places.is_empty() {
                break;
            }
            self.runs.pop_front();
        }
        expired
    }
}

/// One of the producers that may write to a partition at the same time. The slots with the same index share a producer
/// id in all partitions, so a partition sees few ids.
#[derive(Clone, Copy, Debug, Default)]
pub struct Slot {
    /// The producer id, epoch and next sequence. Only an acknowledged batch leaves them here. Otherwise the next batch
    /// takes a higher epoch, so the leader cannot mistake it for the one before.
    pub producer: Option<records::Producer>,
    pub is_busy: bool,
}

#[derive(Clone, Debug)]
pub struct Partition {
    pub queues: BTreeMap<Identity, Queue>,
    /// The clients that wait for a slot, in the order of their turns.
    pub ready: VecDeque<Identity>,
    pub slots: Vec<Slot>,
    pub used_at: Instant,
}

impl Partition {
    pub fn new(now: Instant) -> Partition {
        Partition {
            queues: BTreeMap::new(),
            ready: VecDeque::new(),
            slots: Vec::new(),
            used_at: now,
        }
    }

    /// The client has no batch in flight now. It gets another turn if it has records.
    pub fn release(&mut self, identity: &Identity) {
        match self.queues.get(identity) {
            Some(queue) if !queue.runs.is_empty() => self.ready.push_back(identity.clone()),
            _ => drop(self.queues.remove(identity)),
        }
    }
}
