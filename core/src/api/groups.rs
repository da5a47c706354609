//! The admin messages for groups: DescribeGroups, ListGroups and DeleteGroups.

use bytes::Bytes;

use super::metadata::OPERATIONS_OMITTED;
use crate::codec::OWN_TAG;
use crate::error_code::ErrorCode;
use crate::schema;

schema! {
    /// DescribeGroups, of the classic protocol.
    pub struct DescribeGroupsRequest {
        /// Groups.
        groups: Vec<String>;
        /// What the client may do with each is asked.
        operations: bool, since(3), kafka("include_authorized_operations");
        /// One that is not there is GROUP_ID_NOT_FOUND, and not only Dead (KIP-1043).
        tells_not_found: bool, implied_since(6);
        /// Seedlog's own: tell what the group waits for.
        why: bool, since(5), tag(OWN_TAG);
    }

    /// Answer to DescribeGroups.
    pub struct DescribeGroupsResponse {
        unused throttle_time_ms: i32, since(1);
        /// Each group once.
        groups: Vec<DescribedGroup>;
    }

    /// A group of the classic protocol.
    pub struct DescribedGroup {
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// What went wrong, for people.
        error_message: Option<String>, since(6);
        /// Id.
        group_id: String;
        /// Empty, PreparingRebalance, CompletingRebalance, Stable or Dead.
        state: String, kafka("group_state");
        /// Empty for one that has only committed offsets.
        protocol_type: String;
        /// The chosen protocol, while it is stable.
        protocol: String, kafka("protocol_data");
        /// Members.
        members: Vec<DescribedMember>;
        /// See [`super::MetadataResponse::operations`].
        operations: i32 = OPERATIONS_OMITTED, since(3), kafka("authorized_operations");
    }

    /// A member of such a group.
    pub struct DescribedMember {
        /// Id.
        member_id: String;
        /// Instance id of a static member.
        group_instance_id: Option<String>, since(4);
        /// See [`super::Client`].
        client_id: String;
        /// See [`super::Client`].
        client_host: String;
        /// What it offered with the chosen protocol, while the group is stable.
        metadata: Bytes, kafka("member_metadata");
        /// What it was given, while the group is stable.
        assignment: Bytes, kafka("member_assignment");
        /// Seedlog's own: what it keeps the group waiting for, for people.
        why: String, since(5), tag(OWN_TAG);
    }
}

schema! {
    /// ListGroups: those that this broker coordinates.
    pub struct ListGroupsRequest {
        /// Only those in one of these states, in any case of letters; empty for all (KIP-518).
        states: Vec<String>, since(4), kafka("states_filter");
        /// The same for `classic` and `consumer`.
        types: Vec<String>, since(5), kafka("types_filter");
    }

    /// Answer to ListGroups.
    pub struct ListGroupsResponse {
        unused throttle_time_ms: i32, since(1);
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// Empty on error: a part of the list would be taken for all of it.
        groups: Vec<ListedGroup>;
    }

    /// A group in a list.
    pub struct ListedGroup {
        /// Id.
        group_id: String;
        /// Such as `consumer` or `connect`.
        protocol_type: String;
        /// Its state.
        state: String, since(4), kafka("group_state");
        /// `classic` or `consumer`.
        group_type: String, since(5);
    }
}

schema! {
    /// DeleteGroups: empty ones, with their offsets.
    pub struct DeleteGroupsRequest {
        /// Groups.
        groups: Vec<String>, kafka("groups_names");
    }

    /// Answer to DeleteGroups.
    pub struct DeleteGroupsResponse {
        unused throttle_time_ms: i32;
        /// Each group once.
        groups: Vec<GroupDeleted>, kafka("results");
    }

    /// Outcome for one group of DeleteGroups.
    pub struct GroupDeleted {
        /// Id.
        group_id: String;
        /// Outcome.
        error: ErrorCode, kafka("error_code");
    }
}
