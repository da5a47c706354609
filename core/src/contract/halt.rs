//! The causes of a fatal halt, so that a driver can classify a halt without matching on its text.
//!
//! [`Halt::Fatal`](super::Halt::Fatal) carries the `Display` text of a [`HaltCause`].

use thiserror::Error;

use crate::disk::{DiskDone, DiskError, Path};
use crate::format::JournalFault;
use crate::ids::{NodeId, PartitionId, ShardId, Uuid};

/// The name of the local store in the data directory. It is outside `journal/`, because the loss of both together
/// would look like a new data directory.
pub const LOCAL_STORE: &str = "local-store";

/// The end of the text of [`HaltCause::OtherVoters`].
pub const OTHER_VOTERS: &str = "is of a cluster with other voters";

/// Why a shard cannot go on.
#[derive(Clone, Debug, PartialEq, Error)]
#[non_exhaustive]
pub enum HaltCause {
    /// A disk operation on a journal, a checkpoint log or the local store failed.
    #[error("{path}: {action}: {error:?}")]
    Disk {
        /// The file or directory, relative to the data directory.
        path: Path,
        /// What the shard was doing.
        action: DiskAction,
        /// What the disk reported.
        error: DiskError,
    },
    /// The driver completed a disk operation with a result of the wrong kind.
    #[error("{journal}: the driver answered {result:?}")]
    UnexpectedDiskResult {
        /// The journal of the shard.
        journal: Path,
        /// The result.
        result: DiskDone,
    },
    /// A journal of this shard is damaged.
    #[error("{path}: {fault}")]
    JournalDamaged {
        /// The journal.
        path: Path,
        /// The first fault that recovery found.
        fault: JournalFault,
    },
    /// An intact file header names another owner or format version, such as that of a newer build.
    #[error("{path}: {fault}")]
    JournalForeign {
        /// The journal.
        path: Path,
        /// The first fault that recovery found.
        fault: JournalFault,
    },
    /// The blocks of a journal are intact, but a frame is unknown to this build or contradicts its log.
    #[error("{path}: {detail}")]
    JournalReplay {
        /// The journal.
        path: Path,
        /// Which block or partition failed, and how.
        detail: String,
    },
    /// A journal that the broker has used before is missing or blank.
    #[error("{path}: it is missing or blank")]
    JournalLost {
        /// The journal.
        path: Path,
    },
    /// A checkpoint file does not have the length and checksum that its journal records.
    #[error("{path}: it is damaged, or does not match {journal}")]
    CheckpointDamaged {
        /// The checkpoint file.
        path: Path,
        /// The journal.
        journal: Path,
    },
    /// A checkpoint file is intact, but this build cannot decode it. A newer build may have written it.
    #[error("{path}: {detail}")]
    CheckpointUnknown {
        /// The checkpoint file.
        path: Path,
        /// What could not be decoded.
        detail: &'static str,
    },
    /// Resharding found different copies of one partition in two journals.
    #[error("{path}: {partition:?} is also in journal/shard-{}.ring, with different content", other.0)]
    ConflictingCopies {
        /// The journal of this shard.
        path: Path,
        /// The partition.
        partition: PartitionId,
        /// The shard with the other copy.
        other: ShardId,
    },
    /// Both copies in the local store are unreadable.
    #[error("{LOCAL_STORE}: neither of its two copies can be read")]
    LocalStoreDamaged,
    /// The local store is missing although a journal holds partitions.
    #[error("{LOCAL_STORE}: it is missing, although journal/ shows that it existed")]
    LocalStoreLost,
    /// The local store has this unknown format version.
    #[error("{LOCAL_STORE}: format version {0} is unknown")]
    LocalStoreVersion(u8),
    /// The local store belongs to the data directory with this id.
    #[error("{LOCAL_STORE}: it belongs to data directory {0:?}")]
    LocalStoreForeign(Uuid),
    /// The metadata log has a later epoch than the last vote in the local store.
    #[error(
        "{LOCAL_STORE}: it is older than journal/metadata.ring (epochs {vote_epoch} and {log_epoch}): restore both \
         from one backup"
    )]
    LocalStoreOutdated {
        /// The epoch of the last vote.
        vote_epoch: i32,
        /// The last epoch of the metadata log.
        log_epoch: i32,
    },
    /// A standalone directory, which older builds wrote without a quorum, was started with other voters than itself.
    #[error(
        "{LOCAL_STORE}: this data directory belongs to a standalone broker: it can only start a new cluster, with no other node in --voters"
    )]
    StandaloneDirectory,
    /// The data directory has other voters than this node, and the config names none.
    #[error("{LOCAL_STORE}: this data directory belongs to a cluster")]
    ClusterDirectory,
    /// The configured voters differ from those that the data directory was bootstrapped with.
    #[error("{LOCAL_STORE}: this data directory {OTHER_VOTERS}")]
    OtherVoters,
    /// The broker was started with another shard count than this stored one, and has an uncommitted tail.
    #[error(
        "{LOCAL_STORE}: the number of shards cannot change while a partition has records that are not known to be \
         committed: start with --shards {0}, stop the broker cleanly while nothing is produced, and try again"
    )]
    ShardCountFixed(u16),
    /// The requested shard count is too small for the existing partitions.
    #[error(
        "{partitions} partitions cannot move to {shards} journals, which have room for {capacity}: start with more \
         shards, or with a larger --journal-max-bytes"
    )]
    TooManyPartitions {
        /// The number of partitions.
        partitions: u64,
        /// The requested shard count.
        shards: u16,
        /// How many partitions that many journals can hold.
        capacity: u64,
    },
    /// The metadata log cannot be read, holds records of a newer build, or is inconsistent. The text says which.
    #[error("{0}")]
    Metadata(String),
    /// This broker bootstrapped its own cluster, and the given node belongs to an older cluster with the same id.
    #[error(
        "this data directory has bootstrapped a cluster of its own, but node {} belongs to an older cluster with the same id: start with an empty data directory, and name that cluster's voters in --voters",
        .0.0
    )]
    RivalCluster(NodeId),
    /// An operator has unregistered this broker.
    #[error("broker {} was unregistered", .0.0)]
    Unregistered(NodeId),
    /// A decommissioning or a recovery has removed this data directory from the cluster.
    #[error(
        "broker {} was decommissioned, and its data directory cannot join again: start it on an empty one to use its id again",
        .0.0
    )]
    Decommissioned(NodeId),
    /// The cluster enforces ACLs, and this node has a peer port without a cluster key.
    #[error(
        "the cluster enforces ACLs, but anybody who reaches this node's peer port could act as a broker: give every node the same --cluster-key-file"
    )]
    NeedsClusterKey,
    /// The given node has recovered the cluster without this one.
    #[error(
        "node {} has recovered the cluster without this data directory: save its records with `seedlog export` if you need them, and start with an empty one",
        .0.0
    )]
    LostInRecovery(NodeId),
    /// The given node has recovered the cluster from metadata that lacks some of this node's.
    #[error(
        "node {} has recovered the cluster from older metadata than this data directory has: save its records with `seedlog export` if you need them, and start with an empty one",
        .0.0
    )]
    AheadOfRecovery(NodeId),
    /// The given node has recovered the cluster, after an earlier recovery that this node has had no part in.
    #[error(
        "node {} has recovered the cluster, and this data directory has missed the recovery before that: save its records with `seedlog export` if you need them, and start with an empty one",
        .0.0
    )]
    MissedRecovery(NodeId),
    /// Another process has registered with this broker's id.
    #[error("another process has registered as broker {}", .0.0)]
    Superseded(NodeId),
    /// A program that drives the storage itself gave this reason.
    #[error("{0}")]
    Other(String),
}

