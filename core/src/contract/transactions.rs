//! The messages between a transaction coordinator and the leaders of a transaction's partitions, and what a shard
//! reports about transactions.
//!
//! The messages are datagrams. Inside one broker they travel as [`super::ShardMessage::Transaction`].

use std::sync::Arc;

use crate::api::ProduceRequest;
use crate::error_code::ErrorCode;
use crate::ids::{PartitionId, Uuid};
use crate::schema;
use crate::time::Instant;

schema! {
    /// A position in a partition of `__transaction_state`. Grants and markers carry one, so that their receiver can tell
    /// which is older.
    #[derive(Copy, PartialOrd, Ord)]
    pub struct CoordinatorPosition {
        /// The index of the partition.
        index: u32;
        /// The coordinator's leader epoch.
        epoch: i32;
        /// For a marker, the offset of its Prepare record. For a grant, the last offset before the decision.
        offset: i64;
    }

    /// A leader's request to check that its partitions belong to a producer's open transaction (KIP-890).
    pub struct Enlist {
        /// The request's id, which rises with each request of the sending shard.
        token: u64;
        /// The transactional id.
        transactional_id: String;
        /// The producer id of the batches that wait.
        producer_id: i64;
        /// The producer epoch of those batches.
        producer_epoch: i16;
        /// The coordinator adds the partitions, and does not only verify them.
        adds: bool;
        /// The partitions.
        partitions: Vec<EnlistPartition>;
    }

    /// The coordinator's response to [`Enlist`]. A coordinator that cannot decide sends none.
    pub struct Enlisted {
        /// The token of the request.
        token: u64;
        /// The producer id.
        producer_id: i64;
        /// The coordinator's log position at the decision.
        position: CoordinatorPosition;
        /// The outcome for each partition. An outcome without an error is a grant.
        partitions: Vec<EnlistPartition>;
    }

    /// One partition of [`Enlist`] or [`Enlisted`].
    #[derive(Copy)]
    pub struct EnlistPartition {
        /// The partition.
        id: PartitionId { topic: Uuid; index: u32; }
        /// The outcome, in a response.
        error: ErrorCode;
    }

    /// Markers that a coordinator wants written, or that a leader has committed.
    pub struct Markers {
        /// The markers.
        markers: Vec<PartitionMarker>;
    }

    /// The marker of one transaction in one partition.
    #[derive(Copy)]
    pub struct PartitionMarker {
        /// The partition.
        id: PartitionId { topic: Uuid; index: u32; }
        /// Only the leader of this epoch writes the marker.
        leader_epoch: i32;
        /// The log position at which the coordinator has stored the outcome.
        position: CoordinatorPosition;
        /// The producer id.
        producer_id: i64;
        /// The producer epoch to write.
        producer_epoch: i16;
        /// Whether the transaction commits or aborts.
        is_commit: bool;
    }
}

/// The transaction that a Produce or a TxnOffsetCommit names.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct TransactionRef {
    /// The transactional id.
    pub id: Arc<str>,
    /// The request adds its partitions to the transaction.
    pub adds: bool,
    /// The client knows TRANSACTION_ABORTABLE.
    pub knows_abortable: bool,
}

impl TransactionRef {
    pub(crate) fn of_produce(request: &ProduceRequest) -> Option<TransactionRef> {
        Some(TransactionRef {
            id: request.transactional_id.as_deref()?.into(),
            adds: request.adds_partitions,
            knows_abortable: request.knows_abortable,
        })
    }
}

/// The context that a gateway adds to a request for a transaction coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TransactionClient {
    /// When the broker accepted the client's connection.
    pub connected_at: Instant,
    /// An unused producer id, if the request may need one.
    pub spare_producer_id: Option<i64>,
}

/// An event of a transaction. A transaction's end is reported as exactly one of the first four.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum TransactionEvent {
    /// The producer has committed the transaction.
    Committed,
    /// The producer has aborted the transaction.
    Aborted,
    /// The coordinator has aborted the transaction after its timeout.
    TimedOut {
        /// The transactional id.
        id: String,
    },
    /// The coordinator has aborted the transaction because of an InitProducerId.
    Fenced {
        /// The transactional id.
        id: String,
    },
    /// A transactional id has used up its epochs, and has got a new producer id.
    NewProducerId,
    /// The coordinator has refused an EndTxn from a connection that its client has replaced.
    LateEndTxn {
        /// The transactional id.
        id: String,
    },
    /// A leader has ignored the marker of a transaction that was already complete.
    LateMarker,
    /// A leader has ignored a grant, because the transaction's marker arrived first.
    VoidGrant,
    /// A leader has aborted a transaction that its coordinator no longer knows. Only an unclean election causes that.
    HangingAborted {
        /// The partition's directory.
        dir: String,
        /// The transaction's producer id.
        producer_id: i64,
    },
}
