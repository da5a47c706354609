//! The Fetch request and response.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use bytes::Bytes;

use super::metadata::Endpoint;
use super::topic_ref::{TopicRef, per_topic};
use crate::batch::BatchHeader;
use crate::error_code::ErrorCode;
use crate::ids::{NodeId, Uuid};
use crate::schema;

schema! {
    /// The Fetch request.
    pub struct FetchRequest {
        /// See [`FetchRequest::is_from_replica`].
        replica_id: i32 = -1, until(14);
        /// The longest time to wait for `min_bytes`, in ms.
        max_wait_ms: i32;
        /// The number of available bytes at which the broker stops waiting and responds.
        min_bytes: i32;
        /// The limit for the records of the whole response, in bytes. The first batch may exceed it (KIP-74).
        max_bytes: i32;
        /// The isolation level: 0 for read_uncommitted, or 1 for read_committed, which reads only below the last stable
        /// offset. Any other value gets INVALID_REQUEST for every partition and, from v7 on, at the top level. Kafka
        /// 4.3 returns UNKNOWN_SERVER_ERROR there, which a client treats as a broken broker.
        isolation: i8, kafka("isolation_level");
        /// The fetch session id (KIP-227); 0 for none.
        session_id: i32, since(7);
        /// The session epoch: 0 for a new session, -1 for none. Any other value continues a session.
        session_epoch: i32 = -1, since(7);
        /// Whether the request identifies topics by id instead of by name.
        by_id: bool, implied_since(13);
        /// One entry per topic.
        topics: Vec<TopicFetch>;
        /// The partitions to remove from the session.
        forgotten: Vec<ForgottenTopic>, since(7), kafka("forgotten_topics_data");
        /// The consumer's `client.rack` (KIP-392).
        rack_id: String, since(11);
        /// See [`FetchRequest::is_from_replica`].
        replica_state: ReplicaState, since(15), tag(1);
    }

    /// The broker that fetches as a follower (KIP-903).
    #[derive(Copy)]
    pub struct ReplicaState {
        /// The follower's broker id; negative for a consumer.
        replica_id: i32 = -1;
        unused replica_epoch: i64 = -1;
    }

    /// The partitions to fetch from one topic.
    pub struct TopicFetch {
        /// The topic.
        topic: TopicRef {
            name: String, until(12), kafka("topic");
            id: Uuid, since(13), kafka("topic_id");
        }
        /// One entry per partition.
        partitions: Vec<PartitionFetch>;
    }

    /// The position and the size limit for one partition of a Fetch.
    #[derive(Copy)]
    pub struct PartitionFetch {
        /// The partition index.
        index: i32, kafka("partition");
        /// The client's view of the leader epoch; negative if unknown.
        current_leader_epoch: i32 = -1, since(9);
        /// The first offset to fetch.
        fetch_offset: i64;
        /// The leader epoch of the last record that the client has (KIP-595); negative if unknown.
        last_fetched_epoch: i32 = -1, since(12);
        unused log_start_offset: i64 = -1, since(5);
        /// The limit for this partition's records, in bytes.
        max_bytes: i32, kafka("partition_max_bytes");
        /// The follower that the gateway has chosen to serve this partition, if any. It is not on the wire.
        local follower: Option<NodeId>;
    }

    /// The partitions of one topic to remove from a fetch session (KIP-227).
    pub struct ForgottenTopic {
        /// The topic.
        topic: TopicRef {
            name: String, until(12), kafka("topic");
            id: Uuid, since(13), kafka("topic_id");
        }
        /// The partition indexes.
        partitions: Vec<i32>;
    }
}

impl FetchRequest {
    /// The `replica_id` of a consumer that a follower may serve. Kafka's debugging consumer sends it, and `net` puts it
    /// into every consumer's request from version 11 on.
    pub const ANY_REPLICA: i32 = -2;

    /// Whether the sender claims to be a follower broker. Such a request gets NOT_LEADER_OR_FOLLOWER, because Seedlog's
    /// replicas use their own protocol.
    pub fn is_from_replica(&self) -> bool {
        self.replica_id >= 0 || self.replica_state.replica_id >= 0
    }
}

