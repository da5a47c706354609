//! An ask while it is worked on, and what of it waits.

use bytes::Bytes;

use crate::api::Request;
use crate::contract::PartitionResult;
use crate::ids::{Caller, ConnId, PartId, PartitionId};
use crate::log::{Admitted, AppendError};

/// An ask being worked on.
#[derive(Clone, Debug)]
pub struct PendingRequest {
    pub caller: Caller,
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
    pub is_shed: bool,
    /// Nobody waits for it: nothing is looked up for it any more.
    pub is_cancelled: bool,
    /// Bytes by which its batches have grown in another compression.
    pub grown: u64,
}

/// Something that waits for room in the journal.
#[derive(Clone, Debug)]
pub enum Blocked {
    /// A batch.
    Batch(Batch),
    /// A part of an ask: a log start.
    DeleteRecords {
        at: PartId,
        id: PartitionId,
        offset: i64,
    },
    /// A request to the metadata ledger.
    Admin(Caller, Request),
}

impl Blocked {
    /// Something is deleted: that frees room, and may use more of what is kept back.
    pub fn frees_space(&self) -> bool {
        let deletes = matches!(self, Blocked::Admin(_, Request::DeleteTopics(_)));
        deletes || matches!(self, Blocked::DeleteRecords { .. })
    }
}

/// A batch whose turn it is, or that waits for room in the journal: which part of which ask it is.
#[derive(Clone, Debug)]
pub struct Batch {
    pub at: PartId,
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

/// An ask that acted on metadata not in force here.
#[derive(Clone, Debug)]
pub struct AwaitsMetadata {
    pub caller: Caller,
    pub conn: ConnId,
    pub metadata: i64,
    pub request: crate::contract::Ask,
}
