//! Tests of producing, and of reading one partition.

use std::io::{BufRead, BufReader, Write};

use flate2::write::GzEncoder;
use serde_json::{Value, json};

use super::web::*;
use crate::process::*;
use crate::security::Site;
use crate::transactions::Import;

#[test]
fn any_broker_writes_where_a_kafka_client_would() {
    let site = Site::new("http-any");
    let (broker, webs) = brokers(&site, 3, "");
    client(&broker, &words("topic create t --partitions 6"));
    let keys = Vec::from_iter((0..24).map(|it| format!("{it}:kafka\n")));
    client_with(
        &broker,
        &words("produce t --key-separator :"),
        keys.concat().as_bytes(),
    );
    let records = Value::from_iter((0..24).map(|it| json!({"key": it, "value": "http"})));
    for (web, reader) in webs.iter().zip(webs.iter().cycle().skip(1)) {
        let told = web.post("/topics/t", json!({"records": records})).ok();
        for (key, place) in told["offsets"]
            .as_array()
            .expect("offsets")
            .iter()
            .enumerate()
        {
            let all = reader
                .get(&format!(
                    "/topics/t/partitions/{}/records",
                    place["partition"]
                ))
                .ok();
            let record = &all[place["offset"].as_u64().expect("an offset") as usize];
            assert_eq!(
                (&record["key"], &record["value"]),
                (&json!(key), &json!("http"))
            );
            assert!(
                all.as_array()
                    .expect("records")
                    .iter()
                    .any(|it| it["key"] == key && it["value"] == "kafka")
            );
        }
    }
    let own = webs[0].post("/producers", json!({})).ok();
    let send = |web: &Web, sequence| {
        let web = web.with(&format!(
            "Seedlog-Producer: {}\r\nSeedlog-Sequence: {sequence}",
            own["producer_id"]
        ));
        web.post("/topics/t/partitions/0", values(&[json!(1), json!(2)]))
    };
    let first = send(&webs[0], 0).ok();
    assert_eq!(send(&webs[1], 0).ok(), first);
    send(&webs[2], 3).fails(40903, "OUT_OF_ORDER");
    assert_ne!(send(&webs[2], 2).ok(), first);
}

#[test]
fn json_is_stored_as_sent_and_other_bytes_say_their_encoding() {
    let site = Site::new("http-json");
    let (broker, webs) = brokers(&site, 1, "");
    let (web, text) = (
        &webs[0],
        "{\"records\":[{\"value\": {\"n\" :\n 123456789012345678901234567890.10}}]}",
    );
    web.send("POST /topics/t", text.as_bytes()).ok();
    assert_eq!(
        client(&broker, &words("consume t --until-end")),
        "{\"n\":123456789012345678901234567890.10}\n"
    );
    let binary =
        web.with("Content-Type: application/vnd.kafka.binary.v2+json\r\nIdempotency-Key: k");
    binary
        .post(
            "/topics/t",
            values(&[json!("aGk="), json!("/wA="), Value::Null]),
        )
        .ok();
    let read = web.get("/topics/t/partitions/0/records?offset=1").ok();
    assert_eq!(column(&read, "value"), json!(["hi", "/wA=", null]));
    assert_eq!(
        column(&read, "value_encoding"),
        json!(["text", "base64", null])
    );
    assert_eq!(
        read[1]["headers"],
        json!([{"name": "Idempotency-Key", "value": "azox"}])
    );
    assert_eq!(
        column(
            &web.get("/topics/t/partitions/0/records?offset=1&max_bytes=1&format=binary")
                .ok(),
            "value"
        ),
        json!(["aGk="])
    );
    assert_eq!(
        web.get("/topics/t/partitions/0/records?offset=4&timeout=0")
            .ok(),
        json!([])
    );
    web.get("/topics/t/partitions/0/records?offset=5")
        .fails(42206, "0 to 4");
}

