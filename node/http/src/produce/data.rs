//! The keys and values of version 3: their types, and the schemas that they name.

use bytes::Bytes;
use seedlog_schema::job::Style;
use seedlog_schema::schema::SchemaType;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::request::{self, Draft};
use crate::error::ApiError;
use crate::http_request::HttpRequest;
use crate::json::{self, Object};
use crate::registry::{RecordEncoder, SchemaChoice};
use crate::scalars::Integer;

/// Each schema of a request is looked up, and may be registered.
const SCHEMAS_MAX: usize = 100;

#[derive(Clone, Copy, PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "UPPERCASE")]
enum Kind {
    Json,
    String,
    Binary,
    Avro,
    JsonSchema,
    Protobuf,
    /// Plain JSON, as the format `decoded` shows it, for a registered schema of any type.
    Decoded,
}

const WITH_SCHEMA: [(Kind, SchemaType); 3] = [
    (Kind::Avro, SchemaType::Avro),
    (Kind::JsonSchema, SchemaType::Json),
    (Kind::Protobuf, SchemaType::Protobuf),
];

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Data<'a> {
    #[serde(rename = "type")]
    kind: Option<Kind>,
    #[serde(borrow)]
    data: Option<&'a RawValue>,
    subject: Option<String>,
    subject_name_strategy: Option<String>,
    schema: Option<String>,
    schema_id: Option<Integer<i32>>,
    schema_version: Option<Integer<i32>>,
    /// The name of a Protobuf message.
    message: Option<String>,
}

/// The type and size of a key or value, and its schema.
#[derive(Serialize)]
pub struct Size {
    #[serde(rename = "type")]
    kind: Kind,
    size: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_version: Option<i32>,
}

/// How a key or value that is still JSON must be encoded.
#[derive(Clone, PartialEq)]
struct Wanted {
    kind: Option<Kind>,
    subject: Option<String>,
    choice: SchemaChoice,
    message: Option<String>,
}

pub struct Part {
    pub size: Size,
    wanted: Option<Box<Wanted>>,
    /// Once it is encoded: the position of its encoder, whose id it still lacks.
    encoder: Option<usize>,
}

pub struct Parsed {
    pub draft: Draft,
    /// The key and the value.
    pub parts: [Option<Part>; 2],
}

fn wanted(data: Data) -> Result<Option<Wanted>, ApiError> {
    let Data {
        kind,
        subject,
        message,
        ..
    } = data;
    let schema_type = WITH_SCHEMA
        .into_iter()
        .find(|it| Some(it.0) == kind)
        .map(|it| it.1);
    let choice = match (
        data.schema,
        data.schema_id,
        data.schema_version,
        schema_type,
    ) {
        (None, None, version, _) => SchemaChoice::Version(version.map(|Integer(it)| it)),
        (None, Some(Integer(id)), None, _) => SchemaChoice::Id(id),
        (Some(text), None, None, Some(schema_type)) => SchemaChoice::Text(schema_type, text),
        (Some(_), None, None, None) => {
            return Err(ApiError::invalid(
                "a schema needs the type AVRO, JSONSCHEMA or PROTOBUF",
            ));
        }
        _ => {
            return Err(ApiError::invalid(
                "give only one of schema, schema_id and schema_version",
            ));
        }
    };
    let strategy = data.subject_name_strategy;
    if matches!(kind, Some(Kind::Json | Kind::String | Kind::Binary)) {
        let names_schema =
            choice != SchemaChoice::Version(None) || subject.or(message).or(strategy).is_some();
        return if names_schema {
            Err(ApiError::invalid(
                "the types JSON, STRING and BINARY take no schema",
            ))
        } else {
            Ok(None)
        };
    }
    if strategy.is_some_and(|it| it != "TOPIC_NAME")
        && subject.is_none()
        && !matches!(choice, SchemaChoice::Id(_))
    {
        return Err(ApiError::invalid(
            "the only subject_name_strategy is TOPIC_NAME; give the subject instead",
        ));
    }
    Ok(Some(Wanted {
        kind,
        subject,
        choice,
        message,
    }))
}

/// Returns the bytes of a key or value. With a schema, they are JSON until [`apply_schemas`].
pub fn field(
    body: &Bytes,
    data: Option<Object<Data>>,
    respell_json: impl Fn(Bytes) -> Bytes,
) -> Result<(Option<Bytes>, Option<Part>), ApiError> {
    let Some(Object(data)) = data else {
        return Ok((None, None));
    };
    let (kind, raw) = (data.kind.unwrap_or(Kind::Json), data.data);
    let wanted = wanted(data)?.map(Box::new);
    let Some(raw) = raw else {
        return Ok((None, None));
    };
    let bytes = match kind {
        Kind::String => json::string(raw, "data of type STRING")?
            .into_owned()
            .into(),
        Kind::Binary => json::base64(
            &json::string(raw, "data of type BINARY")?,
            "data of type BINARY",
        )?,
        _ => respell_json(json::stored(body, raw.get())?),
    };
    let size = Size {
        kind,
        size: bytes.len(),
        subject: None,
        schema_id: None,
        schema_version: None,
    };
    Ok((
        Some(bytes),
        Some(Part {
            size,
            wanted,
            encoder: None,
        }),
    ))
}

