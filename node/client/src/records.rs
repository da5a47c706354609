//! Builds Produce and Fetch requests, and requests producer ids.

use std::collections::BTreeMap;

use bytes::Bytes;
use seedlog_core::api::*;
use seedlog_core::work::plain;
use seedlog_net::consumer::{self, ReadLimits, topic_fetch};
use seedlog_net::proxy::{self, Session};

use crate::error::{ClientError, check_code, with_retries};
use crate::response;
use crate::routing::Client;
use crate::topics::Isolation;

/// The maximum size of a decompressed batch.
pub const DECOMPRESSED_BYTES_MAX: u64 = 256 << 20;

/// The limits of a command, which reads whatever the broker has accepted.
pub const READ_LIMITS: ReadLimits = ReadLimits {
    decompress: |attributes, records| plain(attributes, records, DECOMPRESSED_BYTES_MAX).ok(),
    headers_max: usize::MAX,
    header_name_bytes_max: usize::MAX,
};

/// Parses Kafka's `isolation.level`.
pub fn isolation(text: &str) -> Result<Isolation, &'static str> {
    match text {
        "read_committed" => Ok(Isolation::ReadCommitted),
        "read_uncommitted" => Ok(Isolation::ReadUncommitted),
        _ => Err("expected read_committed or read_uncommitted"),
    }
}

/// Requests a producer id and epoch.
pub fn new_producer(client: &mut Client) -> Result<Session, ClientError> {
    init_producer(client, InitProducerIdRequest::default(), "a producer id")
}

/// Sends InitProducerId. `subject` names the request in an error.
pub fn init_producer(
    client: &mut Client,
    request: InitProducerIdRequest,
    subject: &str,
) -> Result<Session, ClientError> {
    let transactional_id = request.transactional_id.clone();
    let request = Request::InitProducerId(request);
    with_retries(|| {
        let response = response!(InitProducerId, client.call_with_reconnect(&request)?);
        check_code(response.error, subject, None)?;
        Ok(Session {
            id: response.producer_id,
            epoch: response.producer_epoch,
            transactional_id: transactional_id.clone(),
        })
    })
}

/// Builds a produce request for one batch, with acks=all.
pub fn produce_request(topic: &str, index: i32, batch: Bytes) -> Request {
    Request::Produce(ProduceRequest {
        timeout_ms: produce_timeout_ms(),
        ..proxy::produce_request(topic, index, batch)
    })
}

pub(crate) fn produce_timeout_ms() -> i32 {
    // Without a controller, a dead replica never leaves the ISR.
    if crate::outage::is_known() {
        5_000
    } else {
        30_000
    }
}

/// Checks the response to a Produce of one batch. Returns the batch's base offset.
pub fn base_offset(topic: &str, response: &Response) -> Result<i64, ClientError> {
    let Response::Produce(produced) = response else {
        return Err(ClientError::unexpected(response));
    };
    let Some(part) = produced.topics.first().and_then(|it| it.partitions.first()) else {
        return Err(ClientError::unexpected(response));
    };
    let subject = format!("produce to {topic}/{}", part.index);
    check_code(part.error, &subject, part.error_message.as_deref()).map(|()| part.base_offset)
}

/// Builds a request that fetches each partition from its offset in `next`.
pub fn fetch_request(topic: TopicRef, next: &BTreeMap<i32, i64>, isolation: Isolation) -> Request {
    fetch_topics_request([(topic, next)], isolation)
}

/// [`fetch_request`] for several topics.
pub fn fetch_topics_request<'a>(
    topics: impl IntoIterator<Item = (TopicRef, &'a BTreeMap<i32, i64>)>,
    isolation: Isolation,
) -> Request {
    let topics = topics.into_iter().map(|(topic, next)| {
        let positions = next.iter().map(|(index, offset)| (*index, *offset));
        topic_fetch(topic, positions, 4 << 20)
    });
    Request::Fetch(consumer::fetch_request(
        topics.collect(),
        isolation,
        500,
        16 << 20,
    ))
}
