//! Chooses which replicas to move, for `seedlog cluster reassign`, `seedlog cluster rebalance` and the controller.
//!
//! A [`Planner`] holds a model of the cluster, and each of its steps changes replica lists in that model. Every step is
//! greedy, and none needlessly leaves a partition in fewer racks. `evening.rs` has the steps that balance the load.

mod evening;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use crate::ids::NodeId;

/// A broker's role in a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerState {
    /// The broker may gain and lose replicas.
    Up,
    /// The broker keeps its replicas, and gains none.
    Down,
    /// The broker must lose all its replicas.
    Draining,
}

/// A broker of the model.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broker {
    /// The broker id.
    pub node: NodeId,
    /// The broker's `broker.rack`.
    pub rack: Option<String>,
    /// The broker's role in the plan.
    pub state: BrokerState,
}

/// A partition of the model.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// An arbitrary number that identifies the topic.
    pub topic: usize,
    /// The replicas, with the preferred leader first. During a reassignment, this is the target list.
    pub replicas: Vec<NodeId>,
    /// The size of one replica in bytes, or 0 if it is unknown.
    pub bytes: u64,
    /// Whether all replicas are in sync and no reassignment is in progress. Balancing moves only such partitions.
    pub is_settled: bool,
}

/// The load of a broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// The number of replicas on the broker.
    pub replicas: u64,
    /// The number of partitions whose preferred leader is the broker.
    pub leaders: u64,
    /// The total size of the broker's replicas, in bytes.
    pub bytes: u64,
}

impl Load {
    /// Returns this load with one replica added or removed.
    fn counting(self, is_leader: bool, bytes: u64, adds: bool) -> Load {
        let change = |total: u64, by| if adds { total + by } else { total - by };
        Load {
            replicas: change(self.replicas, 1),
            leaders: change(self.leaders, is_leader.into()),
            bytes: change(self.bytes, bytes),
        }
    }
}

/// A broker, and the replicas that the plan has put on it so far.
#[derive(Clone, Debug)]
struct BrokerReplicas {
    rack: Option<String>,
    state: BrokerState,
    load: Load,
    by_topic: BTreeMap<usize, Load>,
    partitions: BTreeSet<usize>,
}

impl BrokerReplicas {
    fn new(rack: Option<String>, state: BrokerState) -> BrokerReplicas {
        BrokerReplicas {
            rack,
            state,
            load: Load::default(),
            by_topic: BTreeMap::new(),
            partitions: BTreeSet::new(),
        }
    }
}

/// Builds a reassignment plan. A partition is identified by its index in the list given to [`Planner::new`].
#[derive(Clone, Debug)]
pub struct Planner {
    brokers: BTreeMap<NodeId, BrokerReplicas>,
    partitions: Vec<Partition>,
    /// The original replica lists of the partitions that the plan changes.
    originals: BTreeMap<usize, Vec<NodeId>>,
    changes_max: usize,
    /// The partition index at which the next sample begins.
    cursor: usize,
}

impl Planner {
    /// Begins a plan that changes at most `changes_max` partitions. A replica's broker not in `brokers` is draining.
    pub fn new(brokers: Vec<Broker>, partitions: Vec<Partition>, changes_max: usize) -> Planner {
        let brokers = brokers.into_iter();
        let mut planner = Planner {
            brokers: brokers
                .map(|it| (it.node, BrokerReplicas::new(it.rack, it.state)))
                .collect(),
            partitions,
            originals: BTreeMap::new(),
            changes_max,
            cursor: 0,
        };
        (0..planner.partitions.len()).for_each(|index| planner.count(index, true));
        planner
    }

    /// Returns the partitions that the plan changes, with their new replicas.
    pub fn changes(&self) -> impl Iterator<Item = (usize, &[NodeId])> {
        let each = self.originals.keys();
        each.map(|index| (*index, &self.partitions[*index].replicas[..]))
    }

    /// Returns each broker's load after the plan is carried out.
    pub fn loads(&self) -> BTreeMap<NodeId, Load> {
        let each = self.brokers.iter();
        each.map(|(node, it)| (*node, it.load)).collect()
    }

    /// Gives a partition `factor` replicas, none of them on a draining broker. It copies as little as it can, then spreads
    /// over racks, then prefers brokers with little load. Returns false if too few brokers are up or the plan is full.
    pub fn place(&mut self, index: usize, factor: usize) -> bool {
        let before = self.partitions[index].replicas.clone();
        let drains = |node: &NodeId| self.brokers[node].state == BrokerState::Draining;
        if before.len() == factor && !before.iter().any(drains) {
            return true;
        }
        if self.is_full() {
            return false;
        }
        self.count(index, false);
        let picked = self.pick(&before, factor);
        self.count(index, true);
        picked.map(|it| self.set(index, it)).is_some()
    }

    fn pick(&self, before: &[NodeId], factor: usize) -> Option<Vec<NodeId>> {
        let mut picked = Vec::new();
        while picked.len() < factor {
            let may_hold = |(node, it): &(&NodeId, &BrokerReplicas)| match it.state {
                _ if picked.contains(*node) => false,
                BrokerState::Up => true,
                BrokerState::Down => before.contains(node),
                BrokerState::Draining => false,
            };
            let rank = |(node, it): &(&NodeId, &BrokerReplicas)| {
                let is_new = !before.contains(node);
                let is_down = it.state == BrokerState::Down;
                let load = (it.load.replicas, it.load.bytes);
                (is_new, is_down, self.in_rack_of(**node, &picked), load)
            };
            picked.push(*self.brokers.iter().filter(may_hold).min_by_key(rank)?.0);
        }
        picked.sort_by_key(|node| {
            let broker = &self.brokers[node];
            (broker.state == BrokerState::Down, broker.load.leaders)
        });
        Some(picked)
    }

    /// Counts the replicas that are in the rack of `node`.
    fn in_rack_of(&self, node: NodeId, replicas: &[NodeId]) -> usize {
        let rack = &self.brokers[&node].rack;
        let each = replicas.iter();
        each.filter(|it| self.brokers[it].rack == *rack).count()
    }

    fn is_full(&self) -> bool {
        self.originals.len() >= self.changes_max
    }

    fn set(&mut self, index: usize, replicas: Vec<NodeId>) {
        self.count(index, false);
        let before = std::mem::replace(&mut self.partitions[index].replicas, replicas);
        if *self.originals.entry(index).or_insert(before) == self.partitions[index].replicas {
            self.originals.remove(&index);
        }
        self.count(index, true);
    }

    /// Adds a partition to the loads of its brokers, or subtracts it.
    fn count(&mut self, index: usize, adds: bool) {
        let partition = &self.partitions[index];
        for (nth, node) in partition.replicas.iter().enumerate() {
            let broker = self.brokers.entry(*node);
            let broker = broker.or_insert_with(|| BrokerReplicas::new(None, BrokerState::Draining));
            let of_topic = broker.by_topic.entry(partition.topic).or_default();
            *of_topic = of_topic.counting(nth == 0, partition.bytes, adds);
            broker.load = broker.load.counting(nth == 0, partition.bytes, adds);
            if adds {
                broker.partitions.insert(index)
            } else {
                broker.partitions.remove(&index)
            };
        }
    }
}
