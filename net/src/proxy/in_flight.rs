//! One batch, from its first attempt to its outcome.

use std::sync::Arc;

use bytes::Bytes;
use seedlog_core::api::{PartitionProduce, ProduceRequest, Request, TopicProduce};
use seedlog_core::batch::into_transactional;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::principal::Identity;
use seedlog_core::time::{Backoff, Instant};

use super::requests::{Failure, RecordRef};
use crate::consumer::topic_ref;
use crate::records::{self, Record};

/// The time that a leader gets for one attempt.
const ATTEMPT_MS: i32 = 5_000;
/// The most times that a request with invalid records is halved. Each refused part costs a round trip and quota.
const SPLITS_MAX: u8 = 6;

/// A topic's name and a partition's index.
pub type Target = (Arc<str>, i32);

/// The producer id and epoch of a producer that serves one client, and writes each partition's records without a gap.
///
/// The epoch never changes, because a new one would fence the transaction. So a failed batch, which may have used up
/// its sequence, also fails all later records of its partition. Each failure is in doubt.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct Session {
    pub id: i64,
    pub epoch: i16,
    pub transactional_id: Option<String>,
}

/// Builds a Produce of one batch, with acks=all.
pub fn produce_request(topic: &str, index: i32, batch: Bytes) -> ProduceRequest {
    let records = Some(batch);
    ProduceRequest {
        acks: -1,
        timeout_ms: ATTEMPT_MS,
        topics: vec![TopicProduce {
            topic: topic_ref(topic),
            partitions: vec![PartitionProduce { index, records }],
        }],
        ..ProduceRequest::default()
    }
}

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
    pub fn request(&self, session: Option<&Session>) -> Request {
        let mut batch = records::build(&self.records, Some(self.producer));
        if let Some(session) = session.filter(|it| it.transactional_id.is_some()) {
            batch = into_transactional(&batch, session.id, session.epoch);
        }
        let (topic, index) = &self.target;
        Request::Produce(ProduceRequest {
            transactional_id: session.and_then(|it| it.transactional_id.clone()),
            ..produce_request(topic, *index, batch)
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
    pub fn may_be_split(&self, has_session: bool) -> bool {
        use ErrorCode::*;
        let is_about_records = match self.failure.error {
            // The first half keeps the sequence, so the leader cannot take both it and an earlier attempt.
            error if has_session => matches!(error, MessageTooLarge | InvalidTimestamp),
            _ if self.failure.is_in_doubt => false,
            MessageTooLarge | RecordListTooLarge => true,
            InvalidRecord | InvalidTimestamp | CorruptMessage => self.splits < SPLITS_MAX,
            _ => false,
        };
        is_about_records && self.slot.is_some() && self.records.len() > 1
    }
}
