//! The messages of the classic group protocol: JoinGroup, SyncGroup, Heartbeat and LeaveGroup.

use bytes::Bytes;

use super::coordinator::Client;
use crate::error_code::ErrorCode;
use crate::schema;

schema! {
    /// JoinGroup. It is answered when all members have joined.
    pub struct JoinGroupRequest {
        /// The group.
        group_id: String;
        /// The member is removed after so long without a heartbeat, ms.
        session_timeout_ms: i32;
        /// How long others are to wait for it in a rebalance, ms; negative for its session timeout.
        rebalance_timeout_ms: i32 = -1, since(1);
        /// Empty the first time.
        member_id: String;
        /// What a static member calls itself (KIP-345).
        group_instance_id: Option<String>, since(5);
        /// The same for all members, such as `consumer` or `connect`.
        protocol_type: String;
        /// What it can do, the preferred one first.
        protocols: Vec<Protocol>;
        unused reason: Option<String>, since(8);
        /// The client asks again when it is told MEMBER_ID_REQUIRED (KIP-394).
        takes_member_id: bool, implied_since(4);
        /// The client can lead without assigning (KIP-814).
        may_skip_assignment: bool, implied_since(9);
        /// Who asks.
        local client: Box<Client>;
    }

    /// A protocol that a member offers; for consumers, an assignor.
    pub struct Protocol {
        /// Name.
        name: String;
        /// What the leader is to know of the member if this one is chosen.
        metadata: Bytes;
    }

    /// Answer to JoinGroup.
    pub struct JoinGroupResponse {
        unused throttle_time_ms: i32, since(2);
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// The generation that has begun.
        generation_id: i32 = -1;
        /// The group's.
        protocol_type: Option<String>, since(7);
        /// The protocol that was chosen.
        protocol_name: Option<String>, nullable_since(7);
        /// The member that assigns.
        leader: String;
        /// The leader is to send no assignment: the group has one.
        skip_assignment: bool, since(9);
        /// This member.
        member_id: String;
        /// All members, for the leader alone.
        members: Vec<JoinedMember>;
    }

    /// A member as the leader is told of it.
    pub struct JoinedMember {
        /// Id.
        member_id: String;
        /// Instance id of a static member.
        group_instance_id: Option<String>, since(5);
        /// What it offered with the chosen protocol.
        metadata: Bytes;
    }
}

schema! {
    /// SyncGroup. It is answered when the leader's assignment is durable.
    pub struct SyncGroupRequest {
        /// The group.
        group_id: String;
        /// As JoinGroup told it.
        generation_id: i32;
        /// As JoinGroup told it.
        member_id: String;
        /// Instance id of a static member.
        group_instance_id: Option<String>, since(3);
        /// As JoinGroup told it (KIP-559).
        protocol_type: Option<String>, since(5);
        /// As JoinGroup told it.
        protocol_name: Option<String>, since(5);
        /// From the leader alone.
        assignments: Vec<MemberAssignment>;
    }

    /// What the leader gives to a member.
    pub struct MemberAssignment {
        /// Whom.
        member_id: String;
        /// What.
        assignment: Bytes;
    }

    /// Answer to SyncGroup.
    pub struct SyncGroupResponse {
        unused throttle_time_ms: i32, since(1);
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// The group's.
        protocol_type: Option<String>, since(5);
        /// The group's.
        protocol_name: Option<String>, since(5);
        /// What the leader gave to this member; empty if nothing.
        assignment: Bytes;
    }
}

schema! {
    /// Heartbeat: a member of a classic group is still there.
    pub struct HeartbeatRequest {
        /// Its group.
        group_id: String;
        /// The generation that it takes part in.
        generation_id: i32;
        /// What the coordinator named it.
        member_id: String;
        /// What a static member calls itself (KIP-345).
        group_instance_id: Option<String>, since(3);
    }

    /// Answer to Heartbeat.
    pub struct HeartbeatResponse {
        unused throttle_time_ms: i32, since(1);
        /// Outcome; REBALANCE_IN_PROGRESS has the member join again.
        error: ErrorCode, kafka("error_code");
    }
}

schema! {
    /// LeaveGroup, by a member or by an administrator.
    pub struct LeaveGroupRequest {
        /// The group.
        group_id: String;
        /// The one member of older versions. `net` moves it to `members`, and back.
        member_id: String, until(2);
        /// Who leaves.
        members: Vec<LeavingMember>, since(3);
    }

    /// A member that leaves.
    pub struct LeavingMember {
        /// May be empty beside an instance id.
        member_id: String;
        /// Instance id of a static member.
        group_instance_id: Option<String>;
        unused reason: Option<String>, since(5);
    }

    /// Answer to LeaveGroup.
    pub struct LeaveGroupResponse {
        unused throttle_time_ms: i32, since(1);
        /// Outcome for the group; in older versions for the member too.
        error: ErrorCode, kafka("error_code");
        /// Per member.
        members: Vec<MemberLeft>, since(3);
    }

    /// Outcome for one member of LeaveGroup.
    pub struct MemberLeft {
        /// As it was asked.
        member_id: String;
        /// As it was asked.
        group_instance_id: Option<String>;
        /// Outcome.
        error: ErrorCode, kafka("error_code");
    }
}
