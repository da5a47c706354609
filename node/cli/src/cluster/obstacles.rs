//! Says why `cluster rebalance` or `cluster decommission` cannot finish without the operator.

use std::collections::BTreeMap;

use indicatif::ProgressBar;
use seedlog_base::logging::writer::report_error;
use seedlog_client::cluster::{Partitions, ReassignmentTarget, TopicPartition};
use seedlog_core::api::DescribedQuorum;
use seedlog_core::balance::{Broker, BrokerState};
use seedlog_core::ids::NodeId;
use seedlog_core::image::balancing::VOTERS_KEPT;

use crate::output::ids;

/// Prints each obstacle once.
#[derive(Default)]
pub struct Obstacles {
    last: Option<String>,
}

impl Obstacles {
    pub fn report(&mut self, bar: &ProgressBar, obstacle: Option<String>) {
        if let Some(text) = obstacle.as_ref().filter(|_| obstacle != self.last) {
            bar.suspend(|| report_error(text));
        }
        self.last = obstacle;
    }
}

/// A move whose target has a broker that is down.
pub fn awaited_broker(
    targets: &BTreeMap<TopicPartition, ReassignmentTarget>,
    brokers: &[Broker],
) -> Option<String> {
    let down = brokers.iter().filter(|it| it.state == BrokerState::Down);
    down.map(|it| it.node).find_map(|node| {
        let (key, _) = targets.iter().find(|it| it.1.replicas.contains(&node))?;
        Some(format!(
            "{key} may have to wait for broker {}, which is down: start it, or decommission it",
            node.0
        ))
    })
}

/// Why a node that has been drained for a while still has its vote.
pub fn awaited_voter(quorum: &DescribedQuorum, node: NodeId) -> Option<String> {
    if quorum.voters.len() > VOTERS_KEPT || quorum.voters.iter().all(|it| it.node != node) {
        return None;
    }
    let observers = Vec::from_iter(quorum.observers.iter().map(|it| it.node));
    let mut steps = Vec::new();
    if !observers.is_empty() {
        steps.push(format!(
            "the node's vote waits for a healthy observer: start, repair or decommission {}",
            ids(&observers)
        ));
    }
    if quorum.voters.len() == 1 {
        steps.push("the last voter can also be replaced with `seedlog cluster add-voter`".into());
    }
    (!steps.is_empty()).then(|| steps.join("; "))
}

/// One of a draining broker's partitions that the controller cannot begin to move.
pub fn of_drain(left: &Partitions, brokers: &[Broker]) -> Option<String> {
    left.iter().find_map(|(key, it)| {
        if it.leader == NodeId::NONE {
            return Some(format!(
                "{key} has no leader to copy from: start one of its brokers, if need be on an empty directory for \
                 `seedlog cluster elect {key} --unclean`"
            ));
        }
        let spare = Vec::from_iter(brokers.iter().filter(|broker| !it.replicas.contains(&broker.node)));
        let down = spare.iter().find(|it| it.state == BrokerState::Down)?;
        spare.iter().all(|it| it.state != BrokerState::Up).then(|| {
            format!("{key} can only go to a broker that is down, such as {}", down.node.0)
        })
    })
}

#[cfg(test)]
mod tests {
    use seedlog_core::api::DescribedPartition;

    use super::*;

    #[test]
    fn a_drain_waits_for_a_leader_and_for_a_spare_broker() {
        let obstacle = |leader, spare| {
            let partition = DescribedPartition {
                leader: NodeId(leader),
                replicas: vec![NodeId(1)],
                ..Default::default()
            };
            let broker = Broker {
                node: NodeId(2),
                rack: None,
                state: spare,
            };
            of_drain(
                &[(TopicPartition::new("t", 0), partition)].into(),
                &[broker],
            )
        };
        assert_eq!(obstacle(1, BrokerState::Up), None);
        assert!(obstacle(1, BrokerState::Down).is_some_and(|it| it.ends_with("down, such as 2")));
        assert!(obstacle(-1, BrokerState::Up).is_some_and(|it| it.contains("no leader")));
    }
}
