//! The mark of a mirror topic and the mirror's append need CLUSTER_ACTION, beside the rights on the topic.

use seedlog_core::api::AclOperation::{All, ClusterAction};
use seedlog_core::api::AclResourceType::{Cluster, Topic};
use seedlog_core::api::*;
use seedlog_core::batch::MirrorAppend;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::image::MIRROR_SOURCE;

use super::broker::Broker;
use super::requests::{allow, create, error_of, grant, named};

/// Asserts that only `mirror` may send the request, and returns its response.
fn only_mirror_may(broker: &mut Broker, request: Request) -> Response {
    for (user, refusal) in [
        ("owner", ErrorCode::ClusterAuthorizationFailed),
        ("peer", ErrorCode::TopicAuthorizationFailed),
    ] {
        let conn = broker.as_user(user);
        assert_eq!(broker.error(conn, request.clone()), refusal, "{user}");
    }
    let conn = broker.as_user("mirror");
    let response = broker.call(conn, request);
    assert_eq!(error_of(&response), ErrorCode::None);
    response
}

#[test]
fn all_rights_on_a_topic_neither_make_nor_fill_nor_promote_a_mirror() {
    let mut broker = Broker::enforcing(|_| {});
    broker.admin(grant(&[
        allow("owner", All, Topic, "m"),
        allow("mirror", All, Topic, "m"),
        allow("mirror", ClusterAction, Cluster, "kafka-cluster"),
        allow("peer", ClusterAction, Cluster, "kafka-cluster"),
    ]));
    let mut creation = create("m");
    if let Request::CreateTopics(it) = &mut creation {
        it.topics[0].configs = vec![NewConfig::new(MIRROR_SOURCE, "k/AQEBAQEBAQEBAQEBAQEBAQ")];
    }
    let Response::CreateTopics(created) = only_mirror_may(&mut broker, creation) else {
        panic!("a response of another API");
    };
    let append = MirrorAppend {
        topic: created.topics[0].id,
        expected_end: 0,
        end: 1,
    };
    let records = Some(append.to_batch());
    let partitions = vec![PartitionProduce { index: 0, records }];
    let append = ProduceRequest {
        acks: -1,
        topics: vec![TopicProduce::new(named("m"), partitions)],
        ..Default::default()
    };
    only_mirror_may(&mut broker, Request::Produce(append));
    let promotion = IncrementalAlterConfigsRequest {
        resources: vec![ConfigChanges {
            resource_type: RESOURCE_TOPIC,
            resource_name: "m".into(),
            configs: vec![ConfigChange {
                name: MIRROR_SOURCE.into(),
                operation: OPERATION_DELETE,
                value: None,
            }],
        }],
        validate_only: false,
    };
    only_mirror_may(&mut broker, Request::IncrementalAlterConfigs(promotion));
}
