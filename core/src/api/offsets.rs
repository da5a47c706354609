//! The messages about a partition's offsets: ListOffsets, OffsetForLeaderEpoch and DeleteRecords.

use super::topic_ref::{TopicRef, per_topic};
use crate::error_code::ErrorCode;
use crate::schema;

schema! {
    /// The ListOffsets request.
    pub struct ListOffsetsRequest {
        unused replica_id: i32 = -1;
        /// The isolation level, as in [`super::FetchRequest::isolation`]. An invalid one fails each partition.
        isolation: i8, since(2), kafka("isolation_level");
        /// One entry per topic.
        topics: Vec<TopicOffsetQuery>;
        /// The request's timeout, in ms (KIP-1075); -1 in versions without one. A partition whose lookup has not
        /// finished by then gets REQUEST_TIMED_OUT.
        timeout_ms: i32 = -1, since(10);
    }

    /// The lookups for one topic of a ListOffsets request.
    pub struct TopicOffsetQuery {
        /// The topic.
        topic: TopicRef { name: String; }
        /// One entry per partition.
        partitions: Vec<PartitionOffsetQuery>;
    }

    /// The lookup for one partition of a ListOffsets request.
    #[derive(Copy)]
    pub struct PartitionOffsetQuery {
        /// The partition index.
        index: i32, kafka("partition_index");
        /// The client's view of the leader epoch; -1 if unknown.
        current_leader_epoch: i32 = -1, since(4);
        /// A timestamp in ms, or -1 latest, -2 earliest, -3 max timestamp, -4 earliest local, -5 latest tiered, -6
        /// earliest pending upload. Any other value gets UNSUPPORTED_VERSION.
        timestamp: i64;
    }

    /// The response to ListOffsets.
    pub struct ListOffsetsResponse {
        unused throttle_time_ms: i32, since(2);
        /// One entry per topic, in request order.
        topics: Vec<TopicOffsets>;
    }

    /// The results for one topic of ListOffsets.
    pub struct TopicOffsets {
        /// The topic.
        topic: TopicRef { name: String; }
        /// One entry per partition.
        partitions: Vec<PartitionOffset>;
    }

    /// The result for one partition of ListOffsets. Offset -1 without an error: no record is at or after the timestamp.
    #[derive(Copy)]
    pub struct PartitionOffset {
        /// The partition index.
        index: i32, kafka("partition_index");
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// The timestamp of the record that was found, in ms; -1 for earliest and latest.
        timestamp: i64;
        /// The offset that was found; -1 if none.
        offset: i64;
        /// The leader epoch of the record; -1 if unknown.
        leader_epoch: i32 = -1, since(4);
    }
}

per_topic!(TopicOffsetQuery: PartitionOffsetQuery, TopicOffsets: PartitionOffset);

impl PartitionOffsetQuery {
    /// The `timestamp` that replaces a special value which the request's version does not support yet.
    pub const UNSUPPORTED: i64 = i64::MIN;
    /// A `current_leader_epoch` below this lets any replica respond. It holds the client's epoch as an offset from
    /// `i32::MIN`.
    const ANY_REPLICA_BELOW: i32 = i32::MIN / 2;

    /// Encodes the request's replica id, which has no field, in `current_leader_epoch`. With -2, a follower responds.
    #[doc(hidden)]
    pub fn set_replica_id(&mut self, replica_id: i32) {
        let epoch = self.current_leader_epoch;
        self.current_leader_epoch = match replica_id {
            -2 => (i32::MIN + 2 + epoch.max(-2)).min(Self::ANY_REPLICA_BELOW - 1),
            _ => epoch.max(Self::ANY_REPLICA_BELOW),
        };
    }

    /// Returns the client's leader epoch, if any replica may respond.
    #[doc(hidden)]
    pub fn epoch_for_any_replica(&self) -> Option<i32> {
        let marked = self.current_leader_epoch;
        (marked < Self::ANY_REPLICA_BELOW).then(|| marked - i32::MIN - 2)
    }
}

impl PartitionOffset {
    /// Returns a result without an offset. If `error` is NONE, it means that no record is at or after the timestamp.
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
    /// The OffsetForLeaderEpoch request.
    pub struct OffsetForLeaderEpochRequest {
        unused replica_id: i32 = -1, since(3);
        /// One entry per topic.
        topics: Vec<TopicEpochQuery>;
    }

    /// The lookups for one topic of an OffsetForLeaderEpoch request.
    pub struct TopicEpochQuery {
        /// The topic.
        topic: TopicRef { name: String, kafka("topic"); }
        /// One entry per partition.
        partitions: Vec<EpochQuery>;
    }

    /// A lookup of the end offset of one leader epoch.
    #[derive(Copy)]
    pub struct EpochQuery {
        /// The partition index.
        index: i32, kafka("partition");
        /// The client's view of the leader epoch; -1 if unknown.
        current_leader_epoch: i32 = -1;
        /// The epoch to look up.
        leader_epoch: i32;
    }

    /// The response to OffsetForLeaderEpoch.
    pub struct OffsetForLeaderEpochResponse {
        unused throttle_time_ms: i32;
        /// One entry per topic, in request order.
        topics: Vec<TopicEpochEnds>;
    }

    /// The results for one topic of OffsetForLeaderEpoch.
    pub struct TopicEpochEnds {
        /// The topic.
        topic: TopicRef { name: String, kafka("topic"); }
        /// One entry per partition.
        partitions: Vec<EpochEnd>;
    }

    /// The largest epoch that is not above the requested one, and its end offset (KIP-279).
    #[derive(Copy)]
    pub struct EpochEnd {
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// The partition index.
        index: i32, kafka("partition");
        /// The epoch that was found; -1 if none.
        leader_epoch: i32;
        /// The end offset of that epoch; -1 if none.
        end_offset: i64;
    }
}

per_topic!(TopicEpochQuery: EpochQuery, TopicEpochEnds: EpochEnd);

schema! {
    /// The DeleteRecords request.
    pub struct DeleteRecordsRequest {
        /// One entry per topic.
        topics: Vec<TopicLogStarts>;
        /// The request's timeout, in ms. A partition whose new log start is not durable by then gets REQUEST_TIMED_OUT
        /// with low watermark -1 (`DelayedDeleteRecords`). Its records may still be deleted.
        timeout_ms: i32;
    }

    /// The new log start offsets for partitions of one topic.
    pub struct TopicLogStarts {
        /// The topic.
        topic: TopicRef { name: String; }
        /// One entry per partition.
        partitions: Vec<NewLogStart>;
    }

    /// The new log start offset of one partition.
    #[derive(Copy)]
    pub struct NewLogStart {
        /// The partition index.
        index: i32, kafka("partition_index");
        /// The first offset to keep; -1 for the high watermark.
        offset: i64;
    }

    /// The response to DeleteRecords.
    pub struct DeleteRecordsResponse {
        unused throttle_time_ms: i32;
        /// One entry per topic, in request order.
        topics: Vec<TopicRecordsDeleted>;
    }

    /// The outcomes for one topic of DeleteRecords.
    pub struct TopicRecordsDeleted {
        /// The topic.
        topic: TopicRef { name: String; }
        /// One entry per partition.
        partitions: Vec<RecordsDeleted>;
    }

    /// The outcome for one partition of DeleteRecords.
    #[derive(Copy)]
    pub struct RecordsDeleted {
        /// The partition index.
        index: i32, kafka("partition_index");
        /// The log start offset after the deletion; -1 on error.
        low_watermark: i64;
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
    }
}

per_topic!(TopicLogStarts: NewLogStart, TopicRecordsDeleted: RecordsDeleted);
