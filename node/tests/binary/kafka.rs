//! Tests of Kafka compatibility that need real processes: cluster-wide settings, old API versions and a stalled
//! controller.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::image::{FEATURE, LEVEL};
use seedlog_net::client::Connection;
use seedlog_net::records::{self, Record};

use crate::cluster::{logged, member, produce};
use crate::operate::wait_for_output;
use crate::process::*;

/// Sends a request at this version, and unwraps the response of the same API.
macro_rules! call_at {
    ($broker:expr, $version:expr, $api:ident, $request:expr) => {
        match exchange($broker, $version, &Request::$api($request)) {
            Response::$api(response) => response,
            other => panic!("{other:?}"),
        }
    };
}

fn exchange(broker: &Broker, version: i16, request: &Request) -> Response {
    exchange_edited(broker, version, request, |_| {})
}

fn exchange_edited(
    broker: &Broker,
    version: i16,
    request: &Request,
    edit: impl Fn(&mut [u8]),
) -> Response {
    let mut stream = TcpStream::connect(&broker.address).expect("connected");
    let mut codec = Connection::new("test");
    codec.set_version(request.api().key, version);
    let mut frame = codec.request(request).1.to_vec();
    edit(&mut frame);
    stream.write_all(&frame).expect("sent");
    loop {
        let mut chunk = [0; 4096];
        let size = stream.read(&mut chunk).expect("read");
        assert_ne!(size, 0, "closed");
        let responses = codec.receive(chunk[..size].to_vec().into());
        if let Some((_, response)) = responses.expect("an answer").pop() {
            return response;
        }
    }
}

fn start_member(data: &Path, ports: usize, id: usize, more: &str) -> Broker {
    let more = format!("--cluster-id test --format-if-empty --shards 1{more}");
    spawned(&mut member(&data.join(id.to_string()), ports, id, &more))
}

fn named(name: &str) -> TopicRef {
    TopicRef {
        name: name.into(),
        ..Default::default()
    }
}

/// Builds a request for a topic with one partition on these brokers.
fn creation(name: &str, brokers: &[i32]) -> CreateTopicsRequest {
    let mut topic = NewTopic {
        name: name.into(),
        partitions: -1,
        replication_factor: -1,
        ..Default::default()
    };
    topic.assignments.push(Default::default());
    topic.assignments[0].brokers = brokers
        .iter()
        .copied()
        .map(seedlog_core::ids::NodeId)
        .collect();
    CreateTopicsRequest {
        topics: vec![topic],
        timeout_ms: 60_000,
        validate_only: false,
    }
}

fn create(broker: &Broker, name: &str, brokers: &[i32]) -> ErrorCode {
    call_at!(broker, 7, CreateTopics, creation(name, brokers)).topics[0].error
}

fn broker_config(broker: &Broker, id: &str, key: &str) -> String {
    let resources = vec![ConfigQuery {
        resource_type: RESOURCE_BROKER,
        resource_name: id.into(),
        keys: Some(vec![key.into()]),
    }];
    let output = call_at!(
        broker,
        4,
        DescribeConfigs,
        DescribeConfigsRequest {
            resources,
            ..Default::default()
        }
    );
    output.results[0].configs[0].value.clone().expect(key)
}

#[test]
fn a_broker_takes_the_clusters_configs_and_warns_of_a_setting_that_a_request_overrides() {
    let data = scratch_dir("settings");
    let first = " --config log.retention.hours=24 --config min.insync.replicas=3";
    let [one, two, mut three] = [1, 2, 3]
        .map(|id| start_member(&data, 8600, id, first))
        .map(ready);
    client(&three, &words("cluster config set min.insync.replicas=2"));
    assert_eq!(stop(&mut three, "-TERM"), Some(0));
    let later = " --config log.retention.hours=24 --config min.insync.replicas=1 --config max.connections=77";
    let mut three = ready(start_member(&data, 8600, 3, later));
    let warning = logged(&mut three.process, "configured with min.insync.replicas=1");
    assert!(warning.contains("--entity-default --alter"), "{warning}");
    for (key, value) in [
        ("min.insync.replicas", "2"),
        ("log.retention.ms", "86400000"),
        ("max.connections", "77"),
        (
            "advertised.listeners",
            &format!("PLAINTEXT://{}", three.address),
        ),
    ] {
        assert_eq!(broker_config(&three, "3", key), value);
    }
    drop((one, two, three));
    fs::remove_dir_all(&data).expect("removed");
}

fn a_follower_serves_consumers_that_know_of_followers(follower: &Broker) {
    let fetch = |version, replica_id| {
        let partitions = vec![PartitionFetch {
            max_bytes: 1 << 20,
            ..Default::default()
        }];
        let topics = vec![TopicFetch::new(named("t"), partitions)];
        let request = FetchRequest {
            replica_id,
            max_bytes: 1 << 20,
            topics,
            ..Default::default()
        };
        let output = &call_at!(follower, version, Fetch, request).topics[0].partitions[0];
        format!("{:?} {}", output.error, output.high_watermark)
    };
    until(|| fetch(11, -1), |it| it == "None 10");
    assert_eq!(fetch(10, -2), "None 10");
    assert_eq!(fetch(10, -1), "NotLeaderOrFollower -1");
    let topics = vec![TopicIndexes::new(named("t"), vec![0])];
    let output = call_at!(
        follower,
        0,
        DescribeProducers,
        DescribeProducersRequest { topics }
    );
    assert_eq!(output.topics[0].partitions[0].error, ErrorCode::None);
}

