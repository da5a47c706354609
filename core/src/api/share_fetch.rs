//! The messages by which a member of a share group takes records, and acknowledges them (KIP-932).

use bytes::Bytes;

use super::consumer::PartitionsById;
use super::fetch::CurrentLeader;
use super::metadata::Endpoint;
use crate::codec::OWN_TAG;
use crate::error_code::ErrorCode;
use crate::ids::Uuid;
use crate::schema;

schema! {
    /// The ShareFetch request.
    #[non_exhaustive]
    pub struct ShareFetchRequest {
        /// The group id.
        group_id: Option<String>;
        /// The member id.
        member_id: Option<String>;
        /// 0 opens the connection's share session, and -1 closes it. Any other value continues it.
        session_epoch: i32, kafka("share_session_epoch");
        /// The longest time to wait for a record, in ms.
        max_wait_ms: i32;
        /// It counts as 1: a fetch that waited for more would hold locks meanwhile.
        min_bytes: i32;
        /// The limit for the records of the whole response, in bytes. The first batch may exceed it.
        max_bytes: i32 = i32::MAX;
        /// The number of records after which the broker acquires no further batch.
        max_records: i32;
        /// The client's preferred size of an [`AcquiredRecords`]. It has no effect.
        batch_size: i32;
        /// 0 acquires whole batches, and 1 at most `max_records` records (KIP-1206).
        acquire_mode: i8, since(2), kafka("share_acquire_mode");
        /// Whether the request renews locks (KIP-1222). It then fetches nothing.
        is_renew_ack: bool, since(2);
        /// The partitions to add to the session, and those with acknowledgements.
        topics: Vec<ShareTopic>;
        /// The partitions to remove from the session.
        forgotten: Vec<PartitionsById>, kafka("forgotten_topics_data");
        /// Whether the request takes dead letters instead of records. Only the broker's own client may set it.
        takes_dead_letters: bool, tag(OWN_TAG);
    }

    /// The ShareAcknowledge request.
    #[non_exhaustive]
    pub struct ShareAcknowledgeRequest {
        /// The group id.
        group_id: Option<String>;
        /// The member id.
        member_id: Option<String>;
        /// -1 closes the member's share session, and releases its other locks. 0 is invalid.
        session_epoch: i32, kafka("share_session_epoch");
        /// Whether the request renews locks (KIP-1222).
        is_renew_ack: bool, since(2);
        /// The acknowledgements.
        topics: Vec<ShareTopic>;
        /// Seedlog's own, for a client that passes records on to workers. From 0 on, no worker has got the records that
        /// the request releases, so their attempts do not count. They come again after so many ms, or a lock duration.
        undelivered_delay_ms: i32 = -1, tag(OWN_TAG);
    }

    /// Some partitions of one topic, in a ShareFetch or a ShareAcknowledge.
    #[non_exhaustive]
    pub struct ShareTopic {
        /// The topic id.
        topic_id: Uuid;
        /// One entry per partition.
        partitions: Vec<SharePartition>;
    }

    /// One partition of a ShareFetch or a ShareAcknowledge.
    #[non_exhaustive]
    pub struct SharePartition {
        /// The partition index.
        index: i32, kafka("partition_index");
        /// The acknowledgements, in ascending order of offset.
        acknowledgements: Vec<AcknowledgementBatch>, kafka("acknowledgement_batches");
        /// Whether the partition is in the request's session. The gateway sets it.
        local is_fetched: bool;
        /// Whether this request has added the partition to its session. The gateway sets it.
        local is_added: bool;
        /// Whether the broker may have missed a change of the ACLs, and so must deliver nothing. The check of rights sets it.
        local has_stale_rights: bool;
    }

    /// The acknowledgements of consecutive offsets.
    #[non_exhaustive]
    pub struct AcknowledgementBatch {
        /// The first offset.
        first_offset: i64;
        /// The last offset.
        last_offset: i64;
        /// One [`AcknowledgeType`] for all offsets, or one for each.
        types: Vec<i8>, kafka("acknowledge_types");
    }
}

/// What a member says about a record that it holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum AcknowledgeType {
    /// The offset has no record.
    Gap = 0,
    /// The member has processed the record.
    Accept = 1,
    /// The record should be delivered again.
    Release = 2,
    /// The record cannot be processed, and must not be delivered again.
    Reject = 3,
    /// The member needs another lock duration.
    Renew = 4,
}

impl AcknowledgeType {
    /// The type with this number on the wire.
    pub fn from_code(code: i8) -> Option<AcknowledgeType> {
        use AcknowledgeType::*;
        let all = [Gap, Accept, Release, Reject, Renew];
        all.get(usize::try_from(code).ok()?).copied()
    }
}

