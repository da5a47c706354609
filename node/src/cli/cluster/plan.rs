//! Chooses the target brokers for `cluster reassign --replication-factor` and `--without`.

use std::collections::BTreeMap;

use seedlog_core::api::DescribedBroker;
use seedlog_core::ids::NodeId;

/// The candidate brokers and their load.
pub struct Plan {
    brokers: Vec<DescribedBroker>,
    /// For each broker, its number of replicas and of preferred leaderships.
    loads: BTreeMap<NodeId, (i64, i64)>,
}

impl Plan {
    /// Computes the load from the replica lists of all partitions.
    pub fn new<'a>(brokers: Vec<DescribedBroker>, all: impl Iterator<Item = &'a [NodeId]>) -> Plan {
        let loads = brokers.iter().map(|it| (it.node, (0, 0))).collect();
        let mut plan = Plan { brokers, loads };
        all.for_each(|it| plan.count(it, 1));
        plan
    }

    fn count(&mut self, replicas: &[NodeId], by: i64) {
        for (at, node) in replicas.iter().enumerate() {
            self.loads
                .entry(*node)
                .and_modify(|it| *it = (it.0 + by, it.1 + by * i64::from(at == 0)));
        }
    }

    /// Chooses `factor` replicas for a partition that has the replicas `before`. It minimises copying first, then
    /// spreads across racks, then balances load. Returns `None` if too few brokers are up.
    pub fn replicas(&mut self, before: &[NodeId], factor: usize) -> Option<Vec<NodeId>> {
        if before.len() == factor && before.iter().all(|it| self.loads.contains_key(it)) {
            return Some(before.to_vec());
        }
        self.count(before, -1);
        let mut picked: Vec<&DescribedBroker> = Vec::new();
        while picked.len() < factor {
            let left = self
                .brokers
                .iter()
                .filter(|it| !picked.contains(it) && (!it.is_fenced || before.contains(&it.node)));
            picked.push(left.min_by_key(|it| {
                let in_rack = picked.iter().filter(|other| other.rack == it.rack).count();
                (
                    !before.contains(&it.node),
                    it.is_fenced,
                    in_rack,
                    self.loads[&it.node].0,
                )
            })?);
        }
        let mut replicas = Vec::from_iter(picked.iter().map(|it| it.node));
        replicas.sort_by_key(|it| self.loads[it].1);
        self.count(&replicas, 1);
        Some(replicas)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A broker's rack is its first digit.
    fn planned(brokers: &[i32], all: &[&[i32]], factor: usize) -> Option<Vec<Vec<i32>>> {
        let broker = |id: &i32| DescribedBroker {
            node: NodeId(*id),
            rack: Some((id / 10).to_string()),
            ..Default::default()
        };
        let all = Vec::from_iter(
            all.iter()
                .map(|it| Vec::from_iter(it.iter().copied().map(NodeId))),
        );
        let mut plan = Plan::new(
            brokers.iter().map(broker).collect(),
            all.iter().map(|it| &it[..]),
        );
        all.iter()
            .map(|it| Some(plan.replicas(it, factor)?.iter().map(|it| it.0).collect()))
            .collect()
    }

    #[test]
    fn replicas_stay_where_they_can_and_new_ones_spread_racks_and_leaders() {
        let grown = planned(&[1, 2, 3], &[&[1], &[1], &[1]], 3).expect("enough");
        assert_eq!(Vec::from_iter(grown.iter().map(|it| it[0])), [2, 3, 1]);
        let drained = planned(&[10, 11, 20], &[&[10, 30], &[20, 10]], 2).expect("enough");
        assert_eq!(drained, [[10, 20], [20, 10]]);
        assert_eq!(planned(&[1, 2], &[&[1, 2, 3]], 3), None);
    }
}
