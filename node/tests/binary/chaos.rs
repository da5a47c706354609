//! Tests of `seedlog chaos` and the crate `seedlog-test`. The stage `chaos` runs real clients against it.

mod services;

use std::fs;
use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};

use bytes::Bytes;
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::Uuid;
use seedlog_core::message;
use seedlog_net::records::{Record, build};
use seedlog_test::Cluster;
use serde_json::{Value, json};

use crate::process::*;

fn chaos(tmp: &Path) -> Command {
    fs::create_dir_all(tmp).expect("created");
    let mut command = seedlog();
    command.arg("chaos").env("TMPDIR", tmp).env("S", SEEDLOG);
    command
}

fn start_cluster() -> Cluster {
    Cluster::start_with(seedlog().arg("chaos")).expect("started")
}

fn shell(cluster: &Cluster, script: &str) -> String {
    let mut command = Command::new("sh");
    command
        .args(["-ec", script])
        .env("S", SEEDLOG)
        .env("SEEDLOG_BOOTSTRAP", cluster.bootstrap());
    let out = output_of(&mut command);
    assert!(
        out.status.success(),
        "{script}: {}",
        String::from_utf8_lossy(&out.stderr)
    );
    String::from_utf8(out.stdout).expect("text")
}

fn leader(cluster: &Cluster) -> usize {
    let output = shell(cluster, "$S topic describe t");
    (0..3)
        .find(|it| output.contains(&format!("leader={it} ")))
        .expect(&output)
}

fn address(cluster: &Cluster, node: usize) -> &str {
    cluster.bootstrap().split(',').nth(node).expect("three")
}

fn findings(cluster: &Cluster, kind: &str) -> Vec<Value> {
    let report: Value =
        serde_json::from_str(&cluster.report().expect("read").json()).expect("JSON");
    let all = report["findings"].as_array().expect("a list").iter();
    all.filter(|it| it["kind"] == kind).cloned().collect()
}

/// Sends one record to `t/0`, and returns its error.
fn produce(address: &str, value: &'static str, producer: Option<(i64, i16, i32)>) -> ErrorCode {
    error_in(&call_at(address, &produce_request(value, producer)))
}

fn produce_request(value: &'static str, producer: Option<(i64, i16, i32)>) -> Request {
    let record = Record {
        value: Some(Bytes::from(value)),
        ..Record::default()
    };
    Request::Produce(seedlog_net::proxy::produce_request(
        "t",
        0,
        build(&[record], producer),
    ))
}

fn error_in(response: &Response) -> ErrorCode {
    let mut error = ErrorCode::None;
    response.for_each_error(|it| error = it);
    error
}

/// The processes whose command line or environment has this text.
fn processes_with(text: &str) -> Vec<String> {
    let has_text = |path: &Path| {
        let files = ["cmdline", "environ"].map(|it| fs::read(path.join(it)).unwrap_or_default());
        String::from_utf8_lossy(&files.concat()).contains(text)
    };
    let all = fs::read_dir("/proc").expect("listed").flatten();
    all.filter(|it| has_text(&it.path()))
        .map(|it| it.file_name().to_string_lossy().into())
        .collect()
}

#[test]
fn records_outlive_each_fault_of_a_broker() {
    let cluster = start_cluster();
    cluster.fault("topic t").expect("created");
    for fault in [
        "crash leader of t/0",
        "stop controller",
        "pause follower of t/0",
        "move-leader t/0",
    ] {
        let before = leader(&cluster);
        cluster.fault(fault).expect(fault);
        if fault.starts_with("crash") {
            let refused = TcpStream::connect(address(&cluster, before)).expect_err("down");
            assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);
            let again = cluster
                .fault(&format!("crash n{before}"))
                .expect_err("down");
            assert!(
                again.to_string().contains("down or paused already"),
                "{again}"
            );
            shell(&cluster, "echo down | $S produce t");
        }
        cluster.heal().expect("healed");
        if fault.starts_with("move") {
            until(
                || leader(&cluster).to_string(),
                |it| it != before.to_string(),
            );
        }
        shell(&cluster, "echo up | $S produce t");
    }
    cluster
        .fault("crash all")
        .and_then(|()| cluster.heal())
        .expect("healed");
    assert_eq!(
        shell(&cluster, "$S consume t --until-end"),
        "down\nup\nup\nup\nup\n"
    );
    let report = cluster.report().expect("read");
    assert!(
        report.has_passed()
            && report
                .to_string()
                .contains("2 crash, 1 move-leader, 1 pause, 1 stop"),
        "{report}"
    );
}

