//! A gateway's request to the queues of this shard, until it has its response.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::batches::Delivery;
use super::hosted::NO_MEMORY;
use super::queue::Budget;
use super::span::PendingId;
use crate::api::*;
use crate::contract::{DeadLetter, Internal, OpenRange, QueueFetch, ShardMessage, Worker};
use crate::error_code::ErrorCode;
use crate::ids::{Caller, PartitionId};
use crate::time::Instant;
use crate::turn::Turn;

/// The acknowledgements for one queue, a delivery from one read, or a fetch's error for one partition.
#[derive(Clone, Debug, Default)]
pub struct Part {
    pub id: PartitionId,
    /// The [`super::hosted::Hosted::generation`] that a delivery was acquired in.
    pub generation: u64,
    /// Its changes are not known to be stored.
    pub is_unsaved: bool,
    pub error: ErrorCode,
    pub delivery: Delivery,
}

/// The offsets of one read, and the [`super::hosted::Hosted::generation`] in which they were acquired.
#[derive(Clone, Debug)]
pub struct Acquired {
    pub id: PartitionId,
    pub generation: u64,
    pub ranges: Vec<OpenRange>,
}

/// The records that a fetch has handed to its gateway.
#[derive(Clone, Debug)]
pub struct Leaving {
    pub fetch: PendingId,
    pub parts: Vec<Acquired>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Phase {
    Reading,
    /// The fetch waits for the saves of what it has acquired.
    Saving,
    /// The fetch has responded without a record, and waits to be woken.
    Parked,
    /// The queue of this partition has woken the fetch, and wakes no other until this one has come back or ended.
    Woken(PartitionId),
}

/// The progress of a fetch through its partitions.
#[derive(Clone, Debug)]
pub struct Fetch {
    pub request: QueueFetch,
    pub phase: Phase,
    pub budget: Budget,
    /// The position of the current partition, and the offset from which the fetch reads there.
    pub next: usize,
    pub from: i64,
}

impl Fetch {
    pub fn new(request: QueueFetch) -> Fetch {
        Fetch {
            phase: Phase::Reading,
            budget: Budget {
                records: request.max_records,
                bytes: request.max_bytes,
                is_record_limit: request.is_record_limit,
                takes_dead_letters: request.takes_dead_letters,
                has_records: false,
            },
            next: 0,
            from: 0,
            request,
        }
    }
}

#[derive(Clone, Debug)]
pub struct PendingRequest {
    pub caller: Caller,
    pub worker: Arc<Worker>,
    /// When the request responds, whatever it waits for.
    pub deadline: Option<Instant>,
    pub parts: Vec<Part>,
    /// The number of parts that wait for a save.
    pub unsaved: usize,
    /// `None` for acknowledgements.
    pub fetch: Option<Fetch>,
}

/// Returns the worker and the progress of this request, if it is a fetch that has not ended.
pub fn fetch_of(
    pending: &mut BTreeMap<PendingId, PendingRequest>,
    id: PendingId,
) -> Option<(&Arc<Worker>, &mut Fetch)> {
    let pending = pending.get_mut(&id)?;
    Some((&pending.worker, pending.fetch.as_mut()?))
}

impl PendingRequest {
    /// Tells the gateway how much a fetch holds while it waits for its saves.
    pub fn report_acquired(&self, turn: &mut Turn) {
        let records = self.parts.iter().flat_map(|it| &it.delivery.records);
        let bytes = records.map(|it| it.len() as u64).sum();
        if self.unsaved > 0 && bytes > 0 {
            let message = ShardMessage::Ask {
                token: self.caller.token,
                conn: self.worker.conn,
                // The message must not wait for metadata, or the response could overtake it.
                metadata: i64::MIN,
                ask: Internal::Acquired(bytes).into(),
            };
            turn.send_to_shard(self.caller.shard, message);
        }
    }
}

pub fn acknowledge_response(parts: Vec<Part>) -> Response {
    let topics = parts
        .chunk_by(|one, next| one.id.topic == next.id.topic)
        .map(|parts| {
            let partitions = parts.iter().map(|it| {
                let error = if it.is_unsaved {
                    ErrorCode::RequestTimedOut
                } else {
                    it.error
                };
                SharePartitionAcknowledged::new(it.id.index as i32, error)
            });
            ShareTopicAcknowledged {
                topic_id: parts[0].id.topic,
                partitions: partitions.collect(),
            }
        });
    Response::ShareAcknowledge(ShareAcknowledgeResponse {
        topics: topics.collect(),
        ..Default::default()
    })
}

/// Builds a fetch's response, in which each part is a topic of its own. The gateway merges them.
pub fn fetch_response(parts: Vec<Part>) -> Response {
    let topics = parts.into_iter().map(
        |Part {
             id,
             error,
             delivery,
             ..
         }| {
            let acquired = delivery.acquired.iter().map(|it| AcquiredRecords {
                first_offset: it.offsets.start,
                last_offset: it.offsets.end - 1,
                delivery_count: it.count,
                is_rejected: it.dead_letter == Some(DeadLetter::Rejected),
            });
            let why = "no memory for another queue: max.queue.bytes or max.group.bytes is reached";
            ShareTopicFetched {
                topic_id: id.topic,
                partitions: vec![SharePartitionFetched {
                    index: id.index as i32,
                    error,
                    error_message: (error == NO_MEMORY).then(|| why.into()),
                    acquired: acquired.collect(),
                    records: delivery.records,
                    ..Default::default()
                }],
            }
        },
    );
    Response::ShareFetch(ShareFetchResponse {
        topics: topics.collect(),
        ..Default::default()
    })
}
