//! `seedlog bench` counts what the brokers have.

use serde_json::Value;

use crate::process::*;

fn figures(broker: &Broker, line: &str) -> Value {
    serde_json::from_str(&client(broker, &words(&format!("bench {line} -o json"))))
        .expect("an object")
}

#[test]
fn what_is_counted_as_written_is_there_and_is_counted_as_read() {
    for brokers in ["1", "3"] {
        let data = folder("bench");
        let broker = started(dev(&data).args(["--brokers", brokers]));
        // Ten full batches of 100 records, and one of 5.
        let written = figures(&broker, "produce t --partitions 3 --total 100500B --record-size 100B --batch-size 11600B --in-flight 2");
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
    let data = folder("bench-cold");
    let broker = started(dev(&data).args(["--journal-max-bytes", "8MiB"]));
    let written = figures(&broker, "produce --partitions 2 --total 64MiB");
    assert_eq!(written["records"], 65_536);
    for _ in 0..2 {
        assert_eq!(figures(&broker, "consume")["bytes"], written["bytes"]);
    }
    drop(broker);
    std::fs::remove_dir_all(&data).expect("removed");
}
