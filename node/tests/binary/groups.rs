//! Tests of `seedlog group` and `seedlog consume --group`.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Stdio};

use seedlog_core::api::*;
use seedlog_core::group::embedded::{self, PartitionsByName};

use crate::ports::{FETCH, METADATA, OFFSET_COMMIT, watched};
use crate::process::*;

fn run(broker: &Broker, line: &str) -> String {
    client(broker, &words(line))
}

/// Wait until the group `g` is there, and is described with all of these.
fn described_with(broker: &Broker, parts: &[&str]) -> String {
    until(|| run(broker, "group ls"), |it| it.starts_with("g\t"));
    until(
        || run(broker, "group describe g --why"),
        |it| parts.iter().all(|part| it.contains(part)),
    )
}

fn member(broker: &Broker, out: impl Into<Stdio>) -> Child {
    let mut command = seedlog();
    command
        .args(words("consume t --group g --accept-loss -b"))
        .arg(&broker.address);
    command
        .stdout(out)
        .stderr(Stdio::piped())
        .spawn()
        .expect("run")
}

fn ends_cleanly(process: Child) {
    let out = ended(process);
    assert_eq!(
        (out.status.code(), String::from_utf8_lossy(&out.stderr)),
        (Some(0), "".into())
    );
}

fn remove(broker: Broker, data: &Path) {
    drop(broker);
    fs::remove_dir_all(data).expect("removed");
}

#[test]
fn a_group_goes_on_where_it_has_stopped_or_is_reset_to() {
    let data = scratch_dir("group-reset");
    let broker = started(&mut dev_for_groups(&data));
    let lines = (0..4).map(|n| format!("{{\"value\": \"{n}\", \"timestamp\": {}}}\n", n * 1000));
    client_with(
        &broker,
        &words("produce t -o json"),
        String::from_iter(lines).as_bytes(),
    );
    let read = || run(&broker, "consume t --group g --until-end");
    assert_eq!((read(), read()), ("0\n1\n2\n3\n".into(), "".into()));
    assert_eq!(run(&broker, "group ls"), "g\tconsumer\tEmpty\n");
    for (how, to) in [
        ("--to earliest", 0),
        ("--to latest", 4),
        ("--to 1", 1),
        ("--to 99", 4),
        ("--to 1970-01-01T00:00:02Z", 2),
        ("--to 1h", 4),
        ("--shift -1", 3),
        ("--shift -99", 0),
        ("--shift 9223372036854775807", 4),
    ] {
        let output = run(&broker, &format!("group reset g {how}"));
        assert!(
            output.starts_with(&format!("t/0  4 -> {to}\nnothing")),
            "{how}: {output}"
        );
    }
    run(&broker, "group reset g --shift -2 --execute");
    described_with(&broker, &["t/0  committed=2 end=4 lag=2 owner=-"]);
    assert_eq!(read(), "2\n3\n");
    assert_eq!(run(&broker, "group rm g"), "deleted g\n");
    for line in ["group rm g", "group describe g"] {
        assert!(client_refused(&broker, &words(line)).contains("seedlog group ls"));
    }
    assert!(client_refused(&broker, &words("group reset g --to 3")).contains("--topic"));
    run(&broker, "group reset g --to 3 --topic t --execute");
    assert_eq!(read(), "3\n");
    remove(broker, &data);
}

#[test]
fn a_member_fetches_and_commits_by_topic_id_without_metadata_requests() {
    let data = scratch_dir("group-ids");
    let broker = started(&mut dev_for_groups(&data));
    client_with(&broker, &words("produce t"), b"one\n");
    let (address, requests) = watched(&broker);
    let line = format!("consume t -g g --accept-loss --until-end -b {address}");
    assert_eq!(output_of(seedlog().args(words(&line))).stdout, b"one\n");
    let later = requests.try_iter().skip_while(|it| it.0 != FETCH);
    let later = later.filter(|it| [FETCH, METADATA, OFFSET_COMMIT].contains(&it.0));
    // The first versions with ids are 13 and 10.
    let later = Vec::from_iter(later);
    assert!(
        matches!(later[..], [(FETCH, 13..), (OFFSET_COMMIT, 10..)]),
        "{later:?}"
    );
    remove(broker, &data);
}

