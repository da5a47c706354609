//! Builds the requests that carry the steps of many partitions, and splits their responses.

use bytes::Bytes;
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;

use super::comparison::Side;
use crate::consumer::{Isolation, fetch_request};

/// The time that a broker may take for a lookup or an append.
const TIMEOUT_MS: i32 = 30_000;

/// What a connection carries. A Fetch that waits for records must delay no lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// Metadata, ListOffsets, and the fetches of comparisons.
    Lookups,
    /// The fetches from the source, or the appends to the target.
    Records,
}

/// A connection. It has at most one request in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Channel {
    pub side: Side,
    /// [`NodeId::NONE`] stands for any broker.
    pub node: NodeId,
    pub lane: Lane,
}

/// Lists each run of partitions of one topic under that topic, so that their order stays.
fn by_topic<'a, T: PerTopic>(
    parts: impl IntoIterator<Item = (&'a TopicRef, T::Partition)>,
) -> Vec<T> {
    let mut topics = Vec::<(&TopicRef, Vec<T::Partition>)>::new();
    for (topic, part) in parts {
        match topics.last_mut().filter(|it| it.0 == topic) {
            Some((_, parts)) => parts.push(part),
            None => topics.push((topic, vec![part])),
        }
    }
    Vec::from_iter(
        topics
            .into_iter()
            .map(|(topic, parts)| T::new(topic.clone(), parts)),
    )
}

/// Asks for high watermarks or log starts.
pub(super) fn offsets_request(parts: Vec<(&TopicRef, PartitionOffsetQuery)>) -> Request {
    Request::ListOffsets(ListOffsetsRequest {
        topics: by_topic(parts),
        timeout_ms: TIMEOUT_MS,
        isolation: Isolation::ReadUncommitted as i8,
    })
}

pub(super) fn committed_fetch_request(
    parts: Vec<(&TopicRef, PartitionFetch)>,
    max_wait_ms: i32,
    max_bytes: usize,
) -> Request {
    let (topics, isolation) = (by_topic(parts), Isolation::ReadCommitted);
    Request::Fetch(fetch_request(
        topics,
        isolation,
        max_wait_ms,
        max_bytes as i32,
    ))
}

/// Builds a Produce. Each partition's records begin with a [`seedlog_core::batch::MirrorAppend`].
pub fn append_request<'a>(parts: impl IntoIterator<Item = (&'a TopicRef, i32, Bytes)>) -> Request {
    let part = |(topic, index, records)| {
        let records = Some(records);
        (topic, PartitionProduce { index, records })
    };
    Request::Produce(ProduceRequest {
        acks: -1,
        timeout_ms: TIMEOUT_MS,
        topics: by_topic(parts.into_iter().map(part)),
        ..ProduceRequest::default()
    })
}

/// A response's result for one partition.
pub(super) enum Part {
    Offset(i64),
    Fetched(PartitionFetched),
    /// The end that the copy has committed.
    Appended(i64),
    Refused(ErrorCode, Option<String>),
}

impl Part {
    pub fn has_records(&self) -> bool {
        matches!(self, Part::Fetched(it) if it.bytes() > 0)
    }
}

/// Whether Kafka has left all partitions out of a Fetch that exceeds its quota. It holds the connection's next request.
pub fn is_throttled(response: &Response) -> bool {
    matches!(response, Response::Fetch(it) if it.throttle_time_ms > 0 && it.topics.is_empty())
}

/// The results for one topic, each with its partition index.
pub(super) type TopicParts = (TopicRef, Vec<(i32, Part)>);

fn parts<T: PerTopic>(
    topics: Vec<T>,
    part: impl Fn(T::Partition) -> (i32, Part),
) -> Vec<TopicParts> {
    let topics = topics.into_iter().map(T::into_parts);
    Vec::from_iter(topics.map(|(topic, all)| (topic, all.into_iter().map(&part).collect())))
}

/// Splits a response, or returns the error of all its partitions.
pub(super) fn split(response: Response) -> Result<Vec<TopicParts>, ErrorCode> {
    Ok(match response {
        Response::ListOffsets(it) => parts(it.topics, |it| match it.error {
            ErrorCode::None if it.offset >= 0 => (it.index, Part::Offset(it.offset)),
            ErrorCode::None => (it.index, Part::Refused(ErrorCode::OffsetNotAvailable, None)),
            error => (it.index, Part::Refused(error, None)),
        }),
        Response::Fetch(it) if it.error != ErrorCode::None => return Err(it.error),
        Response::Fetch(it) => parts(it.topics, |it| match it.error {
            ErrorCode::None | ErrorCode::OffsetOutOfRange => (it.index, Part::Fetched(it)),
            error => (it.index, Part::Refused(error, None)),
        }),
        Response::Produce(it) => parts(it.topics, |it| match it.error {
            ErrorCode::None => (it.index, Part::Appended(it.base_offset)),
            error => (it.index, Part::Refused(error, it.error_message)),
        }),
        _ => return Err(ErrorCode::UnknownServerError),
    })
}
