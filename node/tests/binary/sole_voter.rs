//! Tests of `seedlog start` without `--voters`, and of how startup treats the journals.

use std::fs;
use std::io::{BufRead, BufReader, read_to_string};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::process::{Command, Stdio};

use seedlog_core::image::LEVEL;

use crate::cluster::{address, consumed, logged, produce};
use crate::metrics::{get, value};
use crate::operate::wait_for_output;
use crate::process::*;

/// A `start` command with this working directory.
fn start_in(cwd: &Path, more: &str) -> Command {
    fs::create_dir_all(cwd).expect("made");
    let mut command = seedlog();
    let line = format!(
        "start --listen 127.0.0.1:0 --journal-initial-bytes 128KiB --config offsets.topic.num.partitions=2{more}"
    );
    command
        .args(words(&line))
        .current_dir(cwd)
        .stderr(Stdio::piped());
    command
}

#[test]
fn a_start_without_voters_serves_survives_a_kill_and_grows() {
    let cwd = scratch_dir("sole");
    let mut first = started(&mut start_in(&cwd, ""));
    produce(&first, 0..20);
    assert_eq!(consumed(&first, " -g g"), Vec::from_iter(0..20));
    assert_eq!(stop(&mut first, "-KILL"), None);

    let peer = address(7570);
    let mut first = started(&mut start_in(&cwd, &format!(" --peer-listen {peer}")));
    produce(&first, 20..30);
    assert_eq!(consumed(&first, " -g g"), Vec::from_iter(20..30));
    let status = wait_for_output(&first, "cluster status", "up=0");
    let cluster = status.split_whitespace().nth(1).expect("an id");
    let joins = format!(
        " --node-id 1 --peer-listen {} --voters 0@{peer} --cluster-id {cluster} --data second --format-if-empty",
        address(7571)
    );
    let mut second = started(&mut start_in(&cwd, &joins));
    client(&first, &words("cluster reassign t --replicas 1 --wait"));
    assert_eq!(consumed(&second, ""), Vec::from_iter(0..30));
    assert_eq!(
        [&mut second, &mut first].map(|it| stop(it, "-TERM")),
        [Some(0); 2]
    );
    assert!(
        failed(&output_of(&mut start_in(&cwd, "")))
            .contains("also has node 1; start with --peer-listen")
    );
    fs::remove_dir_all(&cwd).expect("removed");
}

#[test]
fn internal_topics_and_those_that_named_no_factor_grow_to_three_replicas() {
    let cwd = scratch_dir("growth");
    let peer = address(7584);

    let first = started(&mut start_in(&cwd, &format!(" --peer-listen {peer}")));
    let run = |line: &str| client(&first, &words(line));
    produce(&first, 0..20);
    run("group reset g --topic t --to 5 --execute");
    run("topic create chosen --replication-factor 1");
    run("topic create shrunk");
    run("topic alter shrunk --config retention.ms=-1");
    assert_eq!(run("cluster health --strict"), "healthy\n");
    let status = run("cluster status");
    let cluster = status.split_whitespace().nth(1).expect("an id");
    let join = |id: usize| {
        let joins = format!(
            " --node-id {id} --peer-listen {} --voters 0@{peer} --cluster-id {cluster} --data {id} --format-if-empty",
            address(7584 + id)
        );
        started(&mut start_in(&cwd, &joins))
    };
    let others = [1, 2].map(join);
    // The number of in-sync replicas of each partition.
    let in_sync = |topic: &str| {
        let described = run(&format!("topic describe {topic}"));
        let lists = described
            .split_whitespace()
            .filter(|it| it.starts_with("isr="));
        String::from_iter(lists.map(|it| it.split(',').count().to_string()))
    };
    for (topic, wanted) in [("t", "3"), ("shrunk", "3"), ("__consumer_offsets", "33")] {
        until(|| in_sync(topic), |it| it == wanted);
    }
    run("cluster reassign shrunk --replication-factor 1 --wait");
    let health = run("cluster health --strict");
    assert!(
        health.contains("adds more (2): chosen, shrunk\n") && health.contains("has one voter"),
        "{health}"
    );
    run("cluster reassign t --replicas 1,2 --wait");
    assert_eq!(consumed(&others[0], ""), Vec::from_iter(0..20));
    // A cluster that shrinks to two brokers grows again.
    run("cluster reassign --all --without 2 --replication-factor 2 --wait");
    run("cluster decommission 2");
    let third = join(3);
    until(|| in_sync("__consumer_offsets"), |it| it == "33");
    run("cluster downgrade --to 9");
    drop((first, others, third));
    fs::remove_dir_all(&cwd).expect("removed");
}

