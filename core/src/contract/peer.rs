//! The messages between brokers. They are datagrams, which may be lost, duplicated, reordered or delayed.
//!
//! They are Seedlog's own, not Kafka's, and use the codec's flexible form. `seedlog_net::peer` frames them.

use bytes::Bytes;

pub use super::proxy::{PROXY_SINCE, Proxied, ProxiedResponse};
pub use super::queues::QueueMessage;
pub use super::transactions::{
    CoordinatorPosition, Enlist, EnlistPartition, Enlisted, Markers, PartitionMarker,
};
use crate::api::Listener;
use crate::codec::{Malformed, Reader, Wire, Writer};
use crate::ids::{NodeId, PartitionId, ShardId, Uuid};
use crate::schema;

/// The [`Address::shard`] of a broker's metadata shard. It does not depend on the broker's number of shards.
pub const QUORUM_SHARD: u16 = u16::MAX;

schema! {
    /// The address of one shard of one broker process.
    #[derive(Copy, PartialOrd, Ord)]
    pub struct Address {
        /// The broker.
        node: NodeId;
        /// The id that the process drew at its start (Kafka's `IncarnationId`); 0 if the sender does not know it.
        incarnation: u64;
        /// A shard with partitions, or [`QUORUM_SHARD`].
        shard: u16;
    }

    /// The state of a node, which it sends to every other node several times a second and on every change. It serves as
    /// Raft's heartbeat, vote request and vote, and as a broker's registration and heartbeat.
    pub struct Status {
        /// A counter that rises with each status that the sending process sends.
        sequence: u64;
        /// The sender's epoch in the quorum.
        epoch: i32;
        /// The leader of that epoch, while the sender hears from it; else -1.
        leader: NodeId = NodeId(-1);
        /// The node that the sender has voted for in that epoch, or -1. A candidate votes for itself.
        voted_for: NodeId = NodeId(-1);
        /// Whether the sender's vote counts if it is in the voter set. A new data directory must be admitted first.
        is_voter: bool;
        /// Whether the sender would vote for the receiver in the next epoch (pre-vote).
        would_vote: bool;
        /// The epoch of the last batch of the sender's metadata log.
        last_epoch: i32;
        /// The end offset of that log.
        end: i64;
        /// The metadata offset that the sender has applied.
        applied: i64;
        /// The registration that the sender requests.
        registration: Registration;
        /// The newest voter set that is durable on the sender.
        voters: VoterSet, tag(0);
        /// The sender's monotonic clock, in ns; 0 from a build of feature level 1.
        sent_at: u64, tag(1);
        /// Between a leader and its follower: the receiver's last `sent_at`, which this status acknowledges; else 0.
        answers: u64, tag(2);
        /// The high watermark of the sender's metadata log.
        committed: i64, tag(3);
        /// The receiver's registration in the sender's metadata, at offset `applied`.
        receiver: Registered, tag(4);
        /// The peer address of the sender's leader, if the receiver knows no leader; else empty.
        leader_address: String, tag(5);
        /// Whether the sender's metadata log is unhealthy. See [`Progress::is_unfit`].
        is_unfit: bool, tag(9);
        /// The last recovery that is durable on the sender.
        recovery: Recovery, tag(10);
        /// The state of the receiver's previous process, as the sender last heard it.
        receiver_before: FormerProcess, tag(11);
    }

    /// A run of `seedlog recover`, which made one node the only voter. All fields are zero if a cluster has had none.
    pub struct Recovery {
        /// The quorum's epochs after the recovery are above this one.
        epoch: i32;
        /// The `epoch` of the recovery before it.
        previous_epoch: i32;
        /// The node that became the only voter.
        survivor: NodeId;
        /// The survivor's data directory.
        directory: Uuid;
        /// The epoch of the last batch of the survivor's metadata log.
        last_epoch: i32;
        /// The end offset of that log.
        end: i64;
        /// The nodes that are given up.
        lost: Vec<NodeId>;
    }

    /// The durable state of a node's previous process, according to the last status of that process.
    #[derive(Copy)]
    pub struct FormerProcess {
        /// The process's data directory; zero if the sender has heard from no previous process.
        directory: Uuid;
        /// The process's epoch in the quorum.
        epoch: i32;
        /// Whether the process had voted in that epoch.
        has_voted: bool;
        /// The metadata offset that the process had applied.
        applied: i64;
    }

    /// The voters of the metadata quorum. Of two sets, the newer has the higher epoch, or else the higher version.
    pub struct VoterSet {
        /// The epoch of the last leader that has adopted this set; 0 for the initial voters before the first leader.
        epoch: i32;
        /// A counter that rises with each change of the set.
        version: i32;
        /// The data directory of the first leader. Wiped nodes can bootstrap a second cluster under the same id.
        founder: Uuid;
        /// Whether a majority of the voters has stored `founder`, so that every later leader has it.
        is_founded: bool;
        /// The voters, in ascending order.
        nodes: Vec<NodeId>;
    }

    /// A node's last registration in the metadata.
    #[derive(Copy)]
    pub struct Registered {
        /// The incarnation of the registered process; 0 if there is none.
        incarnation: u64;
        /// The node's data directory.
        directory: Uuid;
        /// The start counter of that directory.
        starts: i32;
    }

    /// A broker's process, as it describes itself.
    pub struct Registration {
        /// The broker's data directory.
        directory: Uuid;
        /// The start counter of that directory.
        starts: i32;
        /// The registered incarnation that the broker has seen, or 0, so that a late message replaces no newer one.
        replaces: u64;
        /// The number of the broker's shards with partitions.
        shards: u16;
        /// The host that clients connect to.
        host: String;
        /// The port that clients connect to.
        port: u16;
        /// The highest feature level that the broker's build supports.
        level: i16 = 1, tag(0);
        /// The broker's `broker.rack`.
        rack: Option<String>, tag(1);
        /// The address at which the broker listens for peers.
        peer_address: String, tag(2);
        /// Whether the node may hold replicas.
        is_broker: bool = true, tag(3);
        /// Whether the broker asks to be fenced, for example because it is stopping or stalled (Kafka's `WantFence`).
        wants_fence: bool, tag(4);
        /// The advertised listeners; `host` and `port` repeat the first. Empty if there is only the default listener.
        listeners: Vec<Listener>, tag(5);
        /// The value of `starts` when the broker last found that its directory was restored from an older copy; else 0.
        restored_start: i32, tag(6);
    }

    /// Announces that the sender's process is ending.
    pub struct Leaving {
        /// See [`Status::sequence`].
        sequence: u64;
    }

    /// A client's request that a broker forwards to the controller, or the controller's response.
    pub struct Forwarded {
        /// The forwarding broker's id for the request. It rises with each request.
        token: u64;
        /// The quorum's epoch in which the request must be decided.
        epoch: i32;
        /// In a response: the metadata offset up to which the response depends on the log.
        offset: i64;
        /// The API key; -1 in a response if the outcome is unknown.
        key: i16;
        /// The API version of `body`.
        version: i16;
        /// The request or response, in Kafka's encoding.
        body: Bytes;
        /// The principal of a request's client. An older build sends none, and its clients count as anonymous.
        principal: String, tag(0);
        /// That client's address.
        address: String, tag(1);
    }

    /// A leader's request to change ISRs (Kafka's AlterPartition). The leader learns the outcome from the metadata.
    pub struct AlterIsr {
        /// The changes, one per partition.
        changes: Vec<IsrChange>;
    }

    /// A proposal that one replica joins or leaves the ISR.
    #[derive(Copy)]
    pub struct IsrChange {
        /// The partition.
        id: PartitionId { topic: Uuid; index: u32; }
        /// The partition epoch that the proposal is based on.
        partition_epoch: i32;
        /// The replica; -1 if no replica joins or leaves, for example to have the ELR cleared.
        node: NodeId;
        /// The incarnation of the replica's broker that has caught up; 0 if the replica is to leave.
        incarnation: u64;
        /// The member of the ISR that is to lead afterwards; -1 if the controller chooses.
        successor: NodeId = NodeId(-1), tag(0);
    }

    /// A fetch request from a follower's shard to a leader's. It holds only the changes since the session's last one.
    pub struct Pull {
        /// The session's id, which rises with each new session of the sender.
        session: u64;
        /// The request's number in the session, from 0. A gap ends the session.
        sequence: u64;
        /// Whether the leader may send one more response with batches.
        wants_batches: bool;
        /// The positions from which the follower wants its logs continued.
        positions: Vec<LogPosition>;
        /// The logs whose durable state has changed.
        progress: Vec<Progress>;
        /// Whether new high watermarks may wait for the next batches or keepalive. Sent from feature level 4 on.
        may_delay_watermarks: bool, tag(0);
    }

    /// The end of a follower's log.
    #[derive(Copy)]
    pub struct LogPosition {
        /// The partition.
        id: PartitionId { topic: Uuid; index: u32; }
        /// The epoch in which the follower takes the receiver for the leader; -1 if it no longer does.
        leader_epoch: i32;
        /// The offset after the follower's last batch.
        end: i64;
        /// That batch's epoch, by which the leader finds where the logs diverge (KIP-595); -1 if all is committed.
        last_epoch: i32;
    }

    /// The durable state of a follower's log.
    #[derive(Copy)]
    pub struct Progress {
        /// The partition.
        id: PartitionId { topic: Uuid; index: u32; }
        /// The log start offset.
        start: i64;
        /// The offset below which the log is durable.
        end: i64;
        /// Whether the log is damaged or unwritable, or the disk is full. Another replica should then lead.
        is_unfit: bool, tag(0);
        /// The offset up to which the log is compacted.
        cleaned_to: i64, tag(1);
        /// Whether the log has a damaged range. Even a replica that cannot write may then be the better leader.
        is_faulty: bool, tag(2);
    }

    /// A fetch response from a leader's shard to a follower's.
    pub struct Pulled {
        /// The follower's session.
        session: u64;
        /// The response's number in the session, from 0 and without a gap; `u64::MAX` if the session is unknown.
        sequence: u64;
        /// The responses to the follower's positions.
        continuations: Vec<Continuation>;
        /// The watermarks of the partitions in which the follower's log is verified to match the leader's.
        watermarks: Vec<LeaderWatermark>;
    }

    /// The leader's response to one position: the next batches, or where the follower must truncate or restart.
    pub struct Continuation {
        /// The position that this responds to.
        position: LogPosition;
        /// If the logs diverge: the leader's last epoch that is not above the follower's.
        diverging_epoch: i32 = -1;
        /// The end offset of that epoch; -1 if the logs do not diverge.
        diverging_end: i64 = -1;
        /// The leader's log start, if the follower must restart there because no overlap can be verified; else -1.
        restart_at: i64 = -1;
        /// Whole batches, in pieces of any size.
        batches: Vec<Bytes>;
        /// The ages of the old batches among them, in ascending order of offset. Sent from feature level 4 on.
        ages: Vec<AppendAge>, tag(0);
    }

    /// How long ago a leader appended some batches. An age needs no agreement between the brokers' clocks.
    #[derive(Copy)]
    pub struct AppendAge {
        /// The age applies to the batches that begin below this offset.
        end: i64;
        /// The minimum age of those batches, in ms.
        age_ms: i64;
    }

    /// How far a leader has committed, deleted and compacted its log.
    #[derive(Copy)]
    pub struct LeaderWatermark {
        /// The partition.
        id: PartitionId { topic: Uuid; index: u32; }
        /// The leader's epoch.
        leader_epoch: i32;
        /// The leader's log start offset.
        start: i64;
        /// The leader's high watermark.
        offset: i64;
        /// The offset up to which all replicas have compacted.
        cleaned_by_all: i64, tag(0);
    }

    /// A request for a copy of batches, from a replica that cannot read its own.
    #[derive(Copy)]
    pub struct CopyWanted {
        /// The partition.
        id: PartitionId { topic: Uuid; index: u32; }
        /// The first offset to copy.
        offset: i64;
    }

    /// The response to [`CopyWanted`].
    pub struct Copied {
        /// The request.
        asked: CopyWanted;
        /// The sender's log start offset.
        start: i64;
        /// The sender's high watermark.
        high_watermark: i64;
        /// Consecutive batches, in pieces of any size. Empty if the sender lacks the first batch or cannot read it.
        batches: Vec<Bytes>;
    }

    /// A request for high watermarks, or its response. Drivers exchange it to compute the lag of groups, from feature
    /// level 4 on. Shards ignore it.
    pub struct HighWatermarks {
        /// The request's id, which the response repeats.
        token: u64;
        /// The partitions.
        partitions: Vec<HighWatermark>;
    }

    /// The high watermark of one partition.
    #[derive(Copy)]
    pub struct HighWatermark {
        /// The partition.
        id: PartitionId { topic: Uuid; index: u32; }
        /// The high watermark; -1 in a request, and from a shard without a replica.
        offset: i64 = -1;
    }
}

