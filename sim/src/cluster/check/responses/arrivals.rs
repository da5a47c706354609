//! The judge's record of requests: those in flight, the offsets of DeleteRecords, and the fetch sessions.

use std::collections::BTreeMap;

use seedlog_core::api::*;
use seedlog_core::ids::{CallId, ConnId, NodeId, PartitionId};
use seedlog_core::metadata::Image;

use crate::cluster::history::metadata::partition_id;
use crate::cluster::world::node::ShardAddress;

/// A request that a shard has handled.
#[derive(Clone, Debug)]
pub struct Arrival {
    pub request: Request,
    pub place: ShardAddress,
    pub since_us: u64,
    /// The metadata offset that all shards of the broker had reached when the request arrived.
    pub broker_offset: i64,
    /// The metadata offset of the connection's shard when the request arrived.
    pub shard_offset: i64,
    /// The bytes that the request holds in a memory pool.
    pub held: u64,
}

#[derive(Clone, Debug, Default)]
pub struct Responses {
    pub open: BTreeMap<(ConnId, CallId), Arrival>,
    /// The highest offset that a DeleteRecords has requested, by topic name and partition index.
    pub deletions: BTreeMap<(String, u32), i64>,
    pub sessions: BTreeMap<(ShardAddress, i32), FetchSession>,
}

/// Returns the partitions of a request or a response, each with its topic.
pub fn rows<T: PerTopic>(topics: &[T]) -> impl Iterator<Item = (&TopicRef, &T::Partition)> {
    topics
        .iter()
        .map(T::parts)
        .flat_map(|(topic, rows)| rows.iter().map(move |it| (topic, it)))
}

pub fn resolve(image: &Image, topic: &TopicRef, index: i32) -> Option<PartitionId> {
    if !topic.id.is_zero() {
        return Some(partition_id(topic.id, index));
    }
    let (id, _) = image.named(&topic.name)?;
    Some(partition_id(id, index))
}

impl Arrival {
    pub fn node(&self) -> NodeId {
        NodeId(self.place.node as i32)
    }
}

impl Responses {
    pub fn requested_start(&self, topic: &str, index: u32) -> i64 {
        let key = (topic.into(), index);
        self.deletions.get(&key).copied().unwrap_or(0)
    }
}

/// The partitions of a fetch session, in the order in which they must be served.
pub type FetchSession = Vec<SessionRow>;

#[derive(Clone, Debug)]
pub struct SessionRow {
    pub topic: TopicRef,
    pub requested: PartitionFetch,
    /// The last response for this partition, without records. `None` after an error, which the broker must repeat.
    pub last_response: Option<PartitionFetched>,
}

impl SessionRow {
    pub fn is(&self, topic: &TopicRef, index: i32) -> bool {
        self.requested.index == index
            && if self.topic.id.is_zero() {
                self.topic.name == topic.name
            } else {
                self.topic.id == topic.id
            }
    }
}
