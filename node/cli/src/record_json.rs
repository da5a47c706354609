//! Converts between a record and one line of JSON.
//!
//! The parser accepts the output of `seedlog consume -o json` and `kcat -J`, the records of the HTTP API, and the forms
//! that people write by hand.

use std::borrow::Cow;
use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use seedlog_net::records::{Borrowed, Record};
use serde::de::{IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

type Headers = Vec<(String, Option<Bytes>)>;

/// A line is not a record in JSON.
#[derive(Debug, thiserror::Error)]
pub enum JsonError {
    #[error("byte {position} is not UTF-8; save the file as UTF-8")]
    NotUtf8 { position: usize },
    #[error(
        "the line has zero bytes, as UTF-16 without a byte order mark does; save the file as UTF-8"
    )]
    ZeroBytes,
    #[error("expected a JSON object")]
    NotAnObject,
    #[error("expected a JSON object; `jq -c '.[]'` turns an array into lines")]
    Array,
    #[error("the JSON object does not end in this line; `jq -c .` puts each object on one line")]
    Unterminated,
    #[error("{}", describe_fields_error(.0))]
    Fields(#[source] serde_json::Error),
    #[error("{}", cause(.0))]
    String(#[source] serde_json::Error),
    #[error("base64: {}", .0.to_string().trim_end_matches('.'))]
    Base64(#[from] base64::DecodeError),
    #[error(
        "headers are {{\"name\": \"value\"}}, [[\"name\", \"value\"]], [{{\"key\": \"name\", \"value\": \"value\"}}] or [\"name\", \"value\"]"
    )]
    Headers,
    #[error("the {0} was decoded with a schema; encode it again with --{0}-subject")]
    Decoded(&'static str),
}

/// Bytes that are not UTF-8.
#[derive(Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct Binary {
    base64: String,
}

#[derive(Debug, Serialize)]
#[serde(untagged)]
enum Text<'a> {
    Plain(&'a str),
    Binary(Binary),
    Decoded(&'a RawValue),
}

impl Text<'_> {
    fn of(bytes: Option<&[u8]>) -> Option<Text<'_>> {
        let bytes = bytes?;
        Some(std::str::from_utf8(bytes).map_or_else(
            |_| {
                Text::Binary(Binary {
                    base64: STANDARD.encode(bytes),
                })
            },
            Text::Plain,
        ))
    }
}

/// The schemas with which a record's key and value were decoded, and why one of them was not.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Schemas {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_schema_id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value_schema_id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema_error: Option<String>,
}

#[derive(Debug, Serialize)]
struct Printed<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<&'a str>,
    partition: i32,
    offset: i64,
    timestamp: i64,
    key: Option<Text<'a>>,
    value: Option<Text<'a>>,
    headers: Vec<(Cow<'a, str>, Option<Text<'a>>)>,
    #[serde(flatten)]
    schemas: &'a Schemas,
}

/// Borrows a record's fields.
pub fn borrowed(record: &Record) -> Borrowed<'_> {
    let headers = record.headers.iter();
    Borrowed {
        offset: record.offset,
        timestamp: record.timestamp,
        key: record.key.as_deref(),
        value: record.value.as_deref(),
        headers: headers
            .map(|(name, value)| (name.as_bytes(), value.as_deref()))
            .collect(),
    }
}

/// Formats a record as a line, without the line ending. Bytes of a header name that are not UTF-8 become U+FFFD.
pub fn line_with_topic(topic: Option<&str>, partition: i32, record: &Borrowed) -> String {
    decoded_line(topic, partition, record, &Schemas::default())
}

/// Like [`line_with_topic`], but a key or value that was decoded appears as the JSON that it is.
pub fn decoded_line<'a>(
    topic: Option<&str>,
    partition: i32,
    record: &Borrowed<'a>,
    schemas: &Schemas,
) -> String {
    let text = |bytes: Option<&'a [u8]>, id: Option<i32>| {
        let json = id.and_then(|_| serde_json::from_slice(bytes?).ok());
        json.map(Text::Decoded).or_else(|| Text::of(bytes))
    };
    let headers = record.headers.iter();
    let printed = Printed {
        topic,
        partition,
        offset: record.offset,
        timestamp: record.timestamp,
        key: text(record.key, schemas.key_schema_id),
        value: text(record.value, schemas.value_schema_id),
        schemas,
        headers: headers
            .map(|(name, value)| (String::from_utf8_lossy(name), Text::of(*value)))
            .collect(),
    };
    serde_json::to_string(&printed).expect("it holds only strings and numbers")
}

