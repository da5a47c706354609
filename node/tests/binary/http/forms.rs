//! Tests of the forms in which clients write the same request.

use std::io::Write;

use flate2::write::GzEncoder;
use serde_json::{Value, json};

use super::web::*;
use crate::process::*;
use crate::security::Site;

/// Writes a record whose key is this JSON text, and returns its partition.
fn partition_of(web: &Web, path: &str, key: &str) -> Value {
    let body = format!(r#"{{"records": [{{"key": {key}}}]}}"#);
    web.send(&format!("POST {path}"), body.as_bytes()).ok()["offsets"][0]["partition"].take()
}

#[test]
fn equal_json_keys_share_a_partition_unless_the_listener_keeps_their_escapes() {
    let keys = [r#""Zoë""#, r#""Zo\u00eb""#, r#""R&D""#, r#""R\u0026D""#];
    for (option, wanted) in [("", [8, 8, 3, 3]), ("verbatim-keys", [8, 3, 3, 11])] {
        let site = Site::new(&format!("http-keys-{option}"));
        let (broker, webs) = brokers(&site, 1, &format!("--listener http://127.0.0.1:0?{option}"));
        let web = &webs[0];
        client(&broker, &words("topic create t --partitions 12"));
        assert_eq!(keys.map(|it| partition_of(web, "/topics/t", it)), wanted);
        let by_v3 = keys.map(|key| {
            let data = format!(r#"{{"type": "JSON", "data": {key}}}"#);
            let body = format!(r#"{{"key": {data}, "value": {data}}}"#);
            let mut written = web
                .send(&format!("POST {}", web.v3_path("t")), body.as_bytes())
                .ok();
            assert_eq!(
                written["value"]["size"],
                key.len(),
                "a value keeps its escapes"
            );
            written["partition_id"].take()
        });
        assert_eq!(by_v3, wanted);
    }
}

#[test]
fn text_is_stored_as_the_command_line_stores_it() {
    let site = Site::new("http-text");
    let (broker, webs) = brokers(&site, 1, "");
    let web = &webs[0];
    client(&broker, &words("topic create six --partitions 6"));
    let typed = web.with("Content-Type: application/vnd.kafka.text.v2+json");
    for (web, path) in [(web, "/topics/six?format=text"), (&typed, "/topics/six")] {
        let partitions =
            ["ann", "bob", "cy", "dan"].map(|it| partition_of(web, path, &format!("{it:?}")));
        assert_eq!(partitions, [2, 0, 4, 3]);
    }
    let records = json!({"records": [
        {"key": "Köln", "value": {"a": 1}, "headers": {"env": "prod"}},
        {"value": "7", "headers": [{"name": "env", "value": "prod"}]},
    ]});
    typed.post("/topics/t", records).ok();
    let stored = client(&broker, &words("consume t --until-end -o json"));
    for wanted in [
        r#""key":"Köln","value":"{\"a\":1}","headers":[["env","prod"]]"#,
        r#""value":"7","headers":[["env",{"base64":"prod"}]]"#,
    ] {
        assert!(stored.contains(wanted), "{stored}");
    }
    let read = web.get("/topics/t/partitions/0/records?format=text").ok();
    assert_eq!(column(&read, "value"), json!(["{\"a\":1}", "7"]));
    let header = |encoding| json!([{"name": "env", "value": "prod", "value_encoding": encoding}]);
    assert_eq!(
        column(&read, "headers"),
        json!([header("text"), header("base64")])
    );
}

#[test]
fn a_produce_takes_the_forms_of_confluents_proxy() {
    let site = Site::new("http-forms");
    let (broker, webs) = brokers(&site, 1, "");
    let web = &webs[0];
    client(&broker, &words("topic create t --partitions 2"));
    let marked = "\u{feff}{\"records\": [{\"partition\": \"1\", \"value\": \"é\"}]}";
    for body in [
        marked.into(),
        Vec::from_iter(marked.encode_utf16().flat_map(u16::to_le_bytes)),
    ] {
        web.send("POST /topics/t/partitions/0", &body).ok();
    }
    web.post("/topics/t", json!({"sensor": "door", "open": true}))
        .fails(42206, "a body looks like");
    let with_schema =
        json!({"value_schema_id": 0, "records": [{"partition": 1.0, "value": "aGk"}]});
    web.post("/topics/t", with_schema.clone())
        .fails(42206, "a schema needs a Content-Type");
    web.with("Content-Type: application/vnd.kafka.binary.v2+json")
        .post("/topics/t", with_schema)
        .ok();
    let value = json!({"type": "STRING", "data": "v3", "subject": null, "schema_id": null});
    let record =
        json!({"partition_id": "1", "value": value, "timestamp": "2020-01-02T03:04:05+01:00"});
    assert_eq!(
        web.post(&web.v3_path("t"), record).ok()["timestamp"],
        "2020-01-02T02:04:05.000Z"
    );
    let read = web
        .get("/topics/t/partitions/1/records?timeout=-1&max_bytes=-1&unknown=1")
        .ok();
    assert_eq!(column(&read, "value"), json!(["é", "é", "hi", "v3"]));
    web.with("Seedlog-Producer: 1\r\nSeedlog-Sequence: 0")
        .send("POST /topics/t/partitions/0", marked.as_bytes())
        .fails(42206, "another partition");
}

#[test]
fn a_consumer_takes_the_forms_of_confluents_proxy() {
    let site = Site::new("http-consumer-forms");
    let (_broker, webs) = brokers(
        &site,
        1,
        "--listener http://127.0.0.1:0?advertise=https://log.example",
    );
    let web = &webs[0];
    for second in 0..3 {
        web.post(
            &web.v3_path("t"),
            json!({"timestamp": 1_700_000_000 + second}),
        )
        .ok();
    }
    assert_eq!(web.get("/").ok(), json!({}));
    assert_eq!(web.send("HEAD /topics/t", &[]).ok(), "");
    web.post("/consumers/g", Value::Null).ok();
    let settings =
        json!({"id": null, "name": "a", "format": "Json", "auto.commit.enable": "False"});
    let path = "/consumers/g/instances/a";
    assert_eq!(
        web.post("/consumers/g", settings).ok()["base_uri"],
        format!("https://log.example:443{path}")
    );
    let post = |rest: &str, body| web.post(&format!("{path}/{rest}"), body);
    post("subscription", Value::Null).fails(42206, "needs a JSON object");
    post(
        "assignments",
        json!({"partitions": [{"topic": "t", "partition": "0"}]}),
    )
    .ok();
    let powershell =
        web.with("User-Agent: Mozilla/5.0 (Windows NT) WindowsPowerShell/5.1\r\nContent-Type: a/b");
    for (time, wanted) in [
        ("2023-11-14T22:13:21Z", json!([1, 2])),
        ("2023-11-15T00:00:00Z", json!([])),
    ] {
        post(
            "positions",
            json!({"offsets": [{"topic": "t", "partition": 0, "offset": "0"}]}),
        )
        .ok();
        post(
            "positions",
            json!({"timestamps": [{"topic": "t", "partition": 0, "timestamp": time}]}),
        )
        .ok();
        assert_eq!(web.send(&format!("HEAD {path}/records"), &[]).status, 405);
        assert_eq!(
            column(
                &powershell.get(&format!("{path}/records?timeout=0")).ok(),
                "offset"
            ),
            wanted
        );
    }
    post(
        "offsets",
        json!({"offsets": [{"topic": "t", "partition": 0, "offset": -1}]}),
    )
    .ok();
    // The second header keeps this client from adding a Content-Type.
    for (agent, status) in [("Go", 200), ("Mozilla/5.0", 415)] {
        let untyped = web.with(&format!("User-Agent: {agent}\r\nNo-Content-Type: 1"));
        assert_eq!(untyped.post("/consumers/g", json!({})).status, status);
    }
}

#[test]
fn a_first_mistake_gets_its_remedy() {
    let site = Site::new("http-remedies");
    let (_broker, webs) = brokers(&site, 1, "");
    let web = &webs[0];
    let mut gzip = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(b"{}").expect("written");
    for (body, code, remedy) in [
        (
            &br#"{"city": "Oslo"}"#[..],
            42206,
            r#"like {"records": [{"key""#,
        ),
        (b"[1]", 42206, "found an array, expected an object"),
        (b"{\"records\": [{}]}\n{}", 400, "/v3/clusters/"),
        (&gzip.finish().expect("gzip"), 400, "Content-Encoding: gzip"),
        (
            br#"{"records": [{"headers": [{"name": "a", "value": "web"}]}]}"#,
            42206,
            r#"{"NAME": "VALUE"}"#,
        ),
    ] {
        web.send("POST /topics/t", body).fails(code, remedy);
    }
    web.with("Content-Type: application/x-ndjson")
        .send("POST /topics/t", b"{}")
        .fails(415, "/v3/clusters/");
    web.with("Origin: http://localhost:5173")
        .get("/topics")
        .fails(40301, "?console&origins=http://localhost:5173'");
}

#[test]
fn the_console_knows_the_address_of_a_single_broker() {
    let site = Site::new("http-address");
    let (broker, webs) = brokers(&site, 1, "");
    assert_eq!(webs[0].get("/").status, 302);
    assert_eq!(
        webs[0].get("/ui/api/cluster").ok()["brokers"][0]["address"],
        *broker.address
    );
}
