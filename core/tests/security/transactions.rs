//! The rights that the APIs of transactions need, and what their responses hide.

use seedlog_core::api::AclOperation::{self, All, Alter, ClusterAction, Describe, Read, Write};
use seedlog_core::api::AclResourceType::{self, Cluster, Group, Topic, TransactionalId};
use seedlog_core::api::*;
use seedlog_core::batch::into_transactional;
use seedlog_core::error_code::ErrorCode::{
    self, ClusterAuthorizationFailed, GroupAuthorizationFailed, OperationNotAttempted,
    TopicAuthorizationFailed, TransactionalIdAuthorizationFailed,
};
use seedlog_core::image::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};

use super::broker::Broker;
use super::requests::*;

/// An operation on a resource, and the error without it.
type Need = (AclOperation, AclResourceType, &'static str, ErrorCode);

const WRITE_ID: Need = (
    Write,
    TransactionalId,
    "x",
    TransactionalIdAuthorizationFailed,
);
const DESCRIBE_ID: Need = (
    Describe,
    TransactionalId,
    "x",
    TransactionalIdAuthorizationFailed,
);
const READ_GROUP: Need = (Read, Group, "g", GroupAuthorizationFailed);

/// A broker that enforces ACLs, and has a transaction coordinator.
fn start() -> Broker {
    let mut broker = Broker::enforcing(|it| it.settings.transaction_partitions = 1);
    broker.admin(find("x"));
    broker
}

fn find(id: &str) -> Request {
    Request::FindCoordinator(FindCoordinatorRequest {
        key_type: 1,
        keys: vec![id.into()],
        ..Default::default()
    })
}

fn init(id: &str) -> Request {
    Request::InitProducerId(InitProducerIdRequest {
        transactional_id: Some(id.into()),
        transaction_timeout_ms: 60_000,
        ..Default::default()
    })
}

fn add(producer_id: i64, topics: &[&str]) -> Request {
    let topics = topics.iter().map(|name| TxnTopic {
        name: name.to_string(),
        partitions: vec![0],
    });
    Request::AddPartitionsToTxn(AddPartitionsToTxnRequest {
        transactional_id: "x".into(),
        producer_id,
        topics: topics.collect(),
        ..Default::default()
    })
}

fn describe(ids: &[&str]) -> Request {
    let transactional_ids = ids.iter().map(|it| it.to_string()).collect();
    Request::DescribeTransactions(DescribeTransactionsRequest { transactional_ids })
}

fn produce_in(transactional_id: Option<&str>) -> Request {
    let mut request = produce("t", -1, 10);
    if let Request::Produce(it) = &mut request {
        it.transactional_id = transactional_id.map(String::from);
        let records = &mut it.topics[0].partitions[0].records;
        *records = records
            .as_ref()
            .map(|batch| into_transactional(batch, 77, 0));
    }
    request
}

fn abort_marker() -> Request {
    let topics = vec![WritableTxnTopic {
        name: "t".into(),
        partitions: vec![0],
    }];
    let markers = vec![WritableTxnMarker {
        topics,
        ..Default::default()
    }];
    Request::WriteTxnMarkers(WriteTxnMarkersRequest { markers })
}

/// A request of each API that acts on the transactional id `x`, with its needs in the order of their check.
pub fn about_transaction() -> Vec<(Vec<Need>, Request)> {
    let on_topic = |operation| (operation, Topic, "t", TopicAuthorizationFailed);
    let add_offsets = AddOffsetsToTxnRequest {
        transactional_id: "x".into(),
        group_id: "g".into(),
        ..Default::default()
    };
    let commit = TxnOffsetCommitRequest {
        transactional_id: "x".into(),
        group_id: "g".into(),
        topics: vec![TxnTopicCommit {
            name: "t".into(),
            partitions: vec![Default::default()],
        }],
        ..Default::default()
    };
    let end = EndTxnRequest {
        transactional_id: "x".into(),
        ..Default::default()
    };
    let alter_cluster = (Alter, Cluster, CLUSTER_RESOURCE, ClusterAuthorizationFailed);
    vec![
        (vec![WRITE_ID, on_topic(Write)], produce_in(Some("x"))),
        (vec![WRITE_ID, on_topic(Write)], add(77, &["t"])),
        (
            vec![WRITE_ID, READ_GROUP],
            Request::AddOffsetsToTxn(add_offsets),
        ),
        (
            vec![WRITE_ID, READ_GROUP, on_topic(Read)],
            Request::TxnOffsetCommit(commit),
        ),
        (vec![WRITE_ID], Request::EndTxn(end)),
        (vec![DESCRIBE_ID], describe(&["x"])),
        (vec![alter_cluster], abort_marker()),
    ]
}

fn is_denial(error: ErrorCode) -> bool {
    error.name().ends_with("AUTHORIZATION_FAILED")
}

fn errors(response: &Response) -> Vec<ErrorCode> {
    let mut found = Vec::new();
    response.for_each_error(|it| found.push(it));
    found
}

#[test]
fn each_request_is_refused_for_the_first_right_that_it_lacks() {
    let mut broker = start();
    let more = [(vec![WRITE_ID], init("x")), (vec![DESCRIBE_ID], find("x"))];
    for (at, (needs, request)) in about_transaction().into_iter().chain(more).enumerate() {
        let user = format!("user{at}");
        let conn = broker.as_user(&user);
        for (operation, resource, name, error) in needs {
            assert_eq!(broker.error(conn, request.clone()), error, "{request:?}");
            broker.admin(grant(&[allow(&user, operation, resource, name)]));
        }
        let error = broker.error(conn, request.clone());
        assert!(!is_denial(error), "{error:?}: {request:?}");
    }
}

#[test]
fn the_right_of_brokers_also_writes_markers() {
    let mut broker = start();
    broker.admin(grant(&[allow(
        "a",
        ClusterAction,
        Cluster,
        CLUSTER_RESOURCE,
    )]));
    let conn = broker.as_user("a");
    assert!(!is_denial(broker.error(conn, abort_marker())));
}

#[test]
fn no_right_allows_a_transactional_batch_without_an_id_or_adds_an_internal_topic() {
    for mut broker in [start(), Broker::open(|_| {})] {
        let conn = broker.as_user("root");
        assert_eq!(
            broker.error(conn, produce_in(None)),
            TransactionalIdAuthorizationFailed
        );
        let response = broker.call(conn, add(0, &[OFFSETS_TOPIC, "t", TRANSACTIONS_TOPIC]));
        let wanted = [
            TopicAuthorizationFailed,
            OperationNotAttempted,
            TopicAuthorizationFailed,
        ];
        assert_eq!(errors(&response), wanted);
    }
}

/// Starts a producer with this id, and returns its producer id.
fn producer(broker: &mut Broker, id: &str) -> i64 {
    match broker.admin(init(id)) {
        Response::InitProducerId(it) => it.producer_id,
        other => panic!("{other:?}"),
    }
}

/// The names of the topics in the transaction `x`, as this client sees them.
fn topics_of_x(broker: &mut Broker, conn: u64) -> Vec<String> {
    let Response::DescribeTransactions(mut it) = broker.call(conn, describe(&["x"])) else {
        panic!("a response of another API");
    };
    let topics = it.transactions.remove(0).topics.into_iter();
    let mut names = Vec::from_iter(topics.map(|it| it.name));
    names.sort();
    names
}

#[test]
fn one_denied_topic_adds_no_partition_and_hidden_ids_and_topics_are_left_out() {
    let mut broker = start();
    broker.admin(create("hidden"));
    broker.admin(grant(&[
        allow("a", All, TransactionalId, "x"),
        allow("a", Write, Topic, "t"),
    ]));
    let producer_id = producer(&mut broker, "x");
    let _ = producer(&mut broker, "y");
    let a = broker.as_user("a");
    let root = broker.as_user("root");
    let response = broker.call(a, add(producer_id, &["t", "hidden", "absent"]));
    let wanted = [
        OperationNotAttempted,
        TopicAuthorizationFailed,
        TopicAuthorizationFailed,
    ];
    assert_eq!(errors(&response), wanted);
    assert_eq!(topics_of_x(&mut broker, root), [""; 0]);

    broker.admin(add(producer_id, &["t", "hidden"]));
    assert_eq!(topics_of_x(&mut broker, root), ["hidden", "t"]);
    assert_eq!(topics_of_x(&mut broker, a), ["t"]);
    let response = broker.call(a, describe(&["y", "x", "absent"]));
    assert_eq!(errors(&response), [TransactionalIdAuthorizationFailed; 2]);
    for (conn, wanted) in [(root, &["x", "y"][..]), (a, &["x"])] {
        let list = Request::ListTransactions(Default::default());
        let Response::ListTransactions(it) = broker.call(conn, list) else {
            panic!("a response of another API");
        };
        let ids = it.transactions.iter().map(|it| &it.transactional_id[..]);
        assert_eq!(Vec::from_iter(ids), wanted);
    }
}
