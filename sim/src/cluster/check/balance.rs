//! Checks decommissioning and automatic rebalancing. The checks share no code with the core's planner.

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

/// Whether the partition's topic names no replication factor.
fn is_internal(image: &Image, id: PartitionId) -> bool {
    image
        .topic_of(id)
        .is_some_and(|it| it.name().starts_with("__"))
}

/// Whether a partition of an internal topic has gone up to three replicas.
pub fn has_grown(old: &Image, new: &Image, id: PartitionId) -> bool {
    let factor = |image: &Image| image.partition(id).map(|it| it.final_replicas().len());
    is_internal(new, id) && factor(old).is_some_and(|it| it < 3) && factor(new) == Some(3)
}

/// Checks that the internal topics have three replicas if they can. No client may have lowered a replication factor.
pub fn check_grown(image: &Image) -> Verdict {
    let members = image.members().values();
    let brokers = members
        .filter(|it| it.is_broker && !image.is_decommissioning(it.node))
        .count();
    for (id, state) in partitions_of(image).filter(|(id, _)| is_internal(image, *id)) {
        require!(
            image.level() < 10 || brokers < 3 || state.replicas.len() >= 3,
            "not-grown",
            "{id:?} has {} in a cluster of {brokers} brokers",
            state.words()
        );
    }
    Ok(())
}

/// Judges the controller's decisions between two images. With `keeps_factors`, no client changes a replication factor.
pub fn check(old: &Image, new: &Image, keeps_factors: bool) -> Verdict {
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
            !keeps_factors || factors[0] == factors[1] || has_grown(old, new, id),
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