#[test]
fn a_metric_shows_a_setting_that_the_controller_cannot_take_yet() {
    let cwd = scratch_dir("pending");
    let peer = address(7590);
    let start = |more: &str| started(&mut start_in(&cwd, &format!(" --peer-listen {peer}{more}")));
    let mut first = start(" --journal-max-bytes 16MiB");
    let status = client(&first, &words("cluster status"));
    let cluster = status.split_whitespace().nth(1).expect("an id");
    let joins = format!(
        " --node-id 1 --peer-listen {} --voters 0@{peer} --cluster-id {cluster} --data second --format-if-empty \
         --metrics-port 0 --config message.max.bytes=4MiB",
        address(7591)
    );
    let mut second = started(&mut start_in(&cwd, &joins));
    let metrics = logged(&mut second.process, "metrics are at http://").replace("/metrics", "");
    let page = || get(&metrics, "/metrics");
    assert_eq!(value(&page(), "seedlog_broker_pending_settings"), 1.0);
    stop(&mut first, "-KILL");
    let first = start("");
    until(page, |it| {
        value(it, "seedlog_broker_pending_settings") == 0.0
    });
    wait_for_output(&first, "cluster config get message.max.bytes", "4194304");
    drop((first, second));
    fs::remove_dir_all(&cwd).expect("removed");
}

#[test]
fn only_the_default_directory_is_formatted_without_a_flag() {
    let cwd = scratch_dir("unmounted");
    for data in ["disk", "./seedlog-data"] {
        let output = refused(&output_of(&mut start_in(&cwd, &format!(" --data {data}"))));
        assert!(
            output.contains("is its disk mounted?") && output.contains("--format-if-empty"),
            "{output}"
        );
    }
    assert_eq!(fs::read_dir(&cwd).expect("a folder").count(), 0);
    for more in [" --data disk --format-if-empty", " --data disk"] {
        assert_eq!(
            stop(&mut started(&mut start_in(&cwd, more)), "-TERM"),
            Some(0)
        );
    }
    fs::remove_dir_all(&cwd).expect("removed");
}

#[test]
fn a_start_says_if_its_build_is_slow_or_portable() {
    let cwd = scratch_dir("build");
    let mut broker = spawned(start_in(&cwd, "").stderr(Stdio::piped()));
    let mut banner = BufReader::new(broker.process.stdout.take().expect("piped")).lines();
    let second = banner.nth(1).expect("a line").expect("text");
    assert_eq!(
        second.contains("not the fast build"),
        cfg!(debug_assertions),
        "{second}"
    );
    assert_eq!(stop(&mut broker, "-TERM"), Some(0));
    let log = read_to_string(broker.process.stderr.take().expect("piped")).expect("text");
    assert_eq!(
        log.contains("not for production"),
        cfg!(feature = "portable"),
        "{log}"
    );
    fs::remove_dir_all(&cwd).expect("removed");
}

#[test]
fn a_single_node_raises_its_level_at_a_start() {
    let cwd = scratch_dir("own-level");
    let mut broker = started(&mut start_in(&cwd, ""));
    client(&broker, &words("cluster downgrade --to 3"));
    produce(&broker, 0..1);
    wait_for_output(&broker, "cluster status", "seedlog.version=3");
    assert_eq!(stop(&mut broker, "-TERM"), Some(0));
    let broker = started(&mut start_in(&cwd, ""));
    wait_for_output(
        &broker,
        "cluster status",
        &format!("seedlog.version={LEVEL}"),
    );
    drop(broker);
    fs::remove_dir_all(&cwd).expect("removed");
}

