//! The FindCoordinator messages, and the client details that accompany a group request.

use crate::codec::NEVER;
use crate::error_code::ErrorCode;
use crate::ids::NodeId;
use crate::schema;

/// Who asks. `net` takes it from the request's header and from the connection.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Client {
    /// What it calls itself.
    pub id: String,
    /// Its address, as Kafka prints it: `/127.0.0.1`.
    pub host: String,
}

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

    /// Answer to FindCoordinator.
    pub struct FindCoordinatorResponse {
        unused throttle_time_ms: i32, since(1);
        /// The one outcome of older versions. `net` takes it from `coordinators`, and puts it back.
        single: Coordinator {
            error: ErrorCode, until(3), kafka("error_code");
            error_message: Option<String>, since(1), until(3);
            node: NodeId, until(3), kafka("node_id");
            host: Option<String>, until(3), nullable_since(NEVER);
            port: i32, until(3);
        }
        /// Per key.
        coordinators: Vec<Coordinator>, since(4);
    }

    /// Outcome for one key of FindCoordinator.
    pub struct Coordinator {
        /// The key.
        key: String;
        /// The broker; -1 on error.
        node: NodeId, kafka("node_id");
        /// As [`super::Endpoint::host`].
        host: Option<String> = Some(String::new()), nullable_since(NEVER);
        /// Port; -1 on error.
        port: i32;
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// What went wrong, for people.
        error_message: Option<String>;
    }
}
