//! The messages between the shards of one broker.

use std::sync::Arc;

use bytes::Bytes;

use super::peer::Datagram;
use super::queues::{QueueRequest, Worker};
use super::remote::CommitTier;
use super::transactions::{TransactionClient, TransactionRef};
use crate::api::*;
use crate::batch::Marker;
use crate::disk::Path;
use crate::error_code::ErrorCode;
use crate::format::checkpoint::Manifest;
use crate::ids::{ConnId, PartitionId};
use crate::image::{QuotaBucket, Record};
use crate::principal::Identity;
use crate::time::Instant;

/// A message from one shard to another. It is never lost, and messages between two shards keep their order.
#[derive(Clone, Debug, PartialEq, Hash)]
pub enum ShardMessage {
    /// A request from a gateway, for the receiver's partitions, its controller or its group coordinator.
    Ask {
        /// The sender's token for the client's request.
        token: u64,
        /// The client's connection. Its requests run in order, and connections take turns.
        conn: ConnId,
        /// The metadata offset by which the request was routed. The receiver waits until it has applied that offset.
        metadata: i64,
        /// The request.
        ask: ShardRequest,
    },
    /// The response to a [`ShardMessage::Ask`].
    Answer {
        /// The token of the request.
        token: u64,
        /// The response.
        answer: ShardResponse,
    },
    /// A request waits at a coordinator: for other group members, possibly for minutes, or for transaction markers.
    Parked {
        /// The token of the request.
        token: u64,
    },
    /// A parked fetch may now have enough records.
    Wake {
        /// The token of the fetch.
        token: u64,
    },
    /// The client no longer waits for this request. The receiver forgets it if it is a fetch, and starts no job for it.
    Cancel {
        /// The token of the request.
        token: u64,
    },
    /// Sheds a request that holds scarce memory: the receiver starts no heavy job for it.
    Hurry {
        /// The token of the request.
        token: u64,
    },
    /// From the metadata shard: the receiver's journal is new and not lost, so the receiver writes its first block.
    BeginJournal,
    /// To the metadata shard: the sender has recovered its journal.
    Opened {
        /// The journal has no block: it is new, or its first start ended early.
        fresh: bool,
        /// The journal holds partitions.
        holds: bool,
        /// The highest metadata offset at which one of their topics was seen, or -1.
        seen: i64,
    },
    /// To the metadata shard, before [`ShardMessage::Opened`]: what resharding would have to move.
    Hosts {
        /// The number of partitions in the sender's journal.
        partitions: u64,
        /// The number of those partitions whose last batch is not known to be committed.
        uncommitted: u64,
    },
    /// From the metadata shard: the metadata has gone back to this offset, so the absence of a topic that was seen
    /// later does not prove its deletion. The receiver makes that durable, and replies with [`ShardMessage::Opened`].
    MetadataEnds {
        /// The end of the metadata log.
        offset: i64,
    },
    /// From the metadata shard: newly committed metadata records.
    Published {
        /// The records replace the whole image.
        first: bool,
        /// The offset after these records.
        offset: i64,
        /// The records.
        records: Vec<Record>,
    },
    /// From the metadata shard: reshard, by moving each partition to the shard that should host it.
    Rehome,
    /// To the metadata shard: the sender has no partition left to move.
    Rehomed,
    /// A partition moves to the receiver.
    Move {
        /// The partition.
        partition: PartitionId,
        /// Its complete state.
        manifest: Box<Manifest>,
    },
    /// The receiver takes over the removal of a deleted partition's directory.
    MoveRemoval {
        /// The partition.
        partition: PartitionId,
        /// Its directory.
        dir: Path,
    },
    /// The moved partition, or removal, is durable in the sender's journal.
    Moved {
        /// The partition.
        partition: PartitionId,
    },
    /// From the metadata shard: the read lease lasts until this time. All shards of a broker share one monotonic clock.
    Lease(Instant),
    /// The reply to a lease: the journal block that the sender is writing, if any. It reveals a stalled disk.
    Attested(Option<u64>),
    /// From the metadata shard: all shards have finished resharding, and the broker boots again.
    Reboot,
    /// The broker is stopping, and the sender owes its clients no more responses.
    Drained,
    /// To the metadata shard: the sender has applied the metadata up to an offset.
    Applied {
        /// The offset.
        offset: i64,
        /// The number of its deleted partitions whose directories are not removed yet.
        removing: u64,
    },
    /// Whether the sender lacks the memory to receive group heartbeats or to respond to them.
    Congested(bool),
    /// A gateway refused a batch of this producer id before it reached a partition, for example for an unknown topic.
    Misdirected(i64),
    /// To the shard that owns a quota's bucket: what the sender's clients have used in one turn.
    QuotaUsed(QuotaUse),
    /// The owner's reply, if other shards' clients have used the bucket too: the time at which it is full again.
    QuotaLevel(Arc<QuotaBucket>, Instant),
    /// From the metadata shard: the broker has begun to hand over its leaderships.
    HandingOver,
    /// A datagram between a coordinator and a leader of the same broker.
    Transaction(Box<Datagram>),
}

