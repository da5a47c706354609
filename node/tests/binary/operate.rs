//! Tests of `seedlog cluster` on real processes: a single broker grows into a cluster, replicas move under a
//! throttle, and an unclean election loses records.

use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;

use crate::cluster::{address, consumed, member, produce, scraped};
use crate::process::*;

pub fn run(broker: &Broker, line: &str) -> String {
    client(broker, &words(line))
}

/// Repeats a command until its output contains `wanted`, whether or not the command succeeds.
pub fn wait_for_output(broker: &Broker, line: &str, wanted: &str) -> String {
    until(
        || String::from_utf8_lossy(&tried(broker, line).stdout).into(),
        |it| it.contains(wanted),
    )
}

pub fn tried(broker: &Broker, line: &str) -> std::process::Output {
    output_of(seedlog().args(words(line)).args(["-b", &broker.address]))
}

/// Repeat a command that is refused until the controller has a fresh status of every node that it concerns.
pub fn succeeds(broker: &Broker, line: &str) {
    let poll = || {
        let done = tried(broker, line);
        format!("{} {done:?}", done.status.success())
    };
    until(poll, |it| it.starts_with("true"));
}

/// Starts one of three brokers, each in its own rack.
pub fn racked(data: &Path, ports: usize, id: usize) -> Broker {
    let more =
        format!("--cluster-id test --format-if-empty --metrics-port 0 --shards 1 --rack r{id}");
    spawned(&mut member(&data.join(id.to_string()), ports, id, &more))
}

#[test]
fn a_single_broker_grows_to_three_and_then_leaves() {
    let data = scratch_dir("grows");
    let mut single = started(dev_for_groups(&data.join("0")).args(["--shards", "1"]));
    run(&single, "topic create t --partitions 3");
    produce(&single, 0..100);
    assert_eq!(consumed(&single, " -g g"), Vec::from_iter(0..100));
    let status = wait_for_output(&single, "cluster status", "5 of 5");
    let cluster = status.split_whitespace().nth(1).expect("an id");
    assert!(run(&single, "cluster config get").contains("min.insync.replicas\t1"));
    assert!(client_refused(&single, &words("cluster add-voter 0")).contains("already a voter"));
    assert_eq!(stop(&mut single, "-TERM"), Some(0));
    let [mut first, second, third] = [0, 1, 2].map(|id| {
        let (own, voter) = (address(7600 + id), address(7600));
        let line = format!(
            "start --node-id {id} --listen 127.0.0.1:0 --peer-listen {own} --voters 0@{voter} --shards 1 \
             --cluster-id {cluster} --format-if-empty --journal-initial-bytes 128KiB --data"
        );
        started(seedlog().args(words(&line)).arg(data.join(id.to_string())).stderr(Stdio::piped()))
    });
    succeeds(&second, "cluster add-voter 1");
    succeeds(&second, "cluster add-voter 2");
    wait_for_output(&third, "cluster config get", "min.insync.replicas\t2");
    run(
        &third,
        "cluster reassign --all --replication-factor 3 --wait",
    );
    let members = run(&third, "cluster members");
    assert_eq!(
        (
            members.matches("voter").count(),
            members.matches("replicas=5").count()
        ),
        (2, 3),
        "{members}"
    );
    assert_eq!(stop(&mut first, "-KILL"), None);
    let refusal = refused(&output_of(&mut dev(&data.join("0"))));
    assert!(refusal.contains("a cluster with other voters"), "{refusal}");
    let checked = output_of(seedlog().arg("check").arg(data.join("0")));
    assert!(checked.status.success(), "{checked:?}");
    produce(&second, 100..200);
    wait_for_output(&third, "cluster status", "0 of 5");
    assert!(client_refused(&third, &words("cluster unregister 0")).contains("is a voter"));
    run(
        &third,
        "cluster reassign --all --without 0 --replication-factor 2 --wait",
    );
    succeeds(&third, "cluster remove-voter 0");
    run(&third, "cluster unregister 0");
    assert!(wait_for_output(&second, "cluster status", "up=1,2 fenced=\n").contains("5 of 5"));
    assert_eq!(consumed(&third, ""), Vec::from_iter(0..200));
    assert_eq!(consumed(&second, " -g g"), Vec::from_iter(100..200));
    drop((second, third));
    fs::remove_dir_all(&data).expect("removed");
}

