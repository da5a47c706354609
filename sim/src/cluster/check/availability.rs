//! The times since which the cluster is settled and each partition is available. `soundness.rs` decides both.

use std::collections::BTreeMap;

use seedlog_core::ids::PartitionId;
use seedlog_core::metadata::Image;

use super::monitor::{min_isr, partitions_of};

#[derive(Clone, Debug, Default)]
pub struct Availability {
    pub faults_until_us: u64,
    /// The time since which every check has found the cluster settled.
    pub settled_us: Option<u64>,
    /// The time since which each partition is available. `all_us` is the time since which all of them are.
    pub partitions: BTreeMap<PartitionId, u64>,
    pub all_us: Option<u64>,
    /// The metadata offset after the last change of any partition.
    pub changed_at: i64,
}

impl Availability {
    pub fn has_served(&self, id: PartitionId, since_us: u64) -> bool {
        self.partitions.get(&id).is_some_and(|it| *it < since_us)
    }

    pub fn all_have_served(&self, since_us: u64) -> bool {
        self.all_us.is_some_and(|it| it < since_us)
    }

    /// Marks changed partitions as unavailable. The workload may create, delete or move a partition at any time.
    pub fn note_changes(&mut self, old: &Image, new: &Image) {
        for (id, _) in partitions_of(old).chain(partitions_of(new)) {
            if old.partition(id) != new.partition(id)
                || !can_commit(old, id)
                || !can_commit(new, id)
            {
                self.partitions.remove(&id);
                self.all_us = None;
                self.changed_at = new.offset();
            }
        }
    }
}

pub fn can_commit(image: &Image, id: PartitionId) -> bool {
    image.partition(id).is_some_and(|it| {
        it.leader.0 >= 0 && it.isr.len() >= min_isr(image, id) && it.elr.is_empty()
    })
}
