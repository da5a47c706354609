//! Tests of tiered storage with a folder as the store, and of `seedlog tier`.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Stdio;

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_net::consumer::topic_ref;

use crate::cluster::logged;
use crate::http::tail::Tail;
use crate::http::web::brokers;
use crate::metrics::value;
use crate::operate::{run, tried, wait_for_output};
use crate::process::*;
use crate::security::Site;

const TIERED: &str = "-c remote.storage.enable=true -c local.retention.ms=1";

fn broker_in(site: &Site, data: &str) -> Broker {
    fs::create_dir_all(site.0.join("store")).expect("created");
    let mut command = dev_for_groups(&site.0.join(data));
    command.args(words(
        "--metrics-port 0 --config remote.object.bytes=1024 --remote-store",
    ));
    started(
        command
            .arg(site.0.join("store"))
            .stderr(File::create(site.0.join("log")).expect("created")),
    )
}

fn lines(numbers: std::ops::Range<u32>) -> String {
    numbers.map(|it| format!("{it:0300}\n")).collect()
}

/// Starts a broker whose topic `t` has 30 records, in several objects and on no disk.
fn with_archive(site: &Site) -> Broker {
    let broker = broker_in(site, "data");
    run(&broker, &format!("topic create t {TIERED}"));
    for first in (0..30).step_by(5) {
        client_with(
            &broker,
            &words("produce t"),
            lines(first..first + 5).as_bytes(),
        );
    }
    wait_for_output(&broker, "topic describe t", "local_start=30");
    broker
}

fn tier(site: &Site, line: &str) -> std::process::Output {
    output_of(
        seedlog()
            .arg("tier")
            .args(words(line))
            .arg("--remote-store")
            .arg(site.0.join("store")),
    )
}

fn printed(site: &Site, line: &str) -> String {
    let out = tier(site, line);
    assert!(out.status.success(), "{out:?}");
    String::from_utf8_lossy(&out.stdout).into()
}

fn only_archive(site: &Site) -> String {
    let listed = printed(site, "ls");
    listed.split_once('\t').expect("a row").0.into()
}

/// Lists the objects in order, while a broker may be deleting them.
fn objects(site: &Site) -> Vec<PathBuf> {
    let (mut found, mut left) = (Vec::new(), vec![site.0.join("store")]);
    while let Some(path) = left.pop() {
        let entries = fs::read_dir(&path).into_iter().flatten().flatten();
        left.extend(entries.map(|it| it.path()));
        let key = path.strip_prefix(site.0.join("store")).expect("below it");
        if path.is_file() && key.iter().any(|it| it == "data") {
            found.push(key.to_owned());
        }
    }
    found.sort();
    found
}

#[test]
fn readers_get_the_records_that_only_the_store_has_also_after_a_crash() {
    let site = Site::new("tier-read");
    stop(&mut with_archive(&site), "-KILL");
    let broker = broker_in(&site, "data");
    client_with(&broker, &words("produce t"), lines(30..31).as_bytes());
    for from in ["--from start", "--from 1h", "--queue g"] {
        assert_eq!(
            run(&broker, &format!("consume t --until-end {from}")),
            lines(0..31),
            "{from}"
        );
    }
    assert!(value(&site.metrics(), "seedlog_remote_archived_bytes") > 9_000.0);
}

#[test]
fn a_trim_and_a_deletion_reach_the_store() {
    let site = Site::new("tier-delete");
    let broker = with_archive(&site);
    let count = |wanted: usize| {
        until(
            || objects(&site).len().to_string(),
            |it| it == wanted.to_string(),
        )
    };
    count(6);
    run(&broker, "topic trim t --to 12 --execute");
    assert_eq!(run(&broker, "consume t --until-end"), lines(12..30));
    count(4);
    let refusal = failed(&tried(
        &broker,
        "topic alter t -c remote.storage.enable=false",
    ));
    assert!(
        refusal.contains("remote.log.delete.on.disable=true"),
        "{refusal}"
    );
    run(&broker, "topic rm t");
    count(0);
}

