//! What a client may do and see under ACLs.

use seedlog_core::api::AclOperation::*;
use seedlog_core::api::AclResourceType::{Cluster, Group, Topic};
use seedlog_core::api::table::CORE_APIS;
use seedlog_core::api::*;
use seedlog_core::contract::{AuditEvent, CloseReason};
use seedlog_core::error_code::ErrorCode::{
    self, ClusterAuthorizationFailed, GroupAuthorizationFailed, TopicAuthorizationFailed,
};
use seedlog_core::planted::Bug;

use super::broker::{Broker, finds};
use super::requests::*;
use super::transactions::about_transaction;

/// A request of each API that names one topic, with the right that it needs on that topic. The deletion comes last.
fn about_topic(name: &str) -> Vec<(AclOperation, Request)> {
    [
        about_partitions(name),
        about_offsets(name),
        about_configs(name),
        about_itself(name),
    ]
    .concat()
}

fn one<T: PerTopic<Partition: Default>>(name: &str) -> Vec<T> {
    vec![T::new(named(name), vec![Default::default()])]
}

fn about_partitions(name: &str) -> Vec<(AclOperation, Request)> {
    vec![
        (Write, produce(name, 1, 1)),
        (Read, Request::Fetch(fetch(name, 0, 0))),
        (
            Read,
            Request::DescribeProducers(DescribeProducersRequest { topics: one(name) }),
        ),
        (
            Describe,
            Request::ListOffsets(ListOffsetsRequest {
                topics: one(name),
                ..Default::default()
            }),
        ),
        (
            Describe,
            Request::OffsetForLeaderEpoch(OffsetForLeaderEpochRequest { topics: one(name) }),
        ),
        (
            Delete,
            Request::DeleteRecords(DeleteRecordsRequest {
                topics: one(name),
                timeout_ms: 0,
            }),
        ),
    ]
}

fn about_offsets(name: &str) -> Vec<(AclOperation, Request)> {
    let commits = vec![TopicCommit {
        topic: named(name),
        partitions: vec![Default::default()],
    }];
    let offsets = vec![GroupOffsetQuery {
        group_id: "g".into(),
        topics: Some(one(name)),
        ..Default::default()
    }];
    let deleted = vec![TopicOffsetDelete {
        name: name.into(),
        partitions: vec![Default::default()],
    }];
    vec![
        (
            Read,
            Request::OffsetCommit(OffsetCommitRequest {
                group_id: "g".into(),
                topics: commits,
                ..Default::default()
            }),
        ),
        (
            Read,
            Request::OffsetDelete(OffsetDeleteRequest {
                group_id: "g".into(),
                topics: deleted,
            }),
        ),
        (
            Describe,
            Request::OffsetFetch(OffsetFetchRequest {
                groups: offsets,
                ..Default::default()
            }),
        ),
    ]
}

fn about_configs(name: &str) -> Vec<(AclOperation, Request)> {
    let resource_type = RESOURCE_TOPIC;
    let text = || name.to_string();
    let described = vec![ConfigQuery {
        resource_type,
        resource_name: text(),
        keys: None,
    }];
    let replaced = vec![ConfigReplacement {
        resource_type,
        resource_name: text(),
        configs: Vec::new(),
    }];
    let changed = vec![ConfigChanges {
        resource_type,
        resource_name: text(),
        configs: Vec::new(),
    }];
    vec![
        (
            DescribeConfigs,
            Request::DescribeConfigs(DescribeConfigsRequest {
                resources: described,
                ..Default::default()
            }),
        ),
        (
            AlterConfigs,
            Request::AlterConfigs(AlterConfigsRequest {
                resources: replaced,
                validate_only: false,
            }),
        ),
        (
            AlterConfigs,
            Request::IncrementalAlterConfigs(IncrementalAlterConfigsRequest {
                resources: changed,
                validate_only: false,
            }),
        ),
    ]
}

