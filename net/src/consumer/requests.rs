//! Builds the requests that look up topics and offsets, and that fetch records.

use std::collections::BTreeMap;
use std::fmt;

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::Uuid;

/// The ListOffsets timestamp for the log start offset.
pub const EARLIEST: i64 = -2;
/// The ListOffsets timestamp for the high watermark.
pub const LATEST: i64 = -1;

/// Kafka's `isolation.level`, with its number on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    /// All records, also those of open and of aborted transactions.
    ReadUncommitted = 0,
    /// The log ends at the last stable offset, and lacks the records of aborted transactions.
    ReadCommitted = 1,
}

/// A topic name and a partition index.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicPartition {
    pub topic: String,
    pub index: i32,
}

impl TopicPartition {
    pub fn new(topic: &str, index: i32) -> TopicPartition {
        TopicPartition {
            topic: topic.into(),
            index,
        }
    }
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, to: &mut fmt::Formatter) -> fmt::Result {
        write!(to, "{}/{}", self.topic, self.index)
    }
}

/// An offset for each of some partitions.
pub type Offsets = BTreeMap<TopicPartition, i64>;

/// Refers to a topic by name.
pub fn topic_ref(name: &str) -> TopicRef {
    TopicRef {
        name: name.to_string(),
        id: Uuid::ZERO,
    }
}

/// Builds a request for the metadata of these topics. It creates none of them.
pub fn metadata_request<'a>(topics: impl IntoIterator<Item = &'a str>) -> MetadataRequest {
    MetadataRequest {
        topics: Some(topics.into_iter().map(|it| topic_ref(it).into()).collect()),
        allow_auto_topic_creation: false,
        ..MetadataRequest::default()
    }
}

/// Builds a request's list of topics, with an `entry` for each partition.
fn by_topic<'a, T: PerTopic>(
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
    entry: impl Fn(i32) -> T::Partition,
) -> Vec<T> {
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    for it in partitions {
        topics.entry(&it.topic).or_default().push(entry(it.index));
    }
    let topics = topics.into_iter();
    Vec::from_iter(topics.map(|(name, entries)| T::new(topic_ref(name), entries)))
}

/// Builds a request for each partition's offset at a timestamp, or at [`EARLIEST`] or [`LATEST`].
pub fn list_offsets_request<'a>(
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
    timestamp: i64,
    isolation: Isolation,
    timeout_ms: i32,
) -> Request {
    let query = |index| PartitionOffsetQuery {
        index,
        current_leader_epoch: -1,
        timestamp,
    };
    Request::ListOffsets(ListOffsetsRequest {
        topics: by_topic(partitions, query),
        timeout_ms,
        isolation: isolation as i8,
    })
}

/// Builds one topic's part of a Fetch from the position of each partition. `max_bytes` applies to each partition.
pub fn topic_fetch(
    topic: TopicRef,
    positions: impl IntoIterator<Item = (i32, i64)>,
    max_bytes: i32,
) -> TopicFetch {
    let partition = |(index, fetch_offset)| PartitionFetch {
        index,
        fetch_offset,
        max_bytes,
        ..PartitionFetch::default()
    };
    TopicFetch::new(topic, positions.into_iter().map(partition).collect())
}

/// Builds a Fetch without a session, which returns as soon as there are records.
pub fn fetch_request(
    topics: Vec<TopicFetch>,
    isolation: Isolation,
    max_wait_ms: i32,
    max_bytes: i32,
) -> FetchRequest {
    FetchRequest {
        max_wait_ms,
        min_bytes: 1,
        max_bytes,
        isolation: isolation as i8,
        topics,
        ..FetchRequest::default()
    }
}

/// Builds a request for all committed offsets of these groups.
pub fn all_offsets_request<'a>(groups: impl IntoIterator<Item = &'a String>) -> Request {
    let query = |id: &String| GroupOffsetQuery {
        group_id: id.clone(),
        topics: None,
        ..GroupOffsetQuery::default()
    };
    Request::OffsetFetch(OffsetFetchRequest {
        groups: groups.into_iter().map(query).collect(),
        ..OffsetFetchRequest::default()
    })
}

/// Builds a request for some committed offsets of a group. It fails while a transaction is about to change one.
pub fn stable_offsets_request(group: &str, partitions: &[TopicPartition]) -> Request {
    Request::OffsetFetch(OffsetFetchRequest {
        groups: vec![GroupOffsetQuery {
            group_id: group.into(),
            topics: Some(by_topic(partitions, |index| index)),
            ..GroupOffsetQuery::default()
        }],
        require_stable: true,
        ..OffsetFetchRequest::default()
    })
}

/// Reads one group's part of an OffsetFetch response. Returns the `value` of each partition that has an offset.
pub fn committed_in<T>(
    group: &GroupOffsets,
    value: impl Fn(&PartitionCommitted) -> T,
) -> Result<BTreeMap<TopicPartition, T>, ErrorCode> {
    let check = |error| (error == ErrorCode::None).then_some(()).ok_or(error);
    check(group.error)?;
    let mut found = BTreeMap::new();
    for topic in &group.topics {
        for it in &topic.partitions {
            check(it.error)?;
            if it.offset >= 0 {
                found.insert(TopicPartition::new(&topic.topic.name, it.index), value(it));
            }
        }
    }
    Ok(found)
}
