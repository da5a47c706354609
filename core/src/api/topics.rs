//! The messages that change topics: CreateTopics, DeleteTopics and CreatePartitions.

use super::topic_ref::TopicRef;
use crate::error_code::ErrorCode;
use crate::ids::{NodeId, Uuid};
use crate::schema;

schema! {
    /// CreateTopics.
    pub struct CreateTopicsRequest {
        /// Topics to create.
        topics: Vec<NewTopic>;
        /// How long the client waits, in milliseconds. What is not decided and durable by then is answered
        /// REQUEST_TIMED_OUT, topic by topic, and may still take effect: Kafka's controller does not take back
        /// what it has appended (`ControllerRequestContext.deadlineNs`).
        timeout_ms: i32;
        /// Check only.
        validate_only: bool;
    }

    /// A topic to create.
    pub struct NewTopic {
        /// Name.
        name: String;
        /// Partitions; -1 for the broker's default.
        partitions: i32, kafka("num_partitions");
        /// Replication factor; -1 for the default.
        replication_factor: i16;
        /// Manual assignment; empty for none.
        assignments: Vec<Assignment>;
        /// Configs to set.
        configs: Vec<NewConfig>;
    }

    /// Where a partition of a new topic is to live.
    pub struct Assignment {
        /// Partition index.
        index: i32, kafka("partition_index");
        /// Its replicas, the preferred leader first.
        brokers: Vec<NodeId>, kafka("broker_ids");
    }

    /// A config of a new topic.
    pub struct NewConfig {
        /// Name.
        name: String;
        /// Value; null is refused.
        value: Option<String>;
    }

    /// Answer to CreateTopics.
    pub struct CreateTopicsResponse {
        unused throttle_time_ms: i32;
        /// Per topic, in request order.
        topics: Vec<TopicCreated>;
    }

    /// Outcome for one topic of CreateTopics.
    pub struct TopicCreated {
        /// Name.
        name: String;
        /// Id; zero on error.
        id: Uuid, since(7), kafka("topic_id");
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// What went wrong, for people.
        error_message: Option<String>;
        /// Partitions created; -1 on error.
        partitions: i32 = -1, since(5), kafka("num_partitions");
        /// Replication factor; -1 on error.
        replication_factor: i16 = -1, since(5);
        /// Effective configs (KIP-525); this broker never sends null.
        configs: Option<Vec<EffectiveConfig>> = Some(Vec::new()), since(5);
        /// Why the counts and the configs are left out, although the topic was created.
        config_error: ErrorCode, since(5), tag(0), kafka("topic_config_error_code");
    }

    /// A config of a topic that was created.
    pub struct EffectiveConfig {
        /// Name.
        name: String;
        /// Value.
        value: Option<String>;
        unused read_only: bool;
        /// [`super::SOURCE_TOPIC`] or [`super::SOURCE_DEFAULT`].
        source: i8, kafka("config_source");
        unused is_sensitive: bool;
    }
}

schema! {
    /// DeleteTopics.
    pub struct DeleteTopicsRequest {
        /// Topics by name or id.
        topics: Vec<TopicToDelete>, since(6);
        /// What older versions have instead. `net` moves it to `topics`, and back.
        topic_names: Vec<String>, until(5);
        /// How long the client waits, in milliseconds; see [`CreateTopicsRequest::timeout_ms`].
        timeout_ms: i32;
    }

    /// A topic by its name or its id. Both, or neither, are answered INVALID_REQUEST.
    #[derive(PartialOrd, Ord)]
    pub struct TopicToDelete {
        /// Name; an empty one is a name that no topic has.
        name: Option<String>;
        /// Id, or zero.
        id: Uuid, kafka("topic_id");
    }

    /// Answer to DeleteTopics.
    pub struct DeleteTopicsResponse {
        unused throttle_time_ms: i32;
        /// Per topic, in request order.
        topics: Vec<TopicDeleted>, kafka("responses");
    }

    /// Outcome for one topic of DeleteTopics.
    pub struct TopicDeleted {
        /// Name; null if none was given and none is known.
        name: Option<String>, nullable_since(6);
        /// Id, or zero.
        id: Uuid, since(6), kafka("topic_id");
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// What went wrong, for people.
        error_message: Option<String>, since(5);
    }
}

impl NewConfig {
    /// This config with this value.
    pub fn new(name: &str, value: &str) -> NewConfig {
        NewConfig {
            name: name.to_string(),
            value: Some(value.to_string()),
        }
    }
}

impl NewTopic {
    pub(crate) fn refused(&self, error: ErrorCode, why: &str) -> TopicCreated {
        TopicCreated {
            name: self.name.clone(),
            error,
            error_message: Some(why.into()),
            ..TopicCreated::default()
        }
    }
}

impl TopicGrowth {
    pub(crate) fn refused(&self, error: ErrorCode, why: &str) -> TopicGrown {
        TopicGrown {
            name: self.name.clone(),
            error,
            error_message: Some(why.into()),
        }
    }
}

impl TopicToDelete {
    /// The answer that it was not deleted.
    pub(crate) fn refused(&self, error: ErrorCode, why: &str) -> TopicDeleted {
        // An empty name is told back only where it was looked up.
        let looked_up = error == ErrorCode::UnknownTopicOrPartition;
        TopicDeleted {
            name: self
                .name
                .clone()
                .filter(|name| looked_up || !name.is_empty()),
            id: self.id,
            error,
            error_message: Some(why.to_string()),
        }
    }
}

impl From<TopicRef> for TopicToDelete {
    fn from(topic: TopicRef) -> TopicToDelete {
        let (name, id) = topic.name_and_id();
        TopicToDelete { name, id }
    }
}

schema! {
    /// CreatePartitions.
    pub struct CreatePartitionsRequest {
        /// Topics that get more partitions.
        topics: Vec<TopicGrowth>;
        /// How long the client waits, in milliseconds; see [`CreateTopicsRequest::timeout_ms`].
        timeout_ms: i32;
        /// Check only.
        validate_only: bool;
    }

    /// More partitions for a topic.
    pub struct TopicGrowth {
        /// Name.
        name: String;
        /// Partitions that it has afterwards.
        total: i32, kafka("count");
        /// Manual assignment of the added ones.
        assignments: Option<Vec<AddedPartition>>;
    }

    /// Where an added partition is to live.
    pub struct AddedPartition {
        /// Its replicas, the preferred leader first.
        brokers: Vec<NodeId>, kafka("broker_ids");
    }

    /// Answer to CreatePartitions.
    pub struct CreatePartitionsResponse {
        unused throttle_time_ms: i32;
        /// Per topic, in request order.
        topics: Vec<TopicGrown>, kafka("results");
    }

    /// Outcome for one topic of CreatePartitions.
    pub struct TopicGrown {
        /// Name.
        name: String;
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// What went wrong, for people.
        error_message: Option<String>;
    }
}
