//! Tests of what `seedlog chaos` does with a service: its dangerous moments, its state, its instances and its order.

use super::*;
use crate::mistakes::on_terminal;

/// Runs `script` under these flags in a new folder. Returns the exit code, the report's text and the folder.
fn run(name: &str, flags: &[&str], script: &str) -> (i32, String, std::path::PathBuf) {
    let tmp = scratch_dir(name);
    let mut command = chaos(&tmp);
    command.current_dir(&tmp).args(flags);
    let out = output_of(command.args(["--out", "out", "--", "sh", "-c", script]));
    let printed = String::from_utf8_lossy(&out.stderr);
    // The report breaks its lines.
    let printed = Vec::from_iter(printed.split_whitespace()).join(" ");
    (out.status.code().expect("exited"), printed, tmp)
}

fn read(tmp: &Path, name: &str) -> String {
    fs::read_to_string(tmp.join(name)).expect(name)
}

#[test]
fn a_run_with_a_bound_meets_each_moment_and_its_story_needs_no_seed() {
    // The consumer commits what it has printed, whether or not the producer has written that.
    let script = "$S consume t --group g --accept-loss -K: | $S produce u -K:";
    let flags = [
        "--up-to",
        "90s",
        "--feed",
        "t",
        "--expect",
        "copy t u by key",
    ];
    let (code, printed, tmp) = run(
        "chaos-moments",
        &[&flags[..], &["--settle", "5s"]].concat(),
        script,
    );
    assert_eq!(code, 1, "{printed}");
    assert!(
        printed.contains("killed before it had written their output"),
        "{printed}"
    );
    let report: Value = serde_json::from_str(&read(&tmp, "out/report.json")).expect("JSON");
    let moments = report["moments"].as_object().expect("an object");
    let tried = Vec::from_iter(moments.iter().filter(|it| it.1 != 0).map(|it| &it.0[..]));
    assert_eq!(
        tried,
        [
            "crash-after-commit",
            "crash-before-commit",
            "crash-before-output",
            "late-response",
            "lost-response",
            "rebalance",
            "shutdown"
        ],
        "{printed}"
    );
    let story = read(&tmp, "out/story.chaos");
    let last_duration = story.lines().rfind(|it| it.starts_with("duration"));
    assert!(
        last_duration.is_some_and(|it| it.ends_with("ms")),
        "{story}"
    );
    // Every saved line is valid, so the run gets as far as its command.
    let replayed = output_of(chaos(&tmp).current_dir(&tmp).args([
        "--story",
        "out/story.chaos",
        "--",
        "absent",
    ]));
    assert!(
        String::from_utf8_lossy(&replayed.stderr).contains("cannot run absent"),
        "{replayed:?}"
    );
    fs::remove_dir_all(&tmp).expect("removed");
}

#[test]
fn a_pass_names_the_moments_that_it_has_not_tried() {
    let (code, printed, tmp) = run("chaos-untried", &[], "echo a | $S produce t");
    assert_eq!(code, 0, "{printed}");
    assert!(
        printed.contains(" s, with 4 of 4 dangerous moments untried")
            && printed.contains("untried lost-response, crash-before-output, shutdown"),
        "{printed}"
    );
    fs::remove_dir_all(&tmp).expect("removed");
}

#[test]
fn a_rebalance_counts_only_if_a_partition_is_taken_away() {
    for (partitions, tries) in [(1, 0), (2, 1)] {
        let cluster = start_cluster();
        cluster
            .fault(&format!("topic t partitions={partitions}"))
            .expect("created");
        let mut command = seedlog();
        let mut consumer = command
            .args(words("consume t --group g --accept-loss -b"))
            .arg(cluster.bootstrap())
            .spawn()
            .expect("started");
        let _watched = watch(&consumer);
        let wait_for_members = |count: usize| {
            let describe = || shell(&cluster, "$S group describe g || true");
            until(describe, |it| {
                it.contains(&format!("state=Stable members={count}"))
            })
        };
        wait_for_members(1);
        cluster.fault("rebalance g").expect("joined");
        // The member that has joined never acknowledges a partition, so its group would not be stable then.
        let moments = || {
            let report: Value =
                serde_json::from_str(&cluster.report().expect("read").json()).expect("JSON");
            report["moments"]["rebalance"].to_string()
        };
        if tries == 0 {
            wait_for_members(2);
        }
        until(moments, |it| it == tries.to_string());
        consumer
            .kill()
            .and_then(|()| consumer.wait())
            .expect("ended");
    }
}

