//! Tests the members and the sessions of share groups, their bounds, and what an operator does with such a group.

use seedlog_core::api::AcknowledgeType::Accept;
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::limits::Limits;
use seedlog_core::message;

use super::broker::{Broker, ask, fetch_of};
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

/// Starts a broker on which each shard has room for one share session of one partition.
fn room_for_one_session() -> Broker {
    let limits = Limits {
        session_partitions: 2,
        ..Limits::DEFAULT
    };
    let mut broker = Broker::with(&[], limits);
    broker.create("t", 1, &[]);
    prepare_group(&mut broker, &[]);
    broker
}

#[test]
fn the_refusal_of_a_session_takes_the_wait_of_its_fetch() {
    let broker = &mut room_for_one_session();
    assert_eq!(Worker::join(broker, 2).fetch(broker, 1), []);
    let refused = Worker::join(broker, 4).send_fetch(broker, 1, 500);
    broker.pass(250);
    assert!(!broker.is_answered(refused));
    assert_eq!(
        fetched(broker, refused).error,
        ErrorCode::ShareSessionLimitReached
    );
}

#[test]
fn the_sessions_of_consumers_take_no_room_from_workers() {
    let limits = Limits {
        session_partitions: 11,
        ..Limits::DEFAULT
    };
    let broker = &mut Broker::with(&[], limits);
    broker.create("t", 3, &[]);
    prepare_group(broker, &[]);
    let request = FetchRequest {
        session_epoch: 0,
        ..fetch_of("t", &[(0, 0), (1, 0), (2, 0)])
    };
    assert_ne!(ask!(broker, 2, Fetch, request).session_id, 0);
    assert_eq!(Worker::join(broker, 4).fetch(broker, 1), []);
}

#[test]
fn a_proxy_takes_no_partition_from_a_worker_and_blocks_no_operator() {
    let broker = &mut broker_with(2, &[], &[]);
    produce(broker, 3);
    let mut worker = Worker::join(broker, 1);
    let join = message!(ShareGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "w2".into(),
        topic_names: Some(vec!["t".into()]),
        is_proxy: true,
    });
    assert_eq!(ask!(broker, ShareGroupHeartbeat, join.clone()).error, OK);
    assert_eq!(worker.heartbeat(broker), OK);
    assert_eq!(
        (&worker.partitions[..], described(broker).members.len()),
        (&[0, 1][..], 1)
    );
    let mut proxy = Worker {
        name: "w2".into(),
        conn: 2,
        ..worker.clone()
    };
    worker.leave(broker);
    assert_eq!(proxy.fetch(broker, 10), [(0..3, 1)]);
    assert_eq!(described(broker).state, "Empty");
    assert_eq!(reset(broker, 1), OK);
    assert_eq!(ask!(broker, ShareGroupHeartbeat, join).error, OK);
    assert_eq!(delete_group(broker), OK);
}

#[test]
fn a_member_that_beats_once_a_second_outlives_a_shorter_session() {
    let group = [
        ("share.heartbeat.interval.ms", "500"),
        ("share.session.timeout.ms", "1000"),
    ];
    let broker = &mut broker_with(1, &[], &group);
    let mut worker = Worker::join(broker, 1);
    broker.pass(1_500);
    assert_eq!(worker.heartbeat(broker), OK);
    broker.pass(3_500);
    assert_eq!(worker.heartbeat(broker), ErrorCode::UnknownMemberId);
}

#[test]
fn kafkas_configs_of_share_groups_and_dead_letters_are_accepted() {
    let broker = &mut broker_with(1, &[], &[("share.assignment.interval.ms", "1000")]);
    broker.create(
        "dlq.g",
        1,
        &[("errors.deadletterqueue.group.enable", "true")],
    );
    set(
        broker,
        BROKERS,
        "errors.deadletterqueue.auto.create.topics.enable",
        "false",
    );
    let name = |broker: &mut Broker, topic| {
        alter(
            broker,
            (RESOURCE_GROUP, "g"),
            &[(OPERATION_SET, "errors.deadletterqueue.topic.name", topic)],
        )
    };
    assert_eq!(name(broker, "dlq.g"), OK);
    set(
        broker,
        BROKERS,
        "errors.deadletterqueue.topic.name.prefix",
        "dead-",
    );
    let errors = ["dlq.g", "dlq.h", "dead-g"].map(|it| name(broker, it));
    assert_eq!(errors, [OK, ErrorCode::InvalidConfig, OK]);
    set(
        broker,
        BROKERS,
        "errors.deadletterqueue.topic.name.prefix",
        "",
    );
    assert_eq!(name(broker, "__consumer_offsets"), ErrorCode::InvalidConfig);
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
    assert!(
        refused
            .error_message
            .as_ref()
            .is_some_and(|it| it.contains("max.queue.bytes"))
    );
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
        ("share.retry.backoff.ms", "-1"),
        ("share.assignment.interval.ms", "soon"),
        ("errors.deadletterqueue.topic.name", "payments"),
        ("errors.deadletterqueue.topic.name", "dlq.a b"),
    ] {
        let error = alter(
            broker,
            (RESOURCE_GROUP, "g"),
            &[(OPERATION_SET, name, value)],
        );
        assert_eq!(error, ErrorCode::InvalidConfig, "{name}={value}");
    }
}
