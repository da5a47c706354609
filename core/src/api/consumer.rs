//! The messages of the consumer group protocol (KIP-848): ConsumerGroupHeartbeat and ConsumerGroupDescribe.

use super::coordinator::Client;
use super::metadata::OPERATIONS_OMITTED;
use crate::codec::OWN_TAG;
use crate::error_code::ErrorCode;
use crate::ids::Uuid;
use crate::principal::Identity;
use crate::schema;

/// The member epoch of one who leaves.
pub const LEAVES: i32 = -1;
/// The member epoch of a static member that leaves and will be back.
pub const LEAVES_FOR_NOW: i32 = -2;

schema! {
    /// ConsumerGroupHeartbeat. What is null is as the last one said.
    pub struct ConsumerGroupHeartbeatRequest {
        /// The group.
        group_id: String;
        /// Made by the member (KIP-1082), or at version 0 by the coordinator.
        member_id: String;
        /// 0 to join, [`LEAVES`], [`LEAVES_FOR_NOW`], or the last that it was told.
        member_epoch: i32;
        /// What a static member calls itself.
        instance_id: Option<String>;
        /// Where it runs.
        rack_id: Option<String>;
        /// How long it may take to give partitions up, ms; -1 as before.
        rebalance_timeout_ms: i32 = -1;
        /// The topics that it reads.
        topic_names: Option<Vec<String>>, kafka("subscribed_topic_names");
        /// It reads also those whose whole name matches this; empty for none.
        topic_regex: Option<String>, since(1), kafka("subscribed_topic_regex");
        /// The assignor that it prefers: `uniform` or `range`.
        server_assignor: Option<String>;
        /// The partitions that it has.
        owned: Option<Vec<PartitionsById>>, kafka("topic_partitions");
        /// The member id is never empty.
        names_itself: bool, implied_since(1);
        /// Who asks.
        local client: Box<Client>;
        /// Whose rights decide which topics a regular expression matches. The gateway sets it.
        local identity: Identity;
    }

    /// Some partitions of a topic.
    pub struct PartitionsById {
        /// The topic.
        topic_id: Uuid;
        /// Indexes.
        partitions: Vec<i32>;
    }

    /// Answer to ConsumerGroupHeartbeat.
    pub struct ConsumerGroupHeartbeatResponse {
        unused throttle_time_ms: i32;
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// What went wrong, for people.
        error_message: Option<String>;
        /// The member.
        member_id: Option<String>;
        /// Its epoch.
        member_epoch: i32;
        /// When the next heartbeat is due, ms.
        heartbeat_interval_ms: i32;
        /// The partitions that it may have; null if they are as before.
        assignment: Option<Assigned>;
    }

    /// The partitions of a member.
    pub struct Assigned {
        /// By topic.
        topics: Vec<PartitionsById>, kafka("topic_partitions");
    }
}

schema! {
    /// ConsumerGroupDescribe.
    pub struct ConsumerGroupDescribeRequest {
        /// Groups.
        groups: Vec<String>, kafka("group_ids");
        /// What the client may do with each is asked.
        operations: bool, kafka("include_authorized_operations");
        /// Seedlog's own: tell what the group waits for.
        why: bool, tag(OWN_TAG);
    }

    /// Answer to ConsumerGroupDescribe.
    pub struct ConsumerGroupDescribeResponse {
        unused throttle_time_ms: i32;
        /// Each group once.
        groups: Vec<DescribedConsumerGroup>;
    }

    /// A group of the consumer protocol.
    pub struct DescribedConsumerGroup {
        /// Outcome; GROUP_ID_NOT_FOUND for a classic group too.
        error: ErrorCode, kafka("error_code");
        /// What went wrong, for people.
        error_message: Option<String>;
        /// Id.
        group_id: String;
        /// Empty, Assigning, Reconciling or Stable.
        state: String, kafka("group_state");
        /// Rises when members, their subscriptions or their topics change.
        group_epoch: i32;
        /// The group epoch for which the target assignment was made.
        assignment_epoch: i32;
        /// Who makes it.
        assignor_name: String;
        /// Members.
        members: Vec<DescribedConsumer>;
        /// See [`super::MetadataResponse::operations`].
        operations: i32 = OPERATIONS_OMITTED, kafka("authorized_operations");
    }

    /// A member of such a group.
    pub struct DescribedConsumer {
        /// Id.
        member_id: String;
        /// Instance id of a static member.
        instance_id: Option<String>;
        /// Where it runs.
        rack_id: Option<String>;
        /// Its epoch.
        member_epoch: i32;
        /// See [`Client`].
        client_id: String;
        /// See [`Client`].
        client_host: String;
        /// The topics that it names.
        topic_names: Vec<String>, kafka("subscribed_topic_names");
        /// Its regular expression.
        topic_regex: Option<String>, kafka("subscribed_topic_regex");
        /// What it may have now.
        assignment: DescribedAssignment;
        /// What it is to have.
        target_assignment: DescribedAssignment;
        /// 0 if it speaks the classic protocol, else 1 (KIP-1099).
        member_type: i8 = -1, since(1);
        /// Seedlog's own: what it keeps the group waiting for, for people.
        why: String, tag(OWN_TAG);
    }

    /// Partitions, for people.
    pub struct DescribedAssignment {
        /// By topic.
        topics: Vec<DescribedPartitions>, kafka("topic_partitions");
    }

    /// Some partitions of a topic, with its name.
    pub struct DescribedPartitions {
        /// Id.
        topic_id: Uuid;
        /// Name.
        topic_name: String;
        /// Indexes.
        partitions: Vec<i32>;
    }
}
