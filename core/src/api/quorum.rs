//! The messages for a cluster's membership and feature level: DescribeQuorum, AddRaftVoter, RemoveRaftVoter,
//! UnregisterBroker and UpdateFeatures.

use super::topic_ref::{TopicRef, per_topic};
use crate::error_code::ErrorCode;
use crate::ids::{NodeId, Uuid};
use crate::schema;

/// Kafka's topic name for the metadata log. No client may have a topic of this name.
pub const CLUSTER_METADATA: &str = "__cluster_metadata";

schema! {
    /// The DescribeQuorum request (KIP-595).
    pub struct DescribeQuorumRequest {
        /// Partition 0 of [`CLUSTER_METADATA`] or, unlike in Kafka, any partition (`requests/query/replica_status.rs`).
        topics: Vec<QuorumTopic>;
    }

    /// A topic in a DescribeQuorum request.
    pub struct QuorumTopic {
        /// The topic.
        topic: TopicRef {
            name: String, kafka("topic_name");
        }
        /// The partitions to describe.
        partitions: Vec<QuorumPartition>;
    }

    /// A partition in a DescribeQuorum request.
    pub struct QuorumPartition {
        /// The partition index.
        index: i32, kafka("partition_index");
    }

    /// The response to DescribeQuorum.
    pub struct DescribeQuorumResponse {
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String> = Some(String::new()), since(2);
        /// One entry per topic.
        topics: Vec<TopicQuorums>;
        /// The peer addresses of the voters.
        nodes: Vec<QuorumNode>, since(2);
    }

    /// The quorums of a topic.
    pub struct TopicQuorums {
        /// The topic.
        topic: TopicRef {
            name: String, kafka("topic_name");
        }
        /// One entry per partition.
        partitions: Vec<DescribedQuorum>;
    }

    /// The state of the metadata quorum as its leader sees it, or of a topic's partition as one replica sees it.
    pub struct DescribedQuorum {
        /// The partition index.
        index: i32, kafka("partition_index");
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String> = Some(String::new()), since(2);
        /// The leader. For the metadata log, this is the controller.
        leader: NodeId, kafka("leader_id");
        /// The leader epoch.
        leader_epoch: i32;
        /// The high watermark. All offsets below it are committed.
        high_watermark: i64;
        /// The voters.
        voters: Vec<QuorumReplica>, kafka("current_voters");
        /// The observers, which have no vote.
        observers: Vec<QuorumReplica>;
    }

    /// A replica of the described log.
    pub struct QuorumReplica {
        /// The replica's node id.
        node: NodeId, kafka("replica_id");
        /// The id of the replica's data directory.
        directory: Uuid, since(2), kafka("replica_directory_id");
        /// The replica's log end offset; -1 if unknown.
        log_end_offset: i64;
        /// The time at which the leader last heard from the replica, in ms since 1970.
        last_fetch_timestamp: i64 = -1, since(1);
        /// The same time as `last_fetch_timestamp` if the replica has all committed records; otherwise -1.
        last_caught_up_timestamp: i64 = -1, since(1);
    }

    /// A voter's addresses.
    pub struct QuorumNode {
        /// The voter.
        node: NodeId, kafka("node_id");
        /// The addresses at which the voter's peers reach it.
        listeners: Vec<Listener>;
    }

    /// A named address.
    pub struct Listener {
        /// The listener name.
        name: String;
        /// The host.
        host: String;
        /// The port.
        port: u16;
    }
}

/// The start of the error message in which a replica of a topic's partition reports that its disk is full or damaged.
/// The reason follows on the same line.
pub const UNHEALTHY_PREFIX: &str = "unfit: ";

impl DescribeQuorumRequest {
    /// Returns the request for the metadata quorum, which the controller handles.
    pub fn of_metadata() -> DescribeQuorumRequest {
        let name = CLUSTER_METADATA.into();
        let partitions = vec![QuorumPartition { index: 0 }];
        DescribeQuorumRequest {
            topics: vec![QuorumTopic {
                topic: TopicRef {
                    name,
                    id: Uuid::ZERO,
                },
                partitions,
            }],
        }
    }

    /// Builds the response to a request for the metadata quorum.
    pub fn answer(
        &self,
        quorum: DescribedQuorum,
        nodes: Vec<QuorumNode>,
    ) -> DescribeQuorumResponse {
        let topic = self.topics.first().map(|it| TopicQuorums {
            topic: it.topic.clone(),
            partitions: vec![quorum],
        });
        DescribeQuorumResponse {
            topics: Vec::from_iter(topic),
            nodes,
            ..Default::default()
        }
    }
}

per_topic!(QuorumTopic: QuorumPartition, TopicQuorums: DescribedQuorum);

schema! {
    /// The AddRaftVoter request (KIP-853).
    pub struct AddRaftVoterRequest {
        /// The id of the cluster that the client expects, if it sends one.
        cluster_id: Option<String>;
        /// The request's timeout, in ms.
        timeout_ms: i32;
        /// The node that becomes a voter.
        node: NodeId, kafka("voter_id");
        /// The id of the node's data directory.
        directory: Uuid, kafka("voter_directory_id");
        /// The addresses at which the node's peers reach it.
        listeners: Vec<Listener>;
    }

    /// The response to AddRaftVoter.
    pub struct AddRaftVoterResponse {
        unused throttle_time_ms: i32;
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
    }

    /// The RemoveRaftVoter request (KIP-853).
    pub struct RemoveRaftVoterRequest {
        /// The id of the cluster that the client expects, if it sends one.
        cluster_id: Option<String>;
        /// The voter to remove.
        node: NodeId, kafka("voter_id");
        /// The id of the voter's data directory.
        directory: Uuid, kafka("voter_directory_id");
    }

    /// The response to RemoveRaftVoter.
    pub struct RemoveRaftVoterResponse {
        unused throttle_time_ms: i32;
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
    }

    /// The UnregisterBroker request.
    pub struct UnregisterBrokerRequest {
        /// The broker that has left the cluster permanently.
        node: NodeId, kafka("broker_id");
    }

    /// The response to UnregisterBroker.
    pub struct UnregisterBrokerResponse {
        unused throttle_time_ms: i32;
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
    }
}

schema! {
    /// The UpdateFeatures request (KIP-584).
    pub struct UpdateFeaturesRequest {
        /// The request's timeout, in ms.
        timeout_ms: i32;
        /// The updates. Either all of them take effect, or none.
        updates: Vec<FeatureUpdate>, kafka("feature_updates");
        /// Whether the broker only validates the request, and changes nothing.
        validate_only: bool, since(1);
    }

    /// A change of one feature's level.
    pub struct FeatureUpdate {
        /// The feature name.
        feature: String;
        /// The new level.
        level: i16, kafka("max_version_level");
        /// See [`FeatureUpdate::may_lower`].
        allow_downgrade: bool, until(0);
        /// The kind of change: 1 for an upgrade, 2 for a lossless downgrade, 3 for any downgrade.
        upgrade_type: i8 = 1, since(1);
    }

    /// The response to UpdateFeatures.
    pub struct UpdateFeaturesResponse {
        unused throttle_time_ms: i32;
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
        /// One entry per feature, each with the top-level error code.
        results: Vec<FeatureUpdated>, until(1);
    }

    /// The outcome for one feature.
    pub struct FeatureUpdated {
        /// The feature name.
        feature: String;
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
    }
}

impl FeatureUpdate {
    /// Whether the client requests a downgrade.
    pub fn may_lower(&self) -> bool {
        self.allow_downgrade || matches!(self.upgrade_type, 2 | 3)
    }
}
