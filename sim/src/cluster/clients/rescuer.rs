//! An operator who forces unclean elections, and aborts open transactions by hand.
//!
//! After a quorum recovery, the operator handles all partitions, and first makes the replica with the longest log the
//! preferred one, as `seedlog cluster elect --unclean` does. Otherwise it handles only the topic for unclean elections,
//! where it also aborts transactions whose producer is alive.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{NodeId, PartitionId};

use super::context::{Context, Outgoing, Route, Routes, Script};
use super::errors::first_error;
use crate::cluster::history::Phase;
use crate::cluster::report::findings::Violation;
use crate::cluster::scenario::workload::UNCLEAN;

#[derive(Clone, Default)]
pub struct Rescuer {
    /// The operator's partitions from the last Metadata response, including those without a leader.
    partitions: Vec<Route>,
    has_metadata: bool,
    route: Route,
    /// The request that follows from the last response.
    next: Option<Outgoing>,
    /// The last epoch and the log end of each replica of `route` that has reported them.
    ends: BTreeMap<NodeId, (i32, i64)>,
    /// The partitions that had no open transaction after the faults.
    clean: BTreeSet<PartitionId>,
    has_all_partitions: bool,
}

impl Rescuer {
    pub fn new(has_all_partitions: bool) -> Rescuer {
        Rescuer {
            has_all_partitions,
            ..Rescuer::default()
        }
    }

    fn elect(route: &Route) -> Request {
        let topic = TopicElections {
            name: route.name.clone(),
            partitions: vec![route.id.index as i32],
        };
        Request::ElectLeaders(ElectLeadersRequest {
            election_type: ELECTION_UNCLEAN,
            topics: Some(vec![topic]),
            timeout_ms: 1_500,
        })
    }

    /// Queries the next replica's log end. Once all are known, moves the longest log to the front, or elects it.
    fn compare_logs(&self, cx: &mut Context) -> Outgoing {
        let mut replicas = self.route.replicas.clone();
        if let Some(&node) = replicas.iter().find(|it| !self.ends.contains_key(it)) {
            let index = self.route.id.index as i32;
            let topic = QuorumTopic::new(self.route.by_name(), vec![QuorumPartition { index }]);
            let request = DescribeQuorumRequest {
                topics: vec![topic],
            };
            return (node, Request::DescribeQuorum(request));
        }
        let first = replicas[0];
        replicas.sort_by_key(|it| Reverse(self.ends[it]));
        let request = if replicas[0] == first {
            Rescuer::elect(&self.route)
        } else {
            self.route.reassign(Some(replicas), 1_500)
        };
        (cx.any_node(), request)
    }

    fn described(&mut self, response: &PartitionProducers, cx: &mut Context) {
        let mut producers = response.producers.iter();
        let Some(open) = producers.find(|it| it.current_txn_start_offset >= 0) else {
            self.clean
                .extend((cx.history.phase == Phase::Reading).then_some(self.route.id));
            return;
        };
        let producer_id = open.producer_id;
        let producer_epoch = open.producer_epoch as i16;
        cx.history
            .aborted_by_hand
            .insert((producer_id, producer_epoch));
        let topics = vec![WritableTxnTopic {
            name: self.route.name.clone(),
            partitions: vec![response.index],
        }];
        let markers = vec![WritableTxnMarker {
            producer_id,
            producer_epoch,
            committed: false,
            topics,
            coordinator_epoch: open.coordinator_epoch,
        }];
        let abort = Request::WriteTxnMarkers(WriteTxnMarkersRequest { markers });
        self.next = Some((self.route.leader, abort));
    }
}

impl Script for Rescuer {
    fn next_request(&mut self, _: &Routes, cx: &mut Context) -> Option<Outgoing> {
        if let Some(call) = self.next.take() {
            return Some(call);
        }
        let is_chaos = cx.history.phase == Phase::Chaos;
        let is_due = |it: &&Route| {
            if is_chaos {
                it.leader.0 < 0 || !self.has_all_partitions
            } else {
                it.leader.0 >= 0 && !self.clean.contains(&it.id)
            }
        };
        self.route = cx
            .any_of(self.partitions.iter().filter(is_due))
            .filter(|_| is_chaos || cx.history.phase == Phase::Reading)?
            .clone();
        if is_chaos && self.has_all_partitions {
            self.ends.clear();
            return Some(self.compare_logs(cx));
        }
        if is_chaos && (self.route.leader.0 < 0 || cx.draw.chance(1, 2)) {
            return Some((cx.any_node(), Rescuer::elect(&self.route)));
        }
        let topics = vec![TopicIndexes {
            topic: self.route.by_name(),
            partitions: vec![self.route.id.index as i32],
        }];
        let request = Request::DescribeProducers(DescribeProducersRequest { topics });
        Some((self.route.leader, request))
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        use ErrorCode::*;
        match (&response, first_error(&response)) {
            (Response::DescribeProducers(response), None) => {
                self.described(&response.topics[0].partitions[0], cx);
                return Ok(true);
            }
            (Response::DescribeQuorum(response), None) => {
                let response = &response.topics[0].partitions[0];
                let own = &response.observers[0];
                self.ends
                    .insert(own.node, (response.leader_epoch, own.log_end_offset));
                self.next = Some(self.compare_logs(cx));
                return Ok(true);
            }
            (Response::AlterPartitionReassignments(_), None) => {
                self.next = Some((cx.any_node(), Rescuer::elect(&self.route)));
                return Ok(true);
            }
            // The metadata may still name a lost replica, and a survivor may still be starting.
            (Response::DescribeQuorum(_) | Response::AlterPartitionReassignments(_), error) => {
                let refusals = [
                    NotLeaderOrFollower,
                    UnknownTopicOrPartition,
                    InvalidReplicaAssignment,
                ];
                cx.allows(error, &refusals)?
            }
            (Response::ElectLeaders(_), None) => cx.findings.count("elected-uncleanly"),
            (Response::ElectLeaders(_), error) => {
                cx.allows(error, &[ElectionNotNeeded, EligibleLeadersNotAvailable])?
            }
            (_, None) => cx.findings.count("aborted-by-hand"),
            // The transaction may have ended meanwhile.
            (_, error) => cx.allows(
                error,
                &[
                    InvalidProducerEpoch,
                    InvalidTxnState,
                    TransactionCoordinatorFenced,
                ],
            )?,
        }
        Ok(false)
    }

    fn on_metadata(&mut self, response: &MetadataResponse) {
        let is_own = |it: &&TopicMetadata| self.has_all_partitions || it.name() == UNCLEAN;
        let topics = response.topics.iter().filter(is_own);
        self.partitions = topics
            .flat_map(|topic| topic.partitions.iter().map(|it| Route::of(topic, it)))
            .collect();
        self.has_metadata = true;
    }

    fn is_done(&self, phase: Phase) -> bool {
        // After a recovery most nodes are down, so the first response may take long.
        if self.has_all_partitions && !self.has_metadata {
            return false;
        }
        self.partitions.iter().all(|it| match phase {
            Phase::Chaos => it.leader.0 >= 0,
            Phase::Reading => self.clean.contains(&it.id),
            _ => true,
        })
    }
}
