//! Tests of the routes that write and read records with schemas.

use base64::prelude::{BASE64_STANDARD, Engine};

use super::*;
use crate::http::tail::Tail;
use crate::http::web::*;
use crate::process::*;
use crate::security::Site;

const AVRO: &str = r#"{"type": "record", "name": "Order", "fields": [
    {"name": "id", "type": "long"}, {"name": "note", "type": ["null", "string"], "default": null}]}"#;
const PROTOBUF: &str = "syntax = \"proto3\"; message Order { int64 id = 1; string the_note = 2; } message Other { bool on = 1; }";
const JSON: &str =
    r#"{"type": "object", "properties": {"id": {"type": "integer"}}, "required": ["id"]}"#;

fn media_type(format: &str) -> String {
    format!("application/vnd.kafka.{format}.v2+json")
}

fn read(web: &Web, topic: &str, format: &str) -> Value {
    web.get(&format!(
        "/topics/{topic}/partitions/0/records?format={format}"
    ))
    .ok()
}

/// The first value that a consumer instance of this format gets from the topic of the same name.
fn polled(web: &Web, format: &str) -> Value {
    let options = json!({"name": "c", "format": format, "auto.offset.reset": "earliest"});
    web.post(&format!("/consumers/{format}"), options).ok();
    let instance = format!("/consumers/{format}/instances/c");
    web.post(
        &format!("{instance}/subscription"),
        json!({"topics": [format]}),
    )
    .ok();
    let consumer = web.with(&format!("Accept: {}", media_type(format)));
    let poll = || {
        consumer
            .get(&format!("{instance}/records"))
            .ok()
            .to_string()
    };
    serde_json::from_str::<Value>(&until(poll, |it| it != "[]")).expect("JSON")[0]["value"].take()
}

#[test]
fn version_2_writes_and_reads_each_format_as_the_rest_proxy_does() {
    let site = Site::new("registry-v2");
    let (_broker, webs) = brokers(&site, 3, "");
    let cases = [
        (
            "avro",
            AVRO,
            json!({"id": 7, "note": {"string": "a"}}),
            json!({"id": 7, "note": "a"}),
            &b"\x0e\x02\x02a"[..],
        ),
        (
            "protobuf",
            PROTOBUF,
            json!({"id": "7"}),
            json!({"id": 7, "the_note": ""}),
            b"\0\x08\x07",
        ),
        (
            "jsonschema",
            JSON,
            json!({"id": 7}),
            json!({"id": 7}),
            b"{\"id\":7}",
        ),
    ];
    for (id, (format, schema, native, plain, bytes)) in (1..).zip(cases) {
        let (web, path) = (
            webs[0].with(&format!("Content-Type: {}", media_type(format))),
            format!("/topics/{format}"),
        );
        webs[0]
            .post(&format!("{path}?format=decoded"), values(&[json!({})]))
            .fails(42206, "a schema needs");
        web.post(&path, values(&[json!({})]))
            .fails(42202, "value schema");
        let body = |value: &Value| json!({"value_schema": schema, "records": [{"value": value}, {"value": null}]});
        web.post(&path, body(&json!({"id": "x"})))
            .fails(42203, "does not fit");
        web.get(&format!("/subjects/{format}-value/versions"))
            .fails(40401, "not found");
        let huge_id = json!({"value_schema_id": 1_i64 << 31, "records": [{"value": native}]});
        web.post(&path, huge_id).fails(42206, "32 bits");
        assert_eq!(web.post(&path, body(&native)).ok()["value_schema_id"], id);
        web.post(
            &path,
            json!({"value_schema_id": id, "records": [{"value": native}]}),
        )
        .ok();

        let stored = BASE64_STANDARD.encode([&[0, 0, 0, 0, id], bytes].concat());
        assert_eq!(
            column(&read(&webs[1], format, "binary"), "value"),
            json!([stored, null, stored])
        );
        assert_eq!(
            column(&read(&webs[2], format, "decoded"), "value"),
            json!([plain, null, plain])
        );
        assert!(
            read(&webs[1], format, "json")[0]
                .get("value_schema_id")
                .is_none()
        );

        assert_eq!(polled(&webs[1], format), native);
    }
}