/// See [`ShardMessage::QuotaUsed`].
#[derive(Clone, Debug, PartialEq, Hash)]
pub struct QuotaUse {
    /// The bucket.
    pub bucket: Arc<QuotaBucket>,
    /// The amount used, in bytes or connections.
    pub amount: u64,
    /// When the bucket is full again, as far as the sender knows.
    pub full_at: Instant,
}

/// A request from a gateway to a shard.
#[derive(Clone, Debug, PartialEq, Hash)]
pub enum ShardRequest {
    /// Operations on partitions of the receiver.
    Partitions {
        /// Each operation with its slot in the client's response, and its partition.
        parts: Vec<(u32, PartitionId, PartitionRequest)>,
        /// The byte limit of a fetch.
        max_bytes: usize,
        /// For a fetch that may park: the receiver wakes it once about this many bytes are available.
        interest: Option<u64>,
    },
    /// An admin request of the broker itself, for the controller.
    Admin(Box<Request>),
    /// A request for the coordinator of this partition of `__consumer_offsets`. The sender keeps a reference.
    Groups(PartitionId, Arc<Request>),
    /// An admin request of this client, for the controller.
    ClientAdmin(Box<Identity>, Box<Request>),
    /// [`ShardRequest::Partitions`] for a Fetch or a ListOffsets with read_committed.
    ReadCommitted {
        /// As in `Partitions`.
        parts: Vec<(u32, PartitionId, PartitionRequest)>,
        /// As in `Partitions`.
        max_bytes: usize,
        /// As in `Partitions`.
        interest: Option<u64>,
    },
    /// The parts of a Produce request that names a transactional id.
    TransactionalProduce(TransactionRef, Vec<(u32, PartitionId, PartitionRequest)>),
    /// A request for the coordinator of this partition of `__transaction_state`.
    Transactions(PartitionId, Arc<Request>, TransactionClient),
    /// A request that only the core can read. A driver delivers it like any other.
    Internal(InternalRequest),
}

/// The content of a [`ShardRequest::Internal`].
#[derive(Clone, Debug, PartialEq, Hash)]
#[non_exhaustive]
pub struct InternalRequest(pub(crate) Internal);

#[derive(Clone, Debug, PartialEq, Hash)]
pub(crate) enum Internal {
    Session(SessionRequest),
    Queues(Arc<Worker>, QueueRequest),
    /// A queue's fetch of one partition, which ends with the batch that holds the offset before this one.
    ReadUntil(ShardParts, i64),
    /// To the gateway of a ShareFetch: the fetch has acquired so many bytes, and waits for their save. It has no response.
    Acquired(u64),
    /// To the metadata shard, for the controller. It has no response.
    CommitTier(Vec<CommitTier>),
}

impl From<Internal> for ShardRequest {
    fn from(request: Internal) -> ShardRequest {
        ShardRequest::Internal(InternalRequest(request))
    }
}

/// A request about the fetch session of the sender's connection.
#[derive(Clone, Debug, PartialEq, Hash)]
pub(crate) enum SessionRequest {
    /// The receiver remembers these partitions. It reads them, and the session's others that have changed.
    Fetch(ShardParts),
    /// The receiver forgets these partitions, and does not respond.
    Forget(Vec<PartitionId>),
}

impl From<SessionRequest> for ShardRequest {
    fn from(request: SessionRequest) -> ShardRequest {
        Internal::Session(request).into()
    }
}

/// The fields of a [`ShardRequest::Partitions`] or a [`ShardRequest::ReadCommitted`].
#[derive(Clone, Debug, PartialEq, Hash)]
pub(crate) struct ShardParts {
    pub parts: Vec<(u32, PartitionId, PartitionRequest)>,
    pub max_bytes: usize,
    pub interest: Option<u64>,
    pub is_read_committed: bool,
}

impl From<ShardParts> for ShardRequest {
    fn from(request: ShardParts) -> ShardRequest {
        let ShardParts {
            parts,
            max_bytes,
            interest,
            is_read_committed,
        } = request;
        if is_read_committed {
            ShardRequest::ReadCommitted {
                parts,
                max_bytes,
                interest,
            }
        } else {
            ShardRequest::Partitions {
                parts,
                max_bytes,
                interest,
            }
        }
    }
}

