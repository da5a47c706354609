//! One batch, from its first attempt to its outcome.

use std::sync::Arc;

use seedlog_core::api::{PartitionProduce, ProduceRequest, Request, TopicProduce, TopicRef};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::Uuid;
use seedlog_core::principal::Identity;
use seedlog_core::time::{Backoff, Instant};

use super::requests::{Failure, RecordRef};
use crate::records::{self, Record};

/// The time that a leader gets for one attempt.
const ATTEMPT_MS: i32 = 5_000;
/// The most times that a request with invalid records is halved. Each refused part costs a round trip and quota.
const SPLITS_MAX: u8 = 6;

/// A topic's name and a partition's index.
pub type Target = (Arc<str>, i32);

/// A batch, and the records that it was built from.
#[derive(Clone, Debug)]
pub struct InFlightBatch {
    pub target: Target,
    pub identity: Identity,
    pub records: Vec<Record>,
    /// The references to the last entries of `records`. The earlier entries belong to requests that have timed out.
    pub refs: Vec<RecordRef>,
    /// See [`super::partition::PendingBatch::splits`].
    pub splits: u8,
    /// The index of the batch's slot. `None` if the client has chosen the producer id and the sequence.
    pub slot: Option<usize>,
    pub producer: records::Producer,
    /// The time of the next attempt. `None` while an attempt is in flight.
    pub due: Option<Instant>,
    /// The failure that the records get if the batch is given up now.
    pub failure: Failure,
    pub backoff: Backoff<10, 250>,
}

impl InFlightBatch {
    pub fn request(&self) -> Request {
        let batch = records::build(&self.records, Some(self.producer));
        let topic = TopicRef {
            name: self.target.0.to_string(),
            id: Uuid::ZERO,
        };
        let partitions = vec![PartitionProduce {
            index: self.target.1,
            records: Some(batch),
        }];
        Request::Produce(ProduceRequest {
            acks: -1,
            timeout_ms: ATTEMPT_MS,
            topics: vec![TopicProduce { topic, partitions }],
            ..ProduceRequest::default()
        })
    }

    /// Records an attempt that has failed.
    pub fn fail(&mut self, error: ErrorCode, message: Option<String>) {
        use ErrorCode::*;
        // A leader can return these errors even after it has appended the batch.
        let may_be_appended = matches!(
            error,
            NotLeaderOrFollower
                | RequestTimedOut
                | KafkaStorageError
                | UnknownTopicOrPartition
                | UnknownTopicId
                | UnknownServerError
        );
        self.failure = Failure {
            error,
            message: message.map(Arc::from),
            is_in_doubt: self.failure.is_in_doubt || may_be_appended,
        };
    }

    /// Whether the leader has refused the batch for something that may be true of only some of its records.
    pub fn may_be_split(&self) -> bool {
        use ErrorCode::*;
        let is_about_records = match self.failure.error {
            MessageTooLarge | RecordListTooLarge => true,
            InvalidRecord | InvalidTimestamp | CorruptMessage => self.splits < SPLITS_MAX,
            _ => false,
        };
        is_about_records
            && !self.failure.is_in_doubt
            && self.slot.is_some()
            && self.records.len() > 1
    }
}