#[test]
fn a_command_goes_on_to_its_next_address_if_a_broker_dies_at_its_first_requests() {
    let cluster = start_cluster();
    cluster.fault("topic t").expect("created");
    for request in ["DescribeCluster", "Metadata"] {
        let line = format!("before {request} 1 crash n0");
        cluster.fault(&line).expect("armed");
        shell(&cluster, "$S topic list | grep -w t");
        cluster.heal().expect("healed");
    }
    let report = cluster.report().expect("read").to_string();
    assert!(report.contains("2 crash"), "{report}");
}

#[test]
fn a_retry_is_a_duplicate_only_if_the_first_attempt_was_written() {
    let cluster = start_cluster();
    cluster.fault("topic t").expect("created");
    let to = address(&cluster, leader(&cluster));
    // Equal records that the application means to write are no duplicates.
    assert_eq!(produce(to, "same", None), ErrorCode::None);
    for (code, value) in [
        ("NOT_ENOUGH_REPLICAS", "same"),
        ("REQUEST_TIMED_OUT", "twice"),
    ] {
        assert_eq!(findings(&cluster, "duplicate"), [Value::Null; 0]);
        cluster
            .fault(&format!("on produce 1 error {code}"))
            .expect("armed");
        assert_eq!(findings(&cluster, "not-struck").len(), 1);
        assert_eq!(produce(to, value, None).name(), code);
        assert_eq!(produce(to, value, None), ErrorCode::None);
    }
    cluster
        .fault("on produce 2 error MESSAGE_TOO_LARGE")
        .expect("armed");
    assert_eq!(
        ["kept", "lost"].map(|it| produce(to, it, None)),
        [ErrorCode::None, ErrorCode::MessageTooLarge]
    );
    assert_eq!(
        shell(&cluster, "$S consume t --until-end"),
        "same\nsame\ntwice\ntwice\nkept\n"
    );
    let [duplicate] = &findings(&cluster, "duplicate")[..] else {
        panic!("{}", cluster.report().expect("read"))
    };
    assert_eq!(
        duplicate["offsets"],
        json!([{"topic": "t", "partition": 0, "first": 2, "last": 3}])
    );
    assert_eq!(
        duplicate["fault"]["text"],
        "on produce 1 error REQUEST_TIMED_OUT"
    );
    assert_eq!(findings(&cluster, "given-up").len(), 1);
    assert!(!cluster.report().expect("read").has_passed());
    cluster.fault("allow duplicate").expect("allowed");
    assert!(cluster.report().expect("read").has_passed());
}

#[test]
fn a_batch_behind_a_refused_one_is_refused_too() {
    let cluster = start_cluster();
    cluster
        .fault("topic t\non produce 1 error NOT_LEADER_OR_FOLLOWER")
        .expect("armed");
    let mut stream = TcpStream::connect(address(&cluster, leader(&cluster))).expect("connected");
    let mut codec = seedlog_net::client::Connection::new("test");
    let batches = [("a", 0), ("b", 1), ("a", 0), ("b", 1)];
    let frames = batches.map(|(value, sequence)| {
        codec
            .request(&produce_request(value, Some((7, 0, sequence))))
            .1
    });
    stream.write_all(&frames.concat()).expect("sent");
    let (mut errors, mut buffer) = (Vec::new(), [0; 1024]);
    while errors.len() < batches.len() {
        let length = stream.read(&mut buffer).expect("read");
        assert_ne!(length, 0);
        let responses = codec
            .receive(Bytes::copy_from_slice(&buffer[..length]))
            .expect("valid");
        errors.extend(responses.iter().map(|it| error_in(&it.1)));
    }
    let (refused, written) = (ErrorCode::NotLeaderOrFollower, ErrorCode::None);
    assert_eq!(errors, [refused, refused, written, written]);
    assert_eq!(shell(&cluster, "$S consume t --until-end"), "a\nb\n");
}

