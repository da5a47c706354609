//! The messages of transactions (KIP-98, KIP-447, KIP-664, KIP-890).

use super::commits::{PartitionCommit, TopicOutcomes};
use super::topic_ref::TopicRef;
use crate::error_code::ErrorCode;
use crate::schema;

schema! {
    /// The AddPartitionsToTxn request, in the versions that clients send.
    pub struct AddPartitionsToTxnRequest {
        /// The transactional id.
        transactional_id: String, kafka("v3_and_below_transactional_id");
        /// The producer id.
        producer_id: i64, kafka("v3_and_below_producer_id");
        /// The producer's epoch.
        producer_epoch: i16, kafka("v3_and_below_producer_epoch");
        /// Whether the client understands PRODUCER_FENCED.
        knows_fenced: bool, implied_since(2);
        /// The partitions to add.
        topics: Vec<TxnTopic>, kafka("v3_and_below_topics");
    }

    /// Some partitions of a topic.
    pub struct TxnTopic {
        /// The topic.
        name: String;
        /// The partition indexes.
        partitions: Vec<i32>;
    }

    /// The response to AddPartitionsToTxn.
    pub struct AddPartitionsToTxnResponse {
        unused throttle_time_ms: i32;
        /// One entry per topic, in request order.
        topics: Vec<TxnTopicAdded>, kafka("results_by_topic_v3_and_below");
    }

    /// The outcomes for one topic of AddPartitionsToTxn.
    pub struct TxnTopicAdded {
        /// The topic.
        name: String;
        /// One entry per partition.
        partitions: Vec<TxnPartitionAdded>, kafka("results_by_partition");
    }

    /// The outcome for one partition of AddPartitionsToTxn.
    #[derive(Copy)]
    pub struct TxnPartitionAdded {
        /// The partition index.
        index: i32, kafka("partition_index");
        /// The error, or NONE on success.
        error: ErrorCode, kafka("partition_error_code");
    }

    /// The AddOffsetsToTxn request, which adds the group's partition of `__consumer_offsets` to the transaction.
    pub struct AddOffsetsToTxnRequest {
        /// The transactional id.
        transactional_id: String;
        /// The producer id.
        producer_id: i64;
        /// The producer's epoch.
        producer_epoch: i16;
        /// The group id.
        group_id: String;
        /// Whether the client understands PRODUCER_FENCED.
        knows_fenced: bool, implied_since(2);
    }

    /// The response to AddOffsetsToTxn.
    #[derive(Copy)]
    pub struct AddOffsetsToTxnResponse {
        unused throttle_time_ms: i32;
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
    }

    /// The EndTxn request. The coordinator responds when the outcome is committed, before the markers are written.
    pub struct EndTxnRequest {
        /// The transactional id.
        transactional_id: String;
        /// The producer id.
        producer_id: i64;
        /// The producer's epoch.
        producer_epoch: i16;
        /// Whether to commit the transaction. Otherwise it is aborted.
        committed: bool;
        /// Whether the client understands PRODUCER_FENCED.
        knows_fenced: bool, implied_since(2);
        /// Whether ending the transaction raises the producer's epoch (KIP-890).
        raises_epoch: bool, implied_since(5);
    }

    /// The response to EndTxn.
    #[derive(Copy)]
    pub struct EndTxnResponse {
        unused throttle_time_ms: i32;
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// The producer id for the next transaction; -1 on error.
        producer_id: i64 = -1, since(5);
        /// The epoch for the next transaction; -1 on error.
        producer_epoch: i16 = -1, since(5);
    }
}

