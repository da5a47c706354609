//! The messages about one broker's replicas: DescribeLogDirs, AlterReplicaLogDirs and DescribeProducers.

use super::commits::{PartitionOutcome, TopicIndexes};
use super::topic_ref::{TopicRef, per_topic};
use crate::error_code::ErrorCode;
use crate::schema;

schema! {
    /// The DescribeLogDirs request (KIP-113).
    pub struct DescribeLogDirsRequest {
        /// The partitions to describe; null for all.
        topics: Option<Vec<SizeQuery>>;
    }

    /// The partitions of one topic in a DescribeLogDirs request.
    pub struct SizeQuery {
        /// The topic.
        topic: TopicRef {
            name: String, kafka("topic");
        }
        /// The partition indexes.
        partitions: Vec<i32>;
    }

    /// The response to DescribeLogDirs.
    pub struct DescribeLogDirsResponse {
        unused throttle_time_ms: i32;
        /// The error, or NONE on success.
        error: ErrorCode, since(3), kafka("error_code");
        /// The log directories. A Seedlog broker has exactly one.
        dirs: Vec<LogDir>, kafka("results");
    }

    /// A log directory, which is the broker's data directory.
    pub struct LogDir {
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// The directory's path.
        log_dir: String;
        /// The requested partitions that have a replica in this directory.
        topics: Vec<TopicSizes>;
        /// The file system's size in bytes (KIP-827). The core knows no file system and sets -1; the node fills it in.
        total_bytes: i64 = -1, since(4);
        /// The file system's free space in bytes, filled in like `total_bytes`.
        usable_bytes: i64 = -1, since(4);
        unused is_cordoned: bool, since(5);
    }

    /// The replica sizes of one topic.
    pub struct TopicSizes {
        /// The topic.
        topic: TopicRef {
            name: String;
        }
        /// One entry per partition.
        partitions: Vec<PartitionSize>;
    }

    /// The size of a replica.
    #[derive(Copy)]
    pub struct PartitionSize {
        /// The partition index.
        index: i32, kafka("partition_index");
        /// The size of the replica's batches in bytes, whether in segments or in the journal.
        size: i64, kafka("partition_size");
        unused offset_lag: i64;
        unused is_future_key: bool;
    }
}

schema! {
    /// The AlterReplicaLogDirs request (KIP-113).
    pub struct AlterReplicaLogDirsRequest {
        /// One entry per target directory.
        dirs: Vec<LogDirTarget>;
    }

    /// The replicas to place in one log directory.
    pub struct LogDirTarget {
        /// The directory's absolute path.
        path: String;
        /// One entry per topic.
        topics: Vec<TopicLogDirTarget>;
    }

    /// The replicas of one topic to place in a log directory.
    pub struct TopicLogDirTarget {
        /// The topic.
        name: String;
        /// The partition indexes.
        partitions: Vec<i32>;
    }

    /// The response to AlterReplicaLogDirs.
    pub struct AlterReplicaLogDirsResponse {
        unused throttle_time_ms: i32;
        /// One entry per topic.
        topics: Vec<TopicLogDirOutcomes>, kafka("results");
    }

    /// The outcomes for the replicas of one topic.
    pub struct TopicLogDirOutcomes {
        /// The topic.
        name: String, kafka("topic_name");
        /// One entry per partition.
        partitions: Vec<PartitionOutcome>;
    }
}

schema! {
    /// The DescribeProducers request (KIP-664).
    pub struct DescribeProducersRequest {
        /// One entry per topic.
        topics: Vec<TopicIndexes>;
    }

    /// The response to DescribeProducers.
    pub struct DescribeProducersResponse {
        unused throttle_time_ms: i32;
        /// One entry per topic.
        topics: Vec<TopicProducers>;
    }

    /// The producers of one topic.
    pub struct TopicProducers {
        /// The topic.
        topic: TopicRef {
            name: String;
        }
        /// One entry per partition.
        partitions: Vec<PartitionProducers>;
    }

    /// The idempotent producers for which a partition keeps state.
    pub struct PartitionProducers {
        /// The partition index.
        index: i32, kafka("partition_index");
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
        /// The producers, in ascending order of their ids.
        producers: Vec<ActiveProducer>, kafka("active_producers");
    }

    /// The state of one producer in a partition.
    #[derive(Copy)]
    pub struct ActiveProducer {
        /// The producer id.
        producer_id: i64;
        /// The producer epoch.
        producer_epoch: i32;
        /// The sequence number of the producer's last record.
        last_sequence: i32 = -1;
        /// The time of the producer's last append, in ms since 1970. Kafka returns the record's own timestamp.
        last_timestamp: i64 = -1;
        /// The coordinator epoch of the producer's last marker, or -1.
        coordinator_epoch: i32 = -1;
        /// The first offset of the producer's open transaction, or -1.
        current_txn_start_offset: i64 = -1;
    }
}

per_topic!(TopicIndexes: i32, SizeQuery: i32, TopicSizes: PartitionSize, TopicProducers: PartitionProducers);
