//! Tests of workers over HTTP, and of dead letters.

use serde_json::{json, Value};

use super::access::{as_user, secured};
use super::web::*;
use crate::process::*;
use crate::security::{Site, PASSWORD};

const RECEIVE: &str = "POST /queues/g/topics/t/receive";
const COPIES: &str =
    "errors.deadletterqueue.topic.name=dlq.t errors.deadletterqueue.copy.record.enable=true";
const ACKNOWLEDGE: &str = "/queues/g/acknowledge";

/// Starts brokers with the jobs 0 to 3 in the topic `t`, and gives the group `g` these configs.
fn with_jobs(site: &Site, count: usize, configs: &str) -> (Broker, Vec<Web>) {
    let (broker, webs) = brokers(site, count, "");
    let line = format!("group config g share.auto.offset.reset=earliest {configs}");
    client(&broker, &words(line.trim()));
    client_with(&broker, &words("produce t"), b"0\n1\n2\n3\n");
    (broker, webs)
}

fn receive(web: &Web, most: usize) -> Value {
    web.send(&format!("{RECEIVE}?timeout=20000&max_records={most}"), &[])
        .ok()
}

fn acknowledge(web: &Web, kind: &str, records: &Value) -> Answer {
    web.post(ACKNOWLEDGE, json!({kind: column(records, "receipt")}))
}

#[test]
fn any_broker_takes_a_receipt_once() {
    let site = Site::new("http-queue");
    let (broker, webs) = with_jobs(&site, 3, "");
    let first = receive(&webs[0], 3);
    assert_eq!(column(&first, "offset"), json!([0, 1, 2]));
    let [a, b, c] = [0, 1, 2].map(|it| &first[it]["receipt"]);
    let outcomes = json!({"accept": [a], "release": [b], "renew": [c]});
    assert_eq!(
        webs[1].post(ACKNOWLEDGE, outcomes).ok(),
        json!({"failed": []})
    );
    webs[2]
        .post(ACKNOWLEDGE, json!({"accept": [a]}))
        .fails(40903, "lock has ended");
    let second = receive(&webs[2], 1);
    assert_eq!(
        (&second[0]["offset"], &second[0]["delivery_count"]),
        (&json!(1), &json!(2))
    );
    let mixed = json!({"accept": [b, &second[0]["receipt"]]});
    assert_eq!(
        column(&webs[0].post(ACKNOWLEDGE, mixed).ok()["failed"], "receipt"),
        json!([b])
    );
    webs[0].post(ACKNOWLEDGE, json!({"reject": [c]})).ok();
    acknowledge(&webs[1], "accept", &receive(&webs[1], 9)).ok();
    assert_eq!(
        webs[0].send(&format!("{RECEIVE}?timeout=0"), &[]).ok(),
        json!([])
    );
    let described = client(&broker, &words("group describe g"));
    assert!(described.contains("start=4 open=0 lag=0"), "{described}");
}

#[test]
fn bad_requests_of_a_worker_name_their_cause() {
    let site = Site::new("http-queue-mistakes");
    let (broker, webs) = with_jobs(&site, 1, "share.renew.acknowledge.enable=false");
    let (web, held) = (&webs[0], receive(&webs[0], 1));
    let receipt = &held[0]["receipt"];
    for (body, code, cause) in [
        (json!({}), 42206, "give receipts"),
        (json!({"accept": ["7"]}), 42206, "expected the receipt"),
        (
            json!({"accept": [receipt], "reject": [receipt]}),
            42206,
            "given twice",
        ),
        (json!({"accept": ["m:t:5:0"]}), 40402, "5"),
        (json!({"accept": ["m:absent:0:0"]}), 40401, "absent"),
        (json!({"renew": [receipt]}), 40903, "allows no renewal"),
    ] {
        web.post(ACKNOWLEDGE, body).fails(code, cause);
    }
    client(&broker, &words("consume t --group readers -n 1"));
    web.send("POST /queues/readers/topics/t/receive", &[])
        .fails(40903, "readers");
    web.send("POST /queues/g/topics/absent/receive", &[])
        .fails(40401, "absent");
    acknowledge(web, "accept", &held).ok();
}

