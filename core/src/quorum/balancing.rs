//! Decides what the controller changes by itself: it drains and removes decommissioning nodes, adds replicas to the topics
//! that grow, and rebalances if `auto.replica.rebalance.enable` is set.
//!
//! Every step follows from the metadata and the heartbeats, so a new controller continues where the last one stopped. Only
//! the time for which a broker has been fenced begins again.

use std::collections::BTreeMap;

use super::view::View;
use super::voters;
use crate::api::{AddRaftVoterRequest, RemoveRaftVoterRequest, Request};
use crate::balance::{Broker, BrokerState, Partition, Planner};
use crate::ids::{NodeId, PartitionId};
use crate::image::balancing::VOTERS_KEPT;
use crate::image::{DEFAULT_REPLICAS, Image, MemberRecord, PartitionState, Record};
use crate::metadata::{reassign, removal};
use crate::time::Instant;

/// The least interval between two plans. A plan reads every partition.
const INTERVAL_MS: u64 = 500;
/// After a plan without moves, the interval grows by a millisecond for this many partitions.
const PARTITIONS_PER_MS: u64 = 10;
/// The controller begins no reassignment while this many are in progress.
const MOVES_MAX: usize = 64;

/// The controller's next action.
pub enum Step {
    /// Append these records.
    Append(Vec<Record>),
    /// Replace the voter set.
    Voters(Vec<NodeId>),
}

/// The active controller's soft state.
#[derive(Clone, Debug, Default)]
pub struct Balancing {
    due_at: Instant,
    /// Since when this controller has seen each broker fenced.
    fenced_since: BTreeMap<NodeId, Instant>,
    /// The metadata offset and the brokers for which the last plan was empty.
    idle_at: Option<(i64, Vec<Broker>)>,
    /// The metadata offset at which no topic had to grow.
    grown_at: Option<i64>,
}

impl Balancing {
    /// Returns the next step, if one is due. A step changes up to `most` partitions, and removes a node only with
    /// `may_change_voters`.
    pub fn next_step(&mut self, view: &View, most: usize, may_change_voters: bool) -> Option<Step> {
        let image = view.image;
        let now = view.turn.now.mono;
        if now < self.due_at || view.is_unhealthy {
            return None;
        }
        self.due_at = now.plus_millis(INTERVAL_MS);
        if !image.is_rebalancing() {
            self.fenced_since.clear();
            if self.grown_at == Some(image.changed_at()) || !has_topics_to_grow(view) {
                self.grown_at = Some(image.changed_at());
                return None;
            }
        }
        let brokers = image.members().values().filter(|it| it.is_broker);
        let seen = (
            image.changed_at(),
            Vec::from_iter(brokers.map(|it| self.broker(view, it))),
        );
        if self.idle_at.as_ref() != Some(&seen) {
            let records = plan(view, &seen.1, most);
            if !records.is_empty() {
                return Some(Step::Append(records));
            }
            self.idle_at = Some(seen);
            let pause_ms = image.partitions() / PARTITIONS_PER_MS;
            self.due_at = self.due_at.plus_millis(pause_ms);
        }
        // An older voter set could elect a leader that gives a removed node its vote back.
        let is_settled = view.election.are_voters_committed(view.turn, view.durable);
        let nodes = image.decommissioning();
        let mut nodes = nodes.filter(|_| may_change_voters && is_settled);
        nodes.find_map(|it| next_removal_step(view, it))
    }

    fn broker(&mut self, view: &View, member: &MemberRecord) -> Broker {
        let image = view.image;
        let node = member.node;
        let now = view.turn.now.mono;
        if image.unfenced(node).is_some() {
            self.fenced_since.remove(&node);
        } else {
            self.fenced_since.entry(node).or_insert(now);
        }
        let fenced = self.fenced_since.get(&node).zip(image.rebalance_delay_ms());
        let is_gone = fenced.is_some_and(|(since, delay_ms)| since.plus_millis(delay_ms) <= now);
        let state = if image.is_decommissioning(node) || is_gone {
            BrokerState::Draining
        } else if is_healthy(view, node) {
            BrokerState::Up
        } else {
            BrokerState::Down
        };
        Broker {
            node,
            rack: member.rack.clone(),
            state,
        }
    }
}

/// Whether the node is unfenced, sends heartbeats, and has not reported a full or damaged disk.
fn is_healthy(view: &View, node: NodeId) -> bool {
    let status = view.election.status_of(node);
    view.image.unfenced(node).is_some()
        && view.process(node).is_some()
        && status.is_none_or(|it| !it.is_unfit)
}

