//! An operator who reassigns partitions, cancels reassignments, sets throttles, and elects preferred leaders. Half of
//! the requests reuse the last partition, so that a replica returns to a broker before its old directory is deleted.

use std::collections::BTreeMap;

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{NodeId, PartitionId};
use seedlog_core::image::TRANSACTIONS_TOPIC;
use seedlog_core::metadata::{OFFSETS_TOPIC, ThrottleKeys};

use super::context::{Context, Outgoing, Route, Routes, Script, unexpected_response};
use super::probes::alter_configs;
use crate::cluster::history::metadata::partition_id;
use crate::cluster::history::{Phase, Promise};
use crate::cluster::report::findings::{Verdict, Violation};

const TIMEOUT_MS: i32 = 1_500;
/// The throttle rates in bytes per second. At either, a run's records are copied well within a phase.
const RATES: [&str; 2] = ["150000", "600000"];
/// The errors that a controller may return for any request of this operator.
const NOT_NOW: &[ErrorCode] = &[ErrorCode::UnknownTopicOrPartition];

#[derive(Clone, Default)]
pub struct Mover {
    /// The topic name and the replicas of each partition, from the last Metadata response.
    partitions: BTreeMap<PartitionId, (String, Vec<NodeId>)>,
    /// The partition of the last request. `target` has its target replicas, or `None` for a cancellation.
    id: PartitionId,
    target: Option<Vec<NodeId>>,
    /// Whether the next request cancels the reassignment at once. Most reassignments end within the usual pause.
    cancels_next: bool,
    /// The number of reassignments of each partition whose outcome is unknown. They may take effect at any time.
    open: BTreeMap<PartitionId, u64>,
}

impl Mover {
    fn reassign(&mut self, name: String, replicas: &[NodeId], cx: &mut Context) -> Request {
        let mut target = Vec::from_iter((0..cx.plan.holders() as i32).map(NodeId));
        let least = cx.plan.least_copies;
        let count = cx.draw.between(least, 4) as usize;
        target.sort_by_cached_key(|_| cx.draw.below(1 << 20));
        if cx.draw.chance(1, 5) {
            target.retain(|it| replicas.contains(it))
        } else {
            target.truncate(count)
        }
        let cancels = std::mem::take(&mut self.cancels_next) || cx.draw.chance(1, 8);
        self.target = (!cancels).then_some(target);
        *self.open.entry(self.id).or_default() += 1;
        let route = Route {
            id: self.id,
            name,
            ..Route::default()
        };
        route.reassign(self.target.clone(), TIMEOUT_MS)
    }

    /// Handles the response to a reassignment. An acknowledged one must be in the metadata.
    fn reassigned(&mut self, error: ErrorCode, cx: &mut Context) -> Verdict {
        let refusals = [
            ErrorCode::InvalidReplicaAssignment,
            ErrorCode::NoReassignmentInProgress,
        ];
        let refusals = [NOT_NOW, &refusals[..=usize::from(self.target.is_none())]].concat();
        cx.allows(error, &refusals)?;
        let open = self.open.entry(self.id).or_default();
        *open -= u64::from(error != ErrorCode::RequestTimedOut);
        if error != ErrorCode::None {
            return Ok(());
        }
        self.cancels_next = self.target.is_some() && cx.draw.chance(1, 4);
        cx.findings.count(if self.target.is_some() {
            "reassigned"
        } else {
            "reassignment-cancelled"
        });
        // A late request may have been meant for a deleted topic of the same name.
        let lasting = cx.plan.workload.topic_names();
        let name = &self.partitions[&self.id].0[..];
        let is_lasting =
            lasting.contains(&name) || [OFFSETS_TOPIC, TRANSACTIONS_TOPIC].contains(&name);
        // With a balancer, the controller may have moved the partition again already.
        if *open == 0 && is_lasting && cx.plan.balancer == 0 {
            let promise = Promise::Reassigned(self.id, self.target.clone());
            cx.history.promises.push(promise);
        }
        Ok(())
    }
}

fn throttle(topic: String, cx: &mut Context) -> Request {
    let keys = cx.draw.pick(&ThrottleKeys::BOTH);
    let operation = cx
        .draw
        .pick(&[OPERATION_SET, OPERATION_SET, OPERATION_DELETE]);
    let resource = |resource_type, resource_name, name: &str, value: &str| ConfigChanges {
        resource_type,
        resource_name,
        configs: vec![ConfigChange {
            name: name.into(),
            operation,
            value: Some(value.into()),
        }],
    };
    let rate = cx.draw.pick(&RATES);
    alter_configs(vec![
        resource(RESOURCE_BROKER, String::new(), keys.rate, rate),
        resource(RESOURCE_TOPIC, topic, keys.replicas, "*"),
    ])
}

impl Script for Mover {
    fn next_request(&mut self, _: &Routes, cx: &mut Context) -> Option<Outgoing> {
        if cx.history.phase != Phase::Chaos {
            self.cancels_next = false;
            return None;
        }
        let stays = self.cancels_next || cx.draw.chance(1, 2);
        if !stays || !self.partitions.contains_key(&self.id) {
            self.id = cx.any_of(self.partitions.keys().copied())?;
        }
        let (name, replicas) = self.partitions[&self.id].clone();
        let request = match cx.draw.below(8) {
            _ if self.cancels_next => self.reassign(name, &replicas, cx),
            // The mixed clients write more than the rates would let a follower copy within a phase.
            0 if cx.plan.mixed_clients == 0 => throttle(name, cx),
            1 | 2 => {
                let topics = cx.draw.chance(1, 2).then(|| {
                    vec![TopicElections {
                        name,
                        partitions: vec![self.id.index as i32],
                    }]
                });
                Request::ElectLeaders(ElectLeadersRequest {
                    election_type: ELECTION_PREFERRED,
                    topics,
                    timeout_ms: TIMEOUT_MS,
                })
            }
            _ => self.reassign(name, &replicas, cx),
        };
        Some((cx.any_node(), request))
    }

    fn wakes_us(&self) -> Option<u64> {
        self.cancels_next.then_some(0)
    }

    fn on_metadata(&mut self, response: &MetadataResponse) {
        self.partitions.clear();
        for topic in &response.topics {
            for it in &topic.partitions {
                let id = partition_id(topic.id, it.index);
                self.partitions
                    .insert(id, (topic.name().into(), it.replicas.clone()));
            }
        }
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        match response {
            Response::AlterPartitionReassignments(response) => {
                self.reassigned(response.topics[0].partitions[0].error, cx)?
            }
            Response::ElectLeaders(response) => {
                cx.allows(response.error, &[])?;
                for it in response.topics.iter().flat_map(|it| &it.partitions) {
                    match it.error {
                        ErrorCode::None => cx.findings.count("preferred-elected"),
                        ErrorCode::ElectionNotNeeded | ErrorCode::PreferredLeaderNotAvailable => {}
                        error => cx.allows(error, NOT_NOW)?,
                    }
                }
            }
            Response::IncrementalAlterConfigs(response) => response
                .results
                .iter()
                .try_for_each(|it| cx.allows(it.error, NOT_NOW))?,
            other => return Err(unexpected_response(&other)),
        }
        Ok(true)
    }
}
