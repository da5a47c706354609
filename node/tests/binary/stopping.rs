//! Tests of what a broker does between a signal and its exit.

use std::fs;
use std::io::Read;
use std::net::TcpStream;
use std::process::Stdio;

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;

use crate::cluster::{member, produce};
use crate::operate::{run, wait_for_output};
use crate::process::*;

fn metadata(broker: &Broker) -> MetadataResponse {
    match call(broker, &Request::Metadata(Default::default())) {
        Response::Metadata(response) => response,
        other => panic!("{other:?}"),
    }
}

fn listed(broker: &Broker) -> String {
    let brokers = metadata(broker).brokers;
    format!("{:?}", Vec::from_iter(brokers.iter().map(|it| it.node.0)))
}

#[test]
fn a_stopping_broker_stays_listed_and_serves_while_a_client_is_connected() {
    let data = scratch_dir("lingers");
    let each = [1, 2, 3].map(|id| {
        let more = "--cluster-id test --format-if-empty --shards 1";
        spawned(&mut member(&data.join(id.to_string()), 9700, id, more))
    });
    let [mut first, second, _third] = each.map(ready);
    run(&second, "topic create t --replication-factor 3");
    run(&second, "cluster reassign t --replicas 1,2,3 --wait");
    produce(&second, 0..10);
    let client = TcpStream::connect(&first.address).expect("connected");
    call_on(&client, &Request::Metadata(Default::default()));

    send(&first, "-TERM");
    for broker in [&second, &first] {
        let is_in_sync = || {
            metadata(broker).topics[0].partitions[0]
                .isr
                .contains(&NodeId(1))
        };
        until(|| is_in_sync().to_string(), |it| it == "false");
        assert_eq!(listed(broker), "[1, 2, 3]");
    }
    let topic = TopicRef {
        name: "t".into(),
        ..Default::default()
    };
    let fetch = Request::Fetch(FetchRequest {
        topics: vec![TopicFetch::new(topic, vec![PartitionFetch::default()])],
        ..Default::default()
    });
    let Response::Fetch(fetched) = call_on(&client, &fetch) else {
        panic!("another response");
    };
    let partition = &fetched.topics[0].partitions[0];
    assert!(
        partition.error == ErrorCode::None && partition.bytes() > 0,
        "{partition:?}"
    );

    // The client stays, and does not keep the broker for ever.
    assert_eq!(first.process.wait().expect("ended").code(), Some(0));
    until(|| listed(&second), |it| it == "[2, 3]");
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn brokers_that_stop_together_report_no_outage() {
    let data = scratch_dir("stop-together");
    let mut broker = started(dev(&data).args(["--brokers", "3"]).stderr(Stdio::piped()));
    run(&broker, "topic create t --partitions 3");
    run(
        &broker,
        "topic create lone --partitions 3 --replication-factor 1",
    );
    wait_for_output(&broker, "cluster status", "6 of 6");
    assert_eq!(stop(&mut broker, "-TERM"), Some(0));
    let mut log = String::new();
    let stderr = broker.process.stderr.as_mut().expect("piped");
    stderr.read_to_string(&mut log).expect("text");
    let (_, stop) = log.split_once("stopping").expect(&log);
    assert!(!stop.contains("ERROR") && !stop.contains("WARN"), "{stop}");
    fs::remove_dir_all(&data).expect("removed");
}