fn about_itself(name: &str) -> Vec<(AclOperation, Request)> {
    let growth = vec![TopicGrowth {
        name: name.into(),
        total: 2,
        assignments: None,
    }];
    vec![
        (Describe, metadata(Some(&[name]))),
        (Describe, describe_partitions(&[name], 9, None)),
        (Create, create(name)),
        (
            Alter,
            Request::CreatePartitions(CreatePartitionsRequest {
                topics: growth,
                ..Default::default()
            }),
        ),
        (
            Delete,
            Request::DeleteTopics(DeleteTopicsRequest {
                topics: vec![named(name).into()],
                ..Default::default()
            }),
        ),
    ]
}

fn describe_partitions(names: &[&str], limit: i32, cursor: Option<Cursor>) -> Request {
    let topics = names
        .iter()
        .map(|it| Named {
            name: it.to_string(),
        })
        .collect();
    Request::DescribeTopicPartitions(DescribeTopicPartitionsRequest {
        topics,
        limit,
        cursor,
    })
}

/// Lets everybody use the group `g`, which has offsets in `t` and `kept`.
fn with_group(mut broker: Broker) -> Broker {
    broker.admin(grant(&[allow("*", All, Group, "g")]));
    broker.admin(Request::FindCoordinator(FindCoordinatorRequest {
        keys: vec!["g".into()],
        ..Default::default()
    }));
    broker.admin(create("kept"));
    for topic in ["t", "kept"] {
        broker.admin(about_offsets(topic).remove(0).1);
    }
    broker
}

#[test]
fn each_request_about_a_topic_needs_exactly_its_right() {
    let mut broker = with_group(Broker::enforcing(|_| {}));
    let held = [
        Read,
        Write,
        Create,
        Alter,
        Describe,
        DescribeConfigs,
        AlterConfigs,
        Delete,
    ];
    broker.admin(grant(&held.map(|it| allow(it.name(), it, Topic, "t"))));
    for (needed, request) in about_topic("t") {
        for right in held {
            let implied = match right {
                Read | Write | Delete | Alter => Describe,
                AlterConfigs => DescribeConfigs,
                other => other,
            };
            let conn = broker.as_user(right.name());
            let is_denied = broker.error(conn, request.clone()) == TopicAuthorizationFailed;
            assert_eq!(
                is_denied,
                ![right, implied].contains(&needed),
                "{right:?}: {request:?}"
            );
        }
    }
}

#[test]
fn a_hidden_topic_and_an_absent_one_answer_alike() {
    finds(Bug::ExistenceCheckedFirst, |broker| {
        let mut broker = with_group(broker);
        broker.admin(create("xyzzy"));
        let conn = broker.as_user("a");
        let [hidden, absent] = ["xyzzy", "plugh"].map(|name| {
            let responses = about_topic(name)
                .into_iter()
                .map(|it| broker.call(conn, it.1));
            format!("{:?}", Vec::from_iter(responses)).replace(name, "")
        });
        hidden == absent
    });
}

