//! DescribeConfigs.

use crate::error_code::ErrorCode;
use crate::schema;

/// A config's value was set on the topic (Kafka's `ConfigSource`).
pub const SOURCE_TOPIC: i8 = 1;
/// A config has its default.
pub const SOURCE_DEFAULT: i8 = 5;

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
        /// 2 for a topic, 4 for a broker.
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