fn a_cancel_takes_the_throttle_of_an_interrupted_move_away(any: &Broker) {
    let line = format!(
        "cluster reassign t --replicas 3 --throttle 1KB -b {}",
        any.address
    );
    let mut moving = seedlog()
        .args(words(&line))
        .stdout(Stdio::null())
        .spawn()
        .expect("started");
    assert!(wait_for_output(any, "topic describe t", " isr=").contains("throttled"));
    moving.kill().and_then(|()| moving.wait()).expect("ended");
    // Cancelling for a partition that is not moving must keep the throttle of the one that is.
    run(any, "topic alter t --partitions 2");
    succeeds(any, "cluster reassign t/1 --replicas 1 --wait");
    run(any, "cluster reassign t/1 --cancel");
    assert!(run(any, "topic describe t").contains("throttled"));
    assert!(run(any, "cluster reassign t --cancel").contains("t/0: cancelled"));
    assert!(!run(any, "topic describe t").contains("throttled"));
}

#[test]
fn a_replica_moves_at_its_throttle_and_leaves_nothing_behind() {
    let data = scratch_dir("moves");
    let brokers = [1, 2, 3].map(|id| racked(&data, 7700, id)).map(ready);
    let any = &brokers[0];
    run(
        any,
        "topic create t --partitions 1 --config internal.segment.bytes=64KiB",
    );
    succeeds(any, "cluster downgrade --to 1");
    wait_for_output(any, "cluster status", "seedlog.version=1");
    assert!(
        client_refused(any, &words("cluster reassign t --replicas 1"))
            .contains("UNSUPPORTED_VERSION")
    );
    succeeds(any, "cluster upgrade");
    run(any, "cluster reassign t --replicas 1 --wait");
    let lines = format!("{}\n", "x".repeat(9_999)).repeat(600);
    client_with(any, &words("produce t"), lines.as_bytes());
    let data_dirs = || {
        fs::read_dir(data.join("1/topics"))
            .map_or(0, Iterator::count)
            .to_string()
    };
    until(data_dirs, |it| it == "1");
    // Of the 6 MB, one second's worth and the last response are not throttled.
    let began = Instant::now();
    run(any, "cluster reassign t --replicas 2 --throttle 1500KB");
    assert!(
        began.elapsed() > Duration::from_secs(2),
        "{:?}",
        began.elapsed()
    );
    assert!(!run(any, "topic describe t").contains("throttled"));
    until(data_dirs, |it| it == "0");
    a_cancel_takes_the_throttle_of_an_interrupted_move_away(any);
    run(any, "cluster reassign t --replicas 1,2 --wait");
    assert!(run(any, "consume t --until-end") == lines);
    run(any, "cluster reassign t/0 --replicas 2,1");
    assert_eq!(run(any, "cluster elect"), "t/0: its first replica leads\n");
    wait_for_output(
        any,
        "cluster status --why t/0",
        "all that was appended is committed",
    );
    clients_are_sent_to_the_leader_or_their_rack(&brokers);
    drop(brokers);
    fs::remove_dir_all(&data).expect("removed");
}

