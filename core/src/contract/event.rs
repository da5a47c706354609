//! The events that a shard reports for the operator's log, for metrics and for tests.

/// An event for logs, metrics and the simulator's coverage counters.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ShardEvent {
    /// Recovery is complete, and the shard serves clients.
    Ready,
    /// The number of shards has changed, so partitions are moving between them.
    Resharding,
    /// A log has closed a segment and started a new one.
    SegmentRolled,
    /// A partition's files cannot be written. The shard retries, and reports this once.
    CannotWrite {
        /// The partition's directory.
        dir: String,
    },
    /// Obsolete files, or the directory of a deleted partition, cannot be removed. The shard retries, and reports this
    /// once.
    CannotRemove {
        /// The directory.
        dir: String,
    },
    /// The committed metadata neither lists this replica nor proves its deletion. The shard keeps it and does not
    /// serve it.
    Quarantined {
        /// The partition's directory.
        dir: String,
    },
    /// The shard has renamed and kept orphan segment files whose records it cannot account for. The journal may be
    /// older than they are. Reported once per incarnation.
    SetAside {
        /// The partition's directory.
        dir: String,
        /// The files.
        aside: Aside,
    },
    /// The journal has carried a partition's tail forward.
    Carried,
    /// Batches were written through to their segment.
    WrittenThrough {
        /// The bytes of records that bypassed the journal.
        bytes: u64,
    },
    /// Retention removed segments.
    Retained {
        /// The number of segments.
        segments: u64,
    },
    /// Compaction has replaced some segments with one.
    Compacted,
    /// A compaction has failed without changing anything. The shard retries, and reports this once.
    CannotCompact {
        /// The partition's directory.
        dir: String,
        /// The reason, for the operator.
        why: String,
    },
    /// A partition of `__consumer_offsets` or `__transaction_state` cannot be loaded, so its groups or transactional
    /// ids are not served. The shard retries, and reports this once.
    CannotLoad {
        /// The file and the reason.
        why: String,
    },
    /// The log has recognised a duplicate batch, and responded with the original's offset.
    DuplicateSequence,
    /// Recovery cut a torn tail off the journal.
    TornTail {
        /// The number of blocks that were cut.
        blocks: u64,
    },
    /// An older build has crashed while `flush.messages` let it skip syncs, so it may have lost acknowledged records.
    LossyRestart,
    /// A stored range cannot be read, and is marked as damaged.
    FaultyRange {
        /// The file.
        file: String,
    },
    /// The scrubber has verified batches.
    Scrubbed {
        /// The bytes that were verified.
        bytes: u64,
    },
    /// The number of this shard's logs that have a damaged range.
    FaultyLogs(u64),
    /// A damaged segment was rebuilt from other replicas.
    Repaired {
        /// The segment's former file.
        file: String,
    },
    /// A repair has failed without changing anything. The shard retries, and reports this once.
    CannotRepair {
        /// The partition's directory.
        dir: String,
        /// The reason, for the operator.
        why: String,
    },
    /// The shard has reached `max.segments`. Segments now grow beyond `segment.bytes` and `segment.ms` instead of
    /// rolling.
    SegmentsGrow,
    /// The shard has reached `max.producers`, and forgets the oldest producers before they expire. Reported once per
    /// incarnation.
    ProducersForgotten,
    /// The shard deletes a log that predates an unclean election.
    DataLoss {
        /// The log's directory.
        dir: String,
        /// The log's end offset.
        end: i64,
    },
    /// The disk is full. The shard refuses writes once its journal is full too.
    DiskFull,
    /// The disk has space again, and the shard accepts writes.
    DiskFullOver,
    /// The leader of the metadata quorum has changed, as far as this node knows.
    Controller {
        /// `None` while no leader is known.
        leader: Option<crate::ids::NodeId>,
        /// The quorum's epoch.
        epoch: i32,
    },
    /// This node has learned another node's peer address.
    PeerAddress {
        /// The node.
        node: crate::ids::NodeId,
        /// `HOST:PORT`.
        address: String,
    },
    /// That node belongs to another cluster with the same id, and is ignored. Reported once.
    Foreign(crate::ids::NodeId),
    /// The voters of the metadata quorum have changed to these.
    Voters(Vec<crate::ids::NodeId>),
    /// The data directory was restored from an older copy. The node is now a new replica, and has no vote until it is
    /// admitted again.
    Restored,
    /// This node takes part in a recovery from now on: it is the survivor, or has heard of it.
    Recovery {
        /// The node that became the only voter.
        survivor: crate::ids::NodeId,
        /// The nodes that are given up.
        lost: Vec<crate::ids::NodeId>,
    },
    /// This shard or its disk has stalled, and the broker asks to be fenced. `None` once all shards make progress
    /// again.
    Stalled(Option<crate::ids::ShardId>),
    /// The reply to [`super::Input::HandOver`]: the broker leads nothing, or no controller can move its leaderships.
    HandedOver,
    /// This broker was started with a default for topics that differs from the cluster's value, which stays in force.
    SettingOverridden {
        /// The config's name in the metadata.
        name: &'static str,
        /// The value that the broker was started with.
        wanted: String,
        /// The cluster's value.
        in_force: String,
    },
    /// A follower cannot continue from its leader's log, or a leader cannot read the batches that a follower lacks.
    CannotReplicate {
        /// The partition's directory, and the reason.
        why: String,
    },
    /// The cluster's feature level is too low for named listeners: other brokers know only this broker's first.
    ListenersUnregistered,
    /// The shard halts in this turn because a journal, a checkpoint log or the local store is damaged, missing or
    /// cannot be written. No peer can repair those. An intact file of a newer build or another owner is not reported.
    Unrepairable,
    /// A classic group has begun a rebalance, or a consumer group has raised its epoch.
    Rebalance {
        /// The group's id.
        group: String,
        /// The generation or group epoch that the rebalance leads to.
        epoch: i32,
        /// The reason for the rebalance.
        cause: RebalanceCause,
        /// The id of the member that `cause` refers to, or the first of several. Empty if it refers to none.
        member: String,
    },
    /// A login, a failed login or a missing right.
    Audit(Box<super::login::Audit>),
    /// A transaction has ended, or has met a rare case.
    Transaction(super::transactions::TransactionEvent),
}

/// Why a group rebalances.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum RebalanceCause {
    /// A member has joined.
    Joined,
    /// A member has left.
    Left,
    /// A member has changed its subscription or its assignor. A cooperative one does so after it revokes partitions.
    Resubscribed,
    /// The leader of a classic group has joined again, as it does when a topic has changed.
    LeaderRejoined,
    /// A member has sent no heartbeat for its session timeout.
    SessionTimeout,
    /// A member has not synced, or not revoked its partitions, within its rebalance timeout.
    RebalanceTimeout,
    /// A subscribed topic was created, deleted or given more partitions.
    TopicsChanged,
    /// The coordinator has loaded a classic group that has no valid assignment.
    Loaded,
}

/// The orphan files that are set aside in a directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Aside {
    /// The names of the files that this scan has set aside.
    pub now: Vec<String>,
    /// The number of all such files in the directory.
    pub files: u64,
    /// The total bytes of those files.
    pub bytes: u64,
}