schema! {
    /// The response to Fetch.
    pub struct FetchResponse {
        /// The time for which the broker stops reading from this connection because of a quota, in ms (KIP-219).
        throttle_time_ms: i32;
        /// The top-level error, or NONE.
        error: ErrorCode, since(7), kafka("error_code");
        /// The fetch session id; 0 if the broker keeps no session.
        session_id: i32, since(7);
        /// One entry per topic, in request order.
        topics: Vec<TopicFetched>, kafka("responses");
        /// The addresses of the brokers that the partitions' `leader` fields name.
        endpoints: Vec<Endpoint>, since(16), tag(0), kafka("node_endpoints");
    }

    /// The outcomes for one topic of a Fetch.
    pub struct TopicFetched {
        /// The topic.
        topic: TopicRef {
            name: String, until(12), kafka("topic");
            id: Uuid, since(13), kafka("topic_id");
        }
        /// One entry per partition.
        partitions: Vec<PartitionFetched>;
    }

    /// The outcome for one partition of a Fetch.
    pub struct PartitionFetched {
        /// The partition index.
        index: i32, kafka("partition_index");
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// The high watermark; -1 on error.
        high_watermark: i64;
        /// The last stable offset; -1 on error.
        last_stable_offset: i64;
        /// The log start offset; -1 on error.
        log_start_offset: i64 = -1, since(5);
        /// Under read_committed, the aborted transactions that have a batch in `records`, sorted by first offset.
        aborted: Option<Vec<AbortedTransaction>>, kafka("aborted_transactions");
        /// The follower from which the consumer should fetch instead (KIP-392); -1 for none.
        preferred_read_replica: NodeId = NodeId::NONE, since(11);
        /// Whole record batches, as a list of buffers that are sent in order.
        records: Vec<Bytes>;
        /// The point at which the log diverges from the client's last fetched epoch, if it does (KIP-595).
        diverging: Option<Box<DivergingEpoch>>, since(12), tag(0), kafka("diverging_epoch");
        /// The current leader, if the client used another broker or an older epoch (KIP-951). Kafka's schema has this
        /// field from version 12 on, but its brokers send it from 16 (`KafkaApis.handleFetchRequest`).
        leader: Option<Box<CurrentLeader>>, since(16), tag(1), kafka("current_leader");
        /// Whether more readable records follow, either in a segment that this read did not reach or beyond the size
        /// limit of the whole response. It is not on the wire.
        local ends_early: bool;
        /// The bytes of the partition's limit that stay unused because the next readable batch does not fit. They count
        /// towards `min_bytes`, as if a part of that batch had been read (`DelayedFetch.scala`). Not on the wire.
        local unread: u32;
    }

    /// A transaction whose records a read_committed consumer skips (KIP-98).
    #[derive(Copy)]
    pub struct AbortedTransaction {
        /// The producer id.
        producer_id: i64;
        /// The offset of the transaction's first record.
        first_offset: i64;
    }

    /// The largest epoch of a log that is not above the client's last fetched epoch.
    #[derive(Copy)]
    pub struct DivergingEpoch {
        /// The epoch.
        epoch: i32 = -1;
        /// The offset after the epoch's last record.
        end_offset: i64 = -1;
    }

    /// The leader of a partition.
    #[derive(Copy)]
    pub struct CurrentLeader {
        /// The broker.
        node: NodeId = NodeId(-1), kafka("leader_id");
        /// The leader epoch.
        epoch: i32 = -1, kafka("leader_epoch");
    }
}

per_topic!(TopicFetch: PartitionFetch, TopicFetched: PartitionFetched);

impl PartitionFetched {
    /// Returns a result that has this error and no records.
    pub fn failed(index: i32, error: ErrorCode) -> PartitionFetched {
        PartitionFetched {
            index,
            error,
            high_watermark: -1,
            last_stable_offset: -1,
            ..PartitionFetched::default()
        }
    }

    /// Whether the client must continue at another offset, or with another broker.
    pub fn redirects(&self) -> bool {
        self.diverging.is_some() || self.preferred_read_replica != NodeId::NONE
    }

    /// Returns the size of the records, in bytes.
    pub fn bytes(&self) -> usize {
        self.records.iter().map(Bytes::len).sum()
    }
}

/// Finds the batches of one partition's result that a consumer must not see. The broker sends them too.
#[doc(hidden)]
#[derive(Debug)]
#[non_exhaustive]
pub struct AbortFilter {
    /// The aborted transactions that begin after the batches so far, the next one last.
    ahead: Vec<AbortedTransaction>,
    /// The producer ids of those that have begun, and whose marker is yet to come.
    open: BTreeSet<i64>,
}

impl AbortFilter {
    /// Starts before the first batch of this result.
    pub fn new(fetched: &PartitionFetched) -> AbortFilter {
        let mut ahead = fetched.aborted.clone().unwrap_or_default();
        ahead.sort_by_key(|it| Reverse(it.first_offset));
        let open = BTreeSet::new();
        AbortFilter { ahead, open }
    }

    /// Takes the next batch. Returns whether it is a marker, or belongs to an aborted transaction.
    pub fn hides(&mut self, header: &BatchHeader) -> bool {
        let has_begun = |it: &mut AbortedTransaction| it.first_offset < header.next_offset();
        while let Some(begun) = self.ahead.pop_if(has_begun) {
            self.open.insert(begun.producer_id);
        }
        if header.is_control() {
            self.open.remove(&header.producer_id);
            return true;
        }
        header.is_transactional() && self.open.contains(&header.producer_id)
    }
}
