//! The contract between a shard and its driver: the inputs that go in, and the effects that come out.
//!
//! All of them are plain values, with no handle, closure or future, so a driver can store, hash and compare them. See
//! "The core's contract" in `docs/architecture.md`.

mod event;
mod halt;
pub mod peer;
mod shard_message;

#[doc(hidden)]
pub use crate::legacy::contract::*;
pub use event::{Aside, ShardEvent};
pub use halt::{DiskAction, HaltCause, LOCAL_STORE, OTHER_VOTERS};
pub use shard_message::{
    PartitionRequest, PartitionResult, ShardMessage, ShardRequest, ShardResponse,
};

use crate::api::{Request, Response};
use crate::disk::{DiskOp, DiskResult};
use crate::ids::{ConnId, NodeId, OpId, RequestId, ShardId, WorkId};
use crate::work::{WorkJob, WorkResult};

/// Everything that can make a shard work. Closed: no wildcard match on it.
#[derive(Clone, Debug, PartialEq, Hash)]
pub enum Input {
    /// A client connected.
    Connect {
        /// The connection.
        conn: ConnId,
    },
    /// So many bytes of this connection have arrived and are not decoded: 0 when none is left. Told
    /// when that or the other changes.
    Receiving {
        /// The connection.
        conn: ConnId,
        /// Bytes.
        bytes: u64,
        /// A whole request stands first among them. It waits for room, not for its client.
        whole: bool,
    },
    /// A client's request.
    Client {
        /// The connection.
        conn: ConnId,
        /// The request's place on its connection.
        call: RequestId,
        /// What it asks.
        request: Request,
        /// Bytes that it takes in memory: its frame and what was made of it.
        held: u64,
    },
    /// The socket took so much of what was answered, counted as [`Response::held_bytes`]: all of an
    /// answer once its last byte is gone.
    Sent {
        /// The connection.
        conn: ConnId,
        /// Bytes.
        bytes: u64,
    },
    /// The client has closed its side: what it sent before is still done, but no Fetch of it parks.
    Leaving {
        /// The connection.
        conn: ConnId,
    },
    /// The connection is gone: its parked calls are cancelled. What it sent before and was not begun
    /// yet is dropped, but for records: a producer that waits for no answer may leave after the last.
    Hangup {
        /// The connection.
        conn: ConnId,
    },
    /// Another shard of this broker speaks: lossless, in order per pair.
    Neighbour {
        /// The sender.
        from: ShardId,
        /// What it says.
        message: ShardMessage,
    },
    /// A disk operation ended.
    Disk {
        /// Which.
        op: OpId,
        /// How.
        result: DiskResult,
    },
    /// A CPU job is done.
    Work {
        /// Which.
        id: WorkId,
        /// What came out.
        result: WorkResult,
    },
    /// The operator asked for a clean stop: flush, answer parked calls, then halt cleanly.
    Shutdown,
    /// For the quorum's shard in a cluster: a controlled shutdown. Other brokers are to lead what this one does, which
    /// goes on answering. [`ShardEvent::HandedOver`] follows, and [`Input::Shutdown`] is to follow that.
    HandOver,
    /// Another broker speaks, or seems to: see [`peer::Datagram::receiver`].
    Peer(Box<peer::Datagram>),
    /// For the quorum's shard: this broker's host refuses connections, so its process is most likely gone. It is only
    /// a hint that saves waiting for its silence: it may be wrong, late, or never come.
    PeerLost(NodeId),
    /// A client connected to one of the listeners of [`crate::shard::Shard::boot_with_listeners`].
    /// [`Input::Connect`] is the same for the first.
    ConnectTo {
        /// The connection.
        conn: ConnId,
        /// The listener's index.
        listener: usize,
    },
}

/// What a turn asks of the driver, one list per lane. There is no order between lanes.
#[derive(Clone, Debug, Default, PartialEq, Hash)]
pub struct Effects {
    /// Disk operations, in issue order.
    pub disk: Vec<DiskOp>,
    /// CPU jobs, to be done in any order.
    pub work: Vec<WorkJob>,
    /// Answers to clients.
    pub replies: Vec<(ConnId, RequestId, Response)>,
    /// Connections to close. The core has forgotten them; their Hangup may still come.
    pub closes: Vec<(ConnId, CloseReason)>,
    /// Messages to other shards of this broker, in order per receiver.
    pub neighbours: Vec<(ShardId, ShardMessage)>,
    /// Datagrams for brokers. A driver that has no room for one drops it.
    pub peers: Vec<peer::Datagram>,
    /// Things worth telling an operator or a test.
    pub notes: Vec<ShardEvent>,
    /// This shard is over; one shard's halt is the broker's.
    pub halt: Option<Halt>,
}

impl Effects {
    /// Forget everything, keeping the room.
    pub fn clear(&mut self) {
        self.disk.clear();
        self.work.clear();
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
    /// A Produce with acks=0 failed: closing is all that tells its client (`KafkaApis.java`). Answers
    /// that were given before go out first.
    UnansweredFailure,
    /// Nothing was heard or sent for `connections.max.idle.ms`.
    Idle,
    /// A request that has begun does not go on.
    StalledRequest,
    /// The client does not take its answers.
    StalledReader,
}

impl CloseReason {
    /// Answers that wait for the socket still go out.
    pub fn is_graceful(self) -> bool {
        self == CloseReason::UnansweredFailure
    }
}

/// Why a shard stopped.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Halt {
    /// A clean stop that was asked for.
    Clean,
    /// The partitions have moved to as many journals as there are to be shards: once every shard has
    /// said so, boot them again, as many as are wanted.
    Again,
    /// The shard cannot go on. The text is that of a [`HaltCause`], which `Shard::halt_cause` returns.
    Fatal(String),
}

/// How much more a shard will take, by what it is of, so that the driver stops reading and decoding in
/// time. What is 0 waits; one piece more is taken while there is any.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadBudget {
    /// Bytes that may arrive: with 0, only enough of a connection for a small request.
    pub frame_bytes: u64,
    /// Bytes of Produce requests.
    pub produce_bytes: u64,
    /// Bytes of other requests.
    pub request_bytes: u64,
    /// The same two for requests that are not small ([`Limits::small_request_bytes`]).
    pub large_bytes: [u64; 2],
}

impl ReadBudget {
    /// Room for such a request: a Produce or another, a small one or not.
    pub fn of(&self, produce: bool, small: bool) -> u64 {
        match (small, produce) {
            (false, _) => self.large_bytes[usize::from(!produce)],
            (true, true) => self.produce_bytes,
            (true, false) => self.request_bytes,
        }
    }
}
