//! The messages that describe the cluster: DescribeCluster and DescribeTopicPartitions.

use super::metadata::OPERATIONS_OMITTED;
use crate::codec::NEVER;
use crate::error_code::ErrorCode;
use crate::ids::{NodeId, Uuid};
use crate::schema;

schema! {
    /// The DescribeCluster request (KIP-700).
    pub struct DescribeClusterRequest {
        /// Whether to return the client's authorized operations on the cluster.
        operations: bool, kafka("include_cluster_authorized_operations");
        /// The nodes to describe: 1 for brokers, 2 for controllers (KIP-919).
        endpoint_type: i8 = 1, since(1);
        /// Whether to list fenced brokers too (KIP-1073).
        include_fenced_brokers: bool, since(2);
    }

    /// The response to DescribeCluster.
    pub struct DescribeClusterResponse {
        unused throttle_time_ms: i32;
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
        /// The kind of node in `brokers`: 1 for brokers, 2 for controllers.
        endpoint_type: i8 = 1, since(1);
        /// The cluster id, as Kafka prints it.
        cluster_id: String;
        /// The controller.
        controller: NodeId = NodeId(-1), kafka("controller_id");
        /// The brokers and their addresses.
        brokers: Vec<DescribedBroker>;
        /// See [`super::MetadataResponse::operations`].
        operations: i32 = OPERATIONS_OMITTED, kafka("cluster_authorized_operations");
    }

    /// A broker and its address.
    pub struct DescribedBroker {
        /// The broker.
        node: NodeId, kafka("broker_id");
        /// The host. See [`super::Endpoint::host`].
        host: Option<String>, nullable_since(NEVER);
        /// The port.
        port: i32;
        /// The broker's `broker.rack`.
        rack: Option<String>;
        /// Whether the controller has fenced the broker.
        is_fenced: bool, since(2);
    }
}

schema! {
    /// The DescribeTopicPartitions request (KIP-966): topic metadata in pages, sorted by topic name.
    pub struct DescribeTopicPartitionsRequest {
        /// The topics to describe; empty for all.
        topics: Vec<Named>;
        /// The maximum number of partitions in the response.
        limit: i32 = 2_000, kafka("response_partition_limit");
        /// The `next_cursor` of the previous page; null for the first page.
        cursor: Option<Cursor>;
    }

    /// The name of a topic or a user.
    pub struct Named {
        /// The name.
        name: String;
    }

    /// The first partition of a page.
    pub struct Cursor {
        /// The topic name.
        topic_name: String;
        /// The partition index.
        partition_index: i32;
    }

    /// The response to DescribeTopicPartitions.
    pub struct DescribeTopicPartitionsResponse {
        unused throttle_time_ms: i32;
        /// The topics on this page.
        topics: Vec<DescribedTopic>;
        /// The start of the next page; null after the last page.
        next_cursor: Option<Cursor>;
    }

    /// A topic, with the partitions that are on this page.
    pub struct DescribedTopic {
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// The topic name.
        name: Option<String>;
        /// The topic id.
        id: Uuid, kafka("topic_id");
        /// Whether the topic is internal.
        is_internal: bool;
        /// The partitions on this page.
        partitions: Vec<DescribedPartition>;
        /// See [`super::MetadataResponse::operations`].
        operations: i32 = OPERATIONS_OMITTED, kafka("topic_authorized_operations");
    }

    /// The leader and the replicas of a partition.
    pub struct DescribedPartition {
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// The partition index.
        index: i32, kafka("partition_index");
        /// The leader; -1 for none.
        leader: NodeId, kafka("leader_id");
        /// The leader epoch.
        leader_epoch: i32 = -1;
        /// The assigned replicas.
        replicas: Vec<NodeId>, kafka("replica_nodes");
        /// The in-sync replicas.
        isr: Vec<NodeId>, kafka("isr_nodes");
        /// The eligible leader replicas: replicas outside the ISR that hold all committed records.
        elr: Option<Vec<NodeId>>, kafka("eligible_leader_replicas");
        /// The replicas that were in the ELR until they shut down uncleanly.
        last_known_elr: Option<Vec<NodeId>>;
        /// The replicas on fenced brokers.
        offline_replicas: Vec<NodeId>;
    }
}

/// `max.request.partition.size.limit`: the most partitions on one page of DescribeTopicPartitions.
const PAGE_MAX: usize = 2_000;

impl DescribeTopicPartitionsRequest {
    /// Returns the maximum number of partitions in the response.
    pub(crate) fn page_size(&self) -> usize {
        usize::try_from(self.limit).unwrap_or(0).clamp(1, PAGE_MAX)
    }

    /// Whether the cursor, if there is one, is at a partition of a requested topic.
    pub(crate) fn has_valid_cursor(&self) -> bool {
        self.cursor.as_ref().is_none_or(|cursor| {
            let is_named = |it: &Named| it.name == cursor.topic_name;
            cursor.partition_index >= 0
                && (self.topics.is_empty() || self.topics.iter().any(is_named))
        })
    }
}
