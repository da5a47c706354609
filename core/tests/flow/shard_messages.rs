//! Tests requests whose outcome depends on the order in which a shard receives its messages.

use seedlog_core::config::Settings;
use seedlog_core::ids::NodeId;

use super::*;

#[test]
fn a_request_for_a_new_topic_waits_until_its_shard_has_the_metadata() {
    assert_finds(Bug::WaitingRequestsSeeFirstImageOnly, || {
        let mut world = World::start(2);
        // Shard 2 runs the controller. Shard 0 learns of the topic before shard 1 does.
        world.stall_link(2, 1);
        let create = CreateTopicsRequest {
            topics: vec![NewTopic {
                name: "a".into(),
                partitions: 2,
                replication_factor: -1,
                ..NewTopic::default()
            }],
            ..CreateTopicsRequest::default()
        };
        world.queue(0, Request::CreateTopics(create), 100);
        world.run();
        let remote = 1 - world.partition_elsewhere("a", 1);
        let id = world.queue(2, produce("a", remote, -1, batch(10)), 100);
        world.run();
        assert_eq!(world.take_response(id), None);
        world.resume_link();
        assert_eq!(
            world.take_response(id).map(produced),
            Some((ErrorCode::None, 0))
        );
    });
}

/// The gateway first reports the producer's failed batch to every shard, and then sends the other batches. Without that
/// report, a shard accepts any first sequence of an unknown producer, and the batch before it could never be appended.
#[test]
fn a_shard_learns_of_a_misdirected_batch_before_it_appends_the_rest_of_the_request() {
    assert_finds(Bug::OwnMessagesReversed, || {
        let mut world = broker_with_a_peer();
        world.topic("a", 1);
        let spec = BatchSpec {
            producer_id: 7,
            producer_epoch: 0,
            base_sequence: 1,
            ..BatchSpec::plain(world.now.wall_ms)
        };
        let records = Some(build_batch(spec, &[(None, b"second")]));
        // There is no partition 1.
        let partitions = [0, 1].map(|index| PartitionProduce {
            index,
            records: records.clone(),
        });
        let request = ProduceRequest {
            acks: -1,
            topics: vec![TopicProduce::new(named("a"), partitions.into())],
            ..Default::default()
        };
        // Behind a fetch that times out, the request starts at the end of a turn, where batches are appended at once.
        world.queue(0, Request::Fetch(fetch("a", &[0], 1_000, 300)), 100);
        let id = world.queue(0, Request::Produce(request), 100);
        assert_eq!(produced(world.wait(id)), (ErrorCode::NotEnoughReplicas, -1));
    });
}

/// Starts a sole voter with one shard. Its config names a second node, so another broker may have been the leader.
fn broker_with_a_peer() -> World {
    let mut world = Driver::new();
    for nodes in [1, 2] {
        world.boot((0..=1).map(|shard| {
            let settings = Settings::DEFAULT.with("default.replication.factor", "1");
            let config = Config {
                settings: settings.expect("a setting"),
                voters: (0..nodes).map(NodeId).collect(),
                ..driver::config(shard, 1)
            };
            (config, [nodes as u8 * 16 + shard as u8; 32])
        }));
        assert!(world.is_ready());
    }
    world
}
