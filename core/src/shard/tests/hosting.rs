//! When a change of the metadata deletes a replica's log.

use super::broker::{Broker, ID, PEER};
use crate::api::PartitionFetch;
use crate::batch::{BatchSpec, build_batch};
use crate::contract::PartitionRequest;
use crate::ids::NodeId;
use crate::image::{PartitionState, PartitionsRecord, Record, TopicConfig, TopicRecord};
use crate::quorum::lease;

const ME: NodeId = NodeId(0);

/// Applies metadata in which the partition has this state.
fn apply(broker: &mut Broker, offset: i64, state: PartitionState) {
    let topic = TopicRecord {
        id: ID.topic,
        name: "a".into(),
        configs: Vec::new(),
        ..TopicRecord::default()
    };
    let partitions = PartitionsRecord {
        topic: ID.topic,
        first: 0,
        count: 1,
        state,
    };
    let records = [Record::Topic(topic), Record::Partitions(partitions)];
    broker.context.image.apply(&records, offset);
    let turn = &mut broker.context.turn();
    let storage = &mut broker.storage;
    storage.apply_metadata(turn, turn.image, false, offset, &records);
    broker.rest();
}

/// The only replica by the metadata at offset 20, with one record.
fn only_replica() -> Broker {
    let mut broker = Broker::new(TopicConfig::default());
    apply(&mut broker, 20, PartitionState::alone(ME, 1));
    let batch = build_batch(
        BatchSpec::plain(broker.context.now.wall_ms),
        &[(None, b"a")],
    );
    broker.produce(&batch).expect("it leads");
    broker.rest();
    broker
}

/// That replica, after the metadata was rolled back to before its reassignment and has grown again.
fn rolled_back() -> Broker {
    let mut broker = only_replica();
    broker.storage.metadata_rolled_back(10);
    apply(&mut broker, 30, PartitionState::alone(PEER, 1));
    broker
}

#[test]
fn only_newer_metadata_removes_a_replica() {
    let mut broker = only_replica();
    apply(&mut broker, 30, PartitionState::alone(PEER, 2));
    assert!(broker.storage.replica(ID).is_none());

    let mut broker = rolled_back();
    assert!(broker.replica().is_quarantined());
    // The newer metadata is put back.
    broker.restart();
    apply(&mut broker, 21, PartitionState::alone(ME, 2));
    assert_eq!(broker.replica().high_watermark(), 1);
}

#[test]
fn a_reassignment_replaces_a_quarantined_log_once_there_is_a_leader() {
    let mut broker = rolled_back();
    for (offset, leader, end) in [(31, NodeId::NONE, 1), (32, PEER, 0)] {
        let state = PartitionState {
            replicas: vec![PEER, ME],
            adding: 1,
            added_at: 30,
            leader,
            ..PartitionState::alone(PEER, 2)
        };
        apply(&mut broker, offset, state);
        assert_eq!(broker.log().end(), end);
    }
}

#[test]
fn a_quarantined_log_serves_no_fetch_from_a_follower() {
    let fetch = PartitionRequest::Fetch(PartitionFetch {
        follower: Some(ME),
        ..PartitionFetch::default()
    });
    let is_refused = |mut broker: Broker| {
        let replica = broker.storage.replica(ID).expect("it is hosted");
        lease::forbids(&broker.context.turn(), &fetch, replica)
    };
    assert!(!is_refused(only_replica()));
    assert!(is_refused(rolled_back()));
}
