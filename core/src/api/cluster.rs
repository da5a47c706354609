//! The messages that describe the cluster: DescribeCluster and DescribeTopicPartitions.

use super::metadata::OPERATIONS_OMITTED;
use crate::codec::NEVER;
use crate::error_code::ErrorCode;
use crate::ids::{NodeId, Uuid};
use crate::schema;

schema! {
    /// DescribeCluster (KIP-700).
    pub struct DescribeClusterRequest {
        /// What the client may do with the cluster is asked.
        operations: bool, kafka("include_cluster_authorized_operations");
        /// 1 for brokers, 2 for controllers (KIP-919).
        endpoint_type: i8 = 1, since(1);
        /// Fenced brokers are asked for too (KIP-1073).
        include_fenced_brokers: bool, since(2);
    }

    /// Answer to DescribeCluster.
    pub struct DescribeClusterResponse {
        unused throttle_time_ms: i32;
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// What went wrong, for people.
        error_message: Option<String>;
        /// What `brokers` are.
        endpoint_type: i8 = 1, since(1);
        /// Cluster id, as Kafka prints it.
        cluster_id: String;
        /// The controller.
        controller: NodeId = NodeId(-1), kafka("controller_id");
        /// Brokers.
        brokers: Vec<DescribedBroker>;
        /// See [`super::MetadataResponse::operations`].
        operations: i32 = OPERATIONS_OMITTED, kafka("cluster_authorized_operations");
    }

    /// Where a broker is reached.
    pub struct DescribedBroker {
        /// The broker.
        node: NodeId, kafka("broker_id");
        /// As [`super::Endpoint::host`].
        host: Option<String>, nullable_since(NEVER);
        /// Port.
        port: i32;
        /// Its `broker.rack`.
        rack: Option<String>;
        /// The controller does not hear it.
        is_fenced: bool, since(2);
    }
}

schema! {
    /// DescribeTopicPartitions (KIP-966): Metadata in pages, by rising names.
    pub struct DescribeTopicPartitionsRequest {
        /// Empty for all.
        topics: Vec<Named>;
        /// So many partitions at most.
        limit: i32 = 2_000, kafka("response_partition_limit");
        /// Where the last page ended.
        cursor: Option<Cursor>;
    }

    /// A topic or a user.
    pub struct Named {
        /// Its name.
        name: String;
    }

    /// The first partition of a page.
    pub struct Cursor {
        /// Topic.
        topic_name: String;
        /// Index.
        partition_index: i32;
    }

    /// Answer to DescribeTopicPartitions.
    pub struct DescribeTopicPartitionsResponse {
        unused throttle_time_ms: i32;
        /// This page.
        topics: Vec<DescribedTopic>;
        /// Null after the last page.
        next_cursor: Option<Cursor>;
    }

    /// A topic with those of its partitions that are on this page.
    pub struct DescribedTopic {
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// Name.
        name: Option<String>;
        /// Id.
        id: Uuid, kafka("topic_id");
        /// As in Metadata.
        is_internal: bool;
        /// Partitions.
        partitions: Vec<DescribedPartition>;
        /// See [`super::MetadataResponse::operations`].
        operations: i32 = OPERATIONS_OMITTED, kafka("topic_authorized_operations");
    }

    /// Where a partition lives.
    pub struct DescribedPartition {
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// Index.
        index: i32, kafka("partition_index");
        /// Leader, -1 for none.
        leader: NodeId, kafka("leader_id");
        /// Leader epoch.
        leader_epoch: i32 = -1;
        /// Replicas.
        replicas: Vec<NodeId>, kafka("replica_nodes");
        /// In-sync replicas.
        isr: Vec<NodeId>, kafka("isr_nodes");
        /// Others that hold all that is committed.
        elr: Option<Vec<NodeId>>, kafka("eligible_leader_replicas");
        /// Those that did before they stopped uncleanly.
        last_known_elr: Option<Vec<NodeId>>;
        /// Replicas on brokers that are fenced.
        offline_replicas: Vec<NodeId>;
    }
}

/// `max.request.partition.size.limit`: the most partitions on one page of DescribeTopicPartitions.
const PAGE_MAX: usize = 2_000;

impl DescribeTopicPartitionsRequest {
    /// The most partitions in its response.
    pub(crate) fn page_size(&self) -> usize {
        usize::try_from(self.limit).unwrap_or(0).clamp(1, PAGE_MAX)
    }

    /// Whether the cursor, if there is one, is at a partition of a topic that is asked for.
    pub(crate) fn has_valid_cursor(&self) -> bool {
        self.cursor.as_ref().is_none_or(|cursor| {
            let is_named = |it: &Named| it.name == cursor.topic_name;
            cursor.partition_index >= 0
                && (self.topics.is_empty() || self.topics.iter().any(is_named))
        })
    }
}
