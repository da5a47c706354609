//! Tests of `seedlog txn`, of transactional imports and `read_committed`, and of the logs and metrics of transactions.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::{Child, Stdio};

use seedlog_core::image::TRANSACTIONS_TOPIC;
use serde_json::json;

use crate::access::{assert_fails, json_of};
use crate::cluster::{logged, member};
use crate::http::admin::ask;
use crate::http::web::{Web, column};
use crate::log::{event, logging_to};
use crate::metrics::{get, value};
use crate::operate::{racked, run, succeeds, wait_for_output};
use crate::process::*;

const FEW_COORDINATORS: [&str; 2] = ["--config", "transaction.state.log.num.partitions=2"];

/// A `produce` whose input stays open until the test ends it.
pub struct Import {
    process: Child,
    _watchdog: Watchdog,
}

impl Import {
    /// Begins an import into `t`, and waits until the broker has this line.
    pub fn begin(broker: &Broker, flags: &str, line: &str) -> Import {
        let mut command = seedlog();
        command.args(words(&format!(
            "produce t -b {} --transactional-id {flags}",
            broker.address
        )));
        let process = command
            .stdin(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("run");
        let mut import = Import {
            _watchdog: watch(&process),
            process,
        };
        import.write(line);
        let value = line.rsplit(':').next().unwrap_or(line);
        wait_for_output(
            broker,
            "consume t --until-end --isolation read_uncommitted",
            value,
        );
        import
    }

    fn write(&mut self, line: &str) {
        writeln!(self.process.stdin.as_ref().expect("piped"), "{line}").expect("read");
    }

    /// Ends the input. Returns the exit code and standard error.
    pub fn end(self) -> (Option<i32>, String) {
        let out = ended(self.process);
        (
            out.status.code(),
            String::from_utf8_lossy(&out.stderr).into(),
        )
    }

    #[track_caller]
    fn assert_aborted(self, code: i32, cause: &str) {
        let (exit, error) = self.end();
        assert_eq!(exit, Some(code), "{error}");
        assert!(error.starts_with("0 records committed\n"), "{error}");
        assert!(
            error.contains(cause) && error.ends_with("; nothing was committed\n"),
            "{error}"
        );
    }
}

fn with_topic(data: &Path) -> Broker {
    let broker = started(dev_for_groups(data).args(FEW_COORDINATORS));
    run(&broker, "topic create t");
    broker
}

fn committed(broker: &Broker, more: &str) -> String {
    run(broker, &format!("consume t --until-end{more}"))
}

/// Markers are written after the producer has its answer.
fn wait_for_committed(broker: &Broker, wanted: &str) {
    until(|| committed(broker, ""), |it| it == wanted);
}

#[test]
fn an_import_is_committed_whole_or_not_at_all() {
    let data = scratch_dir("import");
    let broker = with_topic(&data);
    let mut bad_line = Import::begin(&broker, "x -K :", "k:bad-line");
    bad_line.write("no separator");
    bad_line.assert_aborted(1, "line 2 of the input");
    // Ctrl-C ends the writer of the pipe too, so the input seems complete.
    let mut interrupted = Import::begin(&broker, "x", "interrupted");
    suspend(&interrupted.process);
    drop(interrupted.process.stdin.take());
    send_to(&interrupted.process, "-INT");
    send_to(&interrupted.process, "-CONT");
    interrupted.assert_aborted(130, "stopped before the end");
    let replaced = Import::begin(&broker, "x", "replaced");
    client_with(&broker, &words("produce t --transactional-id x"), b"a\nb\n");
    replaced.assert_aborted(1, "another producer has taken its id");
    let mut slow = Import::begin(&broker, "x", "c");
    slow.write("d");
    assert_eq!(slow.end(), (Some(0), "2 records committed\n".into()));
    client_with(&broker, &words("produce t --transactional-id x"), b"");

    wait_for_committed(&broker, "a\nb\nc\nd\n");
    assert_eq!(committed(&broker, " -g g"), "a\nb\nc\nd\n");
    assert_eq!(
        run(
            &broker,
            "consume t --until-end --isolation read_uncommitted"
        ),
        "bad-line\ninterrupted\nreplaced\na\nb\nc\nd\n"
    );
    assert_fails(
        &broker,
        "produce t --transactional-id x --transaction-timeout 1h",
        1,
        "transaction.max.timeout.ms",
    );
    assert_fails(
        &broker,
        "produce t --transaction-timeout 1s",
        2,
        "--transactional-id",
    );
    assert_fails(
        &broker,
        "consume t --isolation serializable",
        2,
        "read_committed or",
    );
    drop(broker);
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn an_open_transaction_is_listed_named_and_aborted() {
    let data = scratch_dir("open");
    let broker = with_topic(&data);
    // Looking must not create the topic, which would rule out a downgrade.
    assert_eq!(run(&broker, "txn ls"), "");
    assert_fails(&broker, "txn abort x", 1, "TRANSACTIONAL_ID_NOT_FOUND");
    assert_fails(
        &broker,
        &format!("topic describe {TRANSACTIONS_TOPIC}"),
        1,
        "does not exist",
    );

    client_with(
        &broker,
        &words("produce t --transactional-id done"),
        b"before",
    );
    wait_for_output(
        &broker,
        "txn describe done",
        "state=CompleteCommit age=- timeout=900s",
    );
    let open = Import::begin(&broker, "a\x1bb", "open");
    client_with(&broker, &words("produce t"), b"after");
    assert_eq!(committed(&broker, ""), "before\n");
    assert_eq!(committed(&broker, " --from -2"), "before\n");
    let described = json_of(&broker, r"txn describe a\u{1b}b");
    let id = &described["producer_id"];
    assert_eq!(
        described["partitions"],
        json!([{"topic": "t", "partition": 0}])
    );
    assert!(described["age_ms"].is_u64(), "{described}");
    assert_eq!(
        run(&broker, "txn ls --open"),
        format!("a\\u{{1b}}b\t{id}\tOngoing\n")
    );
    assert_eq!(json_of(&broker, "txn ls")[1]["transactional_id"], "done");
    let why = run(&broker, "cluster status --why t");
    assert!(
        why.contains(r"waits at offset 2 for transactional id a\u{1b}b  state=Ongoing"),
        "{why}"
    );
    assert_eq!(
        json_of(&broker, "cluster status --why t")[0]["open_transaction"]["hanging"],
        false
    );

    let by_partition = format!("txn abort --topic t --partition 0 --producer-id {id}");
    assert_fails(&broker, &by_partition, 1, "does not hang");
    assert_fails(&broker, "txn abort done", 1, "its state is CompleteCommit");
    assert_fails(&broker, "txn abort done --force", 2, "--force");
    run(&broker, r"txn abort a\u{1b}b");
    wait_for_committed(&broker, "before\nafter\n");
    open.assert_aborted(1, "another producer has taken its id");
    assert_fails(&broker, &by_partition, 1, "has no open transaction");

    let forced = Import::begin(&broker, "done", "forced");
    let id = &json_of(&broker, "txn describe done")["producer_id"];
    client_with(&broker, &words("produce t"), b"last");
    run(
        &broker,
        &format!("txn abort --topic t -p 0 --producer-id {id} --force"),
    );
    assert_eq!(committed(&broker, ""), "before\nafter\nlast\n");
    forced.end();
    drop(broker);
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn the_log_and_the_metrics_tell_how_transactions_end_and_which_are_open() {
    let here = scratch_dir("txn-metrics");
    let (log, mut command) = (here.join("log"), dev(&here.join("data")));
    command
        .args(FEW_COORDINATORS)
        .args(words("--metrics-port 0 --shards 2"));
    let broker = started(logging_to(&mut command, &log));
    let text = until(
        || fs::read_to_string(&log).expect("read"),
        |it| it.contains("/metrics"),
    );
    let address = text
        .split("metrics are at http://")
        .nth(1)
        .and_then(|it| it.split('/').next());
    let scrape = || get(address.expect("an address"), "/metrics");
    run(&broker, "topic create t");

    let slow = Import::begin(&broker, "slow --transaction-timeout 5s", "slow");
    event(
        &log,
        json!({"event": "transaction_timed_out", "transactional_id": "slow", "level": "WARN"}),
    );
    slow.assert_aborted(1, "has timed out");
    let open = Import::begin(&broker, "x", "open");
    let of_partition = r#"seedlog_partition_oldest_transaction_seconds{topic="t",partition="0"}"#;
    let page = until(scrape, |it| {
        value(it, "seedlog_broker_oldest_transaction_seconds") > 0.0
    });
    assert_eq!(value(&page, "seedlog_broker_open_transactions"), 1.0);
    assert_eq!(
        value(&page, of_partition),
        value(&page, "seedlog_broker_oldest_transaction_seconds")
    );
    for _ in 0..2 {
        client_with(&broker, &words("produce t --transactional-id x"), b"a");
    }
    event(
        &log,
        json!({"event": "transaction_fenced", "transactional_id": "x"}),
    );
    open.end();

    wait_for_output(&broker, "txn describe x", "CompleteCommit");
    let page = scrape();
    let ended = ["committed", "aborted", "timed_out", "fenced"].map(|it| {
        value(
            &page,
            &format!("seedlog_transactions_total{{outcome=\"{it}\"}}"),
        )
    });
    assert_eq!(ended, [2.0, 0.0, 1.0, 1.0]);
    assert_eq!(value(&page, "seedlog_broker_open_transactions"), 0.0);
    assert!(!page.contains(of_partition), "{page}");
    drop(broker);
    fs::remove_dir_all(&here).expect("removed");
}

#[test]
fn an_import_outlives_its_leader_and_its_coordinator() {
    let data = scratch_dir("txn-failover");
    let [mut one, two, three] = [1, 2, 3].map(|id| racked(&data, 8300, id)).map(ready);
    for topic in ["t", TRANSACTIONS_TOPIC] {
        run(&three, &format!("topic create {topic} --partitions 1"));
        run(
            &three,
            &format!("cluster reassign {topic} --replicas 1,2,3 --wait"),
        );
        succeeds(&three, &format!("cluster elect {topic}"));
        wait_for_output(&three, &format!("cluster status --why {topic}"), "leader=1");
    }
    let mut import = Import::begin(&three, "x", "first");
    stop(&mut one, "-KILL");
    import.write("second");
    assert_eq!(import.end(), (Some(0), "2 records committed\n".into()));
    wait_for_committed(&two, "first\nsecond\n");
    drop((two, three));
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn a_transaction_that_an_unclean_election_has_left_hanging_is_found_and_aborted() {
    let data = scratch_dir("txn-hanging");
    let flags = "--cluster-id test --format-if-empty --shards 1 --listener http://127.0.0.1:0?console&admin";
    let mut three = spawned(&mut member(&data.join("3"), 8310, 3, flags));
    let [mut one, mut two] = [1, 2].map(|id| racked(&data, 8310, id)).map(ready);
    let web = Web::at(words(&logged(&mut three.process, "the HTTP API is at http://"))[0]);
    let three = ready(three);
    for (topic, replicas) in [("t", "3"), (TRANSACTIONS_TOPIC, "1,2")] {
        run(
            &three,
            &format!("topic create {topic} --partitions 1 --config min.insync.replicas=1"),
        );
        run(
            &three,
            &format!("cluster reassign {topic} --replicas {replicas} --wait"),
        );
    }
    stop(&mut two, "-KILL");
    wait_for_output(
        &three,
        &format!("cluster status --why {TRANSACTIONS_TOPIC}"),
        "isr=1\n",
    );
    for id in ["x", "y"] {
        let mut import = Import::begin(&three, id, &format!("hanging-{id}"));
        import.process.kill().expect("killed");
        import.end();
    }
    client_with(&three, &words("produce t"), b"after");
    let id = &json_of(&three, "txn describe x")["producer_id"];
    let abort = format!("txn abort --topic t --partition 0 --producer-id {id}");
    stop(&mut one, "-KILL");
    let two = ready(racked(&data, 8310, 2));
    wait_for_output(
        &three,
        "cluster status --why t",
        "__transaction_state/0 has no leader",
    );
    assert_fails(&three, &abort, 1, "nothing was aborted");
    // No partition of this topic has a leader.
    let offline = run(&three, &format!("topic describe {TRANSACTIONS_TOPIC}"));
    assert!(offline.contains("0  leader=-1 "), "{offline}");

    succeeds(
        &three,
        &format!("cluster elect {TRANSACTIONS_TOPIC}/0 --unclean"),
    );
    wait_for_output(
        &three,
        "cluster status --why t",
        &format!("run `seedlog {abort}`"),
    );
    assert_eq!(committed(&two, ""), "");
    let hanging = || {
        column(
            &web.get("/ui/api/transactions").ok()["hanging"],
            "first_offset",
        )
    };
    until(|| hanging().to_string(), |it| it == r#"["0","1"]"#);
    succeeds(&two, &abort);
    let of_api = json!({"hanging": {"topic_name": "t", "partition_id": 0, "first_offset": 1}});
    ask(&web, "POST transactions:abort", &of_api).ok();
    assert_eq!(hanging(), json!([]));
    assert_eq!(committed(&two, ""), "after\n");
    drop((two, three));
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn a_later_commit_does_not_commit_a_transaction_whose_abort_an_unclean_election_has_lost() {
    let data = scratch_dir("txn-lost-abort");
    let [mut one, mut two, three] = [1, 2, 3].map(|id| racked(&data, 8360, id)).map(ready);
    for (topic, replicas) in [("t", "1,2"), (TRANSACTIONS_TOPIC, "3")] {
        run(
            &three,
            &format!("topic create {topic} --partitions 1 --config min.insync.replicas=1"),
        );
        run(
            &three,
            &format!("cluster reassign {topic} --replicas {replicas} --wait"),
        );
    }
    let mut aborted = Import::begin(&three, "x", "aborted");
    aborted.process.kill().expect("killed");
    aborted.end();
    stop(&mut two, "-KILL");
    wait_for_output(&three, "cluster status --why t", "isr=1\n");
    let lost = Import::begin(&three, "x", "lost");
    stop(&mut one, "-KILL");
    let two = ready(racked(&data, 8360, 2));
    wait_for_output(&three, "cluster status --why t", "start broker 1");
    assert_eq!(lost.end().0, Some(0));

    succeeds(&three, "cluster elect t/0 --unclean");
    wait_for_output(&three, "txn describe x", "CompleteCommit");
    client_with(&three, &words("produce t"), b"after");
    assert_eq!(committed(&two, ""), "after\n");
    drop((two, three));
    fs::remove_dir_all(&data).expect("removed");
}