#[test]
fn a_new_cluster_restores_a_topic_and_goes_on_writing() {
    let site = Site::new("tier-restore");
    drop(with_archive(&site));
    let listed = printed(&site, "ls");
    let (archive, rest) = listed.split_once('\t').expect("a row");
    assert!(rest.starts_with("t\t1\t30\t"), "{listed}");
    let broker = broker_in(&site, "other");
    printed(
        &site,
        &format!("restore {archive} --as again -b {}", broker.address),
    );
    client_with(&broker, &words("produce again"), lines(30..35).as_bytes());
    wait_for_output(&broker, "topic describe again", "local_start=35");
    assert_eq!(run(&broker, "consume again --until-end"), lines(0..35));
    assert!(printed(&site, "check").contains("archives: 2, intact objects: 13"));
}

#[test]
fn a_trim_of_the_original_keeps_what_a_restored_topic_borrows() {
    let site = Site::new("tier-borrowed");
    let broker = with_archive(&site);
    let archive = only_archive(&site);
    let restore = format!("restore {archive} -b {}", broker.address);
    assert!(failed(&tier(&site, &restore)).contains("another name with --as"));
    printed(&site, &format!("{restore} --as again"));
    assert!(printed(&site, "ls").contains(&format!("\t{archive}\n")));
    client_with(&broker, &words("produce t"), lines(30..35).as_bytes());
    wait_for_output(&broker, "topic describe t", "local_start=35");
    run(&broker, "topic trim t --to end --execute");
    let count = || objects(&site).len().to_string();
    until(count, |it| it == "6");
    assert!(printed(&site, "check").contains("intact objects: 6"));
    assert_eq!(run(&broker, "consume again --until-end"), lines(0..30));
    run(&broker, "topic rm t again");
    until(count, |it| it == "0");
}

#[test]
fn a_deleted_archive_goes_once_no_restored_topic_borrows_from_it() {
    let site = Site::new("tier-lent");
    let broker = with_archive(&site);
    let archive_of = |topic: &str| {
        let described = crate::access::json_of(&broker, &format!("topic describe {topic}"));
        described["archive"]["name"]
            .as_str()
            .expect("a name")
            .to_owned()
    };
    for (original, name) in [("t", "second"), ("second", "third")] {
        let restore = format!("restore {} --as {name}", archive_of(original));
        printed(&site, &format!("{restore} -b {}", broker.address));
    }
    run(&broker, "topic trim second --to end --execute");
    wait_for_output(&broker, "topic describe second", "end=30 bytes=0");
    // The controller would empty the first archive before that of a topic which is deleted later.
    run(&broker, "topic rm t");
    run(&broker, &format!("topic create later {TIERED}"));
    let later = archive_of("later");
    run(&broker, "topic rm later");
    site.logged(&["archive_emptied", &later]);
    assert_eq!(run(&broker, "consume third --until-end"), lines(0..30));
    run(&broker, "topic rm second");
    run(&broker, "topic trim third --to end --execute");
    until(|| objects(&site).len().to_string(), |it| it == "0");
}

#[test]
fn a_restore_takes_the_configs_of_the_last_upload() {
    let site = Site::new("tier-configs");
    let broker = broker_in(&site, "data");
    run(&broker, &format!("topic create t --partitions 2 {TIERED}"));
    let check = || format!("{:?}", tier(&site, "check").status.code());
    until(check, |it| it == "Some(0)");
    run(&broker, "topic alter t -c max.message.bytes=5000000");
    client_with(&broker, &words("produce t --partition 0"), b"a\n");
    wait_for_output(&broker, "topic describe t", "local_start=1");
    let restore = format!("restore {} --as again", only_archive(&site));
    printed(&site, &format!("{restore} -b {}", broker.address));
    assert!(run(&broker, "topic describe again").contains("5000000"));
    let absent = format!("{}/{}", "A".repeat(22), "0".repeat(32));
    run(
        &broker,
        &format!("topic create empty -c seedlog.restore.from={absent}"),
    );
    site.logged(&["archive_not_found", "empty/0"]);
}

