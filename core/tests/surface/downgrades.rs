//! Tests the state that a consumer group keeps when it converts to a classic group.

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::group::embedded::{self, PartitionsByName, Subscription};

use super::broker::ask;
use super::members::{Classic, Consumer, coordinator, listed};

/// Builds the JoinGroup of a cooperative member of `g` that subscribes to `t` and owns these partitions.
fn join_owning(member_id: &str, partitions: &[i32]) -> JoinGroupRequest {
    let subscription = Subscription {
        topics: vec!["t".into()],
        owned: vec![PartitionsByName {
            topic: "t".into(),
            partitions: partitions.into(),
        }],
        ..Default::default()
    };
    JoinGroupRequest {
        group_id: "g".into(),
        session_timeout_ms: 30_000,
        rebalance_timeout_ms: 60_000,
        member_id: member_id.into(),
        protocol_type: embedded::CONSUMER.into(),
        protocols: vec![Protocol {
            name: "range".into(),
            metadata: embedded::write(&subscription, 3),
        }],
        ..Default::default()
    }
}

#[test]
fn generations_go_on_when_the_only_member_is_back_with_the_classic_protocol() {
    let mut broker = coordinator(&[]);
    let mut request = ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "new".into(),
        instance_id: Some("only".into()),
        rebalance_timeout_ms: 300_000,
        topic_names: Some(vec!["t".into()]),
        owned: Some(Vec::new()),
        names_itself: true,
        ..Default::default()
    };
    let epoch = ask!(broker, ConsumerGroupHeartbeat, request.clone()).member_epoch;
    request.member_epoch = LEAVES_FOR_NOW;
    let left = ask!(broker, ConsumerGroupHeartbeat, request);
    assert_eq!(left.error, ErrorCode::None);
    let join = |member_id: &str| JoinGroupRequest {
        group_instance_id: Some("only".into()),
        ..join_owning(member_id, &[])
    };
    let back = ask!(broker, JoinGroup, join(""));
    assert_eq!((back.error, back.generation_id), (ErrorCode::None, epoch));
    let again = ask!(broker, JoinGroup, join(&back.member_id));
    assert_eq!(again.error, ErrorCode::None);
    assert_eq!(again.generation_id, epoch + 1);
}

#[test]
fn what_a_member_has_not_given_up_is_its_own_through_a_downgrade_and_an_upgrade() {
    let mut broker = coordinator(&[]);
    let mut old = Classic::default();
    let mut first = Consumer::new("first", None);
    let all = old.join(&mut broker);
    assert_eq!(first.settle(&mut broker), []);
    // The old member must revoke two partitions, and would learn that from its SyncGroup.
    let joined = ask!(broker, JoinGroup, join_owning(&old.id, &all));
    assert_eq!(joined.error, ErrorCode::None);
    first.leave(&mut broker);
    assert_eq!(listed(&mut broker), "classic PreparingRebalance");
    let mut second = Consumer::new("second", None);
    assert_eq!(second.settle(&mut broker), []);
    assert_eq!(old.join(&mut broker).len(), 2);
    assert_eq!(second.settle(&mut broker).len(), 2);
}

#[test]
fn an_upgrade_waits_for_a_cooperative_member_to_revoke() {
    let mut broker = coordinator(&[]);
    let mut old = Classic::default();
    let all = old.join(&mut broker);
    let joined = ask!(broker, JoinGroup, join_owning(&old.id, &all));
    // This generation assigns the member nothing.
    let sync = SyncGroupRequest {
        group_id: "g".into(),
        member_id: old.id.clone(),
        generation_id: joined.generation_id,
        ..Default::default()
    };
    assert_eq!(ask!(broker, SyncGroup, sync).error, ErrorCode::None);
    let mut new = Consumer::new("new", None);
    assert_eq!(new.settle(&mut broker), []);
    assert_eq!(old.join(&mut broker).len(), 2);
    assert_eq!(new.settle(&mut broker).len(), 2);
}

#[test]
fn an_evicted_cooperative_member_learns_that_it_has_lost_its_partitions() {
    let mut broker = coordinator(&[]);
    assert_eq!(Consumer::new("new", None).settle(&mut broker).len(), 4);
    let all = [0, 1, 2, 3];
    let join = |member_id: &str, owned: &[i32]| JoinGroupRequest {
        takes_member_id: true,
        ..join_owning(member_id, owned)
    };
    let evicted = ask!(broker, JoinGroup, join("evicted", &all));
    assert_eq!(evicted.error, ErrorCode::UnknownMemberId);
    // A client that still lists its lost partitions must not be refused for ever.
    assert_eq!(
        ask!(broker, JoinGroup, join("", &all)).error,
        ErrorCode::None
    );
    let named = ask!(broker, JoinGroup, join("", &[]));
    assert_eq!(named.error, ErrorCode::MemberIdRequired);
    let joined = ask!(broker, JoinGroup, join(&named.member_id, &[]));
    assert_eq!(joined.error, ErrorCode::None);
}
