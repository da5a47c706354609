//! Tests of `seedlog topic alter`, of the compaction that it can enable, and of `seedlog inspect`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Output;

use crate::process::*;

fn offline(line: &str, path: &Path) -> Output {
    output_of(seedlog().args(words(line)).arg(path))
}

fn shown(line: &str, path: &Path) -> String {
    let out = offline(line, path);
    assert!(out.status.success(), "{out:?}");
    String::from_utf8_lossy(&out.stdout).into_owned()
}

/// The files with this extension whose directory's name starts with `dir`.
fn files(data: &Path, scratch_dir: &str, extension: &str) -> Vec<PathBuf> {
    let paths = contents(data).into_keys().filter(|path| {
        let parent = path.parent().and_then(Path::file_name).unwrap_or_default();
        parent.to_string_lossy().starts_with(scratch_dir)
            && path.extension().is_some_and(|it| it == extension)
    });
    paths.collect()
}

/// Forces a partition's records into segments. A clean shutdown leaves recent records only in the journal, but
/// resharding writes them out. The topic's random id determines the shard, so shard counts are tried until the
/// partition has moved.
fn write_segments(data: &Path, scratch_dir: &str) {
    for shards in ["3", "4", "5", "7", "11", "13"] {
        let mut broker = started(dev(data).args(["--shards", shards]));
        assert_eq!(stop(&mut broker, "-TERM"), Some(0));
        if !files(data, scratch_dir, "log").is_empty() {
            return;
        }
    }
    panic!("{scratch_dir} has no segment");
}

#[test]
fn a_topic_is_altered_as_a_whole_or_not_at_all() {
    let data = scratch_dir("alter");
    let broker = start(&data);
    let run = |line| client(&broker, &words(line));
    run("topic create t --config segment.ms=5000");
    run("topic alter t --config retention.ms=7000 --delete-config segment.ms --partitions 3");
    let output = run("topic describe t");
    assert_eq!(output.matches("leader=").count(), 3, "{output}");
    assert!(
        output.ends_with("end=0\n  config retention.ms=7000\n"),
        "{output}"
    );
    for line in [
        "topic alter t --config retention.ms=1 --partitions 2",
        "topic alter t --config retention.ms=soon --partitions 4",
        "topic alter none --config retention.ms=1",
    ] {
        assert!(client_refused(&broker, &words(line)).contains("topic "));
    }
    assert_eq!(run("topic describe t"), output);
    drop(broker);
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn a_compacted_log_is_read_checked_and_inspected() {
    let data = scratch_dir("compacted");
    let mut broker = started(dev_for_groups(&data).args(["--shards", "2"]));
    // Each line comes from its own producer, whose last batch survives as an empty header. The final tombstone is
    // removed.
    for (key, value) in [("a", "1"), ("b", "2"), ("a", "3"), ("c", "4")] {
        client_with(
            &broker,
            &words("produce t --key-separator :"),
            format!("{key}:{value}\n").as_bytes(),
        );
    }
    client_with(
        &broker,
        &words("produce t -o json"),
        b"{\"key\": \"c\", \"value\": null}\n",
    );
    let run = |line| client(&broker, &words(line));
    run(
        "topic alter t --config cleanup.policy=compact --config max.compaction.lag.ms=1 --config delete.retention.ms=0",
    );
    until(|| run("consume t --until-end"), |it| it == "2\n3\n");
    assert_eq!(run("consume t --until-end --from 3"), "");
    assert_eq!(run("consume t --until-end --group g"), "2\n3\n");
    assert!(run("group describe g").contains("committed=5 end=5 lag=0"));
    assert_eq!(stop(&mut broker, "-TERM"), Some(0));
    write_segments(&data, "__consumer_offsets");
    let before = contents(&data);
    let output = shown("check", &data);
    assert!(
        output.contains("t/0\tstart=0 end=5") && !output.contains("not listed"),
        "{output}"
    );
    let segments = |scratch_dir| {
        String::from_iter(
            files(&data, scratch_dir, "log")
                .iter()
                .map(|it| shown("inspect segment --records", it)),
        )
    };
    let output = segments("t-0");
    assert!(
        output.contains("key=\"a\" value=\"3\"") && !output.contains("value=\"1\""),
        "{output}"
    );
    let output = segments("__consumer_offsets");
    assert!(
        output.contains("group=\"g\" Offset(\"t\", 0, Some(OffsetValue { offset: 5"),
        "{output}"
    );
    assert!(contents(&data) == before, "something was written");
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn a_bad_checksum_is_shown_in_a_journal_and_in_a_segment() {
    let data = scratch_dir("inspect");
    let mut broker = started(dev(&data).args(["--shards", "1"]));
    client_with(&broker, &["produce", "t"], b"needle\n");
    let (ring, copy) = (
        data.join("journal/shard-0.ring"),
        scratch_dir("inspect-copy"),
    );
    let spoiled = |line, path: &Path| {
        let mut bytes = fs::read(path).expect("read");
        let at = bytes.windows(6).position(|it| it == b"needle");
        bytes[at.expect("the record")] ^= 1;
        fs::write(&copy, bytes).expect("written");
        let out = offline(line, &copy);
        assert!(
            String::from_utf8_lossy(&out.stdout).contains("crc=BAD"),
            "{out:?}"
        );
        out
    };
    assert_eq!(stop(&mut broker, "-TERM"), Some(0));
    let output = shown("inspect journal --all", &ring);
    assert!(
        output.contains("Batch offsets=0..0 records=1") && output.ends_with("damaged=0\n"),
        "{output}"
    );
    spoiled("inspect journal --all", &ring);
    write_segments(&data, "t-0");
    let segment = &files(&data, "t-0", "log")[0];
    assert!(shown("inspect segment", segment).contains("crc=ok"));
    assert!(refused(&spoiled("inspect segment", segment)).contains("seedlog check"));
    assert!(refused(&offline("inspect journal", segment)).contains("not a journal"));
    refused(&offline("inspect segment", &ring));
    fs::remove_file(&copy).expect("removed");
    fs::remove_dir_all(&data).expect("removed");
}
