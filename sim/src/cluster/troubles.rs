//! What the judge of responses knows besides the clients' history: whom the faults have reached and until when, and who
//! leads each partition. An error is excused only by a trouble of a node that is involved, at the time of the request.

use std::collections::BTreeMap;

use seedlog_core::group::partition_of;
use seedlog_core::ids::{NodeId, PartitionId, Uuid};
use seedlog_core::image::TRANSACTIONS_TOPIC;
use seedlog_core::metadata::{METADATA, OFFSETS_TOPIC};

use super::workload::{OFFSETS_PARTITIONS, TRANSACTION_PARTITIONS};

/// Two sessions on the slowest clock: a former controller grants leases while its own lasts.
pub const LEASE_US: u64 = 3_070_000;
/// A node is in step with the others so long after its trouble has ended.
const RECOVERY_US: u64 = 3_000_000;
/// Every node that has no trouble acts on a change of the metadata within this time.
pub const PROPAGATION_US: u64 = 1_000_000;
/// A broker notices within this time that its disk works again.
const NOTICED_US: u64 = 1_500_000;
/// After that it counts itself unfit for 3 s, on the slowest clock. A controller refuses moves for as long.
pub const UNFIT_US: u64 = 3_070_000;

/// A partition, as the metadata log has it.
#[derive(Clone, Debug, Default)]
pub struct Partition {
    /// -1 if it has none, or is deleted.
    pub leader: NodeId,
    pub leader_epoch: i32,
    /// A bit for each replica.
    pub replicas: u8,
    /// A bit for each node that has had to delete its replica: after a move, or after an unclean election.
    pub former_replicas: u8,
    pub is_under_min_isr: bool,
    /// Until when it had eligible leader replicas outside its ISR.
    pub elr_until_us: u64,
    /// When its leader epoch began, and when anything of it last changed.
    pub elected_us: u64,
    pub changed_us: u64,
    /// When each former leader was replaced.
    pub replaced_us: BTreeMap<NodeId, u64>,
}

/// Times are microseconds of the world. Each `until` is the end of the latest such trouble.
#[derive(Clone, Debug, Default)]
pub struct Troubles {
    /// By node: a fault of any kind.
    nodes_until_us: Vec<u64>,
    /// By node: its disk is full, or has failed an operation.
    disks_until_us: BTreeMap<usize, u64>,
    /// By node and partition: that replica is damaged.
    damage_until_us: BTreeMap<(usize, PartitionId), u64>,
    /// The controller or the voters were changing.
    quorum_until_us: u64,
    /// Not all nodes are voters, so that any one of them may be half of the quorum.
    has_few_voters: bool,
    pub controller: NodeId,
    pub partitions: BTreeMap<PartitionId, Partition>,
    /// When a partition was last created or deleted.
    pub partitions_changed_us: u64,
    /// The id of each topic that exists.
    pub topics: BTreeMap<String, Uuid>,
}

fn extend(until_us: &mut u64, to_us: u64) {
    *until_us = to_us.max(*until_us);
}

impl Troubles {
    pub fn new(nodes: usize, has_few_voters: bool) -> Troubles {
        Troubles {
            nodes_until_us: vec![RECOVERY_US; nodes],
            has_few_voters,
            ..Troubles::default()
        }
    }

    pub fn disturb(&mut self, node: usize, until_us: u64) {
        extend(&mut self.nodes_until_us[node], until_us + RECOVERY_US);
    }

    pub fn disturb_quorum(&mut self, until_us: u64) {
        extend(&mut self.quorum_until_us, until_us + RECOVERY_US);
    }

    pub fn fail_disk(&mut self, node: usize, until_us: u64) {
        extend(
            self.disks_until_us.entry(node).or_default(),
            until_us + NOTICED_US,
        );
        self.disturb(node, until_us);
    }

    pub fn damage(&mut self, node: usize, id: PartitionId, until_us: u64) {
        extend(
            self.damage_until_us.entry((node, id)).or_default(),
            until_us + NOTICED_US,
        );
        self.disturb(node, until_us);
    }

