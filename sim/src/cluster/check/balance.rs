//! Checks decommissioning and automatic rebalancing. The checks share no code with the core's planner.

use std::collections::BTreeSet;

use seedlog_core::api::Request;
use seedlog_core::ids::{NodeId, PartitionId};
use seedlog_core::image::balancing::AUTO_REBALANCE;
use seedlog_core::metadata::Image;

use super::monitor::partitions_of;
use crate::cluster::report::findings::{Verdict, require};
use crate::cluster::report::words::InWords;

fn replicas_on(image: &Image, node: NodeId) -> usize {
    let all = partitions_of(image);
    all.filter(|it| it.1.replicas.contains(&node)).count()
}

fn name_of(image: &Image, id: PartitionId) -> &str {
    image.topic_of(id).map_or("", |it| it.name())
}

fn is_internal(topic: &str) -> bool {
    topic.starts_with("__")
}

/// The topics that a client has asked to create without a replication factor.
#[derive(Clone, Debug, Default)]
pub struct DefaultFactors(BTreeSet<String>);

impl DefaultFactors {
    pub fn note(&mut self, request: &Request) {
        match request {
            Request::CreateTopics(it) => {
                let unnamed = it.topics.iter().filter(|it| it.replication_factor == -1);
                self.0.extend(unnamed.map(|it| it.name.clone()));
            }
            Request::Metadata(it) if it.allow_auto_topic_creation => {
                let named = it.topics.iter().flatten();
                self.0.extend(named.filter_map(|it| it.name.clone()));
            }
            _ => {}
        }
    }

    /// Whether a partition of such a topic, or of an internal one, has gone up to three replicas.
    pub fn has_grown(&self, old: &Image, new: &Image, id: PartitionId) -> bool {
        let factor = |image: &Image| image.partition(id).map(|it| it.final_replicas().len());
        let topic = name_of(new, id);
        (is_internal(topic) || self.0.contains(topic))
            && factor(old).is_some_and(|it| it < 3)
            && factor(new) == Some(3)
    }
}

/// Checks that the internal topics have three replicas if they can. No client may have lowered a replication factor.
pub fn check_grown(image: &Image) -> Verdict {
    let members = image.members().values();
    let brokers = members
        .filter(|it| it.is_broker && !image.is_decommissioning(it.node))
        .count();
    for (id, state) in partitions_of(image).filter(|(id, _)| is_internal(name_of(image, *id))) {
        require!(
            image.level() < 10 || brokers < 3 || state.replicas.len() >= 3,
            "not-grown",
            "{id:?} has {} in a cluster of {brokers} brokers",
            state.words()
        );
    }
    Ok(())
}

/// Judges the controller's decisions between two images. `defaults` is given if no client changes a replication factor.
pub fn check(old: &Image, new: &Image, defaults: Option<&DefaultFactors>) -> Verdict {
    for (id, state) in partitions_of(new) {
        let before = old.partition(id);
        for node in &state.replicas {
            require!(
                new.members().contains_key(node),
                "removed-early",
                "{node:?} is no member, and has a replica of {id:?}"
            );
            let is_new = before.is_none_or(|it| !it.replicas.contains(node));
            // A node that has come back meanwhile has another directory.
            let is_same = old.brokers().get(node).map(|it| it.directory)
                == new.brokers().get(node).map(|it| it.directory);
            require!(
                !(is_new
                    && is_same
                    && old.is_decommissioning(*node)
                    && new.is_decommissioning(*node)),
                "placed-on-leaving",
                "{node:?} gets a replica of {id:?}"
            );
        }
        let factors = [before.unwrap_or(state), state].map(|it| it.final_replicas().len());
        require!(
            factors[0] == factors[1] || defaults.is_none_or(|it| it.has_grown(old, new, id)),
            "factor-changed",
            "{id:?} goes from {} to {} replicas",
            factors[0],
            factors[1]
        );
    }
    for (node, start) in new.brokers() {
        require!(
            !new.is_removed(*node, start.directory),
            "removed-returns",
            "{node:?} is registered with the directory that was removed"
        );
    }
    Ok(())
}

/// Checks that a healthy cluster has finished every decommissioning. With automatic rebalancing, the replica counts of
/// the brokers in a rack must also differ by at most one.
pub fn is_reached(image: &Image) -> Verdict {
    let marked = Vec::from_iter(image.decommissioning());
    require!(
        marked.is_empty(),
        "not-balanced",
        "the decommissioning of {} does not end",
        marked.words()
    );
    let mut configs = image.cluster_configs().iter();
    if !configs.any(|it| it.key == AUTO_REBALANCE && it.value == "true") {
        return Ok(());
    }
    let brokers = || image.members().values().filter(|it| it.is_broker);
    for one in brokers() {
        for other in brokers().filter(|it| it.rack == one.rack) {
            let [more, fewer] = [one, other].map(|it| replicas_on(image, it.node));
            require!(
                more <= fewer + 1,
                "not-balanced",
                "{:?} has {more} replicas, and {:?} has {fewer}",
                one.node,
                other.node
            );
        }
    }
    Ok(())
}
