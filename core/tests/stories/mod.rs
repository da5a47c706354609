//! Runs the stories in `golden/`. Each is a list of commands, followed below `----` by the output that they must give.
//!
//! `REWRITE=1 cargo test -p seedlog-core` rewrites the outputs. Read the diff before you keep it.

mod broker;
mod client_commands;
mod commands;
mod disk_commands;

use seedlog_core::disk::DiskRequest;
use seedlog_core::planted::Bug;

use crate::driver::assert_finds;
pub use broker::Broker;

const GOLDEN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden");

/// Runs a story's commands. Returns each of them, followed by the lines that it printed.
fn run(script: &str) -> String {
    let mut broker = Broker::start(2);
    let mut output = String::new();
    for line in script.lines().filter(|line| !line.trim().is_empty()) {
        output.push_str(&format!("{line}\n"));
        for outcome in broker.verb(line) {
            output.push_str(&format!("    {outcome}\n"));
        }
    }
    output
}

/// The commands of a story, and the output that they must give.
#[allow(clippy::disallowed_methods, reason = "a test reads its golden files")]
fn read(name: &str) -> (String, String) {
    let text = std::fs::read_to_string(format!("{GOLDEN}/{name}")).expect("readable");
    let (script, expected) = text.split_once("----\n").unwrap_or((&text, ""));
    (script.into(), expected.into())
}

fn assert_story(name: &str) {
    let (script, expected) = read(name);
    let output = run(&script);
    assert!(output == expected, "{name} went otherwise:\n{output}");
}

#[test]
#[allow(clippy::disallowed_methods, reason = "a test reads its golden files")]
fn stories_are_told_as_written() {
    let entries = std::fs::read_dir(GOLDEN).expect("golden folder");
    let names = entries.map(|entry| entry.expect("entry").file_name().into_string());
    let mut names = Vec::from_iter(names.map(|name| name.expect("UTF-8")));
    names.sort();
    assert!(names.len() >= 3, "stories are missing");
    for name in names {
        if std::env::var_os("REWRITE").is_some() {
            let (script, _) = read(&name);
            let text = format!("{script}----\n{}", run(&script));
            std::fs::write(format!("{GOLDEN}/{name}"), text).expect("writable");
        } else {
            assert_story(&name);
        }
    }
}

#[test]
fn a_story_told_otherwise_is_seen() {
    let script = "topic a partitions=1\nproduce a/0 x\n";
    assert_ne!(run(script), run("topic a partitions=1\nproduce a/0 yy\n"));
}

#[test]
fn a_start_removes_the_segments_that_retention_could_not() {
    assert_finds(Bug::StartForgetsPendingUnlinks, || {
        assert_story("deletion.txt")
    });
}

/// The story writes enough to free the journal block that names the directory. It stops before a compaction of the
/// checkpoint log, which writes every tombstone again.
#[test]
fn a_start_removes_a_deleted_partition_that_the_journal_no_longer_names() {
    assert_finds(Bug::TombstoneNotCheckpointed, || {
        assert_story("removal_outlasts_journal.txt")
    });
}

/// A write-behind fails, and a manifest marks its segment for removal. The retry uses the same name. After an older
/// journal is restored, that segment holds the only copy of two acknowledged records.
#[test]
fn a_start_sets_aside_a_segment_whose_name_an_older_manifest_marks_for_removal() {
    assert_finds(Bug::UnlinkReusedSegmentName, || {
        assert_story("segment_name_reused.txt")
    });
}

#[test]
fn resharding_finishes_although_a_deleted_partition_cannot_be_removed() {
    assert_finds(Bug::FailedRemovalBlocksReshard, || {
        assert_story("removal_moves.txt")
    });
}

#[test]
fn resharding_survives_a_power_cut_while_the_old_shard_lags() {
    assert_finds(Bug::ReshardBeforeManifestProved, || {
        for writes in 0..8 {
            let mut broker = Broker::start(2);
            broker.verb("topic a partitions=4");
            (0..4).for_each(|it| drop(broker.verb(&format!("produce a/{it} x"))));
            let read = |broker: &mut Broker| {
                Vec::from_iter((0..4).map(|it| broker.verb(&format!("fetch a/{it} from=0"))))
            };
            let before = read(&mut broker);
            let seen = std::cell::Cell::new(0);
            broker.stall_disk(move |it| {
                matches!(it, DiskRequest::Write { file, .. } if file.contains("shard-1"))
                    && seen.replace(seen.get() + 1) >= writes
            });
            broker.begin_boot(1);
            broker.stall_disk(|_| false);
            broker.disk.cut_power();
            broker.boot(2);
            assert_eq!(broker.failure(), None);
            assert_eq!(read(&mut broker), before, "after {writes} writes");
        }
    });
}
