//! The Metadata request and response.

use super::topic_ref::TopicRef;
use crate::codec::NEVER;
use crate::error_code::ErrorCode;
use crate::ids::{NodeId, Uuid};
use crate::schema;

schema! {
    /// Metadata.
    pub struct MetadataRequest {
        /// Topics asked for; `None` means all. (v0's empty list means all: `net` maps it.) Where one of them
        /// has an id, those without are neither told of nor created: see [`MetadataRequest::is_by_id`].
        topics: Option<Vec<WantedTopic>>, nullable_since(1);
        /// Create topics that do not exist.
        allow_auto_topic_creation: bool = true, since(4);
        /// What the client may do with the cluster is asked (KIP-430).
        cluster_operations: bool, since(8), until(10), kafka("include_cluster_authorized_operations");
        /// What it may do with each topic is asked.
        topic_operations: bool, since(8), kafka("include_topic_authorized_operations");
        /// A topic has an id, or null for a name, in v10 or v11, which have the fields but give them no
        /// meaning: all topics are answered INVALID_REQUEST, and none is created
        /// (`KafkaApis.handleTopicMetadataRequest`).
        local badly_named: bool;
    }

    /// A topic that Metadata is asked about.
    pub struct WantedTopic {
        /// Id, or zero.
        id: Uuid, since(10), kafka("topic_id");
        /// Name; it does not count beside an id.
        name: Option<String>, nullable_since(10);
    }
}

impl MetadataRequest {
    /// An id is given: only ids count then (`KafkaApis.handleTopicMetadataRequest`, `useTopicId`).
    pub fn is_by_id(&self) -> bool {
        let topics = self.topics.as_deref().unwrap_or_default();
        !self.badly_named && topics.iter().any(|topic| !topic.id.is_zero())
    }
}

impl WantedTopic {
    /// Its name; empty for null.
    pub fn name(&self) -> &str {
        self.name.as_deref().unwrap_or_default()
    }
}

impl From<TopicRef> for WantedTopic {
    fn from(topic: TopicRef) -> WantedTopic {
        let (name, id) = topic.name_and_id();
        WantedTopic { name, id }
    }
}

/// In place of what a client may do, where it did not ask.
pub const OPERATIONS_OMITTED: i32 = i32::MIN;

schema! {
    /// Answer to Metadata.
    pub struct MetadataResponse {
        unused throttle_time_ms: i32, since(3);
        /// Brokers.
        brokers: Vec<Endpoint>;
        /// Cluster id, as Kafka prints it.
        cluster_id: Option<String>, since(2);
        /// The controller.
        controller: NodeId = NodeId(-1), since(1), kafka("controller_id");
        /// Topics.
        topics: Vec<TopicMetadata>;
        /// What the client may do with the cluster, one bit for each of Kafka's `AclOperation`s.
        operations: i32 = OPERATIONS_OMITTED, since(8), until(10), kafka("cluster_authorized_operations");
        unused error_code: ErrorCode, since(13);
    }

    /// Where a broker is reached.
    pub struct Endpoint {
        /// The broker.
        node: NodeId, kafka("node_id");
        /// `None`: where the client's connection reached it; `net` puts in that host and port.
        host: Option<String>, nullable_since(NEVER);
        /// Port.
        port: i32;
        /// Its `broker.rack`.
        rack: Option<String>, since(1);
    }

    /// One topic of a Metadata answer.
    pub struct TopicMetadata {
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// Name; null where the topic was asked for by an id that nobody has.
        name: Option<String>, nullable_since(12);
        /// Id; zero for a name that nobody has.
        id: Uuid, since(10), kafka("topic_id");
        /// Internal topics are hidden from plain listings by clients.
        is_internal: bool, since(1);
        /// Partitions by index.
        partitions: Vec<PartitionMetadata>;
        /// What the client may do with the topic: see [`MetadataResponse::operations`].
        operations: i32 = OPERATIONS_OMITTED, since(8), kafka("topic_authorized_operations");
    }

    /// One partition of a Metadata answer.
    pub struct PartitionMetadata {
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// Index.
        index: i32, kafka("partition_index");
        /// Leader, -1 for none.
        leader: NodeId, kafka("leader_id");
        /// Leader epoch.
        leader_epoch: i32 = -1, since(7);
        /// Replicas.
        replicas: Vec<NodeId>, kafka("replica_nodes");
        /// In-sync replicas.
        isr: Vec<NodeId>, kafka("isr_nodes");
        /// Replicas on brokers that are fenced.
        offline_replicas: Vec<NodeId>, since(5);
    }
}

impl TopicMetadata {
    /// Its name; empty for null.
    pub fn name(&self) -> &str {
        self.name.as_deref().unwrap_or_default()
    }
}