fn a_follower_lists_offsets_for_the_debugging_replica_id(follower: &Broker) {
    let listed = |replica_id: i32, timestamp| {
        let query = PartitionOffsetQuery {
            index: 0,
            current_leader_epoch: -1,
            timestamp,
        };
        let request = Request::ListOffsets(ListOffsetsRequest {
            topics: vec![TopicOffsetQuery::new(named("t"), vec![query])],
            ..Default::default()
        });
        // The struct has no replica id. It is the first field after the header.
        let Response::ListOffsets(output) = exchange_edited(follower, 5, &request, |frame| {
            frame[18..22].copy_from_slice(&replica_id.to_be_bytes())
        }) else {
            panic!("another response")
        };
        let found = &output.topics[0].partitions[0];
        (found.error, found.offset)
    };
    assert_eq!(listed(-1, -1), (ErrorCode::NotLeaderOrFollower, -1));
    for (timestamp, offset) in [(-1, 10), (-2, 0), (1, 0)] {
        assert_eq!(listed(-2, timestamp), (ErrorCode::None, offset));
    }
}

/// Produces a batch with this first sequence number, and returns the error code.
fn send_from(broker: &Broker, topic: &str, producer: i64, sequence: i32) -> ErrorCode {
    let records = Some(records::build(
        &[Record::default()],
        Some((producer, 0, sequence)),
    ));
    let topics = vec![TopicProduce::new(
        named(topic),
        vec![PartitionProduce { index: 0, records }],
    )];
    let request = ProduceRequest {
        acks: -1,
        timeout_ms: 60_000,
        topics,
        ..Default::default()
    };
    call_at!(broker, 9, Produce, request).topics[0].partitions[0].error
}

fn an_only_replica_takes_an_unknown_producer_unless_it_has_refused_an_earlier_batch(
    first: &Broker,
) {
    assert_eq!(
        send_from(first, "one", 8, 0),
        ErrorCode::UnknownTopicOrPartition
    );
    assert_eq!(create(first, "one", &[1]), ErrorCode::None);
    assert_eq!(send_from(first, "one", 7, 5), ErrorCode::None);
    assert_eq!(send_from(first, "one", 8, 1), ErrorCode::NotEnoughReplicas);
}

fn old_versions_of_update_features_reach_the_controller(broker: &Broker) {
    for (version, level) in [(0, LEVEL - 1), (1, LEVEL)] {
        let update = FeatureUpdate {
            feature: FEATURE.into(),
            level,
            allow_downgrade: true,
            ..Default::default()
        };
        let request = UpdateFeaturesRequest {
            timeout_ms: 60_000,
            updates: vec![update],
            validate_only: false,
        };
        let results = || {
            let output = call_at!(broker, version, UpdateFeatures, request.clone()).results;
            String::from_iter(
                output
                    .iter()
                    .map(|it| format!("{} {:?}", it.feature, it.error)),
            )
        };
        until(results, |it| it == "seedlog.version None");
    }
}

fn the_timeouts_are_configs_of_the_cluster_from_level_6(broker: &Broker) {
    for (name, default, too_low) in [
        ("broker.session.timeout.ms", "1500", "1499"),
        ("replica.lag.time.max.ms", "5000", "999"),
    ] {
        let alter = |operation, value: &str| {
            let configs = vec![ConfigChange {
                name: name.into(),
                operation,
                value: Some(value.into()),
            }];
            let resources = vec![ConfigChanges {
                resource_type: RESOURCE_BROKER,
                resource_name: String::new(),
                configs,
            }];
            call_at!(
                broker,
                1,
                IncrementalAlterConfigs,
                IncrementalAlterConfigsRequest {
                    resources,
                    validate_only: false
                }
            )
            .results[0]
                .error
        };
        assert_eq!(broker_config(broker, "1", name), default);
        client(broker, &words("cluster downgrade --to 5"));
        assert_eq!(alter(OPERATION_SET, "9000"), ErrorCode::InvalidConfig);
        client(broker, &words("cluster upgrade"));
        for wrong in [too_low, "600001", "soon"] {
            assert_eq!(alter(OPERATION_SET, wrong), ErrorCode::InvalidConfig);
        }
        assert_eq!(alter(OPERATION_SET, "9000"), ErrorCode::None);
        assert_eq!(broker_config(broker, "1", name), "9000");
        assert!(client_refused(broker, &words("cluster downgrade --to 5")).contains(name));
        assert_eq!(alter(OPERATION_DELETE, ""), ErrorCode::None);
    }
}

