//! The async driver of the group member: it sends a consumer's heartbeats to the coordinator, and fetches its offsets.

use std::collections::BTreeMap;

use seedlog_client::{clock, response};
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::Uuid;
use seedlog_net::consumer::{
    Consumer, TopicPartition, committed_in, metadata_request, stable_offsets_request,
};

use crate::client::Client;
use crate::error::{ApiError, check};

/// The wait after a heartbeat that has failed.
const RETRY_MS: u64 = 1_000;

/// Sends heartbeats until none is due.
pub async fn heartbeat_if_due(client: &Client, consumer: &mut Consumer) -> Result<(), ApiError> {
    while let Some(request) = consumer.due_heartbeat(clock::now()) {
        let result = heartbeat(client, consumer, request).await;
        if let (Err(_), Some(member)) = (&result, &mut consumer.member) {
            member.due = clock::now().plus_millis(RETRY_MS);
        }
        result?;
    }
    Ok(())
}

async fn heartbeat(
    client: &Client,
    consumer: &mut Consumer,
    request: Request,
) -> Result<(), ApiError> {
    let response = client.call_coordinator(&consumer.group, request).await?;
    let response = response!(ConsumerGroupHeartbeat, response);
    if response.error == ErrorCode::None {
        let offered = consumer.heartbeat_succeeded(clock::now(), response);
        consumer.accept_offer(&topics_by_id(client, &offered).await?);
    } else if !consumer.rejoin_if_fenced(response.error) {
        let subject = format!("group {}", consumer.group);
        let message = response.error_message.as_deref();
        return Err(ApiError::kafka(response.error, &subject, message));
    }
    Ok(())
}

/// Looks up the names of assigned topics.
async fn topics_by_id(client: &Client, ids: &[Uuid]) -> Result<Vec<TopicRef>, ApiError> {
    if ids.is_empty() {
        return Ok(Vec::new());
    }
    let wanted = ids.iter().map(|&id| WantedTopic { id, name: None });
    let mut request = metadata_request(None);
    request.topics = Some(wanted.collect());
    let topics = client.metadata(request).await?.topics;
    let named = |&id| {
        let is_known = |it: &&TopicMetadata| it.id == id && it.error != ErrorCode::UnknownTopicId;
        // This broker's metadata may lag, or the coordinator will revoke a deleted topic.
        let unknown = || ApiError::unavailable("an assigned topic is unknown here");
        let topic = topics.iter().find(is_known).ok_or_else(unknown)?;
        let name = topic.name().into();
        check(topic.error, "an assigned topic").map(|()| TopicRef { name, id })
    };
    ids.iter().map(named).collect()
}

/// Returns the `value` of each of these partitions that has a committed offset.
pub async fn committed<T>(
    client: &Client,
    group: &str,
    partitions: &[TopicPartition],
    value: impl Fn(&PartitionCommitted) -> T,
) -> Result<BTreeMap<TopicPartition, T>, ApiError> {
    let request = stable_offsets_request(group, partitions);
    let mut groups = response!(OffsetFetch, client.call_coordinator(group, request).await?).groups;
    committed_in(&groups.pop().unwrap_or_default(), value)
        .map_err(|error| ApiError::kafka(error, &format!("offsets of group {group}"), None))
}
