//! Tests of dead letters, and of sending them back.

use std::io::Write;
use std::process::Stdio;

use seedlog_core::api::*;
use seedlog_core::message;
use seedlog_net::consumer::topic_ref;
use serde_json::{Value, json};

use super::access::{as_user, secured};
use super::admin::ask;
use super::queues::{acknowledge, receive, with_jobs};
use super::web::*;
use crate::operate::{racked, run, tried, wait_for_output};
use crate::process::*;
use crate::security::{PASSWORD, Site};

const RESEND: &str = "POST consumer-groups:resend";
const COPIES: &str =
    "errors.deadletterqueue.topic.name=dlq.t errors.deadletterqueue.copy.record.enable=true";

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

#[test]
fn a_missing_topic_is_created_unless_the_cluster_forbids_that() {
    let site = Site::new("dead-letters-created");
    let (broker, webs) = with_jobs(&site, 1, COPIES);
    let creates = |it| {
        run(
            &broker,
            &format!("cluster config set errors.deadletterqueue.auto.create.topics.enable={it}"),
        )
    };
    creates(false);
    acknowledge(&webs[0], "reject", &receive(&webs[0], 1)).ok();
    site.logged(&[
        "event=dead_letters_wait",
        "auto.create.topics.enable is false",
    ]);
    wait_for_output(
        &broker,
        "group describe g",
        "job 0  topic=t partition=0 deliveries=1 status=dead-letter",
    );
    creates(true);
    wait_for_output(&broker, "group describe g", "start=1 open=0");
    assert_eq!(letters(&broker, 1)[0]["value"], "0");
}

#[test]
fn no_letter_goes_to_a_topic_that_the_group_left_before_the_reject() {
    const JOBS: usize = 40;
    let site = Site::new("dead-letters-moved");
    let (broker, webs) = with_jobs(&site, 1, COPIES);
    let more = String::from_iter((4..JOBS).map(|it| format!("{it}\n")));
    client_with(&broker, &words("produce t"), more.as_bytes());
    for job in 0..JOBS {
        run(&broker, &format!("topic create dlq.{job}"));
    }
    for job in 0..JOBS {
        let config = format!("errors.deadletterqueue.topic.name=dlq.{job}");
        run(&broker, &format!("group config g {config}"));
        acknowledge(&webs[0], "reject", &receive(&webs[0], 1)).ok();
    }
    wait_for_output(&broker, "group describe g", &format!("start={JOBS} open=0"));
    let mut written = 0;
    for topic in 0..JOBS {
        for job in run(&broker, &format!("consume dlq.{topic} --until-end")).lines() {
            let job: usize = job.parse().expect("a number");
            assert!(job <= topic, "job {job} is in dlq.{topic}");
            written += 1;
        }
    }
    assert!(written >= JOBS, "{written} letters");
}

#[test]
fn a_record_cannot_forge_the_origin_of_its_letter() {
    let site = Site::new("dead-letters-forged");
    let (broker, webs) = with_jobs(&site, 1, COPIES);
    run(&broker, "topic create dlq.t");
    client_with(
        &broker,
        &words("produce t -H __dlq.errors.group=other -H kept=yes"),
        b"4\n",
    );
    acknowledge(&webs[0], "reject", &receive(&webs[0], 9)).ok();
    let headers = letters(&broker, 5)[4]["headers"].to_string();
    assert!(
        headers.contains("kept") && !headers.contains("other"),
        "{headers}"
    );
}

