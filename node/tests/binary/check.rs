//! Tests of `seedlog check`: it reads intact data, reports damage, and writes nothing.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Output;

use crate::process::*;

fn check(data: &Path) -> Output {
    output_of(seedlog().arg("check").arg(data))
}

fn printed(out: &Output) -> String {
    String::from_utf8_lossy(&out.stdout).into_owned()
}

/// Creates a data directory with 20,000 lines in small segments. The journal holds less than half of them, so the first
/// segment is the only copy of its records.
pub fn filled(name: &str) -> PathBuf {
    let data = scratch_dir(name);
    let mut broker = started(dev(&data).args(["--journal-max-bytes", "8MiB"]));
    let small = ["--config", "segment.bytes=1048576"];
    client(
        &broker,
        &[&["topic", "create", "lines"][..], &small].concat(),
    );
    let lines: String = (0..20_000).map(|line| format!("{line:01000}\n")).collect();
    client_with(&broker, &["produce", "lines"], lines.as_bytes());
    assert_eq!(stop(&mut broker, "-KILL"), None);
    data
}

#[test]
fn an_intact_directory_is_read_to_its_end_and_left_unchanged() {
    let data = filled("whole");
    let partitions = fs::read_dir(data.join("topics")).expect("topics");
    let partition = partitions.flatten().next().expect("a partition");
    let foreign = "00000000000077777777.log";
    fs::write(partition.path().join(foreign), "?").expect("written");
    let before = contents(&data);
    let out = check(&data);
    assert!(out.status.success(), "{out:?}");
    let output = printed(&out);
    let unlisted = output.lines().find(|line| line.contains("not listed by"));
    assert!(
        unlisted.is_some_and(|line| line.contains(foreign)),
        "{output}"
    );
    assert!(output.contains("lines/0\tstart=0 end=20000\t"), "{output}");
    assert!(
        output.contains("partitions=1 damaged=0 records=20000 bytes="),
        "{output}"
    );
    assert!(contents(&data) == before, "something was written");
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn damage_is_named_with_its_offsets_and_the_rest_is_read() {
    let data = filled("torn");
    let segments = contents(&data).into_keys();
    let mut segments = segments.filter(|path| path.extension().is_some_and(|it| it == "log"));
    let first = segments.next().expect("a segment");
    let mut bytes = fs::read(&first).expect("readable");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&first, &bytes).expect("written");
    let out = check(&data);
    let (output, why) = (printed(&out), failed(&out));
    assert!(why.contains("1 of 1 partitions are damaged"), "{why}");
    let damage = output.lines().find(|line| line.contains("DAMAGED"));
    let damage = damage.unwrap_or_else(|| panic!("{output}"));
    assert!(damage.contains("KAFKA_STORAGE_ERROR"), "{damage}");
    let words: Vec<&str> = damage.split_whitespace().collect();
    let (from, to): (u64, u64) = (words[2].parse().expect("from"), {
        words[4].trim_end_matches(':').parse().expect("to")
    });
    let rest = format!("damaged=1 records={} ", 20_000 - (to - from));
    assert!(output.contains(&rest), "{output}");
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn check_refuses_what_a_start_refuses_for_the_same_reason() {
    let data = filled("refused");
    let ring = data.join("journal/shard-0.ring");
    let file = fs::OpenOptions::new().write(true).open(&ring);
    file.and_then(|file| file.set_len(65_536)).expect("cut");
    let reason = refused(&output_of(&mut dev(&data)));
    let before = contents(&data);
    let check = check(&data);
    let reason = reason.split("stopped: ").last().expect("a reason").trim();
    let output = refused(&check);
    assert!(output.contains(reason), "{output} {reason}");
    assert!(contents(&data) == before, "something was written");
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn check_refuses_a_locked_or_missing_directory() {
    let data = scratch_dir("used");
    let output = refused(&check(&data));
    assert!(output.contains("not a Seedlog data directory"), "{output}");
    assert!(!data.exists());
    let broker = start(&data);
    let output = refused(&check(&data));
    assert!(
        output.contains(&broker.process.id().to_string()),
        "{output}"
    );
    drop(broker);
    fs::remove_dir_all(&data).expect("removed");
}
