//! The messages that change topics: CreateTopics, DeleteTopics and CreatePartitions.

use super::topic_ref::TopicRef;
use crate::error_code::ErrorCode;
use crate::ids::{NodeId, Uuid};
use crate::schema;

schema! {
    /// The CreateTopics request.
    pub struct CreateTopicsRequest {
        /// The topics to create.
        topics: Vec<NewTopic>;
        /// The request's timeout, in ms. Each topic that is not decided and durable by then gets REQUEST_TIMED_OUT, but
        /// may still be created. Kafka's controller does not undo an append either
        /// (`ControllerRequestContext.deadlineNs`).
        timeout_ms: i32;
        /// Whether the broker only validates the request, and changes nothing.
        validate_only: bool;
    }

    /// A topic to create.
    pub struct NewTopic {
        /// The topic name.
        name: String;
        /// The number of partitions; -1 for the broker's default.
        partitions: i32, kafka("num_partitions");
        /// The replication factor; -1 for the broker's default.
        replication_factor: i16;
        /// A manual replica assignment; empty for none.
        assignments: Vec<Assignment>;
        /// The topic configs to set.
        configs: Vec<NewConfig>;
    }

    /// The replica assignment of one partition of a new topic.
    pub struct Assignment {
        /// The partition index.
        index: i32, kafka("partition_index");
        /// The replicas, with the preferred leader first.
        brokers: Vec<NodeId>, kafka("broker_ids");
    }

    /// A config of a new topic.
    pub struct NewConfig {
        /// The config name.
        name: String;
        /// The value. The broker rejects null.
        value: Option<String>;
    }

    /// The response to CreateTopics.
    pub struct CreateTopicsResponse {
        unused throttle_time_ms: i32;
        /// One entry per topic, in request order.
        topics: Vec<TopicCreated>;
    }

    /// The outcome for one topic of CreateTopics.
    pub struct TopicCreated {
        /// The topic name.
        name: String;
        /// The topic id; zero on error.
        id: Uuid, since(7), kafka("topic_id");
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
        /// The number of partitions created; -1 on error.
        partitions: i32 = -1, since(5), kafka("num_partitions");
        /// The replication factor; -1 on error.
        replication_factor: i16 = -1, since(5);
        /// The topic's effective configs (KIP-525). Seedlog never sends null.
        configs: Option<Vec<EffectiveConfig>> = Some(Vec::new()), since(5);
        /// The reason why the counts and the configs are omitted, although the topic was created.
        config_error: ErrorCode, since(5), tag(0), kafka("topic_config_error_code");
    }

    /// A config of a topic that was created.
    pub struct EffectiveConfig {
        /// The config name.
        name: String;
        /// The effective value.
        value: Option<String>;
        unused read_only: bool;
        /// [`super::SOURCE_TOPIC`] or [`super::SOURCE_DEFAULT`].
        source: i8, kafka("config_source");
        unused is_sensitive: bool;
    }
}

schema! {
    /// The DeleteTopics request.
    pub struct DeleteTopicsRequest {
        /// The topics to delete, by name or by id.
        topics: Vec<TopicToDelete>, since(6);
        /// The topic names of older versions. `net` converts between this field and `topics`.
        topic_names: Vec<String>, until(5);
        /// The request's timeout, in ms. See [`CreateTopicsRequest::timeout_ms`].
        timeout_ms: i32;
    }

    /// A topic, by its name or its id. An entry with both, or with neither, gets INVALID_REQUEST.
    #[derive(PartialOrd, Ord)]
    pub struct TopicToDelete {
        /// The topic name. An empty name is not null: it is the name of an unknown topic.
        name: Option<String>;
        /// The topic id, or zero.
        id: Uuid, kafka("topic_id");
    }

    /// The response to DeleteTopics.
    pub struct DeleteTopicsResponse {
        unused throttle_time_ms: i32;
        /// One entry per topic, in request order.
        topics: Vec<TopicDeleted>, kafka("responses");
    }

    /// The outcome for one topic of DeleteTopics.
    pub struct TopicDeleted {
        /// The topic name; null if the request had none and the id is unknown.
        name: Option<String>, nullable_since(6);
        /// The topic id, or zero.
        id: Uuid, since(6), kafka("topic_id");
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>, since(5);
    }
}

impl NewConfig {
    /// Creates a config with this name and value.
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
    /// Builds the result for a topic that was not deleted.
    pub(crate) fn refused(&self, error: ErrorCode, why: &str) -> TopicDeleted {
        // The response repeats an empty name only if the broker looked that name up.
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
    /// The CreatePartitions request.
    pub struct CreatePartitionsRequest {
        /// The topics that get more partitions.
        topics: Vec<TopicGrowth>;
        /// The request's timeout, in ms. See [`CreateTopicsRequest::timeout_ms`].
        timeout_ms: i32;
        /// Whether the broker only validates the request, and changes nothing.
        validate_only: bool;
    }

    /// One topic in a CreatePartitions request.
    pub struct TopicGrowth {
        /// The topic name.
        name: String;
        /// The total number of partitions after the change.
        total: i32, kafka("count");
        /// A manual replica assignment for the added partitions.
        assignments: Option<Vec<AddedPartition>>;
    }

    /// The replica assignment of one added partition.
    pub struct AddedPartition {
        /// The replicas, with the preferred leader first.
        brokers: Vec<NodeId>, kafka("broker_ids");
    }

    /// The response to CreatePartitions.
    pub struct CreatePartitionsResponse {
        unused throttle_time_ms: i32;
        /// One entry per topic, in request order.
        topics: Vec<TopicGrown>, kafka("results");
    }

    /// The outcome for one topic of CreatePartitions.
    pub struct TopicGrown {
        /// The topic name.
        name: String;
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
    }
}