#[test]
fn letters_go_back_once_from_the_command_line_and_over_http() {
    let site = Site::new("dead-letters-resent");
    let (broker, webs) = with_jobs(&site, 3, "errors.deadletterqueue.topic.name=dlq.t");
    let reject = |count, start| {
        acknowledge(&webs[0], "reject", &receive(&webs[1], count)).ok();
        wait_for_output(
            &broker,
            "group describe g",
            &format!("start={start} open=0"),
        );
    };
    let topic = || run(&broker, "consume t --until-end").replace('\n', " ");
    assert!(run(&broker, "group resend g").starts_with("no letter in dlq.t"));
    reject(1, 1);
    run(&broker, &format!("group config g {COPIES}"));
    reject(2, 3);
    let preview = run(&broker, "group resend g");
    assert!(
        preview.starts_with("would resend 3 records from dlq.t to t\n"),
        "{preview}"
    );
    assert_eq!(topic(), "0 1 2 3 ");
    assert!(run(&broker, "group resend g --execute").starts_with("resent 3 records"));
    assert!(run(&broker, "group resend g --execute").starts_with("no letter"));
    assert_eq!(topic(), "0 1 2 3 0 1 2 ");

    // A job that fails again has a new letter.
    reject(2, 5);
    let body = json!({"consumer_group_id": "g"});
    let resend = || ask(&webs[2], RESEND, &body).ok()["data"]["topics"].take();
    assert_eq!(
        [resend(), resend()],
        [json!([{"topic_name": "t", "records": 2}]), json!([])]
    );
    assert_eq!(topic(), "0 1 2 3 0 1 2 3 0 ");
    run(&broker, "group config g errors.deadletterqueue.topic.name=");
    assert!(
        client_refused(&broker, &words("group resend g"))
            .contains("errors.deadletterqueue.topic.name")
    );
}

/// Returns the output of a resend that leaves letters waiting.
fn incomplete_resend(broker: &Broker) -> String {
    let out = tried(broker, "group resend g --execute");
    assert_eq!(out.status.code(), Some(1), "{out:?}");
    String::from_utf8_lossy(&out.stdout).into()
}

#[test]
fn a_letter_that_cannot_go_back_waits_and_holds_up_no_other() {
    let site = Site::new("dead-letters-waiting");
    let (broker, webs) = with_jobs(&site, 1, COPIES);
    client_with(
        &broker,
        &words("produce t"),
        format!("{}\n5\n", "x".repeat(2_000)).as_bytes(),
    );
    acknowledge(&webs[0], "reject", &receive(&webs[0], 9)).ok();
    wait_for_output(&broker, "group describe g", "start=6 open=0");
    let origin =
        ["group=g", "topic=t", "partition=0", "offset=3"].map(|it| format!("-H __dlq.errors.{it}"));
    client_with(
        &broker,
        &words(&format!("produce dlq.t {}", origin.join(" "))),
        b"forged\n",
    );
    run(&broker, "topic trim t --to 1 --execute");
    run(&broker, "topic alter t --config max.message.bytes=1000");
    run(&broker, "group rm g");
    let resent = || run(&broker, "consume t --from 6 --until-end").replace('x', "");
    for _ in 0..2 {
        let out = incomplete_resend(&broker);
        for note in [
            "from dlq.t/0@0 on: 2; their topic no longer has",
            "from dlq.t/0@4 on: 1; writing to t/0",
        ] {
            assert!(out.contains(note), "{out}");
        }
        assert_eq!(resent(), "1\n2\n3\n5\n");
    }
    run(&broker, "topic alter t --config max.message.bytes=10000");
    assert!(run(&broker, "group resend g --force").starts_with("would resend 3 records"));
    run(&broker, "group resend g --force --execute");
    assert_eq!(resent(), "1\n2\n3\n5\n0\n\nforged\n");
}

