//! Decides when availability is judged.
//!
//! The cluster is sound once no fault lasts and it has settled. Only the next fault or a change of the voters ends
//! that, so a broker cannot excuse itself. A minority that stays broken and is fenced is ignored. In a sound
//! cluster, a partition is available once every broker knows its last change and its leader has loaded it.

use seedlog_core::ids::{NodeId, PartitionId};
use seedlog_core::image::TRANSACTIONS_TOPIC;
use seedlog_core::metadata::{METADATA, OFFSETS_TOPIC, PartitionState};
use seedlog_core::shard::Shard;

use super::availability::{Availability, can_commit};
use super::monitor::{default_min_isr, partitions_of};
use crate::cluster::history::Phase;
use crate::cluster::report::findings::{Verdict, require};
use crate::cluster::world::World;
use crate::cluster::world::node::Node;

/// The time for which the cluster must stay settled, so that the messages that a fault has delayed can arrive.
const SETTLED_FOR_US: u64 = 500_000;

impl World {
    /// Marks the cluster as unsound because of a fault that lasts until `until_us`.
    pub fn disturb(&mut self, until_us: u64) {
        self.history.sound_us = None;
        self.availability = Availability {
            faults_until_us: until_us.max(self.availability.faults_until_us),
            changed_at: self.availability.changed_at,
            ..Availability::default()
        };
    }

    pub fn look_at_availability(&mut self) {
        if self.history.sound_us.is_some() {
            return self.find_available_partitions();
        }
        let has_faults = self.now_us < self.availability.faults_until_us
            || (self.history.phase == Phase::Chaos && !self.plan.is_without_faults());
        if has_faults || !self.is_settled() {
            self.availability.settled_us = None;
            return;
        }
        if self.now_us >= *self.availability.settled_us.get_or_insert(self.now_us) + SETTLED_FOR_US
        {
            self.history.sound_us = Some(self.now_us);
            self.findings
                .trace("phase", format_args!("the cluster is sound"));
            self.find_available_partitions();
            if self.history.phase == Phase::Minority {
                self.findings.count("sound-majority");
                // Each partition must take another write, which is now judged by the rules of a sound cluster.
                self.history.done.clear();
            }
        }
    }

    /// The other rules take the cluster's min ISR as they find it.
    pub fn check_default_min_isr(&self) -> Verdict {
        let image = self.monitor.newest();
        let brokers = image.members().values().filter(|it| it.is_broker).count();
        let default = default_min_isr(image);
        require!(
            self.history.sound_us.is_none() || brokers < 3 || default == Some(2),
            "min-isr-default",
            "the cluster has {brokers} brokers, and its min.insync.replicas is {default:?}"
        );
        Ok(())
    }

    pub fn is_frozen(&self, node: NodeId) -> bool {
        self.history.frozen & 1 << node.0 != 0
    }

    fn is_settled(&self) -> bool {
        let image = self.monitor.newest();
        let is_in_sync = |it: &PartitionState| {
            let fits = |node: &NodeId| it.isr.contains(node) != self.is_frozen(*node);
            it.target.is_empty() && (it.leader.0 < 0 || it.replicas.iter().all(fits))
        };
        // A forwarded request whose datagram a fault has lost keeps its memory until it times out.
        // Only seeds without faults get here during `Phase::Chaos`, and they lose no datagram.
        let is_congested =
            |it: &Shard| self.history.phase != Phase::Chaos && !it.pools().requests.has_space();
        let is_well = |it: &Node| {
            it.serves()
                && image.unfenced(it.id).is_some()
                && !it.shards.iter().any(Shard::is_out_of_space)
                && !it.shards.iter().any(is_congested)
        };
        self.has_controller()
            && image.controller().is_some_and(|it| {
                !self.is_frozen(it.node)
                    && Some(&it.epoch) == self.monitor.commits[&METADATA].leaders.keys().next_back()
            })
            && self.nodes.iter().all(|it| {
                if self.is_frozen(it.id) {
                    image.unfenced(it.id).is_none()
                } else {
                    is_well(it)
                }
            })
            && image.decommissioning().next().is_none()
            && partitions_of(image).all(|(_, it)| is_in_sync(it))
            && self.is_whole().is_ok()
    }

    fn find_available_partitions(&mut self) {
        let nodes = self.nodes.iter().filter(|it| !self.is_frozen(it.id));
        let mut images = nodes.flat_map(|it| &it.shards).map(Shard::image);
        let changed_at = self.availability.changed_at;
        if self.availability.all_us.is_some()
            || images.any(|image| image.is_none_or(|it| it.offset() < changed_at))
        {
            return;
        }
        let mut are_all = true;
        for (id, state) in self.monitor.partitions() {
            if self.availability.partitions.contains_key(&id) {
                continue;
            }
            if can_commit(self.monitor.newest(), id) && self.has_loaded(state.leader, id) {
                self.availability.partitions.insert(id, self.now_us);
            } else {
                are_all = false;
            }
        }
        self.availability.all_us = are_all.then_some(self.now_us);
    }

    fn has_loaded(&self, leader: NodeId, id: PartitionId) -> bool {
        let is_coordinated =
            |it: &Shard| it.durable_groups(id).is_some() || it.durable_transactions(id).is_some();
        let shards = &self.nodes[leader.0 as usize].shards;
        self.replica(leader, id)
            .is_some_and(|it| it.leader_epoch() >= 0 && it.high_watermark() == it.log().end())
            && (![OFFSETS_TOPIC, TRANSACTIONS_TOPIC].contains(&self.monitor.name_of(id))
                || shards.iter().any(is_coordinated))
    }
}
