//! The events that a shard reports for the operator's log, for metrics and for tests.

/// An event for logs, metrics and the simulator's coverage counters.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ShardEvent {
    /// Recovery is over; the shard serves.
    Ready,
    /// Another number of shards is wanted than before: partitions move to their new homes.
    Resharding,
    /// A segment was closed and a new one begun.
    SegmentRolled,
    /// A partition's files cannot be written; it is tried again, and told once.
    CannotWrite {
        /// Its folder.
        dir: String,
    },
    /// Files or the folder of a partition that are not needed any more cannot be removed; it is tried
    /// again, and told once.
    CannotRemove {
        /// The folder.
        dir: String,
    },
    /// No committed metadata knows this partition, and none says that its topic was deleted: it is kept
    /// as it is, and not served.
    Quarantined {
        /// Its folder.
        dir: String,
    },
    /// A partition's folder holds files of segments that the journal does not list and has no copy of, as
    /// if it were older than they are: they have other names and are kept. Told once in a life.
    SetAside {
        /// The folder.
        dir: String,
        /// Which, and how many stand there from before.
        aside: Aside,
    },
    /// A partition's tail was carried forward in the journal.
    Carried,
    /// Batches were written through to their segment.
    WrittenThrough {
        /// Of their records, which the journal is spared.
        bytes: u64,
    },
    /// Retention removed segments.
    Retained {
        /// How many.
        segments: u64,
    },
    /// Compaction has replaced some segments by one.
    Compacted,
    /// A compaction has failed, and changed nothing; it is tried again, and told once.
    CannotCompact {
        /// The partition's folder.
        dir: String,
        /// Why, for people.
        why: String,
    },
    /// A partition of `__consumer_offsets` cannot be loaded, and its groups are not served; it is tried again, and told
    /// once.
    CannotLoad {
        /// The file and the reason.
        why: String,
    },
    /// A duplicate batch was recognised and answered with its first offset.
    DuplicateSequence,
    /// Recovery cut a torn tail off the journal.
    TornTail {
        /// Blocks cut.
        blocks: u64,
    },
    /// The last stop was not a clean one, and a topic had opted out of syncing: it may have lost
    /// records that were acknowledged.
    LossyRestart,
    /// A stored range cannot be read and is marked faulty.
    FaultyRange {
        /// File.
        file: String,
    },
    /// The scrubber has verified batches.
    Scrubbed {
        /// Their bytes.
        bytes: u64,
    },
    /// So many logs of a cluster's shard have a faulty range now.
    FaultyLogs(u64),
    /// A faulty segment was replaced, with the help of peers.
    Repaired {
        /// Its former file.
        file: String,
    },
    /// A repair has failed, and changed nothing; it is tried again, and told once.
    CannotRepair {
        /// The partition's folder.
        dir: String,
        /// Why, for people.
        why: String,
    },
    /// There are so many segments that none are begun any more until some are removed: they grow beyond
    /// `segment.bytes` and `segment.ms`, so that the list of them stays within `max.segments`.
    SegmentsGrow,
    /// More idempotent producers than `max.producers` have written here: the oldest are forgotten before they expire.
    /// Told once in a life.
    ProducersForgotten,
    /// This log is from before an unclean election, and is deleted.
    DataLoss {
        /// Its folder.
        dir: String,
        /// Where it ended.
        end: i64,
    },
    /// The disk is full: writes are refused.
    DiskFull,
    /// Space is back: writes are accepted again.
    DiskFullOver,
    /// The metadata quorum has this leader now, as far as this broker knows.
    Controller {
        /// `None` while it hears none.
        leader: Option<crate::ids::NodeId>,
        /// The quorum's epoch.
        epoch: i32,
    },
    /// This node listens for peers there, as far as this one knows.
    PeerAddress {
        /// The node.
        node: crate::ids::NodeId,
        /// `HOST:PORT`.
        address: String,
    },
    /// This node is of a cluster that was founded apart, under the same id. It is not listened to. Told once.
    Foreign(crate::ids::NodeId),
    /// These are the voters of the metadata quorum now.
    Voters(Vec<crate::ids::NodeId>),
    /// The cluster knows a later start of this node than its folder does: it is a new replica, without a vote until it
    /// is admitted again.
    Restored,
    /// This shard, or its disk, stands still, and the broker asks to be fenced; `None` once all go on again.
    Stalled(Option<crate::ids::ShardId>),
    /// After [`super::Input::HandOver`]: it leads nothing any more, or there is nobody to see to that.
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
    /// A follower cannot go on with its leader's log, or a leader cannot read what a follower lacks.
    CannotReplicate {
        /// The partition's folder, and the reason.
        why: String,
    },
    /// The cluster's feature level is too low for named listeners: other brokers know only this broker's first.
    ListenersUnregistered,
    /// The shard halts in this turn because a journal, a checkpoint log or the local store is damaged, missing or
    /// cannot be written. No peer can repair those. A sound file of a newer build or another owner gives no such note.
    Unrepairable,
}

/// Files that stand aside in a folder.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Aside {
    /// The names of those that were set aside now.
    pub now: Vec<String>,
    /// How many there are in all.
    pub files: u64,
    /// Their bytes.
    pub bytes: u64,
}
