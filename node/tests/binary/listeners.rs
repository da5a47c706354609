//! Tests of named listeners, and of a node's responses and health checks while part of its cluster is down.

use std::fs;
use std::io::ErrorKind;
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;

use crate::cluster::{address, logged, member};
use crate::metrics::get;
use crate::operate::wait_for_output;
use crate::process::*;

const NEW: &str = "--cluster-id test --format-if-empty --metrics-port 0 --shards 2";

fn node(data: &Path, ports: usize, id: usize, more: &str) -> Broker {
    spawned(&mut member(
        &data.join(id.to_string()),
        ports,
        id,
        &format!("{NEW}{more}"),
    ))
}

fn metrics_address(broker: &mut Broker) -> String {
    logged(&mut broker.process, "metrics are at http://").replace("/metrics", "")
}

fn topic() -> TopicRef {
    TopicRef {
        name: "t".into(),
        ..Default::default()
    }
}

fn metadata(at: &str) -> MetadataResponse {
    let request = MetadataRequest {
        topics: Some(vec![topic().into()]),
        ..Default::default()
    };
    match call_at(at, &Request::Metadata(request)) {
        Response::Metadata(it) => it,
        other => panic!("{other:?}"),
    }
}

fn fetch(at: &str, index: i32, fetch_offset: i64) -> FetchResponse {
    let partitions = vec![PartitionFetch {
        index,
        fetch_offset,
        ..Default::default()
    }];
    let topics = vec![TopicFetch::new(topic(), partitions)];
    match call_at(
        at,
        &Request::Fetch(FetchRequest {
            topics,
            ..Default::default()
        }),
    ) {
        Response::Fetch(it) => it,
        other => panic!("{other:?}"),
    }
}

/// Partition N - 1 of `t` has one replica, on broker N.
fn create_spread(any: &Broker) {
    client(
        any,
        &words("topic create t --partitions 3 --replication-factor 1"),
    );
    for id in 1..=3 {
        client(
            any,
            &words(&format!(
                "cluster reassign t/{} --replicas {id} --wait",
                id - 1
            )),
        );
    }
}

fn hosts(endpoints: &[Endpoint]) -> Vec<String> {
    Vec::from_iter(
        endpoints
            .iter()
            .map(|it| format!("{}:{}", it.host.as_deref().unwrap_or_default(), it.port)),
    )
}

/// The leader hint and endpoints that a producer gets from a broker that does not lead this partition.
fn hint(at: &str, index: i32) -> (Option<i32>, Vec<String>) {
    let topics = vec![TopicProduce::new(
        topic(),
        vec![PartitionProduce {
            index,
            records: None,
        }],
    )];
    let request = Request::Produce(ProduceRequest {
        topics,
        acks: -1,
        ..Default::default()
    });
    let Response::Produce(output) = call_at(at, &request) else {
        panic!("another answer");
    };
    let leader = output.topics[0].partitions[0].leader.as_ref();
    (leader.map(|it| it.node.0), hosts(&output.endpoints))
}

/// Broker 2 has the listener at which `at` is, and broker 3 lacks it.
fn coordinators_are_found_at_the_listener(any: &Broker, at: &str) {
    client(any, &words("group reset g --topic t --to start --execute"));
    let find = Request::FindCoordinator(FindCoordinatorRequest {
        keys: vec!["g".into()],
        ..Default::default()
    });
    for (id, error, host) in [
        (2, ErrorCode::None, "broker-2"),
        (3, ErrorCode::CoordinatorNotAvailable, ""),
    ] {
        client(
            any,
            &words(&format!(
                "cluster reassign __consumer_offsets --replicas {id} --wait"
            )),
        );
        let Response::FindCoordinator(found) = call_at(at, &find) else {
            panic!("another answer");
        };
        let found = &found.coordinators[0];
        assert!(
            found.error == error && (host.is_empty() || found.host.as_deref() == Some(host)),
            "{found:?}"
        );
    }
}