/// An operation on one partition.
#[derive(Clone, Debug, PartialEq, Hash)]
pub enum PartitionRequest {
    /// Appends a batch.
    Produce(Bytes),
    /// Reads batches.
    Fetch(PartitionFetch),
    /// Looks up an offset (ListOffsets).
    Offset(PartitionOffsetQuery),
    /// Finds the end of an epoch. The fields are the client's current leader epoch and the requested epoch.
    Epoch(i32, i32),
    /// Moves the log start to this offset, or to the last stable offset for -1 (DeleteRecords).
    Delete(i64),
    /// Reports the size of the log.
    Size,
    /// Reports the active producers.
    Producers,
    /// Reports the replica's status: its offsets, and what holds back its high watermark.
    Standing,
    /// Aborts a hanging transaction for an operator (WriteTxnMarkers).
    Abort(Marker),
}

/// The result of a [`PartitionRequest`].
#[derive(Clone, Debug, PartialEq, Hash)]
pub enum PartitionResult {
    /// The result of an append.
    Produced(PartitionProduced),
    /// The result of a read.
    Fetched(PartitionFetched),
    /// The offset that was looked up.
    Offset(PartitionOffset),
    /// The end of an epoch.
    Epoch(EpochEnd),
    /// The result of DeleteRecords: the partition index, the low watermark and the error.
    Deleted(i32, i64, ErrorCode),
    /// The size of the log.
    Size(Result<PartitionSize, ErrorCode>),
    /// The active producers.
    Producers(PartitionProducers),
    /// The replica's status.
    Standing(Box<DescribedQuorum>),
    /// The outcome of an abort.
    Aborted(PartitionOutcome),
}

// One request can have 100,000 results, in several places at once: 24 bytes more would cost 13 MiB.
const _: () = assert!(size_of::<PartitionResult>() <= 104);

/// The response to a [`ShardRequest`].
#[derive(Clone, Debug, PartialEq, Hash)]
pub enum ShardResponse {
    /// The result for each slot.
    Partitions(Vec<(u32, PartitionResult)>),
    /// The controller's response, or that of a shard's queues.
    Admin(Response),
    /// The index of the coordinator's partition, and its response or the error for the whole request.
    Groups(u32, Result<Response, ErrorCode>),
    /// The coordinator of the partition with this index refuses an EndTxn, and wants its connection closed.
    LateEndTxn(u32),
}

impl PartitionResult {
    /// The bytes that count towards a fetch's `min_bytes`.
    pub(crate) fn counted_bytes(&self) -> u64 {
        match self {
            PartitionResult::Fetched(part) => part.bytes() as u64 + u64::from(part.unread),
            _ => 0,
        }
    }

    /// The partition's error code.
    pub fn error(&self) -> ErrorCode {
        match self {
            PartitionResult::Produced(part) => part.error,
            PartitionResult::Fetched(part) => part.error,
            PartitionResult::Offset(part) => part.error,
            PartitionResult::Epoch(part) => part.error,
            PartitionResult::Deleted(_, _, error) => *error,
            PartitionResult::Size(outcome) => outcome.err().unwrap_or_default(),
            PartitionResult::Producers(part) => part.error,
            PartitionResult::Standing(part) => part.error,
            PartitionResult::Aborted(part) => part.error,
        }
    }
}

impl PartitionRequest {
    /// Whether only the leader may serve this operation.
    pub fn needs_leader(&self, me: crate::ids::NodeId) -> bool {
        match self {
            PartitionRequest::Fetch(it) => it.follower != Some(me),
            PartitionRequest::Offset(it) => it.epoch_for_any_replica().is_none(),
            other => !matches!(
                other,
                PartitionRequest::Size | PartitionRequest::Producers | PartitionRequest::Standing
            ),
        }
    }

    /// Builds the result of this operation for an error.
    pub fn failed(&self, index: i32, error: ErrorCode, text: Option<&str>) -> PartitionResult {
        match self {
            PartitionRequest::Produce(_) => PartitionResult::Produced(PartitionProduced {
                index,
                error,
                base_offset: -1,
                log_append_time_ms: -1,
                log_start_offset: -1,
                record_errors: Vec::new(),
                error_message: text.map(str::to_string),
                leader: None,
            }),
            PartitionRequest::Fetch(_) => {
                PartitionResult::Fetched(PartitionFetched::failed(index, error))
            }
            PartitionRequest::Offset(_) => {
                PartitionResult::Offset(PartitionOffset::none(index, error))
            }
            PartitionRequest::Epoch(..) => PartitionResult::Epoch(EpochEnd {
                index,
                error,
                leader_epoch: -1,
                end_offset: -1,
            }),
            PartitionRequest::Delete(_) => PartitionResult::Deleted(index, -1, error),
            PartitionRequest::Standing => PartitionResult::Standing(Box::new(DescribedQuorum {
                index,
                error,
                ..Default::default()
            })),
            PartitionRequest::Abort(_) => {
                PartitionResult::Aborted(PartitionOutcome { index, error })
            }
            PartitionRequest::Size => PartitionResult::Size(Err(error)),
            PartitionRequest::Producers => PartitionResult::Producers(PartitionProducers {
                index,
                error,
                ..Default::default()
            }),
        }
    }
}
