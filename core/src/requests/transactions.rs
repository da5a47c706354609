//! The requests of transactions on the shard that hosts their partition: writes that wait for a grant, an operator's
//! abort, and the callers of a transaction coordinator.

use std::sync::Arc;

use super::Requests;
use super::isolation::Isolation;
use super::pending::Batch;
use crate::api::{PartitionOutcome, Request, TxnOffsetCommitRequest};
use crate::batch::{BatchHeader, Marker, parse_header};
use crate::contract::peer::{Address, CoordinatorPosition};
use crate::contract::{PartitionRequest, PartitionResult, TransactionRef};
use crate::error_code::ErrorCode;
use crate::ids::{Caller, ConnId, PartId, PartitionId, ProducerIdAndEpoch};
use crate::log::AppendError;
use crate::partition::Watermark;
use crate::transaction::Write;
use crate::turn::Turn;

/// A request that may have to wait for a grant.
#[derive(Clone, Debug)]
pub enum Unverified {
    Batch(Batch),
    /// A TxnOffsetCommit for this partition of `__consumer_offsets`.
    Offsets(Caller, PartitionId, Arc<Request>),
}

impl Unverified {
    /// Wraps a TxnOffsetCommit for verification. Fails if its group id is empty.
    pub fn of_commit(self, commit: &TxnOffsetCommitRequest) -> Result<Write<Self>, ErrorCode> {
        if commit.group_id.is_empty() {
            return Err(ErrorCode::InvalidGroupId);
        }
        Ok(Write {
            transaction: TransactionRef {
                id: commit.transactional_id.as_str().into(),
                adds: commit.adds_partition,
                knows_abortable: commit.knows_abortable,
            },
            producer: ProducerIdAndEpoch::new(commit.producer_id, commit.producer_epoch),
            request: self,
        })
    }
}

impl Batch {
    /// The header, if the batch can open a transaction. The log refuses the other kinds of transactional batch.
    pub fn header_in_transaction(&self) -> Option<BatchHeader> {
        let header = parse_header(&self.records).ok();
        header.filter(|it| it.is_transactional() && !it.is_control() && it.has_producer())
    }
}

/// Who waits for a coordinator's decision.
#[derive(Clone, Copy, Debug)]
pub enum Requester {
    Client(Caller),
    /// The leader of some partitions, for a grant or for the saves of its queues.
    Leader(Address),
    /// The sender of the markers for the Prepare record at this position.
    Markers(CoordinatorPosition),
}

/// The error for a batch that has got no grant. `code` is the coordinator's.
pub fn unverified_error(code: ErrorCode) -> AppendError {
    let (code, text) = match code {
        // Every client retries after this code, and knows that nothing was appended.
        ErrorCode::CoordinatorNotAvailable => (
            ErrorCode::NotEnoughReplicas,
            "the transaction coordinator has not confirmed the partition: retry",
        ),
        ErrorCode::InvalidProducerEpoch => (
            code,
            "the producer is fenced, or its transaction has timed out",
        ),
        ErrorCode::InvalidProducerIdMapping => (
            code,
            "the producer id does not belong to the transactional id",
        ),
        ErrorCode::UnknownServerError => (code, "the transaction has too many partitions"),
        _ => (code, "the partition was not added to the transaction"),
    };
    AppendError::of_request(code, text)
}

impl Requests {
    /// [`Requests::begin`] for a Produce that names a transaction.
    pub fn begin_in_transaction(
        &mut self,
        caller: Caller,
        conn: ConnId,
        parts: Vec<(u32, PartitionId, PartitionRequest)>,
        transaction: TransactionRef,
    ) {
        let request = self.next;
        self.begin(
            caller,
            conn,
            parts,
            usize::MAX,
            None,
            Isolation::ReadUncommitted,
        );
        if let Some(pending) = self.pending.get_mut(&request) {
            pending.transaction = Some(transaction);
        }
    }

    /// The transaction that this part's request names.
    pub fn transaction_of(&self, at: PartId) -> Option<&TransactionRef> {
        self.pending.get(&at.request)?.transaction.as_ref()
    }

    /// Responds to an operator's abort: with its error, or once the partition is committed so far.
    pub fn aborted(
        &mut self,
        turn: &mut Turn,
        at: PartId,
        id: PartitionId,
        outcome: Result<Watermark, ErrorCode>,
    ) {
        let index = id.index as i32;
        match outcome {
            Ok(until) => {
                let error = ErrorCode::None;
                let part = PartitionResult::Aborted(PartitionOutcome { index, error });
                self.commit_waiters.park(id, until, (at, part));
            }
            Err(error) => {
                let part = PartitionRequest::Abort(Marker::default()).failed(index, error, None);
                self.done(turn, at, part);
            }
        }
    }
}
