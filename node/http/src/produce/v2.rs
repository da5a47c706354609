//! `POST /topics/TOPIC` and `POST /topics/TOPIC/partitions/N`.

use bytes::Bytes;
use hyper::StatusCode;
use seedlog_net::records::Record;
use serde::de::IgnoredAny;
use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;

use super::producer::Producer;
use super::request::{self, Delivery, Destination, Draft, Headers, RECORDS_MAX};
use crate::call::{Call, Format};
use crate::error::ApiError;
use crate::json::{self, List, Object};
use crate::reply::{self, Reply};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Body<'a> {
    #[serde(borrow)]
    records: List<Object<Entry<'a>>, RECORDS_MAX>,
    key_schema: Option<IgnoredAny>,
    key_schema_id: Option<IgnoredAny>,
    value_schema: Option<IgnoredAny>,
    value_schema_id: Option<IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry<'a> {
    #[serde(borrow)]
    key: Option<&'a RawValue>,
    value: Option<&'a RawValue>,
    partition: Option<i32>,
    headers: Headers<'a>,
}

fn field(body: &Bytes, format: Format, raw: Option<&RawValue>) -> Result<Option<Bytes>, ApiError> {
    let Some(raw) = raw else {
        return Ok(None);
    };
    Ok(Some(match format {
        Format::Json => json::stored(body, raw.get())?,
        Format::Binary => json::base64(
            &json::string(raw, "a binary key or value")?,
            "a key or value",
        )?,
    }))
}

fn parse(body: &Bytes, format: Format, partition: Option<i32>) -> Result<Vec<Draft>, ApiError> {
    let parsed: Body = json::parse(body)?;
    if [
        parsed.key_schema,
        parsed.key_schema_id,
        parsed.value_schema,
        parsed.value_schema_id,
    ]
    .iter()
    .any(Option::is_some)
    {
        return Err(ApiError::invalid(
            "Seedlog has no schema registry, so it takes no schema",
        ));
    }
    if parsed.records.0.is_empty() {
        return Err(ApiError::invalid("records is empty"));
    }
    let (timestamp, mut drafts) = (
        request::now_ms(),
        Vec::with_capacity(parsed.records.0.len()),
    );
    for Object(entry) in parsed.records.0 {
        if partition.zip(entry.partition).is_some_and(|(a, b)| a != b) {
            return Err(ApiError::invalid(
                "a record names another partition than the path",
            ));
        }
        let record = Record {
            offset: 0,
            timestamp,
            key: field(body, format, entry.key)?,
            value: field(body, format, entry.value)?,
            headers: request::decode_headers(entry.headers)?,
        };
        drafts.push((partition.or(entry.partition), record));
    }
    Ok(drafts)
}

fn encode(deliveries: &[Delivery]) -> Vec<u8> {
    let (mut out, mut digits) = (
        String::with_capacity(64 * (deliveries.len() + 1)),
        itoa::Buffer::new(),
    );
    out += "{\"offsets\":[";
    for (index, outcome) in deliveries {
        match outcome {
            Ok(written) => {
                out += "{\"partition\":";
                out += digits.format(*index);
                out += ",\"offset\":";
                out += digits.format(written.offset);
                out += ",\"error_code\":null,\"error\":null},";
            }
            Err(error) => {
                let code = if error.code == ApiError::RETRIABLE {
                    error.code
                } else {
                    ApiError::PERMANENT
                };
                out += &format!(
                    "{},",
                    json!({"partition": index, "offset": null, "error_code": code, "error": error.message})
                );
            }
        }
    }
    out.pop();
    out += "],\"key_schema_id\":null,\"value_schema_id\":null}\n";
    out.into_bytes()
}

pub async fn produce(
    producer: &Producer,
    mut call: Call,
    topic: &str,
    partition: Option<i32>,
) -> Result<Reply, ApiError> {
    let (format, own) = (
        call.content_format()?,
        request::own_producer(&call, partition.is_some())?,
    );
    let key = request::idempotency_key(&call)?;
    request::check_quota(&call)?;
    producer.writers().check(&call.client, topic).await?;
    let mut drafts = parse(&call.read_body().await?, format, partition)?;
    request::check_quota(&call)?;
    request::charge(&mut call, drafts.iter().map(|it| &it.1), key.as_deref())?;
    for (nth, (_, record)) in drafts.iter_mut().enumerate() {
        request::add_idempotency_key(record, key.as_deref(), nth);
    }
    let leaders = request::leaders(&call, topic, &drafts).await?;
    if let Some(index) = drafts
        .iter()
        .filter_map(|it| it.0)
        .find(|it| !leaders.has(*it))
    {
        return Err(ApiError::no_partition(topic, index));
    }
    let destination = Destination {
        topic,
        leaders: &leaders,
        turn: call.client.brokers.next_turn(),
    };
    let deliveries = request::deliver(producer, &mut call, destination, drafts, own).await;
    request::require_success(deliveries.iter().map(|it| it.1.as_ref().err()))?;
    // The request's charge covers the response, so a full pool cannot hide an acknowledgement.
    Ok(reply::whole(
        StatusCode::OK,
        reply::JSON,
        call.charge.attach(encode(&deliveries)),
    ))
}