#[test]
fn a_client_without_rights_is_refused_by_every_api_or_learns_nothing() {
    let mut broker = with_group(Broker::enforcing(|_| {}));
    let conn = broker.as_user("a");
    let tested = about_topic("t").into_iter().map(|it| it.1);
    let tested = tested.chain(about_transaction().into_iter().map(|it| it.1));
    let tested = Vec::from_iter(tested.map(|it| it.api().key));
    let group = || vec!["h".to_string()];
    for api in CORE_APIS.iter().filter(|it| !tested.contains(&it.key)) {
        let mut request = Request::empty(api.key).expect("an API");
        let mut wanted = GroupAuthorizationFailed;
        match &mut request {
            Request::SaslHandshake(_)
            | Request::SaslAuthenticate(_)
            | Request::DescribeCluster(_)
            | Request::ListTransactions(_)
            | Request::ListGroups(_) => continue,
            Request::JoinGroup(_)
            | Request::SyncGroup(_)
            | Request::Heartbeat(_)
            | Request::LeaveGroup(_)
            | Request::ConsumerGroupHeartbeat(_)
            | Request::ShareGroupHeartbeat(_)
            | Request::AlterShareGroupOffsets(_)
            | Request::DeleteShareGroupOffsets(_) => {}
            Request::ShareFetch(it) => (it.group_id, it.member_id) = (group().pop(), group().pop()),
            Request::ShareAcknowledge(it) => {
                (it.group_id, it.member_id) = (group().pop(), group().pop());
                it.session_epoch = 1;
            }
            Request::ShareGroupDescribe(it) => it.groups = group(),
            Request::DescribeShareGroupOffsets(it) => it.groups.push(Default::default()),
            Request::FindCoordinator(it) => it.keys = group(),
            Request::DescribeGroups(it) => it.groups = group(),
            Request::ConsumerGroupDescribe(it) => it.groups = group(),
            Request::DeleteGroups(it) => it.groups = group(),
            other => {
                wanted = ClusterAuthorizationFailed;
                match other {
                    Request::CreateAcls(it) => it.creations.push(Default::default()),
                    Request::DeleteAcls(it) => it.filters.push(Default::default()),
                    Request::AlterClientQuotas(it) => it.entries.push(Default::default()),
                    Request::AlterUserScramCredentials(it) => it.deletions.push(Default::default()),
                    Request::AlterReplicaLogDirs(it) => {
                        let topics = vec![TopicLogDirTarget {
                            name: "t".into(),
                            partitions: vec![0],
                        }];
                        it.dirs.push(LogDirTarget {
                            path: String::new(),
                            topics,
                        })
                    }
                    _ => {}
                }
            }
        }
        assert_eq!(broker.error(conn, request), wanted, "{}", api.name);
    }
    let list = Request::ListGroups(Default::default());
    assert!(format!("{:?}", broker.call(conn, list.clone())).contains("\"g\""));
    broker.admin(revoke("*"));
    assert!(!format!("{:?}", broker.call(conn, list)).contains("\"g\""));
}

#[test]
fn a_refused_share_fetch_keeps_no_session() {
    let mut broker = with_group(Broker::enforcing(|_| {}));
    let conn = broker.as_user("a");
    let errors = [0, 1].map(|session_epoch| {
        let request = seedlog_core::message!(ShareFetchRequest {
            group_id: Some("h".into()),
            member_id: Some("m".into()),
            session_epoch
        });
        broker.error(conn, Request::ShareFetch(request))
    });
    assert_eq!(
        errors,
        [
            GroupAuthorizationFailed,
            seedlog_core::error_code::ErrorCode::ShareSessionNotFound
        ]
    );
}

#[test]
fn lists_cursors_and_errors_name_no_hidden_topic() {
    let mut broker = with_group(Broker::enforcing(|_| {}));
    for name in ["a-1", "b.xyzzy", "c-1"] {
        broker.admin(create(name));
    }
    broker.admin(grant(&[
        allow("a", Read, Topic, "a-"),
        allow("a", Read, Topic, "c-"),
        allow("a", Create, Topic, "*"),
    ]));
    let conn = broker.as_user("a");
    let groups = vec![GroupOffsetQuery {
        group_id: "g".into(),
        topics: None,
        ..Default::default()
    }];
    let offsets = Request::OffsetFetch(OffsetFetchRequest {
        groups,
        ..Default::default()
    });
    let cursor = Some(Cursor {
        topic_name: "b".into(),
        partition_index: 0,
    });
    for (request, shown) in [
        (metadata(None), "c-1"),
        (describe_partitions(&[], 1, None), "topic_name: \"c-1\""),
        (describe_partitions(&[], 1, cursor), "name: Some(\"c-1\")"),
        (create("b_xyzzy"), "collides"),
        (offsets, "topics: []"),
    ] {
        let text = format!("{:?}", broker.call(conn, request));
        assert!(
            text.contains(shown) && !text.contains("b.xyzzy") && !text.contains("\"t\""),
            "{text}"
        );
    }
    let Response::CreateTopics(created) = broker.call(conn, create("d")) else {
        panic!()
    };
    assert_eq!(
        (created.topics[0].config_error, created.topics[0].partitions),
        (TopicAuthorizationFailed, -1)
    );
    let Response::DescribeTopicPartitions(page) =
        broker.call(conn, describe_partitions(&["a-1"], 1, None))
    else {
        panic!()
    };
    assert_eq!(
        page.topics[0].operations,
        1 << Read.code() | 1 << Create.code() | 1 << Describe.code()
    );
}

