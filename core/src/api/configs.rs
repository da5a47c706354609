//! The messages for configs: DescribeConfigs, AlterConfigs, IncrementalAlterConfigs and ListConfigResources.

use std::sync::Arc;

use super::topics::NewConfig;
use crate::codec::{Wire, Writer};
use crate::error_code::ErrorCode;
use crate::schema;

/// A config's value was set on the topic (Kafka's `ConfigSource`).
pub const SOURCE_TOPIC: i8 = 1;
/// It was set for this broker.
pub const SOURCE_BROKER: i8 = 2;
/// It was set for all brokers, by a request.
pub const SOURCE_CLUSTER: i8 = 3;
/// The broker was started with it.
pub const SOURCE_STATIC: i8 = 4;
/// A config has its default.
pub const SOURCE_DEFAULT: i8 = 5;
/// It was set on the group.
pub const SOURCE_GROUP: i8 = 8;

/// A topic has these configs (Kafka's `ConfigResource.Type`).
pub const RESOURCE_TOPIC: i8 = 2;
/// A broker has them, or, under an empty name, all brokers.
pub const RESOURCE_BROKER: i8 = 4;
/// The loggers of a Java broker.
pub const RESOURCE_LOGGER: i8 = 8;
/// A subscription to clients' metrics (KIP-714).
pub const RESOURCE_CLIENT_METRICS: i8 = 16;
/// A group has them.
pub const RESOURCE_GROUP: i8 = 32;

/// A config gets a value (Kafka's `AlterConfigOp.OpType`).
pub const OPERATION_SET: i8 = 0;
/// It gets its default back.
pub const OPERATION_DELETE: i8 = 1;
/// A list gets more items.
pub const OPERATION_APPEND: i8 = 2;
/// A list loses items.
pub const OPERATION_SUBTRACT: i8 = 3;

schema! {
    /// DescribeConfigs.
    pub struct DescribeConfigsRequest {
        /// Whose configs are asked for.
        resources: Vec<ConfigQuery>;
        /// Tell also the values that each one overrides (KIP-226).
        include_synonyms: bool;
        /// Tell also what each one means (KIP-569).
        include_documentation: bool, since(3);
    }

    /// Configs that are asked for of one topic or broker.
    pub struct ConfigQuery {
        /// Such as [`RESOURCE_TOPIC`].
        resource_type: i8;
        /// A topic's name, or a broker's id as text.
        resource_name: String;
        /// Names of configs; null for all.
        keys: Option<Vec<String>>, kafka("configuration_keys");
    }

    /// Answer to DescribeConfigs.
    pub struct DescribeConfigsResponse {
        unused throttle_time_ms: i32;
        /// Per resource.
        results: Vec<ResourceConfigs>;
    }

    /// The configs of one topic or broker.
    pub struct ResourceConfigs {
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// What went wrong, for people.
        error_message: Option<String>;
        /// As it was asked.
        resource_type: i8;
        /// As it was asked.
        resource_name: String;
        /// Empty on error.
        configs: Vec<DescribedConfig>;
        /// In a broker's answer about thousands of topics: the defaults that count where `configs` has no entry of
        /// that name. [`DescribeConfigsResponse::write_with_inherited`] sends both as one list.
        local inherited: Option<Arc<Vec<DescribedConfig>>>;
    }

    /// One config in force.
    pub struct DescribedConfig {
        /// Name.
        name: String;
        /// Value; null if it has none, or is a secret.
        value: Option<String>;
        /// No request can change it.
        read_only: bool;
        /// Where the value comes from, such as [`SOURCE_TOPIC`].
        source: i8 = -1, kafka("config_source");
        /// It is a secret.
        is_sensitive: bool;
        /// Every value that it has somewhere, the one in force first.
        synonyms: Vec<ConfigSynonym>;
        /// Kafka's `ConfigType`; 0 if unknown.
        config_type: i8, since(3);
        /// What it means.
        documentation: Option<String> = Some(String::new()), since(3);
    }

    /// A config's value at one of its sources.
    pub struct ConfigSynonym {
        /// Its name there.
        name: String;
        /// Its value there.
        value: Option<String>;
        /// Which source.
        source: i8;
    }
}

impl DescribeConfigsResponse {
    /// Writes the answer with each resource's inherited configs among its own. Their bytes are shared and not copied:
    /// the configs of 100,000 topics take over 100 MB on the wire.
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
            let (mut start, mut end) = (0, 0);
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
    /// AlterConfigs: what it does not name gets its default back.
    pub struct AlterConfigsRequest {
        /// Whose configs are replaced.
        resources: Vec<ConfigReplacement>;
        /// Check only.
        validate_only: bool;
    }

    /// All configs that one resource is to have set.
    pub struct ConfigReplacement {
        /// Such as [`RESOURCE_TOPIC`].
        resource_type: i8;
        /// Its name.
        resource_name: String;
        /// The configs.
        configs: Vec<NewConfig>;
    }

    /// Answer to AlterConfigs.
    pub struct AlterConfigsResponse {
        unused throttle_time_ms: i32;
        /// Per resource.
        results: Vec<ResourceAltered>, kafka("responses");
    }

    /// Outcome for one resource: all of its changes took effect, or none.
    pub struct ResourceAltered {
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// What went wrong, for people.
        error_message: Option<String>;
        /// As it was asked.
        resource_type: i8;
        /// As it was asked.
        resource_name: String;
    }

    /// IncrementalAlterConfigs (KIP-339): what it does not name stays.
    pub struct IncrementalAlterConfigsRequest {
        /// Whose configs change.
        resources: Vec<ConfigChanges>;
        /// Check only.
        validate_only: bool;
    }

    /// Changes to the configs of one resource.
    pub struct ConfigChanges {
        /// Such as [`RESOURCE_TOPIC`].
        resource_type: i8;
        /// Its name.
        resource_name: String;
        /// The changes; one for a config at most.
        configs: Vec<ConfigChange>;
    }

    /// A change of one config.
    pub struct ConfigChange {
        /// Name.
        name: String;
        /// Such as [`OPERATION_SET`].
        operation: i8, kafka("config_operation");
        /// Null only where the config is deleted.
        value: Option<String>;
    }

    /// Answer to IncrementalAlterConfigs.
    pub struct IncrementalAlterConfigsResponse {
        unused throttle_time_ms: i32;
        /// Per resource.
        results: Vec<ResourceAltered>, kafka("responses");
    }
}

schema! {
    /// ListConfigResources (KIP-1142).
    pub struct ListConfigResourcesRequest {
        /// Version 0 asks for subscriptions to clients' metrics alone.
        of_any_type: bool, implied_since(1);
        /// Types of resources; empty for all.
        resource_types: Vec<i8>, since(1);
    }

    /// Answer to ListConfigResources.
    pub struct ListConfigResourcesResponse {
        unused throttle_time_ms: i32;
        /// Outcome.
        error: ErrorCode, kafka("error_code");
        /// What has configs.
        resources: Vec<ConfigResource>, kafka("config_resources");
    }

    /// Something that has configs.
    pub struct ConfigResource {
        /// Its name.
        resource_name: String;
        /// Such as [`RESOURCE_TOPIC`].
        resource_type: i8 = RESOURCE_CLIENT_METRICS, since(1);
    }
}
