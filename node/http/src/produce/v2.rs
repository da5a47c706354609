//! `POST /topics/TOPIC` and `POST /topics/TOPIC/partitions/N`.

use bytes::Bytes;
use hyper::StatusCode;
use seedlog_net::records::Record;
use serde::de::IgnoredAny;
use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;

use super::headers::Headers;
use super::producer::Producer;
use super::request::{self, Delivery, Destination, Draft, RECORDS_MAX};
use crate::error::ApiError;
use crate::http_request::{Format, HttpRequest};
use crate::json::{self, List, Object};
use crate::reply::{self, Reply};
use crate::scalars::Integer;
use crate::workers;

const EXAMPLE: &str = r#"a body looks like {"records": [{"key": "ann", "value": {"page": "/"}}]}"#;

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
    partition: Option<Integer<i32>>,
    headers: Option<Headers>,
}

/// The format of one key or value. The format text stores anything but a string as JSON.
fn format_of(raw: &RawValue, of_body: Format) -> Format {
    match of_body {
        Format::Text if !raw.get().starts_with('"') => Format::Json,
        other => other,
    }
}

fn field(body: &Bytes, format: Format, raw: &RawValue) -> Result<Bytes, ApiError> {
    match format_of(raw, format) {
        Format::Json => json::stored(body, raw.get()),
        Format::Text => Ok(json::string(raw, "a key or value")?.into_owned().into()),
        Format::Binary => json::base64(
            &json::string(raw, "a binary key or value")?,
            "a key or value",
        ),
    }
}

/// The options of a request that its body's parser needs.
#[derive(Clone, Copy)]
struct Options {
    format: Format,
    /// The partition that the path names.
    partition: Option<i32>,
    has_verbatim_keys: bool,
    refuses_schema: bool,
}

fn key(body: &Bytes, options: Options, raw: &RawValue) -> Result<Bytes, ApiError> {
    let bytes = field(body, options.format, raw)?;
    Ok(match format_of(raw, options.format) {
        Format::Json => json::key(bytes, options.has_verbatim_keys),
        Format::Text | Format::Binary => bytes,
    })
}

/// `format=text` spares the users of `curl --json` a content type. Like any unknown parameter, another value is ignored.
fn body_format(http: &HttpRequest) -> Result<Format, ApiError> {
    Ok(
        match (http.content_format()?, http.parameter("format", "")) {
            (Format::Json, Ok(Some(Format::Text))) => Format::Text,
            (by_type, _) => by_type,
        },
    )
}

fn parse(body: &Bytes, options: Options) -> Result<Vec<Draft>, ApiError> {
    let Options {
        format, partition, ..
    } = options;
    let parsed: Body = json::parse(body)
        .map_err(|it| ApiError::new(it.code, format!("{}; {EXAMPLE}", it.message)))?;
    if options.refuses_schema {
        request::refuse_schema(&[
            parsed.key_schema,
            parsed.key_schema_id,
            parsed.value_schema,
            parsed.value_schema_id,
        ])?;
    }
    if parsed.records.0.is_empty() {
        return Err(ApiError::invalid("records is empty"));
    }
    let (timestamp, mut drafts) = (
        seedlog_client::clock::now_ms(),
        Vec::with_capacity(parsed.records.0.len()),
    );
    for Object(entry) in parsed.records.0 {
        let record = Record {
            offset: 0,
            timestamp,
            key: entry.key.map(|it| key(body, options, it)).transpose()?,
            value: entry.value.map(|it| field(body, format, it)).transpose()?,
            headers: entry.headers.unwrap_or_default().decode()?,
        };
        drafts.push((entry.partition.map(|Integer(it)| it).or(partition), record));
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

/// Reads the body's records, and charges them.
async fn read_records(
    http: &mut HttpRequest,
    options: Options,
    key: Option<String>,
) -> Result<Vec<Draft>, ApiError> {
    let body = http.read_body().await?;
    let pool = http.limits.pool.clone();
    let mut charge = std::mem::take(&mut http.charge);
    let job = workers::run(body.len(), move || {
        let mut drafts = parse(&body, options)?;
        let records = drafts.iter().map(|(_, record)| record);
        request::charge(&pool, &mut charge, records, key.as_deref())?;
        for (nth, (_, record)) in drafts.iter_mut().enumerate() {
            request::add_idempotency_key(record, key.as_deref(), nth);
        }
        Ok::<_, ApiError>((drafts, charge))
    });
    let (drafts, charge) = job.await?;
    http.charge = charge;
    Ok(drafts)
}

pub async fn produce(
    producer: &Producer,
    mut http: HttpRequest,
    topic: &str,
    partition: Option<i32>,
) -> Result<Reply, ApiError> {
    let options = Options {
        format: body_format(&http)?,
        partition,
        has_verbatim_keys: http.has_verbatim_keys,
        // The other content types name a format without a schema, and Confluent's proxy then ignores one.
        refuses_schema: http.media_type() == reply::JSON,
    };
    let own = request::own_producer(&http, partition.is_some())?;
    let key = request::idempotency_key(&http)?;
    request::check_quota(&http)?;
    producer.writers().check(&http.client, topic).await?;
    let drafts = read_records(&mut http, options, key).await?;
    if own.is_some() && drafts.iter().any(|(named, _)| *named != partition) {
        return Err(ApiError::invalid(
            "a record names another partition than the path, which Seedlog-Sequence counts in",
        ));
    }
    request::check_quota(&http)?;
    let leaders = request::leaders(&http, topic, &drafts).await?;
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
        turn: http.client.brokers.next_turn(),
    };
    let deliveries = request::deliver(producer, &mut http, destination, drafts, own).await;
    request::require_success(deliveries.iter().map(|it| it.1.as_ref().err()))?;
    // The request's charge covers the response, so a full pool cannot hide an acknowledgement.
    Ok(reply::whole(
        StatusCode::OK,
        reply::JSON,
        http.charge.attach(encode(&deliveries)),
    ))
}