/// How the HTTP API has written the bytes in a string.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Encoding {
    #[default]
    Text,
    Base64,
}

/// A header as an object. rpk calls its name `key`. The HTTP API calls it `name`, and by default writes base64.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Header<'a> {
    key: Option<String>,
    name: Option<String>,
    #[serde(borrow)]
    value: Option<&'a RawValue>,
    value_encoding: Option<Encoding>,
}

impl Header<'_> {
    fn decode(self) -> Result<(String, Option<Bytes>), JsonError> {
        let (name, default) = match (self.key, self.name) {
            (Some(key), None) => (key, Encoding::Text),
            (None, Some(name)) => (name, Encoding::Base64),
            _ => return Err(JsonError::Headers),
        };
        Ok((
            name,
            decoded(self.value, self.value_encoding.unwrap_or(default))?,
        ))
    }
}

/// A line that is read. The fields with an underscore say where the record came from, and are not used.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Object<'a> {
    #[serde(borrow)]
    key: Option<&'a RawValue>,
    #[serde(borrow, alias = "payload")]
    value: Option<&'a RawValue>,
    #[serde(borrow)]
    headers: Option<&'a RawValue>,
    key_encoding: Encoding,
    value_encoding: Encoding,
    key_text: Option<String>,
    value_text: Option<String>,
    key_schema_id: Option<i32>,
    value_schema_id: Option<i32>,
    schema_error: Option<IgnoredAny>,
    #[serde(alias = "ts")]
    timestamp: Option<i64>,
    partition: Option<i32>,
    #[serde(borrow)]
    offset: Option<&'a RawValue>,
    #[serde(borrow)]
    topic: Option<&'a RawValue>,
    #[serde(rename = "tstype")]
    _timestamp_type: IgnoredAny,
    #[serde(rename = "broker")]
    _broker: IgnoredAny,
}

/// A record that was read from a line.
#[derive(Debug, Default)]
pub struct Parsed {
    pub record: Record,
    /// The timestamp and the partition, if the line gives them.
    pub timestamp: Option<i64>,
    pub partition: Option<i32>,
    /// Where the record came from, if the line says so. The topic is in JSON.
    pub offset: Option<i64>,
    pub topic: Option<String>,
    /// For the key and the value.
    pub schemas: [SchemaOfLine; 2],
}

/// What a line says about the schema of its key or value.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum SchemaOfLine {
    #[default]
    Unnamed,
    /// It was decoded with the schema of this id.
    Id(i32),
    /// It could not be decoded, so the line has its bytes.
    Undecoded,
}

impl Parsed {
    /// A record with only a key and a value.
    pub fn of(key: Option<Bytes>, value: Bytes) -> Parsed {
        let mut parsed = Parsed::default();
        (parsed.record.key, parsed.record.value) = (key, Some(value));
        parsed
    }
}

fn as_text(line: &[u8]) -> Result<&str, JsonError> {
    if line.contains(&0) {
        return Err(JsonError::ZeroBytes);
    }
    str::from_utf8(line).map_err(|it| JsonError::NotUtf8 {
        position: it.valid_up_to() + 1,
    })
}

/// Finds the faults of a line that come from the way in which its file was saved.
pub fn check_saved(json: &[u8]) -> Result<(), JsonError> {
    let text = as_text(json)?;
    let is_cut = serde_json::from_str::<IgnoredAny>(text).is_err_and(|it| it.is_eof());
    match text.trim_start().chars().next() {
        Some('{') if is_cut => Err(JsonError::Unterminated),
        Some('[') if is_cut => Err(JsonError::Array),
        _ => Ok(()),
    }
}

