//! What the produce routes share: the choice of partitions, and the opt-in to idempotence.

use std::rc::Rc;

use bytes::Bytes;
use seedlog_client::partitioner::hash_of;
use seedlog_client::response;
use seedlog_core::api::{InitProducerIdRequest, Request};
use seedlog_core::image::QuotaKind;
use seedlog_net::proxy::{Submission, Written};
use seedlog_net::records::{self, Record};
use seedlog_schema::wire;
use serde_json::json;

use super::producer::Producer;
use crate::body::COPIES;
use crate::client::with_retries;
use crate::error::{ApiError, check};
use crate::http_request::HttpRequest;
use crate::memory::{Charge, Pool};
use crate::reply::Reply;
use seedlog_handle::brokers::Leaders;

pub const RECORDS_MAX: usize = 10_000;
/// The memory of a record and of a header, beside their bytes. A record's includes its part of the response.
const RECORD_BYTES: usize = 512;
const HEADER_BYTES: usize = 128;
const IDEMPOTENCY_KEY: &str = "Idempotency-Key";
const IDEMPOTENCY_KEY_BYTES_MAX: usize = 255;

/// A record's key for 0, and its value for 1.
pub fn part(record: &mut Record, nth: usize) -> &mut Option<Bytes> {
    if nth == 0 {
        &mut record.key
    } else {
        &mut record.value
    }
}

/// Replaces a key or value by its encoding. A header that names another schema would win over the prefix, so it goes.
pub fn set_encoded(record: &mut Record, nth: usize, id: i32, encoded: &[u8]) {
    *part(record, nth) = Some(wire::frame(id, encoded).into());
    record.headers.retain(|it| it.0 != wire::HEADERS[nth]);
}

/// A record, and its partition if the client has named one.
pub type Draft = (Option<i32>, Record);

/// A record's partition, and what has become of it.
pub type Delivery = (i32, Result<Written, ApiError>);

/// `POST /producers`.
pub async fn new_producer(http: &HttpRequest) -> Result<Reply, ApiError> {
    let id = with_retries(async || {
        let request = Request::InitProducerId(InitProducerIdRequest::default());
        let told = response!(InitProducerId, http.client.call(request).await?);
        check(told.error, "a producer id").map(|()| told.producer_id)
    });
    http.json(&json!({"producer_id": id.await?}))
}

/// The producer id, epoch and sequence of a client that numbers its records.
pub fn own_producer(
    http: &HttpRequest,
    names_partition: bool,
) -> Result<Option<records::Producer>, ApiError> {
    let (id, sequence) = match (
        http.header("seedlog-producer"),
        http.header("seedlog-sequence"),
    ) {
        (None, None) => return Ok(None),
        _ if !names_partition => {
            return Err(ApiError::invalid(
                "Seedlog-Producer and Seedlog-Sequence need the route /topics/TOPIC/partitions/N",
            ));
        }
        (id, sequence) => (
            id.and_then(|it| it.parse().ok()),
            sequence.and_then(|it| it.parse().ok()),
        ),
    };
    match (id, sequence) {
        (Some(id @ 0..), Some(sequence @ 0..)) => Ok(Some((id, 0, sequence))),
        _ => Err(ApiError::invalid(
            "Seedlog-Producer and Seedlog-Sequence must both be numbers, 0 or greater",
        )),
    }
}

/// Fails while the client's quota is in debt. A route checks before its body and after, because that may take long.
pub fn check_quota(http: &HttpRequest) -> Result<(), ApiError> {
    http.client.check_quota(QuotaKind::Produce)
}

/// The value of `Idempotency-Key`.
pub fn idempotency_key(http: &HttpRequest) -> Result<Option<String>, ApiError> {
    match http.head.headers.get(IDEMPOTENCY_KEY).map(|it| it.to_str()) {
        None => Ok(None),
        Some(Ok(key)) if key.len() <= IDEMPOTENCY_KEY_BYTES_MAX => Ok(Some(key.into())),
        Some(_) => Err(ApiError::invalid(format!(
            "{IDEMPOTENCY_KEY} must be at most {IDEMPOTENCY_KEY_BYTES_MAX} bytes of ASCII"
        ))),
    }
}

