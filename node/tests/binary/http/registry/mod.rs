//! Tests of the schema registry.

mod api;
mod faults;
mod hostile;
mod records;
mod rights;

use serde_json::{Value, json};

use super::web::{Answer, Web};

/// An Avro record whose fields are ints without defaults.
fn ints(names: &[&str]) -> String {
    let fields = Vec::from_iter(names.iter().map(|it| json!({"name": it, "type": "int"})));
    json!({"type": "record", "name": "R", "fields": fields}).to_string()
}

fn offer(web: &Web, subject: &str, schema_type: &str, schema: &str) -> Answer {
    let body = json!({"schemaType": schema_type, "schema": schema});
    web.post(&format!("/subjects/{subject}/versions"), body)
}

/// Registers an Avro schema, and returns its id.
#[track_caller]
fn register(web: &Web, subject: &str, schema: &str) -> i64 {
    let answer = offer(web, subject, "AVRO", schema).ok();
    answer["id"].as_i64().expect("an id")
}

fn put(web: &Web, path: &str, body: Value) -> Answer {
    web.send(&format!("PUT {path}"), body.to_string().as_bytes())
}

fn delete(web: &Web, path: &str) -> Answer {
    web.send(&format!("DELETE {path}"), &[])
}