#[test]
fn a_default_that_contradicts_a_topics_limits_blocks_only_their_change() {
    let site = Site::new("tier-defaults");
    let broker = broker_in(&site, "data");
    run(
        &broker,
        "topic create t -c remote.storage.enable=true -c retention.ms=1h",
    );
    run(&broker, "cluster config set log.local.retention.ms=1d");
    run(&broker, "topic alter t -c max.message.bytes=5000");
    assert!(failed(&tried(&broker, "topic alter t -c retention.ms=2h")).contains("keeps more"));
}

#[test]
fn a_follower_sends_a_consumer_with_a_rack_to_the_leader_for_the_archive() {
    let site = Site::new("tier-follower");
    let (broker, _) = brokers(&site, 3, "");
    run(&broker, &format!("topic create t {TIERED}"));
    client_with(&broker, &words("produce t"), b"a\n");
    wait_for_output(&broker, "topic describe t", "local_start=1");
    let Response::Metadata(metadata) = call(&broker, &Request::Metadata(Default::default())) else {
        panic!("another response");
    };
    let described = crate::access::json_of(&broker, "topic describe t");
    let leader = described["partitions"][0]["leader"]
        .as_i64()
        .expect("a leader") as i32;
    let follower = metadata.brokers.iter().find(|it| it.node.0 != leader);
    let address = format!("127.0.0.1:{}", follower.expect("a follower").port);
    let fetch = |rack: &str| {
        let request = Request::Fetch(FetchRequest {
            topics: vec![TopicFetch::new(
                topic_ref("t"),
                vec![PartitionFetch::default()],
            )],
            rack_id: rack.into(),
            ..Default::default()
        });
        let Response::Fetch(response) = call_at(&address, &request) else {
            panic!("another response");
        };
        let part = &response.topics[0].partitions[0];
        (part.error, part.preferred_read_replica.0)
    };
    until(
        || format!("{:?}", fetch("r")),
        |it| it == format!("(None, {leader})"),
    );
    assert_eq!(fetch(""), (ErrorCode::NotLeaderOrFollower, -1));
}

#[test]
fn a_tail_goes_on_beside_a_partition_that_waits_for_the_store() {
    let site = Site::new("tier-tail");
    let (broker, webs) = brokers(&site, 1, "");
    run(&broker, &format!("topic create t --partitions 2 {TIERED}"));
    client_with(&broker, &words("produce t --partition 0"), b"archived\n");
    wait_for_output(&broker, "topic describe t", "local_start=1");
    let (store, away) = (site.0.join("data/remote"), site.0.join("away"));
    fs::rename(&store, &away).expect("renamed");
    client_with(&broker, &words("produce t --partition 1"), b"local\n");
    let mut tail = Tail::open(&webs[0], "/topics/t/events?from=start");
    assert_eq!(tail.next().1["value"], "local");
    fs::rename(&away, &store).expect("renamed");
    assert_eq!(tail.next().1["value"], "archived");
}

#[test]
fn an_empty_partition_keeps_its_offsets_and_a_lost_index_fails_the_check() {
    let site = Site::new("tier-indexes");
    let broker = broker_in(&site, "data");
    run(&broker, "topic create t --partitions 2");
    client_with(
        &broker,
        &words("produce t --partition 1"),
        lines(0..5).as_bytes(),
    );
    run(&broker, "topic trim t --to end --execute");
    run(&broker, &format!("topic alter t {TIERED}"));
    let check = || format!("{:?}", tier(&site, "check").status.code());
    until(check, |it| it == "Some(0)");
    let archive = only_archive(&site);
    let restore = format!("restore {archive} --as again -b {}", broker.address);
    assert!(printed(&site, &restore).starts_with("0\t0\t0\n1\t5\t5\n"));
    client_with(
        &broker,
        &words("produce t --partition 1"),
        lines(5..6).as_bytes(),
    );
    wait_for_output(&broker, "topic describe t", "local_start=6");
    drop(broker);
    let indexes = site.0.join("store").join(archive.replace('/', "/index/"));
    for (partition, fault) in [
        ("0", "topic t: the partitions 0 have no index"),
        ("1", "it has objects and no index"),
    ] {
        fs::remove_dir_all(indexes.join(partition)).expect("removed");
        let out = tier(&site, "check");
        assert_eq!(out.status.code(), Some(1));
        assert!(
            String::from_utf8_lossy(&out.stdout).contains(fault),
            "{out:?}"
        );
    }
}

