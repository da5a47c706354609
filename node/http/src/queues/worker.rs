//! Creates the member of one fetch, and sends its acknowledgements.

use std::collections::BTreeMap;

use seedlog_base::random;
use seedlog_client::error::check_response;
use seedlog_client::queues::{Outcomes, Worker};
use seedlog_core::api::TopicRef;

use crate::client::Client;
use crate::error::ApiError;

pub fn new_worker(group: &str, topic: TopicRef) -> Result<Worker, ApiError> {
    let id = random::uuid().map_err(|it| ApiError::unavailable(it.to_string()))?;
    Ok(Worker {
        group: group.into(),
        member_id: id.to_base64(),
        topic,
    })
}

/// Sends acknowledgements to a partition's leader. It does not retry, because a new leader has none of the locks.
pub async fn send_outcomes(
    client: &Client,
    worker: &Worker,
    index: i32,
    outcomes: Outcomes,
) -> Result<(), ApiError> {
    if outcomes.is_empty() {
        return Ok(());
    }
    let (name, request) = (
        &worker.topic.name,
        worker.acknowledge(&BTreeMap::from([(index, outcomes)])),
    );
    let subject = format!("{name}/{index} in group {}", worker.group);
    let response = client
        .brokers
        .call_leader(name, index, &client.identity, request)
        .await;
    Ok(check_response(
        &response.map_err(|it| ApiError::kafka(it, &subject, None))?,
        &subject,
    )?)
}
