//! The requests that describe and reset the queues of share groups.

use std::collections::BTreeMap;

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::message;
pub use seedlog_net::consumer::queues_request;
use seedlog_net::consumer::{Offsets, TopicPartition};
use serde_json::{Value, json};

use crate::error::{ClientError, check_code, check_response, with_retries};
use crate::response;
use crate::routing::Client;

/// The protocol of a share group, as ListGroups names it.
pub const SHARE: &str = "share";

/// The queues of a group.
pub type Queues = BTreeMap<TopicPartition, SharePartitionOffset>;

/// The number of offsets that a queue is done with. The lag is the partition's end minus this, as for a committed offset.
pub fn done(queue: &SharePartitionOffset) -> i64 {
    // Kafka tells only the start.
    (queue.end_offset - queue.open).max(queue.start_offset)
}

/// Returns [`done`] of each queue.
pub fn progress(queues: &Queues) -> Offsets {
    queues
        .iter()
        .map(|(key, it)| (key.clone(), done(it)))
        .collect()
}

/// The lowest offset of each queue that is not done.
pub fn starts(queues: &Queues) -> Offsets {
    queues
        .iter()
        .map(|(key, it)| (key.clone(), it.start_offset))
        .collect()
}

pub fn describe_request(groups: Vec<String>) -> Request {
    Request::ShareGroupDescribe(message!(ShareGroupDescribeRequest { groups }))
}

/// Whether this error of a ShareGroupDescribe says that its group is no share group.
pub fn is_of_other_type(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion
    )
}

/// Asks for all queues of a group, with their lag and their open offsets.
pub fn open_offsets_request(group: &str) -> Request {
    let query = message!(ShareOffsetsQuery {
        group_id: group.into(),
        topics: None,
        wants_open_offsets: true
    });
    Request::DescribeShareGroupOffsets(message!(DescribeShareGroupOffsetsRequest {
        groups: vec![query],
        wants_lag: true
    }))
}

/// The state of open offsets in one word, as the command line and the console show it.
pub fn state_of(open: &OpenOffsets) -> &'static str {
    match open.member_id {
        _ if open.is_dead_letter => "dead-letter",
        Some(_) => "locked",
        None if open.remaining_ms > 0 => "delayed",
        None => "available",
    }
}

/// The open offsets of all these queues, as the command line and the console give them in JSON.
pub fn open_offsets_json(queues: &Queues) -> Value {
    let all = queues
        .iter()
        .flat_map(|(key, it)| it.open_offsets.iter().map(move |it| (key, it)));
    Value::from_iter(all.map(|(key, it)| {
        json!({
            "topic": key.topic,
            "partition": key.index,
            "first": it.first_offset,
            "last": it.last_offset,
            "delivery_count": it.delivery_count,
            "state": state_of(it),
            "holder": it.member_id,
            "remaining_ms": it.remaining_ms,
        })
    }))
}

/// Reads one group's part of the response to [`queues_request`].
pub fn queues_in(group: &ShareGroupOffsets) -> Result<Queues, ClientError> {
    let subject = format!("queues of group {}", group.group_id);
    check_code(group.error, &subject, group.error_message.as_deref())?;
    let mut queues = Queues::new();
    for topic in &group.topics {
        for it in &topic.partitions {
            check_code(it.error, &subject, it.error_message.as_deref())?;
            queues.extend(
                (it.start_offset >= 0)
                    .then(|| (TopicPartition::new(&topic.name, it.index), it.clone())),
            );
        }
    }
    Ok(queues)
}

/// Describes all queues of these share groups, by group id.
pub fn queues(
    client: &mut Client,
    ids: &[String],
    wants_lag: bool,
) -> Result<BTreeMap<String, Queues>, ClientError> {
    describe(client, &queues_request(ids, wants_lag))
}

fn describe(
    client: &mut Client,
    request: &Request,
) -> Result<BTreeMap<String, Queues>, ClientError> {
    check_served(client, request)?;
    with_retries(|| {
        let groups = response!(
            DescribeShareGroupOffsets,
            client.call_with_reconnect(request)?
        )
        .groups;
        groups
            .iter()
            .map(|it| Ok((it.group_id.clone(), queues_in(it)?)))
            .collect()
    })
}

/// Describes the queues of one share group, with their lag and their open offsets.
pub fn queues_of(client: &mut Client, id: &str) -> Result<Queues, ClientError> {
    Ok(describe(client, &open_offsets_request(id))?
        .remove(id)
        .unwrap_or_default())
}

/// Whether a group's config of this name applies to a share group.
pub fn is_share_config(name: &str) -> bool {
    !name.starts_with("consumer.") && !name.starts_with("streams.")
}

/// Builds the request that makes these queues begin anew. It creates a group that does not exist.
pub fn reset_request(group: &str, starts: &Offsets) -> Request {
    let starts = Vec::from_iter(starts);
    let topics = starts
        .chunk_by(|one, next| one.0.topic == next.0.topic)
        .map(|run| {
            let partitions = run.iter().map(|(key, start)| {
                message!(SharePartitionReset {
                    index: key.index,
                    start_offset: **start
                })
            });
            message!(ShareTopicReset {
                name: run[0].0.topic.clone(),
                partitions: partitions.collect()
            })
        });
    Request::AlterShareGroupOffsets(message!(AlterShareGroupOffsetsRequest {
        group_id: group.into(),
        topics: topics.collect()
    }))
}

/// Sends [`reset_request`].
pub fn reset(client: &mut Client, group: &str, starts: &Offsets) -> Result<(), ClientError> {
    let request = reset_request(group, starts);
    check_served(client, &request)?;
    with_retries(|| {
        check_response(
            &client.call_with_reconnect(&request)?,
            &format!("share group {group}"),
        )
    })
}

/// Fails with a clear error if the broker lacks this request about share groups.
pub fn check_served(client: &Client, request: &Request) -> Result<(), ClientError> {
    let why =
        "the cluster has no share groups; upgrade its brokers, and run `seedlog cluster upgrade`";
    let code = if client.is_served(request) {
        ErrorCode::None
    } else {
        ErrorCode::UnsupportedVersion
    };
    check_code(code, request.api().name, Some(why))
}