    /// Every fault that still lasts ends now.
    pub fn end_faults(&mut self, now_us: u64) {
        for until_us in self
            .nodes_until_us
            .iter_mut()
            .chain([&mut self.quorum_until_us])
        {
            *until_us = (now_us + RECOVERY_US).min(*until_us);
        }
    }

    /// The cluster has converged, so that no earlier trouble explains a later error.
    pub fn converged(&mut self, now_us: u64) {
        for until_us in self
            .nodes_until_us
            .iter_mut()
            .chain([&mut self.quorum_until_us])
        {
            *until_us = (now_us + PROPAGATION_US).min(*until_us);
        }
    }

    /// A bit for each node that has had trouble since then.
    pub fn disturbed(&self, since_us: u64) -> u8 {
        let nodes = self.nodes_until_us.iter().enumerate();
        nodes.fold(0, |all, (node, until_us)| {
            all | u8::from(*until_us >= since_us) << node
        })
    }

    /// A bit for each node that has trouble now, or may still keep out of ISRs because of its disk.
    pub fn may_be_unfit(&self, now_us: u64) -> u8 {
        let failed = self
            .disks_until_us
            .iter()
            .filter(|it| it.1 + UNFIT_US >= now_us);
        failed.fold(self.disturbed(now_us), |all, it| all | 1 << it.0)
    }

    /// Since then, these nodes have had no trouble, and neither has the controller or half of its voters.
    pub fn are_well(&self, nodes: u8, since_us: u64) -> bool {
        let disturbed = self.disturbed(since_us);
        let needed = match self.controller.0 {
            controller @ 0.. if !self.has_few_voters => nodes | 1 << controller,
            _ => u8::MAX,
        };
        disturbed & needed == 0
            && 2 * (disturbed.count_ones() as usize) < self.nodes_until_us.len()
            && self.quorum_until_us < since_us
    }

    /// Since then, this node has led this partition, and nothing has kept it from serving.
    pub fn is_steady(&self, id: PartitionId, node: NodeId, since_us: u64) -> bool {
        self.partitions.get(&id).is_some_and(|it| {
            it.leader == node
                && !it.is_under_min_isr
                && it.changed_us + PROPAGATION_US < since_us
                && self.are_well(it.replicas, since_us)
        })
    }

    /// Since then, no node has had trouble, and every partition has been able to commit.
    pub fn is_calm(&self, since_us: u64) -> bool {
        let commits = |it: &Partition| !it.is_under_min_isr && it.elr_until_us < since_us;
        self.are_well(u8::MAX, since_us) && self.partitions.values().all(commits)
    }

    /// A partition was created or deleted so shortly before then that a broker may not know it.
    pub fn has_new_partitions(&self, since_us: u64) -> bool {
        self.partitions_changed_us + PROPAGATION_US >= since_us
    }

    /// The topic of this name exists, and has this partition.
    pub fn has_partition(&self, name: &str, index: u32) -> bool {
        let id = self
            .topics
            .get(name)
            .map(|&topic| PartitionId { topic, index });
        id.is_some_and(|it| self.partitions.contains_key(&it))
    }

    pub fn leads(&self, id: PartitionId, node: NodeId) -> bool {
        self.partitions.get(&id).is_some_and(|it| it.leader == node)
    }

    /// This node has led this partition in one epoch since then.
    pub fn has_led(&self, id: PartitionId, node: NodeId, since_us: u64) -> bool {
        self.leads(id, node) && self.partitions[&id].elected_us < since_us
    }

    /// What this node says of this partition from now on must be up to date: it leads, or its lease is over.
    pub fn must_be_current(&self, id: PartitionId, node: NodeId, now_us: u64) -> bool {
        let replaced_us = self
            .partitions
            .get(&id)
            .and_then(|it| it.replaced_us.get(&node));
        self.leads(id, node) || replaced_us.is_none_or(|it| it + LEASE_US < now_us)
    }

