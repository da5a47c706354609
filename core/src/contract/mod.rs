//! The contract between a shard and its driver: the inputs that go in, and the effects that come out.
//!
//! All of them are plain values, with no handle, closure or future, so a driver can store, hash and compare them. See
//! "The core's contract" in `docs/architecture.md`.

mod event;
mod halt;
mod login;
pub mod peer;
mod proxy;
mod queues;
mod remote;
mod report;
mod shard_message;
mod transactions;

#[doc(hidden)]
pub use crate::legacy::contract::*;
pub use event::{Aside, RebalanceCause, ShardEvent};
pub use halt::{DiskAction, HaltCause, LOCAL_STORE, OTHER_VOTERS};
pub use login::{
    Audit, AuditEvent, Denial, LoginCheck, LoginJob, LoginResult, Origin, TokenClaims,
};
pub(crate) use queues::{
    Acknowledgements, DeadLetter, LogBounds, OpenRange, QueueDatagram, QueueDescription,
    QueueFetch, QueueRequest, QueueSave, QueueSaved, QueueValue, Worker,
};
pub use queues::{Discarded, QueueReport};
pub(crate) use remote::CommitTier;
pub use remote::{
    RemoteConfig, RemoteDone, RemoteError, RemoteOpId, RemoteRequest, RemoteResult, TierEvent,
    TierReport,
};
pub use report::{JournalReport, PeerReport, QuorumReport};
pub(crate) use shard_message::{Internal, SessionRequest, ShardParts};
pub use shard_message::{
    InternalRequest, PartitionRequest, PartitionResult, QuotaUse, ShardMessage, ShardRequest,
    ShardResponse,
};
pub use transactions::{TransactionClient, TransactionEvent, TransactionRef};

use crate::api::{Request, Response};
use crate::disk::{DiskOp, DiskResult};
use crate::ids::{ConnId, NodeId, OpId, RequestId, ShardId, WorkId};
use crate::work::{WorkJob, WorkResult};

/// Everything that a driver can pass to a shard. The core matches on it without a wildcard.
#[derive(Clone, Debug, PartialEq, Hash)]
pub enum Input {
    /// A client connected.
    Connect {
        /// The connection.
        conn: ConnId,
    },
    /// Reports the bytes of a connection that have arrived and are not decoded. The driver sends it whenever `bytes` or
    /// `whole` changes. An unchanged report says that the client has sent more, which the driver has left in the socket.
    Receiving {
        /// The connection.
        conn: ConnId,
        /// The undecoded bytes; 0 when none are left.
        bytes: u64,
        /// Whether those bytes start with a complete request, which waits for memory and not for its client.
        whole: bool,
    },
    /// A client's request.
    Client {
        /// The connection.
        conn: ConnId,
        /// The request's position on its connection.
        call: RequestId,
        /// The decoded request.
        request: Request,
        /// The bytes of memory that the request holds: its frame and its decoded form.
        held: u64,
    },
    /// The driver has sent responses. Each counts with its [`Response::held_bytes`] once its last byte has left.
    Sent {
        /// The connection.
        conn: ConnId,
        /// The bytes to release.
        bytes: u64,
    },
    /// The client has closed its side. Its earlier requests still run, but its fetches do not park.
    Leaving {
        /// The connection.
        conn: ConnId,
    },
    /// The connection is closed. Its parked requests are cancelled, and its queued ones dropped. Queued Produce
    /// requests still run, because a producer with acks=0 may close after its last batch.
    Hangup {
        /// The connection.
        conn: ConnId,
    },
    /// A message from another shard of this broker. Messages between two shards are never lost or reordered.
    Neighbour {
        /// The sender.
        from: ShardId,
        /// The message.
        message: ShardMessage,
    },
    /// A disk operation has completed.
    Disk {
        /// The operation.
        op: OpId,
        /// Its result.
        result: DiskResult,
    },
    /// A CPU job is done.
    Work {
        /// The job.
        id: WorkId,
        /// Its result.
        result: WorkResult,
    },
    /// Starts a clean stop: the shard responds to parked requests, flushes, and halts.
    Shutdown,
    /// Starts a controlled shutdown, on the metadata shard of a cluster. The broker keeps serving while its leaderships
    /// move away. [`ShardEvent::HandedOver`] follows, and the driver then sends [`Input::Shutdown`].
    HandOver,
    /// A datagram from another broker. [`peer::Datagram::receiver`] names its shard.
    Peer(Box<peer::Datagram>),
    /// A hint for the metadata shard that this node refuses connections, so its process is probably gone. It saves
    /// waiting for a timeout, and may be wrong, late or missing.
    PeerLost(NodeId),
    /// A client connected to one of the listeners of [`crate::shard::Shard::boot_with_listeners`].
    /// [`Input::Connect`] is the same for the default [`Origin`]: an anonymous client of the first listener.
    ConnectTo {
        /// The connection.
        conn: ConnId,
        /// The connection's listener and client.
        origin: Box<Origin>,
    },
    /// The connection's following requests carry this client id, which quotas can name. It is empty at first.
    ClientId {
        /// The connection.
        conn: ConnId,
        /// At most [`crate::limits::CLIENT_ID_CHARS`] characters.
        id: String,
    },
    /// A job of [`Effects::logins`] is done.
    Login {
        /// The job's connection.
        conn: ConnId,
        /// Its result.
        result: LoginResult,
    },
}

