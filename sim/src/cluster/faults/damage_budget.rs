//! Tracks the damaged bytes of each replica, and limits damage to the amount that the cluster must survive.
//!
//! Damaged, wiped and lagging copies share one budget: every damaged range keeps one good, durable copy. That allows
//! all that a budget of f faulty nodes allows, and more.

use seedlog_core::ids::{NodeId, PartitionId};
use seedlog_core::metadata::METADATA;

use super::damaged_files::{DamageKind, FileDamage, has_recovered, log_of, overlap};
use crate::cluster::world::World;

impl World {
    /// Returns the nodes from which a replica of this log would request a good copy.
    pub fn holders(&self, id: PartitionId) -> Vec<NodeId> {
        match id {
            METADATA => (0..self.plan.brokers as i32).map(NodeId).collect(),
            _ => self
                .monitor
                .newest()
                .partition(id)
                .map_or(Vec::new(), |it| it.replicas.clone()),
        }
    }

    /// Whether the node is being added as a replica, and may still have its log from before it was removed. The node
    /// discards that log once it reads the metadata, so the log does not count as a copy.
    fn may_discard(&self, node: usize, id: PartitionId) -> bool {
        let node = &self.nodes[node];
        self.monitor.newest().partition(id).is_some_and(|state| {
            state.added_replicas().contains(&node.id)
                && log_of(node, id).is_none_or(|log| log.seen() <= state.added_at)
        })
    }

    fn has_good_copy(&self, damaged_file: &FileDamage, without: Option<usize>) -> bool {
        let is_good = |node: usize| {
            let offsets = self.monitor.offsets_on(node, damaged_file.id);
            let mut own = self.damage.of_replica(node, damaged_file.id);
            offsets.is_some_and(|it| it.durable.min(it.watermark) >= damaged_file.reach.end)
                && !own.any(|it| !it.is_passing && overlap(&it.reach, &damaged_file.reach))
                && !self.may_discard(node, damaged_file.id)
        };
        self.holders(damaged_file.id)
            .iter()
            .map(|it| it.0 as usize)
            .any(|it| Some(it) != without && is_good(it))
    }

    /// Whether every damaged range has a good copy, even if the node `without` loses its directory.
    pub fn is_within_budget(&self, without: Option<usize>) -> bool {
        let mut damaged_files = self.damage.damaged_files.iter();
        damaged_files.all(|it| Some(it.node) == without || self.has_good_copy(it, without))
    }

    /// Applies the damage, unless it exceeds the budget or overlaps other damage. Returns whether it was applied.
    pub fn apply_damage(&mut self, mut damaged_file: FileDamage) -> bool {
        let overlaps = |it: &FileDamage| overlap(&it.reach, &damaged_file.reach);
        let is_apart = !self
            .damage
            .of_replica(damaged_file.node, damaged_file.id)
            .any(overlaps);
        damaged_file.replicas = self.holders(damaged_file.id);
        damaged_file.metadata_offset = self.monitor.newest().offset();
        self.damage.damaged_files.push(damaged_file.clone());
        if !is_apart || !self.is_within_budget(None) {
            self.damage.damaged_files.pop();
            return false;
        }
        self.findings.count("wound");

        self.findings
            .trace("fault", format_args!("{damaged_file:?}"));
        let node = &mut self.nodes[damaged_file.node];
        self.damage.strike_file(node.place(0), &damaged_file.file);
        node.changed.insert(damaged_file.file.to_string());
        damaged_file.apply(&mut node.disk);
        if let DamageKind::Overwritten | DamageKind::Unwritten = damaged_file.damage_kind {
            self.findings.count("misdirected-write");
        }
        true
    }

    /// Forgets the damage that no start would find again. Undoes the damage that no broker has to repair: below the log
    /// start, where it would fail the final audit, and where a reassignment has removed the good copy.
    pub fn review_damage(&mut self) {
        for index in (0..self.damage.damaged_files.len()).rev() {
            let damaged_file = &self.damage.damaged_files[index];
            let node = &self.nodes[damaged_file.node];
            let is_due = damaged_file.is_passing && self.damage.outage.is_none();
            // A replica may be removed and added again between two reviews.
            let state = self.monitor.newest().partition(damaged_file.id);
            let has_new = state.is_some_and(|it| it.added_at > damaged_file.metadata_offset);
            let is_moved = (has_new || self.holders(damaged_file.id) != damaged_file.replicas)
                && !self.has_good_copy(damaged_file, None);
            match log_of(node, damaged_file.id) {
                _ if !has_recovered(node) => continue,
                Some(log) if damaged_file.is_in(log, node) => {
                    if log.start() < damaged_file.offsets.end && !is_due && !is_moved {
                        continue;
                    }
                    self.findings
                        .trace("fault", format_args!("undone: {damaged_file:?}"));
                    self.nodes[damaged_file.node].disk.patch(
                        &damaged_file.file,
                        damaged_file.at,
                        &damaged_file.before,
                    );
                }
                Some(log) if log.has_unproved_swap() => continue,
                Some(_) | None => {}
            }
            self.damage.damaged_files.remove(index);
        }
    }
}
