//! The keys of `server.properties` that are configs of the whole cluster.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use crate::cluster::{logged, member};
use crate::process::*;

const LIMIT: &str = "group.share.delivery.count.limit";
const KEYS: &str =
    "group.share.delivery.count.limit=8\nlog.roll.hours=2\nlog.cleaner.min.compaction.lag.ms=9\n";

fn file_in(folder: &Path) -> PathBuf {
    fs::create_dir_all(folder).expect("created");
    let path = folder.join("server.properties");
    fs::write(&path, KEYS).expect("written");
    path
}

fn configs(broker: &Broker) -> String {
    client(broker, &words("cluster config get")).replace('\t', "=")
}

#[track_caller]
fn assert_in_force(broker: &Broker) {
    let configs = configs(broker);
    for it in [
        &format!("{LIMIT}=8"),
        "log.roll.ms=7200000",
        "log.cleaner.min.compaction.lag.ms=9",
    ] {
        assert!(configs.contains(it), "{configs}");
    }
}

/// Returns the command that the broker's warning advises.
fn advised(broker: &mut Broker, in_force: u8) -> String {
    let start = format!("configured with {LIMIT}=8, but the cluster's value {in_force} applies");
    let rest = logged(&mut broker.process, &start);
    rest.split('`').nth(1).expect("a command").into()
}

#[test]
fn a_new_cluster_takes_the_keys_and_a_restart_undoes_no_later_change() {
    let folder = scratch_dir("file-of-three");
    let file = file_in(&folder);
    let flags = format!(
        "--cluster-id test --format-if-empty --shards 1 --config {}",
        file.display()
    );
    let spawn = |id: usize| spawned(&mut member(&folder.join(id.to_string()), 8670, id, &flags));
    // A voter dies in its first start, before there is a cluster.
    let mut early = spawn(1);
    logged(&mut early.process, "event=starting");
    drop(early);
    let all = [1, 2, 3].map(spawn).map(ready);
    all.iter().for_each(assert_in_force);

    client(&all[0], &["cluster", "config", "reset", LIMIT]);
    for broker in &all {
        until(|| configs(broker), |it| !it.contains(&format!("{LIMIT}=8")));
    }
    drop(all);
    let mut all = [1, 2, 3].map(spawn).map(ready);
    for broker in &mut all {
        assert!(!configs(broker).contains(&format!("{LIMIT}=8")));
        assert_eq!(
            advised(broker, 5),
            format!("seedlog cluster config set {LIMIT}=8")
        );
    }
    drop(all);
    fs::remove_dir_all(&folder).expect("removed");
}

#[test]
fn a_single_broker_takes_the_keys_only_when_it_is_new() {
    let folder = scratch_dir("file-of-one");
    let file = file_in(&folder);
    let with_file = |data: &str| {
        let mut command = dev(&folder.join(data));
        started(command.arg("--config").arg(&file).stderr(Stdio::piped()))
    };
    let new = with_file("new");
    assert_in_force(&new);
    client(&new, &["cluster", "config", "set", &format!("{LIMIT}=3")]);
    drop(new);
    advised(&mut with_file("new"), 3);

    drop(start(&folder.join("old")));
    let mut old = with_file("old");
    assert!(!configs(&old).contains("log.roll.ms=7200000"));
    let command = advised(&mut old, 5);
    client(&old, &words(&command)[1..]);
    assert!(configs(&old).contains(&format!("{LIMIT}=8")));
    drop(old);
    fs::remove_dir_all(&folder).expect("removed");
}
