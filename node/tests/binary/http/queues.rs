//! Tests of workers over HTTP.

use serde_json::{Value, json};

use super::access::{as_user, secured};
use super::web::*;
use crate::operate::run;
use crate::process::*;
use crate::security::{PASSWORD, Site};

const RECEIVE: &str = "POST /queues/g/topics/t/receive";
const ACKNOWLEDGE: &str = "/queues/g/acknowledge";

/// Starts brokers with the jobs 0 to 3 in the topic `t`, and gives the group `g` these configs.
pub fn with_jobs(site: &Site, count: usize, configs: &str) -> (Broker, Vec<Web>) {
    let (broker, webs) = brokers(site, count, "");
    let line = format!("group config g share.auto.offset.reset=earliest {configs}");
    client(&broker, &words(line.trim()));
    client_with(&broker, &words("produce t"), b"0\n1\n2\n3\n");
    (broker, webs)
}

pub fn receive(web: &Web, most: usize) -> Value {
    web.send(&format!("{RECEIVE}?timeout=20000&max_records={most}"), &[])
        .ok()
}

pub fn acknowledge(web: &Web, kind: &str, records: &Value) -> Answer {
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
    webs[2].post(ACKNOWLEDGE, json!({"accept": [a]})).ok();
    webs[2]
        .post(ACKNOWLEDGE, json!({"reject": [a]}))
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
    // The rejected job is done once its letter is written.
    until(
        || run(&broker, "group describe g"),
        |it| it.contains("start=4 open=0 lag=0"),
    );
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

#[test]
fn a_receive_takes_no_partition_and_blocks_no_operator() {
    let site = Site::new("http-queue-operator");
    let (broker, webs) = with_jobs(&site, 1, "");
    receive(&webs[0], 1);
    let described = run(&broker, "group describe g");
    assert!(described.contains("members=0"), "{described}");
    run(&broker, "group reset g --to 2 --execute");
    assert_eq!(column(&receive(&webs[0], 9), "offset"), json!([2, 3]));
    run(&broker, "group rm g");
    assert_eq!(run(&broker, "group ls"), "");
    assert_eq!(column(&receive(&webs[0], 1), "offset"), json!([0]));
}

/// Receives and accepts so many records. Returns the offset and the delivery count of each.
fn work(web: &Web, count: usize) -> Vec<(u64, u64)> {
    let mut all = Vec::new();
    while all.len() < count {
        let records = receive(web, 100);
        acknowledge(web, "accept", &records).ok();
        let number = |it: &Value, name| it[name].as_u64().expect("a number");
        let each = records.as_array().into_iter().flatten();
        all.extend(each.map(|it| (number(it, "offset"), number(it, "delivery_count"))));
    }
    all.sort_unstable();
    all
}

#[test]
fn records_that_do_not_fit_in_a_response_spend_no_attempt() {
    let site = Site::new("http-queue-large");
    let (broker, webs) = with_jobs(&site, 1, "share.delivery.count.limit=1");
    run(
        &broker,
        "topic alter t --config compression.type=zstd --config max.message.bytes=16000000",
    );
    // One batch, which expands to 12 MB.
    let lines = format!("{}\n", "x".repeat(600_000)).repeat(20);
    client_with(&broker, &words("produce t --batch"), lines.as_bytes());
    assert_eq!(
        work(&webs[0], 24),
        Vec::from_iter((0..24).map(|it| (it, 1)))
    );
}

#[test]
fn a_record_that_http_cannot_show_stays_for_a_kafka_client() {
    let site = Site::new("http-queue-too-large");
    let (broker, webs) = with_jobs(
        &site,
        1,
        "share.delivery.count.limit=1 share.record.lock.duration.ms=2000",
    );
    run(
        &broker,
        "topic alter t --config compression.type=zstd --config max.message.bytes=16000000",
    );
    work(&webs[0], 4);
    client_with(&broker, &words("produce t"), "x".repeat(9 << 20).as_bytes());
    webs[0]
        .send(&format!("{RECEIVE}?timeout=20000"), &[])
        .fails(50002, "it stays in the queue for a Kafka client");
    assert_eq!(
        run(&broker, "consume t --queue g -n 1").len(),
        (9 << 20) + 1
    );
}

#[test]
fn a_description_names_the_holders_and_the_delays_of_open_jobs() {
    let site = Site::new("http-queue-described");
    let (broker, webs) = with_jobs(&site, 1, "share.retry.backoff.ms=600000");
    let held = receive(&webs[0], 3);
    webs[0]
        .post(ACKNOWLEDGE, json!({"release": [held[2]["receipt"]]}))
        .ok();
    let holder = held[0]["receipt"]
        .as_str()
        .and_then(|it| it.split(':').next())
        .expect("a member id");
    let described = run(&broker, "group describe g");
    for line in [
        &format!("job 0-1  topic=t partition=0 deliveries=1 status=locked holder={holder} left=")[..],
        "job 2  topic=t partition=0 deliveries=1 status=delayed holder=- left=",
        "config share.retry.backoff.ms=600000\n",
    ] {
        assert!(described.contains(line), "{described}");
    }
    assert_eq!(column(&receive(&webs[0], 9), "offset"), json!([3]));
}

#[test]
fn a_new_group_gets_the_waiting_jobs_and_no_aborted_one_unless_the_cluster_says_otherwise() {
    let site = Site::new("http-queue-defaults");
    let (broker, webs) = brokers(&site, 1, "");
    let run = |line: &str| client(&broker, &words(line));
    let jobs = |group: &str, timeout_ms: u32| {
        let line =
            format!("POST /queues/{group}/topics/t/receive?timeout={timeout_ms}&max_records=9");
        column(&webs[0].send(&line, &[]).ok(), "offset")
    };
    run("topic create t");
    let import = watched(open_import(&broker, "aborted\n"));
    until(
        || run("consume t --until-end --isolation read_uncommitted"),
        |it| it == "aborted\n",
    );
    run("txn abort import");
    drop(import);
    client_with(&broker, &words("produce t"), b"waiting\n");
    assert_eq!(jobs("new", 20_000), json!([2]));
    run("cluster config set group.share.isolation.level=read_uncommitted");
    assert_eq!(jobs("uncommitted", 20_000), json!([0, 2]));
    run("cluster config set group.share.auto.offset.reset=latest");
    until(
        || format!("{} {}", jobs("late", 100), run("group describe late")),
        |it| it.starts_with("[] ") && it.contains("start=3 "),
    );
    let refusal = client_refused(
        &broker,
        &words("cluster config set group.share.isolation.level=x"),
    );
    assert!(
        refusal.contains("read_committed or read_uncommitted"),
        "{refusal}"
    );
}