#[test]
fn a_client_that_leaves_with_many_requests_in_flight_is_not_acknowledged() {
    let cluster = start_cluster();
    cluster.fault("topic t\non produce 1 delay").expect("armed");
    let to = address(&cluster, leader(&cluster));
    let mut codec = seedlog_net::client::Connection::new("test");
    let values = ["first"].into_iter().chain(["more"; 99]);
    let frames = Vec::from_iter(values.map(|it| codec.request(&produce_request(it, None)).1));
    let mut stream = TcpStream::connect(to).expect("connected");
    stream.write_all(&frames.concat()).expect("sent");
    until(
        || cluster.report().expect("read").to_string(),
        |it| it.contains("faults   1 delay"),
    );
    drop(stream);
    // The relay notices the close a little later, and only a retry after that counts.
    let retry = || {
        assert_eq!(produce(to, "first", None), ErrorCode::None);
        cluster.report().expect("read").to_string()
    };
    until(retry, |it| it.contains("error duplicate"));
}

#[test]
fn a_script_may_signal_its_own_process_group() {
    let tmp = scratch_dir("chaos-group");
    let script = "trap '' TERM; kill 0; echo a | $S produce t";
    let out = output_of(chaos(&tmp).args(["--", "sh", "-c", script]));
    assert!(
        out.status.success(),
        "{}",
        String::from_utf8_lossy(&out.stderr)
    );
    fs::remove_dir(&tmp).expect("empty");
}

#[test]
fn a_copy_is_compared_by_its_committed_records() {
    let cluster = start_cluster();
    let script = "printf 'a:1\\nb:2\\nc:3\\nd:4\\n' | $S produce in -K:; \
                  printf 'a:x\\nd:x\\nd:y\\nz:x\\n' | $S produce out -K:";
    shell(&cluster, script);
    cluster
        .fault("expect copy in out by key once")
        .expect("expected");
    let found = Vec::from_iter(
        findings(&cluster, "copy")
            .iter()
            .map(|it| json!([it["summary"], it["offsets"]])),
    );
    let span = |topic, first, last| json!([{"topic": topic, "partition": 0, "first": first, "last": last}]);
    let missing = json!(["2 records of in are missing from out", span("in", 1, 2)]);
    assert_eq!(
        found,
        [
            missing,
            json!(["1 record of in is repeated in out", span("out", 2, 2)])
        ]
    );
}

/// Lets `m` join the share group `w` for topic `t`. Returns the topic's id.
fn join_share_group(cluster: &Cluster) -> Uuid {
    let join = Request::ShareGroupHeartbeat(message!(ShareGroupHeartbeatRequest {
        group_id: "w".into(),
        member_id: "m".into(),
        topic_names: Some(vec!["t".into()]),
    }));
    let errors = || [0, 1, 2].map(|it| error_in(&call_at(address(cluster, it), &join)).name());
    until(|| errors().join(" "), |it| it.contains("NONE"));
    let request = Request::Metadata(seedlog_net::consumer::metadata_request(["t"]));
    let Response::Metadata(metadata) = call_at(address(cluster, 0), &request) else {
        panic!("no metadata")
    };
    metadata.topics[0].id
}

/// Takes up to `max_records` of `t/0` for the member of [`join_share_group`].
fn share_fetch(topic_id: Uuid, max_records: i32) -> ShareFetchRequest {
    let partitions = vec![SharePartition::default()];
    message!(ShareFetchRequest {
        group_id: Some("w".into()),
        member_id: Some("m".into()),
        max_records,
        acquire_mode: 1,
        topics: vec![message!(ShareTopic {
            topic_id,
            partitions
        })],
    })
}

