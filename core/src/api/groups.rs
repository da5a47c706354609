//! FindCoordinator and Heartbeat.

use crate::error_code::ErrorCode;
use crate::schema;

schema! {
    /// FindCoordinator: one or many keys (KIP-699).
    pub struct FindCoordinatorRequest {
        /// The one key of older versions. `net` moves it to `keys`, and back.
        key: String, until(3);
        /// 0 group, 1 transaction. Others, also share groups (2), are answered INVALID_REQUEST.
        key_type: i8, since(1);
        /// Keys asked for.
        keys: Vec<String>, since(4), kafka("coordinator_keys");
    }

    /// Answer to FindCoordinator. Coordinators come with groups; until then every key of a group or a
    /// transaction is answered COORDINATOR_NOT_AVAILABLE.
    pub struct FindCoordinatorResponse {
        unused throttle_time_ms: i32, since(1);
        /// The one outcome of older versions. `net` takes it from `coordinators`, and puts it back.
        single: Coordinator {
            error: ErrorCode, until(3), kafka("error_code");
            error_message: Option<String>, since(1), until(3);
        }
        unused node_id: i32 = -1, until(3);
        unused host: String, until(3);
        unused port: i32 = -1, until(3);
        /// Per key.
        coordinators: Vec<Coordinator>, since(4);
    }

    /// Outcome for one key of FindCoordinator.
    pub struct Coordinator {
        /// The key.
        key: String;
        unused node_id: i32 = -1;
        unused host: String;
        unused port: i32 = -1;
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// What went wrong, for people.
        error_message: Option<String>;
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
