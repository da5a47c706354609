//! The messages for a group's committed offsets: OffsetCommit, OffsetFetch and OffsetDelete.

use super::topic_ref::{TopicRef, per_topic};
use crate::error_code::ErrorCode;
use crate::ids::Uuid;
use crate::schema;

schema! {
    /// The OffsetCommit request. The coordinator responds when the offsets are durable.
    pub struct OffsetCommitRequest {
        /// The group id.
        group_id: String;
        /// The generation or the member epoch; negative if the client is not a member.
        epoch: i32 = -1, kafka("generation_id_or_member_epoch");
        /// The member id; empty if the client is not a member.
        member_id: String;
        /// The instance id of a static member.
        group_instance_id: Option<String>, since(7);
        /// The retention time of the offsets, in ms; -1 for the broker's default.
        retention_time_ms: i64 = -1, until(4);
        /// Whether the client understands the errors of KIP-848.
        knows_epochs: bool, implied_since(9);
        /// Whether the request identifies topics by id instead of by name.
        by_id: bool, implied_since(10);
        /// One entry per topic.
        topics: Vec<TopicCommit>;
    }

    /// The offsets to commit in one topic.
    pub struct TopicCommit {
        /// The topic.
        topic: TopicRef {
            name: String, until(9);
            id: Uuid, since(10), kafka("topic_id");
        }
        /// One entry per partition.
        partitions: Vec<PartitionCommit>;
    }

    /// The offset to commit in one partition.
    pub struct PartitionCommit {
        /// The partition index.
        index: i32, kafka("partition_index");
        /// The offset of the next record to read.
        offset: i64, kafka("committed_offset");
        /// The leader epoch of the record before that offset; -1 if unknown (KIP-320).
        leader_epoch: i32 = -1, since(6), kafka("committed_leader_epoch");
        /// An arbitrary string that the client stores with the offset.
        metadata: Option<String>, kafka("committed_metadata");
    }

    /// The response to OffsetCommit.
    pub struct OffsetCommitResponse {
        unused throttle_time_ms: i32, since(3);
        /// One entry per topic, in request order.
        topics: Vec<TopicOutcomes>;
    }

    /// The outcomes for the partitions of one topic.
    pub struct TopicOutcomes {
        /// The topic.
        topic: TopicRef {
            name: String, until(9);
            id: Uuid, since(10), kafka("topic_id");
        }
        /// One entry per partition.
        partitions: Vec<PartitionOutcome>;
    }

    /// The outcome for one partition.
    #[derive(Copy)]
    pub struct PartitionOutcome {
        /// The partition index.
        index: i32, kafka("partition_index");
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
    }
}

per_topic!(TopicOutcomes: PartitionOutcome);

schema! {
    /// The OffsetFetch request, for one group or several (KIP-709).
    pub struct OffsetFetchRequest {
        /// The single group of older versions. `net` converts between this field and `groups`.
        single: GroupOffsetQuery {
            group_id: String, until(7);
            topics: Option<Vec<TopicIndexes>>, until(7), nullable_since(2);
        }
        /// One entry per group.
        groups: Vec<GroupOffsetQuery>, since(8);
        /// Whether a partition with an offset from an open transaction gets UNSTABLE_OFFSET_COMMIT (KIP-447).
        require_stable: bool, since(7);
        /// Whether the request identifies topics by id instead of by name.
        by_id: bool, implied_since(10);
    }

    /// One group in an OffsetFetch request.
    pub struct GroupOffsetQuery {
        /// The group id.
        group_id: String;
        /// The member id, which a member of the consumer protocol sends.
        member_id: Option<String>, since(9);
        /// The member epoch.
        member_epoch: i32 = -1, since(9);
        /// The partitions; null for all that have a committed offset.
        topics: Option<Vec<TopicIndexes>> = Some(Vec::new());
    }

    /// Some partitions of a topic.
    pub struct TopicIndexes {
        /// The topic.
        topic: TopicRef {
            name: String, until(9);
            id: Uuid, since(10), kafka("topic_id");
        }
        /// The partition indexes.
        partitions: Vec<i32>, kafka("partition_indexes");
    }

    /// The response to OffsetFetch.
    pub struct OffsetFetchResponse {
        unused throttle_time_ms: i32, since(3);
        /// The single group of older versions. `net` converts between this field and `groups`.
        single: GroupOffsets {
            topics: Vec<TopicCommitted>, until(7);
            error: ErrorCode, since(2), until(7), kafka("error_code");
        }
        /// One entry per group.
        groups: Vec<GroupOffsets>, since(8);
    }

    /// The offsets of one group.
    pub struct GroupOffsets {
        /// The group id.
        group_id: String;
        /// One entry per topic. Every partition repeats the error, because version 1 has no other field for it.
        topics: Vec<TopicCommitted>;
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
    }

    /// The offsets of a group in one topic.
    pub struct TopicCommitted {
        /// The topic.
        topic: TopicRef {
            name: String, until(9);
            id: Uuid, since(10), kafka("topic_id");
        }
        /// One entry per partition.
        partitions: Vec<PartitionCommitted>;
    }

    /// The offset of a group in one partition.
    pub struct PartitionCommitted {
        /// The partition index.
        index: i32, kafka("partition_index");
        /// The committed offset; -1 if there is none.
        offset: i64 = -1, kafka("committed_offset");
        /// The leader epoch that was committed with the offset.
        leader_epoch: i32 = -1, since(5), kafka("committed_leader_epoch");
        /// The metadata that was committed with the offset; empty if it was null.
        metadata: Option<String> = Some(String::new());
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
    }
}

schema! {
    /// The OffsetDelete request (KIP-496).
    pub struct OffsetDeleteRequest {
        /// The group id.
        group_id: String;
        /// One entry per topic.
        topics: Vec<TopicOffsetDelete>;
    }

    /// The partitions of one topic whose committed offsets are deleted.
    pub struct TopicOffsetDelete {
        /// The topic name.
        name: String;
        /// The partitions.
        partitions: Vec<PartitionIndex>;
    }

    /// A partition.
    #[derive(Copy)]
    pub struct PartitionIndex {
        /// The partition index.
        index: i32, kafka("partition_index");
    }

    /// The response to OffsetDelete.
    pub struct OffsetDeleteResponse {
        /// The error for the group, or NONE.
        error: ErrorCode, kafka("error_code");
        unused throttle_time_ms: i32;
        /// One entry per topic, in request order.
        topics: Vec<TopicOutcomes>;
    }
}

impl TopicOutcomes {
    /// Builds the outcomes with the same error code for each of these partitions.
    pub(crate) fn with_error(
        topic: TopicRef,
        indexes: impl Iterator<Item = i32>,
        error: ErrorCode,
    ) -> TopicOutcomes {
        let partitions = indexes
            .map(|index| PartitionOutcome { index, error })
            .collect();
        TopicOutcomes { topic, partitions }
    }
}
