//! Builds Produce and Fetch requests, and requests producer ids.

use std::collections::BTreeMap;

use bytes::Bytes;
use seedlog_core::api::*;
use seedlog_net::consumer::{self, topic_fetch};

use crate::error::{check_code, with_retries, ClientError};
use crate::response;
use crate::routing::Client;
use crate::topics::{topic_ref, Isolation};

/// The maximum size of a decompressed batch.
pub const DECOMPRESSED_BYTES_MAX: u64 = 256 << 20;

/// Requests a producer id and epoch.
pub fn new_producer(client: &mut Client) -> Result<(i64, i16), ClientError> {
    init_producer(client, InitProducerIdRequest::default(), "a producer id")
}

/// Sends InitProducerId, and returns the producer id and epoch. `subject` names the request in an error.
pub fn init_producer(
    client: &mut Client,
    request: InitProducerIdRequest,
    subject: &str,
) -> Result<(i64, i16), ClientError> {
    let request = Request::InitProducerId(request);
    with_retries(|| {
        let response = response!(InitProducerId, client.call_with_reconnect(&request)?);
        check_code(response.error, subject, None)?;
        Ok((response.producer_id, response.producer_epoch))
    })
}

/// Builds a produce request for one batch, with acks=all.
pub fn produce_request(topic: &str, index: i32, batch: Bytes) -> Request {
    Request::Produce(produce_of(topic, index, batch))
}

/// The body of [`produce_request`].
pub fn produce_of(topic: &str, index: i32, batch: Bytes) -> ProduceRequest {
    let partitions = vec![PartitionProduce {
        index,
        records: Some(batch),
    }];
    ProduceRequest {
        acks: -1,
        // Without a controller, a dead replica never leaves the ISR.
        timeout_ms: if crate::outage::is_known() {
            5_000
        } else {
            30_000
        },
        zstd_allowed: true,
        by_id: false,
        topics: vec![TopicProduce {
            topic: topic_ref(topic),
            partitions,
        }],
        ..Default::default()
    }
}

/// Builds a request that fetches each partition from its offset in `next`.
pub fn fetch_request(topic: TopicRef, next: &BTreeMap<i32, i64>, isolation: Isolation) -> Request {
    let positions = next.iter().map(|(index, offset)| (*index, *offset));
    let topics = vec![topic_fetch(topic, positions, 4 << 20)];
    Request::Fetch(consumer::fetch_request(topics, isolation, 500, 16 << 20))
}