#[test]
fn a_gap_is_retriable_only_while_another_leader_can_explain_it() {
    use ErrorCode::{NotEnoughReplicas, NotLeaderOrFollower, OutOfOrderSequenceNumber};
    let data = scratch_dir("gaps");
    let [one, two, three] = [1, 2, 3]
        .map(|id| start_member(&data, 8750, id, ""))
        .map(ready);
    wait_for_output(&one, "cluster status", "up=1,2,3");
    assert_eq!(create(&one, "t", &[1, 2, 3]), ErrorCode::None);
    let until_error = |broker, sequence, wanted: ErrorCode| {
        until(
            || send_from(broker, "t", 7, sequence).name().into(),
            |it| it == wanted.name(),
        )
    };
    until_error(&one, 0, ErrorCode::None);
    assert_eq!(send_from(&one, "t", 7, 2), OutOfOrderSequenceNumber);
    client(&one, &words("cluster reassign t --replicas 2,1,3 --wait"));
    client(&one, &words("cluster elect t"));
    until_error(&two, 1, ErrorCode::None);
    assert_eq!(
        [3; 4].map(|it| send_from(&two, "t", 7, it)),
        [
            NotEnoughReplicas,
            NotEnoughReplicas,
            NotEnoughReplicas,
            OutOfOrderSequenceNumber
        ]
    );
    for sequence in 2..=5 {
        until_error(&two, sequence, ErrorCode::None);
    }
    assert_eq!(send_from(&two, "t", 7, 7), OutOfOrderSequenceNumber);
    // The old leader's batch is no longer among the last five.
    assert_eq!(send_from(&two, "t", 7, 0), ErrorCode::None);
    // An only replica can have a predecessor too.
    assert_eq!(create(&one, "u", &[1]), ErrorCode::None);
    let until_stored = |broker, producer| {
        until(
            || send_from(broker, "u", producer, 0).name().into(),
            |it| it == ErrorCode::None.name(),
        )
    };
    until_stored(&one, 8);
    client(&one, &words("cluster reassign u --replicas 3 --wait"));
    // Another producer waits for the new leader, so that producer 8 is never refused there.
    until_stored(&three, 9);
    assert_eq!(send_from(&three, "u", 8, 2), NotEnoughReplicas);
    // Without a lease, the broker cannot know whether a successor has the missing batch.
    suspend(&one.process);
    suspend(&three.process);
    until_error(&two, 7, NotLeaderOrFollower);
    drop((one, two, three));
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn three_brokers_respond_as_kafka_does() {
    let data = scratch_dir("answers");
    let mut brokers = Vec::from(
        [1, 2, 3]
            .map(|id| start_member(&data, 8700, id, ""))
            .map(ready),
    );
    wait_for_output(&brokers[0], "cluster status", "up=1,2,3");
    assert_eq!(create(&brokers[0], "t", &[1, 2]), ErrorCode::None);
    produce(&brokers[0], 0..10);
    a_follower_serves_consumers_that_know_of_followers(&brokers[1]);
    a_follower_lists_offsets_for_the_debugging_replica_id(&brokers[1]);
    an_only_replica_takes_an_unknown_producer_unless_it_has_refused_an_earlier_batch(&brokers[0]);
    brokers
        .iter()
        .for_each(old_versions_of_update_features_reach_the_controller);
    the_timeouts_are_configs_of_the_cluster_from_level_6(&brokers[0]);
    assert_eq!(stop(&mut brokers.remove(1), "-KILL"), None);
    wait_for_output(&brokers[0], "cluster status", "fenced=2");
    assert_eq!(
        create(&brokers[0], "fenced", &[2]),
        ErrorCode::InvalidReplicaAssignment
    );
    let topics = vec![TopicLogStarts::new(
        named("t"),
        vec![NewLogStart {
            index: 0,
            offset: 4,
        }],
    )];
    let request = DeleteRecordsRequest {
        topics,
        timeout_ms: 30_000,
    };
    let output = call_at!(&brokers[0], 2, DeleteRecords, request).topics[0].partitions[0];
    assert_eq!((output.error, output.low_watermark), (ErrorCode::None, 4));
    drop(brokers);
    fs::remove_dir_all(&data).expect("removed");
}

#[test]
fn a_topic_is_created_although_the_controller_stalls() {
    let data = scratch_dir("resent");
    let mut brokers = Vec::from(
        [1, 2, 3]
            .map(|id| start_member(&data, 8800, id, ""))
            .map(ready),
    );
    wait_for_output(&brokers[0], "cluster status", "up=1,2,3");
    let quorum = call_at!(
        &brokers[0],
        2,
        DescribeQuorum,
        DescribeQuorumRequest::of_metadata()
    );
    let controller = brokers.remove(quorum.topics[0].partitions[0].leader.0 as usize - 1);
    suspend(&controller.process);
    assert_eq!(create(&brokers[0], "t", &[1, 2, 3]), ErrorCode::None);
    drop((brokers, controller));
    fs::remove_dir_all(&data).expect("removed");
}