#[test]
fn the_missing_records_of_a_queue_are_traced_to_their_acknowledgements() {
    let cluster = start_cluster();
    let story = "topic t\ntopic u\nexpect copy t u by value once\n\
                 group w share.record.lock.duration.ms=1h";
    cluster.fault(story).expect("applied");
    assert!(shell(&cluster, "$S group config w").contains("3600000"));
    let script = "seq 0 7 | $S produce t; $S consume t --queue w --accept-loss -n 2; printf '0\\n0\\n' | $S produce u";
    shell(&cluster, script);
    let topic_id = join_share_group(&cluster);
    let stream = TcpStream::connect(address(&cluster, leader(&cluster))).expect("connected");
    let fetch = Request::ShareFetch(share_fetch(topic_id, 4));
    until(
        || format!("{:?}", call_on(&stream, &fetch)),
        |it| it.contains("first_offset: 2, last_offset: 5"),
    );
    let acknowledge = |first_offset, types: &[AcknowledgeType]| {
        let mut request = share_fetch(topic_id, 0);
        request.session_epoch = 1;
        request.topics[0].partitions[0].acknowledgements = vec![message!(AcknowledgementBatch {
            first_offset,
            last_offset: first_offset + types.len() as i64 - 1,
            types: types.iter().map(|it| *it as i8).collect(),
        })];
        error_in(&call_on(&stream, &Request::ShareFetch(request)))
    };
    use AcknowledgeType::{Accept, Reject, Release};
    assert_eq!(
        acknowledge(2, &[Accept, Reject, Reject, Release]),
        ErrorCode::None
    );
    assert_eq!(acknowledge(5, &[Accept]), ErrorCode::InvalidRecordState);

    let found = findings(&cluster, "copy");
    let expected = [
        ([1, 2], "Share group w accepted these records"),
        ([3, 4], "Share group w rejected these records"),
        ([5, 5], "share group w has not accepted them"),
        ([6, 7], "No worker of share group w was sent"),
        ([1, 1], "A share group delivers at least once"),
    ];
    assert_eq!(found.len(), expected.len(), "{found:?}");
    for (offsets, words) in expected {
        let finding = found.iter().find(|it| it.to_string().contains(words));
        let span = &finding.expect(words)["offsets"][0];
        assert_eq!(
            json!([span["first"], span["last"]]),
            json!(offsets),
            "{words}"
        );
    }
    cluster
        .fault("evict w\nmove-leader coordinator of w")
        .expect("struck");
    let again = cluster.fault("evict w").expect_err("evicted");
    assert!(again.to_string().contains("has 0 members"), "{again}");
}

#[test]
fn eight_clusters_run_side_by_side() {
    std::thread::scope(|scope| {
        let starts = [(); 8].map(|()| scope.spawn(start_cluster));
        let clusters = starts.map(|it| it.join().expect("started"));
        for (number, cluster) in clusters.iter().enumerate() {
            let script = format!("echo {number} | $S produce t; $S consume t --until-end");
            assert_eq!(shell(cluster, &script), format!("{number}\n"));
        }
    });
}

#[test]
fn nothing_is_left_however_the_supervisor_ends() {
    let tmp = scratch_dir("chaos-left");
    let name = tmp.display().to_string();
    for (signal, code, left) in [
        ("-TERM", Some(130), 0),
        ("-KILL", None, 1),
        ("-INT", Some(130), 0),
    ] {
        // Only Linux finds a daemon that has left its process group.
        let leaves = if cfg!(feature = "portable") {
            ""
        } else {
            "setsid"
        };
        let script = &format!("({leaves} sleep 1000 &); echo started; sleep 1000");
        let mut supervisor = spawned(
            chaos(&tmp)
                .args(["--", "sh", "-c", script])
                .stderr(Stdio::piped()),
        );
        let mut out = BufReader::new(supervisor.process.stdout.take().expect("piped"));
        assert_eq!(
            out.read_line(&mut String::new()).expect("read"),
            "started\n".len()
        );
        // The supervisor, four guards, three brokers, the shell and its daemon.
        assert!(processes_with(&name).len() >= 10);
        assert_eq!(stop(&mut supervisor, signal), code);
        until(|| processes_with(&name).join(" "), str::is_empty);
        let printed = std::io::read_to_string(supervisor.process.stderr.take().expect("piped"))
            .expect("read");
        assert_eq!(
            printed.starts_with("interrupted after"),
            code.is_some(),
            "{printed}"
        );
        assert_eq!(
            fs::read_dir(&tmp).expect("listed").count(),
            left,
            "{signal}"
        );
    }
    fs::remove_dir(&tmp).expect("empty");
}