schema! {
    /// The response to ShareFetch.
    #[non_exhaustive]
    pub struct ShareFetchResponse {
        /// The time for which the broker stops reading from this connection because of a quota, in ms.
        throttle_time_ms: i32;
        /// The top-level error, or NONE.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
        /// How long the acquired records are locked, in ms.
        lock_timeout_ms: i32, kafka("acquisition_lock_timeout_ms");
        /// The partitions that have records, an error or acknowledgements, or that are new in the session.
        topics: Vec<ShareTopicFetched>, kafka("responses");
        /// The addresses of the brokers that the partitions' `leader` fields name.
        endpoints: Vec<Endpoint>, kafka("node_endpoints");
    }

    /// The outcomes for one topic of a ShareFetch.
    #[non_exhaustive]
    pub struct ShareTopicFetched {
        /// The topic id.
        topic_id: Uuid;
        /// One entry per partition.
        partitions: Vec<SharePartitionFetched>;
    }

    /// The outcome for one partition of a ShareFetch.
    #[non_exhaustive]
    pub struct SharePartitionFetched {
        /// The partition index.
        index: i32, kafka("partition_index");
        /// The error of the fetch, or NONE.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of that error.
        error_message: Option<String>;
        /// The error of the acknowledgements, or NONE.
        acknowledge_error: ErrorCode, kafka("acknowledge_error_code");
        /// A readable explanation of that error.
        acknowledge_error_message: Option<String>;
        /// The current leader, if the client has used another broker.
        leader: CurrentLeader, kafka("current_leader");
        /// The whole batches that have an acquired offset.
        records: Vec<Bytes>;
        /// The offsets that the member now holds, in ascending order. It must ignore the other records.
        acquired: Vec<AcquiredRecords>, kafka("acquired_records");
    }

    /// Consecutive offsets that a member holds.
    #[derive(Copy)]
    #[non_exhaustive]
    pub struct AcquiredRecords {
        /// The first offset.
        first_offset: i64;
        /// The last offset.
        last_offset: i64;
        /// How often each has been delivered, this time included.
        delivery_count: i16;
        /// For dead letters: whether a member has rejected them. Otherwise they have reached the delivery limit.
        is_rejected: bool, tag(OWN_TAG);
    }

    /// The response to ShareAcknowledge.
    #[non_exhaustive]
    pub struct ShareAcknowledgeResponse {
        unused throttle_time_ms: i32;
        /// The top-level error, or NONE.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
        /// How long the renewed records are locked, in ms.
        lock_timeout_ms: i32, since(2), kafka("acquisition_lock_timeout_ms");
        /// One entry per topic.
        topics: Vec<ShareTopicAcknowledged>, kafka("responses");
        /// The addresses of the brokers that the partitions' `leader` fields name.
        endpoints: Vec<Endpoint>, kafka("node_endpoints");
    }

    /// The outcomes for one topic of a ShareAcknowledge.
    #[non_exhaustive]
    pub struct ShareTopicAcknowledged {
        /// The topic id.
        topic_id: Uuid;
        /// One entry per partition.
        partitions: Vec<SharePartitionAcknowledged>;
    }

    /// The outcome for one partition of a ShareAcknowledge.
    #[non_exhaustive]
    pub struct SharePartitionAcknowledged {
        /// The partition index.
        index: i32, kafka("partition_index");
        /// The error, or NONE. After REQUEST_TIMED_OUT or NOT_LEADER_OR_FOLLOWER the outcome is unknown.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
        /// The current leader, if the client has used another broker.
        leader: CurrentLeader, kafka("current_leader");
    }
}

impl SharePartitionFetched {
    /// The result of a partition that can neither be fetched nor acknowledged.
    pub(crate) fn failed(requested: &SharePartition, error: ErrorCode) -> SharePartitionFetched {
        SharePartitionFetched {
            index: requested.index,
            error,
            acknowledge_error: if requested.acknowledgements.is_empty() {
                ErrorCode::None
            } else {
                error
            },
            ..Default::default()
        }
    }

    /// Returns the size of the records, in bytes.
    pub fn bytes(&self) -> usize {
        self.records.iter().map(Bytes::len).sum()
    }
}

impl SharePartitionAcknowledged {
    pub(crate) fn new(index: i32, error: ErrorCode) -> SharePartitionAcknowledged {
        SharePartitionAcknowledged {
            index,
            error,
            ..Default::default()
        }
    }
}