/// Parses one line. A key or value that `has_subject` stays JSON, for its schema.
pub fn parse(line: &[u8], has_subject: [bool; 2]) -> Result<Parsed, JsonError> {
    let line = as_text(line)?;
    // Serde would take an array too, with its elements as the fields in their order.
    match line.trim_start().chars().next() {
        Some('{') => {}
        Some('[') => return Err(JsonError::Array),
        _ => return Err(JsonError::NotAnObject),
    }
    let object: Object = serde_json::from_str(line).map_err(|error| {
        check_saved(line.as_bytes())
            .err()
            .unwrap_or(JsonError::Fields(error))
    })?;
    let unnamed = object
        .schema_error
        .map_or(SchemaOfLine::Unnamed, |_| SchemaOfLine::Undecoded);
    let schemas = [object.key_schema_id, object.value_schema_id]
        .map(|it| it.map_or(unnamed, SchemaOfLine::Id));
    let json = |text: &str| Bytes::copy_from_slice(text.as_bytes());
    let part =
        |nth: usize, raw: Option<&RawValue>, encoding, text| match (has_subject[nth], schemas[nth])
        {
            (false, SchemaOfLine::Id(_)) => Err(JsonError::Decoded(["key", "value"][nth])),
            // This null is what the schema has encoded, and no tombstone.
            (true, SchemaOfLine::Id(_)) => Ok(Some(json(raw.map_or("null", RawValue::get)))),
            (true, SchemaOfLine::Unnamed) => Ok(raw.map(|it| json(it.get()))),
            _ => restored(raw, encoding, text),
        };
    let record = Record {
        key: part(0, object.key, object.key_encoding, object.key_text)?,
        value: part(1, object.value, object.value_encoding, object.value_text)?,
        headers: object.headers.map_or(Ok(Vec::new()), headers)?,
        ..Record::default()
    };
    Ok(Parsed {
        record,
        schemas,
        timestamp: object.timestamp,
        partition: object.partition,
        offset: object
            .offset
            .and_then(|it| it.get().trim_matches('"').parse().ok()),
        topic: object.topic.map(|it| it.get().into()),
    })
}

/// Rewords serde's message for users. Serde exposes these details only as text.
fn describe_fields_error(error: &serde_json::Error) -> String {
    let cause = cause(error);
    if cause.starts_with("unknown field") {
        return format!(
            "{}; a record has key, value, headers, timestamp and partition, and `produce --format lines` sends each \
             line as a value",
            cause.split(", expected").next().unwrap_or_default()
        );
    }
    let cause = cause.replace("expected i64", "expected a timestamp as an integer");
    let cause = cause.replace("expected i32", "expected a partition as an integer");
    format!("{cause} at column {}", error.column())
}

/// Serde's message without its position, which would always be in line 1.
fn cause(error: &serde_json::Error) -> String {
    let text = error.to_string();
    text.rsplit_once(" at line ")
        .map_or(&text[..], |it| it.0)
        .into()
}

/// A string stands for its text and `{"base64": "..."}` for its bytes. Any other JSON is sent exactly as it is written.
fn bytes(value: &RawValue) -> Result<Option<Bytes>, JsonError> {
    let text = value.get();
    let binary = text
        .starts_with('{')
        .then(|| serde_json::from_str(text).ok());
    Ok(Some(match binary.flatten() {
        Some(Binary { base64 }) => STANDARD.decode(base64)?.into(),
        None if text == "null" => return Ok(None),
        None if text.starts_with('"') => serde_json::from_str::<String>(text)
            .map_err(JsonError::String)?
            .into(),
        None => Bytes::copy_from_slice(text.as_bytes()),
    }))
}

fn decoded(value: Option<&RawValue>, encoding: Encoding) -> Result<Option<Bytes>, JsonError> {
    Ok(match (value.map_or(Ok(None), bytes)?, encoding) {
        (Some(text), Encoding::Base64) => Some(STANDARD.decode(text)?.into()),
        (other, _) => other,
    })
}

/// The HTTP API shows stored JSON as JSON, and adds its `text` where that loses bytes. An edit of the JSON wins over the text.
fn restored(
    value: Option<&RawValue>,
    encoding: Encoding,
    text: Option<String>,
) -> Result<Option<Bytes>, JsonError> {
    let tree = |json: &str| serde_json::from_str::<Value>(json).ok();
    match text.filter(|it| tree(it) == tree(value.map_or("null", RawValue::get))) {
        Some(text) => Ok(Some(text.into())),
        None => decoded(value, encoding),
    }
}

/// Keeps the order of an object's members and repeated names, as Kafka's headers do.
struct Members;

impl<'a> Visitor<'a> for Members {
    type Value = Vec<(String, &'a RawValue)>;

    fn expecting(&self, out: &mut fmt::Formatter) -> fmt::Result {
        out.write_str("an object")
    }

    fn visit_map<M: MapAccess<'a>>(self, mut map: M) -> Result<Self::Value, M::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect()
    }
}

