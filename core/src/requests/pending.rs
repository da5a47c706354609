//! The state of a request on the shard that hosts its partitions, and of its parts while they wait.

use bytes::Bytes;

use super::isolation::Isolation;
use crate::api::Request;
use crate::batch::is_mirror_append;
use crate::config::Config;
use crate::contract::{PartitionResult, TransactionRef};
use crate::ids::{Caller, ConnId, PartId, PartitionId};
use crate::log::{AppendError, ValidatedBatch};
use crate::principal::Identity;

/// A request with unanswered parts.
#[derive(Clone, Debug)]
pub struct PendingRequest {
    pub caller: Caller,
    /// The client's connection.
    pub conn: ConnId,
    /// The request produces more than one quantum of the fair queue.
    pub large: bool,
    pub remaining: usize,
    pub parts: Vec<(u32, PartitionResult)>,
    pub isolation: Isolation,
    /// Bytes a fetch may still take.
    pub budget: usize,
    /// A fetch ends with the batch that holds the offset before this one.
    pub until: i64,
    /// A partition has returned records, so the others return only batches that fit.
    pub served: bool,
    /// A waiting fetch is woken once so many bytes are available.
    pub interest: Option<u64>,
    /// No further heavy job starts for the request.
    pub is_shed: bool,
    /// The client no longer waits, so no further lookup starts.
    pub is_cancelled: bool,
    /// Bytes that recompression has added to its batches.
    pub grown: u64,
    /// The transaction that a Produce names.
    pub transaction: Option<TransactionRef>,
}

/// A write that waits for journal space.
#[derive(Clone, Debug)]
pub enum Blocked {
    Batch(Batch),
    DeleteRecords {
        at: PartId,
        id: PartitionId,
        offset: i64,
    },
    /// A request that a sole voter decides for its own client.
    Admin(Caller, Box<Identity>, Request),
}

impl Blocked {
    /// Whether the write deletes data. Such a write may use more of the journal's reserve.
    pub fn frees_space(&self) -> bool {
        let deletes = matches!(self, Blocked::Admin(_, _, Request::DeleteTopics(_)));
        deletes || matches!(self, Blocked::DeleteRecords { .. })
    }
}

/// One batch of a Produce request, before it is appended.
#[derive(Clone, Debug)]
pub struct Batch {
    pub at: PartId,
    pub id: PartitionId,
    pub records: Bytes,
    /// The result of validation; `None` before that.
    pub admitted: Option<Result<ValidatedBatch, AppendError>>,
}

impl Batch {
    /// The bytes for which it needs journal space. A leader takes only so many of a mirror's append.
    pub fn journal_bytes(&self, config: &Config) -> usize {
        match config.batch_bytes_max() as usize {
            most if self.records.len() > most && is_mirror_append(&self.records) => most,
            _ => self.records.len(),
        }
    }
}

#[cfg(test)]
impl Batch {
    /// A batch of this size in request 0.
    pub fn sized(slot: u32, bytes: usize) -> Batch {
        Batch {
            at: PartId { request: 0, slot },
            id: PartitionId {
                topic: crate::ids::Uuid([1; 16]),
                index: 0,
            },
            records: vec![0; bytes].into(),
            admitted: None,
        }
    }
}

/// A request that was routed by newer metadata than this shard has.
#[derive(Clone, Debug)]
pub struct AwaitsMetadata {
    pub caller: Caller,
    pub conn: ConnId,
    pub metadata: i64,
    pub request: crate::contract::ShardRequest,
}