#[test]
fn a_resend_waits_for_the_uncommitted_write_of_an_earlier_one() {
    let data = scratch_dir("dead-letters-uncommitted");
    let [one, two, _three] = [1, 2, 3].map(|id| racked(&data, 8380, id)).map(ready);
    for (topic, replicas, least) in [
        ("t", "1,2", 2),
        ("dlq.t", "1", 1),
        ("__consumer_offsets", "1", 1),
    ] {
        run(
            &one,
            &format!("topic create {topic} --partitions 1 --config min.insync.replicas={least}"),
        );
        run(
            &one,
            &format!("cluster reassign {topic} --replicas {replicas} --wait"),
        );
    }
    run(
        &one,
        &format!("group config g {COPIES} share.delivery.count.limit=1"),
    );
    client_with(&one, &words("produce t"), b"job\n");
    tried(&one, "consume t --queue g -n 1 --exec false");
    wait_for_output(&one, "group describe g", "start=1 open=0");
    let spawn = |line| {
        let mut command = seedlog();
        command.args(words(line)).args(["-b", &one.address]);
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("started")
    };
    run(
        &one,
        "cluster config set broker.session.timeout.ms=30000 replica.lag.time.max.ms=30000",
    );
    // What a resend leaves whose write has timed out.
    tried(&one, "consume dlq.t --queue g.resend -n 1 --exec false");
    suspend(&two.process);
    let mut earlier = spawn("produce t -H __dlq.errors.letter=dlq.t/0@0");
    writeln!(earlier.stdin.take().expect("piped"), "job").expect("read");
    until(|| log_end(&one).to_string(), |it| it == "2");
    let resend = spawn("group resend g --execute");
    // `group describe` would wait for the suspended broker.
    let query = message!(ShareOffsetsQuery {
        group_id: "g.resend".into(),
        topics: None,
        wants_open_offsets: true
    });
    let request = Request::DescribeShareGroupOffsets(message!(DescribeShareGroupOffsetsRequest {
        groups: vec![query]
    }));
    until(
        || format!("{:?}", call(&one, &request)),
        |it| it.contains("delivery_count: 2"),
    );
    send(&two, "-CONT");
    assert!(
        [earlier, resend]
            .map(ended)
            .iter()
            .all(|it| it.status.success())
    );
    assert_eq!(log_end(&one), 2);
}

/// The end of this broker's log of `t`, committed or not.
fn log_end(broker: &Broker) -> i64 {
    let topics = vec![QuorumTopic::new(
        topic_ref("t"),
        vec![QuorumPartition { index: 0 }],
    )];
    let Response::DescribeQuorum(it) = call(
        broker,
        &Request::DescribeQuorum(DescribeQuorumRequest { topics }),
    ) else {
        panic!("another response");
    };
    it.topics[0].partitions[0].observers[0].log_end_offset
}

#[test]
fn a_resend_after_a_crashed_one_repeats_no_job() {
    let site = Site::new("dead-letters-resent-again");
    let (broker, webs) = with_jobs(&site, 1, COPIES);
    acknowledge(&webs[0], "reject", &receive(&webs[0], 2)).ok();
    wait_for_output(&broker, "group describe g", "start=2 open=0");
    // What a resend leaves that has locked both letters, and has written the first job.
    run(
        &broker,
        "group config g.resend share.auto.offset.reset=earliest",
    );
    let held = webs[0]
        .send(
            "POST /queues/g.resend/topics/dlq.t/receive?timeout=20000&max_records=2",
            &[],
        )
        .ok();
    client_with(
        &broker,
        &words("produce t -H __dlq.errors.letter=dlq.t/0@0"),
        b"0\n",
    );
    let busy = incomplete_resend(&broker);
    assert!(busy.contains("another resend holds them"), "{busy}");
    webs[0]
        .post(
            "/queues/g.resend/acknowledge",
            json!({"release": column(&held, "receipt")}),
        )
        .ok();
    assert!(run(&broker, "group resend g --execute").starts_with("resent 1 records"));
    assert_eq!(run(&broker, "consume t --until-end"), "0\n1\n2\n3\n0\n1\n");
}

#[test]
fn a_resend_has_the_rights_of_its_user() {
    let site = Site::new("dead-letters-rights");
    let (run, webs) = secured(&site);
    let admin = as_user(&webs[0], "admin", PASSWORD);
    run("topic create t");
    run(&format!(
        "group config g share.auto.offset.reset=earliest {COPIES}"
    ));
    admin.post("/topics/t", values(&[json!(0)])).ok();
    acknowledge(&admin, "reject", &receive(&admin, 1)).ok();
    until(
        || run("group describe g"),
        |it| it.contains("start=1 open=0"),
    );
    run(&format!(
        "user set ann --password-file {}",
        site.0.join("password").display()
    ));
    run("acl add --allow ann --group g --group g.resend --operation all");
    run("acl add --allow ann --topic t --topic dlq.t --operation read");
    let ann = as_user(&webs[0], "ann", PASSWORD);
    let resend = || ask(&ann, RESEND, &json!({"consumer_group_id": "g"}));
    until(
        || ann.get("/topics").body.to_string(),
        |it| it.contains("dlq.t"),
    );
    let refused = resend().ok()["data"].take();
    assert!(
        refused["waiting"] == 1 && refused["notes"].to_string().contains("AUTHORIZATION"),
        "{refused}"
    );
    run("acl add --allow ann --topic t --operation write");
    until(
        || resend().body.to_string(),
        |it| it.contains("\"records\":1"),
    );
}

