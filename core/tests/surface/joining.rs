//! Tests JoinGroup with oversized requests, and with members that abandon the join.

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::group::embedded::{self, Subscription};
use seedlog_core::limits::Limits;
use seedlog_core::planted::Bug;

use super::broker::ask;
use super::expiry::commit_of;
use super::members::{Classic, coordinator, coordinator_within, listed};
use crate::driver::assert_finds;

/// Builds the JoinGroup of a new member that subscribes to `t` and offers `protocols` protocols.
pub fn join_of(group: &str, protocols: usize) -> JoinGroupRequest {
    let subscription = Subscription {
        topics: vec!["t".into()],
        ..Default::default()
    };
    let protocols = (0..protocols).map(|it| Protocol {
        name: format!("p{it}"),
        metadata: embedded::write(&subscription, 3),
    });
    JoinGroupRequest {
        group_id: group.into(),
        session_timeout_ms: 30_000,
        rebalance_timeout_ms: 5_000,
        protocol_type: embedded::CONSUMER.into(),
        protocols: protocols.collect(),
        ..Default::default()
    }
}

#[test]
fn a_member_offers_64_protocols_at_most() {
    let mut broker = coordinator(&[]);
    for (protocols, error) in [
        (65, ErrorCode::InconsistentGroupProtocol),
        (64, ErrorCode::None),
    ] {
        assert_eq!(
            ask!(broker, JoinGroup, join_of("g", protocols)).error,
            error
        );
    }
}

#[test]
fn the_ids_of_groups_that_are_only_in_memory_count_until_those_are_gone() {
    let limits = Limits {
        group_bytes: 200_000,
        ..Limits::DEFAULT
    };
    let mut broker = coordinator_within(&[], limits);
    for (length, is_refused) in [(30_000, true), (10, false)] {
        let errors = Vec::from_iter((0..30).map(|group| {
            let request = JoinGroupRequest {
                takes_member_id: true,
                ..join_of(&format!("{group:0length$}"), 1)
            };
            ask!(broker, JoinGroup, request).error
        }));
        assert_eq!(errors[0], ErrorCode::MemberIdRequired);
        assert_eq!(
            errors.contains(&ErrorCode::GroupMaxSizeReached),
            is_refused,
            "{errors:?}"
        );
        broker.pass(31_000);
    }
}

#[test]
fn unused_member_ids_keep_no_member_out() {
    let broker = &mut coordinator(&[]);
    let mut request = JoinGroupRequest {
        takes_member_id: true,
        ..join_of("g", 1)
    };
    // A member id begins with its client's id, and a group may have 256 KiB.
    request.client.id = "c".repeat(200);
    let mut last = String::new();
    for _ in 0..2_000 {
        let response = ask!(broker, JoinGroup, request.clone());
        assert_eq!(response.error, ErrorCode::MemberIdRequired);
        last = response.member_id;
    }
    request.member_id = last;
    let call = broker.send(1, Request::JoinGroup(request));
    broker.pass(61_000);
    let joined = broker.take_response(call);
    assert!(matches!(joined, Some(Response::JoinGroup(it)) if it.error == ErrorCode::None));
}

#[test]
fn members_that_never_got_their_ids_keep_no_member_out() {
    let broker = &mut coordinator(&[]);
    let mut request = join_of("g", 1);
    // Each member takes about 80 KB, and a group may have 256 KiB.
    request.client.id = "c".repeat(20_000);
    let first = ask!(broker, JoinGroup, request.clone());
    let sync = SyncGroupRequest {
        group_id: "g".into(),
        generation_id: first.generation_id,
        member_id: first.member_id.clone(),
        ..Default::default()
    };
    assert_eq!(ask!(broker, SyncGroup, sync).error, ErrorCode::None);
    let retries =
        Vec::from_iter((2..10).map(|it| broker.send(it, Request::JoinGroup(request.clone()))));
    request.member_id = first.member_id;
    assert_eq!(ask!(broker, JoinGroup, request).error, ErrorCode::None);
    let errors = Vec::from_iter(
        retries
            .into_iter()
            .map(|it| match broker.take_response(it) {
                Some(Response::JoinGroup(it)) => it.error,
                other => panic!("{other:?}"),
            }),
    );
    assert_eq!(errors.last(), Some(&ErrorCode::None), "{errors:?}");
    assert!(errors.contains(&ErrorCode::UnknownMemberId), "{errors:?}");
}

#[test]
fn a_classic_group_whose_records_would_not_fit_becomes_no_consumer_group() {
    // A member's three records take 90 KB, and a group may have 256 KiB.
    let group = "g".repeat(30_000);
    for (members, error, kind) in [
        (1, ErrorCode::None, "consumer"),
        (4, ErrorCode::GroupMaxSizeReached, "classic"),
    ] {
        let mut broker = coordinator(&[]);
        for conn in 1..=members {
            broker.send(conn, Request::JoinGroup(join_of(&group, 1)));
        }
        broker.pass(6_000);
        let request = ConsumerGroupHeartbeatRequest {
            group_id: group.clone(),
            member_id: "new".into(),
            rebalance_timeout_ms: 300_000,
            topic_names: Some(vec!["t".into()]),
            owned: Some(Vec::new()),
            names_itself: true,
            ..Default::default()
        };
        assert_eq!(ask!(broker, ConsumerGroupHeartbeat, request).error, error);
        let listed = ask!(broker, ListGroups, ListGroupsRequest::default());
        assert_eq!(listed.groups[0].group_type, kind);
    }
}

