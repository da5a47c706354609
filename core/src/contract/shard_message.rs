//! The messages between the shards of one broker.

use std::sync::Arc;

use bytes::Bytes;

use crate::api::*;
use crate::disk::Path;
use crate::error_code::ErrorCode;
use crate::format::checkpoint::Manifest;
use crate::ids::{ConnId, PartitionId};
use crate::image::Record;

/// One shard to another: lossless, in order per pair.
#[derive(Clone, Debug, PartialEq, Hash)]
pub enum ShardMessage {
    /// Work on partitions of the receiver, or for the ledger. `token` is the asker's.
    Ask {
        /// The asker's name for it.
        token: u64,
        /// The client's connection: what it asks is done in order, and connections take turns.
        conn: ConnId,
        /// Offset of the metadata that the asker acts on; the receiver catches up with it first.
        metadata: i64,
        /// What is asked.
        ask: ShardRequest,
    },
    /// The outcome of an [`ShardMessage::Ask`].
    Answer {
        /// The asker's name for it.
        token: u64,
        /// The outcome.
        answer: ShardResponse,
    },
    /// A request about a group waits for other members, maybe for minutes.
    Parked {
        /// The asker's name for it.
        token: u64,
    },
    /// A partition of a parked fetch moved.
    Wake {
        /// The fetch.
        token: u64,
    },
    /// Nobody waits for this call any more: forget a fetch's interest, and begin no job for others.
    Cancel {
        /// The call.
        token: u64,
    },
    /// This call has waited long enough, and others need its room: begin no heavy job for it.
    Hurry {
        /// The call.
        token: u64,
    },
    /// From the quorum: the broker is new, so that a journal without a block may begin.
    BeginJournal,
    /// To the quorum: this shard's journal is open.
    Opened {
        /// It has no block yet: it was just made, or its first start did not get further.
        fresh: bool,
        /// It holds partitions.
        holds: bool,
        /// The furthest metadata offset at which one of them was seen; -1 if none was.
        seen: i64,
    },
    /// From the quorum: the metadata has gone back to this offset, so it cannot tell that a topic which was seen later
    /// was deleted. [`ShardMessage::Opened`] answers once that is durable.
    MetadataEnds {
        /// The end of its log.
        offset: i64,
    },
    /// From the quorum: committed metadata records; `first` resets the image.
    Published {
        /// Start from nothing.
        first: bool,
        /// Offset after these records.
        offset: i64,
        /// The records.
        records: Vec<Record>,
    },
    /// From the quorum: partitions that are not at home move there.
    Rehome,
    /// To the quorum: none is left here that is not at home.
    Rehomed,
    /// A partition moves to the receiver.
    Move {
        /// Which.
        partition: PartitionId,
        /// All there is to know of it.
        manifest: Box<Manifest>,
    },
    /// The folder of a partition that is gone is the receiver's to remove.
    MoveRemoval {
        /// Which.
        partition: PartitionId,
        /// The folder.
        dir: Path,
    },
    /// The partition, or the removal, is durable in the other's journal.
    Moved {
        /// Which.
        partition: PartitionId,
    },
    /// From the quorum: the metadata that was published is fresh enough to serve reads by until then. All shards of a
    /// broker have one monotonic clock.
    Lease(crate::time::Instant),
    /// To the quorum, for each of those: the journal block that is being written, if one is.
    Attested(Option<u64>),
    /// From the quorum: all are rehomed; the broker is booted again.
    Reboot,
    /// The broker stops, and this shard owes its clients no answer any more.
    Drained,
    /// To the quorum: metadata up to this offset is in force here.
    Applied {
        /// The offset.
        offset: i64,
        /// Partitions that are gone and whose folders wait here to be removed.
        removing: u64,
    },
    /// This shard has no room to hear or answer a heartbeat, or has some again.
    Congested(bool),
    /// A batch of the producer with this id was refused before any shard saw it, as for a topic that is not known yet.
    Misdirected(i64),
}

/// What is asked.
#[derive(Clone, Debug, PartialEq, Hash)]
pub enum ShardRequest {
    /// Things to do to partitions; `slot` names each in the asker's answer.
    Partitions {
        /// (slot, partition, what).
        parts: Vec<(u32, PartitionId, PartitionRequest)>,
        /// For a fetch: bytes in all.
        max_bytes: usize,
        /// For a fetch that will wait: wake the asker once there are so many bytes for it, or nearly.
        interest: Option<u64>,
    },
    /// For the metadata ledger.
    Admin(Box<Request>),
    /// For the groups of this partition of `__consumer_offsets`. The asker keeps the request too.
    Groups(PartitionId, Arc<Request>),
}

/// What to do to one partition.
#[derive(Clone, Debug, PartialEq, Hash)]
pub enum PartitionRequest {
    /// Append a batch.
    Produce(Bytes),
    /// Read.
    Fetch(PartitionFetch),
    /// Find an offset.
    Offset(PartitionOffsetQuery),
    /// Where an epoch ends: (current leader epoch, asked epoch).
    Epoch(i32, i32),
    /// Move the log start; -1 for the high watermark.
    Delete(i64),
    /// Tell its size.
    Size,
    /// Tell its producers.
    Producers,
    /// Tell how far it is, and what it waits for.
    Standing,
}

/// The outcome for one partition.
#[derive(Clone, Debug, PartialEq, Hash)]
pub enum PartitionResult {
    /// Of a produce.
    Produced(PartitionProduced),
    /// Of a fetch.
    Fetched(PartitionFetched),
    /// Of an offset query.
    Offset(PartitionOffset),
    /// Of an epoch query.
    Epoch(EpochEnd),
    /// Of a delete: (index, low watermark, outcome).
    Deleted(i32, i64, ErrorCode),
    /// Of a question about its size.
    Size(Result<PartitionSize, ErrorCode>),
    /// Of one about its producers.
    Producers(PartitionProducers),
    /// Of one about how far it is.
    Standing(Box<DescribedQuorum>),
}

// One request may have 100,000 of them, in several places at once: 24 bytes more cost 13 MiB.
const _: () = assert!(size_of::<PartitionResult>() <= 104);

/// The outcome of an [`ShardRequest`].
#[derive(Clone, Debug, PartialEq, Hash)]
pub enum ShardResponse {
    /// Per slot.
    Partitions(Vec<(u32, PartitionResult)>),
    /// From the ledger.
    Admin(Response),
    /// From the groups of the partition with this index: their answer, or the error that is all of it.
    Groups(u32, Result<Response, ErrorCode>),
}

impl PartitionResult {
    /// Bytes that count towards what a fetch waits for.
    pub(crate) fn counted_bytes(&self) -> u64 {
        match self {
            PartitionResult::Fetched(part) => part.bytes() as u64 + u64::from(part.unread),
            _ => 0,
        }
    }

    /// The outcome.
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
        }
    }
}

impl PartitionRequest {
    /// This broker answers it only if it leads.
    pub fn needs_leader(&self, me: crate::ids::NodeId) -> bool {
        match self {
            PartitionRequest::Fetch(it) => it.follower != Some(me),
            other => !matches!(
                other,
                PartitionRequest::Size | PartitionRequest::Producers | PartitionRequest::Standing
            ),
        }
    }

    /// The outcome that is this error and nothing else.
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
            PartitionRequest::Size => PartitionResult::Size(Err(error)),
            PartitionRequest::Producers => PartitionResult::Producers(PartitionProducers {
                index,
                error,
                ..Default::default()
            }),
        }
    }
}
