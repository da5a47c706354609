//! Tests details of the group and offset APIs in which the response must match Kafka's.

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;

use super::broker::{ask, named};
use super::expiry::commit_of;
use super::joining::join_of;
use super::members::{Classic, coordinator, listed};

#[test]
fn each_member_that_leaves_an_unknown_group_gets_its_own_error() {
    let mut broker = coordinator(&[]);
    let member = LeavingMember {
        member_id: "m".into(),
        group_instance_id: None,
    };
    let request = LeaveGroupRequest {
        group_id: "g".into(),
        members: vec![member; 2],
        ..Default::default()
    };
    let told = ask!(broker, LeaveGroup, request);
    let errors = Vec::from_iter(told.members.iter().map(|it| it.error));
    assert_eq!(
        (told.error, errors),
        (ErrorCode::None, vec![ErrorCode::UnknownMemberId; 2])
    );
}

#[test]
fn the_metadata_of_an_offset_is_measured_in_java_characters() {
    let mut broker = coordinator(&[]);
    let taken = ErrorCode::None;
    let refused = ErrorCode::OffsetMetadataTooLarge;
    for (text, count, error) in [
        ("é", 4_096, taken),
        ("é", 4_097, refused),
        ("😀", 2_049, refused),
    ] {
        let mut request = commit_of("t", None);
        request.topics[0].partitions[0].metadata = Some(text.repeat(count));
        assert_eq!(
            ask!(broker, OffsetCommit, request).topics[0].partitions[0].error,
            error
        );
    }
}

#[test]
fn a_group_that_is_named_twice_is_answered_twice_but_not_without_end() {
    let mut broker = coordinator(&[]);
    ask!(broker, OffsetCommit, commit_of("t", None));
    let query = GroupOffsetQuery {
        group_id: "g".into(),
        topics: None,
        ..Default::default()
    };
    for (asked, answered) in [(2, 2), (1_000, 4)] {
        let request = OffsetFetchRequest {
            groups: vec![query.clone(); asked],
            ..Default::default()
        };
        let told = ask!(broker, OffsetFetch, request).groups;
        let offsets = Vec::from_iter(told.iter().map(|it| it.topics[0].partitions[0].offset));
        assert_eq!(offsets, vec![7; answered]);
    }
}

#[test]
fn offsets_of_an_unread_topic_can_be_deleted_during_a_rebalance() {
    let mut broker = coordinator(&[]);
    let mut member = Classic::default();
    broker.create("unread", 1, &[]);
    member.join(&mut broker);
    let mut other = join_of("g", 1);
    other.protocols[0].name = "range".into();
    broker.send(1, Request::JoinGroup(other));
    assert_eq!(listed(&mut broker), "classic PreparingRebalance");
    let mut request = OffsetDeleteRequest {
        group_id: "g".into(),
        ..Default::default()
    };
    request.topics.resize_with(2, Default::default);
    for (topic, name) in request.topics.iter_mut().zip(["unread", "t"]) {
        (topic.name, topic.partitions) = (name.into(), vec![PartitionIndex { index: 0 }]);
    }
    let told = ask!(broker, OffsetDelete, request).topics;
    let errors = Vec::from_iter(
        told.iter()
            .map(|it| (it.topic.clone(), it.partitions[0].error)),
    );
    assert_eq!(
        errors,
        [
            (named("unread"), ErrorCode::None),
            (named("t"), ErrorCode::GroupSubscribedToTopic)
        ]
    );
}

#[test]
fn a_group_can_be_deleted_after_its_last_offset() {
    let mut broker = coordinator(&[]);
    let topics = vec![TopicOffsetDelete {
        name: "t".into(),
        partitions: vec![PartitionIndex { index: 0 }],
    }];
    for _ in 0..2 {
        assert_eq!(
            ask!(broker, OffsetCommit, commit_of("t", None)).topics[0].partitions[0].error,
            ErrorCode::None
        );
        ask!(
            broker,
            OffsetDelete,
            OffsetDeleteRequest {
                group_id: "g".into(),
                topics: topics.clone()
            }
        );
        broker.restart();
    }
    for wanted in [ErrorCode::None, ErrorCode::GroupIdNotFound] {
        let request = DeleteGroupsRequest {
            groups: vec!["g".into()],
        };
        assert_eq!(ask!(broker, DeleteGroups, request).groups[0].error, wanted);
    }
}