#[test]
fn a_member_that_never_syncs_is_removed_after_the_rebalance_timeout() {
    let mut broker = coordinator(&[]);
    let joined = ask!(broker, JoinGroup, join_of("g", 1));
    let member = Classic {
        id: joined.member_id,
        generation: joined.generation_id,
        instance: None,
    };
    broker.pass(4_000);
    assert_eq!(member.beat(&mut broker), ErrorCode::None);
    broker.pass(2_000);
    assert_eq!(member.beat(&mut broker), ErrorCode::UnknownMemberId);
}

#[test]
fn a_static_member_that_was_removed_and_is_back_is_not_fenced_by_a_restart() {
    assert_finds(Bug::StaticMemberIdNotStored, || {
        let mut broker = coordinator(&[]);
        let join = |instance: &str, member_id: &str| JoinGroupRequest {
            member_id: member_id.into(),
            group_instance_id: Some(instance.into()),
            ..join_of("g", 1)
        };
        let calls = [(1, "stays"), (2, "goes")]
            .map(|(conn, instance)| broker.send(conn, Request::JoinGroup(join(instance, ""))));
        broker.pass(6_000);
        let [Response::JoinGroup(stays), Response::JoinGroup(goes)] =
            calls.map(|it| broker.wait(it))
        else {
            panic!("an answer to something else");
        };
        let sync = SyncGroupRequest {
            group_id: "g".into(),
            generation_id: stays.generation_id,
            member_id: stays.leader.clone(),
            ..Default::default()
        };
        assert_eq!(ask!(broker, SyncGroup, sync).error, ErrorCode::None);
        let leave = LeaveGroupRequest {
            group_id: "g".into(),
            members: vec![LeavingMember {
                member_id: goes.member_id,
                group_instance_id: Some("goes".into()),
            }],
            ..Default::default()
        };
        assert_eq!(
            ask!(broker, LeaveGroup, leave).members[0].error,
            ErrorCode::None
        );
        let call = broker.send(2, Request::JoinGroup(join("goes", "")));
        broker.send(1, Request::JoinGroup(join("stays", &stays.member_id)));
        let Response::JoinGroup(back) = broker.wait(call) else {
            panic!("an answer to something else");
        };
        broker.restart();
        broker.pass(500);
        let beat = HeartbeatRequest {
            group_id: "g".into(),
            generation_id: back.generation_id,
            member_id: back.member_id,
            group_instance_id: Some("goes".into()),
        };
        let error = ask!(broker, Heartbeat, beat).error;
        assert!(
            matches!(
                error,
                ErrorCode::RebalanceInProgress | ErrorCode::UnknownMemberId
            ),
            "{error:?}"
        );
    });
}

#[test]
fn a_member_that_waits_for_others_is_told_to_ask_again_once_its_client_sends_no_more() {
    let mut broker = coordinator(&[]);
    let call = broker.send(1, Request::JoinGroup(join_of("g", 1)));
    broker.pass(500);
    assert!(!broker.is_answered(call));
    broker.half_close(1);
    assert!(broker.is_answered(call));
    let Response::JoinGroup(told) = broker.wait(call) else {
        panic!("an answer to something else");
    };
    assert_eq!(told.error, ErrorCode::CoordinatorNotAvailable);
}

#[test]
fn a_static_member_that_is_back_in_a_stable_group_keeps_its_new_id_over_a_restart() {
    let mut broker = coordinator(&[]);
    let mut old = Classic::of_instance("i");
    let mut new = Classic::of_instance("i");
    assert_eq!(old.join(&mut broker), new.join(&mut broker));
    assert_eq!(old.generation, new.generation);
    broker.restart();
    assert_eq!(new.beat(&mut broker), ErrorCode::None);
    assert_eq!(old.beat(&mut broker), ErrorCode::FencedInstanceId);
}

#[test]
fn a_leader_that_joins_again_with_nothing_new_has_its_group_rebalance() {
    let mut broker = coordinator(&[]);
    let mut leader = Classic::default();
    leader.join(&mut broker);
    let before = leader.generation;
    leader.join(&mut broker);
    assert_eq!(leader.generation, before + 1);
}

#[test]
fn only_members_commit_while_a_group_rebalances() {
    let mut broker = coordinator(&[]);
    broker.send(1, Request::JoinGroup(join_of("g", 1)));
    for state in ["classic PreparingRebalance", "classic CompletingRebalance"] {
        broker.pass(2_000);
        assert_eq!(listed(&mut broker), state);
        let told = ask!(broker, OffsetCommit, commit_of("t", None));
        assert_eq!(
            told.topics[0].partitions[0].error,
            ErrorCode::UnknownMemberId
        );
    }
}

/// The coordinator replaces the member in memory before it appends the record, so it must undo that.
#[test]
fn a_static_member_is_not_fenced_by_a_join_that_the_log_refused() {
    assert_finds(Bug::GroupNotRebuiltAfterRefusal, || {
        let mut broker = coordinator(&[]);
        let mut old = Classic::of_instance("i");
        old.join(&mut broker);
        // A log whose directory is unwritable accepts only as much as the journal can carry forward.
        broker.disk.broken = Some("topics/__consumer_offsets".into());
        for metadata_bytes in [4_000, 0] {
            let mut commit = commit_of("t", Some(&old));
            commit.topics[0].partitions[0].metadata = Some("x".repeat(metadata_bytes));
            let refusal = (0..1_000)
                .map(|_| ask!(broker, OffsetCommit, commit.clone()).topics[0].partitions[0].error)
                .find(|error| *error != ErrorCode::None);
            assert_eq!(refusal, Some(ErrorCode::CoordinatorNotAvailable));
        }
        let mut join = join_of("g", 1);
        join.group_instance_id = old.instance.clone();
        join.protocols[0].name = "range".into();
        assert_eq!(
            ask!(broker, JoinGroup, join).error,
            ErrorCode::CoordinatorNotAvailable
        );
        assert_eq!(old.beat(&mut broker), ErrorCode::None);
    });
}
