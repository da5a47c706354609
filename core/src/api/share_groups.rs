//! The messages about the members of share groups (KIP-932): ShareGroupHeartbeat and ShareGroupDescribe.

use super::consumer::{Assigned, DescribedAssignment};
use super::coordinator::Client;
use super::metadata::OPERATIONS_OMITTED;
use crate::codec::OWN_TAG;
use crate::error_code::ErrorCode;
use crate::schema;

schema! {
    /// The ShareGroupHeartbeat request. A null field is unchanged since the member's previous heartbeat.
    #[non_exhaustive]
    pub struct ShareGroupHeartbeatRequest {
        /// The group id.
        group_id: String;
        /// The member id, which the client generates.
        member_id: String;
        /// The last epoch that the member received, or 0 to join, or [`super::LEAVES`].
        member_epoch: i32;
        /// The member's rack.
        rack_id: Option<String>;
        /// The topics that the member subscribes to.
        topic_names: Option<Vec<String>>, kafka("subscribed_topic_names");
        /// Seedlog's own: the member fetches for clients without a membership, from any partition. It gets no assignment,
        /// is not described, and leaves the group empty.
        is_proxy: bool, tag(OWN_TAG);
        /// The client that sent the request.
        local client: Box<Client>;
    }

    /// The response to ShareGroupHeartbeat.
    #[non_exhaustive]
    pub struct ShareGroupHeartbeatResponse {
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
        /// The partitions that the member should fetch from; null if unchanged.
        assignment: Option<Assigned>;
    }

    /// The ShareGroupDescribe request.
    #[non_exhaustive]
    pub struct ShareGroupDescribeRequest {
        /// The ids of the groups to describe.
        groups: Vec<String>, kafka("group_ids");
        /// Whether to return the client's authorized operations on each group.
        operations: bool, kafka("include_authorized_operations");
    }

    /// The response to ShareGroupDescribe.
    #[non_exhaustive]
    pub struct ShareGroupDescribeResponse {
        unused throttle_time_ms: i32;
        /// One entry per distinct group.
        groups: Vec<DescribedShareGroup>;
    }

    /// A share group.
    #[non_exhaustive]
    pub struct DescribedShareGroup {
        /// The error, or NONE. A group of another type gets GROUP_ID_NOT_FOUND, like a missing one.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
        /// The group id.
        group_id: String;
        /// The group state: Empty or Stable.
        state: String, kafka("group_state");
        /// The group epoch, which increases when members, their subscriptions or their topics change.
        group_epoch: i32;
        /// The group epoch for which the assignment was computed.
        assignment_epoch: i32;
        /// The assignor that computes the assignment.
        assignor_name: String;
        /// The members.
        members: Vec<DescribedShareMember>;
        /// See [`super::MetadataResponse::operations`].
        operations: i32 = OPERATIONS_OMITTED, kafka("authorized_operations");
        /// Seedlog's own: whether the group has Kafka's defaults for its start and its isolation. DescribeConfigs cannot
        /// tell, because only the coordinator knows when the group was created.
        has_kafka_defaults: bool, tag(OWN_TAG);
    }

    /// A member of a share group.
    #[non_exhaustive]
    pub struct DescribedShareMember {
        /// The member id.
        member_id: String;
        /// The member's rack.
        rack_id: Option<String>;
        /// The member epoch.
        member_epoch: i32;
        /// See [`Client`].
        client_id: String;
        /// See [`Client`].
        client_host: String;
        /// The topics that the member subscribes to.
        topic_names: Vec<String>, kafka("subscribed_topic_names");
        /// The partitions that the member should fetch from.
        assignment: DescribedAssignment;
    }
}

impl DescribedShareGroup {
    pub(crate) fn failed(id: &str, error: ErrorCode, why: Option<String>) -> DescribedShareGroup {
        DescribedShareGroup {
            error,
            error_message: why,
            group_id: id.into(),
            ..Default::default()
        }
    }
}
