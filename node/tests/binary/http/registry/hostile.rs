//! Tests that no schema and no record harms the broker, or makes it read a file or a URL.

use std::fs;
use std::io::ErrorKind;
use std::net::TcpListener;
use std::process::Command;

use base64::prelude::{BASE64_STANDARD, Engine};

use super::*;
use crate::http::web::*;
use crate::process::*;
use crate::security::Site;

/// The ids of the broker's child processes.
fn children(broker: &Broker) -> Vec<String> {
    let tasks = fs::read_dir(format!("/proc/{}/task", broker.process.id())).expect("tasks");
    let lists = tasks
        .flatten()
        .flat_map(|it| fs::read_to_string(it.path().join("children")));
    String::from_iter(lists)
        .split_whitespace()
        .map(String::from)
        .collect()
}

/// Definitions that each refer to the next one with `link`.
fn chain(length: usize, link: impl Fn(Value) -> Value) -> String {
    let next = |nth: usize| json!({"$ref": format!("#/definitions/d{nth}")});
    let mut all = Value::from_iter((0..length).map(|it| (format!("d{it}"), link(next(it + 1)))));
    all[format!("d{length}")] = json!({"type": "integer"});
    json!({"definitions": all, "allOf": [next(0)]}).to_string()
}

#[test]
fn deep_and_huge_schemas_get_an_error() {
    let site = Site::new("registry-deep");
    let (_broker, webs) = brokers(&site, 1, "");
    let nested = |open: &str, close: &str, depth| open.repeat(depth) + &close.repeat(depth);
    let option = format!(
        "import 'google/protobuf/descriptor.proto'; message M {{ optional M a = 1; }} \
         extend google.protobuf.FileOptions {{ optional M o = 5000; }} option (o) = {};",
        nested("{a ", "}", 200_000)
    );
    for (schema_type, schema, code, cause) in [
        ("AVRO", nested("[", "]", 100_000), 42201, "recursion limit"),
        (
            "JSON",
            nested("{\"not\":", "}", 50_000),
            42201,
            "recursion limit",
        ),
        (
            "PROTOBUF",
            nested("message M {", "}", 60_000),
            42201,
            "recursion limit",
        ),
        ("PROTOBUF", option, 42209, "nested too deeply"),
        (
            "AVRO",
            json!({"type": "int", "doc": "x".repeat(1_000_000)}).to_string(),
            42209,
            "bytes",
        ),
    ] {
        offer(&webs[0], "s", schema_type, &schema).fails(code, cause);
    }
    assert_eq!(register(&webs[0], "s", r#""int""#), 1);
}

#[test]
fn a_record_that_takes_for_ever_or_has_no_end_fails_alone() {
    let site = Site::new("registry-endless");
    let (_broker, webs) = brokers(&site, 1, "");
    let web = &webs[0];
    offer(
        web,
        "t-value",
        "JSON",
        &chain(40, |next| json!({"allOf": [next, next]})),
    )
    .ok();
    let entry = json!({"value": {"type": "JSONSCHEMA", "data": 1}});
    web.post(&web.v3_path("t"), entry)
        .fails(42206, "more than 5 s");

    let id = register(web, "nulls", r#"{"type": "array", "items": "null"}"#) as u8;
    let endless = [
        0, 0, 0, 0, id, 0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f,
    ];
    let records =
        [&endless[..], &[0, 0, 0, 0, id, 2, 0]].map(|it| json!(BASE64_STANDARD.encode(it)));
    let binary = web.with("Content-Type: application/vnd.kafka.binary.v2+json");
    binary.post("/topics/u", values(&records)).ok();
    let read = web
        .get("/topics/u/partitions/0/records?format=decoded")
        .ok();
    assert!(
        read[0]["schema_error"].to_string().contains("more than"),
        "{read}"
    );
    assert_eq!(read[1]["value"], json!([null]));
}

#[test]
fn a_schema_reads_no_file_and_no_url() {
    let site = Site::new("registry-outside");
    let (_broker, webs) = brokers(&site, 1, "");
    site.write("other.json", "{}");
    site.write("other.proto", "syntax = \"proto3\";");
    let server = TcpListener::bind("127.0.0.1:0").expect("bound");
    let (folder, address) = (site.0.display(), server.local_addr().expect("bound"));
    for url in [
        "file:other.json".into(),
        format!("file://{folder}/other.json"),
        format!("http://{address}/other.json"),
    ] {
        for keyword in ["$ref", "$schema"] {
            offer(&webs[0], "s", "JSON", &json!({keyword: url}).to_string())
                .fails(42201, "other.json");
        }
    }
    for path in ["other.proto".into(), format!("{folder}/other.proto")] {
        let schema = format!("syntax = \"proto3\"; import \"{path}\";");
        offer(&webs[0], "s", "PROTOBUF", &schema).fails(42201, "line 1");
    }
    server.set_nonblocking(true).expect("set");
    assert_eq!(
        server.accept().err().map(|it| it.kind()),
        Some(ErrorKind::WouldBlock)
    );
}

#[test]
fn a_child_starts_on_demand_is_replaced_when_killed_and_ends_with_its_broker() {
    let site = Site::new("registry-child");
    let (mut broker, webs) = brokers(&site, 1, "");
    webs[0].get("/subjects").ok();
    assert_eq!(children(&broker), [""; 0]);
    register(&webs[0], "s", &ints(&["a"]));
    let first = children(&broker);
    assert!(
        Command::new("kill")
            .arg("-KILL")
            .args(&first)
            .status()
            .expect("run")
            .success()
    );
    register(&webs[0], "s", &ints(&[]));
    let second = children(&broker);
    assert!(second.len() == 1 && second != first, "{first:?} {second:?}");
    stop(&mut broker, "-KILL");
    // A zombie has no command line.
    until(
        || fs::read_to_string(format!("/proc/{}/cmdline", second[0])).unwrap_or_default(),
        str::is_empty,
    );
}

#[test]
fn a_list_that_repeats_one_large_schema_is_bounded() {
    let site = Site::new("registry-list");
    let (_broker, webs) = brokers(&site, 1, "");
    let web = &webs[0];
    register(web, "base", r#""int""#);
    let body = |name_bytes, count| {
        let reference =
            json!({"name": "\u{1}".repeat(name_bytes), "subject": "base", "version": 1});
        json!({"schema": r#""long""#, "references": vec![reference; count]})
    };
    web.post("/subjects/s/versions", body(1_025, 1))
        .fails(42209, "name");
    for nth in 0..60 {
        web.post(&format!("/subjects/s{nth}/versions"), body(1_024, 100))
            .ok();
    }
    web.get("/schemas").fails(422, "offset and limit");
    assert_eq!(
        column(&web.get("/schemas?limit=2").ok(), "id"),
        json!([1, 2])
    );
}
