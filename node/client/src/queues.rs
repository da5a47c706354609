//! The requests about share groups: those of a member, and those that describe and reset queues.

use std::collections::BTreeMap;

use bytes::Bytes;
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::message;
use seedlog_net::consumer::{read_partition, Offsets, ReadError, ReadLimits, TopicPartition};
use seedlog_net::records::Borrowed;

use crate::error::{check_code, check_response, with_retries, ClientError};
use crate::response;
use crate::routing::Client;

/// The protocol of a share group, as ListGroups names it.
pub const SHARE: &str = "share";
/// The acquire mode in which a fetch never exceeds its `max_records`.
const RECORD_LIMIT: i8 = 1;

/// A member of a share group that reads one topic.
#[derive(Clone, Debug)]
pub struct Worker {
    pub group: String,
    pub member_id: String,
    pub topic: TopicRef,
}

/// The outcomes of some offsets of one partition.
pub type Outcomes = BTreeMap<i64, AcknowledgeType>;

impl Worker {
    /// Builds a heartbeat. Epoch 0 joins.
    pub fn heartbeat(&self, member_epoch: i32) -> Request {
        Request::ShareGroupHeartbeat(message!(ShareGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.member_id.clone(),
            member_epoch,
            topic_names: (member_epoch == 0).then(|| vec![self.topic.name.clone()]),
        }))
    }

    fn topics(&self, partitions: Vec<SharePartition>) -> Vec<ShareTopic> {
        vec![message!(ShareTopic {
            topic_id: self.topic.id,
            partitions
        })]
    }

    /// Builds a fetch that opens a new share session, so that it needs no earlier request on its connection.
    pub fn fetch(&self, indexes: &[i32], max_records: i32, max_wait_ms: i32) -> ShareFetchRequest {
        message!(ShareFetchRequest {
            group_id: Some(self.group.clone()),
            member_id: Some(self.member_id.clone()),
            max_wait_ms,
            min_bytes: 1,
            max_bytes: 256 << 10,
            max_records,
            batch_size: max_records,
            acquire_mode: RECORD_LIMIT,
            topics: self.topics(
                indexes
                    .iter()
                    .map(|it| message!(SharePartition { index: *it }))
                    .collect()
            ),
        })
    }

    /// Builds the request that follows [`Worker::fetch`].
    pub fn acknowledge(&self, all: &BTreeMap<i32, Outcomes>) -> Request {
        let partitions = all.iter().map(|(index, outcomes)| {
            let outcomes = Vec::from_iter(outcomes);
            let runs = outcomes.chunk_by(|one, next| (one.0 + 1, one.1) == (*next.0, next.1));
            let batches = runs.map(|run| {
                message!(AcknowledgementBatch {
                    first_offset: *run[0].0,
                    last_offset: *run[run.len() - 1].0,
                    types: vec![*run[0].1 as i8]
                })
            });
            message!(SharePartition {
                index: *index,
                acknowledgements: batches.collect()
            })
        });
        Request::ShareAcknowledge(message!(ShareAcknowledgeRequest {
            group_id: Some(self.group.clone()),
            member_id: Some(self.member_id.clone()),
            session_epoch: 1,
            is_renew_ack: all
                .values()
                .flat_map(Outcomes::values)
                .any(|it| *it == AcknowledgeType::Renew),
            topics: self.topics(partitions.collect()),
        }))
    }
}

/// Passes each acquired record to `take`, with the bytes that it borrows from and with its range. Returns what `take` has
/// decided, and a gap for each offset whose record compaction has removed.
pub fn read_acquired(
    fetched: &SharePartitionFetched,
    limits: ReadLimits,
    mut take: impl FnMut(Borrowed, &Bytes, &AcquiredRecords) -> Option<AcknowledgeType>,
) -> Result<Outcomes, ReadError> {
    let offsets = fetched
        .acquired
        .iter()
        .flat_map(|it| it.first_offset..=it.last_offset);
    let mut outcomes = Outcomes::from_iter(offsets.map(|it| (it, AcknowledgeType::Gap)));
    let batches = PartitionFetched {
        records: fetched.records.clone(),
        ..Default::default()
    };
    read_partition(&batches, &mut 0, limits, |record, plain| {
        let offset = record.offset;
        let position = fetched
            .acquired
            .partition_point(|it| it.last_offset < offset);
        if let Some(range) = fetched
            .acquired
            .get(position)
            .filter(|_| outcomes.remove(&offset).is_some())
        {
            outcomes.extend(take(record, plain, range).map(|it| (offset, it)));
        }
        true
    })?;
    Ok(outcomes)
}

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

/// Asks for all queues of these groups. With `wants_lag`, the coordinator's broker waits for the partitions' leaders.
pub fn queues_request<'a>(ids: impl IntoIterator<Item = &'a String>, wants_lag: bool) -> Request {
    let groups = ids.into_iter().map(|it| {
        message!(ShareOffsetsQuery {
            group_id: it.clone(),
            topics: None
        })
    });
    Request::DescribeShareGroupOffsets(message!(DescribeShareGroupOffsetsRequest {
        groups: groups.collect(),
        wants_lag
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
    let request = queues_request(ids, wants_lag);
    check_served(client, &request)?;
    with_retries(|| {
        let groups = response!(
            DescribeShareGroupOffsets,
            client.call_with_reconnect(&request)?
        )
        .groups;
        groups
            .iter()
            .map(|it| Ok((it.group_id.clone(), queues_in(it)?)))
            .collect()
    })
}

/// Describes the queues of one share group, with their lag.
pub fn queues_of(client: &mut Client, id: &str) -> Result<Queues, ClientError> {
    Ok(queues(client, &[id.into()], true)?
        .remove(id)
        .unwrap_or_default())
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
