//! Tests of `seedlog bench`: its counts match the records in the brokers, also when a leader moves.

use serde_json::Value;

use crate::process::*;

fn figures(broker: &Broker, line: &str) -> Value {
    serde_json::from_str(&client(broker, &words(&format!("bench {line} -o json"))))
        .expect("an object")
}

#[test]
fn what_is_counted_as_written_is_there_and_is_counted_as_read() {
    for brokers in ["1", "3"] {
        let data = scratch_dir("bench");
        let broker = started(dev(&data).args(["--brokers", brokers]));
        // Ten full batches of 100 records, and one of 5.
        let written = figures(
            &broker,
            "produce t --partitions 3 --total 100500B --record-size 100B --batch-size 11600B --in-flight 2",
        );
        assert_eq!([&written["records"], &written["ack_count"]], [1_005, 11]);
        let described = client(&broker, &words("topic describe t"));
        let ends = Vec::from_iter(
            described
                .split_whitespace()
                .filter(|it| it.starts_with("end=")),
        );
        assert_eq!(ends, ["end=400", "end=305", "end=300"]);
        let read = figures(&broker, "consume t");
        assert_eq!(
            [&read["records"], &read["bytes"]],
            [&written["records"], &written["bytes"]]
        );
        let timed = figures(&broker, "latency t --rate 200 --duration 250ms");
        assert_eq!(
            ["records", "ack_count", "end_to_end_count"].map(|it| &timed[it]),
            [50; 3]
        );
        assert_eq!(figures(&broker, "consume t")["records"], 1_055);
        drop(broker);
        std::fs::remove_dir_all(&data).expect("removed");
    }
}

/// Far more than the journals hold, in batches that are written and read past the page cache.
#[test]
fn large_batches_come_back_from_their_segments() {
    let data = scratch_dir("bench-cold");
    let broker = started(dev(&data).args(["--journal-max-bytes", "8MiB"]));
    let written = figures(&broker, "produce --partitions 2 --total 64MiB");
    assert_eq!(written["records"], 65_536);
    for _ in 0..2 {
        assert_eq!(figures(&broker, "consume")["bytes"], written["bytes"]);
    }
    drop(broker);
    std::fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn a_run_follows_a_leader_that_moves() {
    let data = scratch_dir("bench-moved");
    let broker = started(dev(&data).args(["--brokers", "3"]));
    client(&broker, &words("topic create t -r 1"));
    let partition = || {
        let described = client(&broker, &words("topic describe t -o json"));
        serde_json::from_str::<Value>(&described).expect("an object")["partitions"][0].take()
    };
    let other = partition()["leader"].as_i64().expect("a leader") % 3 + 1;
    let mut command = seedlog();
    let line =
        "bench produce t --total 800B --record-size 1B --batch-size 1B --in-flight 2 -o json";
    command.args(words(line)).args(["-b", &broker.address]);
    let piped = std::process::Stdio::piped;
    let process = command
        .stdout(piped())
        .stderr(piped())
        .spawn()
        .expect("run");
    // The run advances only in short steps, so it cannot be over before the leader moves.
    suspend(&process);
    while partition()["end"] == 0 {
        send_to(&process, "-CONT");
        suspend(&process);
    }
    client(
        &broker,
        &words(&format!("cluster reassign t/0 --replicas {other} --wait")),
    );
    send_to(&process, "-CONT");
    let out = ended(process);
    assert!(out.status.success(), "{out:?}");
    assert!(
        String::from_utf8_lossy(&out.stderr).contains("trying again"),
        "{out:?}"
    );
    let figures: Value = serde_json::from_slice(&out.stdout).expect("an object");
    assert_eq!(figures["records"], 800);
    // A batch that was in flight during the move may be written twice.
    assert!((800..=802).contains(&partition()["end"].as_i64().expect("an end")));
    drop(broker);
    std::fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn a_mixed_run_counts_what_the_topic_holds() {
    let data = scratch_dir("bench-mixed");
    let broker = started(dev(&data).args(["--brokers", "3"]));
    let mixed = |flags: &str| {
        let line = format!("mixed --topic t --partitions 12 --connections 7 {flags}");
        figures(&broker, &line)
    };
    let unlimited = mixed("--duration 200ms");
    let mut records = unlimited["records"].as_u64().expect("a count");
    assert_eq!(unlimited["end_to_end_count"], records);
    assert!(unlimited["rate_kept"].is_null());
    // Later runs reuse the topic. On a busy machine, a run may fall behind its rate.
    let mut paced = Value::Null;
    let run_paced = || {
        paced = mixed("--duration 1s --rate 110 --consumers 5");
        records += paced["records"].as_u64().expect("a count");
        paced["rate_kept"].to_string()
    };
    until(run_paced, |it| it == "true");
    assert_eq!(
        ["batches", "records", "ack_count", "end_to_end_count"].map(|it| &paced[it]),
        [20, 110, 110, 110]
    );
    assert_eq!(figures(&broker, "consume t")["records"], records);
    drop(broker);
    std::fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn a_mixed_run_reports_a_rate_that_was_not_kept() {
    let data = scratch_dir("bench-behind");
    let broker = start(&data);
    let line =
        "bench mixed -p 2 --connections 2 --consumers 0 --rate 4000000000 --duration 100ms -o json";
    let out = output_of(seedlog().args(words(line)).args(["-b", &broker.address]));
    assert!(out.status.success(), "{out:?}");
    let warning = "did not keep the rate of 4000000000 records/s";
    assert!(
        String::from_utf8_lossy(&out.stderr).contains(warning),
        "{out:?}"
    );
    let figures: Value = serde_json::from_slice(&out.stdout).expect("an object");
    assert_eq!(figures["rate_kept"], false);
    assert!(figures["end_to_end_ms"].is_null());
    drop(broker);
    std::fs::remove_dir_all(&data).expect("removed");
}
