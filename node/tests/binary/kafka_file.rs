//! The settings that are configs of the whole cluster, from flags, `server.properties` and `KAFKA_*` variables.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use crate::cluster::{logged, member};
use crate::process::*;
use crate::security::Site;

const LIMIT: &str = "group.share.delivery.count.limit";
const KEYS: &str =
    "group.share.delivery.count.limit=8\nlog.roll.hours=2\nlog.cleaner.min.compaction.lag.ms=9\n";
const HOURS: &str = "KAFKA_LOG_RETENTION_HOURS";

fn file_in(site: &Site) -> PathBuf {
    site.write("server.properties", KEYS);
    site.0.join("server.properties")
}

fn node(site: &Site, ports: usize, id: usize, more: &str) -> Command {
    let flags = format!("--cluster-id test --format-if-empty --shards 1 {more}");
    member(&site.0.join(id.to_string()), ports, id, flags.trim_end())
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

/// The retention in the view of this broker, which has this id.
fn retention_hours(broker: &Broker, id: usize) -> String {
    let line = format!("cluster config get log.retention.hours --node {id}");
    let row = client(broker, &words(&line));
    row.split('\t').nth(1).expect("a value").into()
}

#[test]
fn a_new_cluster_takes_the_keys_and_a_restart_undoes_no_later_change() {
    let site = Site::new("file-of-three");
    let file = format!("--config {}", file_in(&site).display());
    let spawn = |id: usize| spawned(&mut node(&site, 8670, id, &file));
    // A voter dies in its first start, before there is a cluster.
    let mut early = spawn(1);
    logged(&mut early.process, "event=starting");
    drop(early);
    let all = [1, 2, 3].map(spawn).map(ready);
    all.iter().for_each(assert_in_force);

    let changed = format!("{LIMIT}=3");
    client(&all[0], &["cluster", "config", "set", &changed]);
    for broker in &all {
        until(|| configs(broker), |it| it.contains(&changed));
    }
    drop(all);
    let mut all = [1, 2, 3].map(spawn).map(ready);
    for broker in &mut all {
        assert!(configs(broker).contains(&changed));
        let start = format!("configured with {LIMIT}=8, but the cluster's value 3 applies");
        let advice = logged(&mut broker.process, &start);
        assert!(advice.contains(&format!("`seedlog cluster config set {LIMIT}=8`")));
    }
    client(&all[0], &["cluster", "config", "reset", LIMIT]);
    assert_in_force(&all[0]);
}

#[test]
fn a_single_broker_that_has_run_takes_the_keys() {
    let site = Site::new("file-of-one");
    let mut command = dev(&site.0.join("data"));
    client(&started(&mut command), &words("topic create t"));
    assert_in_force(&started(command.arg("--config").arg(file_in(&site))));
}

#[test]
fn a_rolling_restart_changes_the_retention_but_a_first_shorter_one_stops_the_start() {
    let site = Site::new("retention-of-three");
    let with_hours = |id, hours: &str| {
        node(
            &site,
            8680,
            id,
            &format!("--config log.retention.hours={hours}"),
        )
    };
    let without = |id| spawned(&mut node(&site, 8680, id, ""));
    let mut all = [1, 2, 3].map(without).map(ready);
    client(&all[0], &words("topic create t"));

    assert_eq!(stop(&mut all[0], "-TERM"), Some(0));
    let refusal = failed(&output_of(&mut with_hours(1, "1")));
    let remedy = "`seedlog cluster config set log.retention.ms=3600000`";
    assert!(refusal.contains(remedy), "{refusal}");
    assert!(refusal.contains("event=stopping"), "{refusal}");
    assert_eq!(retention_hours(&all[1], 2), "168");

    all[0] = started(&mut with_hours(1, "720"));
    assert_eq!(retention_hours(&all[0], 1), "720");
    for (id, hours, in_force) in [
        (2, "720", "720"),
        (1, "24", "24"),
        // This node crashes before it has the new file.
        (2, "720", "24"),
        (3, "24", "24"),
    ] {
        assert_eq!(stop(&mut all[id - 1], "-TERM"), Some(0));
        all[id - 1] = started(&mut with_hours(id, hours));
        assert_eq!(retention_hours(&all[id - 1], id), in_force, "{id} {hours}");
    }
}

#[test]
fn a_variable_of_kafka_sets_the_retention_unless_it_is_new_and_shorter() {
    let site = Site::new("retention-variable");
    site.write("server.properties", "log.retention.hours=2\n");
    let command = |data: &str| {
        let mut command = dev(&site.0.join(data));
        command
            .arg("--config")
            .arg(site.0.join("server.properties"));
        command.stderr(Stdio::piped());
        command
    };
    assert_eq!(
        retention_hours(&started(command("new").env(HOURS, "1")), 0),
        "1"
    );

    let mut old = dev(&site.0.join("old"));
    client_with(&started(&mut old), &words("produce t"), b"kept\n");
    let refusal = failed(&output_of(command("old").env(HOURS, "1")));
    assert!(refusal.contains("remove the setting"), "{refusal}");
    assert_eq!(retention_hours(&started(&mut old), 0), "168");
    assert_eq!(
        retention_hours(&started(command("old").env(HOURS, "-1")), 0),
        "-1"
    );
}
