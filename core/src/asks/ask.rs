//! An ask while it is worked on, and what of it waits.

use bytes::Bytes;

use crate::api::Request;
use crate::contract::{PartitionRequest, PartitionResult};
use crate::ids::{ConnId, PartitionId, ShardId};
use crate::log::{Admitted, AppendError};

/// A call of a shard: whose it is, and its token there.
pub type CallOf = (ShardId, u64);

/// An ask being worked on.
#[derive(Clone, Debug)]
pub struct AskRow {
    pub call: CallOf,
    /// The client's connection.
    pub conn: ConnId,
    /// It asks for more than a turn's worth to be written.
    pub large: bool,
    pub remaining: usize,
    pub parts: Vec<(u32, PartitionResult)>,
    /// Bytes a fetch may still take.
    pub budget: usize,
    /// A partition gives records already: the others give none that do not fit.
    pub served: bool,
    /// Bytes that are enough for a fetch that waits to be looked at again.
    pub interest: Option<u64>,
    /// No heavy job begins for it any more.
    pub hurried: bool,
    /// Nobody waits for it: nothing is looked up for it any more.
    pub left: bool,
    /// Bytes by which its batches have grown in another compression.
    pub grown: u64,
}

/// Something that waits for room in the journal.
#[derive(Clone, Debug)]
pub enum Stalled {
    /// A batch.
    Batch(Batch),
    /// A part of an ask: a log start.
    LogStart(u64, u32, PartitionId, PartitionRequest),
    /// A request to the metadata ledger.
    Admin(CallOf, Request),
}

impl Stalled {
    /// Something is deleted: that frees room, and may use more of what is kept back.
    pub fn frees_room(&self) -> bool {
        let deletes = matches!(self, Stalled::Admin(_, Request::DeleteTopics(_)));
        deletes || matches!(self, Stalled::LogStart(..))
    }
}

/// A batch whose turn it is, or that waits for room in the journal: which part of which ask it is.
#[derive(Clone, Debug)]
pub struct Batch {
    pub ask: u64,
    pub slot: u32,
    pub id: PartitionId,
    pub records: Bytes,
    /// What a job found in it; `None` while nobody has looked at it.
    pub admitted: Option<Result<Admitted, AppendError>>,
}

#[cfg(test)]
impl Batch {
    /// So many bytes for a slot of ask 0.
    pub fn sized(slot: u32, bytes: usize) -> Batch {
        Batch {
            ask: 0,
            slot,
            id: PartitionId {
                topic: crate::ids::Uuid([1; 16]),
                index: 0,
            },
            records: vec![0; bytes].into(),
            admitted: None,
        }
    }
}

/// An ask that acted on metadata not in force here.
#[derive(Clone, Debug)]
pub struct AwaitsMetadata {
    pub call: CallOf,
    pub conn: ConnId,
    pub metadata: i64,
    pub ask: crate::contract::Ask,
}
