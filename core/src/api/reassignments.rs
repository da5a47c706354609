//! The messages that move replicas and leaders: AlterPartitionReassignments, ListPartitionReassignments and
//! ElectLeaders.

use crate::error_code::ErrorCode;
use crate::ids::NodeId;
use crate::schema;

schema! {
    /// The AlterPartitionReassignments request (KIP-455).
    pub struct AlterPartitionReassignmentsRequest {
        /// The time for which the client waits for the reassignments to begin, in ms.
        timeout_ms: i32;
        /// Whether a reassignment may change a partition's number of replicas (KIP-860).
        allow_replication_factor_change: bool = true, since(1);
        /// One entry per topic.
        topics: Vec<TopicTargets>;
    }

    /// The target replicas for partitions of one topic.
    pub struct TopicTargets {
        /// The topic name.
        name: String;
        /// One entry per partition.
        partitions: Vec<PartitionTarget>;
    }

    /// The target replicas of one partition.
    pub struct PartitionTarget {
        /// The partition index.
        index: i32, kafka("partition_index");
        /// The target replicas, with the preferred leader first. `None` cancels the reassignment in progress.
        replicas: Option<Vec<NodeId>>;
    }

    /// The response to AlterPartitionReassignments.
    pub struct AlterPartitionReassignmentsResponse {
        unused throttle_time_ms: i32;
        /// The value from the request.
        allow_replication_factor_change: bool = true, since(1);
        /// The top-level error, or NONE.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
        /// One entry per topic, in request order.
        topics: Vec<TopicReassigned>, kafka("responses");
    }

    /// The outcomes for a topic of AlterPartitionReassignments.
    pub struct TopicReassigned {
        /// The topic name.
        name: String;
        /// One entry per partition.
        partitions: Vec<PartitionReassigned>;
    }

    /// The outcome for a partition of AlterPartitionReassignments.
    pub struct PartitionReassigned {
        /// The partition index.
        index: i32, kafka("partition_index");
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
    }
}

schema! {
    /// The ListPartitionReassignments request.
    pub struct ListPartitionReassignmentsRequest {
        /// The request's timeout, in ms.
        timeout_ms: i32;
        /// The partitions to list; `None` for all.
        topics: Option<Vec<ListedPartitions>>;
    }

    /// The partitions of one topic in a ListPartitionReassignments request.
    pub struct ListedPartitions {
        /// The topic name.
        name: String;
        /// The partition indexes.
        partitions: Vec<i32>, kafka("partition_indexes");
    }

    /// The response to ListPartitionReassignments.
    pub struct ListPartitionReassignmentsResponse {
        unused throttle_time_ms: i32;
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
        /// The topics that have a reassignment in progress.
        topics: Vec<TopicReassignments>;
    }

    /// The reassignments in progress of one topic.
    pub struct TopicReassignments {
        /// The topic name.
        name: String;
        /// One entry per partition.
        partitions: Vec<Reassignment>;
    }

    /// A reassignment in progress.
    pub struct Reassignment {
        /// The partition index.
        index: i32, kafka("partition_index");
        /// All replicas during the reassignment, including the added and the removed ones.
        replicas: Vec<NodeId>;
        /// The replicas that the reassignment adds.
        adding: Vec<NodeId>, kafka("adding_replicas");
        /// The replicas that the reassignment removes.
        removing: Vec<NodeId>, kafka("removing_replicas");
    }
}

/// The election type that makes the first replica the leader, if it is in sync.
pub const ELECTION_PREFERRED: i8 = 0;
/// The election type that gives a leaderless partition a leader, even if committed records may be lost.
pub const ELECTION_UNCLEAN: i8 = 1;

schema! {
    /// The ElectLeaders request (KIP-460).
    pub struct ElectLeadersRequest {
        /// [`ELECTION_PREFERRED`] or [`ELECTION_UNCLEAN`].
        election_type: i8, since(1);
        /// The partitions; `None` for all that need an election.
        topics: Option<Vec<TopicElections>>, kafka("topic_partitions");
        /// The request's timeout, in ms.
        timeout_ms: i32;
    }

    /// The partitions of one topic in an ElectLeaders request.
    pub struct TopicElections {
        /// The topic name.
        name: String, kafka("topic");
        /// The partition indexes.
        partitions: Vec<i32>;
    }

    /// The response to ElectLeaders.
    pub struct ElectLeadersResponse {
        unused throttle_time_ms: i32;
        /// The top-level error, or NONE.
        error: ErrorCode, since(1), kafka("error_code");
        /// One entry per topic.
        topics: Vec<TopicElected>, kafka("replica_election_results");
    }

    /// The outcomes for a topic of ElectLeaders.
    pub struct TopicElected {
        /// The topic name.
        name: String, kafka("topic");
        /// One entry per partition.
        partitions: Vec<PartitionElected>, kafka("partition_result");
    }

    /// The outcome for a partition of ElectLeaders.
    pub struct PartitionElected {
        /// The partition index.
        index: i32, kafka("partition_id");
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
    }
}
