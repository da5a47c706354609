//! The offsets that open transactions have written, and that take effect when they commit (KIP-447).
//!
//! For one key the record with the higher log offset wins, whenever its transaction commits. Only that order survives
//! compaction. So a record that takes effect discards the earlier pending ones of its key.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::record::OffsetValue;

/// A topic's name and a partition index.
pub type OffsetKey = (Arc<str>, i32);

/// The pending offsets of one group.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PendingOffsets {
    /// For each key, the producer ids and their values in log order.
    by_key: BTreeMap<OffsetKey, Vec<(i64, OffsetValue)>>,
    by_producer: BTreeSet<(i64, OffsetKey)>,
}

impl PendingOffsets {
    pub fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }

    pub fn keys(&self) -> impl Iterator<Item = &OffsetKey> {
        self.by_key.keys()
    }

    /// Returns the producer ids and their values for this key.
    pub fn get(&self, key: &OffsetKey) -> &[(i64, OffsetValue)] {
        self.by_key.get(key).map_or(&[], Vec::as_slice)
    }

    /// Returns the keys that this producer has written.
    pub fn keys_of(&self, producer_id: i64) -> impl Iterator<Item = &OffsetKey> {
        let from = self
            .by_producer
            .range((producer_id, (Arc::default(), i32::MIN))..);
        from.take_while(move |it| it.0 == producer_id)
            .map(|it| &it.1)
    }

    /// Replaces the values of a key.
    pub fn set(&mut self, key: &OffsetKey, values: Vec<(i64, OffsetValue)>) {
        for (producer_id, _) in self.by_key.remove(key).unwrap_or_default() {
            self.by_producer.remove(&(producer_id, key.clone()));
        }
        if !values.is_empty() {
            self.by_producer
                .extend(values.iter().map(|it| (it.0, key.clone())));
            self.by_key.insert(key.clone(), values);
        }
    }
}
