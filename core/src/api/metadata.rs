//! The Metadata request and response.

use super::topic_ref::TopicRef;
use crate::codec::NEVER;
use crate::error_code::ErrorCode;
use crate::ids::{NodeId, Uuid};
use crate::schema;

schema! {
    /// The Metadata request.
    pub struct MetadataRequest {
        /// The topics to describe; `None` for all. `net` maps the empty list of v0 to `None`. If any topic has an id,
        /// the topics without one are neither described nor created: see [`MetadataRequest::is_by_id`].
        topics: Option<Vec<WantedTopic>>, nullable_since(1);
        /// Whether the broker may create requested topics that do not exist.
        allow_auto_topic_creation: bool = true, since(4);
        /// Whether to return the client's authorized operations on the cluster (KIP-430).
        cluster_operations: bool, since(8), until(10), kafka("include_cluster_authorized_operations");
        /// Whether to return the client's authorized operations on each topic.
        topic_operations: bool, since(8), kafka("include_topic_authorized_operations");
        /// Whether a topic has an id or a null name in v10 or v11, which define these fields but do not support them.
        /// Every topic then gets INVALID_REQUEST, and none is created (`KafkaApis.handleTopicMetadataRequest`).
        local badly_named: bool;
    }

    /// A topic in a Metadata request.
    pub struct WantedTopic {
        /// The topic id, or zero.
        id: Uuid, since(10), kafka("topic_id");
        /// The topic name. The broker ignores it if there is an id.
        name: Option<String>, nullable_since(10);
    }
}

impl MetadataRequest {
    /// Whether any topic has an id. Only the ids count then (`KafkaApis.handleTopicMetadataRequest`, `useTopicId`).
    pub fn is_by_id(&self) -> bool {
        let topics = self.topics.as_deref().unwrap_or_default();
        !self.badly_named && topics.iter().any(|topic| !topic.id.is_zero())
    }
}

impl WantedTopic {
    /// Returns the topic name, or an empty string for null.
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

/// The value of an authorized-operations field if the client did not request it.
pub const OPERATIONS_OMITTED: i32 = i32::MIN;

schema! {
    /// The response to Metadata.
    pub struct MetadataResponse {
        unused throttle_time_ms: i32, since(3);
        /// The brokers and their addresses.
        brokers: Vec<Endpoint>;
        /// The cluster id, as Kafka prints it.
        cluster_id: Option<String>, since(2);
        /// The controller.
        controller: NodeId = NodeId(-1), since(1), kafka("controller_id");
        /// One entry per topic.
        topics: Vec<TopicMetadata>;
        /// The client's authorized operations on the cluster, with one bit for each of Kafka's `AclOperation`s.
        operations: i32 = OPERATIONS_OMITTED, since(8), until(10), kafka("cluster_authorized_operations");
        unused error_code: ErrorCode, since(13);
    }

    /// The address of a broker.
    pub struct Endpoint {
        /// The broker.
        node: NodeId, kafka("node_id");
        /// The host. For `None`, `net` fills in the host and port at which the client's connection reached the broker.
        host: Option<String>, nullable_since(NEVER);
        /// The port.
        port: i32;
        /// The broker's `broker.rack`.
        rack: Option<String>, since(1);
    }

    /// One topic of a Metadata response.
    pub struct TopicMetadata {
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// The topic name; null if the request had an unknown topic id.
        name: Option<String>, nullable_since(12);
        /// The topic id; zero if the request had an unknown name.
        id: Uuid, since(10), kafka("topic_id");
        /// Whether the topic is internal. Clients hide internal topics from default listings.
        is_internal: bool, since(1);
        /// The partitions, in index order.
        partitions: Vec<PartitionMetadata>;
        /// The client's authorized operations on the topic. See [`MetadataResponse::operations`].
        operations: i32 = OPERATIONS_OMITTED, since(8), kafka("topic_authorized_operations");
    }

    /// One partition of a Metadata response.
    pub struct PartitionMetadata {
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// The partition index.
        index: i32, kafka("partition_index");
        /// The leader; -1 for none.
        leader: NodeId, kafka("leader_id");
        /// The leader epoch.
        leader_epoch: i32 = -1, since(7);
        /// The assigned replicas.
        replicas: Vec<NodeId>, kafka("replica_nodes");
        /// The in-sync replicas.
        isr: Vec<NodeId>, kafka("isr_nodes");
        /// The replicas on fenced brokers.
        offline_replicas: Vec<NodeId>, since(5);
    }
}

impl TopicMetadata {
    /// Returns the topic name, or an empty string for null.
    pub fn name(&self) -> &str {
        self.name.as_deref().unwrap_or_default()
    }
}