#[test]
fn a_restore_from_a_store_that_the_cluster_does_not_use_creates_nothing() {
    let (site, other) = (Site::new("tier-foreign"), Site::new("tier-foreign-other"));
    drop(with_archive(&site));
    let broker = broker_in(&other, "data");
    let mut list = seedlog();
    list.args(words("tier ls"))
        .env("SEEDLOG_REMOTE_STORE", site.0.join("store"));
    let listed = String::from_utf8(output_of(&mut list).stdout).expect("text");
    let (archive, _) = listed.split_once('\t').expect("a row");
    let restore = format!("restore {archive} -b {}", broker.address);
    assert!(failed(&tier(&site, &restore)).contains("no node of the cluster"));
    assert_eq!(run(&broker, "topic ls"), "");
}

#[test]
fn a_partition_that_is_added_to_a_restored_topic_begins_empty() {
    let site = Site::new("tier-grow");
    let broker = with_archive(&site);
    let archive = only_archive(&site);
    printed(
        &site,
        &format!("restore {archive} --as again -b {}", broker.address),
    );
    run(&broker, "topic alter t --partitions 2");
    client_with(
        &broker,
        &words("produce t --partition 1"),
        lines(30..37).as_bytes(),
    );
    wait_for_output(&broker, "topic describe t", "local_start=7");
    run(&broker, "topic alter again --partitions 2");
    assert_eq!(run(&broker, "consume again --until-end"), lines(0..30));
}

#[test]
fn a_damaged_object_is_named_and_never_served() {
    let site = Site::new("tier-damage");
    drop(with_archive(&site));
    let path = site.0.join("store").join(&objects(&site)[1]);
    let mut bytes = fs::read(&path).expect("an object");
    bytes[100] ^= 1;
    fs::write(&path, &bytes).expect("written");
    let out = tier(&site, "check");
    assert_eq!(out.status.code(), Some(1));
    assert!(
        String::from_utf8_lossy(&out.stdout).contains("partition 0, offsets 5 to 9"),
        "{out:?}"
    );
    let broker = broker_in(&site, "data");
    assert_eq!(
        run(&broker, "consume t --from 10 --until-end"),
        lines(10..30)
    );
    let mut waiting = seedlog();
    waiting
        .args(words("consume t --from 5 -n 1 -b"))
        .arg(&broker.address);
    let mut waiting = waiting
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("started");
    logged(&mut waiting, "waiting for the remote store");
    site.logged(&["t/0", "is damaged: its checksum is wrong"]);
    assert!(value(&site.metrics(), "seedlog_remote_failed_operations_total") > 0.0);
    bytes[100] ^= 1;
    fs::write(&path, bytes).expect("written");
    assert_eq!(
        waiting.wait_with_output().expect("ended").stdout,
        lines(5..6).as_bytes()
    );
}

#[test]
fn a_check_of_the_directory_takes_no_archived_record_for_damage() {
    let site = Site::new("tier-check-directory");
    let mut broker = with_archive(&site);
    run(&broker, "topic alter t -c local.retention.ms=1h");
    client_with(&broker, &words("produce t"), lines(30..32).as_bytes());
    stop(&mut broker, "-TERM");
    let out = output_of(seedlog().arg("check").arg(site.0.join("data")));
    let printed = String::from_utf8_lossy(&out.stdout);
    assert!(out.status.success(), "{out:?}");
    assert!(
        printed.contains("start=30 end=32") && printed.contains("damaged=0 records=2 "),
        "{printed}"
    );
}

