//! The records that one fetch has locked for an HTTP client. Those that the client does not get spend no attempt.

use std::collections::BTreeMap;
use std::panic::resume_unwind;

use seedlog_client::response;
use seedlog_core::api::AcknowledgeType::Release;
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::work::{PLAIN_BATCH_MAX, plain};
use seedlog_net::consumer::{Outcomes, ReadError, ReadLimits, Worker, read_acquired};
use seedlog_net::records::Borrowed;
use tokio::task::spawn_local;

use super::acknowledge::Receipt;
use super::worker::send_to_leader;
use crate::batches::READ_LIMITS;
use crate::client::Client;
use crate::error::{ApiError, check};
use crate::format::Format;
use crate::http_request::HttpRequest;
use crate::reply::Reply;
use crate::{page, workers};

/// A response takes no further record once it has so many bytes of JSON.
const ENCODED_BYTES_MAX: usize = 2 << 20;
/// The largest record that is taken out of a compressed batch.
const EXPANDED_RECORD_MAX: usize = 8 << 20;
/// A worker cannot skip a batch as a reader of the log can, so it reads every batch that the broker takes.
const LIMITS: ReadLimits = ReadLimits {
    decompress: |attributes, records| plain(attributes, records, PLAIN_BATCH_MAX).ok(),
    ..READ_LIMITS
};

/// A response's JSON, and the acknowledgements for the acquired offsets that it lacks.
#[derive(Default)]
struct Encoded {
    json: Vec<u8>,
    /// Gaps, and the records that have not fitted.
    left_out: BTreeMap<i32, Outcomes>,
    /// The records that HTTP cannot show. They stay away for a lock duration, so that later ones get their turn.
    unreadable: BTreeMap<i32, Outcomes>,
    error: Option<ApiError>,
}

fn size_of_record(record: &Borrowed) -> usize {
    let headers = record
        .headers
        .iter()
        .flat_map(|(name, value)| [Some(*name), *value]);
    let fields = [record.key, record.value].into_iter().chain(headers);
    fields.flatten().map(<[u8]>::len).sum()
}

impl Encoded {
    fn add(&mut self, worker: &Worker, part: &SharePartitionFetched, format: Format) {
        let (topic, index, out) = (&worker.topic.name, part.index, &mut self.json);
        let (mut offsets, size_max) = (Vec::new(), EXPANDED_RECORD_MAX.max(part.bytes()));
        let (left_out, failed) = read_acquired(part, LIMITS, |record, _, range| {
            if out.len() >= ENCODED_BYTES_MAX {
                return Some(Release);
            }
            if size_of_record(&record) > size_max {
                offsets.push(record.offset);
                return None;
            }
            let receipt = Receipt {
                member_id: worker.member_id.clone(),
                topic: topic.clone(),
                index,
                offset: record.offset,
            };
            let (separator, count) = (if out.is_empty() { '[' } else { ',' }, range.delivery_count);
            out.extend(
                format!("{separator}{{\"receipt\":\"{receipt}\",\"delivery_count\":{count},")
                    .bytes(),
            );
            out.extend(&page::encode(format, topic, index, &record.into())[1..]);
            None
        });
        let why = match failed
            .as_ref()
            .map(|it| it.error)
            .filter(|_| offsets.is_empty())
        {
            Some(ReadError::Malformed(why)) => why,
            Some(ReadError::Decompression { .. }) => "its batch cannot be decompressed",
            None => "it expands to more than 8 MiB",
        };
        offsets.extend(failed.into_iter().flat_map(|it| it.offsets));
        if let Some(first) = offsets.first() {
            let text = format!(
                "{topic}/{index}: cannot read offset {first}: {why}; it stays in the queue for a Kafka client"
            );
            self.error = Some(ApiError::new(ApiError::PERMANENT, text));
        }
        if part.error != ErrorCode::None {
            let subject = format!("{topic}/{index}");
            self.error = Some(ApiError::kafka(
                part.error,
                &subject,
                part.error_message.as_deref(),
            ));
        }
        self.left_out.insert(index, left_out);
        self.unreadable
            .insert(index, offsets.into_iter().map(|it| (it, Release)).collect());
    }
}

