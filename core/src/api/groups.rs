//! The admin messages for groups: DescribeGroups, ListGroups and DeleteGroups.

use bytes::Bytes;

use super::metadata::OPERATIONS_OMITTED;
use crate::codec::OWN_TAG;
use crate::error_code::ErrorCode;
use crate::schema;

schema! {
    /// The DescribeGroups request, for groups of the classic protocol.
    pub struct DescribeGroupsRequest {
        /// The ids of the groups to describe.
        groups: Vec<String>;
        /// Whether to return the client's authorized operations on each group.
        operations: bool, since(3), kafka("include_authorized_operations");
        /// Whether a missing group gets GROUP_ID_NOT_FOUND, and not only the state Dead (KIP-1043).
        tells_not_found: bool, implied_since(6);
        /// Whether to explain what the group is waiting for. This is a Seedlog extension.
        why: bool, since(5), tag(OWN_TAG);
    }

    /// The response to DescribeGroups.
    pub struct DescribeGroupsResponse {
        unused throttle_time_ms: i32, since(1);
        /// One entry per distinct group.
        groups: Vec<DescribedGroup>;
    }

    /// A group of the classic protocol.
    pub struct DescribedGroup {
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>, since(6);
        /// The group id.
        group_id: String;
        /// The group state: Empty, PreparingRebalance, CompletingRebalance, Stable or Dead.
        state: String, kafka("group_state");
        /// The protocol type; empty for a group that has only committed offsets.
        protocol_type: String;
        /// The chosen protocol, while the group is stable.
        protocol: String, kafka("protocol_data");
        /// The members.
        members: Vec<DescribedMember>;
        /// See [`super::MetadataResponse::operations`].
        operations: i32 = OPERATIONS_OMITTED, since(3), kafka("authorized_operations");
    }

    /// A member of a classic group.
    pub struct DescribedMember {
        /// The member id.
        member_id: String;
        /// The instance id of a static member.
        group_instance_id: Option<String>, since(4);
        /// See [`super::Client`].
        client_id: String;
        /// See [`super::Client`].
        client_host: String;
        /// The member's metadata for the chosen protocol, while the group is stable.
        metadata: Bytes, kafka("member_metadata");
        /// The member's assignment, while the group is stable.
        assignment: Bytes, kafka("member_assignment");
        /// A readable reason why the group is waiting for this member. This is a Seedlog extension.
        why: String, since(5), tag(OWN_TAG);
    }
}

schema! {
    /// The ListGroups request. A broker lists the groups that it coordinates.
    pub struct ListGroupsRequest {
        /// The states to list, ignoring case; empty for all (KIP-518).
        states: Vec<String>, since(4), kafka("states_filter");
        /// The group types to list, `classic` or `consumer`, ignoring case; empty for all.
        types: Vec<String>, since(5), kafka("types_filter");
    }

    /// The response to ListGroups.
    pub struct ListGroupsResponse {
        unused throttle_time_ms: i32, since(1);
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// The groups; empty on error, because a client would mistake a partial list for the whole.
        groups: Vec<ListedGroup>;
    }

    /// One group in a ListGroups response.
    pub struct ListedGroup {
        /// The group id.
        group_id: String;
        /// The protocol type, such as `consumer` or `connect`.
        protocol_type: String;
        /// The group state.
        state: String, since(4), kafka("group_state");
        /// The group type: `classic` or `consumer`.
        group_type: String, since(5);
    }
}

schema! {
    /// The DeleteGroups request, which deletes empty groups and their offsets.
    pub struct DeleteGroupsRequest {
        /// The ids of the groups to delete.
        groups: Vec<String>, kafka("groups_names");
    }

    /// The response to DeleteGroups.
    pub struct DeleteGroupsResponse {
        unused throttle_time_ms: i32;
        /// One entry per distinct group.
        groups: Vec<GroupDeleted>, kafka("results");
    }

    /// The outcome for one group of DeleteGroups.
    pub struct GroupDeleted {
        /// The group id.
        group_id: String;
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
    }
}
