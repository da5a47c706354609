//! Tests that this build opens every data directory that earlier builds wrote, as saved in `tests/folders`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use serde_json::json;

use crate::access::assert_fails;
use crate::cluster::{address, logged};
use crate::command_config::{config, login};
use crate::http::web::{Web, column};
use crate::operate::{run, succeeds, wait_for_output};
use crate::process::*;
use crate::security::Site;

const KEPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/folders");

/// Copies a saved data directory for one test.
pub fn copy_of(name: &str, test: &str) -> PathBuf {
    let (kept, data) = (
        Path::new(KEPT).join(name),
        scratch_dir(&format!("format-{name}-{test}")),
    );
    for (path, bytes) in contents(&kept) {
        let path = data.join(path.strip_prefix(&kept).expect("below it"));
        fs::create_dir_all(path.parent().expect("a folder")).expect("made");
        fs::write(path, bytes).expect("written");
    }
    data
}

#[test]
fn every_saved_directory_is_checked_read_and_written_to() {
    let entries = fs::read_dir(KEPT)
        .expect("folders")
        .flatten()
        .filter(|it| it.path().is_dir());
    let names = entries.map(|it| it.file_name().to_string_lossy().into_owned());
    // These have other contents. `migration.rs` tests the first.
    let others = ["2-killed", "3-transactions", "3-queues", "3-cluster"];
    let names = Vec::from_iter(names.filter(|name| !others.contains(&name.as_str())));
    assert!(names.contains(&"2".to_string()));
    for name in names {
        let data = copy_of(&name, "opened");
        let out = output_of(seedlog().arg("check").arg(&data));
        let whole =
            String::from_utf8_lossy(&out.stdout).contains("partitions=21 damaged=0 records=201 ");
        assert!(out.status.success() && whole, "{name}: {out:?}");
        for last in [201, 202] {
            let broker = started(dev(&data).args(["--shards", "1"]));
            client_with(&broker, &["produce", "kept"], last.to_string().as_bytes());
            let lines: String = (0..=last).map(|line| format!("{line}\n")).collect();
            assert_eq!(
                client(&broker, &["consume", "kept", "--until-end"]),
                lines,
                "{name}"
            );
            let topics = client(&broker, &["topic", "ls"]);
            assert!(
                topics.contains("empty") && !topics.contains("gone"),
                "{name}: {topics}"
            );
        }
        fs::remove_dir_all(&data).expect("removed");
    }
}

#[test]
fn saved_transactions_users_and_acls_stay_in_force() {
    let site = Site::new("saved-transactions");
    let data = site.0.join("data");
    fs::rename(copy_of("3-transactions", "opened"), &data).expect("moved");
    let out = output_of(seedlog().arg("check").arg(&data));
    assert!(out.status.success(), "{out:?}");
    let broker = &site.start("sasl=SCRAM-SHA-256", "--node-id 0 --data data");
    let [admin, reader] = ["admin", "reader"].map(|it| {
        config(
            &site,
            it,
            &login("SCRAM-SHA-256", it, &format!("{it}'s password")),
        )
    });
    let read = |topic, isolation, user| {
        run(
            broker,
            &format!("consume {topic} --until-end --isolation {isolation} {user}"),
        )
    };
    assert_eq!(read("old", "read_committed", &reader), "committed\n");
    assert_fails(
        broker,
        &format!("consume new --until-end {reader}"),
        1,
        "TOPIC_AUTHORIZATION_FAILED",
    );
    for topic in ["old", "new"] {
        assert_eq!(
            read(topic, "read_uncommitted", &admin),
            "aborted\ncommitted\nopen\nplain\n"
        );
        assert_eq!(read(topic, "read_committed", &admin), "committed\n");
        // The id's next producer aborts the open transaction.
        client_with(
            broker,
            &words(&format!(
                "produce {topic} --transactional-id {topic}-open {admin}"
            )),
            b"next",
        );
        until(
            || read(topic, "read_committed", &admin),
            |it| it == "committed\nplain\nnext\n",
        );
    }
}

#[test]
fn saved_share_groups_keep_their_queues_and_configs() {
    let data = copy_of("3-queues", "opened");
    let out = output_of(seedlog().arg("check").arg(&data));
    assert!(out.status.success(), "{out:?}");
    let mut broker = started(
        dev(&data)
            .args(words("--shards 1 --http-port 0"))
            .stderr(Stdio::piped()),
    );
    let url = logged(&mut broker.process, "url=http://");
    let web = Web::at(url.trim());
    for group in ["old", "new"] {
        let configs = run(&broker, &format!("group config {group}"));
        let limit = configs
            .lines()
            .find(|it| it.starts_with("share.delivery.count.limit"));
        assert!(limit.is_some_and(|it| it.contains('9')), "{configs}");
        let receive =
            format!("POST /queues/{group}/topics/jobs/receive?timeout=20000&max_records=9");
        let jobs = web.send(&receive, &[]).ok();
        assert_eq!(column(&jobs, "offset"), json!([3, 4, 5]), "{group}");
        assert_eq!(column(&jobs, "delivery_count"), json!([2, 1, 1]), "{group}");
    }
    drop(broker);
    fs::remove_dir_all(&data).expect("removed");
}