/// Adds the header by which a consumer knows a repeat of the request's `nth` record.
pub fn add_idempotency_key(record: &mut Record, key: Option<&str>, nth: usize) {
    let header = key.map(|key| (IDEMPOTENCY_KEY.into(), Some(format!("{key}:{nth}").into())));
    record.headers.extend(header);
}

/// Finds or creates the topic. It uses the broker's rights, so the caller must have checked that the client may write.
pub async fn leaders(
    http: &HttpRequest,
    topic: &str,
    drafts: &[Draft],
) -> Result<Rc<Leaders>, ApiError> {
    match http.client.brokers.leaders(topic).await {
        Ok(leaders)
            if drafts
                .iter()
                .all(|it| it.0.is_none_or(|index| leaders.has(index))) =>
        {
            Ok(leaders)
        }
        _ => Ok(http
            .client
            .brokers
            .learn(&http.client.topic(topic, true).await?)),
    }
}

/// Charges decoded records, which may take far more than their body. It must come before any wait.
pub fn charge<'a>(
    pool: &Pool,
    charge: &mut Charge,
    records: impl Iterator<Item = &'a Record>,
    key: Option<&str>,
) -> Result<(), ApiError> {
    let beside = RECORD_BYTES + key.map_or(0, |it| HEADER_BYTES + COPIES * it.len());
    let bytes = records
        .map(|it| beside + HEADER_BYTES * it.headers.len())
        .sum();
    pool.take(charge, bytes)
}

/// Where a request's records go.
pub struct Destination<'a> {
    pub topic: &'a str,
    pub leaders: &'a Leaders,
    /// Chooses the partition of the keyless records.
    pub turn: u32,
}

/// Writes records whose partitions exist, and returns when each is acknowledged or has failed.
pub async fn deliver(
    producer: &Producer,
    http: &mut HttpRequest,
    Destination {
        topic,
        leaders,
        turn,
    }: Destination<'_>,
    drafts: Vec<Draft>,
    own: Option<records::Producer>,
) -> Vec<Delivery> {
    let count = leaders.nodes.len().max(1) as u32;
    // The keyless records of a request share a partition, preferably one with a leader.
    let first = turn % count;
    let mut candidates = (first..count).chain(0..first).map(|it| it as i32);
    let keyless = candidates
        .find(|it| leaders.of(*it).is_some())
        .unwrap_or(first as i32);
    let records = Vec::from_iter(drafts.into_iter().map(|(index, record)| {
        let by_key = || {
            record
                .key
                .as_ref()
                .map_or(keyless, |key| (hash_of(key) % count) as i32)
        };
        (index.unwrap_or_else(by_key), record)
    }));
    let indexes = Vec::from_iter(records.iter().map(|it| it.0));
    let submission = Submission {
        identity: http.client.identity.clone(),
        topic: topic.into(),
        records,
        producer: own,
    };
    let (outcomes, charge) = producer
        .produce(submission, std::mem::take(&mut http.charge))
        .await;
    http.charge = charge;
    let each = indexes.into_iter().zip(outcomes);
    each.map(|(index, it)| {
        (
            index,
            it.map_err(|it| ApiError::of_record(&it, topic, index)),
        )
    })
    .collect()
}

/// Fails if no record is acknowledged, because many clients look only at the status. An error that leaves a record in
/// doubt goes first.
pub fn require_success<'a>(
    errors: impl Iterator<Item = Option<&'a ApiError>>,
) -> Result<(), ApiError> {
    let all = errors.collect::<Option<Vec<_>>>().unwrap_or_default();
    let worst = all.iter().find(|it| it.is_in_doubt).or(all.first());
    worst.map_or(Ok(()), |it| Err((*it).clone()))
}