fn headers(value: &RawValue) -> Result<Headers, JsonError> {
    let text = value.get();
    let as_object = || {
        serde_json::Deserializer::from_str(text)
            .deserialize_map(Members)
            .ok()
    };
    let as_kcats = || {
        let flat: Vec<&RawValue> = serde_json::from_str(text).ok()?;
        let pairs = flat
            .chunks(2)
            .map(|it| Some((serde_json::from_str(it[0].get()).ok()?, *it.get(1)?)));
        pairs.collect()
    };
    let pairs = serde_json::from_str(text)
        .ok()
        .or_else(as_object)
        .or_else(as_kcats);
    let Some(pairs) = pairs else {
        let objects: Vec<Header> = serde_json::from_str(text).or(Err(JsonError::Headers))?;
        return objects.into_iter().map(Header::decode).collect();
    };
    pairs
        .into_iter()
        .map(|(name, value)| Ok((name, bytes(value)?)))
        .collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn parse(line: &[u8]) -> Result<Parsed, JsonError> {
        super::parse(line, [false; 2])
    }

    fn part() -> impl Strategy<Value = Option<Bytes>> {
        let text = any::<String>().prop_map(Bytes::from);
        let bytes = prop::collection::vec(any::<u8>(), 0..9).prop_map(Bytes::from);
        prop::option::of(prop_oneof![text, bytes])
    }

    proptest! {
        #[test]
        fn json_that_was_printed_reads_as_the_same_record(
            (key, value) in (part(), part()),
            timestamp in any::<i64>(),
            headers in prop::collection::vec((any::<String>(), part()), 0..3),
        ) {
            let record = Record { offset: 7, timestamp, key, value, headers };
            let mut read = parse(line_with_topic(None, 3, &borrowed(&record)).as_bytes()).expect("read");
            prop_assert_eq!((read.timestamp, read.partition), (Some(timestamp), Some(3)));
            (read.record.offset, read.record.timestamp) = (7, timestamp);
            prop_assert_eq!(read.record, record);
        }
    }

    #[test]
    fn a_value_that_is_no_string_is_sent_as_it_is_written() {
        for value in [
            r#"{"z": 1.10, "a": [18446744073709551617]}"#,
            r#"{"base64": "YQ==", "b": 1}"#,
            r#"["YQ=="]"#,
            "7",
            "true",
        ] {
            let read = parse(format!(r#"{{"value": {value} }}"#).as_bytes()).expect(value);
            assert_eq!(read.record.value, Some(value.into()));
        }
    }

    #[test]
    fn the_stored_text_counts_unless_the_json_was_edited() {
        let value = |line: &str| parse(line.as_bytes()).expect(line).record.value;
        let with = |json| value(&format!(r#"{{"value": {json}, "value_text": "[1,\n 2]"}}"#));
        assert_eq!(with("[1,2]"), Some("[1,\n 2]".into()));
        assert_eq!(with("[1,3]"), Some("[1,3]".into()));
        assert_eq!(with("null"), None);
    }

    #[test]
    fn every_form_of_headers_keeps_order_repeats_and_null() {
        let wanted = [("z", Some("1")), ("a", None), ("z", Some("2"))];
        let wanted = wanted.map(|(name, value)| (name.to_string(), value.map(Bytes::from)));
        for form in [
            r#"[["z", "1"], ["a", null], ["z", "2"]]"#,
            r#"["z", "1", "a", null, "z", "2"]"#,
            r#"{"z": "1", "a": null, "z": 2}"#,
            r#"[{"key": "z", "value": "1"}, {"key": "a"}, {"key": "z", "value": "2"}]"#,
            r#"[{"name": "z", "value": "MQ=="}, {"name": "a", "value": null}, {"name": "z", "value": "2", "value_encoding": "text"}]"#,
        ] {
            let read = parse(format!(r#"{{"headers": {form}}}"#).as_bytes()).expect(form);
            assert_eq!(read.record.headers, wanted, "{form}");
        }
    }

    #[test]
    fn a_name_that_means_nothing_is_refused() {
        let refused = parse(br#"{"vlaue": "x"}"#)
            .expect_err("unknown")
            .to_string();
        assert!(refused.contains("vlaue"), "{refused}");
        assert!(parse(br#"{"value": {"base64": "*"}}"#).is_err());
        for line in [
            "[]",
            "[null]",
            " [0,7]",
            "7",
            r#"{"headers": ["a"]}"#,
            r#"{"value": "a", "payload": "b"}"#,
        ] {
            assert!(parse(line.as_bytes()).is_err(), "{line}");
        }
    }
}
