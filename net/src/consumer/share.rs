//! The requests of a member of a share group, and the records that it has acquired.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use seedlog_core::api::*;
use seedlog_core::message;

use super::batches::{ReadError, ReadLimits, read_partition};
use crate::records::{self, Borrowed};

/// The acquire mode in which a fetch never exceeds its `max_records`.
const RECORD_LIMIT: i8 = 1;
/// The session epoch that closes a share session.
const CLOSES: i32 = -1;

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

    /// Builds the heartbeat of a member that fetches without an assignment. It must be repeated within the session.
    pub fn proxy_heartbeat(&self) -> Request {
        let mut request = self.heartbeat(0);
        if let Request::ShareGroupHeartbeat(it) = &mut request {
            it.is_proxy = true;
        }
        request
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
    pub fn acknowledge(&self, all: &BTreeMap<i32, Outcomes>) -> ShareAcknowledgeRequest {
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
        message!(ShareAcknowledgeRequest {
            group_id: Some(self.group.clone()),
            member_id: Some(self.member_id.clone()),
            session_epoch: 1,
            is_renew_ack: all
                .values()
                .flat_map(Outcomes::values)
                .any(|it| *it == AcknowledgeType::Renew),
            topics: self.topics(partitions.collect()),
        })
    }

    /// Builds the request that releases all records that the member holds at one broker, and that no worker has got.
    pub fn give_back_all(&self) -> ShareAcknowledgeRequest {
        let mut request = self.acknowledge(&BTreeMap::new());
        (request.session_epoch, request.undelivered_delay_ms) = (CLOSES, 0);
        request
    }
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

/// The acquired offsets whose batches cannot be read, and the first error.
#[derive(Clone, Debug)]
pub struct Unreadable {
    /// They are ascending, and at least one.
    pub offsets: Vec<i64>,
    pub error: ReadError,
}

/// Passes each acquired record to `take`, with the bytes that it borrows from and with its range. Returns what `take` has
/// decided, and a gap for each offset whose record compaction has removed. A bad batch does not hide the later ones.
pub fn read_acquired(
    fetched: &SharePartitionFetched,
    limits: ReadLimits,
    mut take: impl FnMut(Borrowed, &Bytes, &AcquiredRecords) -> Option<AcknowledgeType>,
) -> (Outcomes, Option<Unreadable>) {
    let acquired = &fetched.acquired;
    let offsets = acquired
        .iter()
        .flat_map(|it| it.first_offset..=it.last_offset);
    let mut unread = BTreeSet::from_iter(offsets);
    let (mut outcomes, mut unreadable) = (Outcomes::new(), None::<Unreadable>);
    let mut fail = |offsets: Vec<i64>, error| match &mut unreadable {
        Some(it) => it.offsets.extend(offsets),
        None => unreadable = (!offsets.is_empty()).then_some(Unreadable { offsets, error }),
    };
    let batches = records::batches(fetched.records.concat().into()).unwrap_or_else(|it| {
        fail(
            std::mem::take(&mut unread).into_iter().collect(),
            ReadError::Malformed(it.0),
        );
        Vec::new()
    });
    for (header, batch) in batches {
        let one = PartitionFetched {
            records: vec![batch],
            ..Default::default()
        };
        let read = read_partition(&one, &mut 0, limits, |record, plain| {
            let offset = record.offset;
            if unread.remove(&offset) {
                let range = &acquired[acquired.partition_point(|it| it.last_offset < offset)];
                outcomes.extend(take(record, plain, range).map(|it| (offset, it)));
            }
            true
        });
        if let Err(error) = read {
            let is_in_batch = |it: &i64| (header.base_offset..header.next_offset()).contains(it);
            fail(unread.iter().copied().filter(is_in_batch).collect(), error);
            unread.retain(|it| !is_in_batch(it));
        }
    }
    outcomes.extend(unread.into_iter().map(|it| (it, AcknowledgeType::Gap)));
    (outcomes, unreadable)
}
