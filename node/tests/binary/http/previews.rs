//! Tests that a preview counts right, and that an action does what its preview has shown or else nothing.

use seedlog_core::api::{InitProducerIdRequest, Request, Response};
use seedlog_core::error_code::ErrorCode;
use serde_json::{Value, json};

use super::admin::ask;
use super::web::*;
use crate::access::{assert_fails, json_of};
use crate::operate::{run, tried, wait_for_output};
use crate::process::*;
use crate::security::Site;
use crate::transactions::Import;

const RESET: &str = "POST consumer-groups:reset";
const TRIM: &str = "POST topics/t/records:delete";
const ABORT: &str = "POST transactions:abort";

fn write(broker: &Broker, partition: i32, count: usize) {
    let line = format!("produce t -p {partition}");
    client_with(broker, &words(&line), "x\n".repeat(count).as_bytes());
}

fn with(mut body: Value, name: &str, value: impl Into<Value>) -> Value {
    body[name] = value.into();
    body
}

/// Returns the body with the id of its dry run.
fn previewed(web: &Web, line: &str, body: Value) -> Value {
    let preview = ask(web, line, &with(body.clone(), "validate_only", true)).ok();
    assert!(preview["preview_id"].is_string(), "{preview}");
    with(body, "preview_id", preview["preview_id"].clone())
}

/// The skipped and the repeated records in each partition. The API and the command line must agree on them.
fn counts(broker: &Broker, web: &Web, group: &str, to: &str) -> Value {
    let body =
        json!({"consumer_group_id": group, "topic_name": "t", "to": to, "validate_only": true});
    let [of_api, of_command] = [
        ask(web, RESET, &body).ok()["data"].take(),
        json_of(broker, &format!("group reset {group} --topic t --to {to}"))["offsets"].take(),
    ]
    .map(|rows| json!([column(&rows, "skipped"), column(&rows, "read_again")]));
    assert_eq!(of_api, of_command);
    of_api
}

#[test]
fn a_reset_counts_the_jobs_that_are_done_and_the_partitions_without_a_commit() {
    let site = Site::new("http-reset-counts");
    let (broker, webs) = brokers(&site, 1, "");
    let web = &webs[0];
    run(&broker, "topic create t -p 2");
    write(&broker, 0, 100);
    run(
        &broker,
        "group reset q --share --topic t --to start --execute",
    );
    let jobs = web
        .post(
            "/queues/q/topics/t/receive?timeout=30000&max_records=100",
            json!({}),
        )
        .ok();
    let receipts = column(&jobs, "receipt");
    let receipts = receipts.as_array().expect("an array");
    assert_eq!(receipts.len(), 100);
    web.post("/queues/q/acknowledge", json!({"accept": receipts[1..]}))
        .ok();
    let preview = |to| {
        let body = json!({"consumer_group_id": "q", "to": to, "validate_only": true});
        let row = ask(web, RESET, &body).ok()["data"][0].take();
        json!([row["skipped"], row["read_again"], row["is_exact"]]).to_string()
    };
    until(|| preview("start"), |it| it == "[0,99,true]");
    assert_eq!(preview("40"), "[1,60,true]");
    assert_eq!(preview("end"), "[1,0,true]");

    write(&broker, 1, 140);
    run(&broker, "group reset g --topic t -p 0 --to 90 --execute");
    assert_eq!(counts(&broker, web, "g", "end"), json!([[10, 140], [0, 0]]));
    run(&broker, "topic trim t --to 95 --execute");
    assert_eq!(counts(&broker, web, "g", "end"), json!([[5, 45], [0, 0]]));
    let piped = tried(&broker, "group reset g --topic t --to end");
    let summary = String::from_utf8_lossy(&piped.stderr);
    assert!(
        summary.contains("skips 50 records, and the group reads 0 records again"),
        "{summary}"
    );
}

#[test]
fn a_lag_leaves_out_what_is_deleted_and_names_it() {
    let site = Site::new("http-lag-trimmed");
    let (broker, webs) = brokers(&site, 1, "");
    write(&broker, 0, 10);
    run(&broker, "group reset g --topic t --to 1 --execute");
    run(&broker, "group reset q --share --topic t --to 1 --execute");
    run(&broker, "topic trim t --to 7 --execute");
    for group in ["g", "q"] {
        let page = webs[0].get(&format!("/ui/api/group?id={group}")).ok();
        assert_eq!(
            json!([page["lag"], page["deleted"], page["partitions"][0]["lag"]]),
            json!([3, 6, 3])
        );
        assert_eq!(
            json_of(&broker, &format!("group describe {group}"))["partitions"][0]["lag"],
            3
        );
    }
    assert_eq!(
        column(&webs[0].get("/ui/api/groups").ok()["groups"], "lag"),
        json!([3, 3])
    );
    let warning = tried(&broker, "group describe g").stderr;
    assert!(
        String::from_utf8_lossy(&warning)
            .contains("t/0 has deleted offsets that the group had not read: 6")
    );
}

