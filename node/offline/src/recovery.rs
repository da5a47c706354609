//! Reads what a stopped node could save of its cluster, and makes it the only voter, for `seedlog recover`.
//!
//! Only the local store is written here. The node's next start changes the metadata, by the core's rules.

use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use seedlog_core::ids::{NodeId, PartitionId};
use seedlog_core::image::Image;
use seedlog_core::shard::{LOCAL_STORE, RecoveryRefusal, Shard, Takeover};
use seedlog_disk::data_dir::{DataDir, Format};

use super::check::offline_broker::OfflineBroker;
use super::check::{CheckError, Fault, metadata};

/// The node cannot become the only voter.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    #[error(transparent)]
    Check(#[from] CheckError),
    #[error(transparent)]
    Refused(#[from] RecoveryRefusal),
    #[error(
        "{0}: the data directory has an old format, which no cluster has; start the broker on it"
    )]
    OldFormat(PathBuf),
    #[error(
        "this node's copy of the metadata is {0}: recover another node, or save the records with `seedlog export`"
    )]
    Metadata(String),
    #[error("--lost {0}: that is this node, one that is kept, or no node of the cluster")]
    NotLost(i32),
    #[error("{path}: {source}")]
    Store { path: PathBuf, source: io::Error },
}

/// What the node has of one partition.
#[derive(Clone, Copy)]
pub struct Held {
    pub start: i64,
    pub end: i64,
    /// The log has a range that is known to be unreadable.
    pub is_damaged: bool,
}

/// A stopped node. Its data directory stays locked, so that no broker starts meanwhile.
pub struct Survivor {
    pub node: NodeId,
    /// The metadata at the end of its log. A recovery commits all of it.
    pub image: Image,
    pub replicas: BTreeMap<PartitionId, Held>,
    pub takeover: Takeover,
    data_dir: DataDir,
}

impl Survivor {
    /// Reads the directory without changing it. The voters in `keep` stay in the cluster, as observers, and the observers
    /// in `lost` do not.
    pub fn open(data: &Path, keep: &[NodeId], lost: &[NodeId]) -> Result<Survivor, RecoveryError> {
        let (data_dir, _) = DataDir::open_read_only(data).map_err(CheckError::from)?;
        if data_dir.format != Format::Current {
            return Err(RecoveryError::OldFormat(data_dir.path));
        }
        let mut broker = OfflineBroker::start(&data_dir)?;
        let Some(replica) = broker.shards.iter().find_map(Shard::metadata_replica) else {
            return Err(RecoveryError::Metadata("missing".into()));
        };
        let (log, path) = (replica.log(), data_dir.path.join(LOCAL_STORE));
        let store = std::fs::read(&path).map_err(|source| RecoveryError::Store { path, source })?;
        let (stamp, end) = (&data_dir.stamp, (log.last_epoch(), log.end()));
        let takeover = Takeover::new(store.into(), stamp.node, stamp.directory, end, keep, lost)?;
        let (image, faults) = metadata::replay(log, &mut broker.disk);
        if let Some(Fault { from, reason, .. }) = faults.first() {
            let why = format!("unreadable from offset {from} on ({reason})");
            return Err(RecoveryError::Metadata(why));
        }
        // Without the last record of its snapshot, the missing topics would seem deleted.
        if image.controller().is_none() {
            return Err(RecoveryError::Metadata("incomplete".into()));
        }
        let is_other = |it: &NodeId| {
            *it != stamp.node && !keep.contains(it) && image.members().contains_key(it)
        };
        if let Some(node) = lost.iter().find(|it| !is_other(it)) {
            return Err(RecoveryError::NotLost(node.0));
        }
        let replicas = broker.shards.iter().flat_map(Shard::replicas).map(|it| {
            let held = Held {
                start: it.log().start(),
                end: it.log().end(),
                is_damaged: !it.log().faulty().is_empty(),
            };
            (it.log().id(), held)
        });
        Ok(Survivor {
            node: stamp.node,
            image,
            replicas: replicas.collect(),
            takeover,
            data_dir,
        })
    }

    /// Makes the node the only voter. After a crash it is that, or is as before.
    pub fn take_over(&self) -> Result<(), RecoveryError> {
        let path = self.data_dir.path.join(LOCAL_STORE);
        // In place, so that the file keeps its owner.
        let write = || {
            let file = OpenOptions::new().write(true).open(&path)?;
            self.takeover.writes.iter().try_for_each(|(offset, page)| {
                file.write_all_at(page, *offset)?;
                file.sync_data()
            })
        };
        write().map_err(|source| RecoveryError::Store { path, source })
    }
}
