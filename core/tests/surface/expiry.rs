//! Tests when sessions, offsets and groups expire, and when they must not.

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::planted::Bug;

use super::broker::{Broker, ask, named};
use super::joining::join_of;
use super::members::{Classic, Consumer, coordinator, listed};
use crate::driver::assert_finds;

/// Offsets are kept for a minute.
const BRIEF: [(&str, &str); 2] = [
    ("offsets.retention.minutes", "1"),
    ("offsets.retention.check.interval.ms", "1000"),
];

/// Builds a commit of offset 7 for partition 0 of a topic, from this member or from outside the group.
pub fn commit_of(topic: &str, member: Option<&Classic>) -> OffsetCommitRequest {
    OffsetCommitRequest {
        group_id: "g".into(),
        epoch: member.map_or(-1, |it| it.generation),
        member_id: member.map_or(String::new(), |it| it.id.clone()),
        topics: vec![TopicCommit {
            topic: named(topic),
            partitions: vec![PartitionCommit {
                offset: 7,
                ..Default::default()
            }],
        }],
        ..Default::default()
    }
}

fn commit(broker: &mut Broker, topic: &str, member: Option<&Classic>) {
    let told = ask!(broker, OffsetCommit, commit_of(topic, member));
    assert_eq!(told.topics[0].partitions[0].error, ErrorCode::None);
}

/// Returns the topics for which the group has an offset.
fn committed(broker: &mut Broker) -> Vec<String> {
    let query = GroupOffsetQuery {
        group_id: "g".into(),
        topics: None,
        ..Default::default()
    };
    let request = OffsetFetchRequest {
        groups: vec![query],
        ..Default::default()
    };
    let told = ask!(broker, OffsetFetch, request).groups.remove(0);
    assert_eq!(told.error, ErrorCode::None);
    told.topics.into_iter().map(|it| it.topic.name).collect()
}

#[test]
fn offsets_without_members_go_one_by_one_and_the_group_with_the_last() {
    let mut broker = coordinator(&BRIEF);
    broker.create("u", 1, &[]);
    commit(&mut broker, "t", None);
    broker.pass(30_000);
    commit(&mut broker, "u", None);
    broker.restart();
    broker.pass(28_000);
    assert_eq!(committed(&mut broker), ["t", "u"]);
    broker.pass(4_000);
    assert_eq!(committed(&mut broker), ["u"]);
    assert_eq!(listed(&mut broker), "classic Empty");
    broker.pass(30_000);
    for _ in 0..2 {
        assert_eq!(
            (committed(&mut broker), listed(&mut broker)),
            Default::default()
        );
        broker.restart();
    }
}

#[test]
fn offsets_of_what_a_member_reads_stay_until_the_group_has_been_empty_for_the_retention() {
    assert_finds(Bug::OffsetsExpireFromCommitTime, || {
        let mut broker = coordinator(&BRIEF);
        broker.create("u", 1, &[]);
        let mut member = Classic::default();
        member.join(&mut broker);
        commit(&mut broker, "t", Some(&member));
        commit(&mut broker, "u", Some(&member));
        for _ in 0..4 {
            broker.pass(20_000);
            assert_eq!(member.beat(&mut broker), ErrorCode::None);
        }
        assert_eq!(committed(&mut broker), ["t"]);
        // The member's session expires after 30 s, and the offsets a minute later.
        broker.pass(88_000);
        assert_eq!(listed(&mut broker), "classic Empty");
        assert_eq!(committed(&mut broker), ["t"]);
        broker.pass(4_000);
        assert_eq!(
            (committed(&mut broker), listed(&mut broker)),
            Default::default()
        );
    });
}

#[test]
fn the_same_holds_of_a_consumer_group_and_what_its_expression_matches() {
    let mut broker = coordinator(&BRIEF);
    broker.create("u", 1, &[]);
    commit(&mut broker, "t", None);
    commit(&mut broker, "u", None);
    let mut member = Consumer::new("m", Some("[st]"));
    (0..25).for_each(|_| drop(member.settle(&mut broker)));
    assert_eq!(committed(&mut broker), ["t"]);
    member.leave(&mut broker);
    broker.pass(58_000);
    assert_eq!(committed(&mut broker), ["t"]);
    broker.pass(5_000);
    assert_eq!(
        (committed(&mut broker), listed(&mut broker)),
        Default::default()
    );
}

#[test]
fn a_topic_that_is_made_again_has_no_offsets() {
    let mut broker = coordinator(&[]);
    commit(&mut broker, "t", None);
    broker.remove("t");
    broker.create("t", 4, &[]);
    for _ in 0..2 {
        assert_eq!(committed(&mut broker), [""; 0]);
        broker.restart();
    }
}

#[test]
fn no_session_ends_because_the_process_stood_still() {
    let mut broker = coordinator(&[]);
    let mut member = Classic::default();
    member.join(&mut broker);
    broker.stop_for(120_000);
    assert_eq!(member.beat(&mut broker), ErrorCode::None);
    broker.pass(31_000);
    assert_eq!(member.beat(&mut broker), ErrorCode::UnknownMemberId);
    let mut member = Consumer::new("m", None);
    member.settle(&mut broker);
    broker.stop_for(120_000);
    assert_eq!(member.beat(&mut broker), ErrorCode::None);
}

#[test]
fn no_session_ends_while_a_commit_waits_for_the_disk() {
    let mut broker = coordinator(&[]);
    let mut member = Classic::default();
    member.join(&mut broker);
    broker.with_stalled_disk(|broker| {
        let call = broker.send(0, Request::OffsetCommit(commit_of("t", Some(&member))));
        broker.pass(1_000);
        assert!(!broker.is_answered(call), "it is not durable");
        broker.pass(40_000);
    });
    assert_eq!(member.beat(&mut broker), ErrorCode::None);
    assert_eq!(committed(&mut broker), ["t"]);
}

#[test]
fn no_offset_goes_because_the_wall_clock_was_ahead_for_one_sweep() {
    assert_finds(Bug::OffsetsExpireOnClockJump, || {
        let mut broker = coordinator(&BRIEF);
        commit(&mut broker, "t", None);
        broker.pass(2_000);
        broker.move_wall_clock(3_600_000);
        broker.pass(1_000);
        broker.move_wall_clock(-3_600_000);
        broker.pass(2_000);
        assert_eq!(committed(&mut broker), ["t"]);
    });
}

#[test]
fn old_offsets_of_what_a_member_reads_stay_while_its_group_rebalances() {
    let mut broker = coordinator(&BRIEF);
    let mut member = Classic::default();
    member.join(&mut broker);
    commit(&mut broker, "t", Some(&member));
    for _ in 0..4 {
        broker.pass(20_000);
        assert_eq!(member.beat(&mut broker), ErrorCode::None);
    }
    let mut other = join_of("g", 1);
    other.protocols[0].name = "range".into();
    broker.send(1, Request::JoinGroup(other));
    broker.pass(5_000);
    assert_eq!(listed(&mut broker), "classic PreparingRebalance");
    assert_eq!(committed(&mut broker), ["t"]);
}

/// A consumer that died while the broker was down would otherwise keep its partitions.
#[test]
fn a_silent_member_is_removed_one_session_timeout_after_a_restart() {
    assert_finds(Bug::LoadedMembersHaveNoSession, || {
        let mut broker = coordinator(&[]);
        Classic::default().join(&mut broker);
        broker.pass(20_000);
        broker.restart();
        broker.pass(29_000);
        assert_eq!(listed(&mut broker), "classic Stable");
        broker.pass(2_000);
        assert_eq!(listed(&mut broker), "classic Empty");
    });
}
