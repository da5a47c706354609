//! The messages between brokers. They are datagrams, which may be lost, duplicated, reordered or delayed.
//!
//! They are Seedlog's own, not Kafka's, and use the codec's flexible form. `seedlog_net::peer` frames them.

use bytes::Bytes;

pub use super::proxy::{Proxied, ProxiedResponse, PROXY_SINCE};
pub use super::transactions::{
    CoordinatorPosition, Enlist, EnlistPartition, Enlisted, Markers, PartitionMarker,
};
use crate::api::Listener;
use crate::codec::{Malformed, Reader, Wire, Writer};
use crate::ids::{NodeId, PartitionId, ShardId, Uuid};
use crate::schema;

/// [`Address::shard`] of a broker's metadata quorum, however many shards it has.
pub const QUORUM_SHARD: u16 = u16::MAX;

schema! {
    /// One shard of one process.
    #[derive(Copy, PartialOrd, Ord)]
    pub struct Address {
        /// The broker.
        node: NodeId;
        /// Drawn at its start (Kafka's `IncarnationId`); 0 if the sender knows none.
        incarnation: u64;
        /// A shard with partitions, or [`QUORUM_SHARD`].
        shard: u16;
    }

    /// Every node tells every other one how it stands, several times a second and whenever that changes. It is Raft's
    /// heartbeat, vote request and vote, and a broker's registration and heartbeat.
    pub struct Status {
        /// One up with each that this process sends.
        sequence: u64;
        /// Its epoch in the quorum.
        epoch: i32;
        /// The leader of that epoch, while it hears one.
        leader: NodeId = NodeId(-1);
        /// Its vote in that epoch. A candidate's is for itself.
        voted_for: NodeId = NodeId(-1);
        /// Its votes count, if it is among the voters: those of a new folder do not before it is admitted.
        is_voter: bool;
        /// It would vote for the receiver in the next epoch (pre-vote).
        would_vote: bool;
        /// Epoch of the last batch of its metadata log.
        last_epoch: i32;
        /// The end of that log.
        end: i64;
        /// Offset of the metadata that it has applied.
        applied: i64;
        /// What it wants to be registered as.
        registration: Registration;
        /// The newest voters that are durable there.
        voters: VoterSet, tag(0);
        /// Its monotonic clock, ns; 0 from a build of level 1.
        sent_at: u64, tag(1);
        /// Between a leader and its follower: the receiver's last `sent_at` that this answers; else 0.
        answers: u64, tag(2);
        /// The high watermark of its metadata log.
        committed: i64, tag(3);
        /// How the receiver is registered at `applied`.
        receiver: Registered, tag(4);
        /// Where its leader listens for peers, for a receiver that hears none.
        leader_address: String, tag(5);
        /// See [`Progress::is_unfit`], of its metadata log.
        is_unfit: bool, tag(9);
        /// The last recovery that is durable there.
        recovery: Recovery, tag(10);
        /// What the sender has heard from the receiver's previous process.
        receiver_before: FormerProcess, tag(11);
    }

    /// `seedlog recover` has made one node the only voter. All fields are zero in a cluster that has had no recovery.
    pub struct Recovery {
        /// The quorum's epochs after the recovery are above this one.
        epoch: i32;
        /// The `epoch` of the recovery before it.
        previous_epoch: i32;
        /// The node that became the only voter.
        survivor: NodeId;
        /// Its data directory.
        directory: Uuid;
        /// The epoch of the last batch of its metadata log.
        last_epoch: i32;
        /// The end of that log.
        end: i64;
        /// The nodes that are given up.
        lost: Vec<NodeId>;
    }

    /// What a process had on its disk, by its last status.
    #[derive(Copy)]
    pub struct FormerProcess {
        /// Its data directory; zero if no such process was heard.
        directory: Uuid;
        /// Its epoch in the quorum.
        epoch: i32;
        /// It had voted in that epoch.
        has_voted: bool;
        /// The metadata offset that it had applied.
        applied: i64;
    }

    /// Who elects and commits. Of two sets the one with the higher epoch, and then version, is the newer.
    pub struct VoterSet {
        /// The epoch of the last leader that has made it its own; 0 for the founders before there was one.
        epoch: i32;
        /// One up with each change.
        version: i32;
        /// The folder of the first leader. Nodes that are wiped can found a second cluster under the same id.
        founder: Uuid;
        /// Most voters have had that, so every later leader has it.
        is_founded: bool;
        /// In rising order.
        nodes: Vec<NodeId>;
    }

    /// The last start of a node that the metadata knows.
    #[derive(Copy)]
    pub struct Registered {
        /// Its process; 0 if there is none.
        incarnation: u64;
        /// Its data folder.
        directory: Uuid;
        /// Its starts on that folder.
        starts: i32;
    }

    /// A broker's process, as it describes itself.
    pub struct Registration {
        /// Its data folder.
        directory: Uuid;
        /// Its starts on that folder.
        starts: i32;
        /// The incarnation that it has found registered, or 0: a late message replaces no newer registration.
        replaces: u64;
        /// Its shards with partitions.
        shards: u16;
        /// Where clients reach it.
        host: String;
        /// And on which port.
        port: u16;
        /// The highest feature level of its build.
        level: i16 = 1, tag(0);
        /// Its `broker.rack`.
        rack: Option<String>, tag(1);
        /// Where it listens for peers.
        peer_address: String, tag(2);
        /// It may hold replicas.
        is_broker: bool = true, tag(3);
        /// It is to be fenced: it stops, or a shard of it stands still (Kafka's `WantFence`).
        wants_fence: bool, tag(4);
        /// Its advertised listeners; `host` and `port` repeat the first. Empty if it has only the default listener.
        listeners: Vec<Listener>, tag(5);
        /// The last of its `starts` at which it has found its directory to be an older copy; else 0.
        restored_start: i32, tag(6);
    }

    /// The sender's process ends.
    pub struct Leaving {
        /// See [`Status::sequence`].
        sequence: u64;
    }

    /// A client's request for the controller, or the answer to one.
    pub struct Forwarded {
        /// The asker's name for it; these rise.
        token: u64;
        /// The quorum's epoch in which it is to be decided.
        epoch: i32;
        /// The answer rests on the metadata up to this offset.
        offset: i64;
        /// The API; -1 in an answer if the outcome is not known.
        key: i16;
        /// The version of `body`.
        version: i16;
        /// Kafka's bytes.
        body: Bytes;
        /// The principal of a request's client. An older build sends none, and its clients count as anonymous.
        principal: String, tag(0);
        /// That client's address.
        address: String, tag(1);
    }

    /// A leader asks the controller for other in-sync replicas (Kafka's AlterPartition). The answer is the metadata.
    pub struct AlterIsr {
        /// Per partition.
        changes: Vec<IsrChange>;
    }

    /// One replica joins or leaves.
    #[derive(Copy)]
    pub struct IsrChange {
        /// The partition.
        id: PartitionId { topic: Uuid; index: u32; }
        /// The state that is to change.
        partition_epoch: i32;
        /// The replica; -1 if only the eligible replicas are to be looked at.
        node: NodeId;
        /// Its process that has caught up; 0 if it is to leave.
        incarnation: u64;
        /// Who of the ISR is to lead afterwards; -1 if the controller chooses.
        successor: NodeId = NodeId(-1), tag(0);
    }

    /// From a follower's shard to a leader's: what has changed since the last one of this session.
    pub struct Pull {
        /// Rises with each session of the sender.
        session: u64;
        /// From 0, without a gap. A gap ends the session.
        sequence: u64;
        /// Batches are wanted, once.
        wants_batches: bool;
        /// Logs that are to go on.
        positions: Vec<LogPosition>;
        /// Logs of which more is durable.
        progress: Vec<Progress>;
        /// New high watermarks may wait for the next batches or keepalive. Sent from feature level 4 on.
        may_delay_watermarks: bool, tag(0);
    }

    /// Where a follower's log ends.
    #[derive(Copy)]
    pub struct LogPosition {
        /// The partition.
        id: PartitionId { topic: Uuid; index: u32; }
        /// The epoch in which it takes the receiver for the leader; -1 if it does not any more.
        leader_epoch: i32;
        /// Offset after its last batch.
        end: i64;
        /// Epoch of that batch, by which the leader finds where the logs diverge (KIP-595); -1 if all is committed.
        last_epoch: i32;
    }

    /// What is durable at a follower.
    #[derive(Copy)]
    pub struct Progress {
        /// The partition.
        id: PartitionId { topic: Uuid; index: u32; }
        /// Its log start.
        start: i64;
        /// Its durable end.
        end: i64;
        /// It has a faulty range or a full disk: another replica had better lead.
        is_unfit: bool, tag(0);
        /// It has compacted up to here.
        cleaned_to: i64, tag(1);
        /// It has a faulty range: even one that cannot write had better lead.
        is_faulty: bool, tag(2);
    }

    /// From a leader's shard to a follower's.
    pub struct Pulled {
        /// The follower's session.
        session: u64;
        /// From 0, without a gap; `u64::MAX` if the session is not known here.
        sequence: u64;
        /// Answers to positions.
        continuations: Vec<Continuation>;
        /// Of logs whose position was found to be in the leader's.
        watermarks: Vec<LeaderWatermark>;
    }

    /// How a follower's log goes on.
    pub struct Continuation {
        /// What this answers.
        position: LogPosition;
        /// The leader's last epoch that is not above the follower's, if the logs diverge.
        diverging_epoch: i32 = -1;
        /// Where that ends; -1 if they do not.
        diverging_end: i64 = -1;
        /// The leader's log start, if the follower has nothing of its log from there on; else -1.
        restart_at: i64 = -1;
        /// Whole batches, in pieces of any size.
        batches: Vec<Bytes>;
        /// When the leader appended those that are old, by rising offsets. Sent from feature level 4 on.
        ages: Vec<AppendAge>, tag(0);
    }

    /// How long ago a leader appended some batches. An age needs no agreement between the brokers' clocks.
    #[derive(Copy)]
    pub struct AppendAge {
        /// The batches that begin below this offset.
        end: i64;
        /// They are at least this old, ms.
        age_ms: i64;
    }

    /// What a leader has committed, and deleted.
    #[derive(Copy)]
    pub struct LeaderWatermark {
        /// The partition.
        id: PartitionId { topic: Uuid; index: u32; }
        /// In this epoch.
        leader_epoch: i32;
        /// Its log start.
        start: i64;
        /// Its high watermark.
        offset: i64;
        /// All replicas have compacted up to here.
        cleaned_by_all: i64, tag(0);
    }

    /// A replica cannot read its own batches, and asks another for them.
    #[derive(Copy)]
    pub struct CopyWanted {
        /// The partition.
        id: PartitionId { topic: Uuid; index: u32; }
        /// From here on.
        offset: i64;
    }

    /// What that one has.
    pub struct Copied {
        /// What this answers.
        asked: CopyWanted;
        /// Its log start.
        start: i64;
        /// Its high watermark.
        high_watermark: i64;
        /// Its next batches, none left out, in pieces of any size. Empty if it lacks the first or cannot read it.
        batches: Vec<Bytes>;
    }

    /// A question for high watermarks, or its answer. A driver asks and answers it, for the lag of groups, from feature
    /// level 4 on. Shards ignore it.
    pub struct HighWatermarks {
        /// The answer repeats it.
        token: u64;
        /// The partitions.
        partitions: Vec<HighWatermark>;
    }

    /// The high watermark of one partition.
    #[derive(Copy)]
    pub struct HighWatermark {
        /// The partition.
        id: PartitionId { topic: Uuid; index: u32; }
        /// -1 in a question, and from a shard without a replica.
        offset: i64 = -1;
    }
}

