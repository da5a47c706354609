//! The messages about a partition's offsets: ListOffsets, OffsetForLeaderEpoch and DeleteRecords.

use super::topic_ref::{per_topic, TopicRef};
use crate::error_code::ErrorCode;
use crate::schema;

schema! {
    /// ListOffsets.
    pub struct ListOffsetsRequest {
        unused replica_id: i32 = -1;
        /// As [`super::FetchRequest::isolation`], each partition for itself.
        isolation: i8, since(2), kafka("isolation_level");
        /// Per topic.
        topics: Vec<TopicOffsetQuery>;
        /// How long the client waits, in milliseconds (KIP-1075); -1 in versions that do not say. A partition
        /// that is not found by then is answered REQUEST_TIMED_OUT.
        timeout_ms: i32 = -1, since(10);
    }

    /// The questions of ListOffsets for one topic.
    pub struct TopicOffsetQuery {
        /// The topic.
        topic: TopicRef { name: String; }
        /// Per partition.
        partitions: Vec<PartitionOffsetQuery>;
    }

    /// One question of ListOffsets.
    #[derive(Copy)]
    pub struct PartitionOffsetQuery {
        /// Partition index.
        index: i32, kafka("partition_index");
        /// The client's view of the leader epoch; -1 if unknown.
        current_leader_epoch: i32 = -1, since(4);
        /// A time in ms, or -1 latest, -2 earliest, -3 max timestamp, -4 earliest local, -5 latest tiered, -6
        /// earliest pending upload. Anything else is answered UNSUPPORTED_VERSION.
        timestamp: i64;
    }

    /// Answer to ListOffsets.
    pub struct ListOffsetsResponse {
        unused throttle_time_ms: i32, since(2);
        /// Per topic, in request order.
        topics: Vec<TopicOffsets>;
    }

    /// The answers of ListOffsets for one topic.
    pub struct TopicOffsets {
        /// The topic.
        topic: TopicRef { name: String; }
        /// Per partition.
        partitions: Vec<PartitionOffset>;
    }

    /// One answer of ListOffsets. `offset` -1 with no error: no record is that young.
    #[derive(Copy)]
    pub struct PartitionOffset {
        /// Partition index.
        index: i32, kafka("partition_index");
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// Timestamp of the record found; -1 for earliest and latest.
        timestamp: i64;
        /// Offset found; -1 if none.
        offset: i64;
        /// Leader epoch of the record; -1 if unknown.
        leader_epoch: i32 = -1, since(4);
    }
}

per_topic!(TopicOffsetQuery: PartitionOffsetQuery, TopicOffsets: PartitionOffset);

impl PartitionOffsetQuery {
    /// In `timestamp`: a special time that the request's version does not know yet.
    pub const UNSUPPORTED: i64 = i64::MIN;
    /// A `current_leader_epoch` below this marks a question for any replica. The client's epoch counts up from `i32::MIN`.
    const ANY_REPLICA_BELOW: i32 = i32::MIN / 2;

    /// Records the replica id of the request, for which the structs have no field. With -2, a follower answers too.
    #[doc(hidden)]
    pub fn set_replica_id(&mut self, replica_id: i32) {
        let epoch = self.current_leader_epoch;
        self.current_leader_epoch = match replica_id {
            -2 => (i32::MIN + 2 + epoch.max(-2)).min(Self::ANY_REPLICA_BELOW - 1),
            _ => epoch.max(Self::ANY_REPLICA_BELOW),
        };
    }

    /// The client's leader epoch, if any replica may answer.
    #[doc(hidden)]
    pub fn epoch_for_any_replica(&self) -> Option<i32> {
        let marked = self.current_leader_epoch;
        (marked < Self::ANY_REPLICA_BELOW).then(|| marked - i32::MIN - 2)
    }
}

impl PartitionOffset {
    /// No offset, and why; without an error, no record is that young.
    pub fn none(index: i32, error: ErrorCode) -> PartitionOffset {
        PartitionOffset {
            index,
            error,
            timestamp: -1,
            offset: -1,
            leader_epoch: -1,
        }
    }
}

schema! {
    /// OffsetForLeaderEpoch.
    pub struct OffsetForLeaderEpochRequest {
        unused replica_id: i32 = -1, since(3);
        /// Per topic.
        topics: Vec<TopicEpochQuery>;
    }

    /// The questions of OffsetForLeaderEpoch for one topic.
    pub struct TopicEpochQuery {
        /// The topic.
        topic: TopicRef { name: String, kafka("topic"); }
        /// Per partition.
        partitions: Vec<EpochQuery>;
    }

    /// Where does this epoch end?
    #[derive(Copy)]
    pub struct EpochQuery {
        /// Partition index.
        index: i32, kafka("partition");
        /// The client's view of the leader epoch; -1 if unknown.
        current_leader_epoch: i32 = -1;
        /// The epoch asked about.
        leader_epoch: i32;
    }

    /// Answer to OffsetForLeaderEpoch.
    pub struct OffsetForLeaderEpochResponse {
        unused throttle_time_ms: i32;
        /// Per topic, in request order.
        topics: Vec<TopicEpochEnds>;
    }

    /// The answers of OffsetForLeaderEpoch for one topic.
    pub struct TopicEpochEnds {
        /// The topic.
        topic: TopicRef { name: String, kafka("topic"); }
        /// Per partition.
        partitions: Vec<EpochEnd>;
    }

    /// The largest epoch not above the one asked, and where it ends (KIP-279).
    #[derive(Copy)]
    pub struct EpochEnd {
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// Partition index.
        index: i32, kafka("partition");
        /// Epoch found; -1 if none.
        leader_epoch: i32;
        /// Its end offset; -1 if none.
        end_offset: i64;
    }
}

per_topic!(TopicEpochQuery: EpochQuery, TopicEpochEnds: EpochEnd);

schema! {
    /// DeleteRecords.
    pub struct DeleteRecordsRequest {
        /// Per topic.
        topics: Vec<TopicLogStarts>;
        /// How long the client waits, in milliseconds. A partition whose new start is not durable by then is
        /// answered REQUEST_TIMED_OUT with low watermark -1 (`DelayedDeleteRecords`), and may still be cut.
        timeout_ms: i32;
    }

    /// Where partitions of one topic are to start.
    pub struct TopicLogStarts {
        /// The topic.
        topic: TopicRef { name: String; }
        /// Per partition.
        partitions: Vec<NewLogStart>;
    }

    /// Where one partition is to start.
    #[derive(Copy)]
    pub struct NewLogStart {
        /// Partition index.
        index: i32, kafka("partition_index");
        /// First offset to keep; -1 for the high watermark.
        offset: i64;
    }

    /// Answer to DeleteRecords.
    pub struct DeleteRecordsResponse {
        unused throttle_time_ms: i32;
        /// Per topic, in request order.
        topics: Vec<TopicRecordsDeleted>;
    }

    /// Outcomes for one topic of DeleteRecords.
    pub struct TopicRecordsDeleted {
        /// The topic.
        topic: TopicRef { name: String; }
        /// Per partition.
        partitions: Vec<RecordsDeleted>;
    }

    /// Outcome for one partition of DeleteRecords.
    #[derive(Copy)]
    pub struct RecordsDeleted {
        /// Partition index.
        index: i32, kafka("partition_index");
        /// First offset of the log now; -1 on error.
        low_watermark: i64;
        /// Outcome.
        error: ErrorCode, kafka("error_code");
    }
}

per_topic!(TopicLogStarts: NewLogStart, TopicRecordsDeleted: RecordsDeleted);