/// The outputs of a shard, which the driver must carry out. There is no order between the lists.
#[derive(Clone, Debug, Default, PartialEq, Hash)]
pub struct Effects {
    /// Disk operations, in issue order.
    pub disk: Vec<DiskOp>,
    /// CPU jobs, which may run in any order.
    pub work: Vec<WorkJob>,
    /// Checks of passwords and tokens, which may run in any order.
    pub logins: Vec<LoginJob>,
    /// Connections that a quota pauses (true) or releases (false), in order. The driver neither reads nor decodes the
    /// requests of a paused connection, so that they wait in the socket. It still sends responses.
    pub pauses: Vec<(ConnId, bool)>,
    /// Responses to clients.
    pub replies: Vec<(ConnId, RequestId, Response)>,
    /// Connections to close. The core has forgotten them, and ignores a later [`Input::Hangup`].
    pub closes: Vec<(ConnId, CloseReason)>,
    /// Messages to other shards of this broker, in order per receiver.
    pub neighbours: Vec<(ShardId, ShardMessage)>,
    /// Datagrams for other brokers. The driver may drop one that it cannot buffer.
    pub peers: Vec<peer::Datagram>,
    /// Events for the operator's log, for metrics and for tests.
    pub notes: Vec<ShardEvent>,
    /// Set when the shard has stopped. One shard's halt ends the broker.
    pub halt: Option<Halt>,
}

impl Effects {
    /// Empties all lists, and keeps their capacity.
    pub fn clear(&mut self) {
        self.disk.clear();
        self.work.clear();
        self.logins.clear();
        self.pauses.clear();
        self.replies.clear();
        self.closes.clear();
        self.neighbours.clear();
        self.peers.clear();
        self.notes.clear();
        self.halt = None;
    }
}

/// Why a connection is closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CloseReason {
    /// A request without a response has failed, such as a Produce with acks=0. Closing is the only way to tell the
    /// client (`KafkaApis.java`). Earlier responses go out first.
    UnansweredFailure,
    /// Nothing was received or sent for `connections.max.idle.ms`.
    Idle,
    /// A request has partly arrived, and the rest does not come.
    StalledRequest,
    /// The client does not read its responses.
    StalledReader,
    /// A login has failed. The response that says so goes out first.
    LoginFailed,
    /// The client has sent another request before its login was complete.
    NotLoggedIn,
    /// The client has not logged in within `connection.authentication.timeout.ms`.
    LoginTimeout,
    /// The driver has too many logins to check.
    LoginsBusy,
    /// The client has sent a request after its session had ended, instead of logging in again.
    SessionExpired,
    /// The connection's user was deleted.
    UserDeleted,
    /// The client's address exceeds its `connection_creation_rate`.
    ConnectionRate,
    /// The connection has sent an EndTxn, but its producer has moved on to a newer connection. The response goes out
    /// first.
    LateEndTxn,
}

impl CloseReason {
    /// Whether the driver must send the waiting responses before it closes.
    pub fn is_graceful(self) -> bool {
        use CloseReason::{LateEndTxn, LoginFailed, SessionExpired, UnansweredFailure};
        matches!(
            self,
            UnansweredFailure | LoginFailed | SessionExpired | LateEndTxn
        )
    }
}

/// Why a shard stopped.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Halt {
    /// The shard has stopped cleanly, after [`Input::Shutdown`].
    Clean,
    /// Resharding is complete. Once every shard has halted this way, the driver boots the configured number of shards.
    Again,
    /// The shard cannot go on. The text is that of a [`HaltCause`], which `Shard::halt_cause` returns.
    Fatal(String),
}

/// Backpressure for the driver: how many more bytes the shard accepts, by kind. While a budget is above 0, the driver
/// may pass one more request of any size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadBudget {
    /// Bytes that the driver may read from sockets. At 0 it reads only enough for a small request per connection.
    pub frame_bytes: u64,
    /// Bytes of Produce requests.
    pub produce_bytes: u64,
    /// Bytes of other requests.
    pub request_bytes: u64,
    /// The same two budgets for requests larger than [`crate::limits::Limits::small_request_bytes`].
    pub large_bytes: [u64; 2],
}

impl ReadBudget {
    /// The budget for a request of this kind and size.
    pub fn of(&self, produce: bool, small: bool) -> u64 {
        match (small, produce) {
            (false, _) => self.large_bytes[usize::from(!produce)],
            (true, true) => self.produce_bytes,
            (true, false) => self.request_bytes,
        }
    }
}
