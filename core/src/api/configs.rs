//! The messages for configs: DescribeConfigs, AlterConfigs, IncrementalAlterConfigs and ListConfigResources.

use std::sync::Arc;

use super::topics::NewConfig;
use crate::codec::{Wire, Writer};
use crate::error_code::ErrorCode;
use crate::schema;

/// The source of a value that was set on the topic (Kafka's `ConfigSource`).
pub const SOURCE_TOPIC: i8 = 1;
/// The source of a value that was set dynamically for this broker.
pub const SOURCE_BROKER: i8 = 2;
/// The source of a value that was set dynamically for all brokers.
pub const SOURCE_CLUSTER: i8 = 3;
/// The source of a value with which the broker was started.
pub const SOURCE_STATIC: i8 = 4;
/// The source of a default value.
pub const SOURCE_DEFAULT: i8 = 5;
/// The source of a value that was set on the group.
pub const SOURCE_GROUP: i8 = 8;

/// The resource type of a topic (Kafka's `ConfigResource.Type`).
pub const RESOURCE_TOPIC: i8 = 2;
/// The resource type of a broker. An empty resource name means all brokers.
pub const RESOURCE_BROKER: i8 = 4;
/// The resource type of a Java broker's loggers.
pub const RESOURCE_LOGGER: i8 = 8;
/// The resource type of a client metrics subscription (KIP-714).
pub const RESOURCE_CLIENT_METRICS: i8 = 16;
/// The resource type of a group.
pub const RESOURCE_GROUP: i8 = 32;

/// The operation that sets a config's value (Kafka's `AlterConfigOp.OpType`).
pub const OPERATION_SET: i8 = 0;
/// The operation that resets a config to its default.
pub const OPERATION_DELETE: i8 = 1;
/// The operation that adds items to a list config.
pub const OPERATION_APPEND: i8 = 2;
/// The operation that removes items from a list config.
pub const OPERATION_SUBTRACT: i8 = 3;

schema! {
    /// The DescribeConfigs request.
    pub struct DescribeConfigsRequest {
        /// The resources whose configs to describe.
        resources: Vec<ConfigQuery>;
        /// Whether to return the values that each config overrides too (KIP-226).
        include_synonyms: bool;
        /// Whether to return each config's documentation (KIP-569).
        include_documentation: bool, since(3);
    }

    /// One resource in a DescribeConfigs request, such as a topic or a broker.
    pub struct ConfigQuery {
        /// The resource type, such as [`RESOURCE_TOPIC`].
        resource_type: i8;
        /// A topic's name, or a broker's id as text.
        resource_name: String;
        /// The names of the configs to describe; null for all.
        keys: Option<Vec<String>>, kafka("configuration_keys");
    }

    /// The response to DescribeConfigs.
    pub struct DescribeConfigsResponse {
        unused throttle_time_ms: i32;
        /// One entry per resource.
        results: Vec<ResourceConfigs>;
    }

    /// The configs of one resource.
    pub struct ResourceConfigs {
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
        /// The resource type from the request.
        resource_type: i8;
        /// The resource name from the request.
        resource_name: String;
        /// The configs; empty on error.
        configs: Vec<DescribedConfig>;
        /// The shared defaults in a response about thousands of topics. A default applies unless `configs` has an entry
        /// of its name. [`DescribeConfigsResponse::write_with_inherited`] sends both as one list.
        local inherited: Option<Arc<Vec<DescribedConfig>>>;
    }

    /// One config in force.
    pub struct DescribedConfig {
        /// The config name.
        name: String;
        /// The value; null if the config has none, or is sensitive.
        value: Option<String>;
        /// Whether no request can change the config.
        read_only: bool;
        /// The source of the value, such as [`SOURCE_TOPIC`].
        source: i8 = -1, kafka("config_source");
        /// Whether the value is a secret.
        is_sensitive: bool;
        /// The config's value at each of its sources, with the effective one first.
        synonyms: Vec<ConfigSynonym>;
        /// Kafka's `ConfigType`; 0 if unknown.
        config_type: i8, since(3);
        /// The config's documentation.
        documentation: Option<String> = Some(String::new()), since(3);
    }

    /// A config's value at one of its sources.
    pub struct ConfigSynonym {
        /// The config's name at this source.
        name: String;
        /// The config's value at this source.
        value: Option<String>;
        /// The source, such as [`SOURCE_TOPIC`].
        source: i8;
    }
}

