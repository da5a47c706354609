//! Converts between Protobuf records and JSON. A record begins with the position of its message in the schema: a count,
//! and one index for each level. The count 0 stands for the first message.

use std::collections::BTreeMap;
use std::io::{self, Write};

use prost_reflect::prost::Message;
use prost_reflect::{DynamicMessage, MessageDescriptor, ReflectMessage, SerializeOptions, Value};
use serde_json::value::RawValue;

use super::compile::Schema;
use crate::job::{Converted, JSON_BYTES_MAX, Style};
use crate::wire::{read_zigzag, write_zigzag};

/// In plain JSON this field names any message but the first, as it names that of an `Any`.
const TYPE_KEY: &str = "@type";

/// A buffer with a limit, because the defaults of many empty messages can take any size.
struct Output(Vec<u8>);

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.len() > JSON_BYTES_MAX {
            return Err(io::Error::other(format!(
                "as JSON the record has more than {JSON_BYTES_MAX} bytes"
            )));
        }
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn read_position(schema: &Schema, record: &mut &[u8]) -> Result<MessageDescriptor, String> {
    const UNKNOWN: &str = "the schema has no message at the record's position";
    let mut index = || usize::try_from(read_zigzag(record)?).or(Err(UNKNOWN.to_string()));
    let count = index()?;
    let first = if count == 0 { 0 } else { index()? };
    let mut message = schema.file.messages().nth(first).ok_or(UNKNOWN)?;
    for _ in 1..count {
        let child = message.child_messages().nth(index()?);
        message = child.ok_or(UNKNOWN)?;
    }
    Ok(message)
}

fn position(message: &MessageDescriptor) -> Vec<u8> {
    // The path alternates between a field of the descriptor and an index.
    let indexes = Vec::from_iter(
        message
            .path()
            .iter()
            .skip(1)
            .step_by(2)
            .map(|it| i64::from(*it)),
    );
    let indexes = if indexes == [0] { &[] } else { &indexes[..] };
    let mut out = Vec::new();
    write_zigzag(&mut out, indexes.len() as i64);
    indexes.iter().for_each(|it| write_zigzag(&mut out, *it));
    out
}

pub fn decode(schema: &Schema, mut record: &[u8], style: Style) -> Converted {
    let descriptor = read_position(schema, &mut record)?;
    let is_first = schema.file.messages().next().as_ref() == Some(&descriptor);
    let mut out = Output(Vec::with_capacity(2 * record.len()));
    let message = DynamicMessage::decode(descriptor, record).map_err(|it| it.to_string())?;
    let is_plain = style == Style::Plain;
    let options = SerializeOptions::new()
        .use_proto_field_name(is_plain)
        .stringify_64_bit_integers(!is_plain)
        .skip_default_fields(!is_plain);
    let written =
        message.serialize_with_options(&mut serde_json::Serializer::new(&mut out), &options);
    written.map_err(|it| it.to_string())?;
    Ok(match out.0.strip_prefix(b"{") {
        Some(rest) if is_plain && !is_first => {
            let comma = if rest == b"}" { "" } else { "," };
            let head = format!(
                "{{\"{TYPE_KEY}\":\"{}\"{comma}",
                message.descriptor().full_name()
            );
            [head.as_bytes(), rest].concat()
        }
        _ => out.0,
    })
}

/// Takes the message's name out of plain JSON, if it is there.
fn split_type(json: &[u8]) -> Option<(String, Vec<u8>)> {
    let mut fields: BTreeMap<String, &RawValue> = serde_json::from_slice(json).ok()?;
    let name = serde_json::from_str(fields.remove(TYPE_KEY)?.get()).ok()?;
    Some((name, serde_json::to_vec(&fields).ok()?))
}

/// Finds a message of the schema's own file by its name, with or without the package.
fn named(schema: &Schema, name: &str) -> Result<MessageDescriptor, String> {
    let (pool, package) = (schema.file.parent_pool(), schema.file.package_name());
    let found = pool
        .get_message_by_name(&format!("{package}.{name}"))
        .or_else(|| pool.get_message_by_name(name));
    found
        .filter(|it| it.parent_file() == schema.file)
        .ok_or_else(|| format!("the schema has no message {name}"))
}

/// Reads either style. A name in the JSON wins.
pub fn encode(schema: &Schema, json: &[u8], name: Option<&str>) -> Converted {
    let typed = split_type(json);
    let (name, json) = typed
        .as_ref()
        .map_or((name, json), |it| (Some(&it.0), &it.1));
    let descriptor = match name {
        Some(name) => named(schema, name)?,
        None => schema
            .file
            .messages()
            .next()
            .ok_or("the schema has no message")?,
    };
    let (mut out, mut reader) = (
        position(&descriptor),
        serde_json::Deserializer::from_slice(json),
    );
    let message = DynamicMessage::deserialize(descriptor, &mut reader)
        .and_then(|it| reader.end().map(|()| it));
    let message = message.map_err(|it| it.to_string())?;
    check_required(&message)?;
    message.encode(&mut out).map_err(|it| it.to_string())?;
    Ok(out)
}

/// Generated code refuses a record without a required field, and the library does not.
fn check_required(message: &DynamicMessage) -> Result<(), String> {
    fn within(value: &Value) -> Result<(), String> {
        match value {
            Value::Message(it) => check_required(it),
            Value::List(items) => items.iter().try_for_each(within),
            Value::Map(entries) => entries.values().try_for_each(within),
            _ => Ok(()),
        }
    }
    if let Some(it) = message
        .descriptor()
        .fields()
        .find(|it| it.is_required() && !message.has_field(it))
    {
        return Err(format!("the required field {} is missing", it.full_name()));
    }
    message.fields().try_for_each(|it| within(it.1))
}
