//! Share groups and their dead letters under ACLs.

use seedlog_core::api::AclOperation::*;
use seedlog_core::api::AclResourceType::{Group, Topic};
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode::{self, TopicAuthorizationFailed};
use seedlog_core::ids::Uuid;
use seedlog_core::image::{DeadLetterConfigs, Image};
use seedlog_core::message;
use seedlog_core::principal::Principal;

use super::broker::Broker;
use super::requests::*;

const OK: ErrorCode = ErrorCode::None;
const TOPIC: &str = "errors.deadletterqueue.topic.name";
const COPIES: &str = "errors.deadletterqueue.copy.record.enable";

fn group_config(name: &str, value: &str) -> Request {
    let Request::IncrementalAlterConfigs(mut request) = configure(&[(name, value)]) else {
        unreachable!()
    };
    (
        request.resources[0].resource_type,
        request.resources[0].resource_name,
    ) = (RESOURCE_GROUP, "g".into());
    Request::IncrementalAlterConfigs(request)
}

fn image(broker: &Broker) -> &Image {
    broker.driver.shards[0].image().expect("it has started")
}

fn topic_id(broker: &Broker) -> Uuid {
    image(broker).named("t").expect("it exists").0
}

/// Builds the first fetch of member `m` from these partitions of a topic.
fn share_fetch(
    topic_id: Uuid,
    partitions: std::ops::Range<i32>,
    max_wait_ms: i32,
) -> ShareFetchRequest {
    let partitions = partitions
        .map(|index| message!(SharePartition { index }))
        .collect();
    message!(ShareFetchRequest {
        group_id: Some("g".into()),
        member_id: Some("m".into()),
        max_wait_ms,
        max_records: 10,
        topics: vec![message!(ShareTopic {
            topic_id,
            partitions
        })],
    })
}

fn first_partition(response: Response) -> SharePartitionFetched {
    let Response::ShareFetch(mut response) = response else {
        panic!("another response");
    };
    response.topics.remove(0).partitions.remove(0)
}

/// Starts a broker on which everybody may do everything with the group `g`, whose member `m` has joined.
fn with_member(mut broker: Broker) -> Broker {
    broker.admin(grant(&[allow("*", All, Group, "g")]));
    broker.admin(Request::FindCoordinator(FindCoordinatorRequest {
        keys: vec!["g".into()],
        ..Default::default()
    }));
    broker.admin(group_config("share.auto.offset.reset", "earliest"));
    broker.admin(Request::ShareGroupHeartbeat(message!(
        ShareGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: "m".into(),
            topic_names: Some(vec!["t".into()]),
        }
    )));
    broker
}

#[test]
fn records_that_are_withheld_from_a_parked_fetch_keep_their_attempt() {
    let mut broker = with_member(Broker::enforcing(|_| {}));
    broker.admin(group_config("share.delivery.count.limit", "1"));
    broker.admin(grant(&[allow("a", Read, Topic, "t")]));
    let (conn, id) = (broker.as_user("a"), topic_id(&broker));
    let parked = broker.driver.queue(
        conn,
        Request::ShareFetch(share_fetch(id, 0..1, 30_000)),
        100,
    );
    broker.driver.run();
    broker.admin(revoke("a"));
    broker.admin(produce("t", -1, 1));
    let withheld = first_partition(broker.driver.wait(parked));
    assert_eq!(
        (withheld.error, withheld.acquired.len()),
        (TopicAuthorizationFailed, 0)
    );
    let next = first_partition(broker.admin(Request::ShareFetch(share_fetch(id, 0..1, 100))));
    assert_eq!(
        Vec::from_iter(
            next.acquired
                .iter()
                .map(|it| (it.first_offset, it.delivery_count))
        ),
        [(0, 1)]
    );
}

#[test]
fn denied_partitions_take_no_room_from_the_sessions_of_workers() {
    let mut broker = with_member(Broker::enforcing(|it| it.limits.session_partitions = 20));
    let id = topic_id(&broker);
    for _ in 0..4 {
        let conn = broker.as_user("nobody");
        broker.call(conn, Request::ShareFetch(share_fetch(id, 0..9, 0)));
        let conn = broker.as_user("nobody");
        broker.call(
            conn,
            Request::Fetch(FetchRequest {
                session_epoch: 0,
                ..fetch("t", 0, 0)
            }),
        );
        broker.as_user("nobody");
    }
    // Connections alternate between the shards.
    for _ in 0..2 {
        broker.admin(Request::ShareFetch(share_fetch(id, 0..1, 0)));
    }
}

#[test]
fn a_dead_letter_topic_needs_the_rights_to_write_and_to_create_it() {
    let mut broker = with_member(Broker::enforcing(|_| {}));
    broker.admin(create("dlq.old"));
    let conn = broker.as_user("a");
    let errors = |broker: &mut Broker| {
        ["dlq.old", "dlq.new"].map(|it| broker.error(conn, group_config(TOPIC, it)))
    };
    assert_eq!(errors(&mut broker), [TopicAuthorizationFailed; 2]);
    broker.admin(grant(&[allow("a", Write, Topic, "*")]));
    assert_eq!(errors(&mut broker), [OK, TopicAuthorizationFailed]);
    broker.admin(grant(&[allow("a", Create, Topic, "dlq.new")]));
    assert_eq!(errors(&mut broker), [OK, OK]);
    let refusal = |broker: &Broker| {
        let configs = DeadLetterConfigs::of(image(broker));
        configs.get("g").expect("a config").refusal.clone()
    };
    assert_eq!(refusal(&broker), None);

    // Nobody else turns the copies on, and the topic is created only while its right lasts.
    let other = broker.as_user("b");
    assert_eq!(
        broker.error(other, group_config(COPIES, "true")),
        TopicAuthorizationFailed
    );
    assert_eq!(
        broker.error(
            other,
            group_config("errors.deadletterqueue.set.by", "* User:root")
        ),
        OK
    );
    broker.admin(revoke("a"));
    assert!(
        refusal(&broker)
            .is_some_and(|it| it.contains("User:a, who has set the config, may not create it"))
    );
}

#[test]
fn a_letter_has_a_copy_only_if_whoever_has_set_the_config_may_read_the_record() {
    for may_read in [true, false] {
        let mut broker = with_member(Broker::enforcing(|_| {}));
        broker.admin(create("dlq.a"));
        broker.admin(grant(&[
            allow("a", Write, Topic, "dlq.a"),
            allow("a", Read, Topic, if may_read { "t" } else { "u" }),
        ]));
        let conn = broker.as_user("a");
        assert_eq!(broker.error(conn, group_config(TOPIC, "dlq.a")), OK);
        assert_eq!(broker.error(conn, group_config(COPIES, "true")), OK);
        broker.admin(group_config("share.delivery.count.limit", "1"));
        broker.admin(produce("t", -1, 1));
        let (worker, mut request) = (
            broker.connect(1, Principal::BROKER),
            share_fetch(topic_id(&broker), 0..1, 100),
        );
        broker.call(worker, Request::ShareFetch(request.clone()));
        broker.driver.hang_up(worker);
        request.takes_dead_letters = true;
        let letter = first_partition(broker.admin(Request::ShareFetch(request)));
        assert_eq!(
            (letter.acquired.len(), !letter.records.is_empty()),
            (1, may_read)
        );
    }
}