    /// Since then, some node may have taken itself for this partition's leader, and been wrong.
    pub fn may_have_former_leader(&self, id: PartitionId, since_us: u64) -> bool {
        let partition = self.partitions.get(&id);
        partition.is_none_or(|it| it.elected_us + LEASE_US >= since_us)
    }

    /// Since then, this node's disk has failed it, or its replica of this partition has been damaged.
    pub fn has_failed(&self, node: usize, id: PartitionId, since_us: u64) -> bool {
        let untils = [
            self.disks_until_us.get(&node),
            self.damage_until_us.get(&(node, id)),
        ];
        untils.into_iter().flatten().any(|it| *it >= since_us)
    }

    /// The partition of this name. Its topic's id is zero if there is no such topic.
    pub fn partition(&self, topic: &str, index: u32) -> PartitionId {
        let topic = self.topics.get(topic).copied().unwrap_or_default();
        PartitionId { topic, index }
    }

    /// The partition that holds this group.
    pub fn home_of(&self, group: &str) -> PartitionId {
        self.partition(OFFSETS_TOPIC, partition_of(group, OFFSETS_PARTITIONS))
    }

    /// The partition that holds this transactional id.
    pub fn coordinator_of(&self, id: &str) -> PartitionId {
        self.partition(TRANSACTIONS_TOPIC, partition_of(id, TRANSACTION_PARTITIONS))
    }

    /// The controller's disk has failed it since then, or a former controller's.
    pub fn has_controller_failed(&self, since_us: u64) -> bool {
        let may_have_controlled =
            |node: usize| node as i32 == self.controller.0 || self.quorum_until_us >= since_us;
        (0..self.nodes_until_us.len())
            .any(|it| may_have_controlled(it) && self.has_failed(it, METADATA, since_us))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000;

    /// Five nodes. n0 is the controller, and n1 has led a partition of n1 and n2 since it replaced n2 at 10 s.
    fn cluster() -> (Troubles, PartitionId) {
        let (mut troubles, id) = (Troubles::new(5, false), PartitionId::default());
        let partition = Partition {
            leader: NodeId(1),
            replicas: 0b110,
            changed_us: 10 * SECOND,
            replaced_us: [(NodeId(2), 10 * SECOND)].into(),
            ..Partition::default()
        };
        troubles.partitions.insert(id, partition);
        troubles.controller = NodeId(0);
        (troubles, id)
    }

    #[test]
    fn only_a_recent_trouble_of_a_replica_or_the_quorum_unsettles_a_partition() {
        let is_steady = |struck: &[usize], at_s| {
            let (mut troubles, id) = cluster();
            struck
                .iter()
                .for_each(|it| troubles.disturb(*it, 20 * SECOND));
            troubles.is_steady(id, NodeId(1), at_s * SECOND)
        };
        assert!(is_steady(&[], 12) && !is_steady(&[], 11));
        assert!(is_steady(&[3, 4], 21));
        for struck in [0, 1, 2] {
            assert!(!is_steady(&[struck], 21) && is_steady(&[struck], 24));
        }
    }

    #[test]
    fn only_the_former_leader_may_be_stale_and_only_for_its_lease() {
        let (troubles, id) = cluster();
        let current =
            |at_s| [0, 1, 2].map(|it| troubles.must_be_current(id, NodeId(it), at_s * SECOND));
        assert_eq!((current(13), current(14)), ([true, true, false], [true; 3]));
    }

    #[test]
    fn damage_excuses_one_replica_for_a_while() {
        let (mut troubles, id) = cluster();
        let other = PartitionId { index: 1, ..id };
        troubles.damage(1, id, 20 * SECOND);
        let asked = [(1, id, 21), (1, id, 22), (2, id, 21), (1, other, 21)];
        let excused = asked.map(|(node, id, at_s)| troubles.has_failed(node, id, at_s * SECOND));
        assert_eq!(excused, [true, false, false, false]);
    }
}
