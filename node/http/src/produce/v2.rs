//! `POST /topics/TOPIC` and `POST /topics/TOPIC/partitions/N`.

use bytes::Bytes;
use hyper::StatusCode;
use seedlog_net::records::Record;
use seedlog_schema::job::Style;
use seedlog_schema::schema::SchemaType;
use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;

use super::headers::Headers;
use super::producer::Producer;
use super::request::{self, Delivery, Destination, Draft, RECORDS_MAX};
use crate::error::ApiError;
use crate::format::Format;
use crate::http_request::HttpRequest;
use crate::json::{self, List, Object};
use crate::registry::{RecordEncoder, SchemaChoice};
use crate::reply::{self, Reply};
use crate::scalars::Integer;
use crate::workers;

/// Confluent's codes: the keys lack a schema, with the next one the values do, and a record does not fit its schema.
const NO_SCHEMA: u16 = 42201;
const MISFIT: u16 = 42203;

const SCHEMA_ADVICE: &str = "a schema needs a Content-Type such as application/vnd.kafka.avro.v2+json, or the route of \
                             version 3, on a listener with the option registry";
const EXAMPLE: &str = r#"a body looks like {"records": [{"key": "ann", "value": {"page": "/"}}]}"#;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Body<'a> {
    #[serde(borrow)]
    records: List<Object<Entry<'a>>, RECORDS_MAX>,
    key_schema: Option<&'a RawValue>,
    key_schema_id: Option<&'a RawValue>,
    value_schema: Option<&'a RawValue>,
    value_schema_id: Option<&'a RawValue>,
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
        Format::Json | Format::Decoded | Format::Native(_) => json::stored(body, raw.get()),
        Format::Text => Ok(json::string(raw, "a key or value")?.into_owned().into()),
        Format::Binary | Format::BinaryDecoded => json::base64(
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
        Format::Json | Format::Native(_) => json::key(bytes, options.has_verbatim_keys),
        _ => bytes,
    })
}

/// `format=text` and `format=binary` spare the users of `curl --json` a content type.
fn body_format(http: &HttpRequest) -> Result<Format, ApiError> {
    Ok(
        match (http.content_format()?, http.parameter("format", "")) {
            (Format::Json, Ok(Some(named @ (Format::Text | Format::Binary)))) => named,
            (Format::Json, Ok(Some(named)))
                if named.style().is_some() && http.registry.is_some() =>
            {
                return Err(ApiError::invalid(SCHEMA_ADVICE));
            }
            (by_type, _) => by_type,
        },
    )
}

/// The records of a body. With schemas, their keys and values are still JSON.
struct Parsed {
    drafts: Vec<Draft>,
    /// Of the keys and of the values.
    schemas: [Option<SchemaChoice>; 2],
}

/// As in Confluent's proxy, an id wins over a text.
fn schema_choice(
    format: Format,
    text: Option<&RawValue>,
    id: Option<&RawValue>,
) -> Result<Option<SchemaChoice>, ApiError> {
    Ok(match (format, id, text) {
        (Format::Native(_), Some(id), _) => {
            let id = serde_json::from_str(id.get())
                .map_err(|_| ApiError::invalid("expected an integer of 32 bits as a schema's id"));
            id.map(|Integer(it)| Some(SchemaChoice::Id(it)))?
        }
        (Format::Native(schema_type), _, Some(text)) => Some(SchemaChoice::Text(
            schema_type,
            json::string(text, "a schema")?.into(),
        )),
        _ => None,
    })
}

