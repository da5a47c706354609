//! The contract between a shard and the remote store of tiered storage.
//!
//! [`Effects`](super::Effects) and [`Input`](super::Input) are released, and cannot grow. A driver that has a store calls
//! `Shard::attach_store` after the boot, `Shard::take_remote` after each turn, and `Shard::handle_remote` with each
//! result. It tries each operation once, under one deadline. Operations complete in any order.

use std::fmt;
use std::ops::Range;

use bytes::Bytes;

use crate::ids::{PartitionId, Uuid};
use crate::schema;

/// The sizes and intervals of tiered storage on one shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RemoteConfig {
    /// An upload is due at this size, and an object ends with the batch that reaches it.
    pub object_bytes: u64,
    /// The size of an object's chunks.
    pub chunk_bytes: u64,
    /// The number of objects in a page of an index.
    pub page_entries: usize,
    /// The memory for what the shard has read from the store.
    pub cache_bytes: u64,
    /// `remote.upload.interval.ms`: after this time, an upload is due at any size.
    pub upload_interval_ms: u64,
    /// How often a leader lists its keys, to find those that no index needs.
    pub collect_interval_ms: u64,
    /// The longest time for which a Put may still take effect after its deadline.
    pub late_put_ms: u64,
}

impl Default for RemoteConfig {
    fn default() -> RemoteConfig {
        RemoteConfig {
            object_bytes: 32 << 20,
            chunk_bytes: 1 << 20,
            page_entries: 256,
            cache_bytes: 64 << 20,
            upload_interval_ms: 3_600_000,
            collect_interval_ms: 86_400_000,
            late_put_ms: 3_600_000,
        }
    }
}

impl RemoteConfig {
    /// The pause after a sweep that has failed.
    pub(crate) fn sweep_retry_ms(&self) -> u64 {
        self.collect_interval_ms.min(30_000)
    }
}

/// One operation of one shard; unique for the life of the shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RemoteOpId(pub(crate) u64);

/// An operation on the remote store.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum RemoteRequest {
    /// Stores an object, whole or not at all. Once it is done, the object is durable.
    Put {
        /// The key.
        key: String,
        /// The content, in pieces of any size.
        pieces: Vec<Bytes>,
    },
    /// Reads an object.
    Get {
        /// The key.
        key: String,
        /// The wanted bytes; `None` for all.
        range: Option<Range<u64>>,
    },
    /// Lists some keys in ascending order. It shows every Put and Delete that was done before.
    List {
        /// The beginning of the wanted keys, which ends with a slash.
        prefix: String,
        /// Only higher keys are wanted.
        after: Option<String>,
    },
    /// Deletes an object. An absent one is no error.
    Delete {
        /// The key.
        key: String,
    },
}

impl RemoteRequest {
    /// The key, or the prefix of a listing.
    pub fn key(&self) -> &str {
        use RemoteRequest::{Delete, Get, List, Put};
        match self {
            Put { key, .. } | Get { key, .. } | Delete { key } | List { prefix: key, .. } => key,
        }
    }
}

/// The result of an operation that has succeeded.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum RemoteDone {
    /// A Put or a Delete has taken effect.
    Done,
    /// The bytes of a Get.
    Data(Bytes),
    /// The next keys of a listing.
    Keys {
        /// The keys.
        keys: Vec<String>,
        /// Whether no further key follows.
        is_last: bool,
    },
}

/// Why an operation has not succeeded. A text must hold no credential, because it is logged.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum RemoteError {
    /// The store has no object with this key.
    Absent,
    /// The store refuses the operation.
    Denied(String),
    /// The operation may have taken effect, or may still do so.
    Unknown(String),
}

impl fmt::Display for RemoteError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RemoteError::Absent => f.write_str("the store does not have it"),
            RemoteError::Denied(text) => write!(f, "access is denied: {text}"),
            RemoteError::Unknown(text) => f.write_str(text),
        }
    }
}

/// The result of a [`RemoteRequest`].
pub type RemoteResult = Result<RemoteDone, RemoteError>;

/// An event of tiered storage, for the operator's log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum TierEvent {
    /// Work for the store has failed, and is tried again later.
    Failed {
        /// The partition, if the work belongs to one.
        partition: Option<PartitionId>,
        /// The cause, with the key.
        reason: String,
    },
    /// The store was ahead of the metadata, or the topic is restored. The partition has begun a new fork.
    Forked {
        /// The partition.
        partition: PartitionId,
        /// The offsets that the fork borrows from another.
        borrowed: Range<i64>,
    },
    /// A restored partition has found no index of its original, and begins empty.
    NothingToRestore {
        /// The partition.
        partition: PartitionId,
    },
    /// The controller has emptied a deleted archive.
    Emptied {
        /// The archive, as `CLUSTER/ARCHIVE`.
        archive: String,
    },
}

/// What one shard has done with the remote store, and what it has left to do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TierReport {
    /// The bytes of all Puts that it has started.
    pub uploaded_bytes: u64,
    /// The bytes of all its Gets.
    pub downloaded_bytes: u64,
    /// The operations that were denied or have an unknown outcome, and the reads of absent or damaged objects.
    pub failed_operations: u64,
    /// The size of its cache.
    pub cached_bytes: u64,
    /// The size of the archives of the partitions that it leads.
    pub archived_bytes: u64,
    /// About the bytes that it leads, and that are not uploaded yet.
    pub backlog_bytes: u64,
    /// The partitions whose last work for the store has failed.
    pub stalled_partitions: u64,
}

schema! {
    /// A leader's proposal of a new pointer. It repeats that until the metadata shows it.
    pub(crate) struct CommitTier {
        id: PartitionId { topic: Uuid; index: u32; }
        archive: Uuid;
        leader_epoch: i32;
        /// See `Pointer::base`.
        base: String;
        /// The text of the pointer. If it is empty, the archive is emptied and can be forgotten.
        pointer: String;
    }
}