#[test]
fn a_revocation_reaches_a_fetch_session() {
    finds(Bug::FetchCheckedWithoutSession, |mut broker| {
        broker.admin(grant(&[allow("a", Read, Topic, "t")]));
        let conn = broker.as_user("a");
        let first = FetchRequest {
            session_epoch: 0,
            ..fetch("t", 0, 0)
        };
        let Response::Fetch(FetchResponse { session_id, .. }) =
            broker.call(conn, Request::Fetch(first))
        else {
            panic!()
        };
        broker.admin(revoke("a"));
        let next = FetchRequest {
            session_id,
            session_epoch: 1,
            topics: Vec::new(),
            ..fetch("t", 0, 0)
        };
        broker.error(conn, Request::Fetch(next)) == TopicAuthorizationFailed
    });
}

#[test]
fn a_revocation_reaches_a_parked_fetch() {
    finds(Bug::ParkedFetchUnfiltered, |mut broker| {
        broker.admin(grant(&[allow("a", Read, Topic, "t")]));
        let conn = broker.as_user("a");
        let parked = broker
            .driver
            .queue(conn, Request::Fetch(fetch("t", 0, 9_000)), 1);
        broker.admin(revoke("a"));
        broker.admin(produce("t", 1, 1));
        let Response::Fetch(response) = broker.driver.wait(parked) else {
            panic!()
        };
        let partition = &response.topics[0].partitions[0];
        (partition.error, partition.bytes()) == (TopicAuthorizationFailed, 0)
    });
}

#[test]
fn the_controller_checks_by_its_own_acls() {
    finds(Bug::ControllerTrustsGateway, |mut broker| {
        broker.admin(grant(&[allow("a", Create, Cluster, CLUSTER_RESOURCE)]));
        let conn = broker.as_user("a");
        let admin = broker.as_user("root");
        broker
            .driver
            .stall_link(2, broker.driver.shard_of(conn) as u16);
        broker.driver.queue(admin, revoke("a"), 1);
        broker.driver.run();
        let id = broker.driver.queue(conn, create("u"), 1);
        broker.driver.run();
        broker.driver.resume_link();
        error_of(&broker.driver.wait(id)) == TopicAuthorizationFailed
    });
}

#[test]
fn a_short_prefix_counts_beside_a_longer_one() {
    finds(Bug::LongerPrefixHidesShorter, |mut broker| {
        broker.admin(grant(&[
            deny(allow("a", Create, Topic, "a-")),
            allow("a", Create, Topic, "a-b-"),
        ]));
        let conn = broker.as_user("a");
        broker.error(conn, create("a-b-c")) == TopicAuthorizationFailed
    });
}

#[test]
fn a_denial_outlives_snapshots_and_a_restart() {
    finds(Bug::SnapshotOmitsDenials, |mut broker| {
        broker.admin(grant(&[
            allow("a", All, Topic, "*"),
            deny(allow("a", Write, Topic, "t")),
        ]));
        let many = Vec::from_iter((0..50).map(|it| allow("b", Read, Topic, &format!("{it:0200}"))));
        let start = |it: &Broker| {
            it.driver.shards[2]
                .metadata_replica()
                .map(|it| it.log().start())
        };
        while start(&broker) == Some(0) {
            broker.admin(grant(&many));
            broker.admin(revoke("b"));
        }
        broker.restart();
        let conn = broker.as_user("a");
        assert_eq!(broker.error(conn, metadata(Some(&["t"]))), ErrorCode::None);
        broker.error(conn, produce("t", 1, 1)) == TopicAuthorizationFailed
    });
}