#[test]
fn a_reset_or_a_trim_whose_preview_is_out_of_date_changes_nothing() {
    let site = Site::new("http-stale-preview");
    let (broker, webs) = brokers(&site, 1, "");
    let web = &webs[0];
    let refused = |line, body: &Value| ask(web, line, body).fails(40904, "out of date");
    write(&broker, 0, 100);
    run(&broker, "consume t -g g -n 50");
    let reset = json!({"consumer_group_id": "g", "offsets": [{"topic_name": "t", "partition_id": 0, "offset": 100}]});
    let stale = previewed(web, RESET, reset.clone());
    write(&broker, 0, 500);
    run(&broker, "consume t -g g --until-end");
    refused(RESET, &stale);
    assert!(run(&broker, "group describe g").contains("committed=600"));

    let trim = json!({"offsets": [{"partition_id": 0, "offset": 80}]});
    let stale = previewed(web, TRIM, trim.clone());
    run(&broker, "topic trim t --to 30 --execute");
    refused(TRIM, &stale);

    // Newer records change nothing that the previews have promised.
    let fresh = [(RESET, reset), (TRIM, trim)].map(|(line, it)| (line, previewed(web, line, it)));
    write(&broker, 0, 1);
    fresh
        .iter()
        .for_each(|(line, body)| drop(ask(web, line, body).ok()));
    assert!(run(&broker, "group describe g").contains("committed=100"));
    assert!(run(&broker, "topic describe t").contains("start=80 end=601"));

    // A new topic of the same name has the same offsets, and other records.
    let recreate = || {
        run(&broker, "topic rm t");
        write(&broker, 0, 5);
    };
    recreate();
    let of_former = previewed(web, TRIM, json!({"to": "3"}));
    recreate();
    refused(TRIM, &of_former);
    assert!(run(&broker, "topic describe t").contains("start=0 end=5"));
}

#[test]
fn an_abort_ends_only_the_transaction_that_was_shown() {
    let site = Site::new("http-stale-abort");
    let (broker, webs) = brokers(&site, 3, "");
    let shown = || {
        let start_time = || {
            webs[0].get("/ui/api/transactions").ok()["transactions"][0]["start_time_ms"].to_string()
        };
        until(start_time, |it| it != "null")
            .parse::<i64>()
            .expect("a time")
    };
    let abort = |web, time: i64| {
        ask(
            web,
            ABORT,
            &json!({"transactional_id": "x", "start_time_ms": time}),
        )
    };
    run(&broker, "topic create t");
    let first = Import::begin(&broker, "x", "first");
    let of_first = shown();
    assert_eq!(
        json_of(&broker, "txn describe x")["start_time_ms"],
        of_first
    );
    assert_eq!(first.end().0, Some(0));
    abort(&webs[0], of_first).fails(40904, "has ended");

    let second = Import::begin(&broker, "x", "second");
    abort(&webs[0], of_first).fails(40904, "has ended");
    // The coordinator checks too, because a transaction may end after the route has described it.
    let late = Request::InitProducerId(InitProducerIdRequest {
        transactional_id: Some("x".into()),
        transaction_timeout_ms: 1_000,
        abort_start_time_ms: of_first,
        ..Default::default()
    });
    let members = json_of(&broker, "cluster members");
    let errors = members.as_array().expect("an array").iter().map(|it| {
        match call_at(it["address"].as_str().expect("an address"), &late) {
            Response::InitProducerId(it) => it.error,
            other => panic!("{other:?}"),
        }
    });
    let errors = Vec::from_iter(errors.filter(|it| *it != ErrorCode::NotCoordinator));
    assert_eq!(errors, [ErrorCode::InvalidTxnState]);
    let first_offset =
        json_of(&broker, "cluster status --why t")[0]["open_transaction"]["first_offset"].take();
    let hanging =
        json!({"hanging": {"topic_name": "t", "partition_id": 0, "first_offset": first_offset}});
    ask(&webs[1], ABORT, &hanging).fails(40903, "does not hang");
    assert_eq!(
        webs[1].get("/ui/api/transactions").ok()["hanging"],
        json!([])
    );
    assert_eq!(second.end().0, Some(0));
    ask(&webs[1], ABORT, &hanging).fails(40904, "has ended");

    // At least two of the brokers pass the request on to the coordinator.
    for (nth, web) in webs.iter().enumerate() {
        let import = Import::begin(&broker, "x", &format!("aborted-{nth}"));
        abort(web, shown()).ok();
        assert_eq!(import.end().0, Some(1));
        wait_for_output(&broker, "txn describe x", "state=Empty");
    }
    assert_eq!(
        run(&broker, "consume t --until-end --isolation read_committed"),
        "first\nsecond\n"
    );
}

#[test]
fn a_new_user_gets_no_name_with_an_invisible_end() {
    let site = Site::new("http-user-names");
    let (broker, webs) = brokers(&site, 1, "");
    let password = site.0.join("secret");
    std::fs::write(&password, "hunter2").expect("written");
    for name in ["bob ", " bob", "bob\r", "\u{feff}bob", "bob\u{a0}"] {
        let body = json!({"name": name, "password": "hunter2"});
        ask(&webs[0], "POST users:alter", &body).fails(42206, "cannot begin or end with");
    }
    let line = format!("user set bob\u{1} --password-file {}", password.display());
    assert_fails(&broker, &line, 1, "cannot begin or end with");
    assert_eq!(run(&broker, "user ls"), "");
}
