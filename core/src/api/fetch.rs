//! The Fetch request and response.

use bytes::Bytes;

use super::metadata::Endpoint;
use super::topic_ref::{per_topic, TopicRef};
use crate::error_code::ErrorCode;
use crate::ids::{NodeId, Uuid};
use crate::schema;

schema! {
    /// Fetch.
    pub struct FetchRequest {
        /// See [`FetchRequest::is_from_replica`].
        replica_id: i32 = -1, until(14);
        /// How long to wait for `min_bytes`, in milliseconds.
        max_wait_ms: i32;
        /// Answer once this many bytes are there.
        min_bytes: i32;
        /// At most this many bytes, first batch excepted (KIP-74).
        max_bytes: i32;
        /// 0 read uncommitted, 1 read committed, which reads only below the last stable offset. For any other all
        /// partitions, and from v7 on the whole, are answered INVALID_REQUEST. Kafka 4.3 answers
        /// UNKNOWN_SERVER_ERROR there, which a client takes for a broken broker.
        isolation: i8, kafka("isolation_level");
        /// Fetch session (KIP-227); 0 for none.
        session_id: i32, since(7);
        /// Session epoch: 0 for a new session, -1 for none. Any other goes on with a session.
        session_epoch: i32 = -1, since(7);
        /// True if a topic id, not a name, is how the client addresses topics.
        by_id: bool, implied_since(13);
        /// Per topic.
        topics: Vec<TopicFetch>;
        /// Partitions that leave the session.
        forgotten: Vec<ForgottenTopic>, since(7), kafka("forgotten_topics_data");
        /// The consumer's `client.rack` (KIP-392).
        rack_id: String, since(11);
        /// See [`FetchRequest::is_from_replica`].
        replica_state: ReplicaState, since(15), tag(1);
    }

    /// The broker that fetches as a follower (KIP-903).
    #[derive(Copy)]
    pub struct ReplicaState {
        /// Its id; negative for a consumer.
        replica_id: i32 = -1;
        unused replica_epoch: i64 = -1;
    }

    /// What to fetch of one topic.
    pub struct TopicFetch {
        /// The topic.
        topic: TopicRef {
            name: String, until(12), kafka("topic");
            id: Uuid, since(13), kafka("topic_id");
        }
        /// Per partition.
        partitions: Vec<PartitionFetch>;
    }

    /// What to fetch of one partition.
    #[derive(Copy)]
    pub struct PartitionFetch {
        /// Partition index.
        index: i32, kafka("partition");
        /// The client's view of the leader epoch; negative if unknown.
        current_leader_epoch: i32 = -1, since(9);
        /// First offset wanted.
        fetch_offset: i64;
        /// Epoch of the last record the client has (KIP-595); negative if unknown.
        last_fetched_epoch: i32 = -1, since(12);
        unused log_start_offset: i64 = -1, since(5);
        /// At most this many bytes of this partition.
        max_bytes: i32, kafka("partition_max_bytes");
        /// The follower in the consumer's rack that is to serve it, as the gateway has found. Not sent.
        local follower: Option<NodeId>;
    }

    /// Partitions that leave a fetch session (KIP-227).
    pub struct ForgottenTopic {
        /// The topic.
        topic: TopicRef {
            name: String, until(12), kafka("topic");
            id: Uuid, since(13), kafka("topic_id");
        }
        /// Their indexes.
        partitions: Vec<i32>;
    }
}

impl FetchRequest {
    /// The `replica_id` of a consumer that a follower may serve. Kafka's debugging consumer sends it, and `net` puts it
    /// into every consumer's request from version 11 on.
    pub const ANY_REPLICA: i32 = -2;

    /// The client calls itself a broker that follows partitions. It is answered NOT_LEADER_OR_FOLLOWER, because
    /// replicas here have a protocol of their own.
    pub fn is_from_replica(&self) -> bool {
        self.replica_id >= 0 || self.replica_state.replica_id >= 0
    }
}