impl DescribeConfigsResponse {
    /// Encodes the response, and merges each resource's inherited configs with its own. The inherited bytes are shared,
    /// not copied, because the configs of 100,000 topics take over 100 MB on the wire.
    pub fn write_with_inherited(&self, writer: &mut Writer) {
        let Some(defaults) = self.results.iter().find_map(|it| it.inherited.as_ref()) else {
            return self.write(writer);
        };
        let each = Vec::from_iter(
            defaults
                .iter()
                .map(|it| writer.apart(|writer| it.write(writer))),
        );
        let shared = bytes::Bytes::from(each.concat());
        let throttle_time_ms = 0i32;
        throttle_time_ms.write(writer);
        writer.count(self.results.len());
        for result in &self.results {
            if result.inherited.is_none() {
                result.write(writer);
                continue;
            }
            result.error.write(writer);
            result.error_message.write(writer);
            result.resource_type.write(writer);
            result.resource_name.write(writer);
            let is_own =
                |default: &DescribedConfig| result.configs.iter().any(|it| it.name == default.name);
            writer.count(result.configs.len() + defaults.iter().filter(|it| !is_own(it)).count());
            result.configs.iter().for_each(|it| it.write(writer));
            let mut start = 0;
            let mut end = 0;
            for (default, bytes) in defaults.iter().zip(&each) {
                if is_own(default) {
                    writer.shared(shared.slice(start..end));
                    start = end + bytes.len();
                }
                end += bytes.len();
            }
            writer.shared(shared.slice(start..end));
            writer.tagged(&[]);
        }
        writer.tagged(&[]);
    }
}

schema! {
    /// The AlterConfigs request. It resets a resource's configs that it omits to their defaults.
    pub struct AlterConfigsRequest {
        /// The resources whose configs are replaced.
        resources: Vec<ConfigReplacement>;
        /// Whether the broker only validates the request, and changes nothing.
        validate_only: bool;
    }

    /// The complete new set of configs for one resource.
    pub struct ConfigReplacement {
        /// The resource type, such as [`RESOURCE_TOPIC`].
        resource_type: i8;
        /// The resource name.
        resource_name: String;
        /// The configs.
        configs: Vec<NewConfig>;
    }

    /// The response to AlterConfigs.
    pub struct AlterConfigsResponse {
        unused throttle_time_ms: i32;
        /// One entry per resource.
        results: Vec<ResourceAltered>, kafka("responses");
    }

    /// The outcome for one resource. Either all of its changes took effect, or none.
    pub struct ResourceAltered {
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// A readable explanation of the error.
        error_message: Option<String>;
        /// The resource type from the request.
        resource_type: i8;
        /// The resource name from the request.
        resource_name: String;
    }

    /// The IncrementalAlterConfigs request (KIP-339). The configs that it omits keep their values.
    pub struct IncrementalAlterConfigsRequest {
        /// The resources whose configs change.
        resources: Vec<ConfigChanges>;
        /// Whether the broker only validates the request, and changes nothing.
        validate_only: bool;
    }

    /// The changes to the configs of one resource.
    pub struct ConfigChanges {
        /// The resource type, such as [`RESOURCE_TOPIC`].
        resource_type: i8;
        /// The resource name.
        resource_name: String;
        /// The changes, at most one per config.
        configs: Vec<ConfigChange>;
    }

    /// A change of one config.
    pub struct ConfigChange {
        /// The config name.
        name: String;
        /// The operation, such as [`OPERATION_SET`].
        operation: i8, kafka("config_operation");
        /// The value. It may be null only if the config is deleted.
        value: Option<String>;
    }

    /// The response to IncrementalAlterConfigs.
    pub struct IncrementalAlterConfigsResponse {
        unused throttle_time_ms: i32;
        /// One entry per resource.
        results: Vec<ResourceAltered>, kafka("responses");
    }
}

schema! {
    /// The ListConfigResources request (KIP-1142).
    pub struct ListConfigResourcesRequest {
        /// Whether the request may list any resource type. Version 0 lists only client metrics subscriptions.
        of_any_type: bool, implied_since(1);
        /// The resource types to list; empty for all.
        resource_types: Vec<i8>, since(1);
    }

    /// The response to ListConfigResources.
    pub struct ListConfigResourcesResponse {
        unused throttle_time_ms: i32;
        /// The error, or NONE on success.
        error: ErrorCode, kafka("error_code");
        /// The resources that have configs.
        resources: Vec<ConfigResource>, kafka("config_resources");
    }

    /// A resource that has configs.
    pub struct ConfigResource {
        /// The resource name.
        resource_name: String;
        /// The resource type, such as [`RESOURCE_TOPIC`].
        resource_type: i8 = RESOURCE_CLIENT_METRICS, since(1);
    }
}

impl ConfigReplacement {
    /// Converts the resource to incremental changes, with a SET for each of its configs.
    pub(crate) fn as_changes(&self) -> ConfigChanges {
        let set = |it: &NewConfig| ConfigChange {
            name: it.name.clone(),
            operation: OPERATION_SET,
            value: it.value.clone(),
        };
        ConfigChanges {
            resource_type: self.resource_type,
            resource_name: self.resource_name.clone(),
            configs: self.configs.iter().map(set).collect(),
        }
    }
}