/// Encodes the keys and the values, and returns the ids of their schemas. It registers none unless all records fit.
async fn apply_schemas(
    http: &mut HttpRequest,
    topic: &str,
    schema_type: SchemaType,
    parsed: &mut Parsed,
) -> Result<[Option<i32>; 2], ApiError> {
    let mut encoded = Vec::new();
    for (nth, name) in ["key", "value"].into_iter().enumerate() {
        let texts = Vec::from_iter(
            parsed
                .drafts
                .iter_mut()
                .filter_map(|it| request::part(&mut it.1, nth).clone()),
        );
        if texts.is_empty() {
            continue;
        }
        let missing = format!("Request includes {name}s but does not include {name} schema");
        let choice = parsed.schemas[nth]
            .as_ref()
            .ok_or_else(|| ApiError::new(NO_SCHEMA + nth as u16, missing))?;
        let encoder =
            RecordEncoder::open(http.registry()?, &format!("{topic}-{name}"), choice).await?;
        if encoder.schema_type() != schema_type {
            return Err(ApiError::invalid(format!(
                "the schema of the {name}s is of the type {}",
                encoder.schema_type().name()
            )));
        }
        let results = encoder
            .encode(
                Style::Native,
                None,
                texts,
                (&http.limits.pool, &mut http.charge),
            )
            .await?;
        let results = results.into_iter().collect::<Result<Vec<_>, _>>();
        let results = results.map_err(|why| {
            ApiError::new(MISFIT, format!("a {name} does not fit its schema: {why}"))
        })?;
        encoded.push((nth, encoder, results));
    }
    let mut ids = [None; 2];
    for (nth, mut encoder, results) in encoded {
        let id = encoder.register().await?.id;
        let records = parsed
            .drafts
            .iter_mut()
            .map(|it| &mut it.1)
            .filter(|it| [&it.key, &it.value][nth].is_some());
        records
            .zip(results)
            .for_each(|(record, bytes)| request::set_encoded(record, nth, id, &bytes));
        ids[nth] = Some(id);
    }
    Ok(ids)
}

fn parse(body: &Bytes, options: Options) -> Result<Parsed, ApiError> {
    let Options {
        format, partition, ..
    } = options;
    let parsed: Body = json::parse(body)
        .map_err(|it| ApiError::new(it.code, format!("{}; {EXAMPLE}", it.message)))?;
    let named = [
        (parsed.key_schema, parsed.key_schema_id),
        (parsed.value_schema, parsed.value_schema_id),
    ];
    if options.refuses_schema && named.iter().any(|it| it.0.or(it.1).is_some()) {
        return Err(ApiError::invalid(SCHEMA_ADVICE));
    }
    let [key_schema, value_schema] = named.map(|(text, id)| schema_choice(format, text, id));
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
    Ok(Parsed {
        drafts,
        schemas: [key_schema?, value_schema?],
    })
}

fn encode(deliveries: &[Delivery], schema_ids: [Option<i32>; 2]) -> Vec<u8> {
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
    for (name, id) in ["],\"key_schema_id\":", ",\"value_schema_id\":"]
        .into_iter()
        .zip(schema_ids)
    {
        out += name;
        out += id.map_or("null", |it| digits.format(it));
    }
    out += "}\n";
    out.into_bytes()
}

/// Reads the body's records, and charges them.
async fn read_records(
    http: &mut HttpRequest,
    options: Options,
    key: Option<String>,
) -> Result<Parsed, ApiError> {
    let body = http.read_body().await?;
    let pool = http.limits.pool.clone();
    let mut charge = std::mem::take(&mut http.charge);
    let job = workers::run(body.len(), move || {
        let mut parsed = parse(&body, options)?;
        let records = parsed.drafts.iter().map(|(_, record)| record);
        request::charge(&pool, &mut charge, records, key.as_deref())?;
        for (nth, (_, record)) in parsed.drafts.iter_mut().enumerate() {
            request::add_idempotency_key(record, key.as_deref(), nth);
        }
        Ok::<_, ApiError>((parsed, charge))
    });
    let (parsed, charge) = job.await?;
    http.charge = charge;
    Ok(parsed)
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
    let mut parsed = read_records(&mut http, options, key).await?;
    let drafts = &parsed.drafts;
    if own.is_some() && drafts.iter().any(|(named, _)| *named != partition) {
        return Err(ApiError::invalid(
            "a record names another partition than the path, which Seedlog-Sequence counts in",
        ));
    }
    request::check_quota(&http)?;
    let leaders = request::leaders(&http, topic, drafts).await?;
    if let Some(index) = drafts
        .iter()
        .filter_map(|it| it.0)
        .find(|it| !leaders.has(*it))
    {
        return Err(ApiError::no_partition(topic, index));
    }
    let schema_ids = match options.format {
        Format::Native(schema_type) => {
            apply_schemas(&mut http, topic, schema_type, &mut parsed).await?
        }
        _ => [None; 2],
    };
    let destination = Destination {
        topic,
        leaders: &leaders,
        turn: http.client.brokers.next_turn(),
    };
    let deliveries = request::deliver(producer, &mut http, destination, parsed.drafts, own).await;
    request::require_success(deliveries.iter().map(|it| it.1.as_ref().err()))?;
    // The request's charge covers the response, so a full pool cannot hide an acknowledgement.
    Ok(reply::whole(
        StatusCode::OK,
        reply::JSON,
        http.charge.attach(encode(&deliveries, schema_ids)),
    ))
}