#[test]
fn a_broker_that_dies_unasked_ends_the_run() {
    let tmp = scratch_dir("chaos-death");
    let mut supervisor = spawned(chaos(&tmp).stdin(Stdio::piped()).stderr(Stdio::piped()));
    let mut out = BufReader::new(supervisor.process.stdout.take().expect("piped"));
    out.read_line(&mut String::new()).expect("read");
    let data = fs::read_dir(&tmp)
        .expect("listed")
        .next()
        .expect("one")
        .expect("read")
        .path();
    let is_broker = |id: &&String| {
        fs::read_to_string(format!("/proc/{id}/comm")).is_ok_and(|it| it == "seedlog\n")
    };
    let ids = processes_with(&data.join("n1").display().to_string());
    assert!(
        Command::new("kill")
            .arg("-KILL")
            .args(ids.iter().filter(is_broker))
            .status()
            .expect("run")
            .success()
    );
    let _open = supervisor.process.stdin.take();
    crate::cluster::logged(
        &mut supervisor.process,
        "broker n1 has ended with exit code 137",
    );
    assert_eq!(supervisor.process.wait().expect("ended").code(), Some(3));
    fs::remove_dir(&tmp).expect("empty");
}

#[test]
fn a_service_is_crashed_restarted_and_judged() {
    let tmp = scratch_dir("chaos-service");
    let story = "chaos 1\nduration 3s\nfeed t from in\nexpect copy t u by key\n\
                 at 0s crash app for 1ms\non end-txn 1 delay\n";
    let mut command = chaos(&tmp);
    fs::write(tmp.join("story"), story).expect("written");
    let records = (0..100).map(|it| format!("{{\"key\": \"{it}\"}}\n"));
    fs::write(tmp.join("in"), String::from_iter(records)).expect("written");
    let script =
        "echo start >> starts; $S consume t -K: -b {bootstrap} | tee read | $S produce u -K:";
    command.current_dir(&tmp).args([
        "--story", "story", "--settle", "1m", "--out", "out", "--", "sh", "-c", script,
    ]);
    let out = output_of(&mut command);
    let (printed, read) = (String::from_utf8_lossy(&out.stderr), |it| {
        fs::read_to_string(tmp.join(it)).expect(it)
    });
    assert_eq!(
        (out.status.code(), &read("starts")[..]),
        (Some(1), "start\nstart\n"),
        "{printed}"
    );
    assert!(
        printed.contains("error not-struck: `on end-txn 1 delay`")
            && printed.matches("\nerror").count() == 1,
        "{printed}"
    );
    assert!(read("read").contains("99:"), "{printed}");
    assert_eq!(read("out/story.chaos"), story);
    assert!(
        read("out/report.json").contains("\"passed\": false")
            && read("out/timeline.html").contains("crash app")
    );
    fs::remove_dir_all(&tmp).expect("removed");
}

#[test]
fn a_service_that_ends_by_itself_is_told_to_keep_running() {
    let tmp = scratch_dir("chaos-job");
    let script = "$S topic list; mkdir ran && exit; $S consume t -K: | $S produce u -K:";
    let story = ["--for", "1s", "--feed", "t", "--expect", "copy t u by key"];
    let out = output_of(
        chaos(&tmp)
            .current_dir(&tmp)
            .args(story)
            .args(["--", "sh", "-c", script]),
    );
    let printed = String::from_utf8_lossy(&out.stderr);
    assert!(
        out.status.success()
            && printed.contains("warning exit")
            && printed.contains("Keep a service running"),
        "{printed}"
    );
    fs::remove_dir_all(&tmp).expect("removed");
}

#[test]
fn a_story_that_waits_for_a_request_does_not_hold_up_the_seed() {
    let tmp = scratch_dir("chaos-seed");
    let mut command = chaos(&tmp);
    let waiting = ["produce", "fetch"].map(|it| format!("on {it} 1000000 delay\n"));
    fs::write(tmp.join("story"), format!("chaos 1\n{}", waiting.concat())).expect("written");
    command
        .current_dir(&tmp)
        .args(["--story", "story", "--seed", "1", "--out", "out"]);
    let cluster = Cluster::start_with(&mut command).expect("started");
    let produce = || {
        shell(&cluster, "echo a | $S produce t");
        fs::read_to_string(tmp.join("out/story.chaos")).expect("read")
    };
    until(produce, |it| it.contains("ms on produce 1 "));
    drop(cluster);
    fs::remove_dir_all(&tmp).expect("removed");
}

