//! The messages of the classic group protocol: JoinGroup, SyncGroup, Heartbeat and LeaveGroup.

use bytes::Bytes;

use super::coordinator::Client;
use crate::error_code::ErrorCode;
use crate::schema;

schema! {
    /// The JoinGroup request. The coordinator responds when all members have joined.
    pub struct JoinGroupRequest {
        /// The group id.
        group_id: String;
        /// The time without a heartbeat after which the coordinator removes the member, in ms.
        session_timeout_ms: i32;
        /// The time for which a rebalance waits for this member, in ms; negative to use the session timeout.
        rebalance_timeout_ms: i32 = -1, since(1);
        /// The member id; empty on the first join.
        member_id: String;
        /// The instance id of a static member (KIP-345).
        group_instance_id: Option<String>, since(5);
        /// The protocol type, such as `consumer` or `connect`. All members must have the same.
        protocol_type: String;
        /// The protocols that the member supports, in order of preference.
        protocols: Vec<Protocol>;
        unused reason: Option<String>, since(8);
        /// Whether the client joins again after MEMBER_ID_REQUIRED (KIP-394).
        takes_member_id: bool, implied_since(4);
        /// Whether the client can be the leader without computing an assignment (KIP-814).
        may_skip_assignment: bool, implied_since(9);
        /// The client that sent the request.
        local client: Box<Client>;
    }

    /// A protocol that a member offers; for consumers, an assignor.
    pub struct Protocol {
        /// The protocol name.
        name: String;
        /// The member's metadata, which the leader receives if this protocol is chosen.
        metadata: Bytes;
    }

    /// The response to JoinGroup.
    pub struct JoinGroupResponse {
        unused throttle_time_ms: i32, since(2);
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// The generation that has begun.
        generation_id: i32 = -1;
        /// The group's protocol type.
        protocol_type: Option<String>, since(7);
        /// The protocol that was chosen.
        protocol_name: Option<String>, nullable_since(7);
        /// The member id of the leader, which computes the assignment.
        leader: String;
        /// Whether the leader must skip the assignment, because the group already has one.
        skip_assignment: bool, since(9);
        /// The id of the member that receives this response.
        member_id: String;
        /// All members of the group. Only the leader receives them.
        members: Vec<JoinedMember>;
    }

    /// A member, as the leader's JoinGroup response lists it.
    pub struct JoinedMember {
        /// The member id.
        member_id: String;
        /// The instance id of a static member.
        group_instance_id: Option<String>, since(5);
        /// The member's metadata for the chosen protocol.
        metadata: Bytes;
    }
}

schema! {
    /// The SyncGroup request. The coordinator responds when the leader's assignment is durable.
    pub struct SyncGroupRequest {
        /// The group id.
        group_id: String;
        /// The generation from the JoinGroup response.
        generation_id: i32;
        /// The member id from the JoinGroup response.
        member_id: String;
        /// The instance id of a static member.
        group_instance_id: Option<String>, since(3);
        /// The protocol type from the JoinGroup response (KIP-559).
        protocol_type: Option<String>, since(5);
        /// The protocol name from the JoinGroup response.
        protocol_name: Option<String>, since(5);
        /// The assignments of the members. Only the leader sends them.
        assignments: Vec<MemberAssignment>;
    }

    /// The leader's assignment for one member.
    pub struct MemberAssignment {
        /// The member id.
        member_id: String;
        /// The assignment, in the encoding of the group's protocol.
        assignment: Bytes;
    }

    /// The response to SyncGroup.
    pub struct SyncGroupResponse {
        unused throttle_time_ms: i32, since(1);
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// The group's protocol type.
        protocol_type: Option<String>, since(5);
        /// The group's chosen protocol.
        protocol_name: Option<String>, since(5);
        /// The leader's assignment for this member; empty if there is none.
        assignment: Bytes;
    }
}

schema! {
    /// The Heartbeat request, which keeps the session of a classic group's member alive.
    pub struct HeartbeatRequest {
        /// The group id.
        group_id: String;
        /// The member's generation.
        generation_id: i32;
        /// The member id that the coordinator assigned.
        member_id: String;
        /// The instance id of a static member (KIP-345).
        group_instance_id: Option<String>, since(3);
    }

    /// The response to Heartbeat.
    pub struct HeartbeatResponse {
        unused throttle_time_ms: i32, since(1);
        /// The error, or NONE. REBALANCE_IN_PROGRESS makes the member join again.
        error: ErrorCode, kafka("error_code");
    }
}

schema! {
    /// The LeaveGroup request, from a member or from an administrator.
    pub struct LeaveGroupRequest {
        /// The group id.
        group_id: String;
        /// The single member of older versions. `net` converts between this field and `members`.
        member_id: String, until(2);
        /// The members that leave.
        members: Vec<LeavingMember>, since(3);
    }

    /// A member that leaves.
    pub struct LeavingMember {
        /// The member id. It may be empty if there is an instance id.
        member_id: String;
        /// The instance id of a static member.
        group_instance_id: Option<String>;
        unused reason: Option<String>, since(5);
    }

    /// The response to LeaveGroup.
    pub struct LeaveGroupResponse {
        unused throttle_time_ms: i32, since(1);
        /// The error for the group, or NONE. In older versions it also carries the member's error.
        error: ErrorCode, kafka("error_code");
        /// One entry per member.
        members: Vec<MemberLeft>, since(3);
    }

    /// The outcome for one member of LeaveGroup.
    pub struct MemberLeft {
        /// The member id from the request.
        member_id: String;
        /// The instance id from the request.
        group_instance_id: Option<String>;
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
    }
}
