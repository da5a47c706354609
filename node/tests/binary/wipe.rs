//! Tests that deleted and compacted records leave every file of a broker.

use std::fs;
use std::path::Path;

use crate::operate::run;
use crate::process::*;

/// The files that have this text.
fn holders(data: &Path, text: &str) -> String {
    let mut grep = std::process::Command::new("grep");
    let out = output_of(grep.args(["-rlaF", text]).arg(data));
    String::from_utf8_lossy(&out.stdout).into_owned()
}

#[test]
fn an_idle_broker_erases_deleted_and_compacted_records_from_its_journal() {
    let data = scratch_dir("wipe");
    let start_with = |wipe_ms: u64| {
        let flags = format!("--shards 1 --config journal.wipe.ms={wipe_ms}");
        started(dev(&data).args(words(&flags)))
    };
    let mut broker = start_with(86_400_000);
    client_with(&broker, &words("produce kept"), b"kept@example.com\n");
    client_with(&broker, &words("produce gone"), b"bob@example.com\n");
    run(&broker, "topic rm gone");
    assert!(holders(&data, "bob@").contains("shard-0.ring"));
    stop(&mut broker, "-KILL");

    let mut broker = start_with(200);
    let configs = "-c cleanup.policy=compact -c max.compaction.lag.ms=1s -c delete.retention.ms=1s";
    run(&broker, &format!("topic create people {configs}"));
    let records =
        b"{\"key\": \"1\", \"value\": \"ann@example.com\"}\n{\"key\": \"1\", \"value\": null}\n";
    client_with(&broker, &words("produce people --format json"), records);
    for erased in ["bob@", "ann@"] {
        until(|| holders(&data, erased), str::is_empty);
    }
    stop(&mut broker, "-KILL");
    let broker = start_with(200);
    assert_eq!(
        run(&broker, "consume kept --until-end"),
        "kept@example.com\n"
    );
    drop(broker);
    fs::remove_dir_all(&data).expect("removed");
}
