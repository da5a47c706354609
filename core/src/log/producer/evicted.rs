//! Remembers each producer's last batches before a leader change, after later ones have pushed them out of its window.
//!
//! The Java client allows five requests in flight on each connection. While it waits for the old leader's response, it
//! can send any number of batches to the new leader. If its retry were then out of order, it would repeat that retry
//! until its delivery timeout. This state is not durable, because every replica has it and a retry comes within
//! seconds.

use std::collections::BTreeMap;

use super::refused::TICKS_MAX;
use crate::batch::BatchHeader;
use crate::format::producer::RememberedBatch;

#[derive(Clone, Copy, Debug)]
struct Entry {
    epoch: i16,
    batch: RememberedBatch,
    /// The retention scans since the batch left the window.
    age: u32,
}

/// The batches by producer id and first sequence.
#[derive(Clone, Debug, Default)]
pub struct Evicted(BTreeMap<(i64, i32), Entry>);

impl Evicted {
    pub fn insert(&mut self, producer_id: i64, epoch: i16, batch: RememberedBatch) {
        self.0.insert(
            (producer_id, batch.first_sequence),
            Entry {
                epoch,
                batch,
                age: 0,
            },
        );
    }

    /// The batch that this one repeats.
    pub fn original_of(&self, header: &BatchHeader) -> Option<RememberedBatch> {
        let entry = self.0.get(&(header.producer_id, header.base_sequence))?;
        let is_same = entry.epoch == header.producer_epoch
            && entry.batch.last_sequence() == header.last_sequence();
        is_same.then_some(entry.batch)
    }

    pub fn count(&self) -> usize {
        self.0.len()
    }

    pub fn forget(&mut self, producer_id: i64) {
        let all = (producer_id, i32::MIN)..=(producer_id, i32::MAX);
        while let Some((&key, _)) = self.0.range(all.clone()).next() {
            self.0.remove(&key);
        }
    }

    /// Forgets the batches that end after this offset.
    pub fn truncate(&mut self, log_end: i64) {
        self.0.retain(|_, it| it.batch.next_offset() <= log_end);
    }

    /// Ages the batches by one retention scan.
    pub fn tick(&mut self) {
        self.0.values_mut().for_each(|it| it.age += 1);
        self.0.retain(|_, it| it.age <= TICKS_MAX);
    }
}