impl VoterSet {
    /// Whether `theirs` belongs to another cluster, and not to a node that merely lags. A node must never follow that
    /// cluster, because its metadata would delete every topic here.
    pub fn is_foreign(&self, theirs: &VoterSet) -> bool {
        self.is_founded
            && theirs.founder != self.founder
            && (theirs.is_founded || theirs.epoch >= self.epoch.max(1))
    }
}

macro_rules! messages {
    ($($name:ident($message:ident) = $kind:literal;)*) => {
        /// The content of a datagram.
        #[derive(Clone, Debug, PartialEq, Eq, Hash)]
        #[allow(clippy::large_enum_variant, reason = "a datagram that waits is in a box, or is bytes")]
        pub enum PeerMessage {
            $(#[doc = concat!("Kind ", $kind, ".")] $name($message),)*
        }

        impl PeerMessage {
            fn write(&self, writer: &mut Writer) {
                match self {$(
                    PeerMessage::$name(message) => {
                        writer.raw(&[$kind]);
                        message.write(writer);
                    }
                )*}
            }

            fn read(reader: &mut Reader) -> Result<PeerMessage, Malformed> {
                match u8::read(reader)? {
                    $($kind => Wire::read(reader).map(PeerMessage::$name),)*
                    _ => Err(Malformed("a message of an unknown kind")),
                }
            }
        }
    };
}

messages! {
    Status(Status) = 1;
    Leaving(Leaving) = 2;
    Request(Forwarded) = 3;
    Response(Forwarded) = 4;
    AlterIsr(AlterIsr) = 5;
    Pull(Pull) = 6;
    Pulled(Pulled) = 7;
    CopyWanted(CopyWanted) = 10;
    Copied(Copied) = 11;
    HighWatermarksWanted(HighWatermarks) = 12;
    HighWatermarks(HighWatermarks) = 13;
    Enlist(Enlist) = 14;
    Enlisted(Enlisted) = 15;
    Markers(Markers) = 16;
    Marked(Markers) = 17;
    Proxied(Proxied) = 18;
    ProxiedResponse(ProxiedResponse) = 19;
    Queues(QueueMessage) = 20;
}

/// One message between two shards. If both belong to one broker, the driver delivers the message itself.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Datagram {
    /// The sender.
    pub from: Address,
    /// The receiver.
    pub to: Address,
    /// The content.
    pub message: PeerMessage,
}

