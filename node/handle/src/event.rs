//! The messages that other threads send to a shard's thread: disk and CPU completions, messages from other shards and
//! brokers, new connections, and queries from inside the process.

use std::sync::mpsc::Sender;

use bytes::Bytes;
use rustls::Connection;
use seedlog_core::api::{AclOperation, AclResourceType, Request, Response};
use seedlog_core::contract::peer::{Datagram, Proxied};
use seedlog_core::contract::{Input, Origin, RemoteOpId, RemoteResult};
use seedlog_core::ids::NodeId;
use seedlog_core::image::{AuthorizerMode, DeadLetterConfigs};
use seedlog_core::principal::{Identity, Principal};
use seedlog_core::sasl::Mechanism;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use crate::metrics::options::SeriesLimits;
use crate::metrics::report::ShardReport;
use crate::permit::ConnectionPermit;

/// Everything that reaches a shard's thread, except for bytes from its clients.
#[derive(Debug)]
#[allow(
    clippy::large_enum_variant,
    reason = "nearly all events are inputs: a box would cost each of them an allocation"
)]
pub enum Event {
    /// An input for the core.
    Input(Input),
    /// A datagram from another broker. Dropping the permit frees its bytes in the link's receive budget.
    Peer(Box<Datagram>, OwnedSemaphorePermit),
    /// The result of an operation on the remote store.
    Remote(RemoteOpId, RemoteResult),
    /// A client connected.
    Accepted(Box<Accepted>),
    /// A query from the metrics port or the bootstrap.
    Query(Query),
    /// A request of an HTTP client, for this broker or another. The response goes to `Handle::proxied`.
    Proxy(NodeId, Proxied),
    /// The login of an HTTP client.
    HttpLogin(Box<HttpLogin>),
    /// Asks for the authorizer mode, which is `None` while the cluster has neither a mode nor superusers. A shard that
    /// has no metadata yet drops the sender.
    Authorizer(oneshot::Sender<Option<AuthorizerMode>>),
}

impl From<Input> for Event {
    fn from(input: Input) -> Event {
        Event::Input(input)
    }
}

/// A client connection on its way to a shard, whose own runtime will drive it.
#[derive(Debug)]
pub struct Accepted {
    pub stream: std::net::TcpStream,
    /// The state of TLS after the handshake.
    pub tls: Option<Connection>,
    /// The principal of the client's certificate, or the anonymous one.
    pub principal: Principal,
    /// The time from the accept to the end of the TLS handshake.
    pub handshake_ms: u64,
    pub permit: ConnectionPermit,
}

/// Has the core admit an HTTP client as it would a Kafka client.
#[derive(Debug)]
pub struct HttpLogin {
    pub origin: Origin,
    /// The mechanism and its only message, if the listener has SASL.
    pub sasl: Option<(Mechanism, Bytes)>,
    /// Gets the principal and the session's lifetime in ms, which is 0 if it has no end, or the reason for a refusal.
    /// The shard drops it if the core closes the connection without a verdict.
    pub verdict: oneshot::Sender<Result<(Principal, i64), String>>,
}

/// A topic's name and a partition's index.
pub type Partition = (String, i32);

/// A query that another thread of the broker sends to a shard.
#[derive(Debug)]
pub enum Query {
    /// A Kafka request, handled as if a client with every right had sent it.
    Request(Box<Request>, Sender<Response>),
    /// The high watermarks of these partitions, from any broker. The shard drops the sender after the last.
    HighWatermarks(Vec<Partition>, Sender<(Partition, i64)>),
    /// The shard's state and counters. A shard that does not serve drops the sender.
    Report(SeriesLimits, oneshot::Sender<ShardReport>),
    /// Where the dead letters of share groups go. A shard without metadata drops the sender.
    DeadLetterConfigs(oneshot::Sender<DeadLetterConfigs>),
    /// The request that gives the cluster this node's settings, or why the node must not start with them. A shard
    /// without metadata drops the sender.
    SettingsRequest(oneshot::Sender<Result<Option<Request>, String>>),
    /// Whether the client has the right on each resource. A shard without metadata drops the sender.
    Rights(Box<RightsQuery>, oneshot::Sender<Vec<bool>>),
}

/// Asks the core's authorizer on behalf of an API that Kafka's protocol lacks.
#[derive(Debug)]
pub struct RightsQuery {
    pub identity: Identity,
    pub operation: AclOperation,
    pub resource: AclResourceType,
    pub names: Vec<String>,
    /// The name of the API under which the audit log records a denial. `None` only filters a listing.
    pub audited_as: Option<&'static str>,
}