#[test]
fn clients_are_sent_to_the_advertised_host() {
    // The resolver reads the short form as the same address.
    let flags = ["chaos", "--host", "127.0.0.2", "--advertise", "127.0.2"];
    let cluster = Cluster::start_with(seedlog().args(flags)).expect("started");
    shell(&cluster, "echo a | $S produce t");
    let request = Request::Metadata(MetadataRequest::default());
    let described = format!("{:?}", call_at(address(&cluster, 0), &request));
    assert_eq!(described.matches("\"127.0.2\"").count(), 3, "{described}");
    assert!(
        cluster
            .report()
            .expect("read")
            .to_string()
            .contains("1 record acknowledged")
    );
}

#[test]
fn a_run_that_proves_nothing_fails() {
    let tmp = scratch_dir("chaos-mistakes");
    for (flags, code, words) in [
        ("-- true", 1, "no client has connected"),
        ("-- false", 1, "ended with exit code 1"),
        ("-- absent-program", 2, "cannot run absent-program"),
        ("--for 10 -- true", 2, "--for: expected a time with a unit"),
        (
            "--feed t=absent.json -- true",
            2,
            "absent.json: No such file",
        ),
        (
            "--feed t=Cargo.toml -- true",
            2,
            "line 1 of the input: expected a JSON object",
        ),
        (
            "--feed t=Cargo.toml -- true",
            2,
            "`--feed-format lines` takes",
        ),
        (
            "--before false -- true",
            2,
            "--before has ended with exit code 1",
        ),
        (
            "--query rows -- true",
            2,
            "expected a name, `=` and a command",
        ),
        ("--up-to 1m --for 1s -- true", 2, "cannot be used with"),
        ("--topic a/b -- true", 2, "a/b"),
        ("--config num.partition=1", 2, "num.partitions"),
    ] {
        let out = output_of(chaos(&tmp).args(flags.split(' ')));
        let printed = String::from_utf8_lossy(&out.stderr);
        assert!(
            out.status.code() == Some(code) && printed.contains(words),
            "{flags}: {printed}"
        );
    }
    fs::remove_dir(&tmp).expect("empty");
}

#[test]
fn the_control_api_needs_its_token_and_keeps_text_as_text() {
    let mut supervisor = spawned(seedlog().arg("chaos").stdin(Stdio::piped()));
    let out = BufReader::new(supervisor.process.stdout.take().expect("piped"));
    let line: Value =
        serde_json::from_str(&out.lines().next().expect("a line").expect("read")).expect("JSON");
    let url = line["control"].as_str().expect("a URL");
    let (address, token) = url["http://".len()..].split_once('/').expect("a token");
    let ask = |request: &str, body: &str| {
        let (mut stream, mut response) = (
            TcpStream::connect(address).expect("connected"),
            String::new(),
        );
        write!(
            stream,
            "{request} HTTP/1.0\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        )
        .expect("sent");
        stream.read_to_string(&mut response).expect("read");
        response
    };
    assert!(ask("POST /faults", "crash n0").starts_with("HTTP/1.0 404"));
    let refused = ask(&format!("POST /{token}/faults"), "crash n0\ncrash n9");
    assert!(
        refused.starts_with("HTTP/1.0 400") && refused.contains("line 2"),
        "{refused}"
    );
    assert!(
        ask(&format!("POST /{token}/faults"), "at 1h evict <script>\x1b")
            .starts_with("HTTP/1.0 200")
    );
    let page = ask(&format!("GET /{token}/"), "");
    assert!(
        page.contains("evict &#60;script&#62;\\u{1b}") && page.contains("<dd>none"),
        "{page}"
    );
    assert!(!ask(&format!("GET /{token}/report"), "").contains('\x1b'));
    drop(supervisor.process.stdin.take());
    assert_eq!(supervisor.process.wait().expect("ended").code(), Some(1));
}
