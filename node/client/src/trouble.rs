//! Says what is wrong with a partition, in the same words for the command line and for the console.

use std::collections::BTreeMap;

use seedlog_core::api::DescribedPartition;
use seedlog_core::ids::NodeId;

use crate::cluster::{ReassignmentTarget, TopicPartition};

/// What can be wrong with a partition, worst first.
pub const KINDS: [&str; 5] = [
    "offline",
    "under-min-isr",
    "under-replicated",
    "disk-trouble",
    "reassigning",
];

/// The worst of [`KINDS`] that applies. `min_isr` is the topic's `min.insync.replicas`. A leader that `is_adopting`
/// its archive serves nobody.
pub fn kind(
    partition: &DescribedPartition,
    min_isr: Option<&String>,
    target: Option<&ReassignmentTarget>,
    has_disk_fault: bool,
    is_adopting: bool,
) -> Option<&'static str> {
    let min_isr = min_isr.and_then(|it| it.parse().ok());
    let replicas = (partition.replicas.len()).saturating_sub(target.map_or(0, |it| it.adding));
    Some(match partition.isr.len() {
        _ if partition.leader == NodeId::NONE || is_adopting => "offline",
        isr if isr < replicas.min(min_isr.unwrap_or(1)) => "under-min-isr",
        isr if isr < replicas => "under-replicated",
        _ if has_disk_fault => "disk-trouble",
        _ => target.map(|_| "reassigning")?,
    })
}

/// Why the high watermark stands still, if no leader says so.
pub fn without_leader(partition: &DescribedPartition) -> String {
    let elr = Vec::from_iter(
        partition
            .elr
            .iter()
            .flatten()
            .map(|it| format!("broker {}", it.0)),
    )
    .join(" or ");
    match partition.leader.0 {
        ..0 if elr.is_empty() => "no replica is sure to hold all that was committed; see `seedlog cluster elect --unclean`".into(),
        ..0 => format!("no broker is up that holds all that was committed: start {elr}"),
        leader => format!("broker {leader} does not answer as the leader"),
    }
}

/// An unclean election.
pub struct Loss {
    pub key: TopicPartition,
    pub broker: i32,
    pub epoch: i32,
}

/// Parses the config that records each topic's unclean elections.
pub fn losses(by_topic: &BTreeMap<String, String>) -> Vec<Loss> {
    let mut found = Vec::new();
    for (topic, losses) in by_topic {
        for loss in losses.split(',') {
            if let [Ok(index), Ok(broker), Ok(epoch)] =
                Vec::from_iter(loss.split(':').map(str::parse))[..]
            {
                let key = TopicPartition::new(topic, index);
                found.push(Loss { key, broker, epoch });
            }
        }
    }
    found
}