/// Broker 2 leads `t`, and broker 1 follows.
fn clients_are_sent_to_the_leader_or_their_rack([follower, leader, _]: &[Broker; 3]) {
    let topic = || TopicRef {
        name: "t".into(),
        ..Default::default()
    };
    let fetch = |broker, rack: &str, fetch_offset| {
        let topics = vec![TopicFetch::new(
            topic(),
            vec![PartitionFetch {
                fetch_offset,
                ..Default::default()
            }],
        )];
        let Response::Fetch(output) = call(
            broker,
            &Request::Fetch(FetchRequest {
                topics,
                rack_id: rack.into(),
                ..Default::default()
            }),
        ) else {
            panic!("another answer");
        };
        let output = &output.topics[0].partitions[0];
        (
            output.error,
            output.preferred_read_replica.0,
            output.bytes() > 0,
        )
    };
    let (served, elsewhere) = (
        (ErrorCode::None, -1, true),
        (ErrorCode::NotLeaderOrFollower, -1, false),
    );
    assert_eq!(fetch(leader, "r1", 0), (ErrorCode::None, 1, false));
    assert_eq!(
        [
            fetch(follower, "r1", 0),
            fetch(leader, "r2", 0),
            fetch(leader, "r3", 0)
        ],
        [served; 3]
    );
    assert_eq!(
        [fetch(follower, "", 0), fetch(follower, "r1", 601)],
        [served, elsewhere]
    );
    assert_eq!(fetch(leader, "r1", 601).0, ErrorCode::OffsetOutOfRange);
    let topics = vec![TopicProduce::new(
        topic(),
        vec![PartitionProduce::default()],
    )];
    let Response::Produce(output) = call(
        follower,
        &Request::Produce(ProduceRequest {
            topics,
            acks: -1,
            ..Default::default()
        }),
    ) else {
        panic!("another answer");
    };
    assert_eq!(
        output.topics[0].partitions[0]
            .leader
            .as_ref()
            .map(|it| it.node),
        Some(NodeId(2))
    );
    assert_eq!(output.endpoints[0].rack.as_deref(), Some("r2"));
}

#[test]
fn an_unclean_election_reports_the_loss_and_replaces_the_longer_log() {
    let data = scratch_dir("unclean");
    let [mut one, mut two, mut three] = [1, 2, 3].map(|id| racked(&data, 7800, id)).map(ready);
    run(&three, "topic create t --partitions 1");
    run(&three, "cluster reassign t --replicas 1,2 --wait");
    produce(&three, 0..10);
    suspend(&two.process);
    let both = format!("{},{}", two.address, three.address);
    let began = Instant::now();
    assert!(
        output_of(seedlog().args(["topic", "ls", "-b", &both]))
            .status
            .success()
    );
    assert!(
        began.elapsed() < Duration::from_secs(30),
        "it has waited for the broker that stands still"
    );
    wait_for_output(
        &three,
        "cluster status --why t",
        "held back: min.insync.replicas is 2, and the ISR has 1",
    );
    wait_for_output(&three, "cluster status", "under-min-isr");
    stop(&mut two, "-KILL");
    run(&three, "topic alter t --config min.insync.replicas=1");
    produce(&three, 10..20);
    stop(&mut one, "-KILL");
    let two = ready(racked(&data, 7800, 2));
    wait_for_output(&three, "cluster status --why t", "start broker 1");
    assert!(
        client_refused(&three, &words("cluster elect t"))
            .contains("PREFERRED_LEADER_NOT_AVAILABLE")
    );
    run(&three, "cluster elect t/0 --unclean");
    // Writes beyond the end of the other replica's log. Otherwise that log would be truncated merely for its length.
    produce(&three, 20..40);
    let one = ready(racked(&data, 7800, 1));
    wait_for_output(&one, "cluster status --why t", "replicas=2,1 isr=2,1");
    run(&one, "cluster reassign t --replicas 1,2");
    run(&one, "cluster elect t");
    wait_for_output(&one, "cluster status --why t", "leader=1");
    assert_eq!(consumed(&one, ""), Vec::from_iter((0..10).chain(20..40)));
    wait_for_output(&three, "cluster status", "data loss   t/0: broker 2");
    assert!(client_refused(&three, &words("cluster downgrade --to 1")).contains("data loss"));
    let metrics = scraped(&mut three);
    for line in [
        "data_loss_partitions 1",
        "unclean_elections_total 1",
        "offline_partitions 0",
    ] {
        assert!(
            metrics.contains(&format!("\nseedlog_cluster_{line}\n")),
            "{line}: {metrics}"
        );
    }
    drop((one, two, three));
    fs::remove_dir_all(&data).expect("removed");
}
