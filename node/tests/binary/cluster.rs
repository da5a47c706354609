//! Tests of a cluster of three brokers, in three processes and in one, and the helpers that start such clusters.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use crate::operate::wait_for_output;
use crate::process::*;

/// Peers' ports must be known before they start, so this process takes a loopback address of its own.
pub fn address(port: usize) -> String {
    let [_, a, b, c] = std::process::id().to_be_bytes();
    format!("127.{}.{b}.{c}:{port}", a + 1)
}

/// One of three brokers whose peers' ports follow `ports`.
pub fn member(data: &Path, ports: usize, id: usize, more: &str) -> Command {
    let voters = [1, 2, 3]
        .map(|id| format!("{id}@{}", address(ports + id)))
        .join(",");
    let mut command = seedlog();
    command.args(words(&format!(
        "start --node-id {id} --listen 127.0.0.1:0 --peer-listen {} --voters {voters} \
         --journal-initial-bytes 128KiB --config offsets.topic.num.partitions=2 {more}",
        address(ports + id)
    )));
    command.arg("--data").arg(data);
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// Waits for a log line with these words, and returns the rest of that line.
pub fn logged(process: &mut Child, words: &str) -> String {
    // No byte of a later line is taken.
    let log = BufReader::with_capacity(1, process.stderr.as_mut().expect("piped"));
    let mut lines = log.lines().map_while(Result::ok);
    lines
        .find_map(|line| Some(line.split_once(words)?.1.into()))
        .expect(words)
}

pub fn scraped(broker: &mut Broker) -> String {
    let at = logged(&mut broker.process, "metrics are at http://").replace("/metrics", "");
    let (mut stream, mut text) = (TcpStream::connect(at).expect("connected"), String::new());
    stream
        .write_all(b"GET /metrics HTTP/1.0\r\n\r\n")
        .expect("sent");
    stream.read_to_string(&mut text).expect("read");
    assert!(text.contains("200 OK"), "{text}");
    text
}

pub fn produce(broker: &Broker, numbers: std::ops::Range<u32>) {
    let lines = String::from_iter(numbers.map(|n| format!("{n}:{n}\n")));
    client_with(
        broker,
        &words("produce t --key-separator :"),
        lines.as_bytes(),
    );
}

pub fn consumed(broker: &Broker, more: &str) -> Vec<u32> {
    let output = client(broker, &words(&format!("consume t --until-end{more}")));
    let mut numbers = Vec::from_iter(output.lines().map(|line| line.parse::<u32>().expect(line)));
    numbers.sort();
    numbers
}

#[test]
fn records_and_a_group_outlive_a_killed_leader() {
    let data = scratch_dir("cluster");
    let each = [1, 2, 3].map(|id| {
        let more = format!("--cluster-id test --format-if-empty --metrics-port 0 --shards {id}");
        spawned(&mut member(&data.join(id.to_string()), 7100, id, &more))
    });
    let mut brokers = Vec::from(each.map(ready));
    client(
        &brokers[0],
        &words("topic create t --partitions 3 --replication-factor 3"),
    );
    produce(&brokers[1], 0..100);
    assert_eq!(consumed(&brokers[2], " -g g"), Vec::from_iter(0..100));
    for broker in &brokers {
        assert_eq!(client(broker, &words("group ls")), "g\tconsumer\tEmpty\n");
    }
    let metrics = String::from_iter(brokers.iter_mut().map(scraped));
    assert_eq!(
        metrics.matches("seedlog_group_lag{").count(),
        3,
        "{metrics}"
    );
    let output = until(
        || client(&brokers[0], &words("topic describe t")),
        |output| output.matches(',').count() == 3 * 4,
    );
    let leader = (1..=3).position(|id| output.contains(&format!("  0  leader={id} ")));
    assert_eq!(
        stop(&mut brokers.remove(leader.expect(&output)), "-KILL"),
        None
    );
    produce(&brokers[0], 100..200);
    assert_eq!(consumed(&brokers[1], ""), Vec::from_iter(0..200));
    assert_eq!(consumed(&brokers[0], " -g g"), Vec::from_iter(100..200));
    for broker in &mut brokers {
        assert_eq!(stop(broker, "-TERM"), Some(0));
    }
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn a_consumer_of_several_topics_outlives_one_of_their_leaders() {
    let data = scratch_dir("several-topics");
    let each = [1, 2, 3].map(|id| {
        let more = "--cluster-id test --format-if-empty";
        spawned(&mut member(&data.join(id.to_string()), 8900, id, more))
    });
    let mut brokers = Vec::from(each.map(ready));
    for topic in ["a", "b"] {
        let create = format!("topic create {topic} --partitions 3 --replication-factor 3");
        client(&brokers[0], &words(&create));
    }
    // Each value names its own topic, partition and offset, and the topics' offsets differ.
    let places = [("a", 0), ("a", 1), ("a", 2), ("b", 1), ("b", 2), ("b", 2)];
    let mut ends = BTreeMap::new();
    let mut produce_round = |broker: &Broker| {
        BTreeSet::from(places.map(|(topic, index)| {
            let end = ends.entry((topic, index)).or_insert(0);
            let value = format!("{topic} {index} {end}");
            *end += 1;
            let produce = format!("produce {topic} -p {index}");
            client_with(broker, &words(&produce), value.as_bytes());
            value
        }))
    };
    let before = produce_round(&brokers[0]);
    let mut consumer = seedlog();
    consumer.args(words("consume a b --meta -n 12 -b"));
    let mut consumer = spawned(consumer.arg(&brokers[0].address));
    let lines = BufReader::new(consumer.process.stdout.take().expect("piped")).lines();
    let mut printed = lines.map_while(Result::ok).map(|line| {
        let fields = Vec::from_iter(line.split('\t'));
        assert_eq!(fields[..3].join(" "), fields[5]);
        fields[5].to_string()
    });
    assert_eq!(BTreeSet::from_iter(printed.by_ref().take(6)), before);
    assert_eq!(stop(&mut brokers[1], "-KILL"), None);
    let after = produce_round(&brokers[2]);
    assert_eq!(BTreeSet::from_iter(printed), after);
    drop(brokers);
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn nodes_take_another_number_of_shards_only_if_all_their_records_are_committed() {
    let data = scratch_dir("reshard");
    let command = |id: usize, more: &str| {
        let more = format!("--cluster-id test --format-if-empty{more}");
        member(&data.join(id.to_string()), 7180, id, &more)
    };
    let start = |more| {
        [1, 2, 3]
            .map(|id| spawned(&mut command(id, more)))
            .map(ready)
    };
    let journals = || (0..4).filter(|n| data.join(format!("1/journal/shard-{n}.ring")).exists());
    let mut brokers = start(" --shards 1");
    client(&brokers[0], &words("topic create t --partitions 4"));
    produce(&brokers[0], 0..40);
    // A crash leaves no record that the last batch of a partition was committed.
    assert_eq!(stop(&mut brokers[0], "-KILL"), None);
    let refusal = failed(&output_of(&mut command(1, " --shards 3")));
    assert!(refusal.contains("start with --shards 1,"), "{refusal}");
    // The node learns from the leaders what is committed, and a clean stop stores that.
    let mut resharding = None;
    let attempt = || {
        let mut first = started(&mut command(1, " --shards 1"));
        wait_for_output(&first, "cluster status", "4 of 4");
        assert_eq!(stop(&mut first, "-TERM"), Some(0));
        let first = resharding.insert(spawned(&mut command(1, " --shards 3")));
        logged(&mut first.process, "the number of shards ")
    };
    until(attempt, |line| line.starts_with("has changed"));
    let mut first = ready(resharding.expect("started"));
    produce(&first, 40..80);
    assert_eq!(stop(&mut first, "-TERM"), Some(0));
    let first = started(&mut command(1, ""));
    assert_eq!(journals().count(), 3);
    client(&first, &words("cluster reassign t --replicas 1 --wait"));
    assert_eq!(consumed(&first, ""), Vec::from_iter(0..80));
    drop((first, brokers));
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn three_in_one_process_come_back_with_their_records() {
    let data = scratch_dir("three");
    for incarnation in 0..2 {
        let mut all = started(dev(&data).args(["--brokers", "3"]));
        produce(&all, 10 * incarnation..10 * incarnation + 10);
        assert_eq!(consumed(&all, ""), Vec::from_iter(0..10 * incarnation + 10));
        assert_eq!(stop(&mut all, "-TERM"), Some(0));
    }
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn a_broker_logs_what_it_waits_for_and_refuses_a_foreign_directory() {
    let data = scratch_dir("forming");
    let first = data.join("1");
    let refusal = |id, more| refused(&output_of(&mut member(&first, 7200, id, more)));
    assert!(refusal(1, "--cluster-id a").contains("--format-if-empty"));
    assert!(refusal(1, "--cluster-id a --voters 4@10.0.0.1:1").contains("--cluster-key-file"));
    let mut one = spawned(&mut member(
        &first,
        7200,
        1,
        "--cluster-id a --format-if-empty",
    ));
    assert!(logged(&mut one.process, "waits for broker 2").contains("broker 3"));
    let foreign = spawned(&mut member(
        &data.join("2"),
        7200,
        2,
        "--cluster-id b --format-if-empty",
    ));
    logged(&mut one.process, ": its cluster id");
    assert_eq!(stop(&mut one, "-TERM"), Some(0));
    drop(foreign);
    for output in [
        refusal(2, "--cluster-id a"),
        refusal(1, "--cluster-id b"),
        refused(&output_of(&mut dev(&first))),
    ] {
        assert!(
            output.contains("belongs to broker 1 of cluster"),
            "{output}"
        );
    }
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn a_file_formats_and_starts_a_node_and_a_flag_goes_before_it() {
    let data = scratch_dir("file");
    fs::create_dir_all(&data).expect("made");
    let (file, peer) = (data.join("seedlog.toml"), address(7951));
    let with_file = |text: &str, first: &str| {
        fs::write(&file, text).expect("written");
        let mut command = seedlog();
        command
            .args(words(first))
            .arg("--config")
            .arg(&file)
            .current_dir(&data);
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    };
    let documented = output_of(seedlog().args(["config", "default"])).stdout;
    let documented = String::from_utf8(documented).expect("text");
    // Every default that it prints can be set; the forms of other values are in capitals.
    let lines = documented.lines().filter(|it| {
        !it.starts_with("# ")
            && !it
                .rsplit('"')
                .nth(1)
                .is_some_and(|it| it.starts_with(char::is_uppercase))
    });
    let defaults = String::from_iter(lines.map(|it| format!("{}\n", it.trim_start_matches('#'))));
    let text = format!("node-id = 7\ncluster-id = 'a'\nlisten = 'nonsense'\npeer-listen = '{peer}'\nvoters = ['7@{peer}']\n{defaults}")
        .replace("\"num.partitions\" = 1", "num.partitions = 4");
    let start = "start --listen 127.0.0.1:0 --journal-initial-bytes 128KiB";
    for (text, why) in [
        (
            text.replace("peer-listen", "pear_listen"),
            "did you mean 'peer-listen'?",
        ),
        (
            text.replace("\nnum.partitions", "\nnum.partition"),
            "the closest match is num.partitions",
        ),
        (text.clone(), "seedlog format"),
    ] {
        let done = output_of(&mut with_file(&text, start));
        assert!(
            !done.status.success() && String::from_utf8_lossy(&done.stderr).contains(why),
            "{done:?}"
        );
    }
    assert!(output_of(&mut with_file(&text, "format")).status.success());
    assert!(
        refused(&output_of(&mut with_file(&text, "format --node-id 8")))
            .contains("belongs to broker 7")
    );
    let mut one = started(&mut with_file(&text, start));
    produce(&one, 0..10);
    assert_eq!(client(&one, &words("topic ls")), "t\t4 partitions\n");
    assert_eq!(stop(&mut one, "-TERM"), Some(0));
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn initial_voters_that_come_back_empty_are_not_followed() {
    let data = scratch_dir("refounded");
    let start = |name: &str, id: usize| {
        spawned(&mut member(
            &data.join(format!("{name}{id}")),
            7960,
            id,
            "--cluster-id a --format-if-empty --shards 1",
        ))
    };
    let [a, b, c, mut observer] = [1, 2, 3, 4].map(|id| start("first", id)).map(ready);
    produce(&observer, 0..10);
    // The clean shutdown makes the observer's cluster identity durable. The second cluster bootstraps while it is down.
    assert_eq!(stop(&mut observer, "-TERM"), Some(0));
    drop((a, b, c));
    let mut second = [1, 2, 3].map(|id| start("second", id)).map(ready);
    produce(&second[0], 50..60);
    assert_eq!(stop(&mut second[2], "-TERM"), Some(0));
    let observer = start("first", 4);
    logged(
        &mut second[0].process,
        "ignoring node 4, which belongs to another cluster",
    );
    drop(second);
    let _first = [1, 2, 3].map(|id| start("first", id)).map(ready);
    assert_eq!(consumed(&ready(observer), ""), Vec::from_iter(0..10));
    fs::remove_dir_all(&data).expect("removed");
}
