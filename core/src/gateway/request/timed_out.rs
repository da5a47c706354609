//! Builds the response to an admin request that the controller has not answered in time.

use crate::api::*;
use crate::error_code::ErrorCode;

/// The timeout response for an admin request. The change may still take effect (`KafkaApis.java`).
pub fn timed_out(request: &Request) -> Response {
    let error = ErrorCode::RequestTimedOut;
    let why = "the request timed out; it may still take effect";
    let text = || Some(why.to_string());
    let altered = |resource_type, name: &String| ResourceAltered {
        error,
        error_message: text(),
        resource_type,
        resource_name: name.clone(),
    };
    match request {
        Request::AlterConfigs(request) => {
            let results = request
                .resources
                .iter()
                .map(|it| altered(it.resource_type, &it.resource_name))
                .collect();
            Response::AlterConfigs(AlterConfigsResponse { results })
        }
        Request::IncrementalAlterConfigs(request) => {
            let results = request
                .resources
                .iter()
                .map(|it| altered(it.resource_type, &it.resource_name))
                .collect();
            Response::IncrementalAlterConfigs(IncrementalAlterConfigsResponse { results })
        }
        Request::CreateTopics(request) => {
            let topics = request.topics.iter().map(|topic| TopicCreated {
                name: topic.name.clone(),
                error,
                error_message: text(),
                ..TopicCreated::default()
            });
            let topics = topics.collect();
            Response::CreateTopics(CreateTopicsResponse { topics })
        }
        Request::DeleteTopics(request) => {
            let topics = request.topics.iter();
            let topics = topics.map(|topic| topic.refused(error, why)).collect();
            Response::DeleteTopics(DeleteTopicsResponse { topics })
        }
        Request::CreatePartitions(request) => {
            let topics = request.topics.iter();
            let topics = topics.map(|topic| TopicGrown {
                name: topic.name.clone(),
                error,
                error_message: text(),
            });
            let topics = topics.collect();
            Response::CreatePartitions(CreatePartitionsResponse { topics })
        }
        _ => request.outcome(error, why),
    }
}
