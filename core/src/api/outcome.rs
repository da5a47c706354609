//! Builds the response to an admin request in which every item has the same outcome.

use super::quorum::*;
use super::reassignments::*;
use super::table::{Request, Response};
use crate::error_code::ErrorCode;

impl Request {
    /// Returns how long the client waits for the controller, in ms; 0 if the request has no timeout.
    pub(crate) fn admin_timeout_ms(&self) -> i32 {
        match self {
            Request::CreateTopics(it) => it.timeout_ms,
            Request::DeleteTopics(it) => it.timeout_ms,
            Request::CreatePartitions(it) => it.timeout_ms,
            Request::ElectLeaders(it) => it.timeout_ms,
            Request::AlterPartitionReassignments(it) => it.timeout_ms,
            Request::ListPartitionReassignments(it) => it.timeout_ms,
            Request::UpdateFeatures(it) => it.timeout_ms,
            Request::AddRaftVoter(it) => it.timeout_ms,
            _ => 0,
        }
    }

    /// Builds a response that has only this error code and, unless it is NONE, the message `why`. Returns
    /// [`Response::Nothing`] unless the request is about the quorum, brokers, features, reassignments or elections.
    pub fn outcome(&self, error: ErrorCode, why: &str) -> Response {
        let error_message = (error != ErrorCode::None).then(|| why.to_string());
        match self {
            Request::DescribeQuorum(_) => Response::DescribeQuorum(DescribeQuorumResponse {
                error,
                error_message,
                ..Default::default()
            }),
            Request::AddRaftVoter(_) => Response::AddRaftVoter(AddRaftVoterResponse {
                error,
                error_message,
            }),
            Request::RemoveRaftVoter(_) => Response::RemoveRaftVoter(RemoveRaftVoterResponse {
                error,
                error_message,
            }),
            Request::UnregisterBroker(_) => Response::UnregisterBroker(UnregisterBrokerResponse {
                error,
                error_message,
            }),
            Request::UpdateFeatures(request) => {
                let each = request.updates.iter().map(|it| FeatureUpdated {
                    feature: it.feature.clone(),
                    error,
                    error_message: None,
                });
                Response::UpdateFeatures(UpdateFeaturesResponse {
                    error,
                    error_message,
                    results: each.collect(),
                })
            }
            Request::AlterPartitionReassignments(request) => {
                Response::AlterPartitionReassignments(AlterPartitionReassignmentsResponse {
                    error,
                    error_message,
                    ..request.answer(|_, _| (error, None))
                })
            }
            Request::ListPartitionReassignments(_) => {
                Response::ListPartitionReassignments(ListPartitionReassignmentsResponse {
                    error,
                    error_message,
                    topics: Vec::new(),
                })
            }
            Request::ElectLeaders(request) => {
                let topics = request
                    .topics
                    .iter()
                    .flatten()
                    .map(|it| it.answer(|_| (error, None)));
                Response::ElectLeaders(ElectLeadersResponse {
                    error,
                    topics: topics.collect(),
                })
            }
            _ => Response::Nothing,
        }
    }
}

impl AlterPartitionReassignmentsRequest {
    /// Builds the response. `outcome` gives the error code and message for each partition of each topic.
    pub fn answer(
        &self,
        mut outcome: impl FnMut(&str, &PartitionTarget) -> (ErrorCode, Option<String>),
    ) -> AlterPartitionReassignmentsResponse {
        let topics = self.topics.iter().map(|topic| {
            let each = topic.partitions.iter().map(|it| {
                let (error, error_message) = outcome(&topic.name, it);
                PartitionReassigned {
                    index: it.index,
                    error,
                    error_message,
                }
            });
            TopicReassigned {
                name: topic.name.clone(),
                partitions: each.collect(),
            }
        });
        AlterPartitionReassignmentsResponse {
            allow_replication_factor_change: self.allow_replication_factor_change,
            topics: topics.collect(),
            ..Default::default()
        }
    }
}

impl TopicElections {
    /// Builds this topic's part of the response. `outcome` gives the error code and message for each partition.
    pub fn answer(
        &self,
        mut outcome: impl FnMut(i32) -> (ErrorCode, Option<String>),
    ) -> TopicElected {
        let each = self.partitions.iter().map(|&index| {
            let (error, error_message) = outcome(index);
            PartitionElected {
                index,
                error,
                error_message,
            }
        });
        TopicElected {
            name: self.name.clone(),
            partitions: each.collect(),
        }
    }
}