/// Starts the three nodes of `3-cluster`, at other addresses than they had.
fn start_saved_cluster(site: &Site) -> [Broker; 3] {
    fs::rename(copy_of("3-cluster", "opened"), site.0.join("data")).expect("moved");
    site.write("key", &"k".repeat(32));
    let peer = |id: usize| address(9700 + id);
    let voters = [1, 2, 3].map(|id| format!("{id}@{}", peer(id))).join(",");
    let each = [1, 2, 3].map(|id| {
        let out = output_of(seedlog().arg("check").arg(site.0.join(format!("data/{id}"))));
        assert!(out.status.success(), "{out:?}");
        let line = format!(
            "start --node-id {id} --data data/{id} --peer-listen {} --voters {voters} --cluster-key-file key \
             --remote-store data/remote --listener sasl://127.0.0.1:0?sasl=SCRAM-SHA-256 \
             --listener http://127.0.0.1:0?sasl=PLAIN&registry",
            peer(id)
        );
        spawned(seedlog().args(words(&line)).current_dir(&site.0).stderr(Stdio::piped()))
    });
    each.map(ready)
}

#[test]
fn a_saved_cluster_keeps_its_archive_mirror_schemas_groups_and_users() {
    let site = Site::new("saved-cluster");
    let [mut broker, _second, _third] = start_saved_cluster(&site);
    let url = logged(&mut broker.process, "url=http://");
    let broker = &broker;
    let [admin, reader] = ["admin", "reader"].map(|it| {
        let password = format!("{it}'s password");
        config(&site, it, &login("SCRAM-SHA-256", it, &password))
    });
    let ask = |line: &str| run(broker, &format!("{line} {admin}"));
    wait_for_output(broker, &format!("cluster health {admin}"), "healthy");
    for (topic, last) in [("tiered", 100), ("copied", 10), ("single", 5)] {
        let lines = String::from_iter((1..=last).map(|it| format!("{it}\n")));
        assert_eq!(ask(&format!("consume {topic} --until-end")), lines);
    }
    assert!(ask("topic describe tiered").contains("local_start=100"));
    assert!(ask("mirror status").contains("copied"));
    assert!(ask("group describe billing").contains("lag=1"));
    assert!(ask("group describe workers").contains("start=2 open=0 lag=1"));
    let letter = ask("consume dlq.workers --until-end -o json");
    assert!(letter.contains(r#""__dlq.errors.offset","1""#), "{letter}");
    let record = run(broker, &format!("consume orders --until-end {reader}"));
    assert_eq!(record, "\0\0\0\0\x01\x0e\n");
    let refused = format!("consume jobs --until-end {reader}");
    assert_fails(broker, &refused, 1, "TOPIC_AUTHORIZATION_FAILED");
    let web = Web::at(url.trim()).with("Authorization: Basic YWRtaW46YWRtaW4ncyBwYXNzd29yZA==");
    let schema = web.get("/schemas/ids/1").ok();
    assert!(schema["schema"].to_string().contains("Order"), "{schema}");

    // The new level changes no stored group's start, and no stored topic's replicas.
    succeeds(broker, &format!("cluster upgrade {admin}"));
    let start_of = |group: &str| {
        let configs = ask(&format!("group config {group}"));
        let line = configs
            .lines()
            .find(|it| it.starts_with("share.auto.offset.reset"));
        line.expect("a config").to_string()
    };
    until(|| start_of("new"), |it| it.contains("earliest"));
    assert!(start_of("workers").contains("latest"));
    let receive = "POST /queues/workers/topics/single/receive?timeout=100";
    until(
        || {
            format!(
                "{} {}",
                web.send(receive, &[]).ok(),
                ask("group describe workers")
            )
        },
        |it| it.starts_with("[] ") && it.contains("single/0  start=5 "),
    );
    let health = ask("cluster health");
    let advice = "`seedlog cluster reassign TOPIC --replication-factor 3` adds more (1): single";
    assert!(health.contains(advice), "{health}");
    // The letter has no copy, and is older than the header with its topic's id.
    assert!(ask("group resend workers --execute").starts_with("resent 1 records"));
    assert_eq!(ask("consume jobs --until-end"), "0\n1\n2\n1\n");
}