type Entry = Result<Parsed, ApiError>;

fn wanted_by(entry: &Entry, nth: usize) -> Option<&Wanted> {
    entry.as_ref().ok()?.parts[nth].as_ref()?.wanted.as_deref()
}

/// Encodes the keys (0) or values (1) of these entries. An entry that does not fit becomes an error.
async fn encode(
    http: &mut HttpRequest,
    topic: &str,
    nth: usize,
    wanted: &Wanted,
    entries: &mut [&mut Entry],
    position: usize,
) -> Result<RecordEncoder, ApiError> {
    let name = ["key", "value"][nth];
    let subject = wanted
        .subject
        .clone()
        .unwrap_or_else(|| format!("{topic}-{name}"));
    let registry = http.registry().map_err(|it| match wanted.kind {
        None => ApiError::invalid(format!("missing field `type`; without it {}", it.message)),
        Some(_) => it,
    });
    let encoder = RecordEncoder::open(registry?, &subject, &wanted.choice).await?;
    let kind = WITH_SCHEMA
        .into_iter()
        .find(|it| it.1 == encoder.schema_type())
        .map_or(Kind::Decoded, |it| it.0);
    let style = match wanted.kind {
        Some(Kind::Decoded) => Style::Plain,
        Some(other) if other != kind => {
            return Err(ApiError::invalid(format!(
                "the schema is of the type {}",
                encoder.schema_type().name()
            )));
        }
        _ => Style::Native,
    };
    let texts = entries
        .iter_mut()
        .flat_map(|it| it.as_mut())
        .filter_map(|it| request::part(&mut it.draft.1, nth).clone());
    let memory = (&http.limits.pool, &mut http.charge);
    let results = encoder
        .encode(style, wanted.message.as_deref(), texts.collect(), memory)
        .await?;
    for (entry, result) in entries.iter_mut().zip(results) {
        match (result, entry.as_mut()) {
            (Ok(bytes), Ok(parsed)) => {
                *request::part(&mut parsed.draft.1, nth) = Some(bytes.into());
                if let Some(part) = &mut parsed.parts[nth] {
                    (part.size.kind, part.wanted, part.encoder) = (kind, None, Some(position));
                }
            }
            (Err(why), _) => {
                **entry = Err(ApiError::invalid(format!(
                    "the {name} does not fit its schema: {why}"
                )))
            }
            (Ok(_), Err(_)) => {}
        }
    }
    Ok(encoder)
}

async fn add_ids(parsed: &mut Parsed, encoders: &mut [RecordEncoder]) -> Result<(), ApiError> {
    for (nth, part) in parsed.parts.iter_mut().enumerate() {
        let Some(Part {
            size,
            encoder: Some(position),
            ..
        }) = part
        else {
            continue;
        };
        let version = encoders[*position].register().await?;
        let encoded = request::part(&mut parsed.draft.1, nth)
            .take()
            .unwrap_or_default();
        request::set_encoded(&mut parsed.draft.1, nth, version.id, &encoded);
        size.size = request::part(&mut parsed.draft.1, nth)
            .as_ref()
            .map_or(0, Bytes::len);
        size.subject = Some(version.subject.to_string());
        (size.schema_id, size.schema_version) = (Some(version.id), Some(version.version));
    }
    Ok(())
}

/// Registers the new schemas of the entries that are still valid, and puts the ids before their keys and values.
pub async fn register_schemas(entries: &mut [Entry], mut encoders: Vec<RecordEncoder>) {
    for entry in entries {
        if let Ok(parsed) = entry
            && let Err(error) = add_ids(parsed, &mut encoders).await
        {
            *entry = Err(error);
        }
    }
}

/// Encodes every key and value that names a schema. An entry for which that fails becomes an error.
pub async fn apply_schemas(
    http: &mut HttpRequest,
    topic: &str,
    entries: &mut [Entry],
) -> Vec<RecordEncoder> {
    let mut encoders = Vec::new();
    for nth in 0..2 {
        for count in 0.. {
            let Some(wanted) = entries.iter().find_map(|it| wanted_by(it, nth)).cloned() else {
                break;
            };
            let is_beyond = count >= SCHEMAS_MAX;
            let is_alike =
                |it: &&mut Entry| wanted_by(it, nth).is_some_and(|it| is_beyond || *it == wanted);
            let mut alike = Vec::from_iter(entries.iter_mut().filter(is_alike));
            let result = if is_beyond {
                Err(ApiError::invalid(format!(
                    "the request names more than {SCHEMAS_MAX} schemas"
                )))
            } else {
                encode(http, topic, nth, &wanted, &mut alike, encoders.len()).await
            };
            match result {
                Ok(encoder) => encoders.push(encoder),
                Err(error) => alike.into_iter().for_each(|it| *it = Err(error.clone())),
            }
        }
    }
    encoders
}