#[test]
fn a_client_gets_the_addresses_of_its_own_listener() {
    let data = scratch_dir("listeners");
    let inside = |id: usize| {
        format!(
            " --listener inside://{}?advertise=broker-{id}:1",
            address(7330 + id)
        )
    };
    let brokers = [(1, inside(1)), (2, inside(2)), (3, String::new())]
        .map(|(id, more)| node(&data, 7320, id, &more))
        .map(ready);
    create_spread(&brokers[0]);
    wait_for_output(&brokers[0], "cluster status", "up=1,2,3 ");
    let (at, outside) = (&address(7331), metadata(&brokers[0].address));
    assert_eq!(
        hosts(&outside.brokers),
        brokers.each_ref().map(|it| it.address.clone())
    );
    assert_eq!(
        hosts(&metadata(&brokers[2].address).brokers)[2],
        brokers[2].address
    );

    let output = metadata(at);
    assert_eq!(hosts(&output.brokers), ["broker-1:1", "broker-2:1"]);
    assert!([1, 2].contains(&output.controller.0), "{output:?}");
    let partitions = output.topics[0]
        .partitions
        .iter()
        .map(|it| (it.leader.0, it.error, it.offline_replicas.len()));
    assert_eq!(
        Vec::from_iter(partitions),
        [
            (1, ErrorCode::None, 0),
            (2, ErrorCode::None, 0),
            (-1, ErrorCode::ListenerNotFound, 1)
        ]
    );
    assert_eq!(hint(at, 1), (Some(2), vec!["broker-2:1".into()]));
    assert_eq!(hint(at, 2), (None, Vec::new()));
    let Response::DescribeCluster(cluster) =
        call_at(at, &Request::DescribeCluster(Default::default()))
    else {
        panic!("another answer");
    };
    let described = cluster.brokers.iter().map(|it| it.host.as_deref());
    assert_eq!(
        Vec::from_iter(described),
        [Some("broker-1"), Some("broker-2")]
    );

    coordinators_are_found_at_the_listener(&brokers[0], at);
    assert!(
        client_refused(&brokers[0], &words("cluster downgrade --to 3"))
            .contains("no named listeners")
    );
    drop(brokers);
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn lag_needs_no_advertised_address_and_no_local_replica() {
    let data = scratch_dir("lag");
    let more = |id: usize| {
        format!(
            " --advertise {} --listener tools://{}",
            address(7429),
            address(7410 + id)
        )
    };
    let mut brokers = [1, 2, 3]
        .map(|id| node(&data, 7400, id, &more(id)))
        .map(ready);
    brokers[0].address = address(7411);
    create_spread(&brokers[0]);
    client(
        &brokers[0],
        &words("group reset g --topic t --to start --execute"),
    );
    crate::cluster::produce(&brokers[0], 0..30);
    let ports = brokers.each_mut().map(metrics_address);
    let lags = |text: &str| {
        let lines = text
            .lines()
            .filter(|it| it.starts_with("seedlog_group_lag{"));
        Vec::from_iter(lines.filter_map(|it| it.rsplit(' ').next()?.parse::<u32>().ok()))
    };
    until(
        || String::from_iter(ports.iter().map(|it| get(it, "/metrics"))),
        |it| {
            lags(it).len() == 3
                && lags(it).iter().sum::<u32>() == 30
                && it.matches("\nseedlog_group_scraped 1").count() == 3
        },
    );
    drop(brokers);
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn the_client_port_is_closed_until_the_node_serves() {
    let data = scratch_dir("closed-port");
    let more = format!(" --listener tools://{}", address(7511));
    let mut first = node(&data, 7500, 1, &more);
    logged(&mut first.process, "waits for broker 2");
    let connected = || {
        TcpStream::connect(address(7511))
            .map(drop)
            .map_err(|it| it.kind())
    };
    assert_eq!(connected(), Err(ErrorKind::ConnectionRefused));
    let brokers = [first, node(&data, 7500, 2, ""), node(&data, 7500, 3, "")].map(ready);
    assert_eq!(connected(), Ok(()));
    drop(brokers);
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn a_survivor_serves_committed_records_and_claims_no_end() {
    let data = scratch_dir("survivor");
    let [mut first, second, third] = [1, 2, 3].map(|id| node(&data, 7520, id, "")).map(ready);
    let port = metrics_address(&mut first);
    client(
        &first,
        &words("topic create t --partitions 1 --replication-factor 1"),
    );
    client(&first, &words("cluster reassign t --replicas 1 --wait"));
    client_with(&first, &words("produce t"), b"a\nb\n");
    until(|| get(&port, "/readyz/in-sync"), |it| it.contains("200 OK"));
    drop((second, third));
    let fetched = |offset| {
        let output = fetch(&first.address, 0, offset)
            .topics
            .remove(0)
            .partitions
            .remove(0);
        format!("{:?} {}", output.error, output.bytes() > 0)
    };
    until(|| fetched(2), |it| it == "NotLeaderOrFollower false");
    assert_eq!(
        [1, 3].map(fetched),
        ["None true", "NotLeaderOrFollower false"]
    );
    until(
        || get(&port, "/readyz/in-sync"),
        |it| it.contains("[-]in-sync failed"),
    );
    assert!(get(&port, "/readyz").contains("200 OK"));
    drop(first);
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn a_node_that_catches_up_is_ready_and_not_in_sync() {
    let data = scratch_dir("catches-up");
    let [first, second, third] = [1, 2, 3].map(|id| node(&data, 7540, id, "")).map(ready);
    client(
        &first,
        &words("topic create t --partitions 1 --replication-factor 3"),
    );
    client(&first, &words("cluster reassign t --replicas 1,2,3 --wait"));
    drop(third);
    let lines = format!("{}\n", "x".repeat(9_999)).repeat(500);
    client_with(&first, &words("produce t"), lines.as_bytes());
    client(
        &first,
        &words("topic alter t --config follower.replication.throttled.replicas=*"),
    );
    let throttle = |rate: &str| {
        let configs = vec![ConfigChange {
            name: "follower.replication.throttled.rate".into(),
            operation: OPERATION_SET,
            value: Some(rate.into()),
        }];
        let resources = vec![ConfigChanges {
            resource_type: RESOURCE_BROKER,
            resource_name: String::new(),
            configs,
        }];
        call(
            &first,
            &Request::IncrementalAlterConfigs(IncrementalAlterConfigsRequest {
                resources,
                validate_only: false,
            }),
        )
    };
    throttle("100");
    let mut third = ready(node(&data, 7540, 3, ""));
    let port = metrics_address(&mut third);
    assert!(get(&port, "/readyz").contains("200 OK"));
    assert!(get(&port, "/readyz/in-sync").contains("[-]in-sync failed"));
    throttle("1000000000");
    until(|| get(&port, "/readyz/in-sync"), |it| it.contains("200 OK"));
    drop((first, second, third));
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn dev_takes_listeners_on_loopback_only() {
    let data = scratch_dir("dev-listeners");
    let listener = |at: &str| -> Command {
        let mut command = dev(&data);
        command.args(["--listener", &format!("other://{at}")]);
        command
    };
    assert!(refused(&output_of(&mut listener("0.0.0.0:0"))).contains("loopback only"));
    let broker = started(&mut listener(&address(7560)));
    for at in [&broker.address, &address(7560)] {
        assert_eq!(hosts(&metadata(at).brokers), [&at[..]]);
    }
    drop(broker);
    fs::remove_dir_all(&data).expect("removed");
}
