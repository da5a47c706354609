//! The messages by which an operator describes, resets and deletes the queues of a share group (KIP-932).

use crate::codec::OWN_TAG;
use crate::error_code::ErrorCode;
use crate::ids::Uuid;
use crate::schema;

schema! {
    /// The DescribeShareGroupOffsets request.
    #[non_exhaustive]
    pub struct DescribeShareGroupOffsetsRequest {
        /// One entry per group.
        groups: Vec<ShareOffsetsQuery>;
        /// Whether the response has the lag (KIP-1226).
        wants_lag: bool, implied_since(1);
        /// Seedlog's own, for the broker's writer of dead letters: the response lists the queues with dead letters, of all
        /// groups that this broker coordinates.
        wants_dead_letters: bool, tag(OWN_TAG);
    }

    /// The queues of one group to describe.
    #[non_exhaustive]
    pub struct ShareOffsetsQuery {
        /// The group id.
        group_id: String;
        /// The partitions; null for all that the group has a queue for.
        topics: Option<Vec<ShareTopicQuery>>;
        /// Seedlog's own: whether the response lists open offsets. Only a request for one group and its lag gets them.
        wants_open_offsets: bool, tag(OWN_TAG);
    }

    /// Some partitions of one topic.
    #[non_exhaustive]
    pub struct ShareTopicQuery {
        /// The topic name.
        name: String, kafka("topic_name");
        /// The partition indexes.
        partitions: Vec<i32>;
    }

    /// The response to DescribeShareGroupOffsets.
    #[non_exhaustive]
    pub struct DescribeShareGroupOffsetsResponse {
        unused throttle_time_ms: i32;
        /// One entry per group.
        groups: Vec<ShareGroupOffsets>;
    }

    /// The queues of one group.
    #[non_exhaustive]
    pub struct ShareGroupOffsets {
        /// The group id.
        group_id: String;
        /// One entry per topic.
        topics: Vec<ShareTopicOffsets>;
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
    }

    /// The queues of one topic.
    #[non_exhaustive]
    pub struct ShareTopicOffsets {
        /// The topic name.
        name: String, kafka("topic_name");
        /// The topic id; zero if there is no such topic.
        topic_id: Uuid;
        /// One entry per partition.
        partitions: Vec<SharePartitionOffset>;
    }

    /// One queue.
    #[non_exhaustive]
    pub struct SharePartitionOffset {
        /// The partition index.
        index: i32, kafka("partition_index");
        /// The lowest offset that is not done; -1 if the group has no queue for the partition.
        start_offset: i64 = -1;
        /// The epoch of the leader that has last stored the queue.
        leader_epoch: i32;
        /// The offsets below the high watermark that are not done; -1 if unknown.
        lag: i64 = -1, since(1);
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
        /// The offsets that have been delivered, and are not done. This is a Seedlog extension.
        open: i64, tag(OWN_TAG);
        /// The first offset that has never been delivered. This is a Seedlog extension.
        end_offset: i64 = -1, tag(OWN_TAG + 1);
        /// Seedlog's own: whether some open offsets wait to be written to the group's dead letter topic.
        has_dead_letters: bool, tag(OWN_TAG + 2);
        /// Seedlog's own: the lowest open offsets, if the request wants them.
        open_offsets: Vec<OpenOffsets>, tag(OWN_TAG + 3);
    }

    /// Consecutive open offsets of a queue in the same state. This is a Seedlog extension.
    #[non_exhaustive]
    pub struct OpenOffsets {
        /// The first offset.
        first_offset: i64;
        /// The last offset.
        last_offset: i64;
        /// How often each has been delivered.
        delivery_count: i16;
        /// Whether they wait to be written to the group's dead letter topic.
        is_dead_letter: bool;
        /// The member that holds their lock; null if none does.
        member_id: Option<String>;
        /// The time until their lock ends, or without one their backoff, in ms; 0 if they have neither.
        remaining_ms: i64;
    }
}