/// The result of one fetch. If it is dropped without a reply, the leader gets all its records back.
pub struct Delivery {
    client: Client,
    worker: Worker,
    /// A partition of the fetch, by which its leader is found.
    index: i32,
    response: Option<Result<Response, ErrorCode>>,
    may_hold_locks: bool,
}

impl Delivery {
    /// Sends a fetch. It outlives an HTTP client that leaves, because it may still acquire records then.
    pub async fn fetch(
        client: &Client,
        worker: Worker,
        index: i32,
        request: ShareFetchRequest,
    ) -> Delivery {
        let (client, request) = (client.clone(), Request::ShareFetch(request));
        let task = spawn_local(async move {
            let call =
                client
                    .brokers
                    .call_leader(&worker.topic.name, index, &client.identity, request);
            let response = call.await;
            let may_hold_locks = match &response {
                Ok(Response::ShareFetch(it)) => {
                    let mut partitions = it.topics.iter().flat_map(|it| &it.partitions);
                    partitions.any(|it| !it.acquired.is_empty())
                }
                other => other
                    .as_ref()
                    .is_err_and(|it| *it == ErrorCode::RequestTimedOut),
            };
            Delivery {
                client,
                worker,
                index,
                response: Some(response),
                may_hold_locks,
            }
        });
        task.await
            .unwrap_or_else(|it| resume_unwind(it.into_panic()))
    }

    /// Returns the reply with the records, or `None` if there is no record. Fails if a partition has failed instead.
    pub async fn respond(
        mut self,
        http: &HttpRequest,
        format: Format,
    ) -> Result<Option<Reply>, ApiError> {
        let subject = format!("{}/{}", self.worker.topic.name, self.index);
        let response = self.response.take().expect("a delivery responds once");
        let response = response!(
            ShareFetch,
            response.map_err(|it| ApiError::kafka(it, &subject, None))?
        );
        check(
            response.error,
            &format!("share group {}", self.worker.group),
        )?;
        let parts = Vec::from_iter(response.topics.into_iter().flat_map(|it| it.partitions));
        let permit = http.limits.encoders.clone().try_acquire_owned();
        let bytes = parts
            .iter()
            .filter(|_| permit.is_ok())
            .map(|it| it.bytes())
            .sum();
        let worker = self.worker.clone();
        let job = workers::run(bytes, move || {
            let (mut encoded, _permit) = (Encoded::default(), permit);
            parts.iter().for_each(|it| encoded.add(&worker, it, format));
            encoded
        });
        let mut encoded = job.await;
        let reply = if encoded.json.is_empty() {
            encoded.error.map_or(Ok(None), Err)
        } else {
            encoded.json.push(b']');
            Ok(Some(http.encoded(encoded.json)?))
        };
        self.may_hold_locks = false;
        self.give_back(encoded.left_out, 0);
        self.give_back(encoded.unreadable, i32::MAX);
        reply
    }

    fn give_back(&self, mut outcomes: BTreeMap<i32, Outcomes>, delay_ms: i32) {
        outcomes.retain(|_, it| !it.is_empty());
        if !outcomes.is_empty() {
            let mut request = self.worker.acknowledge(&outcomes);
            request.undelivered_delay_ms = delay_ms;
            self.send(request);
        }
    }

    /// Offsets whose acknowledgement fails come again when their locks time out.
    fn send(&self, request: ShareAcknowledgeRequest) {
        let (client, worker, index) = (self.client.clone(), self.worker.clone(), self.index);
        spawn_local(async move { send_to_leader(&client, &worker, index, request).await });
    }
}

impl Drop for Delivery {
    fn drop(&mut self) {
        if self.may_hold_locks {
            self.send(self.worker.give_back_all());
        }
    }
}