fn subscribe_by_expression(
    broker: &mut Broker,
    conn: u64,
    member_epoch: i32,
) -> ConsumerGroupHeartbeatResponse {
    let request = ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "m".into(),
        member_epoch,
        rebalance_timeout_ms: 9_000,
        topic_regex: Some("t.*".into()),
        owned: Some(Vec::new()),
        ..Default::default()
    };
    match broker.call(conn, Request::ConsumerGroupHeartbeat(request)) {
        Response::ConsumerGroupHeartbeat(it) => it,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_regular_expression_matches_only_visible_topics_also_after_a_load() {
    finds(Bug::RegexIgnoresRights, |broker| {
        let mut broker = with_group(broker);
        broker.admin(create("t2"));
        broker.admin(grant(&[allow("a", Read, Topic, "t")]));
        let mut member_epoch = 0;
        let mut assigned = |broker: &mut Broker| {
            let conn = broker.as_user("a");
            let mut topics = 0;
            for _ in 0..3 {
                let it = subscribe_by_expression(broker, conn, member_epoch);
                (member_epoch, topics) = (
                    it.member_epoch,
                    it.assignment.expect("all is told").topics.len(),
                );
                broker.driver.stop_for(10);
            }
            topics
        };
        let first = assigned(&mut broker);
        broker.restart();
        let loaded = assigned(&mut broker);
        broker.admin(grant(&[allow("a", Read, Topic, "t2")]));
        [first, loaded, assigned(&mut broker)] == [1, 1, 2]
    });
}

#[test]
fn a_denied_produce_without_a_response_closes_its_connection() {
    let mut broker = Broker::enforcing(|_| {});
    let conn = broker.as_user("a");
    broker.driver.queue(conn, produce("t", 0, 1), 1);
    broker.driver.run();
    assert_eq!(broker.closed(conn), Some(CloseReason::UnansweredFailure));
}

#[test]
fn the_mode_log_allows_and_audits_what_enforce_denies() {
    let mut broker = Broker::enforcing(|_| {});
    let rule = AclBinding {
        host: "10.0.0.0/8".into(),
        ..deny(allow("*", Write, Topic, "t"))
    };
    broker.admin(grant(&[rule.clone(), allow("a", All, Topic, "t")]));
    for (mode, error) in [
        ("enforce", TopicAuthorizationFailed),
        ("log", ErrorCode::None),
    ] {
        broker.admin(configure(&[("authorizer.mode", mode)]));
        let conn = broker.as_user("a");
        broker.audit();
        assert_eq!(broker.error(conn, produce("t", 1, 1)), error);
        let [
            AuditEvent::Denied {
                api: "Produce",
                is_enforced,
                denials,
                omitted: 0,
            },
        ] = &broker.audit()[..]
        else {
            panic!("no denial in the mode {mode}");
        };
        assert_eq!(
            (*is_enforced, denials[0].rule.as_ref()),
            (mode == "enforce", Some(&rule))
        );
    }
}

#[test]
fn a_hidden_topic_does_not_raise_the_epoch_of_a_member_whose_expression_matches_it() {
    let mut broker = with_group(Broker::enforcing(|_| {}));
    broker.admin(grant(&[
        allow("a", Read, Topic, "t"),
        allow("a", Read, Topic, "t3"),
    ]));
    let conn = broker.as_user("a");
    let mut member_epoch = 0;
    let epochs = ["u", "t2", "t3"].map(|topic| {
        broker.admin(create(topic));
        for _ in 0..3 {
            member_epoch = subscribe_by_expression(&mut broker, conn, member_epoch).member_epoch;
            broker.driver.stop_for(2_000);
        }
        member_epoch
    });
    assert!(
        epochs[0] == epochs[1] && epochs[1] < epochs[2],
        "{epochs:?}"
    );
}
