//! The messages for a group's committed offsets: OffsetCommit, OffsetFetch and OffsetDelete.

use super::topic_ref::{per_topic, TopicRef};
use crate::error_code::ErrorCode;
use crate::ids::Uuid;
use crate::schema;

schema! {
    /// OffsetCommit. It is answered when the offsets are durable.
    pub struct OffsetCommitRequest {
        /// The group.
        group_id: String;
        /// Generation or member epoch; negative from a client that is no member.
        epoch: i32 = -1, kafka("generation_id_or_member_epoch");
        /// Empty from a client that is no member.
        member_id: String;
        /// Instance id of a static member.
        group_instance_id: Option<String>, since(7);
        /// How long the offsets are kept, ms; -1 for the broker's rule.
        retention_time_ms: i64 = -1, until(4);
        /// The client knows the errors of KIP-848.
        knows_epochs: bool, implied_since(9);
        /// Topics are named by their ids.
        by_id: bool, implied_since(10);
        /// Per topic.
        topics: Vec<TopicCommit>;
    }

    /// Offsets in one topic.
    pub struct TopicCommit {
        /// The topic.
        topic: TopicRef {
            name: String, until(9);
            id: Uuid, since(10), kafka("topic_id");
        }
        /// Per partition.
        partitions: Vec<PartitionCommit>;
    }

    /// Where a group goes on in one partition.
    pub struct PartitionCommit {
        /// Partition index.
        index: i32, kafka("partition_index");
        /// Offset of the next record to be read.
        offset: i64, kafka("committed_offset");
        /// Leader epoch of the record before it; -1 if unknown (KIP-320).
        leader_epoch: i32 = -1, since(6), kafka("committed_leader_epoch");
        /// Whatever the client wants kept with it.
        metadata: Option<String>, kafka("committed_metadata");
    }

    /// Answer to OffsetCommit.
    pub struct OffsetCommitResponse {
        unused throttle_time_ms: i32, since(3);
        /// Per topic, in request order.
        topics: Vec<TopicOutcomes>;
    }

    /// Outcomes for the partitions of one topic.
    pub struct TopicOutcomes {
        /// The topic.
        topic: TopicRef {
            name: String, until(9);
            id: Uuid, since(10), kafka("topic_id");
        }
        /// Per partition.
        partitions: Vec<PartitionOutcome>;
    }

    /// Outcome for one partition.
    #[derive(Copy)]
    pub struct PartitionOutcome {
        /// Partition index.
        index: i32, kafka("partition_index");
        /// Outcome.
        error: ErrorCode, kafka("error_code");
    }
}

per_topic!(TopicOutcomes: PartitionOutcome);

schema! {
    /// OffsetFetch, of one group or many (KIP-709).
    pub struct OffsetFetchRequest {
        /// The one group of older versions. `net` moves it to `groups`, and back.
        single: GroupOffsetQuery {
            group_id: String, until(7);
            topics: Option<Vec<TopicIndexes>>, until(7), nullable_since(2);
        }
        /// Groups.
        groups: Vec<GroupOffsetQuery>, since(8);
        /// A partition whose offset an open transaction has written is answered UNSTABLE_OFFSET_COMMIT (KIP-447).
        require_stable: bool, since(7);
        /// Topics are named by their ids.
        by_id: bool, implied_since(10);
    }

    /// The offsets that are asked for of one group.
    pub struct GroupOffsetQuery {
        /// The group.
        group_id: String;
        /// A member of the consumer protocol names itself.
        member_id: Option<String>, since(9);
        /// Its epoch.
        member_epoch: i32 = -1, since(9);
        /// Null for all that have an offset.
        topics: Option<Vec<TopicIndexes>> = Some(Vec::new());
    }

    /// Some partitions of a topic.
    pub struct TopicIndexes {
        /// The topic.
        topic: TopicRef {
            name: String, until(9);
            id: Uuid, since(10), kafka("topic_id");
        }
        /// Their indexes.
        partitions: Vec<i32>, kafka("partition_indexes");
    }

    /// Answer to OffsetFetch.
    pub struct OffsetFetchResponse {
        unused throttle_time_ms: i32, since(3);
        /// The one group of older versions. `net` takes it from `groups`, and puts it back.
        single: GroupOffsets {
            topics: Vec<TopicCommitted>, until(7);
            error: ErrorCode, since(2), until(7), kafka("error_code");
        }
        /// Per group.
        groups: Vec<GroupOffsets>, since(8);
    }

    /// The offsets of one group.
    pub struct GroupOffsets {
        /// The group.
        group_id: String;
        /// Per topic. On error its partitions have that error too, for version 1, which has no other place for it.
        topics: Vec<TopicCommitted>;
        /// Outcome.
        error: ErrorCode, kafka("error_code");
    }

    /// The offsets of a group in one topic.
    pub struct TopicCommitted {
        /// The topic.
        topic: TopicRef {
            name: String, until(9);
            id: Uuid, since(10), kafka("topic_id");
        }
        /// Per partition.
        partitions: Vec<PartitionCommitted>;
    }

    /// The offset of a group in one partition.
    pub struct PartitionCommitted {
        /// Partition index.
        index: i32, kafka("partition_index");
        /// -1 if none is committed.
        offset: i64 = -1, kafka("committed_offset");
        /// As it was committed.
        leader_epoch: i32 = -1, since(5), kafka("committed_leader_epoch");
        /// As it was committed; empty for null.
        metadata: Option<String> = Some(String::new());
        /// Outcome.
        error: ErrorCode, kafka("error_code");
    }
}

schema! {
    /// OffsetDelete (KIP-496).
    pub struct OffsetDeleteRequest {
        /// The group.
        group_id: String;
        /// Per topic.
        topics: Vec<TopicOffsetDelete>;
    }

    /// Partitions of a topic whose offsets are to go.
    pub struct TopicOffsetDelete {
        /// Name.
        name: String;
        /// Partitions.
        partitions: Vec<PartitionIndex>;
    }

    /// A partition.
    #[derive(Copy)]
    pub struct PartitionIndex {
        /// Its index.
        index: i32, kafka("partition_index");
    }

    /// Answer to OffsetDelete.
    pub struct OffsetDeleteResponse {
        /// Outcome for the group.
        error: ErrorCode, kafka("error_code");
        unused throttle_time_ms: i32;
        /// Per topic, in request order.
        topics: Vec<TopicOutcomes>;
    }
}

impl TopicOutcomes {
    /// The same outcome for each of these partitions.
    pub(crate) fn alike(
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
