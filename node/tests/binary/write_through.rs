//! Tests write-through, where large batches bypass the journal, on a real disk.

use std::fs;
use std::path::Path;

use crate::process::*;

fn start_with(data: &Path, bypass_bytes: u64) -> Broker {
    let options =
        format!("--shards 1 --journal-max-bytes 1MiB --config journal.bypass.bytes={bypass_bytes}");
    started(dev(data).args(words(&options)))
}

/// What `inspect` shows of the blocks that a start needs. It may meet one that is being written.
fn journal(data: &Path) -> String {
    let mut command = seedlog();
    let out = output_of(
        command
            .args(["inspect", "journal"])
            .arg(data.join("journal/shard-0.ring")),
    );
    String::from_utf8_lossy(&out.stdout).into_owned()
}

#[test]
fn extents_outlive_a_kill_and_leave_the_journal_once_they_are_turned_off() {
    let data = scratch_dir("through");
    let (mut broker, mut all) = (start_with(&data, 10_000), String::new());
    let produce = || {
        let line = format!("{:020000}\n", all.len());
        client_with(&broker, &["produce", "t"], line.as_bytes());
        all += &line;
        journal(&data)
    };
    until(produce, |it| it.matches(" Extent ").count() >= 3);
    stop(&mut broker, "-KILL");
    let checked = output_of(seedlog().arg("check").arg(&data));
    let whole = format!("damaged=0 records={} ", all.lines().count());
    assert!(
        String::from_utf8_lossy(&checked.stdout).contains(&whole),
        "{checked:?}"
    );
    assert!(journal(&data).contains(" Extent "));

    let broker = start_with(&data, 0);
    until(
        || journal(&data),
        |it| it.contains("damaged=0") && !it.contains(" Extent "),
    );
    assert!(client(&broker, &["consume", "t", "--until-end"]) == all);
    drop(broker);
    fs::remove_dir_all(&data).expect("removed");
}