#[test]
fn a_refusal_names_its_cause_and_writes_nothing() {
    let site = Site::new("http-refusals");
    let (broker, webs) = brokers(&site, 1, "--config auto.create.topics.enable=false");
    let web = &webs[0];
    client(
        &broker,
        &words("topic create t --config cleanup.policy=compact"),
    );
    let deep = format!(
        "{{\"records\":[{{\"key\":1}},{{\"key\":{}{}}}]}}",
        "[".repeat(65),
        "]".repeat(65)
    );
    let many = format!("{{\"records\":[{}{{}}]}}", "{},".repeat(10_000));
    let large = json!({"records": [{"key": 1, "value": "x".repeat(2 << 20)}]}).to_string();
    for (body, code, cause) in [
        ("{\"records\":[", 400, "not JSON"),
        ("{\"records\":[]}", 42206, "empty"),
        ("{\"records\":[[1,2]]}", 42206, "an object"),
        ("{\"records\":[{\"key\":1,\"vaule\":1}]}", 42206, "vaule"),
        (
            "{\"records\":[{\"key\":1},{\"partition\":1}]}",
            40402,
            "no partition 1",
        ),
        ("{\"records\":[{\"value\":1}]}", 42206, "not written"),
        (&deep, 42206, "64 levels"),
        (&many, 42206, "10000"),
        (&large, 413, "MESSAGE_TOO_LARGE"),
    ] {
        web.send("POST /topics/t", body.as_bytes())
            .fails(code, cause);
    }
    let mut bomb = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    bomb.write_all(&vec![b' '; 9 << 20]).expect("written");
    web.with("Content-Encoding: gzip")
        .send("POST /topics/t", &bomb.finish().expect("gzip"))
        .fails(413, "bytes");
    web.with("Content-Type: text/plain")
        .post("/topics/t", values(&[json!(1)]))
        .fails(415, "Content-Type");
    web.post("/topics/absent", values(&[json!(1)]))
        .fails(40401, "absent");
    assert_eq!(
        web.get("/topics/t/partitions/0/offsets").ok()["end_offset"],
        0
    );
    // A compacted topic refuses only the record without a key.
    let told = web
        .post(
            "/topics/t",
            json!({"records": [{"key": 1}, {"value": 2}, {"key": 3}]}),
        )
        .ok();
    assert_eq!(column(&told["offsets"], "offset"), json!([0, null, 1]));
    assert_eq!(told["offsets"][1]["error_code"], 50002);
}

#[test]
fn a_stream_answers_each_record_before_the_next_arrives() {
    let site = Site::new("http-stream");
    let (_broker, webs) = brokers(&site, 1, "");
    let path = webs[0].v3_path("t");
    let mut stream = webs[0].begin_chunked(&path);
    let mut lines = BufReader::new(stream.try_clone().expect("cloned"))
        .lines()
        .map_while(Result::ok);
    for (piece, wanted) in [
        (
            "{\"value\":{\"type\":\"STRING\",\"data\":\"a\"}} {\"partition_id\"",
            "\"offset\":0",
        ),
        (":7}", "40402"),
        (
            "{\"timestamp\":\"2020-01-02T03:04:05.678Z\"}",
            "2020-01-02T03:04:05.678Z",
        ),
    ] {
        write!(stream, "{:x}\r\n{piece}\r\n", piece.len()).expect("sent");
        let line = lines.find(|it| it.starts_with('{')).expect("a result");
        assert!(line.contains(wanted), "{line}");
    }
    let entries = json!({"entries": [{"id": "a", "partition_id": 7}, {"id": "b"}]});
    let told = webs[0].post(&format!("{path}:batch"), entries).ok();
    assert_eq!(
        (&told["failures"][0]["id"], &told["successes"][0]["offset"]),
        (&json!("a"), &json!(2))
    );
}

#[test]
fn a_reader_sees_no_open_or_aborted_transaction() {
    let site = Site::new("http-committed");
    let (broker, webs) = brokers(&site, 1, "--config transaction.state.log.num.partitions=1");
    client(&broker, &words("topic create t"));
    let aborted = Import::begin(&broker, "x", "aborted");
    webs[0].post("/topics/t", values(&[json!("plain")])).ok();
    assert_eq!(
        webs[0].get("/topics/t/partitions/0/records?timeout=0").ok(),
        json!([])
    );
    client(&broker, &words("txn abort x"));
    let read = webs[0]
        .get("/topics/t/partitions/0/records?timeout=30000")
        .ok();
    assert_eq!(column(&read, "value"), json!(["plain"]));
    assert_ne!(aborted.end().0, Some(0));
}