schema! {
    /// The TxnOffsetCommit request. The offsets take effect when the transaction commits.
    pub struct TxnOffsetCommitRequest {
        /// The transactional id.
        transactional_id: String;
        /// The group id.
        group_id: String;
        /// The producer id.
        producer_id: i64;
        /// The producer's epoch.
        producer_epoch: i16;
        /// The consumer's generation or member epoch; -1 if the request names no member (KIP-447).
        epoch: i32 = -1, since(3), kafka("generation_id");
        /// The consumer's member id; empty if the request names no member.
        member_id: String, since(3);
        /// The instance id of a static member.
        group_instance_id: Option<String>, since(3);
        /// Whether the client understands TRANSACTION_ABORTABLE.
        knows_abortable: bool, implied_since(4);
        /// Whether this request itself adds the group's offsets partition to the transaction (KIP-890).
        adds_partition: bool, implied_since(5);
        /// One entry per topic.
        topics: Vec<TxnTopicCommit>;
    }

    /// The offsets in one topic of a TxnOffsetCommit.
    pub struct TxnTopicCommit {
        /// The topic.
        name: String;
        /// One entry per partition.
        partitions: Vec<TxnPartitionCommit>;
    }

    /// The offset in one partition of a TxnOffsetCommit.
    pub struct TxnPartitionCommit {
        /// The partition index.
        index: i32, kafka("partition_index");
        /// The offset of the next record to read.
        offset: i64, kafka("committed_offset");
        /// The leader epoch of the record before it; -1 if unknown.
        leader_epoch: i32 = -1, since(2), kafka("committed_leader_epoch");
        /// An arbitrary string that the client stores with the offset.
        metadata: Option<String>, kafka("committed_metadata");
    }

    /// The response to TxnOffsetCommit.
    pub struct TxnOffsetCommitResponse {
        unused throttle_time_ms: i32;
        /// One entry per topic, in request order.
        topics: Vec<TopicOutcomes>;
    }
}

impl From<&TxnPartitionCommit> for PartitionCommit {
    fn from(it: &TxnPartitionCommit) -> PartitionCommit {
        PartitionCommit {
            index: it.index,
            offset: it.offset,
            leader_epoch: it.leader_epoch,
            metadata: it.metadata.clone(),
        }
    }
}