impl VoterSet {
    /// Who has `theirs` is of another cluster, and no node that lags. Nothing of it may be followed: its metadata would
    /// have every topic deleted.
    pub fn is_foreign(&self, theirs: &VoterSet) -> bool {
        self.is_founded
            && theirs.founder != self.founder
            && (theirs.is_founded || theirs.epoch >= self.epoch.max(1))
    }
}

macro_rules! messages {
    ($($name:ident($message:ident) = $kind:literal;)*) => {
        /// What a datagram says.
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
}

/// One message between two shards. They may be of one broker: the driver then hands it over itself.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Datagram {
    /// The sender.
    pub from: Address,
    /// The receiver.
    pub to: Address,
    /// What it says.
    pub message: PeerMessage,
}

impl Datagram {
    /// It is about the records of topics, and must not hold up those that are not.
    pub fn is_bulk(&self) -> bool {
        self.to.shard != QUORUM_SHARD
    }

    /// It passes between a transaction coordinator and a leader.
    pub fn is_of_transactions(&self) -> bool {
        use PeerMessage::{Enlist, Enlisted, Marked, Markers};
        matches!(
            self.message,
            Enlist(_) | Enlisted(_) | Markers(_) | Marked(_)
        )
    }

    /// The shard that gets it in a broker whose last shard is `quorum`; `None` if it has no such shard.
    pub fn receiver(&self, quorum: ShardId) -> Option<ShardId> {
        match self.to.shard {
            QUORUM_SHARD => Some(quorum),
            shard => (shard < quorum.0).then_some(ShardId(shard)),
        }
    }

    /// Write it.
    pub fn write(&self, writer: &mut Writer) {
        self.from.write(writer);
        self.to.write(writer);
        self.message.write(writer);
    }

    /// Read one.
    ///
    /// # Errors
    /// If these bytes are none.
    pub fn read(reader: &mut Reader) -> Result<Datagram, Malformed> {
        Ok(Datagram {
            from: Address::read(reader)?,
            to: Address::read(reader)?,
            message: PeerMessage::read(reader)?,
        })
    }
}
