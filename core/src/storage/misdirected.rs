//! Remembers the producers that have sent a batch while this broker did not lead its partition.
//!
//! Their later batches may wait in a socket until this broker leads. Those must not overtake the refused batch.

use std::collections::{BTreeMap, BTreeSet};

use crate::batch::BatchHeader;
use crate::ids::PartitionId;
use crate::limits::PRODUCERS_MAX;
use crate::time::Instant;

/// Clients give a batch up after this time (`delivery.timeout.ms`).
const DELIVERY_TIMEOUT_MS: u64 = 120_000;

/// The misdirected producers and batches of one shard. At its bound, each table forgets the lowest producer id.
#[derive(Clone, Debug, Default)]
pub struct Misdirected {
    producers: BTreeSet<i64>,
    /// The first batch of each producer and partition, and when it is forgotten.
    batches: BTreeMap<(i64, PartitionId), (BatchHeader, Instant)>,
}

impl Misdirected {
    pub fn record_producer(&mut self, producer_id: i64) {
        self.producers.insert(producer_id);
        if self.producers.len() > PRODUCERS_MAX {
            self.producers.pop_first();
        }
    }

    pub fn has_producer(&self, producer_id: i64) -> bool {
        self.producers.contains(&producer_id)
    }

    /// Records a batch and its producer.
    pub fn record_batch(&mut self, id: PartitionId, header: BatchHeader, now: Instant) {
        self.record_producer(header.producer_id);
        let new = (header, now.plus_millis(DELIVERY_TIMEOUT_MS));
        let first = self.batches.entry((header.producer_id, id)).or_insert(new);
        if first.1 <= now {
            *first = new;
        }
        if self.batches.len() > PRODUCERS_MAX {
            self.batches.pop_first();
        }
    }

    /// Removes this producer's first batch, and returns it unless the producer has given it up by now.
    pub fn take_batch(
        &mut self,
        id: PartitionId,
        producer_id: i64,
        now: Instant,
    ) -> Option<BatchHeader> {
        let (header, until) = self.batches.remove(&(producer_id, id))?;
        (now < until).then_some(header)
    }
}
