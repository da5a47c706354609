//! The messages that move replicas and leaders: AlterPartitionReassignments, ListPartitionReassignments and
//! ElectLeaders.

use crate::error_code::ErrorCode;
use crate::ids::NodeId;
use crate::schema;

schema! {
    /// AlterPartitionReassignments (KIP-455).
    pub struct AlterPartitionReassignmentsRequest {
        /// How long the client waits for them to begin, in milliseconds.
        timeout_ms: i32;
        /// A partition may get more replicas or fewer (KIP-860).
        allow_replication_factor_change: bool = true, since(1);
        /// Per topic.
        topics: Vec<TopicTargets>;
    }

    /// Where partitions of a topic are to live.
    pub struct TopicTargets {
        /// Name.
        name: String;
        /// Per partition.
        partitions: Vec<PartitionTarget>;
    }

    /// Where a partition is to live.
    pub struct PartitionTarget {
        /// Index.
        index: i32, kafka("partition_index");
        /// The preferred leader first. None cancels the reassignment that is under way.
        replicas: Option<Vec<NodeId>>;
    }

    /// Answer to AlterPartitionReassignments.
    pub struct AlterPartitionReassignmentsResponse {
        unused throttle_time_ms: i32;
        /// As it was asked.
        allow_replication_factor_change: bool = true, since(1);
        /// Outcome for all.
        error: ErrorCode, kafka("error_code");
        /// What went wrong, for people.
        error_message: Option<String>;
        /// Per topic, in request order.
        topics: Vec<TopicReassigned>, kafka("responses");
    }

    /// Outcomes for a topic of AlterPartitionReassignments.
    pub struct TopicReassigned {
        /// Name.
        name: String;
        /// Per partition.
        partitions: Vec<PartitionReassigned>;
    }

    /// Outcome for a partition of AlterPartitionReassignments.
    pub struct PartitionReassigned {
        /// Index.
        index: i32, kafka("partition_index");
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// What went wrong, for people.
        error_message: Option<String>;
    }
}

schema! {
    /// ListPartitionReassignments.
    pub struct ListPartitionReassignmentsRequest {
        /// How long the client waits, in milliseconds.
        timeout_ms: i32;
        /// None asks for all.
        topics: Option<Vec<ListedPartitions>>;
    }

    /// Partitions of a topic whose reassignments are asked for.
    pub struct ListedPartitions {
        /// Name.
        name: String;
        /// Indexes.
        partitions: Vec<i32>, kafka("partition_indexes");
    }

    /// Answer to ListPartitionReassignments.
    pub struct ListPartitionReassignmentsResponse {
        unused throttle_time_ms: i32;
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// What went wrong, for people.
        error_message: Option<String>;
        /// Those that have any under way.
        topics: Vec<TopicReassignments>;
    }

    /// The reassignments of a topic that are under way.
    pub struct TopicReassignments {
        /// Name.
        name: String;
        /// Per partition.
        partitions: Vec<Reassignment>;
    }

    /// A reassignment that is under way.
    pub struct Reassignment {
        /// Index.
        index: i32, kafka("partition_index");
        /// All that hold the partition meanwhile.
        replicas: Vec<NodeId>;
        /// Those that did not before.
        adding: Vec<NodeId>, kafka("adding_replicas");
        /// Those that will not afterwards.
        removing: Vec<NodeId>, kafka("removing_replicas");
    }
}

/// The first replica is to lead, if it is in sync.
pub const ELECTION_PREFERRED: i8 = 0;
/// A partition without a leader is to get one, though committed records may be lost.
pub const ELECTION_UNCLEAN: i8 = 1;

schema! {
    /// ElectLeaders (KIP-460).
    pub struct ElectLeadersRequest {
        /// [`ELECTION_PREFERRED`] or [`ELECTION_UNCLEAN`].
        election_type: i8, since(1);
        /// None means all that need it.
        topics: Option<Vec<TopicElections>>, kafka("topic_partitions");
        /// How long the client waits, in milliseconds.
        timeout_ms: i32;
    }

    /// Partitions of a topic that are to get a leader.
    pub struct TopicElections {
        /// Name.
        name: String, kafka("topic");
        /// Indexes.
        partitions: Vec<i32>;
    }

    /// Answer to ElectLeaders.
    pub struct ElectLeadersResponse {
        unused throttle_time_ms: i32;
        /// Outcome for all.
        error: ErrorCode, since(1), kafka("error_code");
        /// Per topic.
        topics: Vec<TopicElected>, kafka("replica_election_results");
    }

    /// Outcomes for a topic of ElectLeaders.
    pub struct TopicElected {
        /// Name.
        name: String, kafka("topic");
        /// Per partition.
        partitions: Vec<PartitionElected>, kafka("partition_result");
    }

    /// Outcome for a partition of ElectLeaders.
    pub struct PartitionElected {
        /// Index.
        index: i32, kafka("partition_id");
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// What went wrong, for people.
        error_message: Option<String>;
    }
}
