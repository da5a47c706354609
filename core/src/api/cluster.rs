//! The messages that describe the cluster: DescribeCluster, DescribeTopicPartitions, DescribeAcls, DescribeClientQuotas
//! and DescribeUserScramCredentials.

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

schema! {
    /// DescribeAcls (KIP-140). There is no authorizer. Web UIs show that as an empty list, and fail without the API.
    pub struct DescribeAclsRequest {
        unused resource_type_filter: i8;
        unused resource_name_filter: Option<String>;
        unused pattern_type_filter: i8;
        unused principal_filter: Option<String>;
        unused host_filter: Option<String>;
        unused operation: i8;
        unused permission_type: i8;
    }

    /// Answer to DescribeAcls.
    pub struct DescribeAclsResponse {
        unused throttle_time_ms: i32;
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// What went wrong, for people.
        error_message: Option<String>;
        unused resources: Vec<GuardedResource>;
    }

    /// The ACLs of one resource.
    pub struct GuardedResource {
        unused resource_type: i8;
        unused resource_name: String;
        unused pattern_type: i8;
        unused acls: Vec<Acl>;
    }

    /// One of them.
    pub struct Acl {
        unused principal: String;
        unused host: String;
        unused operation: i8;
        unused permission_type: i8;
    }
}

schema! {
    /// DescribeClientQuotas (KIP-546). Nobody has a quota.
    pub struct DescribeClientQuotasRequest {
        unused components: Vec<QuotaFilter>;
        unused strict: bool;
    }

    /// Whose quotas are asked for.
    pub struct QuotaFilter {
        unused entity_type: String;
        unused match_type: i8;
        unused name: Option<String>, kafka("_match");
    }

    /// Answer to DescribeClientQuotas.
    pub struct DescribeClientQuotasResponse {
        unused throttle_time_ms: i32;
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// What went wrong, for people.
        error_message: Option<String>;
        unused entries: Vec<QuotaEntry>;
    }

    /// The quotas of a user, a client id or both.
    pub struct QuotaEntry {
        unused entity: Vec<QuotaEntity>;
        unused values: Vec<Quota>;
    }

    /// A user or a client id.
    pub struct QuotaEntity {
        unused entity_type: String;
        unused entity_name: Option<String>;
    }

    /// One quota: its value is the bits of a float.
    pub struct Quota {
        unused key: String;
        unused value: u64;
    }
}

schema! {
    /// DescribeUserScramCredentials (KIP-554). There are no users.
    pub struct DescribeUserScramCredentialsRequest {
        /// Null or empty for all.
        users: Option<Vec<Named>>;
    }

    /// Answer to DescribeUserScramCredentials.
    pub struct DescribeUserScramCredentialsResponse {
        unused throttle_time_ms: i32;
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// What went wrong, for people.
        error_message: Option<String>;
        /// Each user once.
        users: Vec<DescribedUser>, kafka("results");
    }

    /// Outcome for one user.
    pub struct DescribedUser {
        /// Name.
        user: String;
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// What went wrong, for people.
        error_message: Option<String>;
        unused credential_infos: Vec<Credential>;
    }

    /// How a password is kept.
    pub struct Credential {
        unused mechanism: i8;
        unused iterations: i32;
    }
}
