//! Tests the members and the sessions of share groups, their bounds, and what an operator does with such a group.

use seedlog_core::api::AcknowledgeType::Accept;
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::limits::Limits;
use seedlog_core::message;

use super::broker::{ask, Broker};
use super::configs::{alter, set};
use super::members::listed;
use super::worker::*;

const BROKERS: (i8, &str) = (RESOURCE_BROKER, "");

fn described(broker: &mut Broker) -> DescribedShareGroup {
    let request = message!(ShareGroupDescribeRequest {
        groups: vec!["g".into()]
    });
    ask!(broker, ShareGroupDescribe, request).groups.remove(0)
}

fn delete_group(broker: &mut Broker) -> ErrorCode {
    ask!(
        broker,
        DeleteGroups,
        DeleteGroupsRequest {
            groups: vec!["g".into()]
        }
    )
    .groups[0]
        .error
}

fn join_as_consumer(broker: &mut Broker) -> ErrorCode {
    let request = ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "consumer".into(),
        rebalance_timeout_ms: 300_000,
        topic_names: Some(vec!["t".into()]),
        owned: Some(Vec::new()),
        names_itself: true,
        ..Default::default()
    };
    ask!(broker, ConsumerGroupHeartbeat, request).error
}

#[test]
fn members_split_the_partitions_and_take_over_those_of_a_silent_one() {
    let broker = &mut broker_with(4, &[], &[]);
    let [one, other] = &mut [1, 2].map(|conn| Worker::join(broker, conn));
    assert_eq!(
        (one.heartbeat(broker), listed(broker)),
        (OK, "share Stable".into())
    );
    let mut all = [&one.partitions[..], &other.partitions].concat();
    all.sort();
    assert_eq!((one.partitions.len(), all), (2, vec![0, 1, 2, 3]));
    broker.restart();
    for _ in 0..10 {
        assert_eq!(one.heartbeat(broker), OK);
        broker.pass(5_000);
    }
    assert_eq!((one.heartbeat(broker), one.partitions.len()), (OK, 4));
    assert_eq!(other.heartbeat(broker), ErrorCode::UnknownMemberId);
    let group = described(broker);
    assert_eq!((group.members.len(), group.group_epoch), (1, one.epoch));
}

#[test]
fn an_id_is_a_share_group_or_a_consumer_group() {
    let broker = &mut broker_with(1, &[], &[]);
    let mut worker = Worker::join(broker, 1);
    assert_eq!(join_as_consumer(broker), ErrorCode::GroupIdNotFound);
    assert_eq!(delete_group(broker), ErrorCode::NonEmptyGroup);
    worker.leave(broker);
    assert_eq!(listed(broker), "share Empty");
    assert_eq!(join_as_consumer(broker), ErrorCode::GroupIdNotFound);
    assert_eq!(delete_group(broker), OK);
    assert_eq!(join_as_consumer(broker), OK);
    assert_eq!(Worker::new(1).heartbeat(broker), ErrorCode::GroupIdNotFound);
    assert_eq!(reset(broker, 0), ErrorCode::GroupIdNotFound);
    assert_eq!(described(broker).error, ErrorCode::GroupIdNotFound);
}

#[test]
fn a_late_acknowledgement_revives_no_deleted_queue() {
    let deletions: [fn(&mut Broker) -> ErrorCode; 2] = [delete_group, |broker| {
        let topics = vec![message!(ShareTopicToDelete { name: "t".into() })];
        let request = message!(DeleteShareGroupOffsetsRequest {
            group_id: "g".into(),
            topics
        });
        ask!(broker, DeleteShareGroupOffsets, request).topics[0].error
    }];
    for delete in deletions {
        let broker = &mut broker_with(1, &[], &[]);
        produce(broker, 10);
        let mut late = Worker::join(broker, 1);
        assert_eq!(late.fetch(broker, 4), [(0..4, 1)]);
        late.leave(broker);
        assert_eq!(delete(broker), OK);
        assert_eq!(
            late.acknowledge(broker, &[(0..4, Accept)]),
            ErrorCode::NotLeaderOrFollower
        );
        assert_eq!(late.fetch(broker, 4), []);
        broker.restart();
        assert_eq!(queues(broker).len(), 0);
        assert_eq!(Worker::join(broker, 2).fetch(broker, 100), [(0..10, 1)]);
    }
}

