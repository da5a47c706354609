//! Tests groups under memory pressure, from clients that do not read and from the groups' own size.

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::limits::Limits;

use super::broker::{Broker, ask, named};
use super::expiry::commit_of;
use super::members::{Classic, Consumer, coordinator, coordinator_within};

/// Limits under which no stalled reader is closed during a test.
const PATIENT: Limits = Limits {
    reply_bytes: 400_000,
    pressed_stall_ms: 600_000,
    stalled_reader_ms: 600_000,
    ..Limits::DEFAULT
};

/// Commits offsets for `partitions` partitions, each with `bytes` of metadata. Returns how many were accepted.
fn commit(broker: &mut Broker, topic: &str, partitions: i32, bytes: usize) -> usize {
    let mut request = commit_of(topic, None);
    request.topics[0].partitions = Vec::from_iter((0..partitions).map(|index| PartitionCommit {
        index,
        metadata: Some("x".repeat(bytes)),
        ..Default::default()
    }));
    let told = ask!(broker, OffsetCommit, request)
        .topics
        .remove(0)
        .partitions;
    told.iter().filter(|it| it.error == ErrorCode::None).count()
}

/// Makes `count` connections of one shard, from `first` on, send this request and read nothing.
fn crowd(broker: &mut Broker, first: u64, count: usize, request: &Request) -> Vec<u64> {
    let conns = Vec::from_iter((first..).step_by(2).take(count));
    broker.not_reading.extend(&conns);
    for conn in &conns {
        broker.send(*conn, request.clone());
    }
    conns
}

#[test]
fn no_session_ends_while_any_shard_has_no_room_for_a_heartbeat() {
    let small = Request::FindCoordinator(FindCoordinatorRequest {
        keys: vec!["g".repeat(10_000)],
        ..Default::default()
    });
    // One of these two connections is on the coordinator's shard.
    for first in [100, 101] {
        let mut broker = coordinator_within(&[], PATIENT);
        let mut member = Classic::default();
        member.join(&mut broker);
        let conns = crowd(&mut broker, first, 30, &small);
        broker.pass(60_000);
        conns.into_iter().for_each(|conn| broker.hang_up(conn));
        assert_eq!(member.beat(&mut broker), ErrorCode::None, "{first}");
        broker.pass(31_000);
        assert_eq!(member.beat(&mut broker), ErrorCode::UnknownMemberId);
    }
}

#[test]
fn offsets_with_long_metadata_wait_for_the_room_that_they_take() {
    let mut broker = coordinator_within(&[], PATIENT);
    broker.create("wide", 50, &[]);
    assert_eq!(commit(&mut broker, "wide", 50, 4_000), 50);
    let mut request = OffsetFetchRequest::default();
    request.groups.push(GroupOffsetQuery {
        group_id: "g".into(),
        topics: Some(vec![TopicIndexes {
            topic: named("wide"),
            partitions: (0..50).collect(),
        }]),
        ..Default::default()
    });
    broker.not_reading.extend(100..130);
    let request = Request::OffsetFetch(request);
    let calls = Vec::from_iter((100..130).map(|conn| broker.send(conn, request.clone())));
    // Two responses fill each shard's pool.
    assert_eq!(
        calls.iter().filter(|it| broker.is_answered(**it)).count(),
        4
    );
    assert_eq!(Consumer::new("m", None).beat(&mut broker), ErrorCode::None);
}

#[test]
fn offsets_that_fill_their_room_keep_no_member_out_and_go_with_their_topic() {
    let mut broker = coordinator(&[("offsets.retention.check.interval.ms", "1000")]);
    for topic in ["a", "b", "c"] {
        broker.create(topic, 2_000, &[]);
        let taken = commit(&mut broker, topic, 2_000, 0);
        assert!((1_000..2_000).contains(&taken), "{topic}: {taken}");
        let mut member = Consumer::new("m", None);
        assert_eq!(member.beat(&mut broker), ErrorCode::None);
        member.leave(&mut broker);
        broker.remove(topic);
        broker.pass(2_000);
    }
}
