//! Tests the offsets that transactions commit for groups (KIP-447).

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::limits::Limits;
use seedlog_core::planted::Bug;

use super::broker::{Broker, ask, named};
use super::expiry::commit_of;
use super::members::{Classic, Consumer, listed};
use super::transactional::*;
use crate::driver::assert_finds;

const OK: ErrorCode = ErrorCode::None;

/// Fetches the committed offset of the group `g` for partition 0 of `t`.
fn offset(broker: &mut Broker, require_stable: bool) -> Result<i64, ErrorCode> {
    let query = GroupOffsetQuery {
        group_id: "g".into(),
        topics: Some(vec![TopicIndexes::new(named("t"), vec![0])]),
        ..Default::default()
    };
    let request = OffsetFetchRequest {
        groups: vec![query],
        require_stable,
        ..Default::default()
    };
    match &ask!(broker, OffsetFetch, request).groups[0].topics[0].partitions[0] {
        it if it.error == OK => Ok(it.offset),
        it => Err(it.error),
    }
}

#[test]
fn an_offset_is_pending_until_its_transaction_ends_also_across_restarts() {
    let broker = &mut broker();
    let mut before = -1;
    for (is_v2, commits, next) in [
        (false, true, 5),
        (true, false, 7),
        (true, true, 9),
        (false, false, 11),
    ] {
        let mut producer = Producer::start(broker, "x", is_v2);
        assert_eq!(
            [
                producer.send_offset(broker, next - 1),
                producer.send_offset(broker, next)
            ],
            [OK; 2]
        );
        for _ in 0..2 {
            assert_eq!(offset(broker, true), Err(ErrorCode::UnstableOffsetCommit));
            assert_eq!(offset(broker, false), Ok(before));
            broker.restart();
        }
        assert_eq!(producer.end(broker, commits), OK);
        before = if commits { next } else { before };
        assert_eq!(offset(broker, true), Ok(before));
    }
}

#[test]
fn a_later_plain_commit_beats_a_pending_offset() {
    assert_finds(Bug::PendingOffsetWinsByMarker, || {
        let broker = &mut broker();
        let mut producer = Producer::start(broker, "x", false);
        assert_eq!(producer.send_offset(broker, 5), OK);
        ask!(broker, OffsetCommit, commit_of("t", None));
        assert_eq!(producer.end(broker, true), OK);
        assert_eq!(offset(broker, true), Ok(7));
    });
}

#[test]
fn of_two_transactions_the_later_record_wins_whichever_commits_first() {
    for order in [[0, 1], [1, 0]] {
        let broker = &mut broker();
        let mut producers = ["x", "y"].map(|id| Producer::start(broker, id, false));
        assert_eq!(
            [
                producers[0].send_offset(broker, 1),
                producers[1].send_offset(broker, 2)
            ],
            [OK; 2]
        );
        assert_eq!(order.map(|nth| producers[nth].end(broker, true)), [OK; 2]);
        assert_eq!(offset(broker, true), Ok(2));
    }
}

#[test]
fn a_commit_needs_its_group_added_and_a_current_epoch() {
    let broker = &mut broker();
    let mut old = Producer::start(broker, "x", false);
    assert_eq!(
        (old.send_offset(broker, 1), old.end(broker, true)),
        (OK, OK)
    );
    let commit = |broker: &mut Broker| {
        ask!(broker, TxnOffsetCommit, old.offsets_of(2)).topics[0].partitions[0].error
    };
    assert_eq!(commit(broker), ErrorCode::InvalidTxnState);
    Producer::start(broker, "x", false);
    assert_eq!(commit(broker), ErrorCode::InvalidProducerEpoch);
    assert_eq!(offset(broker, true), Ok(1));
}

#[test]
fn a_stale_member_of_either_protocol_cannot_commit() {
    for is_classic in [true, false] {
        let broker = &mut broker();
        let producer = Producer::start(broker, "x", false);
        assert_eq!(producer.send_offset(broker, 1), OK);
        let (id, epoch) = if is_classic {
            let mut member = Classic::default();
            member.join(broker);
            (member.id, member.generation)
        } else {
            let mut member = Consumer::new("m", None);
            assert_eq!(member.beat(broker), OK);
            ("m".into(), member.epoch())
        };
        for (member_id, epoch, error) in [
            (&id[..], epoch, OK),
            (&id, epoch + 1, ErrorCode::IllegalGeneration),
            ("other", epoch, ErrorCode::UnknownMemberId),
            ("", -1, OK),
        ] {
            let request = TxnOffsetCommitRequest {
                member_id: member_id.into(),
                epoch,
                ..producer.offsets_of(2)
            };
            assert_eq!(
                ask!(broker, TxnOffsetCommit, request).topics[0].partitions[0].error,
                error
            );
        }
    }
}

#[test]
fn a_pending_offset_does_not_expire_and_an_abort_leaves_no_group() {
    let settings = [
        ("offsets.retention.minutes", "1"),
        ("offsets.retention.check.interval.ms", "1000"),
    ];
    let broker = &mut broker_within(&settings, Limits::DEFAULT);
    let mut producer = Producer::start(broker, "x", false);
    assert_eq!(
        (producer.send_offset(broker, 1), producer.end(broker, false)),
        (OK, OK)
    );
    assert_eq!(listed(broker), "");
    ask!(broker, OffsetCommit, commit_of("t", None));
    broker.pass(57_000);
    assert_eq!(producer.send_offset(broker, 9), OK);
    broker.pass(6_000);
    assert_eq!(producer.end(broker, true), OK);
    assert_eq!(offset(broker, true), Ok(9));
}

#[test]
fn a_deleted_group_stays_deleted_when_the_transaction_commits() {
    let broker = &mut broker();
    let mut producer = Producer::start(broker, "x", false);
    assert_eq!(producer.send_offset(broker, 1), OK);
    let groups = vec!["g".into()];
    assert_eq!(
        ask!(broker, DeleteGroups, DeleteGroupsRequest { groups }).groups[0].error,
        OK
    );
    assert_eq!(producer.end(broker, true), OK);
    assert_eq!(
        (offset(broker, true), listed(broker)),
        (Ok(-1), String::new())
    );
}

#[test]
fn an_offset_is_refused_at_once_while_no_transaction_coordinator_exists() {
    let broker = &mut broker();
    let request = Producer::start(broker, "x", true).offsets_of(1);
    let unused = &mut Broker::start();
    unused.create("t", 1, &[]);
    let lookup = FindCoordinatorRequest {
        keys: vec!["g".into()],
        ..Default::default()
    };
    ask!(unused, FindCoordinator, lookup);
    assert_eq!(offset(unused, false), Ok(-1));
    let call = unused.send(1, Request::TxnOffsetCommit(request));
    assert!(unused.is_answered(call));
    let Response::TxnOffsetCommit(told) = unused.wait(call) else {
        panic!("another response");
    };
    assert_eq!(
        told.topics[0].partitions[0].error,
        ErrorCode::CoordinatorNotAvailable
    );
}

#[test]
fn an_offset_needs_a_group_id() {
    let broker = &mut broker();
    let producer = Producer::start(broker, "x", false);
    assert_eq!(producer.send_offset(broker, 1), OK);
    let request = TxnOffsetCommitRequest {
        group_id: String::new(),
        ..producer.offsets_of(2)
    };
    assert_eq!(
        ask!(broker, TxnOffsetCommit, request).topics[0].partitions[0].error,
        ErrorCode::InvalidGroupId
    );
}
