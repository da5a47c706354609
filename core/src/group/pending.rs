//! The offsets that open transactions have written, and that take effect when they commit (KIP-447).
//!
//! For one key the record with the higher log offset wins, whenever its transaction commits. Only that order survives
//! compaction. So a record that takes effect discards the earlier pending ones of its key.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::record::OffsetValue;

/// A topic's name and a partition index.
pub type OffsetKey = (Arc<str>, i32);

/// An offset that an open transaction has written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingOffset {
    pub producer_id: i64,
    pub value: OffsetValue,
}

/// The pending offsets of one group.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PendingOffsets {
    /// For each key, its pending offsets in log order.
    by_key: BTreeMap<OffsetKey, Vec<PendingOffset>>,
    by_producer: BTreeSet<(i64, OffsetKey)>,
}

impl PendingOffsets {
    pub fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }

    pub fn keys(&self) -> impl Iterator<Item = &OffsetKey> {
        self.by_key.keys()
    }

    /// Returns the pending offsets of this key.
    pub fn get(&self, key: &OffsetKey) -> &[PendingOffset] {
        self.by_key.get(key).map_or(&[], Vec::as_slice)
    }

    /// Returns the keys that this producer has written.
    pub fn keys_of(&self, producer_id: i64) -> impl Iterator<Item = &OffsetKey> {
        let from = self
            .by_producer
            .range((producer_id, (Arc::default(), i32::MIN))..);
        from.take_while(move |(id, _)| *id == producer_id)
            .map(|(_, key)| key)
    }

    /// Replaces the values of a key.
    pub fn set(&mut self, key: &OffsetKey, values: Vec<PendingOffset>) {
        for PendingOffset { producer_id, .. } in self.by_key.remove(key).unwrap_or_default() {
            self.by_producer.remove(&(producer_id, key.clone()));
        }
        if !values.is_empty() {
            self.by_producer
                .extend(values.iter().map(|it| (it.producer_id, key.clone())));
            self.by_key.insert(key.clone(), values);
        }
    }
}