schema! {
    /// The WriteTxnMarkers request. Operators abort hanging transactions with it (KIP-664). Brokers do not use it.
    pub struct WriteTxnMarkersRequest {
        /// The markers.
        markers: Vec<WritableTxnMarker>;
    }

    /// One producer's marker, for some partitions.
    pub struct WritableTxnMarker {
        /// The producer id.
        producer_id: i64;
        /// The producer epoch of the open transaction.
        producer_epoch: i16;
        /// Whether the marker commits. The broker rejects a commit with INVALID_REQUEST.
        committed: bool, kafka("transaction_result");
        /// The partitions.
        topics: Vec<WritableTxnTopic>;
        /// The coordinator epoch to write into the marker.
        coordinator_epoch: i32;
        unused transaction_version: i8, since(2);
    }

    /// The partitions of one topic that get a marker.
    pub struct WritableTxnTopic {
        /// The topic.
        name: String;
        /// The partition indexes.
        partitions: Vec<i32>, kafka("partition_indexes");
    }

    /// The response to WriteTxnMarkers.
    pub struct WriteTxnMarkersResponse {
        /// One entry per marker, in request order.
        markers: Vec<TxnMarkerWritten>;
    }

    /// The outcomes for one marker.
    pub struct TxnMarkerWritten {
        /// The producer id.
        producer_id: i64;
        /// One entry per topic.
        topics: Vec<TopicOutcomes>;
    }

    /// The DescribeTransactions request.
    pub struct DescribeTransactionsRequest {
        /// The transactional ids to describe.
        transactional_ids: Vec<String>;
    }

    /// The response to DescribeTransactions.
    pub struct DescribeTransactionsResponse {
        unused throttle_time_ms: i32;
        /// One entry per transactional id.
        transactions: Vec<DescribedTransaction>, kafka("transaction_states");
    }

    /// The state of one transactional id.
    pub struct DescribedTransaction {
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// The transactional id.
        transactional_id: String;
        /// Kafka's name of the state, such as `Ongoing`.
        state: String, kafka("transaction_state");
        /// The producer's `transaction.timeout.ms`.
        timeout_ms: i32, kafka("transaction_timeout_ms");
        /// The start time of the last transaction, in ms since 1970; -1 if there has been none.
        start_time_ms: i64, kafka("transaction_start_time_ms");
        /// The producer id.
        producer_id: i64;
        /// The producer's epoch.
        producer_epoch: i16;
        /// The partitions of a transaction that is not complete.
        topics: Vec<DescribedTxnTopic>;
    }

    /// The partitions of one topic in a transaction.
    pub struct DescribedTxnTopic {
        /// The topic.
        name: String, kafka("topic");
        /// The partition indexes.
        partitions: Vec<i32>;
    }

    /// The ListTransactions request. A broker lists the ids that it coordinates and that pass all filters.
    pub struct ListTransactionsRequest {
        /// The states to list, by Kafka's names; empty for all.
        states: Vec<String>, kafka("state_filters");
        /// The producer ids to list; empty for all.
        producer_ids: Vec<i64>, kafka("producer_id_filters");
        /// The minimum time since the transaction began, in ms; negative for all (KIP-994).
        duration_ms: i64 = -1, since(1), kafka("duration_filter");
        /// A regular expression that the whole id must match; null or empty for all (KIP-1152).
        pattern: Option<String>, since(2), kafka("transactional_id_pattern");
    }

    /// The response to ListTransactions.
    pub struct ListTransactionsResponse {
        unused throttle_time_ms: i32;
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// The names in the request's `states` that are not valid states.
        unknown_states: Vec<String>, kafka("unknown_state_filters");
        /// The matching transactional ids.
        transactions: Vec<ListedTransaction>, kafka("transaction_states");
    }

    /// One transactional id in a ListTransactions response.
    pub struct ListedTransaction {
        /// The transactional id.
        transactional_id: String;
        /// The producer id.
        producer_id: i64;
        /// Kafka's name of the state.
        state: String, kafka("transaction_state");
    }
}

fn topic_error(name: &str, indexes: impl Iterator<Item = i32>, error: ErrorCode) -> TopicOutcomes {
    let topic = TopicRef {
        name: name.into(),
        ..TopicRef::default()
    };
    TopicOutcomes::with_error(topic, indexes, error)
}

impl TxnTopic {
    /// Builds this topic's part of the response, with this error code for each partition.
    pub(crate) fn outcome(&self, error: ErrorCode) -> TxnTopicAdded {
        let indexes = self.partitions.iter();
        let partitions = indexes.map(|&index| TxnPartitionAdded { index, error });
        TxnTopicAdded {
            name: self.name.clone(),
            partitions: partitions.collect(),
        }
    }
}

impl TxnTopicCommit {
    /// Builds this topic's part of the response, with this error code for each partition.
    pub(crate) fn outcome(&self, error: ErrorCode) -> TopicOutcomes {
        topic_error(&self.name, self.partitions.iter().map(|it| it.index), error)
    }
}

impl WritableTxnMarker {
    /// Builds this marker's part of the response, with this error code for each partition.
    pub(crate) fn outcome(&self, error: ErrorCode) -> TxnMarkerWritten {
        let topics = self.topics.iter();
        let topics = topics.map(|it| topic_error(&it.name, it.partitions.iter().copied(), error));
        TxnMarkerWritten {
            producer_id: self.producer_id,
            topics: topics.collect(),
        }
    }
}

impl DescribedTransaction {
    /// Returns a description that has only the transactional id and this error.
    pub(crate) fn failed(transactional_id: &str, error: ErrorCode) -> DescribedTransaction {
        DescribedTransaction {
            error,
            transactional_id: transactional_id.into(),
            ..DescribedTransaction::default()
        }
    }
}
