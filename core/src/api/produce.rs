//! The Produce and InitProducerId messages.

use bytes::Bytes;

use super::fetch::CurrentLeader;
use super::metadata::Endpoint;
use super::topic_ref::{per_topic, TopicRef};
use crate::error_code::ErrorCode;
use crate::ids::Uuid;
use crate::schema;

schema! {
    /// Produce.
    pub struct ProduceRequest {
        /// The transactional id. A transactional batch without one is refused.
        transactional_id: Option<String>;
        /// 0, 1 or -1 (all). Others are answered INVALID_REQUIRED_ACKS.
        acks: i16;
        /// How long the client waits, in milliseconds.
        timeout_ms: i32;
        /// Batches may be compressed with zstd (KIP-110).
        zstd_allowed: bool, implied_since(7);
        /// The client knows TRANSACTION_ABORTABLE.
        knows_abortable: bool, implied_since(11);
        /// A transactional batch adds its partition to the transaction (KIP-890).
        adds_partitions: bool, implied_since(12);
        /// True if a topic id, not a name, is how the client addresses topics.
        by_id: bool, implied_since(13);
        /// Per topic.
        topics: Vec<TopicProduce>, kafka("topic_data");
    }

    /// Records for the partitions of one topic.
    pub struct TopicProduce {
        /// The topic.
        topic: TopicRef {
            name: String, until(12);
            id: Uuid, since(13), kafka("topic_id");
        }
        /// Per partition.
        partitions: Vec<PartitionProduce>, kafka("partition_data");
    }

    /// Records for one partition.
    pub struct PartitionProduce {
        /// Partition index.
        index: i32;
        /// Record batches, or null.
        records: Option<Bytes>;
    }

    /// Answer to Produce.
    pub struct ProduceResponse {
        /// Per topic, in request order.
        topics: Vec<TopicProduced>, kafka("responses");
        /// For how long the broker reads nothing more from this connection, because of a quota (KIP-219).
        throttle_time_ms: i32;
        /// Where the leaders are reached that partitions name.
        endpoints: Vec<Endpoint>, since(10), tag(0), kafka("node_endpoints");
    }

    /// Outcomes for one topic of a Produce.
    pub struct TopicProduced {
        /// The topic.
        topic: TopicRef {
            name: String, until(12);
            id: Uuid, since(13), kafka("topic_id");
        }
        /// Per partition.
        partitions: Vec<PartitionProduced>, kafka("partition_responses");
    }

    /// Outcome for one partition of a Produce.
    pub struct PartitionProduced {
        /// Partition index.
        index: i32;
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// Offset of the first record; -1 on error.
        base_offset: i64;
        /// Broker timestamp under LogAppendTime; -1 otherwise.
        log_append_time_ms: i64 = -1;
        /// First offset of the log; -1 if unknown.
        log_start_offset: i64 = -1, since(5);
        /// Records at fault, where they can be named (KIP-467).
        record_errors: Vec<RecordError>, since(8);
        /// What went wrong, for people.
        error_message: Option<String>, since(8);
        /// Who leads, where the client asked another broker (KIP-951).
        leader: Option<Box<CurrentLeader>>, since(10), tag(0), kafka("current_leader");
    }

    /// A record for which its batch was refused.
    pub struct RecordError {
        /// Its place in the batch.
        index: i32, kafka("batch_index");
        /// Why.
        message: Option<String>, kafka("batch_index_error_message");
    }
}

impl ProduceRequest {
    /// Whether a partition's first batch is transactional. The whole request then needs a transactional id and the
    /// right to it, as in Kafka (`RequestUtils.hasTransactionalRecords`).
    pub(crate) fn has_transactional_batch(&self) -> bool {
        let mut parts = self.topics.iter().flat_map(|topic| &topic.partitions);
        parts.any(|part| {
            part.records
                .as_deref()
                .is_some_and(crate::batch::is_transactional)
        })
    }

    /// The bytes of all its batches.
    pub(crate) fn record_bytes(&self) -> u64 {
        let parts = self.topics.iter().flat_map(|topic| &topic.partitions);
        parts
            .flat_map(|it| &it.records)
            .map(|it| it.len() as u64)
            .sum()
    }
}

per_topic!(TopicProduce: PartitionProduce, TopicProduced: PartitionProduced);

schema! {
    /// InitProducerId.
    pub struct InitProducerIdRequest {
        /// The transactional id; null for a producer that is only idempotent. An empty one is answered INVALID_REQUEST.
        transactional_id: Option<String>;
        /// The coordinator aborts a transaction that stays open for so long, in ms. Ignored without an id.
        transaction_timeout_ms: i32 = i32::MAX;
        /// The producer's current id, -1 for none (KIP-360). With an id that has no epoch, or the reverse, the
        /// answer is INVALID_REQUEST. With both, a producer that is not transactional gets a new id all the
        /// same: librdkafka sends those it had.
        producer_id: i64 = -1, since(3);
        /// The producer's current epoch, -1 for none.
        producer_epoch: i16 = -1, since(3);
        /// The client knows PRODUCER_FENCED.
        knows_fenced: bool, implied_since(4);
    }

    /// Answer to InitProducerId.
    #[derive(Copy)]
    pub struct InitProducerIdResponse {
        unused throttle_time_ms: i32;
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// The id; -1 on error.
        producer_id: i64;
        /// The epoch; -1 on error.
        producer_epoch: i16;
    }
}
