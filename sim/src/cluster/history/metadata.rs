//! The topics and leaders of the committed metadata. The clients' checks use them to recognise stale responses.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::api::{PerTopic, TopicRef};
use seedlog_core::group::partition_of;
use seedlog_core::ids::{NodeId, PartitionId, Uuid};
use seedlog_core::image::TRANSACTIONS_TOPIC;
use seedlog_core::metadata::OFFSETS_TOPIC;

use crate::cluster::scenario::workload::{OFFSETS_PARTITIONS, TRANSACTION_PARTITIONS};

/// The length of two leases on the slowest clock. A former controller grants leases while its own lasts.
pub const LEASE_US: u64 = 3_070_000;

#[derive(Clone, Debug, Default)]
pub struct Partition {
    /// The leader, or -1 if the partition has none or is deleted.
    pub leader: NodeId,
    pub leader_epoch: i32,
    /// The bit mask of the replicas.
    pub replicas: u8,
    /// The bit mask of the nodes that have had to delete their replica, after a reassignment or an unclean election.
    pub former_replicas: u8,
    /// The time until which the partition had eligible leader replicas outside its ISR.
    pub elr_until_us: u64,
    /// The time at which the leader epoch began.
    pub elected_us: u64,
    /// The metadata offset of the last unclean election.
    pub lost_at: Option<i64>,
    pub unclean_elections: u32,
    /// The time at which each former leader's last epoch ended.
    pub replaced_us: BTreeMap<NodeId, u64>,
}

#[derive(Clone, Debug, Default)]
pub struct Metadata {
    pub compacted: BTreeSet<Uuid>,
    pub partitions: BTreeMap<PartitionId, Partition>,
    /// The id of each topic that exists.
    pub topics: BTreeMap<String, Uuid>,
}

/// Returns the partitions of a request or a response, each with its topic.
pub fn rows<T: PerTopic>(topics: &[T]) -> impl Iterator<Item = (&TopicRef, &T::Partition)> {
    topics
        .iter()
        .map(T::parts)
        .flat_map(|(topic, rows)| rows.iter().map(move |it| (topic, it)))
}

/// Returns the id of a partition whose index comes from a request or a response.
pub fn partition_id(topic: Uuid, index: i32) -> PartitionId {
    let index = index as u32;
    PartitionId { topic, index }
}

impl Metadata {
    /// Whether a topic of this name exists, and has this partition.
    pub fn has_partition(&self, name: &str, index: u32) -> bool {
        self.topics.contains_key(name) && self.partitions.contains_key(&self.partition(name, index))
    }

    pub fn leads(&self, id: PartitionId, node: NodeId) -> bool {
        self.partitions.get(&id).is_some_and(|it| it.leader == node)
    }

    /// Whether this node has led this partition in one epoch since `since_us`.
    pub fn has_led(&self, id: PartitionId, node: NodeId, since_us: u64) -> bool {
        self.leads(id, node) && self.partitions[&id].elected_us < since_us
    }

    /// Returns a partition's id. The topic id is zero if there is no such topic.
    pub fn partition(&self, topic: &str, index: u32) -> PartitionId {
        let topic = self.topics.get(topic).copied().unwrap_or_default();
        PartitionId { topic, index }
    }

    /// Returns the partition of `__consumer_offsets` that holds this group.
    pub fn offsets_partition_of(&self, group: &str) -> PartitionId {
        self.partition(OFFSETS_TOPIC, partition_of(group, OFFSETS_PARTITIONS))
    }

    /// Returns the partition of `__transaction_state` that holds this transactional id.
    pub fn coordinator_of(&self, id: &str) -> PartitionId {
        self.partition(TRANSACTIONS_TOPIC, partition_of(id, TRANSACTION_PARTITIONS))
    }

    pub fn name_of(&self, topic: Uuid) -> &str {
        let found = self.topics.iter().find(|(_, id)| **id == topic);
        found.map_or("", |(name, _)| name)
    }

    /// Returns the partitions of the topic of this name.
    pub fn partitions_of(&self, name: &str) -> Vec<PartitionId> {
        let ids = (0..).map(|index| self.partition(name, index));
        ids.take_while(|it| self.partitions.contains_key(it))
            .collect()
    }

    /// Whether this node may have held the lease of an ended leader epoch at some time since `since_us`.
    pub fn may_be_deposed(&self, id: PartitionId, node: NodeId, since_us: u64) -> bool {
        let partition = self.partitions.get(&id);
        let replaced_us = partition.and_then(|it| it.replaced_us.get(&node));
        replaced_us.is_some_and(|it| it + LEASE_US >= since_us)
    }

    /// Whether [`Self::may_be_deposed`] is true of any node.
    pub fn may_have_former_leader(&self, id: PartitionId, since_us: u64) -> bool {
        let partition = self.partitions.get(&id);
        let replaced_us = partition.and_then(|it| it.replaced_us.values().max());
        replaced_us.is_some_and(|it| it + LEASE_US >= since_us)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_former_leader_may_be_stale_and_only_for_its_lease() {
        let mut metadata = Metadata::default();
        let id = PartitionId::default();
        metadata
            .partitions
            .entry(id)
            .or_default()
            .replaced_us
            .insert(NodeId(2), 10_000_000);
        let deposed = |at_us| [0, 1, 2].map(|it| metadata.may_be_deposed(id, NodeId(it), at_us));
        assert_eq!(deposed(13_000_000), [false, false, true]);
        assert_eq!(deposed(14_000_000), [false; 3]);
    }
}