schema! {
    /// Answer to Fetch.
    pub struct FetchResponse {
        /// For how long the broker reads nothing more from this connection, because of a quota (KIP-219).
        throttle_time_ms: i32;
        /// Whole-request error.
        error: ErrorCode, since(7), kafka("error_code");
        /// Session granted; 0 for none.
        session_id: i32, since(7);
        /// Per topic, in request order.
        topics: Vec<TopicFetched>, kafka("responses");
        /// Where the leaders are reached that partitions name.
        endpoints: Vec<Endpoint>, since(16), tag(0), kafka("node_endpoints");
    }

    /// Outcomes for one topic of a Fetch.
    pub struct TopicFetched {
        /// The topic.
        topic: TopicRef {
            name: String, until(12), kafka("topic");
            id: Uuid, since(13), kafka("topic_id");
        }
        /// Per partition.
        partitions: Vec<PartitionFetched>;
    }

    /// Outcome for one partition of a Fetch.
    pub struct PartitionFetched {
        /// Partition index.
        index: i32, kafka("partition_index");
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// High watermark; -1 on error.
        high_watermark: i64;
        /// Last stable offset; -1 on error.
        last_stable_offset: i64;
        /// First offset of the log; -1 on error.
        log_start_offset: i64 = -1, since(5);
        /// Under read_committed: the aborted transactions that have a batch in `records`, by first offset.
        aborted: Option<Vec<AbortedTransaction>>, kafka("aborted_transactions");
        /// The follower that the consumer is to ask instead (KIP-392); -1 for none.
        preferred_read_replica: NodeId = NodeId::NONE, since(11);
        /// Whole record batches, in pieces to be sent one after the other.
        records: Vec<Bytes>;
        /// Where the log goes another way than the client's last epoch, if it does (KIP-595).
        diverging: Option<Box<DivergingEpoch>>, since(12), tag(0), kafka("diverging_epoch");
        /// Who leads, where the client asked another broker or of an older epoch (KIP-951). Kafka's schema has
        /// it from version 12 on, but its brokers send it from 16 (`KafkaApis.handleFetchRequest`).
        leader: Option<Box<CurrentLeader>>, since(16), tag(1), kafka("current_leader");
        /// Records that can be read follow: in another segment, which this read did not reach, or beyond what
        /// the whole answer may hold. Not sent.
        local ends_early: bool;
        /// Bytes of the partition's own limit that the next batch, which can be read, is too large for. They
        /// count towards what is waited for, as if some of it had been read (`DelayedFetch.scala`). Not sent.
        local unread: u32;
    }

    /// A transaction whose records a reader of what is committed leaves out (KIP-98).
    #[derive(Copy)]
    pub struct AbortedTransaction {
        /// Its producer.
        producer_id: i64;
        /// Offset of its first record.
        first_offset: i64;
    }

    /// The largest epoch of a log that is not above the client's last one.
    #[derive(Copy)]
    pub struct DivergingEpoch {
        /// The epoch.
        epoch: i32 = -1;
        /// Offset after its last record.
        end_offset: i64 = -1;
    }

    /// The leader of a partition.
    #[derive(Copy)]
    pub struct CurrentLeader {
        /// The broker.
        node: NodeId = NodeId(-1), kafka("leader_id");
        /// Its leader epoch.
        epoch: i32 = -1, kafka("leader_epoch");
    }
}

per_topic!(TopicFetch: PartitionFetch, TopicFetched: PartitionFetched);

impl PartitionFetched {
    /// An answer without data.
    pub fn failed(index: i32, error: ErrorCode) -> PartitionFetched {
        PartitionFetched {
            index,
            error,
            high_watermark: -1,
            last_stable_offset: -1,
            ..PartitionFetched::default()
        }
    }

    /// The client is to go on at another offset, or with another broker.
    pub fn redirects(&self) -> bool {
        self.diverging.is_some() || self.preferred_read_replica != NodeId::NONE
    }

    /// Bytes of its records.
    pub fn bytes(&self) -> usize {
        self.records.iter().map(Bytes::len).sum()
    }
}
