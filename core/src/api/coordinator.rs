//! The FindCoordinator messages, and the client details that accompany a group request.

use crate::codec::NEVER;
use crate::error_code::ErrorCode;
use crate::ids::NodeId;
use crate::schema;

/// The client that sent a request. `net` fills it in from the request header and the connection.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Client {
    /// The client id from the request header.
    pub id: String,
    /// The client's address, as Kafka prints it: `/127.0.0.1`.
    pub host: String,
}

schema! {
    /// The FindCoordinator request, for one key or several (KIP-699).
    pub struct FindCoordinatorRequest {
        /// The single key of older versions. `net` converts between this field and `keys`.
        key: String, until(3);
        /// The key type: 0 for a group, 1 for a transaction. Any other, even 2 (share group), gets INVALID_REQUEST.
        key_type: i8, since(1);
        /// The group ids or transactional ids to look up.
        keys: Vec<String>, since(4), kafka("coordinator_keys");
    }

    /// The response to FindCoordinator.
    pub struct FindCoordinatorResponse {
        unused throttle_time_ms: i32, since(1);
        /// The single result of older versions. `net` converts between this field and `coordinators`.
        single: Coordinator {
            error: ErrorCode, until(3), kafka("error_code");
            error_message: Option<String>, since(1), until(3);
            node: NodeId, until(3), kafka("node_id");
            host: Option<String>, until(3), nullable_since(NEVER);
            port: i32, until(3);
        }
        /// One entry per key.
        coordinators: Vec<Coordinator>, since(4);
    }

    /// The outcome for one key of FindCoordinator.
    pub struct Coordinator {
        /// The group id or transactional id.
        key: String;
        /// The coordinator's node id; -1 on error.
        node: NodeId, kafka("node_id");
        /// The coordinator's host. See [`super::Endpoint::host`].
        host: Option<String> = Some(String::new()), nullable_since(NEVER);
        /// The coordinator's port; -1 on error.
        port: i32;
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
    }
}