impl Datagram {
    /// Whether the datagram is for a shard with partitions. Such traffic must not delay the quorum's.
    pub fn is_bulk(&self) -> bool {
        self.to.shard != QUORUM_SHARD
    }

    /// Whether the datagram passes between a transaction coordinator and a partition's leader.
    pub fn is_of_transactions(&self) -> bool {
        use PeerMessage::{Enlist, Enlisted, Marked, Markers};
        matches!(
            self.message,
            Enlist(_) | Enlisted(_) | Markers(_) | Marked(_)
        )
    }

    /// Returns the receiving shard, in a broker whose last shard is `quorum`; `None` if the broker has no such shard.
    pub fn receiver(&self, quorum: ShardId) -> Option<ShardId> {
        match self.to.shard {
            QUORUM_SHARD => Some(quorum),
            shard => (shard < quorum.0).then_some(ShardId(shard)),
        }
    }

    /// Encodes the datagram.
    pub fn write(&self, writer: &mut Writer) {
        self.from.write(writer);
        self.to.write(writer);
        self.message.write(writer);
    }

    /// Decodes a datagram.
    ///
    /// # Errors
    /// If the bytes are not a valid datagram.
    pub fn read(reader: &mut Reader) -> Result<Datagram, Malformed> {
        Ok(Datagram {
            from: Address::read(reader)?,
            to: Address::read(reader)?,
            message: PeerMessage::read(reader)?,
        })
    }
}
