//! One request of a judged client with its response, and the metadata that the broker had meanwhile.

use seedlog_core::api::{Request, Response};
use seedlog_core::contract::AuditEvent;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::time::Now;

use super::model::{Model, Offsets};
use crate::cluster::history::tenancy::Peer;
use crate::cluster::report::timeline::calls::exchange;

/// The state of the cluster when a client sends a request.
#[derive(Clone, Copy, Debug)]
pub struct Sent {
    /// The time on the broker's clocks.
    pub now: Now,
    pub at_us: u64,
    /// The metadata offset of the connection's shard. `broker_offset` is the lowest among the broker's shards.
    pub offset: i64,
    pub broker_offset: i64,
    /// The high watermark of the metadata log. The controller has reached at least this offset.
    pub committed: i64,
}

/// The turn in which a shard responds.
#[derive(Clone, Debug)]
pub struct Turn {
    /// The time on the broker's clocks.
    pub now: Now,
    /// The shard's metadata offsets from the start of the turn to its end.
    pub offsets: Offsets,
}

pub struct Exchange<'a> {
    pub model: &'a Model,
    pub peer: &'a Peer,
    pub request: &'a Request,
    pub response: &'a Response,
    pub sent: Sent,
    pub turn: &'a Turn,
    /// The connection's audit events since the request was sent.
    pub audits: &'a [AuditEvent],
}

impl Exchange<'_> {
    /// Returns the metadata offsets that the connection's shard had during the request.
    pub fn at_gateway(&self) -> Offsets {
        self.sent.offset..=*self.turn.offsets.end()
    }

    /// Returns the metadata offsets at which a controller can have decided the request.
    pub fn at_controller(&self) -> Offsets {
        self.sent.committed..=self.model.end()
    }

    pub fn errors(&self) -> Vec<ErrorCode> {
        let mut errors = Vec::new();
        self.response.for_each_error(|it| errors.push(it));
        errors
    }

    /// Returns the response's first authorization error.
    pub fn refusal(&self) -> Option<ErrorCode> {
        use ErrorCode::*;
        self.errors().into_iter().find(|it| {
            matches!(
                it,
                TopicAuthorizationFailed
                    | GroupAuthorizationFailed
                    | ClusterAuthorizationFailed
                    | TransactionalIdAuthorizationFailed
            )
        })
    }
}

impl std::fmt::Display for Exchange<'_> {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let user = self.peer.user();
        let address = self.peer.ip();
        let offsets = self.at_gateway();
        let exchange = exchange(self.request, self.response);
        write!(
            out,
            "for {user} at {address}, at the metadata offsets {offsets:?}, {exchange}"
        )
    }
}
