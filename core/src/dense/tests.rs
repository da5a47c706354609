//! Compares the dense tables with the standard library's.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Included, Unbounded};

use proptest::prelude::*;

use super::*;
use crate::ids::{PartitionId, Uuid};

/// Operations on partitions at the edges of words and pages.
fn operations() -> impl Strategy<Value = Vec<(u8, PartitionId)>> {
    let indexes = vec![0, 1, 2, 31, 32, 1_023, 1_024, 1_025, u32::MAX];
    let id = (0..2u8, proptest::sample::select(indexes)).prop_map(|(topic, index)| {
        let topic = Uuid([topic; 16]);
        PartitionId { topic, index }
    });
    proptest::collection::vec((0..4u8, id), 0..200)
}

proptest! {
    #[test]
    fn the_map_equals_a_btree_map(operations in operations()) {
        let mut map = DenseMap::default();
        let mut model = BTreeMap::new();
        for (nth, (operation, id)) in operations.into_iter().enumerate() {
            assert_eq!(map.get(&id), model.get(&id));
            match operation {
                0 => assert_eq!(map.insert(id, nth), model.insert(id, nth)),
                1 => assert_eq!(map.get_or_insert_with(id, || nth), model.entry(id).or_insert(nth)),
                _ => assert_eq!(map.remove(&id), model.remove(&id)),
            }
            assert_eq!(map.get_mut(&id), model.get_mut(&id));
            assert_eq!(map.len(), model.len());
            assert!(map.iter().eq(&model));
            for from in [Included(id), Excluded(id), Unbounded] {
                assert!(map.iter_from(from).eq(model.range((from, Unbounded))));
            }
        }
    }

    #[test]
    fn the_set_equals_a_btree_set(operations in operations()) {
        let mut set = PartitionSet::default();
        let mut model = BTreeSet::new();
        for (operation, id) in operations {
            match operation {
                0 => assert_eq!(set.take(), Vec::from_iter(std::mem::take(&mut model))),
                _ => assert_eq!(set.insert(id), model.insert(id)),
            }
            assert_eq!(set.len(), model.len());
        }
    }
}

#[test]
fn the_map_frees_the_memory_of_removed_keys() {
    let mut map = DenseMap::default();
    for id in 0..100_000u64 {
        map.insert(id, 0);
    }
    for id in (0..100_000).filter(|it| it % 1_000 != 0) {
        map.remove(&id);
    }
    assert!(map.capacity() <= 4 * (100 + 1), "{}", map.capacity());
}
