//! The messages for a cluster's membership and feature level: DescribeQuorum, AddRaftVoter, RemoveRaftVoter,
//! UnregisterBroker and UpdateFeatures.

use super::topic_ref::{per_topic, TopicRef};
use crate::error_code::ErrorCode;
use crate::ids::{NodeId, Uuid};
use crate::schema;

/// Kafka's name of the metadata log: not a topic that a client may have.
pub const CLUSTER_METADATA: &str = "__cluster_metadata";

schema! {
    /// DescribeQuorum (KIP-595).
    pub struct DescribeQuorumRequest {
        /// Partition 0 of [`CLUSTER_METADATA`]; or, unlike in Kafka, partitions of topics (`requests/query/replica_status.rs`).
        topics: Vec<QuorumTopic>;
    }

    /// A topic whose quorums are asked for.
    pub struct QuorumTopic {
        /// The topic.
        topic: TopicRef {
            name: String, kafka("topic_name");
        }
        /// Its partitions.
        partitions: Vec<QuorumPartition>;
    }

    /// A partition whose quorum is asked for.
    pub struct QuorumPartition {
        /// Index.
        index: i32, kafka("partition_index");
    }

    /// Answer to DescribeQuorum.
    pub struct DescribeQuorumResponse {
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// What went wrong, for people.
        error_message: Option<String> = Some(String::new()), since(2);
        /// Per topic.
        topics: Vec<TopicQuorums>;
        /// Where the voters are reached by their peers.
        nodes: Vec<QuorumNode>, since(2);
    }

    /// The quorums of a topic.
    pub struct TopicQuorums {
        /// The topic.
        topic: TopicRef {
            name: String, kafka("topic_name");
        }
        /// Per partition.
        partitions: Vec<DescribedQuorum>;
    }

    /// A quorum as its leader sees it.
    pub struct DescribedQuorum {
        /// Index.
        index: i32, kafka("partition_index");
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// What went wrong, for people.
        error_message: Option<String> = Some(String::new()), since(2);
        /// The controller.
        leader: NodeId, kafka("leader_id");
        /// Its epoch.
        leader_epoch: i32;
        /// All below is committed.
        high_watermark: i64;
        /// Those with a vote.
        voters: Vec<QuorumReplica>, kafka("current_voters");
        /// Those without.
        observers: Vec<QuorumReplica>;
    }

    /// A copy of the metadata log.
    pub struct QuorumReplica {
        /// Whose.
        node: NodeId, kafka("replica_id");
        /// In which data folder.
        directory: Uuid, since(2), kafka("replica_directory_id");
        /// Its end; -1 if that is not known.
        log_end_offset: i64;
        /// When the leader last heard of it, ms since 1970.
        last_fetch_timestamp: i64 = -1, since(1);
        /// When it last had all that the leader had.
        last_caught_up_timestamp: i64 = -1, since(1);
    }

    /// A voter's addresses.
    pub struct QuorumNode {
        /// The voter.
        node: NodeId, kafka("node_id");
        /// Where its peers reach it.
        listeners: Vec<Listener>;
    }

    /// An address with a name.
    pub struct Listener {
        /// Name.
        name: String;
        /// Host.
        host: String;
        /// Port.
        port: u16;
    }
}

/// Asked about a topic's partition, a replica whose disk is full or damaged begins its message with this, and a line of why.
pub const UNHEALTHY_PREFIX: &str = "unfit: ";

impl DescribeQuorumRequest {
    /// The one that the controller answers.
    pub fn of_metadata() -> DescribeQuorumRequest {
        let (name, partitions) = (CLUSTER_METADATA.into(), vec![QuorumPartition { index: 0 }]);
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

    /// The answer to that, where the quorum is so.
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
    /// AddRaftVoter (KIP-853).
    pub struct AddRaftVoterRequest {
        /// The cluster that is meant, if the client says so.
        cluster_id: Option<String>;
        /// How long the client waits, in milliseconds.
        timeout_ms: i32;
        /// Who is to vote.
        node: NodeId, kafka("voter_id");
        /// Its data folder.
        directory: Uuid, kafka("voter_directory_id");
        /// Where its peers reach it.
        listeners: Vec<Listener>;
    }

    /// Answer to AddRaftVoter.
    pub struct AddRaftVoterResponse {
        unused throttle_time_ms: i32;
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// What went wrong, for people.
        error_message: Option<String>;
    }

    /// RemoveRaftVoter (KIP-853).
    pub struct RemoveRaftVoterRequest {
        /// The cluster that is meant, if the client says so.
        cluster_id: Option<String>;
        /// Who is to vote no more.
        node: NodeId, kafka("voter_id");
        /// Its data folder.
        directory: Uuid, kafka("voter_directory_id");
    }

    /// Answer to RemoveRaftVoter.
    pub struct RemoveRaftVoterResponse {
        unused throttle_time_ms: i32;
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// What went wrong, for people.
        error_message: Option<String>;
    }

    /// UnregisterBroker.
    pub struct UnregisterBrokerRequest {
        /// Who has left for good.
        node: NodeId, kafka("broker_id");
    }

    /// Answer to UnregisterBroker.
    pub struct UnregisterBrokerResponse {
        unused throttle_time_ms: i32;
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// What went wrong, for people.
        error_message: Option<String>;
    }
}

schema! {
    /// UpdateFeatures (KIP-584).
    pub struct UpdateFeaturesRequest {
        /// How long the client waits, in milliseconds.
        timeout_ms: i32;
        /// They take effect all or none.
        updates: Vec<FeatureUpdate>, kafka("feature_updates");
        /// Check only.
        validate_only: bool, since(1);
    }

    /// Another level for a feature.
    pub struct FeatureUpdate {
        /// Name.
        feature: String;
        /// The level.
        level: i16, kafka("max_version_level");
        /// See [`FeatureUpdate::may_lower`].
        allow_downgrade: bool, until(0);
        /// 1: an upgrade; 2: a downgrade that loses nothing; 3: any downgrade.
        upgrade_type: i8 = 1, since(1);
    }

    /// Answer to UpdateFeatures.
    pub struct UpdateFeaturesResponse {
        unused throttle_time_ms: i32;
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// What went wrong, for people.
        error_message: Option<String>;
        /// The same for each feature.
        results: Vec<FeatureUpdated>, until(1);
    }

    /// Outcome for one feature.
    pub struct FeatureUpdated {
        /// Name.
        feature: String;
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// What went wrong, for people.
        error_message: Option<String>;
    }
}

impl FeatureUpdate {
    /// The client means a downgrade.
    pub fn may_lower(&self) -> bool {
        self.allow_downgrade || matches!(self.upgrade_type, 2 | 3)
    }
}