#[test]
fn a_repeated_commit_is_no_moment_for_a_crash() {
    let cluster = start_cluster();
    cluster.fault("topic t").expect("created");
    let commit = |offset| {
        shell(
            &cluster,
            &format!("$S group reset g --topic t --to {offset} --execute"),
        )
    };
    shell(&cluster, "seq 3 | $S produce t");
    commit(1);
    cluster
        .fault("on any-commit 1 delay for 1ms")
        .expect("armed");
    commit(1);
    assert_eq!(findings(&cluster, "not-struck").len(), 1);
    commit(2);
    assert_eq!(findings(&cluster, "not-struck").len(), 0);
}

#[test]
fn a_copy_says_when_it_proves_little() {
    let flags = [
        ["--query", "unsent=echo 3"],
        ["--query", "empty=true"],
        ["--expect", "copy unsent t by value"],
        ["--expect", "copy t empty by value"],
        ["--expect", "copy t u by key"],
    ];
    let script = "for it in t u; do printf 'a:1\\na:2\\nb:3\\n' | $S produce $it -K:; done";
    let (code, printed, tmp) = run("chaos-little", flags.as_flattened(), script);
    for words in [
        "most records of t have no line in unsent",
        "The query empty has printed nothing.",
        "2 records of t share their key with another",
    ] {
        assert!(code == 1 && printed.contains(words), "{words}: {printed}");
    }
    fs::remove_dir_all(&tmp).expect("removed");
}

#[test]
#[cfg_attr(feature = "portable", ignore = "only /proc tells instances apart")]
fn a_request_before_a_crash_is_lost_and_only_its_sender_dies() {
    let tmp = scratch_dir("chaos-instances-story");
    fs::create_dir_all(&tmp).expect("created");
    let story = tmp.join("story");
    fs::write(
        &story,
        "chaos 1\ntopic t\nbefore produce 1 crash app for 1ms\nat 0s crash follower of t/0 for 1ms",
    )
    .expect("written");
    let script = r#"echo $SEEDLOG_INSTANCE >> starts
        [ $SEEDLOG_INSTANCE = 0 ] || { grep -c 1 starts | $S produce t; }; sleep 1000"#;
    let flags = [
        "--for",
        "5s",
        "--instances",
        "2",
        "--story",
        story.to_str().expect("text"),
    ];
    let after = ["--after", "$S consume t --until-end > written"];
    let (code, printed, out) = run("chaos-instances", &[&flags[..], &after].concat(), script);
    assert_eq!(code, 0, "{printed}");
    let mut starts = Vec::from_iter(read(&out, "starts").lines().map(String::from));
    starts.sort();
    assert_eq!(starts, ["0", "1", "1"], "{printed}");
    assert!(!read(&out, "written").contains('1'), "{printed}");
    assert!(
        printed.contains("faults 1 crash, 1 crash app tried 1 crash-before-output"),
        "{printed}"
    );
    [tmp, out]
        .iter()
        .for_each(|it| fs::remove_dir_all(it).expect("removed"));
}

#[test]
fn a_held_request_reaches_the_broker_when_the_fault_ends() {
    let cluster = start_cluster();
    cluster.fault("topic t\non produce 1 hold").expect("armed");
    let to = address(&cluster, leader(&cluster)).to_string();
    let write = std::thread::spawn(move || produce(&to, "a", None));
    until(
        || cluster.report().expect("read").to_string(),
        |it| it.contains("1 hold"),
    );
    assert_eq!(shell(&cluster, "$S consume t --until-end"), "");
    cluster.heal().expect("healed");
    assert_eq!(write.join().expect("sent"), ErrorCode::None);
    assert_eq!(shell(&cluster, "$S consume t --until-end"), "a\n");
}

#[test]
fn only_a_transaction_is_made_to_abort() {
    let cluster = start_cluster();
    cluster
        .fault("topic t\non produce 1 error TRANSACTION_ABORTABLE")
        .expect("armed");
    let to = address(&cluster, leader(&cluster));
    assert_eq!(produce(to, "plain", None), ErrorCode::None);
    let Request::Produce(mut request) = produce_request("a", Some((7, 0, 0))) else {
        panic!("no Produce")
    };
    (request.transactional_id, request.knows_abortable) = (Some("id".into()), true);
    let response = call_at(to, &Request::Produce(request));
    assert_eq!(error_in(&response), ErrorCode::TransactionAbortable);
    assert!(
        cluster
            .report()
            .expect("read")
            .to_string()
            .contains("tried    1 abort")
    );
}

