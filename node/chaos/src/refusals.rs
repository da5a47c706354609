//! The errors that the relay may return in place of a broker, and their responses.
//!
//! The relay must do only what a real cluster can, or the report would blame a correct application.

use std::time::Duration;

use seedlog_core::api::table::{ApiRequest, FETCH, PRODUCE};
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode::{
    self, ConcurrentTransactions, CoordinatorLoadInProgress, CoordinatorNotAvailable,
    GroupAuthorizationFailed, InvalidRecord, InvalidTxnState, KafkaStorageError, MessageTooLarge,
    NotCoordinator, NotEnoughReplicas, NotLeaderOrFollower, RequestTimedOut,
    TopicAuthorizationFailed, TransactionAbortable, TransactionalIdAuthorizationFailed,
};

const COMMIT: i16 = OffsetCommitRequest::API.key;
const TXN_COMMIT: i16 = TxnOffsetCommitRequest::API.key;
const INIT: i16 = InitProducerIdRequest::API.key;
const END: i16 = EndTxnRequest::API.key;

/// What an error means for its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The broker never sees the request, and the client should retry it.
    Retriable,
    /// The broker never sees the request, and a retry would not help. Seeds use only TRANSACTION_ABORTABLE.
    Permanent,
    /// The broker handles the request, and the client should retry it all the same.
    Handled,
}

/// An error that an API may return.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Refusal {
    pub key: i16,
    pub code: ErrorCode,
    pub effect: Effect,
}

const TABLE: [(&[i16], &[ErrorCode], Effect); 11] = [
    (
        &[PRODUCE, FETCH],
        &[NotLeaderOrFollower, KafkaStorageError],
        Effect::Retriable,
    ),
    (&[PRODUCE], &[NotEnoughReplicas], Effect::Retriable),
    (
        &[PRODUCE, COMMIT, TXN_COMMIT],
        &[RequestTimedOut],
        Effect::Handled,
    ),
    (
        &[PRODUCE],
        &[MessageTooLarge, InvalidRecord, TransactionAbortable],
        Effect::Permanent,
    ),
    (
        &[PRODUCE, FETCH, COMMIT, TXN_COMMIT],
        &[TopicAuthorizationFailed],
        Effect::Permanent,
    ),
    (
        &[COMMIT, TXN_COMMIT, INIT, END],
        &[NotCoordinator, CoordinatorLoadInProgress],
        Effect::Retriable,
    ),
    (
        &[COMMIT, TXN_COMMIT, INIT],
        &[CoordinatorNotAvailable],
        Effect::Retriable,
    ),
    // The coordinator has written the transaction's outcome, but its replicas were too slow.
    (&[END], &[CoordinatorNotAvailable], Effect::Handled),
    (&[INIT, END], &[ConcurrentTransactions], Effect::Retriable),
    (
        &[COMMIT, TXN_COMMIT],
        &[GroupAuthorizationFailed],
        Effect::Permanent,
    ),
    (
        &[TXN_COMMIT, INIT, END],
        &[TransactionalIdAuthorizationFailed],
        Effect::Permanent,
    ),
];

/// The errors that the relay may return for an API.
pub fn of_api(key: i16) -> impl Iterator<Item = Refusal> {
    let rows = TABLE.iter().filter(move |it| it.0.contains(&key));
    rows.flat_map(move |&(_, codes, effect)| {
        codes.iter().map(move |&code| Refusal { key, code, effect })
    })
}

impl Refusal {
    /// Whether a broker can return this error for this request.
    pub fn applies_to(&self, request: &Request) -> bool {
        match request {
            // Only a write that waits for replicas can lack them.
            Request::Produce(it) if matches!(self.code, NotEnoughReplicas | RequestTimedOut) => {
                it.acks == -1
            }
            Request::Produce(it) if self.code == TransactionAbortable => {
                it.transactional_id.is_some()
            }
            Request::InitProducerId(it) => {
                it.transactional_id.is_some() || self.code == CoordinatorLoadInProgress
            }
            _ => true,
        }
    }

    /// For how long a broker would also refuse the batches that a producer has sent behind the refused one.
    pub fn outlasts_request_by(&self) -> Option<Duration> {
        match (self.effect, self.code) {
            // The client may give the refused batch up, or retry it elsewhere.
            (Effect::Retriable, _) => Some(Duration::from_secs(1)),
            // Later batches than those in flight belong to the next transaction.
            (_, TransactionAbortable) => Some(Duration::from_millis(20)),
            _ => None,
        }
    }

    /// Whether the broker must see the request. It must see each Fetch, or its session would fall behind the client's.
    pub fn is_forwarded(&self) -> bool {
        self.effect == Effect::Handled || self.key == FETCH
    }

    /// Returns the response that takes the place of the broker's. Returns `None` if a Fetch response has no partition
    /// to put the error on.
    pub fn replace(&self, request: &Request, response: &Response) -> Option<Response> {
        let Response::Fetch(fetched) = response else {
            return Some(self.response(request));
        };
        let mut fetched = fetched.clone();
        let parts = fetched.topics.iter_mut().flat_map(|it| &mut it.partitions);
        let count = parts
            .map(|it| *it = PartitionFetched::failed(it.index, self.code))
            .count();
        (count > 0).then_some(Response::Fetch(fetched))
    }

    /// Builds the response in which every part of the request has this error.
    pub fn response(&self, request: &Request) -> Response {
        let (error, producer_id, producer_epoch) = (self.code, -1, -1);
        let outcome = |index| PartitionOutcome { index, error };
        match request {
            Request::Produce(it) => {
                let error = match error {
                    TransactionAbortable if !it.knows_abortable => InvalidTxnState,
                    other => other,
                };
                let failed = |it: &PartitionProduce| PartitionProduced {
                    index: it.index,
                    error,
                    base_offset: -1,
                    ..Default::default()
                };
                let topics = it.topics.iter().map(|it| {
                    TopicProduced::new(it.topic.clone(), it.partitions.iter().map(failed).collect())
                });
                Response::Produce(ProduceResponse {
                    topics: topics.collect(),
                    ..Default::default()
                })
            }
            Request::OffsetCommit(it) => {
                let topics = it.topics.iter().map(|it| {
                    let parts = it.partitions.iter().map(|it| outcome(it.index));
                    TopicOutcomes::new(it.topic.clone(), parts.collect())
                });
                Response::OffsetCommit(OffsetCommitResponse {
                    topics: topics.collect(),
                })
            }
            Request::TxnOffsetCommit(it) => {
                let topics = it.topics.iter().map(|it| {
                    let parts = it.partitions.iter().map(|it| outcome(it.index));
                    TopicOutcomes::new(seedlog_net::consumer::topic_ref(&it.name), parts.collect())
                });
                Response::TxnOffsetCommit(TxnOffsetCommitResponse {
                    topics: topics.collect(),
                })
            }
            Request::InitProducerId(_) => Response::InitProducerId(InitProducerIdResponse {
                error,
                producer_id,
                producer_epoch,
            }),
            Request::EndTxn(_) => Response::EndTxn(EndTxnResponse {
                error,
                producer_id,
                producer_epoch,
            }),
            _ => Response::Nothing,
        }
    }
}
