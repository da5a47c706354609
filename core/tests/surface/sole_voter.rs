//! Tests that a cluster's only node has none of a quorum's waits: no election timeout, heartbeat, lease or fence.

use seedlog_core::api::*;
use seedlog_core::contract::{Halt, Input};
use seedlog_core::disk::{DiskError, DiskRequest};
use seedlog_core::error_code::ErrorCode;

use super::broker::{Broker, ask, fetch_of};

fn creation(name: &str) -> Request {
    let topic = NewTopic {
        name: name.into(),
        partitions: 1,
        replication_factor: -1,
        ..NewTopic::default()
    };
    Request::CreateTopics(CreateTopicsRequest {
        topics: vec![topic],
        timeout_ms: 600_000,
        validate_only: false,
    })
}

fn outcome(response: Response) -> ErrorCode {
    match response {
        Response::CreateTopics(it) => it.topics[0].error,
        other => panic!("{other:?}"),
    }
}

#[test]
fn an_idle_broker_takes_no_turns_for_heartbeats() {
    let mut broker = Broker::start();
    // The journal's closing block is due soon after the start.
    broker.pass(250);
    let soon = broker.now.mono.plus_millis(1_000);
    assert!(broker.next_deadline().is_none_or(|at| at > soon));
}

#[test]
fn a_fetch_at_the_log_end_is_served_after_a_pause() {
    let mut broker = Broker::start();
    broker.create("t", 1, &[]);
    broker.advance(60_000);
    let fetched = ask!(broker, Fetch, fetch_of("t", &[(0, 0)]));
    assert_eq!(fetched.topics[0].partitions[0].error, ErrorCode::None);
}

#[test]
fn a_stalled_disk_costs_no_leadership_and_no_admin_request() {
    let mut broker = Broker::start();
    broker.create("t", 1, &[]);
    let leader = |broker: &mut Broker| {
        let topics = ask!(broker, 1, Metadata, MetadataRequest::default()).topics;
        let topic = topics.iter().find(|it| it.name.as_deref() == Some("t"));
        topic.map(|it| (it.partitions[0].leader, it.partitions[0].leader_epoch))
    };
    let before = leader(&mut broker);
    let call = broker.with_stalled_disk(|broker| {
        let call = broker.send(0, creation("late"));
        broker.pass(20_000);
        call
    });
    assert_eq!(outcome(broker.wait(call)), ErrorCode::None);
    assert_eq!(leader(&mut broker), before);
}

#[test]
fn a_clean_stop_completes_the_admin_request_that_it_has_accepted() {
    let mut broker = Broker::start();
    let call = broker.with_stalled_disk(|broker| {
        let call = broker.send(0, creation("last"));
        let shards = 0..broker.shards.len();
        broker.inputs.extend(shards.map(|at| (at, Input::Shutdown)));
        broker.run();
        call
    });
    assert_eq!(outcome(broker.wait(call)), ErrorCode::None);
    broker.pass(1_000);
    assert_eq!(broker.halts, [Halt::Clean, Halt::Clean, Halt::Clean]);
}

#[test]
fn a_full_disk_survives_more_starts_than_the_metadata_journal_has_pages() {
    let mut broker = Broker::start();
    broker.create("t", 1, &[]);
    let batch = broker.batch(&[None], b"kept");
    broker.produce("t", 0, &batch);
    broker.disk.full = true;
    // The driver has reserved the space of the metadata log's checkpoint files. No other file can grow.
    broker.hook_disk(|disk, request| match request {
        DiskRequest::Write { file, offset, .. }
            if !file.contains("metadata.checkpoints")
                && disk
                    .files
                    .get(&**file)
                    .is_none_or(|it| it.len() as u64 <= *offset) =>
        {
            Some(Err(DiskError::NoSpace))
        }
        _ => Some(disk.run(request.clone())),
    });
    let pages = broker.shards[0].config().journal_initial_bytes / 4096;
    for start in 0..2 * pages {
        broker.restart();
        broker.pass(250);
        let fetched = ask!(broker, Fetch, fetch_of("t", &[(0, 0)]));
        assert_eq!(
            fetched.topics[0].partitions[0].bytes(),
            batch.len(),
            "start {start}"
        );
    }
    broker.remove("t");
}