#[test]
fn members_share_partitions_and_hand_them_over_without_a_repeat() {
    let data = scratch_dir("group-members");
    let broker = started(&mut dev_for_groups(&data));
    run(&broker, "topic create t --partitions 4");
    let outs = ["first", "second"].map(|name| scratch_dir(&format!("group-{name}")));
    let joined = |at: usize| member(&broker, File::create(&outs[at]).expect("made"));
    let printed = |at: usize| fs::read_to_string(&outs[at]).unwrap_or_default();
    let produce = |round: usize| {
        let lines = (round * 40..round * 40 + 40).map(|n| format!("{n}:{n}\n"));
        client_with(
            &broker,
            &words("produce t --key-separator :"),
            String::from_iter(lines).as_bytes(),
        );
    };
    let read_up_to = |count| {
        until(
            || printed(0) + &printed(1),
            |it| it.lines().count() >= count,
        )
    };
    let first = joined(0);
    produce(0);
    read_up_to(40);
    let second = joined(1);
    described_with(&broker, &["state=Stable members=2", "partitions=2"]);
    for line in ["group rm g", "group reset g --to earliest --execute"] {
        assert!(client_refused(&broker, &words(line)).contains("has members"));
    }
    produce(1);
    read_up_to(80);
    assert_ne!(printed(1), "");
    send_to(&first, "-TERM");
    produce(2);
    ends_cleanly(first);
    read_up_to(120);
    send_to(&second, "-INT");
    ends_cleanly(second);
    let output = run(&broker, "group describe g");
    assert!(
        output.contains("members=0") && output.matches("lag=0").count() == 4,
        "{output}"
    );
    let mut all = Vec::from_iter(
        read_up_to(120)
            .lines()
            .map(|it| it.parse::<u32>().expect("a number")),
    );
    all.sort();
    assert_eq!(all, Vec::from_iter(0..120));
    outs.iter()
        .for_each(|out| fs::remove_file(out).expect("removed"));
    remove(broker, &data);
}

#[test]
fn what_could_not_be_printed_is_not_committed() {
    let data = scratch_dir("group-pipe");
    let broker = started(&mut dev_for_groups(&data));
    // More than a pipe holds, in one batch.
    client_with(
        &broker,
        &["produce", "t"],
        ("x".repeat(500_000) + "\n").as_bytes(),
    );
    let mut process = member(&broker, Stdio::piped());
    let mut out = process.stdout.take().expect("piped");
    std::io::Read::read_exact(&mut out, &mut [0]).expect("a byte");
    drop(out);
    ends_cleanly(process);
    let output = run(&broker, "group describe g");
    assert!(
        output.contains("members=0") && output.contains("lag=1"),
        "{output}"
    );
    remove(broker, &data);
}

#[test]
fn a_member_that_does_not_revoke_is_named() {
    let data = scratch_dir("group-why");
    let broker = started(&mut dev_for_groups(&data));
    run(&broker, "topic create t --partitions 2");
    let beat = |member_epoch| {
        let request = ConsumerGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: "slow".into(),
            member_epoch,
            rebalance_timeout_ms: 100_000,
            topic_names: Some(vec!["t".into()]),
            owned: (member_epoch == 0).then(Vec::new),
            ..ConsumerGroupHeartbeatRequest::default()
        };
        match call(&broker, &Request::ConsumerGroupHeartbeat(request)) {
            Response::ConsumerGroupHeartbeat(output) => output.member_epoch,
            other => panic!("{other:?}"),
        }
    };
    run(&broker, "group reset g --to 0 --topic t --execute");
    let epoch = beat(0);
    described_with(&broker, &["owner=slow", "no member keeps it waiting"]);
    let other = member(&broker, Stdio::null());
    described_with(&broker, &["members=2"]);
    beat(epoch);
    described_with(&broker, &["state=Reconciling", "has not revoked t ["]);
    assert!(!run(&broker, "group describe g").contains("revoked"));
    send_to(&other, "-TERM");
    ends_cleanly(other);
    remove(broker, &data);
}

#[test]
fn a_classic_group_is_described_with_its_owners() {
    let data = scratch_dir("group-classic");
    let broker = started(&mut dev_for_groups(&data));
    run(&broker, "topic create t");
    run(&broker, "group reset g --to 0 --topic t --execute");
    let join = |member_id| {
        let request = JoinGroupRequest {
            group_id: "g".into(),
            session_timeout_ms: 100_000,
            member_id,
            protocol_type: embedded::CONSUMER.into(),
            protocols: vec![Protocol {
                name: "range".into(),
                metadata: embedded::write(&embedded::Subscription::default(), 0),
            }],
            ..JoinGroupRequest::default()
        };
        match call(&broker, &Request::JoinGroup(request)) {
            Response::JoinGroup(output) => output,
            other => panic!("{other:?}"),
        }
    };
    let joined = join(join(String::new()).member_id);
    described_with(
        &broker,
        &["protocol=classic state=CompletingRebalance", "has not "],
    );
    let given = embedded::Assignment {
        topics: vec![PartitionsByName {
            topic: "t".into(),
            partitions: vec![0],
        }],
        user_data: None,
    };
    let sync = SyncGroupRequest {
        group_id: "g".into(),
        generation_id: joined.generation_id,
        member_id: joined.member_id.clone(),
        assignments: vec![MemberAssignment {
            member_id: joined.member_id.clone(),
            assignment: embedded::write(&given, 0),
        }],
        ..SyncGroupRequest::default()
    };
    call(&broker, &Request::SyncGroup(sync));
    let owned = format!("t/0  committed=0 end=0 lag=0 owner={}", joined.member_id);
    described_with(&broker, &["state=Stable", &owned]);
    remove(broker, &data);
}