#[test]
fn without_a_config_or_a_right_a_failed_job_has_a_letter_that_only_points_to_it() {
    let site = Site::new("dead-letters-default");
    let (run, webs) = secured(&site);
    let admin = as_user(&webs[0], "admin", PASSWORD);
    run("topic create t");
    let jobs = values(&[json!("rejected"), json!("exhausted")]);
    admin.post("/topics/t", jobs).ok();
    let password = site.0.join("password");
    run(&format!(
        "user set ann --password-file {}",
        password.display()
    ));
    run("acl add --allow ann --group g --topic t --operation read");
    let ann = as_user(&webs[0], "ann", PASSWORD);
    until(
        || ann.get("/topics").body.to_string(),
        |it| it == r#"["t"]"#,
    );
    for kind in [
        "reject", "release", "release", "release", "release", "release",
    ] {
        acknowledge(&ann, kind, &receive(&ann, 1)).ok();
    }
    until(
        || run("group describe g"),
        |it| it.contains("start=2 open=0"),
    );
    let letters = run("consume __seedlog_dead_letters --until-end -o json");
    assert_eq!(letters.matches(r#""value":null"#).count(), 2, "{letters}");
    assert_eq!(admin.get("/topics").ok(), json!(["t"]));
    assert!(run("topic describe __seedlog_dead_letters").contains("retention.ms=-1"));
    let forged = admin.post("/topics/__seedlog_dead_letters", values(&[json!(0)]));
    assert!(
        !forged.body.to_string().contains(r#""offset":2"#),
        "{}",
        forged.body
    );
    assert!(run("group resend g --execute").starts_with("resent 2 records"));
    assert!(run("group resend g --execute").starts_with("no letter"));
    assert_eq!(
        column(&receive(&ann, 9), "value"),
        json!(["rejected", "exhausted"])
    );
}

#[test]
fn a_letter_without_a_copy_sends_back_no_other_record_than_its_job() {
    let site = Site::new("dead-letters-pointers");
    let (broker, webs) = with_jobs(&site, 1, "errors.deadletterqueue.topic.name=dlq.t");
    let reject = |count, start| {
        acknowledge(&webs[0], "reject", &receive(&webs[0], count)).ok();
        wait_for_output(
            &broker,
            "group describe g",
            &format!("start={start} open=0"),
        );
    };
    reject(2, 2);
    run(&broker, "topic trim t --to 1 --execute");
    let out = incomplete_resend(&broker);
    assert!(
        out.starts_with("resent 1 records") && out.contains("has removed: 1"),
        "{out}"
    );
    assert!(run(&broker, "group resend g --execute").starts_with("no letter"));

    client_with(&broker, &words("produce payments"), b"paid\n");
    let origin = ["group=g", "topic=payments", "partition=0", "offset=0"];
    let headers = origin.map(|it| format!("-H __dlq.errors.{it}")).join(" ");
    let forge = format!("produce dlq.t --format json {headers}");
    client_with(&broker, &words(&forge), br#"{"value": null}"#);
    reject(1, 3);
    run(&broker, "topic rm t");
    client_with(&broker, &words("produce t"), b"a\nb\nc\n");
    let out = incomplete_resend(&broker);
    for why in ["has not been delivered", "another topic of the same name"] {
        assert!(out.contains(why), "{out}");
    }
    assert_eq!(run(&broker, "consume t --until-end"), "a\nb\nc\n");
    assert_eq!(run(&broker, "consume payments --until-end"), "paid\n");

    run(&broker, "topic rm t");
    run(&broker, "topic rm payments");
    assert!(incomplete_resend(&broker).contains("--force passes them for good"));
    tried(&broker, "group resend g --execute --force");
    assert!(run(&broker, "group resend g --execute").starts_with("no letter"));
}
