//! The Produce and InitProducerId messages.

use bytes::Bytes;

use super::fetch::CurrentLeader;
use super::metadata::Endpoint;
use super::topic_ref::{TopicRef, per_topic};
use crate::codec::OWN_TAG;
use crate::error_code::ErrorCode;
use crate::ids::Uuid;
use crate::schema;

schema! {
    /// The Produce request.
    pub struct ProduceRequest {
        /// The transactional id. The broker rejects a transactional batch without one.
        transactional_id: Option<String>;
        /// The required acks: 0, 1 or -1 (all). Any other value gets INVALID_REQUIRED_ACKS.
        acks: i16;
        /// The request's timeout, in ms.
        timeout_ms: i32;
        /// Whether batches may be compressed with zstd (KIP-110).
        zstd_allowed: bool, implied_since(7);
        /// Whether the client understands TRANSACTION_ABORTABLE.
        knows_abortable: bool, implied_since(11);
        /// Whether a transactional batch adds its partition to the transaction (KIP-890).
        adds_partitions: bool, implied_since(12);
        /// Whether the request identifies topics by id instead of by name.
        by_id: bool, implied_since(13);
        /// One entry per topic.
        topics: Vec<TopicProduce>, kafka("topic_data");
    }

    /// The records for the partitions of one topic.
    pub struct TopicProduce {
        /// The topic.
        topic: TopicRef {
            name: String, until(12);
            id: Uuid, since(13), kafka("topic_id");
        }
        /// One entry per partition.
        partitions: Vec<PartitionProduce>, kafka("partition_data");
    }

    /// The records for one partition.
    pub struct PartitionProduce {
        /// The partition index.
        index: i32;
        /// The record batches, or null.
        records: Option<Bytes>;
    }

    /// The response to Produce.
    pub struct ProduceResponse {
        /// One entry per topic, in request order.
        topics: Vec<TopicProduced>, kafka("responses");
        /// The time for which the broker stops reading from this connection because of a quota, in ms (KIP-219).
        throttle_time_ms: i32;
        /// The addresses of the brokers that the partitions' `leader` fields name.
        endpoints: Vec<Endpoint>, since(10), tag(0), kafka("node_endpoints");
    }

    /// The outcomes for one topic of a Produce.
    pub struct TopicProduced {
        /// The topic.
        topic: TopicRef {
            name: String, until(12);
            id: Uuid, since(13), kafka("topic_id");
        }
        /// One entry per partition.
        partitions: Vec<PartitionProduced>, kafka("partition_responses");
    }

    /// The outcome for one partition of a Produce.
    pub struct PartitionProduced {
        /// The partition index.
        index: i32;
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// The offset of the first record; -1 on error.
        base_offset: i64;
        /// The broker's timestamp under LogAppendTime, in ms; -1 otherwise.
        log_append_time_ms: i64 = -1;
        /// The log start offset; -1 if unknown.
        log_start_offset: i64 = -1, since(5);
        /// The invalid records, if the broker can identify them (KIP-467).
        record_errors: Vec<RecordError>, since(8);
        /// A readable explanation of the error.
        error_message: Option<String>, since(8);
        /// The current leader, if the client sent the request to another broker (KIP-951).
        leader: Option<Box<CurrentLeader>>, since(10), tag(0), kafka("current_leader");
    }

    /// A record that caused the rejection of its batch.
    pub struct RecordError {
        /// The record's index in the batch.
        index: i32, kafka("batch_index");
        /// The reason why the record is invalid.
        message: Option<String>, kafka("batch_index_error_message");
    }
}

impl ProduceRequest {
    /// Whether any partition's first batch is transactional. The whole request then needs a transactional id and the
    /// authorization for it, as in Kafka (`RequestUtils.hasTransactionalRecords`).
    pub(crate) fn has_transactional_batch(&self) -> bool {
        let mut parts = self.topics.iter().flat_map(|topic| &topic.partitions);
        parts.any(|part| {
            part.records
                .as_deref()
                .is_some_and(crate::batch::is_transactional)
        })
    }

    /// Returns the total size of the request's batches, in bytes.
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
    /// The InitProducerId request.
    pub struct InitProducerIdRequest {
        /// The transactional id; null for a producer that is only idempotent. An empty id gets INVALID_REQUEST.
        transactional_id: Option<String>;
        /// The time after which the coordinator aborts an open transaction, in ms. Ignored without a transactional id.
        transaction_timeout_ms: i32 = i32::MAX;
        /// The producer's current id; -1 for none (KIP-360). An id without an epoch, or the reverse, gets
        /// INVALID_REQUEST. A non-transactional producer gets a new id even if it sends both: librdkafka sends its old
        /// ones.
        producer_id: i64 = -1, since(3);
        /// The producer's current epoch; -1 for none.
        producer_epoch: i16 = -1, since(3);
        /// Whether the client understands PRODUCER_FENCED.
        knows_fenced: bool, implied_since(4);
        /// Unless it is -1, the request only aborts the transaction that has this start time in DescribeTransactions. If
        /// that one is over, it gets INVALID_TXN_STATE and fences nobody. This is a Seedlog extension.
        abort_start_time_ms: i64 = -1, tag(OWN_TAG);
    }

    /// The response to InitProducerId.
    #[derive(Copy)]
    pub struct InitProducerIdResponse {
        unused throttle_time_ms: i32;
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// The producer id; -1 on error.
        producer_id: i64;
        /// The producer epoch; -1 on error.
        producer_epoch: i16;
    }
}
