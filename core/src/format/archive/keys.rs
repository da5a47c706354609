//! The keys of the remote store: `CLUSTER/index/ARCHIVE/PARTITION/FORK/NAME`, and the same with `data`.

use std::fmt;

use crate::ids::Uuid;
use crate::image::{ArchiveName, Fork};

/// The two folders of a cluster's archives. A listing of the indexes thus skips the many objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Folder {
    /// Indexes.
    Index,
    /// Objects with records, and the pages of indexes.
    Data,
}

impl Folder {
    /// The beginning of a cluster's keys in this folder. `cluster` is its id in base64.
    pub fn of_cluster(self, cluster: &str) -> String {
        match self {
            Folder::Index => format!("{cluster}/index/"),
            Folder::Data => format!("{cluster}/data/"),
        }
    }

    /// The beginning of an archive's keys in this folder.
    pub fn of_archive(self, archive: &ArchiveName) -> String {
        let (cluster, id) = archive.parts();
        format!("{}{id}/", self.of_cluster(cluster))
    }

    pub(crate) fn of_partition(self, archive: &ArchiveName, partition: u32) -> String {
        format!("{}{partition}/", self.of_archive(archive))
    }

    pub(crate) fn of_fork(self, archive: &ArchiveName, partition: u32, fork: Fork) -> String {
        format!("{}{fork}/", self.of_partition(archive, partition))
    }
}

/// The last part of a key. Of a fork's indexes, the one with the highest name is the committed one or its successor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Name {
    /// The number of the index, or of the first index that may list this object.
    pub number: u64,
    /// The epoch of the leader that has written it.
    pub leader_epoch: i32,
    /// The number of the attempt in 16 bits, and then random ones, so that no key is put twice.
    pub draw: u64,
}

/// The key of an index, a page or an object.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Key {
    /// The archive.
    pub archive: ArchiveName,
    /// The folder.
    pub folder: Folder,
    /// The index of the partition.
    pub partition: u32,
    /// The fork.
    pub fork: Fork,
    /// The name within the fork.
    pub name: Name,
}

impl Key {
    /// Parses a key. Returns `None` for any that Seedlog does not write.
    pub fn parse(text: &str) -> Option<Key> {
        let [cluster, folder, archive, partition, fork, name] = Vec::from_iter(text.split('/'))[..]
        else {
            return None;
        };
        let [number, leader_epoch, draw] = Vec::from_iter(name.split('-'))[..] else {
            return None;
        };
        let key = Key {
            archive: ArchiveName::parse(&format!("{cluster}/{archive}"))?,
            folder: match folder {
                "index" => Folder::Index,
                _ => Folder::Data,
            },
            partition: partition.parse().ok()?,
            fork: Fork::parse(fork)?,
            name: Name {
                number: number.parse().ok()?,
                leader_epoch: leader_epoch.parse().ok()?,
                draw: u64::from_str_radix(draw, 16).ok()?,
            },
        };
        (key.to_string() == text).then_some(key)
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Name {
            number,
            leader_epoch,
            draw,
        } = self.name;
        let prefix = self
            .folder
            .of_fork(&self.archive, self.partition, self.fork);
        write!(f, "{prefix}{number:012}-{leader_epoch:010}-{draw:016x}")
    }
}

/// The key that a node puts at each start. It shows the other nodes that they all use one store.
pub fn node_key(cluster: Uuid, directory: Uuid) -> String {
    nodes_prefix(&cluster.to_base64()) + &directory.to_base64()
}

/// The beginning of each [`node_key`] of a cluster. `cluster` is its id in base64.
pub fn nodes_prefix(cluster: &str) -> String {
    format!("{cluster}/nodes/")
}