#[test]
fn version_3_names_a_schema_by_text_id_version_or_subject() {
    let site = Site::new("registry-v3");
    let (_broker, webs) = brokers(&site, 1, "");
    let (web, path) = (&webs[0], webs[0].v3_path("t"));
    let write = |value: Value| web.post(&path, json!({"value": value}));
    write(json!({"data": {"id": 0}})).fails(42206, "t-value");
    let key = json!({"type": "AVRO", "schema": "\"int\"", "data": 1});
    web.post(&path, json!({"key": key, "value": {"data": 0}}))
        .fails(42206, "t-value");
    web.post(&path, json!({"key": key, "partition_id": 9}))
        .fails(40402, "partition 9");
    assert_eq!(web.get("/subjects").ok(), json!([]));
    let first = write(json!({"type": "AVRO", "schema": AVRO, "data": {"id": 1}})).ok();
    assert_eq!(
        first["value"],
        json!({"type": "AVRO", "size": 7, "subject": "t-value", "schema_id": 1, "schema_version": 1})
    );
    write(json!({"data": {"id": 2}})).ok();
    write(json!({"schema_id": 1, "data": {"id": 3}})).ok();
    write(json!({"type": "DECODED", "schema_version": 1, "data": {"id": 4, "note": "a"}})).ok();
    write(json!({"type": "PROTOBUF", "data": {"id": 0}})).fails(42206, "of the type AVRO");
    write(json!({"type": "JSON", "schema_id": 1, "data": 0})).fails(42206, "take no schema");
    write(json!({"data": {"id": 0, "typo": 0}})).fails(42206, "no field typo");
    offer(web, "p", "PROTOBUF", PROTOBUF).ok();
    write(json!({"subject": "p", "message": "Other", "data": {"on": true}})).ok();
    let values = column(&read(web, "t", "decoded"), "value");
    assert_eq!(column(&values, "id"), json!([1, 2, 3, 4, null]));
    assert_eq!(
        (&values[3]["note"], &values[4]),
        (&json!("a"), &json!({"@type": "Other", "on": true}))
    );
}

#[test]
fn filters_of_searches_and_tails_test_decoded_records_and_others_keep_their_bytes() {
    let site = Site::new("registry-search");
    let (broker, webs) = brokers(&site, 3, "");
    client(&broker, &words("topic create t -p 3"));
    let avro = webs[0].with(&format!("Content-Type: {}", media_type("avro")));
    for first in (0..9_000).step_by(1_000) {
        let records = Vec::from_iter(
            (first..first + 1_000).map(|id| json!({"key": id, "value": {"id": id}})),
        );
        avro.post(
            "/topics/t",
            json!({"key_schema": "\"int\"", "value_schema": AVRO, "records": records}),
        )
        .ok();
    }
    let guid = webs[0].get("/subjects/t-value/versions/1").ok()["guid"]
        .to_string()
        .replace(['"', '-'], "");
    let header = [
        &[1],
        &u128::from_str_radix(&guid, 16).expect("hex").to_be_bytes()[..],
    ]
    .concat();
    let by_header = json!({"value": "AQA=", "headers": [{"name": "__value_schema_id", "value": BASE64_STANDARD.encode(header)}]});
    let others = json!({"records": [by_header, {"key": "bG9zdA==", "value": "AAAAAGMB"}]});
    webs[0]
        .with(&format!("Content-Type: {}", media_type("binary")))
        .post("/topics/t", others)
        .ok();

    let search = |filter: &str| {
        let (mut body, mut found) = (
            json!({"format": "decoded", "filter": filter, "max_records": 1_000}),
            Vec::new(),
        );
        loop {
            let mut page = webs[1].post("/topics/t/records:search", body.clone()).ok();
            found.append(page["records"].as_array_mut().expect("an array"));
            body["cursor"] = page["cursor"].take();
            if body["cursor"].is_null() {
                return found;
            }
        }
    };
    // One record names a schema that does not exist.
    let body = json!({"format": "decoded", "filter": "value.id = -1", "start": "-2"});
    (webs[1].post("/topics/t/records:search", body)).fails(42206, "Schema 99 not found");
    let mut keys = Vec::from_iter(
        search("skip-errors: value.id >= 6500")
            .iter()
            .map(|it| it["key"].as_i64()),
    );
    keys.sort();
    assert_eq!(keys, Vec::from_iter((6_500..9_000).map(Some)));
    assert_eq!(
        search("skip-errors: value.id = -1")[0]["value_schema_id"],
        2
    );
    let lost = &search("key = lost")[0];
    assert_eq!(
        (&lost["value"], &lost["schema_error"]),
        (&json!("AAAAAGMB"), &json!("value: Schema 99 not found"))
    );
    let mut tail = Tail::open(
        &webs[2],
        "/topics/t/events?from=start&format=decoded&filter=skip-errors:value.id%3D8999",
    );
    assert_eq!(tail.next().1["value"], json!({"id": 8999, "note": null}));
}

#[test]
fn eight_bytes_are_a_number_unless_they_name_a_deleted_schema() {
    let site = Site::new("registry-deleted");
    let (_broker, webs) = brokers(&site, 1, "");
    let web = &webs[0];
    let id = register(web, "t-value", "\"string\"");
    let framed = id << 24 | i64::from_be_bytes(*b"\0\0\0\0\0\x04ab");
    let numbers = [framed, 42, 1_799_035_610_613];
    let encoded = numbers.map(|it| json!(BASE64_STANDARD.encode(it.to_be_bytes())));
    web.post("/topics/t?format=binary", values(&encoded)).ok();
    assert_eq!(read(web, "t", "decoded")[0]["value"], "ab");
    for path in ["/subjects/t-value", "/subjects/t-value?permanent=true"] {
        delete(web, path).ok();
    }
    let errors = column(&read(web, "t", "binary_decoded"), "schema_error");
    assert!(
        errors[0].is_string() && errors[1].is_null() && errors[2].is_null(),
        "{errors}"
    );
}
