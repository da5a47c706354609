//! What a broker that is alone tells the tools of a cluster's operator.

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;

use super::broker::{ask, Broker};

#[test]
fn it_is_a_quorum_of_one_that_does_not_change() {
    let mut broker = Broker::start();
    let quorum = |broker: &mut Broker| {
        ask!(broker, DescribeQuorum, DescribeQuorumRequest::of_metadata()).topics[0].partitions[0]
            .clone()
    };
    let before = quorum(&mut broker);
    broker.restart();
    let after = quorum(&mut broker);
    assert_eq!(
        Vec::from_iter(after.voters.iter().map(|it| it.node)),
        [after.leader]
    );
    assert!(
        after.leader_epoch > before.leader_epoch && after.high_watermark > before.high_watermark
    );
    for (told, wanted) in [
        (
            ask!(broker, AddRaftVoter, Default::default()).error,
            ErrorCode::UnsupportedVersion,
        ),
        (
            ask!(broker, RemoveRaftVoter, Default::default()).error,
            ErrorCode::UnsupportedVersion,
        ),
        (
            ask!(broker, UpdateFeatures, Default::default()).error,
            ErrorCode::InvalidUpdateVersion,
        ),
        (
            ask!(
                broker,
                UnregisterBroker,
                UnregisterBrokerRequest { node: after.leader }
            )
            .error,
            ErrorCode::InvalidRequest,
        ),
    ] {
        assert_eq!(told, wanted);
    }
}

#[test]
fn its_partitions_stay_where_they_are() {
    let mut broker = Broker::start();
    broker.create("t", 1, &[]);
    let me = ask!(broker, DescribeCluster, Default::default()).controller;
    for (index, replicas, error) in [
        (0, Some(vec![me]), ErrorCode::None),
        (
            0,
            Some(vec![me, NodeId(9)]),
            ErrorCode::InvalidReplicaAssignment,
        ),
        (0, Some(Vec::new()), ErrorCode::InvalidReplicaAssignment),
        (0, None, ErrorCode::NoReassignmentInProgress),
        (-1, None, ErrorCode::UnknownTopicOrPartition),
    ] {
        let topics = vec![TopicTargets {
            name: "t".into(),
            partitions: vec![PartitionTarget { index, replicas }],
        }];
        let request = AlterPartitionReassignmentsRequest {
            topics,
            ..Default::default()
        };
        assert_eq!(
            ask!(broker, AlterPartitionReassignments, request).topics[0].partitions[0].error,
            error
        );
    }
    assert_eq!(
        ask!(broker, ListPartitionReassignments, Default::default()).topics,
        []
    );
    for (election_type, error) in [
        (ELECTION_PREFERRED, ErrorCode::ElectionNotNeeded),
        (ELECTION_UNCLEAN, ErrorCode::ElectionNotNeeded),
        (2, ErrorCode::InvalidRequest),
    ] {
        let topics = Some(vec![TopicElections {
            name: "t".into(),
            partitions: vec![0],
        }]);
        let request = ElectLeadersRequest {
            election_type,
            topics,
            timeout_ms: 0,
        };
        assert_eq!(
            ask!(broker, ElectLeaders, request).topics[0].partitions[0].error,
            error
        );
    }
}