#[test]
fn a_query_stands_in_for_a_topic_and_each_run_has_a_new_directory() {
    let before = r#"[ -z "$(ls "$SEEDLOG_STATE_DIR")" ] && seq 4 | $S produce t &&
        (sleep 1000 & echo $! > "$SEEDLOG_STATE_DIR/daemon")"#;
    let script = r#"$S consume t --until-end | sed '2d; 4p; s/$/\r/' > "$SEEDLOG_STATE_DIR/rows""#;
    let flags = [
        ["--repeat", "2"],
        ["--before", before],
        [
            "--after",
            r#"kill -0 "$(cat "$SEEDLOG_STATE_DIR/daemon")" && echo alive >> after"#,
        ],
        ["--query", r#"rows=cat "$SEEDLOG_STATE_DIR/rows""#],
        ["--query", "outbox=seq 3 6"],
        ["--query", "wide=echo '1|one'"],
        ["--expect", "copy t rows by value once"],
        ["--expect", "copy outbox t by value"],
        ["--expect", "copy t wide by value"],
    ];
    let (code, printed, tmp) = run("chaos-query", flags.as_flattened(), script);
    assert_eq!(
        (code, &read(&tmp, "after")[..]),
        (1, "alive\nalive\n"),
        "{printed}"
    );
    let report: Value = serde_json::from_str(&read(&tmp, "out/run-2/report.json")).expect("JSON");
    let found = report["findings"].to_string();
    for words in [
        "1 record of t is missing from rows",
        "1 record of t is repeated in rows",
        "2 records of outbox are missing from t",
        "They begin with `5`, `6`.",
        "No output has the value of any input. The first has `1|one`.",
        // The records were sent, so the group's start is not the cause.
        "If the application keeps its own position",
    ] {
        assert!(found.contains(words), "{words}: {found}");
    }
    assert_eq!(report["kinds"], json!({"copy": 4}));
    fs::remove_dir_all(&tmp).expect("removed");
}

#[test]
fn a_script_that_fails_lets_no_run_pass() {
    let script = "echo a | $S produce t";
    let query = [
        "--query",
        "rows=echo no such table >&2; exit 3",
        "--expect",
        "copy t rows by value",
    ];
    for (flags, wanted, words) in [
        (
            &["--after", "exit 5"][..],
            1,
            "error exit: the command of --after has ended with exit code 5",
        ),
        (
            &query,
            2,
            "the query rows has ended with exit code 3: no such table",
        ),
    ] {
        let (code, printed, tmp) = run("chaos-scripts", flags, script);
        assert!(code == wanted && printed.contains(words), "{printed}");
        fs::remove_dir_all(&tmp).expect("removed");
    }
}

#[test]
fn the_first_outputs_of_a_key_must_be_in_order() {
    let cluster = start_cluster();
    cluster.fault("topic split partitions=2").expect("created");
    let script = "printf 'a:1\\nb:2\\na:3\\na:4\\n' | $S produce in -K:; \
                  printf '2\\n1\\n3\\n1\\n4\\n3\\n' | $S produce repeats; \
                  printf '1\\n4\\n2\\n3\\n' | $S produce swaps; \
                  echo 1 | $S produce split -p 0; echo 3 | $S produce split -p 1; \
                  printf '1\\n2\\n' | $S produce single";
    shell(&cluster, script);
    for (output, wanted) in [
        ("repeats", None),
        ("swaps", Some("1 record of in is out of order in swaps")),
        (
            "split",
            Some("1 record of in is in another partition of split"),
        ),
        ("single", Some("so no order was checked")),
    ] {
        let before = findings(&cluster, "order").len();
        cluster
            .fault(&format!("expect order in {output} by value"))
            .expect("expected");
        let found = findings(&cluster, "order");
        assert_eq!(found.len() - before, wanted.iter().len(), "{found:?}");
        assert!(
            json!(found)
                .to_string()
                .contains(wanted.unwrap_or_default()),
            "{found:?}"
        );
    }
    let found = findings(&cluster, "order");
    let swap = found
        .iter()
        .find(|it| it.to_string().contains("swaps"))
        .expect("found");
    assert_eq!(
        swap["offsets"],
        json!([{"topic": "in", "partition": 0, "first": 2, "last": 2}])
    );
}

#[test]
fn a_retry_is_only_a_warning_in_a_copy_that_may_repeat() {
    let cluster = start_cluster();
    let story = "topic t\nexpect copy in t by value\non produce 2 error REQUEST_TIMED_OUT";
    cluster.fault(story).expect("armed");
    shell(&cluster, "echo a | $S produce in");
    let to = address(&cluster, leader(&cluster));
    let errors = ["a", "a"].map(|it| produce(to, it, None));
    assert_eq!(errors, [ErrorCode::RequestTimedOut, ErrorCode::None]);
    assert_eq!(findings(&cluster, "duplicate")[0]["level"], "warning");
    cluster
        .fault("expect copy in t by value once")
        .expect("expected");
    assert_eq!(findings(&cluster, "duplicate")[0]["level"], "error");
}

#[test]
fn a_mistyped_fault_fails_the_verdict() {
    let cluster = start_cluster();
    cluster.fault("evict nobody").expect_err("no such group");
    let report = cluster.report().expect("read");
    assert!(report.has_passed() && report.has("not-struck"), "{report}");
    cluster
        .fault("on produce 1 lose-respones")
        .expect_err("mistyped");
    let report = cluster.report().expect("read");
    assert!(
        !report.has_passed() && report.to_string().contains("lose-respones"),
        "{report}"
    );
}

#[test]
fn a_feed_takes_lines_and_the_folder_keeps_the_sequences() {
    let events = "{\"order_id\":1,\"total\":9.5}\n{\"order_id\":2,\"total\":3}\n";
    let tmp = scratch_dir("chaos-lines-file");
    fs::create_dir_all(&tmp).expect("created");
    fs::write(tmp.join("events"), events).expect("written");
    let feed = format!("t={}", tmp.join("events").display());
    let script = "$S consume t -n 2 > read; for line in a b; do echo $line; done | $S produce u";
    let (code, printed, out) = run(
        "chaos-lines",
        &["--feed", &feed, "--feed-format", "lines"],
        script,
    );
    assert_eq!((code, &read(&out, "read")[..]), (0, events), "{printed}");
    let log = read(&out, "out/producers.jsonl");
    let entries = Vec::from_iter(
        log.lines()
            .map(|it| serde_json::from_str::<Value>(it).expect("JSON")),
    );
    let of = |api: &str| {
        entries
            .iter()
            .find(|it| it["api"] == api && it["error"] == "NONE")
            .expect(&log)
    };
    let (granted, batch) = (&of("InitProducerId")["new_producer_id"], of("Produce"));
    assert_eq!(
        json!([
            batch["topic"],
            batch["producer_id"],
            batch["epoch"],
            batch["sequence"],
            batch["offset"]
        ]),
        json!(["u", granted, 0, 0, 0])
    );
    let (code, printed, out) = run(
        "chaos-lines",
        &["--feed", &feed],
        "$S topic list; sleep 1000",
    );
    assert!(
        code == 2
            && printed.contains("`--feed-format lines` takes")
            && !printed.contains("produce --format"),
        "{printed}"
    );
    [tmp, out]
        .iter()
        .for_each(|it| fs::remove_dir_all(it).expect("removed"));
}

#[test]
fn a_feed_of_lines_gives_the_clean_records_or_names_its_fault() {
    let tmp = scratch_dir("chaos-saved-file");
    fs::create_dir_all(&tmp).expect("created");
    let feed = format!("t={}", tmp.join("saved").display());
    for (saved, code, wanted) in [
        (&b"\xef\xbb\xbf\r\na\r\n\r\nb\r\n"[..], 0, "read a b."),
        (b"a\rb\r", 2, "the lines end in CR alone"),
        (b"\xff\xfea\0\n\0\n\0b\0\n\0", 2, "order mark of UTF-16"),
    ] {
        fs::write(tmp.join("saved"), saved).expect("written");
        let flags = ["--feed", &feed, "--feed-format", "lines"];
        let script = r#"echo "read $($S consume t -n 2 | tr '\n' ' ' | cut -c1-3)." >&2"#;
        let (found, printed, out) = run("chaos-saved", &flags, script);
        assert!(found == code && printed.contains(wanted), "{printed}");
        assert!(!printed.contains("--raw"), "{printed}");
        fs::remove_dir_all(out).expect("removed");
    }
    fs::remove_dir_all(tmp).expect("removed");
}

#[test]
fn a_command_may_change_the_modes_of_the_terminal() {
    // The shell opens the terminal again, which makes it the controlling one of the new session.
    let session =
        r#"exec < "$(readlink /proc/$$/fd/1)"; : < /dev/tty && exec "$0" chaos -- sh -c "$1" 2>&1"#;
    let mut command = Command::new("setsid");
    command.args(["--wait", "sh", "-c", session, SEEDLOG]);
    command
        .arg(r#"stty -echo <&2 && echo a | "$S" produce t"#)
        .env("S", SEEDLOG);
    let (screen, status) = on_terminal(command);
    assert!(status.success() && screen.contains("passed"), "{screen}");
}
