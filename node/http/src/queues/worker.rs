//! Creates the member of one fetch, and sends its acknowledgements.

use seedlog_base::random;
use seedlog_client::error::check_response;
use seedlog_core::api::{Request, ShareAcknowledgeRequest, TopicRef};
use seedlog_net::consumer::Worker;

use crate::client::Client;
use crate::error::ApiError;

pub fn new_worker(group: &str, topic: TopicRef) -> Result<Worker, ApiError> {
    let id = random::uuid().map_err(|it| ApiError::unavailable(it.to_string()))?;
    Ok(Worker {
        group: group.into(),
        member_id: format!("http-{}", id.to_base64()),
        topic,
    })
}

/// Sends acknowledgements to a partition's leader. It does not retry, because a new leader has none of the locks.
pub async fn send_to_leader(
    client: &Client,
    worker: &Worker,
    index: i32,
    request: ShareAcknowledgeRequest,
) -> Result<(), ApiError> {
    let (name, request) = (&worker.topic.name, Request::ShareAcknowledge(request));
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