#[test]
fn a_recreated_topic_has_new_queues() {
    let broker = &mut broker_with(1, &[], &[]);
    produce(broker, 10);
    let mut worker = Worker::join(broker, 1);
    assert_eq!(worker.fetch(broker, 10), [(0..10, 1)]);
    let parked = worker.send_fetch(broker, 10, 60_000);
    broker.remove("t");
    broker.create("t", 1, &[]);
    assert_eq!(
        fetched(broker, parked).topics[0].partitions[0].error,
        ErrorCode::UnknownTopicId
    );
    assert_eq!(queues(broker).len(), 0);
    produce(broker, 3);
    worker.session_epoch = 0;
    assert_eq!(
        (worker.heartbeat(broker), worker.fetch(broker, 10)),
        (OK, vec![(0..3, 1)])
    );
}

#[test]
fn a_fetch_needs_a_session_on_its_connection() {
    let broker = &mut broker_with(1, &[], &[]);
    let mut worker = Worker::join(broker, 1);
    assert_eq!(worker.fetch(broker, 1), []);
    let request = worker.fetch_of(1, 0);
    assert_eq!(
        ask!(broker, 2, ShareFetch, request).error,
        ErrorCode::ShareSessionNotFound
    );
    // The session remembers the partitions.
    produce(broker, 1);
    worker.partitions.clear();
    assert_eq!(worker.fetch(broker, 1), [(0..1, 1)]);
    worker.session_epoch = -1;
    assert_eq!(worker.fetch(broker, 1), []);
    worker.session_epoch = 3;
    assert_eq!(
        ask!(broker, 1, ShareFetch, worker.fetch_of(1, 0)).error,
        ErrorCode::ShareSessionNotFound
    );
    assert_eq!(Worker::join(broker, 2).fetch(broker, 1), [(0..1, 2)]);
}

#[test]
fn members_and_sessions_are_bounded() {
    let broker = &mut Broker::with(
        &[],
        Limits {
            session_partitions: 4,
            ..Limits::DEFAULT
        },
    );
    broker.create("t", 1, &[]);
    prepare_group(broker, &[]);
    set(broker, BROKERS, "group.share.max.size", "2");
    let [one, _] = &mut [1, 2].map(|conn| Worker::join(broker, conn));
    assert_eq!(
        Worker::new(3).heartbeat(broker),
        ErrorCode::GroupMaxSizeReached
    );
    let mut open = |broker: &mut Broker, conn| {
        one.session_epoch = 0;
        ask!(broker, conn, ShareFetch, one.fetch_of(1, 0)).error
    };
    let errors = [2, 4, 6].map(|conn| open(broker, conn));
    assert_eq!(errors, [OK, OK, ErrorCode::ShareSessionLimitReached]);
    broker.hang_up(2);
    assert_eq!(open(broker, 6), OK);
}

#[test]
fn full_memory_admits_no_new_queue_and_lets_the_others_drain() {
    let group = [("share.partition.max.record.locks", "10000")];
    let broker = &mut broker_with(3, &[], &group);
    set(broker, BROKERS, "max.queue.bytes", "1048576");
    produce(broker, 6_000);
    let mut worker = Worker {
        partitions: vec![0],
        ..Worker::join(broker, 1)
    };
    assert_eq!(worker.fetch(broker, 5_000), [(0..5_000, 1)]);
    worker.partitions = vec![0, 1, 2];
    let call = worker.send_fetch(broker, 5_000, 0);
    let partitions = fetched(broker, call).topics.remove(0).partitions;
    assert!(partitions.iter().all(|it| it.acquired.is_empty()));
    let refused = partitions
        .iter()
        .find(|it| it.error != OK)
        .expect("one is on the full shard");
    assert!(refused
        .error_message
        .as_ref()
        .is_some_and(|it| it.contains("max.queue.bytes")));
    assert_eq!(worker.acknowledge(broker, &[(0..5_000, Accept)]), OK);
    assert_eq!(worker.fetch(broker, 5_000), [(5_000..6_000, 1)]);
}

#[test]
fn invalid_configs_are_refused() {
    let broker = &mut broker_with(1, &[], &[]);
    for (name, value) in [
        ("share.auto.offset.reset", "none"),
        ("share.auto.offset.reset", "by_duration:1h"),
        ("share.isolation.level", "committed"),
        ("share.delivery.count.limit", "0"),
        ("share.record.lock.duration.ms", "0"),
        ("share.heartbeat.interval.ms", "45000"),
        ("errors.deadletterqueue.topic.name", "payments"),
    ] {
        let error = alter(
            broker,
            (RESOURCE_GROUP, "g"),
            &[(OPERATION_SET, name, value)],
        );
        assert_eq!(error, ErrorCode::InvalidConfig, "{name}={value}");
    }
}
