//! The judge's record of requests: those in flight, the offsets of DeleteRecords, and the fetch sessions.

use std::collections::BTreeMap;

use seedlog_core::api::*;
use seedlog_core::ids::{CallId, ConnId, NodeId, PartitionId};
use seedlog_core::metadata::Image;
use seedlog_core::pools::Pools;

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

/// A DeleteRecords up to the high watermark that may still take effect.
#[derive(Clone, Debug)]
pub struct ToEnd {
    pub(super) id: PartitionId,
    pub(super) place: ShardAddress,
    pub(super) since_us: u64,
}

#[derive(Clone, Debug, Default)]
pub struct Deletions {
    /// The highest log start that a request may have caused, by topic name and partition index.
    pub(super) starts: BTreeMap<(String, u32), i64>,
    pub(super) to_end: BTreeMap<(ConnId, CallId), ToEnd>,
}

#[derive(Clone, Debug, Default)]
pub struct Responses {
    pub open: BTreeMap<(ConnId, CallId), Arrival>,
    pub deletions: Deletions,
    pub sessions: BTreeMap<(ShardAddress, i32), FetchSession>,
    /// This turn's fetches in sessions, as if each request and each response named all partitions.
    pub whole_fetches: BTreeMap<(ConnId, CallId), (FetchRequest, FetchResponse)>,
    /// The last time at which a shard had a pool that was nearly full.
    short_of_memory_us: BTreeMap<ShardAddress, u64>,
}

impl Responses {
    pub fn note_pools(&mut self, place: ShardAddress, pools: &Pools, now_us: u64) {
        if pools.requests.is_nearly_full() || pools.fetches.is_nearly_full() {
            self.short_of_memory_us.insert(place, now_us);
        }
    }

    /// Whether the shard of a request has had a pool that was nearly full, since the request arrived.
    pub fn was_short_of_memory(&self, arrival: &Arrival) -> bool {
        self.short_of_memory_us.get(&arrival.place) >= Some(&arrival.since_us)
    }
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
        self.requested.index == index && is_same_topic(&self.topic, topic)
    }
}

/// Whether `other` names the topic that a request has named by its id, or else by its name.
pub fn is_same_topic(requested: &TopicRef, other: &TopicRef) -> bool {
    if requested.id.is_zero() {
        requested.name == other.name
    } else {
        requested.id == other.id
    }
}
