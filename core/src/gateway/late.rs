//! What a client is told whose request the controller has not answered in time.

use crate::api::*;
use crate::error_code::ErrorCode;

/// How long a change of topics may take, and the answer if it takes longer (`KafkaApis.java`: the
/// change may still come about).
pub fn timed_out(request: &Request) -> Option<(i32, Response)> {
    let error = ErrorCode::RequestTimedOut;
    let why = "the request timed out; it may still take effect";
    let text = || Some(why.to_string());
    let altered = |resource_type, name: &String| ResourceAltered {
        error,
        error_message: text(),
        resource_type,
        resource_name: name.clone(),
    };
    Some(match request {
        Request::AlterConfigs(request) => {
            let results = request
                .resources
                .iter()
                .map(|it| altered(it.resource_type, &it.resource_name))
                .collect();
            (0, Response::AlterConfigs(AlterConfigsResponse { results }))
        }
        Request::IncrementalAlterConfigs(request) => {
            let results = request
                .resources
                .iter()
                .map(|it| altered(it.resource_type, &it.resource_name))
                .collect();
            (
                0,
                Response::IncrementalAlterConfigs(IncrementalAlterConfigsResponse { results }),
            )
        }
        Request::CreateTopics(request) => {
            let topics = request.topics.iter().map(|topic| TopicCreated {
                name: topic.name.clone(),
                error,
                error_message: text(),
                ..TopicCreated::default()
            });
            let topics = topics.collect();
            let response = Response::CreateTopics(CreateTopicsResponse { topics });
            (request.timeout_ms, response)
        }
        Request::DeleteTopics(request) => {
            let topics = request.topics.iter();
            let topics = topics.map(|topic| topic.refused(error, why)).collect();
            let response = Response::DeleteTopics(DeleteTopicsResponse { topics });
            (request.timeout_ms, response)
        }
        Request::CreatePartitions(request) => {
            let topics = request.topics.iter();
            let topics = topics.map(|topic| TopicGrown {
                name: topic.name.clone(),
                error,
                error_message: text(),
            });
            let topics = topics.collect();
            let response = Response::CreatePartitions(CreatePartitionsResponse { topics });
            (request.timeout_ms, response)
        }
        _ => (timeout_ms(request)?, request.outcome(error, why)),
    })
}

/// How long an operator's request may take; 0 where it does not say.
fn timeout_ms(request: &Request) -> Option<i32> {
    Some(match request {
        Request::ElectLeaders(it) => it.timeout_ms,
        Request::AlterPartitionReassignments(it) => it.timeout_ms,
        Request::ListPartitionReassignments(it) => it.timeout_ms,
        Request::UpdateFeatures(it) => it.timeout_ms,
        Request::AddRaftVoter(it) => it.timeout_ms,
        Request::DescribeQuorum(_) | Request::RemoveRaftVoter(_) | Request::UnregisterBroker(_) => {
            0
        }
        _ => return None,
    })
}
