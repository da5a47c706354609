//! An operator who decommissions nodes, sometimes cancels that, and switches automatic rebalancing on and off.

use std::collections::BTreeSet;

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;
use seedlog_core::image::DEAD_LETTERS_TOPIC;
use seedlog_core::image::balancing::*;

use super::context::{Context, Outgoing, Routes, Script, unexpected_response};
use super::probes::{alter_resource, config_change};
use crate::cluster::history::Phase;
use crate::cluster::report::findings::Violation;

/// The controller's errors for a node that a topic needs or that is no member, and for a full journal.
const REFUSALS: &[ErrorCode] = &[
    ErrorCode::InvalidRequest,
    ErrorCode::ThrottlingQuotaExceeded,
];

#[derive(Clone, Default)]
pub struct Balancer {
    /// The nodes whose decommissioning was cancelled. None is marked twice, so the checker can attribute each replica.
    cancelled: BTreeSet<NodeId>,
    internal_topics: usize,
    /// The counter to raise if the last request succeeds.
    counter: &'static str,
}

impl Balancer {
    fn of_cluster(&mut self, cx: &mut Context) -> (String, Vec<ConfigChange>) {
        self.counter = "rebalancing-switched";
        let is_on = cx.draw.pick(&["true", "true", "true", "false"]);
        let delay_ms = cx.draw.pick(&["1", "1000", "4000"]);
        // The mixed clients write more than the low rate would let a follower copy within a phase.
        let is_slow = cx.plan.mixed_clients == 0 && cx.draw.chance(1, 2);
        let changes = vec![
            config_change(AUTO_REBALANCE, Some(is_on)),
            config_change(REBALANCE_DELAY_MS, Some(delay_ms)),
            config_change(REBALANCE_RATE, is_slow.then_some("300000")),
        ];
        (String::new(), changes)
    }

    fn of_node(&mut self, cx: &mut Context) -> Option<(String, Vec<ConfigChange>)> {
        // A wiped node finds the cluster through the last node. A plan that loses directories needs three voters.
        let kept = if cx.plan.loses_directories() { 3 } else { 1 };
        let nodes = 0..cx.plan.brokers.saturating_sub(kept) as i32;
        let node = cx.any_of(nodes.map(NodeId).filter(|it| !self.cancelled.contains(it)))?;
        let cancels = !cx.history.decommissioned.insert(node) && cx.draw.chance(1, 4);
        cx.history.unregistered.insert(node);
        self.cancelled.extend(cancels.then_some(node));
        self.counter = if cancels {
            "decommissioning-cancelled"
        } else {
            "decommissioning"
        };
        let mark = config_change(DECOMMISSIONING, (!cancels).then_some("true"));
        Some((node.0.to_string(), vec![mark]))
    }
}

impl Script for Balancer {
    fn next_request(&mut self, _: &Routes, cx: &mut Context) -> Option<Outgoing> {
        if cx.history.phase != Phase::Chaos {
            return None;
        }
        // An internal topic that is created on fewer brokers may have too few copies for the faults.
        let has_internal_topics = self.internal_topics >= cx.plan.internal_topics();
        let (resource_name, configs) = if has_internal_topics && cx.draw.chance(1, 2) {
            self.of_node(cx)?
        } else {
            self.of_cluster(cx)
        };
        let request = alter_resource(RESOURCE_BROKER, &resource_name, configs);
        Some((cx.any_node(), request))
    }

    fn on_metadata(&mut self, response: &MetadataResponse) {
        let internal = response.topics.iter().filter(|it| it.is_internal);
        self.internal_topics = internal
            .filter(|it| it.name() != DEAD_LETTERS_TOPIC)
            .count();
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        let Response::IncrementalAlterConfigs(response) = &response else {
            return Err(unexpected_response(&response));
        };
        let error = response.results[0].error;
        cx.allows(error, REFUSALS)?;
        if error == ErrorCode::None {
            cx.findings.count(self.counter);
        }
        Ok(true)
    }
}
