//! Runs jobs for the tests of the formats.

use std::sync::Arc;

use crate::job::{Converted, Parsed, Runner, Style};
use crate::schema::{Reference, Schema, SchemaType};
use crate::worker::Worker;

pub fn schema(schema_type: SchemaType, text: &str, references: &[(&str, &str)]) -> Schema {
    let uses = references.iter().map(|(name, text)| {
        let reference = Reference {
            name: name.to_string(),
            subject: name.to_string(),
            version: 1,
        };
        (reference, Arc::new(schema(schema_type, text, &[])))
    });
    Schema::new(schema_type, text.into(), uses.collect())
}

pub fn runner() -> Box<dyn Runner> {
    Box::<Worker>::default()
}

#[track_caller]
pub fn parsed(schema: &Schema) -> Parsed {
    runner().parse(schema, true).expect(&schema.text)
}

#[track_caller]
pub fn assert_invalid(schema: &Schema, cause: &str) {
    let error = runner().parse(schema, true).expect_err(&schema.text);
    assert!(
        error.code == 42201 && error.message.contains(cause),
        "{error:?}"
    );
}

/// An empty `cause` stands for compatible.
#[track_caller]
pub fn assert_verdict(reader: &Schema, writer: &Schema, cause: &str) {
    let problems = runner().compare(reader, writer).expect("valid").join("; ");
    let holds = problems.contains(cause) && problems.is_empty() == cause.is_empty();
    assert!(
        holds,
        "{}\nreads {}\n{problems:?}, not {cause:?}",
        reader.text, writer.text
    );
}

pub fn encoded(schema: &Schema, style: Style, json: &str) -> Converted {
    runner()
        .encode(schema, style, None, &[json.as_bytes()])
        .expect("valid")
        .remove(0)
}

pub fn decoded(schema: &Schema, style: Style, record: &[u8]) -> Result<String, String> {
    let json = runner()
        .decode(schema, style, &[record])
        .expect("valid")
        .remove(0)?;
    Ok(String::from_utf8(json).expect("text"))
}