#[test]
fn a_worker_needs_read_on_the_group_and_the_topic() {
    let site = Site::new("http-queue-rights");
    let (run, webs) = secured(&site);
    run("topic create t");
    run("group config g share.auto.offset.reset=earliest");
    as_user(&webs[0], "admin", PASSWORD)
        .post("/topics/t", values(&[json!(0)]))
        .ok();
    for (user, rights) in [
        ("ann", "--group g"),
        ("eve", "--group other"),
        ("bob", "--group g"),
    ] {
        run(&format!(
            "user set {user} --password-file {}",
            site.0.join("password").display()
        ));
        run(&format!("acl add --allow {user} {rights} --operation read"));
        let operation = if user == "ann" { "describe" } else { "read" };
        run(&format!(
            "acl add --allow {user} --topic t --operation {operation}"
        ));
    }
    let [ann, bob, eve] = ["ann", "bob", "eve"].map(|it| as_user(&webs[1], it, PASSWORD));
    until(|| bob.get("/topics").body.to_string(), |it| it == "[\"t\"]");
    let held = receive(&bob, 1);
    for (web, cause) in [(&ann, "TOPIC_AUTHORIZATION"), (&eve, "GROUP_AUTHORIZATION")] {
        web.send(RECEIVE, &[]).fails(40301, cause);
        acknowledge(web, "accept", &held).fails(40301, cause);
    }
    acknowledge(&bob, "accept", &held).ok();
}

/// The value and the headers of the first letters in `dlq.t`.
fn letters(broker: &Broker, count: usize) -> Vec<Value> {
    let lines = client(broker, &words(&format!("consume dlq.t -n {count} -o json")));
    lines
        .lines()
        .map(|it| serde_json::from_str(it).expect("JSON"))
        .collect()
}

#[test]
fn a_record_that_is_rejected_or_exhausted_becomes_a_dead_letter() {
    let site = Site::new("http-dead-letters");
    let configs = &format!("{COPIES} share.delivery.count.limit=1");
    let (broker, webs) = with_jobs(&site, 3, configs);
    client(&broker, &words("topic create dlq.t"));
    for (nth, (kind, why)) in [("reject", "rejected"), ("release", "delivery limit")]
        .into_iter()
        .enumerate()
    {
        acknowledge(&webs[nth], kind, &receive(&webs[2], 1)).ok();
        let letter = letters(&broker, nth + 1).remove(nth);
        let headers = letter["headers"].to_string();
        assert_eq!(letter["value"], nth.to_string());
        for part in [
            why,
            &format!("[\"__dlq.errors.offset\",\"{nth}\"]"),
            "[\"__dlq.errors.group\",\"g\"]",
        ] {
            assert!(headers.contains(part), "{headers}");
        }
    }
    until(
        || client(&broker, &words("group describe g")),
        |it| it.contains("start=2 open=0"),
    );
}

#[test]
fn a_record_that_is_deleted_before_its_reject_gets_a_letter_without_a_copy() {
    let site = Site::new("http-dead-letters-deleted");
    let (broker, webs) = with_jobs(&site, 1, COPIES);
    client(&broker, &words("topic create dlq.t"));
    let held = receive(&webs[0], 3);
    client(&broker, &words("topic trim t --to 2 --execute"));
    acknowledge(&webs[0], "reject", &held).ok();
    assert_eq!(
        column(&letters(&broker, 3).into(), "value"),
        json!([null, null, "2"])
    );
}

#[test]
fn a_dead_letter_waits_for_a_topic_that_takes_it_and_survives_a_crash() {
    let site = Site::new("http-dead-letters-wait");
    let (mut broker, webs) = with_jobs(&site, 1, "errors.deadletterqueue.topic.name=dlq.t");
    client(
        &broker,
        &words("topic create dlq.t --config max.message.bytes=10"),
    );
    acknowledge(&webs[0], "reject", &receive(&webs[0], 1)).ok();
    site.logged(&["event=dead_letters_wait", "group=g", "topic=dlq.t"]);
    stop(&mut broker, "-KILL");
    let (broker, webs) = brokers(&site, 1, "");
    assert_eq!(column(&receive(&webs[0], 9), "offset"), json!([1, 2, 3]));
    client(
        &broker,
        &words("topic alter dlq.t --config max.message.bytes=1000"),
    );
    assert_eq!(letters(&broker, 1)[0]["value"], Value::Null);
    until(
        || client(&broker, &words("group describe g")),
        |it| it.contains("start=1 open=3"),
    );
}