#[test]
fn only_a_damaged_journal_gets_the_advice_to_move_the_directory_aside() {
    let cwd = scratch_dir("newer-journal");
    let command = || start_in(&cwd, &format!(" --peer-listen {}", address(7580)));
    assert_eq!(stop(&mut started(&mut command()), "-TERM"), Some(0));
    let ring = cwd.join("seedlog-data/journal/shard-0.ring");
    let mut bytes = fs::read(&ring).expect("read");
    // A header has its format version at 8, and a checksum of its first 54 bytes behind them.
    for (has_checksum, cause) in [
        (false, "header pages are damaged"),
        (true, "format version 99 is unknown"),
    ] {
        for header in bytes.chunks_mut(4096).take(2) {
            header[11] = 99;
            let checksum = crc32c::crc32c(&header[..54]) ^ u32::from(!has_checksum);
            header[54..58].copy_from_slice(&checksum.to_be_bytes());
        }
        fs::write(&ring, &bytes).expect("written");
        let output = failed(&output_of(&mut command()));
        assert!(
            output.contains(cause)
                && output.contains("move this data directory aside") != has_checksum,
            "{output}"
        );
    }
    fs::remove_dir_all(&cwd).expect("removed");
}

#[test]
#[cfg_attr(feature = "portable", ignore = "only Linux has fallocate")]
fn a_start_reserves_the_space_of_a_sparse_journal() {
    let data = scratch_dir("sparse");
    let command = || dev_with_journal(&data, "8MiB");
    assert_eq!(stop(&mut started(&mut command()), "-TERM"), Some(0));
    let ring = data.join("journal/shard-0.ring");
    let bytes = fs::read(&ring).expect("read");
    let copy = fs::File::create(&ring).expect("emptied");
    copy.set_len(bytes.len() as u64).expect("sparse");
    for (page, at) in bytes
        .chunks(4096)
        .zip((0..).step_by(4096))
        .filter(|it| it.0 != [0; 4096])
    {
        copy.write_all_at(page, at).expect("written");
    }
    let is_reserved = || copy.metadata().expect("a file").blocks() * 512 >= bytes.len() as u64;
    assert!(!is_reserved());
    drop(started(&mut command()));
    assert!(is_reserved());
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn a_restart_does_not_hold_all_journals_in_memory() {
    let data = scratch_dir("many-shards");
    let start = || started(dev_with_journal(&data, "32MiB").args(["--shards", "16"]));
    assert_eq!(stop(&mut start(), "-TERM"), Some(0));
    let broker = start();
    let status =
        fs::read_to_string(format!("/proc/{}/status", broker.process.id())).expect("a process");
    let peak = status
        .lines()
        .find_map(|it| it.strip_prefix("VmHWM:"))
        .expect("a peak");
    let kib: u64 = peak
        .trim_end_matches("kB")
        .trim()
        .parse()
        .expect("a number");
    assert!(kib < 256 << 10, "{kib} KiB for 544 MiB of journals");
    drop(broker);
    fs::remove_dir_all(&data).expect("removed");
}

/// `a_full_disk_survives_more_starts_than_the_metadata_journal_has_pages` in core relies on this space.
#[test]
#[cfg_attr(feature = "portable", ignore = "only Linux has fallocate")]
fn a_start_reserves_the_space_of_the_metadata_checkpoints() {
    let data = scratch_dir("checkpoint-space");
    drop(started(dev(&data).args(["--journal-max-bytes", "16MiB"])));
    for file in [0, 1] {
        let path = data.join(format!("journal/metadata.checkpoints{file}"));
        assert!(fs::metadata(path).expect("a file").blocks() * 512 > 1 << 20);
    }
    fs::remove_dir_all(&data).expect("removed");
}
