//! Tests of the live tail.

use std::io::{BufRead, BufReader};
use std::net::TcpStream;

use seedlog_core::api::*;
use serde_json::{Value, json};

use super::web::*;
use crate::process::*;
use crate::security::Site;

pub struct Tail {
    reader: BufReader<TcpStream>,
    last_id: String,
}

impl Tail {
    pub fn open(web: &Web, path: &str) -> Tail {
        let mut stream = web.connect();
        web.begin(&mut stream, &format!("GET {path}"), 0);
        let mut reader = BufReader::new(stream);
        let (status, head) = read_head(&mut reader);
        assert!(
            status == 200 && head.contains("text/event-stream"),
            "{head}"
        );
        Tail {
            reader,
            last_id: String::new(),
        }
    }

    /// The type and data of the next event that has data.
    pub fn next(&mut self) -> (String, Value) {
        let (mut kind, mut data) = (String::new(), None);
        for line in (&mut self.reader).lines().map_while(Result::ok) {
            match (line.split_once(": "), data.take()) {
                (None, Some(data)) if line.is_empty() => return (kind, data),
                (Some(("data", text)), _) => data = serde_json::from_str(text).ok(),
                (Some(("event", name)), _) => kind = name.into(),
                (Some(("id", id)), kept) => (self.last_id, data) = (id.into(), kept),
                (_, kept) => data = kept,
            }
        }
        panic!("the stream has ended");
    }
}

/// Asks every broker, one of which leads `t`.
fn delete_before(broker: &Broker, offset: i64) {
    let topic = TopicRef {
        name: "t".into(),
        ..Default::default()
    };
    let topics = vec![TopicLogStarts::new(
        topic,
        vec![NewLogStart { index: 0, offset }],
    )];
    let request = Request::DeleteRecords(DeleteRecordsRequest {
        topics,
        timeout_ms: 30_000,
    });
    let Response::Metadata(metadata) = call(broker, &Request::Metadata(Default::default())) else {
        panic!("another response");
    };
    for it in metadata.brokers {
        call_at(&format!("127.0.0.1:{}", it.port), &request);
    }
}

#[test]
fn a_tail_resumes_at_another_broker_and_tells_what_it_has_missed() {
    let site = Site::new("http-tail");
    let (broker, webs) = brokers(&site, 3, "");
    let write = |value: Value| webs[2].post("/topics/t", values(&[value])).ok();
    write(json!("before"));
    let mut tail = Tail::open(&webs[0], "/topics/t/events");
    let forged = "x\n\nevent: gap\ndata: 1\n\n";
    let binary = webs[1].with("Content-Type: application/vnd.kafka.binary.v2+json");
    binary
        .post(
            "/topics/t",
            values(&[json!("eAoKZXZlbnQ6IGdhcApkYXRhOiAxCgo=")]),
        )
        .ok();
    assert_eq!(tail.next().1["value"], forged);
    let resumed = webs[1].with(&format!("Last-Event-ID: {}", tail.last_id));
    write(json!(2));
    assert_eq!(
        Tail::open(&resumed, "/topics/t/events?from=start").next().1["value"],
        2
    );

    write(json!(3));
    delete_before(&broker, 3);
    let mut tail = Tail::open(&resumed, "/topics/t/events");
    assert_eq!(
        tail.next(),
        (
            "gap".into(),
            json!({"topic": "t", "partition": 0, "from": 2, "to": 3})
        )
    );
    assert_eq!(tail.next().1["value"], 3);

    client(&broker, &words("topic alter t --partitions 2"));
    until(
        || {
            webs[2]
                .post("/topics/t/partitions/1", values(&[json!(4)]))
                .status
                .to_string()
        },
        |it| it == "200",
    );
    assert_eq!(tail.next().1["partition"], 1);
    client(&broker, &words("topic rm t"));
    assert_eq!(tail.next().0, "failure");
    client(&broker, &words("topic create t"));
    until(
        || resumed.get("/topics/t/events").body.to_string(),
        |it| it.contains("recreated"),
    );
}

#[test]
fn a_tail_that_cannot_open_now_is_told_to_come_again() {
    let site = Site::new("http-tail-retry");
    let (broker, webs) = brokers(&site, 3, "");
    client(&broker, &words("topic create t"));
    webs[0].get("/topics/absent/events").fails(40401, "absent");
    client(&broker, &words("cluster downgrade --to 4"));
    until(
        || webs[0].get("/topics/t").status.to_string(),
        |it| it == "503",
    );
    let events = webs[0].get("/topics/t/events").ok();
    let events = events.as_str().expect("text");
    assert!(
        events.starts_with("retry: 1000\nevent: failure\n") && events.contains("50003"),
        "{events}"
    );
}

/// A read and a wait in each second would make 30 requests before the first keep-alive.
#[test]
fn an_idle_tail_does_not_poll_and_still_finds_a_new_partition() {
    let site = Site::new("http-tail-idle");
    let (broker, webs) = brokers(&site, 1, "--metrics-port 0");
    client(&broker, &words("topic create t"));
    let mut tail = Tail::open(&webs[0], "/topics/t/events");
    let mut lines = (&mut tail.reader).lines().map_while(Result::ok);
    assert!(lines.any(|it| it == ":"));
    let fetches = crate::metrics::value(&site.metrics(), r#"seedlog_requests_total{api="Fetch"}"#);
    assert!(fetches < 24.0, "{fetches}");

    client(&broker, &words("topic alter t --partitions 2"));
    webs[0]
        .post("/topics/t/partitions/1", values(&[json!(1)]))
        .ok();
    assert_eq!(tail.next().1["partition"], 1);
}