/// Whether the cluster has the brokers for a replica that a growing topic lacks.
fn has_topics_to_grow(view: &View) -> bool {
    let image = view.image;
    let growing = image.topics().values().filter(|it| image.grows(it));
    let mut ranges = growing.flat_map(|it| it.ranges());
    image.placeable_ids(view.turn.config).len() >= DEFAULT_REPLICAS
        && ranges.any(|it| it.state.final_replicas().len() < DEFAULT_REPLICAS)
}

fn partitions(image: &Image) -> impl Iterator<Item = (usize, PartitionId, &PartitionState)> {
    let topics = image.topics().iter().enumerate();
    topics.flat_map(|(nth, (&topic, it))| {
        it.states()
            .map(move |(index, state)| (nth, PartitionId { topic, index }, state))
    })
}

/// The records of the next moves. The controller knows no sizes, so it prefers moves that spread a topic.
fn plan(view: &View, brokers: &[Broker], most: usize) -> Vec<Record> {
    let image = view.image;
    let config = view.turn.config;
    let all = Vec::from_iter(partitions(image));
    // A move to a fenced broker must not keep others from beginning.
    let can_finish = |it: &PartitionState| {
        let mut added = it.added_replicas().iter();
        !it.target.is_empty() && added.all(|it| image.unfenced(*it).is_some())
    };
    let moving = all.iter().filter(|(_, _, it)| can_finish(it)).count();
    let model = all.iter().map(|(topic, _, state)| Partition {
        topic: *topic,
        replicas: state.final_replicas().to_vec(),
        bytes: 0,
        is_settled: state.target.is_empty() && state.isr.len() == state.replicas.len(),
    });
    let moves_max = MOVES_MAX.saturating_sub(moving).min(most);
    if moves_max == 0 {
        return Vec::new();
    }
    let mut planner = Planner::new(brokers.to_vec(), model.collect(), moves_max);
    for (index, (_, id, state)) in all.iter().enumerate() {
        let factor = state.final_replicas().len();
        // An operator's move ends first.
        let grows = factor < DEFAULT_REPLICAS
            && state.target.is_empty()
            && image.topic_of(*id).is_some_and(|it| image.grows(it));
        if state.leader != NodeId::NONE && !(grows && planner.place(index, DEFAULT_REPLICAS)) {
            planner.place(index, factor);
        }
    }
    // A rolling restart must move nothing.
    let are_all_up = brokers.iter().all(|it| it.state != BrokerState::Down);
    if image.rebalance_delay_ms().is_some() && are_all_up {
        planner.balance_replicas();
        if moving == 0 && planner.changes().next().is_none() {
            planner.balance_leaders();
        }
    }
    let targets = planner.changes().map(|(index, it)| (all[index].1, it));
    reassign::begin_moves(image, config, targets)
}

/// The next step that removes a decommissioning node, once it has no replica.
fn next_removal_step(view: &View, node: NodeId) -> Option<Step> {
    let image = view.image;
    let voters = view.voters();
    if image.topic_with_replica_on(node).is_some() && !planted!(view.turn, RemovedBeforeDrained) {
        return None;
    }
    if !voters.contains(&node) {
        return Some(Step::Append(removal::remove(image, node)));
    }
    let request = match successor(view, node).filter(|_| voters.len() <= VOTERS_KEPT) {
        // It may only have missed a heartbeat, and nothing would promote it later.
        Some(node) if !is_healthy(view, node) => return None,
        Some(node) => Request::AddRaftVoter(AddRaftVoterRequest {
            node,
            ..Default::default()
        }),
        None => Request::RemoveRaftVoter(RemoveRaftVoterRequest {
            node,
            ..Default::default()
        }),
    };
    voters::wanted(view, &request)?.ok().map(Step::Voters)
}

/// The best observer to vote in place of `node`. No broker replaces a node that is only a controller.
fn successor(view: &View, node: NodeId) -> Option<NodeId> {
    let image = view.image;
    let replaces_broker = image.members().get(&node)?.is_broker;
    let candidates = image.members().values().filter(|it| {
        (replaces_broker || !it.is_broker)
            && !view.voters().contains(&it.node)
            && !image.is_decommissioning(it.node)
    });
    let best = candidates.min_by_key(|it| (!is_healthy(view, it.node), it.is_broker));
    best.map(|it| it.node)
}
