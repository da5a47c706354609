//! An operator who decommissions nodes, sometimes cancels that, and switches automatic rebalancing on and off.

use std::collections::BTreeSet;

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;
use seedlog_core::image::balancing::*;

use super::scene::{unasked, Call, Routes, Scene, Script};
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

fn change(name: &str, value: Option<&str>) -> ConfigChange {
    ConfigChange {
        name: name.into(),
        operation: value.map_or(OPERATION_DELETE, |_| OPERATION_SET),
        value: value.map(Into::into),
    }
}

impl Balancer {
    fn of_cluster(&mut self, scene: &mut Scene) -> (String, Vec<ConfigChange>) {
        self.counter = "rebalancing-switched";
        let is_on = scene.draw.pick(&["true", "true", "true", "false"]);
        let delay_ms = scene.draw.pick(&["1", "1000", "4000"]);
        // The mixed clients write more than the low rate would let a follower copy within a phase.
        let is_slow = scene.plan.mixed_clients == 0 && scene.draw.chance(1, 2);
        let changes = vec![
            change(AUTO_REBALANCE, Some(is_on)),
            change(REBALANCE_DELAY_MS, Some(delay_ms)),
            change(REBALANCE_RATE, is_slow.then_some("300000")),
        ];
        (String::new(), changes)
    }

    fn of_node(&mut self, scene: &mut Scene) -> Option<(String, Vec<ConfigChange>)> {
        // A wiped node finds the cluster through the last node. A plan that loses directories needs three voters.
        let kept = if scene.plan.loses_folders() { 3 } else { 1 };
        let nodes = 0..scene.plan.brokers.saturating_sub(kept) as i32;
        let node = scene.any_of(nodes.map(NodeId).filter(|it| !self.cancelled.contains(it)))?;
        let cancels = !scene.history.decommissioned.insert(node) && scene.draw.chance(1, 4);
        scene.history.unregistered.insert(node);
        self.cancelled.extend(cancels.then_some(node));
        self.counter = if cancels {
            "decommissioning-cancelled"
        } else {
            "decommissioning"
        };
        let mark = change(DECOMMISSIONING, (!cancels).then_some("true"));
        Some((node.0.to_string(), vec![mark]))
    }
}

impl Script for Balancer {
    fn ask(&mut self, _: &Routes, scene: &mut Scene) -> Option<Call> {
        if scene.history.phase != Phase::Chaos {
            return None;
        }
        // Internal topics keep the replication factor that they are created with.
        let has_internal_topics = self.internal_topics >= scene.plan.internal_topics();
        let (resource_name, configs) = if has_internal_topics && scene.draw.chance(1, 2) {
            self.of_node(scene)?
        } else {
            self.of_cluster(scene)
        };
        let resource = ConfigChanges {
            resource_type: RESOURCE_BROKER,
            resource_name,
            configs,
        };
        let request = IncrementalAlterConfigsRequest {
            resources: vec![resource],
            validate_only: false,
        };
        Some((scene.any_node(), Request::IncrementalAlterConfigs(request)))
    }

    fn learn(&mut self, told: &MetadataResponse) {
        self.internal_topics = told.topics.iter().filter(|it| it.is_internal).count();
    }

    fn hear(&mut self, response: Response, scene: &mut Scene) -> Result<bool, Violation> {
        let Response::IncrementalAlterConfigs(told) = &response else {
            return Err(unasked(&response));
        };
        let error = told.results[0].error;
        scene.allows(error, REFUSALS)?;
        if error == ErrorCode::None {
            scene.findings.count(self.counter);
        }
        Ok(true)
    }
}
