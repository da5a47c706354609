//! The messages about one broker's replicas: DescribeLogDirs, AlterReplicaLogDirs and DescribeProducers.

use super::commits::{PartitionOutcome, TopicIndexes};
use super::topic_ref::{per_topic, TopicRef};
use crate::error_code::ErrorCode;
use crate::schema;

schema! {
    /// DescribeLogDirs (KIP-113).
    pub struct DescribeLogDirsRequest {
        /// Null for all.
        topics: Option<Vec<SizeQuery>>;
    }

    /// Partitions of a topic whose sizes are asked for.
    pub struct SizeQuery {
        /// The topic.
        topic: TopicRef {
            name: String, kafka("topic");
        }
        /// Their indexes.
        partitions: Vec<i32>;
    }

    /// Answer to DescribeLogDirs.
    pub struct DescribeLogDirsResponse {
        unused throttle_time_ms: i32;
        /// Outcome.
        error: ErrorCode, since(3), kafka("error_code");
        /// A broker has one.
        dirs: Vec<LogDir>, kafka("results");
    }

    /// A data folder.
    pub struct LogDir {
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// Its path.
        log_dir: String;
        /// What was asked for and is there.
        topics: Vec<TopicSizes>;
        /// Size of its file system (KIP-827); -1 from the core, which knows of none: the node fills it in.
        total_bytes: i64 = -1, since(4);
        /// What is free of that, in the same way.
        usable_bytes: i64 = -1, since(4);
        unused is_cordoned: bool, since(5);
    }

    /// Sizes in one topic.
    pub struct TopicSizes {
        /// The topic.
        topic: TopicRef {
            name: String;
        }
        /// Per partition.
        partitions: Vec<PartitionSize>;
    }

    /// The size of a replica.
    #[derive(Copy)]
    pub struct PartitionSize {
        /// Partition index.
        index: i32, kafka("partition_index");
        /// Bytes of its batches, in segments or in the journal.
        size: i64, kafka("partition_size");
        unused offset_lag: i64;
        unused is_future_key: bool;
    }
}

schema! {
    /// AlterReplicaLogDirs (KIP-113).
    pub struct AlterReplicaLogDirsRequest {
        /// Per data folder.
        dirs: Vec<LogDirTarget>;
    }

    /// The replicas that are to be in one data folder.
    pub struct LogDirTarget {
        /// The folder's absolute path.
        path: String;
        /// Per topic.
        topics: Vec<TopicLogDirTarget>;
    }

    /// The replicas of one topic that are to be in a data folder.
    pub struct TopicLogDirTarget {
        /// The topic.
        name: String;
        /// Their indexes.
        partitions: Vec<i32>;
    }

    /// Answer to AlterReplicaLogDirs.
    pub struct AlterReplicaLogDirsResponse {
        unused throttle_time_ms: i32;
        /// Per topic.
        topics: Vec<TopicLogDirOutcomes>, kafka("results");
    }

    /// Outcomes for the replicas of one topic.
    pub struct TopicLogDirOutcomes {
        /// The topic.
        name: String, kafka("topic_name");
        /// Per partition.
        partitions: Vec<PartitionOutcome>;
    }
}

schema! {
    /// DescribeProducers (KIP-664).
    pub struct DescribeProducersRequest {
        /// Per topic.
        topics: Vec<TopicIndexes>;
    }

    /// Answer to DescribeProducers.
    pub struct DescribeProducersResponse {
        unused throttle_time_ms: i32;
        /// Per topic.
        topics: Vec<TopicProducers>;
    }

    /// The producers of one topic.
    pub struct TopicProducers {
        /// The topic.
        topic: TopicRef {
            name: String;
        }
        /// Per partition.
        partitions: Vec<PartitionProducers>;
    }

    /// The idempotent producers that a partition remembers.
    pub struct PartitionProducers {
        /// Partition index.
        index: i32, kafka("partition_index");
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// What went wrong, for people.
        error_message: Option<String>;
        /// By rising ids.
        producers: Vec<ActiveProducer>, kafka("active_producers");
    }

    /// One of them.
    #[derive(Copy)]
    pub struct ActiveProducer {
        /// Id.
        producer_id: i64;
        /// Epoch.
        producer_epoch: i32;
        /// Sequence of its last record.
        last_sequence: i32 = -1;
        /// When that was appended, ms since 1970. Kafka tells the record's own timestamp.
        last_timestamp: i64 = -1;
        /// That of its last marker, or -1.
        coordinator_epoch: i32 = -1;
        /// The first offset of its open transaction, or -1.
        current_txn_start_offset: i64 = -1;
    }
}

per_topic!(TopicIndexes: i32, SizeQuery: i32, TopicSizes: PartitionSize, TopicProducers: PartitionProducers);
