//! Fuzzes the registry's own parsers: Avro, the comparison of JSON Schemas, and how records name their schemas.
//!
//! An input is an entry point and parts, with a zero byte between them. Libraries parse Protobuf.

use seedlog_schema::job::{Runner, Style};
use seedlog_schema::schema::{Schema, SchemaType};
use seedlog_schema::state::{Record, State};
use seedlog_schema::wire::{HEADERS, SchemaId, frame, unframe};
use seedlog_schema::worker::Worker;

pub fn run(input: &[u8]) {
    let Some((entry, rest)) = input.split_first() else {
        return;
    };
    let mut parts = rest.splitn(2, |it| *it == 0);
    let (first, second) = (
        parts.next().unwrap_or_default(),
        parts.next().unwrap_or_default(),
    );
    let runner: &mut dyn Runner = &mut Worker::default();
    let style = if entry & 8 == 0 {
        Style::Plain
    } else {
        Style::Native
    };
    match entry % 8 {
        0 => pair(runner, SchemaType::Avro, [first, second]),
        1 => pair(runner, SchemaType::Json, [first, second]),
        2 | 3 => binary(runner, &schema(SchemaType::Avro, first), second),
        4 | 5 => json(runner, &schema(SchemaType::Avro, first), style, second),
        6 => named(first, second),
        _ => replay(rest),
    }
}

fn schema(schema_type: SchemaType, text: &[u8]) -> Schema {
    Schema::new(
        schema_type,
        String::from_utf8_lossy(text).into(),
        Vec::new(),
    )
}

/// The stored text means the same as the given one, and a schema reads its own records.
fn pair(runner: &mut dyn Runner, schema_type: SchemaType, texts: [&[u8]; 2]) {
    let [one, other] = texts.map(|it| schema(schema_type, it));
    let Ok(parsed) = runner.parse(&one, true) else {
        return;
    };
    let stored = schema(schema_type, parsed.text.as_bytes());
    let again = runner.parse(&stored, true).expect("a stored text is valid");
    assert_eq!((again.text, again.normal), (parsed.text, parsed.normal));
    // An Avro field whose alias names another field is ambiguous, as it is for Java.
    for problem in runner.compare(&one, &stored).expect("valid schemas") {
        assert!(problem.contains("several written fields"), "{problem}");
    }
    drop(runner.compare(&one, &other));
}

fn decoded(
    runner: &mut dyn Runner,
    schema: &Schema,
    style: Style,
    record: &[u8],
) -> Option<Vec<u8>> {
    runner.decode(schema, style, &[record]).ok()?.remove(0).ok()
}

fn encoded(runner: &mut dyn Runner, schema: &Schema, style: Style, json: &[u8]) -> Option<Vec<u8>> {
    runner
        .encode(schema, style, None, &[json])
        .ok()?
        .remove(0)
        .ok()
}

/// A record decodes to valid JSON.
fn binary(runner: &mut dyn Runner, schema: &Schema, record: &[u8]) {
    for style in [Style::Plain, Style::Native] {
        if let Some(json) = decoded(runner, schema, style, record) {
            serde_json::from_slice::<&serde_json::value::RawValue>(&json).expect("JSON");
        }
    }
}

/// What was encoded can be decoded, unless its JSON is too deep or too large, and Avro's own JSON loses nothing.
fn json(runner: &mut dyn Runner, schema: &Schema, style: Style, json: &[u8]) {
    let Some(record) = encoded(runner, schema, style, json) else {
        return;
    };
    match runner
        .decode(schema, Style::Native, &[&record])
        .expect("a valid schema")
        .remove(0)
    {
        Ok(native) => assert_eq!(
            encoded(runner, schema, Style::Native, &native),
            Some(record)
        ),
        Err(why) => assert!(why.contains("has more than"), "{why}"),
    }
}

fn named(header: &[u8], value: &[u8]) {
    drop(unframe(
        [None, Some(value)],
        &[(HEADERS[1].as_bytes(), Some(header))],
    ));
    if let [_, Some((SchemaId::Id(id), rest))] = unframe([None, Some(value)], &[]) {
        assert_eq!(frame(id, &rest), value);
    }
}

/// Each line is a record of the registry's topic.
fn replay(lines: &[u8]) {
    let mut state = State::default();
    for record in lines.split(|it| *it == b'\n').flat_map(Record::decode) {
        assert_eq!(
            Record::decode(&record.encode().expect("short")).as_ref(),
            Ok(&record)
        );
        if state.apply(record).is_err() {
            return;
        }
    }
}
