//! How keys and values appear in JSON.

use std::str::FromStr;

use seedlog_schema::job::Style;
use seedlog_schema::schema::SchemaType;

#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Deserialize)]
#[serde(try_from = "String")]
pub enum Format {
    Json,
    Binary,
    Text,
    /// Like `Json`, but what names a schema is decoded with it, as plain JSON.
    Decoded,
    /// Like `Binary`, with the decoded JSON as text beside the bytes. The console shows both.
    BinaryDecoded,
    /// The REST Proxy's formats `avro`, `protobuf` and `jsonschema`.
    Native(SchemaType),
}

/// The media types of the REST Proxy's version 2.
pub const MEDIA_TYPES: [(&str, Format); 6] = [
    ("application/vnd.kafka.json.v2+json", Format::Json),
    ("application/vnd.kafka.binary.v2+json", Format::Binary),
    ("application/vnd.kafka.text.v2+json", Format::Text),
    (
        "application/vnd.kafka.avro.v2+json",
        Format::Native(SchemaType::Avro),
    ),
    (
        "application/vnd.kafka.protobuf.v2+json",
        Format::Native(SchemaType::Protobuf),
    ),
    (
        "application/vnd.kafka.jsonschema.v2+json",
        Format::Native(SchemaType::Json),
    ),
];

impl Format {
    pub const NAMES: &str = "json, binary or text; or with the registry decoded, binary_decoded, avro, protobuf or jsonschema";

    /// `None` for a format without schemas.
    pub fn style(self) -> Option<Style> {
        match self {
            Format::Json | Format::Binary | Format::Text => None,
            Format::Decoded | Format::BinaryDecoded => Some(Style::Plain),
            Format::Native(_) => Some(Style::Native),
        }
    }
}

impl FromStr for Format {
    type Err = String;

    fn from_str(text: &str) -> Result<Format, String> {
        Ok(match text {
            "json" => Format::Json,
            "binary" => Format::Binary,
            "text" => Format::Text,
            "decoded" => Format::Decoded,
            "binary_decoded" => Format::BinaryDecoded,
            "avro" => Format::Native(SchemaType::Avro),
            "protobuf" => Format::Native(SchemaType::Protobuf),
            "jsonschema" => Format::Native(SchemaType::Json),
            _ => return Err(format!("format must be {}", Format::NAMES)),
        })
    }
}

impl TryFrom<String> for Format {
    type Error = String;

    fn try_from(text: String) -> Result<Format, String> {
        text.to_ascii_lowercase().parse()
    }
}
