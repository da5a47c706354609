//! Tests how a single broker responds to the admin APIs of a cluster.

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;

use super::broker::{Broker, ask};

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
            ErrorCode::DuplicateVoter,
        ),
        (
            ask!(broker, RemoveRaftVoter, Default::default()).error,
            ErrorCode::InvalidRequest,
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

#[test]
fn a_replica_can_be_moved_only_to_the_folder_that_it_is_in() {
    let mut broker = Broker::start();
    broker.create("t", 1, &[]);
    let own = ask!(broker, DescribeLogDirs, Default::default())
        .dirs
        .remove(0)
        .log_dir;
    let dirs = [own, "/elsewhere".into()].map(|path| LogDirTarget {
        path,
        topics: vec![TopicLogDirTarget {
            name: "t".into(),
            partitions: vec![0, 1],
        }],
    });
    let told = ask!(
        broker,
        AlterReplicaLogDirs,
        AlterReplicaLogDirsRequest { dirs: dirs.into() }
    );
    let errors = told
        .topics
        .iter()
        .flat_map(|it| &it.partitions)
        .map(|it| it.error.code());
    assert_eq!(Vec::from_iter(errors), [0, 3, 57, 57]);
}

#[test]
fn a_refused_block_of_producer_ids_is_not_handed_out() {
    let mut broker = Broker::start();
    broker.next_admin_response = Some(Response::InitProducerId(InitProducerIdResponse {
        error: ErrorCode::CoordinatorLoadInProgress,
        producer_id: -1,
        producer_epoch: -1,
    }));
    let ids = [(); 2].map(|()| ask!(broker, InitProducerId, Default::default()).producer_id);
    assert_eq!(ids, [-1, 1_000]);
}

#[test]
fn a_change_whose_outcome_is_unknown_is_answered_with_a_timeout() {
    let mut broker = Broker::start();
    broker.next_admin_response = Some(Response::Nothing);
    let told = ask!(broker, UnregisterBroker, Default::default());
    assert_eq!(told.error, ErrorCode::RequestTimedOut);
}

#[test]
fn epoch_0_which_no_partition_has_ends_with_the_first_epoch() {
    let mut broker = Broker::start();
    broker.create("t", 1, &[]);
    let batch = broker.batch(&[None; 10], b"v");
    for _life in 0..2 {
        broker.produce("t", 0, &batch);
        let query = EpochQuery {
            index: 0,
            current_leader_epoch: -1,
            leader_epoch: 0,
        };
        let topics = vec![TopicEpochQuery::new(super::broker::named("t"), vec![query])];
        let told = ask!(
            broker,
            OffsetForLeaderEpoch,
            OffsetForLeaderEpochRequest { topics }
        );
        let end = &told.topics[0].partitions[0];
        assert_eq!((end.leader_epoch, end.end_offset), (0, 10));
        let mut fetch = super::broker::fetch_of("t", &[(0, 7)]);
        fetch.topics[0].partitions[0].last_fetched_epoch = 0;
        assert_eq!(
            ask!(broker, Fetch, fetch).topics[0].partitions[0].diverging,
            None
        );
        broker.restart();
    }
}
