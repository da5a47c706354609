//! The messages of the consumer group protocol (KIP-848): ConsumerGroupHeartbeat and ConsumerGroupDescribe.

use super::coordinator::Client;
use super::metadata::OPERATIONS_OMITTED;
use crate::codec::OWN_TAG;
use crate::error_code::ErrorCode;
use crate::ids::Uuid;
use crate::principal::Identity;
use crate::schema;

/// The member epoch with which a member leaves its group.
pub const LEAVES: i32 = -1;
/// The member epoch with which a static member leaves temporarily.
pub const LEAVES_FOR_NOW: i32 = -2;

schema! {
    /// The ConsumerGroupHeartbeat request. A null field is unchanged since the member's previous heartbeat.
    pub struct ConsumerGroupHeartbeatRequest {
        /// The group id.
        group_id: String;
        /// The member id. The client generates it (KIP-1082); in version 0 the coordinator may.
        member_id: String;
        /// The last epoch that the member received, or 0 to join, or [`LEAVES`] or [`LEAVES_FOR_NOW`].
        member_epoch: i32;
        /// The instance id of a static member.
        instance_id: Option<String>;
        /// The member's rack.
        rack_id: Option<String>;
        /// The time that the member may take to revoke partitions, in ms; -1 if unchanged.
        rebalance_timeout_ms: i32 = -1;
        /// The topics that the member subscribes to by name.
        topic_names: Option<Vec<String>>, kafka("subscribed_topic_names");
        /// A regular expression that subscribes to every topic whose whole name matches; empty for none.
        topic_regex: Option<String>, since(1), kafka("subscribed_topic_regex");
        /// The member's preferred assignor: `uniform` or `range`.
        server_assignor: Option<String>;
        /// The partitions that the member owns.
        owned: Option<Vec<PartitionsById>>, kafka("topic_partitions");
        /// Whether the client must generate its member id, which then may not be empty.
        names_itself: bool, implied_since(1);
        /// The client that sent the request.
        local client: Box<Client>;
        /// The identity whose ACLs limit the topics that the regular expression matches. The gateway sets it.
        local identity: Identity;
    }

    /// Some partitions of a topic.
    pub struct PartitionsById {
        /// The topic.
        topic_id: Uuid;
        /// The partition indexes.
        partitions: Vec<i32>;
    }

    /// The response to ConsumerGroupHeartbeat.
    pub struct ConsumerGroupHeartbeatResponse {
        unused throttle_time_ms: i32;
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
        /// The member id.
        member_id: Option<String>;
        /// The member epoch.
        member_epoch: i32;
        /// The time until the next heartbeat is due, in ms.
        heartbeat_interval_ms: i32;
        /// The partitions that the member may own; null if unchanged.
        assignment: Option<Assigned>;
    }

    /// The partitions assigned to a member.
    pub struct Assigned {
        /// The partitions, by topic.
        topics: Vec<PartitionsById>, kafka("topic_partitions");
    }
}

schema! {
    /// The ConsumerGroupDescribe request.
    pub struct ConsumerGroupDescribeRequest {
        /// The ids of the groups to describe.
        groups: Vec<String>, kafka("group_ids");
        /// Whether to return the client's authorized operations on each group.
        operations: bool, kafka("include_authorized_operations");
        /// Whether to explain what the group is waiting for. This is a Seedlog extension.
        why: bool, tag(OWN_TAG);
    }

    /// The response to ConsumerGroupDescribe.
    pub struct ConsumerGroupDescribeResponse {
        unused throttle_time_ms: i32;
        /// One entry per distinct group.
        groups: Vec<DescribedConsumerGroup>;
    }

    /// A group of the consumer protocol.
    pub struct DescribedConsumerGroup {
        /// The error, or NONE. A classic group gets GROUP_ID_NOT_FOUND, like a missing one.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
        /// The group id.
        group_id: String;
        /// The group state: Empty, Assigning, Reconciling or Stable.
        state: String, kafka("group_state");
        /// The group epoch, which increases when members, their subscriptions or their topics change.
        group_epoch: i32;
        /// The group epoch for which the target assignment was computed.
        assignment_epoch: i32;
        /// The assignor that computes the target assignment.
        assignor_name: String;
        /// The members.
        members: Vec<DescribedConsumer>;
        /// See [`super::MetadataResponse::operations`].
        operations: i32 = OPERATIONS_OMITTED, kafka("authorized_operations");
    }

    /// A member of a consumer-protocol group.
    pub struct DescribedConsumer {
        /// The member id.
        member_id: String;
        /// The instance id of a static member.
        instance_id: Option<String>;
        /// The member's rack.
        rack_id: Option<String>;
        /// The member epoch.
        member_epoch: i32;
        /// See [`Client`].
        client_id: String;
        /// See [`Client`].
        client_host: String;
        /// The topics that the member subscribes to by name.
        topic_names: Vec<String>, kafka("subscribed_topic_names");
        /// The regular expression that the member subscribes with.
        topic_regex: Option<String>, kafka("subscribed_topic_regex");
        /// The partitions that the member may own now.
        assignment: DescribedAssignment;
        /// The partitions that the member will own after reconciliation.
        target_assignment: DescribedAssignment;
        /// The member's protocol: 0 for classic, 1 for consumer (KIP-1099).
        member_type: i8 = -1, since(1);
        /// A readable reason why the group is waiting for this member. This is a Seedlog extension.
        why: String, tag(OWN_TAG);
    }

    /// An assignment that includes topic names, for display.
    pub struct DescribedAssignment {
        /// The partitions, by topic.
        topics: Vec<DescribedPartitions>, kafka("topic_partitions");
    }

    /// Some partitions of a topic, with its name.
    pub struct DescribedPartitions {
        /// The topic id.
        topic_id: Uuid;
        /// The topic name.
        topic_name: String;
        /// The partition indexes.
        partitions: Vec<i32>;
    }
}
