//! Remembers the producers that have sent a batch while this broker did not lead its partition.
//!
//! Their later batches may wait in a socket until this broker leads. Those must not overtake the refused batch.

use std::collections::{BTreeMap, BTreeSet};

use crate::batch::BatchHeader;
use crate::ids::PartitionId;
use crate::limits::PRODUCERS_MAX;
use crate::log::comes_before;
use crate::time::Instant;

/// Clients give a batch up after this time (`delivery.timeout.ms`).
const DELIVERY_TIMEOUT_MS: u64 = 120_000;

/// The misdirected producers and batches of one shard. At its bound, each table forgets the lowest producer id.
#[derive(Clone, Debug, Default)]
pub struct Misdirected {
    producers: BTreeSet<i64>,
    /// The earliest batch of each producer and partition, and when it is forgotten.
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
        // The batch that arrives first may follow others, which this broker has appended as leader and then truncated.
        let is_earlier = header.producer_epoch == first.0.producer_epoch
            && comes_before(header.base_sequence, first.0.base_sequence);
        if is_earlier || first.1 <= now {
            *first = new;
        }
        if self.batches.len() > PRODUCERS_MAX {
            self.batches.pop_first();
        }
    }

    /// Removes this producer's earliest batch, and returns it unless the producer has given it up by now.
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{BatchSpec, build_batch, parse_header};

    #[test]
    fn the_lowest_sequence_is_kept_whenever_it_arrives() {
        let batch = build_batch(BatchSpec::plain(0), &[(None, b"x")]);
        let (id, now) = (PartitionId::default(), Instant(0));
        let mut misdirected = Misdirected::default();
        for base_sequence in [3, 0, 1] {
            let header = BatchHeader {
                producer_id: 7,
                base_sequence,
                ..parse_header(&batch).expect("valid")
            };
            misdirected.record_batch(id, header, now);
        }
        let kept = misdirected.take_batch(id, 7, now);
        assert_eq!(kept.map(|it| it.base_sequence), Some(0));
    }
}