impl HaltCause {
    /// Whether a file that no other broker can repair is damaged, lost or unwritable. The shard then also reports
    /// [`ShardEvent::Unrepairable`](super::Note::Unrepairable). Never true for the intact files of a newer build.
    pub fn is_unrepairable(&self) -> bool {
        matches!(
            self,
            HaltCause::Disk {
                action: DiskAction::Read | DiskAction::Write,
                ..
            } | HaltCause::JournalDamaged { .. }
                | HaltCause::JournalLost { .. }
                | HaltCause::CheckpointDamaged { .. }
                | HaltCause::LocalStoreDamaged
                | HaltCause::LocalStoreLost
                | HaltCause::LocalStoreOutdated { .. }
        )
    }

    /// Whether the disk was full.
    pub fn is_out_of_space(&self) -> bool {
        matches!(
            self,
            HaltCause::Disk {
                error: DiskError::NoSpace,
                ..
            }
        )
    }
}

/// The disk operation behind a [`HaltCause::Disk`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum DiskAction {
    /// Listing the journal directory.
    #[error("cannot be listed")]
    List,
    /// Creating a journal.
    #[error("cannot be made")]
    Create,
    /// Reading a journal or a checkpoint file.
    #[error("cannot be read")]
    Read,
    /// Syncing a recovered journal.
    #[error("cannot be synced")]
    Sync,
    /// Writing a journal block or checkpoint entries.
    #[error("write failed")]
    Write,
    /// Extending a journal file.
    #[error("growing failed")]
    Grow,
    /// Writing a journal's file header.
    #[error("its header cannot be written")]
    WriteHeader,
    /// Removing a journal that resharding has emptied.
    #[error("cannot be removed")]
    Remove,
    /// Writing or syncing the local store.
    #[error("cannot be written")]
    WriteLocalStore,
}