#[test]
fn an_export_names_the_offsets_that_it_lacks() {
    let site = Site::new("tier-export");
    stop(&mut with_archive(&site), "-TERM");
    let out = output_of(
        seedlog()
            .arg("export")
            .arg(site.0.join("data"))
            .arg("--to")
            .arg(site.0.join("out")),
    );
    assert!(
        String::from_utf8_lossy(&out.stderr)
            .contains("t/0: offsets 0 to 29 are only in the remote store"),
        "{out:?}"
    );
    assert!(failed(&out).contains("lacks records of t/0"), "{out:?}");
}

#[test]
fn only_the_brokers_user_can_read_a_folder() {
    let site = Site::new("tier-private");
    stop(&mut with_archive(&site), "-TERM");
    let find = |test: &str| {
        let mut command = std::process::Command::new("find");
        command.arg(site.0.join("store")).args(words(test));
        String::from_utf8(output_of(&mut command).stdout).expect("paths")
    };
    assert_ne!(find("-type f"), "");
    assert_eq!(find("-mindepth 1 -perm /077"), "");

    // An older build has left this cluster's directory open.
    find("-mindepth 1 -maxdepth 1 -exec chmod 755 {} +");
    assert_ne!(find("-mindepth 1 -perm /077"), "");
    let _broker = broker_in(&site, "data");
    until(|| find("-mindepth 1 -perm /077"), str::is_empty);
}

#[test]
fn a_store_without_the_archive_fails_the_check_and_a_name_may_begin_with_a_hyphen() {
    let site = Site::new("tier-empty");
    fs::create_dir(site.0.join("store")).expect("created");
    let name = format!("-{}/{}", "A".repeat(21), "0".repeat(32));
    for line in [
        "check".into(),
        format!("ls {name}"),
        format!("restore {name}"),
    ] {
        assert!(
            failed(&tier(&site, &line)).contains("has no archive"),
            "{line}"
        );
    }
}

#[test]
fn a_partition_that_cannot_adopt_its_archive_is_unhealthy() {
    let site = Site::new("tier-adoption");
    drop(with_archive(&site));
    let archive = only_archive(&site);
    let mut indexes = contents(&site.0.join("store"))
        .into_keys()
        .filter(|it| it.iter().any(|it| it == "index"));
    indexes
        .try_for_each(|it| fs::write(site.0.join("store").join(it), "damaged"))
        .expect("written");
    assert!(failed(&tier(&site, "ls")).contains("partitions that cannot be read: 1"));
    let broker = broker_in(&site, "other");
    run(
        &broker,
        &format!("topic create again -c seedlog.restore.from={archive}"),
    );
    let described = tried(&broker, "topic describe again");
    assert!(
        described.status.success()
            && String::from_utf8_lossy(&described.stderr).contains("partition 0 serves nobody"),
        "{described:?}"
    );
    let health = tried(&broker, "cluster health");
    assert!(
        String::from_utf8_lossy(&health.stdout).contains("read the remote store (1): again/0"),
        "{health:?}"
    );
    assert!(run(&broker, "cluster status").contains("offline"));
    assert!(run(&broker, "cluster status --why again").contains("first read the remote store"));
}

#[test]
fn disks_keep_their_records_while_the_folder_is_gone() {
    let site = Site::new("tier-unmounted");
    let broker = with_archive(&site);
    let (store, away) = (site.0.join("store"), site.0.join("away"));
    fs::rename(&store, &away).expect("renamed");
    fs::create_dir(&store).expect("an empty mount point");
    client_with(&broker, &words("produce t"), lines(30..35).as_bytes());
    site.logged(&["its disk may not be mounted"]);
    assert!(run(&broker, "cluster health").contains("warning  remote-store"));
    assert!(run(&broker, "topic describe t").contains("local_start=30"));
    assert_eq!(
        run(&broker, "consume t --until-end --from 2999-01-01T00:00:00Z"),
        ""
    );
    fs::rename(&away, &store).expect("the mount point has stayed empty");
    wait_for_output(&broker, "topic describe t", "local_start=35");
    assert_eq!(run(&broker, "consume t --until-end"), lines(0..35));
}