impl OpenOffsets {
    /// Returns the most ranges that a description lists for each of so many queues. All of them fit in a datagram.
    pub(crate) fn listed_for(queues: usize) -> usize {
        (2_000 / queues.max(1)).clamp(1, 100)
    }
}

schema! {
    /// The AlterShareGroupOffsets request.
    #[non_exhaustive]
    pub struct AlterShareGroupOffsetsRequest {
        /// The group id.
        group_id: String;
        /// One entry per topic.
        topics: Vec<ShareTopicReset>;
    }

    /// The queues of one topic to reset.
    #[non_exhaustive]
    pub struct ShareTopicReset {
        /// The topic name.
        name: String, kafka("topic_name");
        /// One entry per partition.
        partitions: Vec<SharePartitionReset>;
    }

    /// One queue to reset.
    #[non_exhaustive]
    pub struct SharePartitionReset {
        /// The partition index.
        index: i32, kafka("partition_index");
        /// The offset at which the queue begins again. -1 deletes the queue.
        start_offset: i64;
    }

    /// The response to AlterShareGroupOffsets.
    #[non_exhaustive]
    pub struct AlterShareGroupOffsetsResponse {
        unused throttle_time_ms: i32;
        /// The top-level error, or NONE.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
        /// One entry per topic.
        topics: Vec<ShareTopicAltered>, kafka("responses");
    }

    /// The outcomes of the resets of one topic.
    #[non_exhaustive]
    pub struct ShareTopicAltered {
        /// The topic name.
        name: String, kafka("topic_name");
        /// The topic id; zero if there is no such topic.
        topic_id: Uuid;
        /// One entry per partition.
        partitions: Vec<SharePartitionAltered>;
    }

    /// The outcome of one reset.
    #[non_exhaustive]
    pub struct SharePartitionAltered {
        /// The partition index.
        index: i32, kafka("partition_index");
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
    }
}

schema! {
    /// The DeleteShareGroupOffsets request.
    #[non_exhaustive]
    pub struct DeleteShareGroupOffsetsRequest {
        /// The group id.
        group_id: String;
        /// The topics whose queues are to be deleted.
        topics: Vec<ShareTopicToDelete>;
    }

    /// A topic whose queues are to be deleted.
    #[non_exhaustive]
    pub struct ShareTopicToDelete {
        /// The topic name.
        name: String, kafka("topic_name");
    }

    /// The response to DeleteShareGroupOffsets.
    #[non_exhaustive]
    pub struct DeleteShareGroupOffsetsResponse {
        unused throttle_time_ms: i32;
        /// The top-level error, or NONE.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
        /// One entry per topic.
        topics: Vec<ShareTopicDeleted>, kafka("responses");
    }

    /// The outcome for one topic of a DeleteShareGroupOffsets.
    #[non_exhaustive]
    pub struct ShareTopicDeleted {
        /// The topic name.
        name: String, kafka("topic_name");
        /// The topic id; zero on error.
        topic_id: Uuid;
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
    }
}

impl ShareGroupOffsets {
    pub(crate) fn failed(id: &str, error: ErrorCode, why: Option<String>) -> ShareGroupOffsets {
        ShareGroupOffsets {
            group_id: id.into(),
            topics: Vec::new(),
            error,
            error_message: why,
        }
    }
}

impl ShareTopicReset {
    /// Builds this topic's part of the response. `outcome` gives the error for each partition.
    pub(crate) fn answer(
        &self,
        topic_id: Uuid,
        mut outcome: impl FnMut(&SharePartitionReset) -> ErrorCode,
    ) -> ShareTopicAltered {
        let partitions = self.partitions.iter().map(|it| SharePartitionAltered {
            index: it.index,
            error: outcome(it),
            error_message: None,
        });
        ShareTopicAltered {
            name: self.name.clone(),
            topic_id,
            partitions: partitions.collect(),
        }
    }
}
