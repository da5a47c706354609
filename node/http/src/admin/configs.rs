//! Lists and changes the configs of a topic, and lists those that apply to all brokers.

use seedlog_base::config::units;
use seedlog_client::topics::{configs_in, configs_request};
use seedlog_core::api::AclOperation::{AlterConfigs, DescribeConfigs};
use seedlog_core::api::*;
use serde::Deserialize;
use serde_json::{Value, json};

use super::requests::{self, ITEMS_MAX, change, url};
use crate::error::{ApiError, needs_on_cluster, needs_on_topic};
use crate::http_request::HttpRequest;
use crate::json::{List, Object};
use crate::reply::{self, Reply};
use crate::topics::cluster_id;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    name: String,
    value: Option<String>,
    operation: Option<Operation>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum Operation {
    Set,
    Delete,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AlterBody {
    data: List<Object<Config>, ITEMS_MAX>,
    validate_only: Option<bool>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SetBody {
    value: String,
}

impl Config {
    /// Converts a unit, as in `7d`.
    fn plain_value(&self) -> Option<String> {
        Some(units::plain(&self.name, self.value.as_ref()?))
    }

    pub fn of_new_topic(self) -> Result<NewConfig, ApiError> {
        if self.operation.is_some() {
            return Err(ApiError::invalid(
                "a config of a new topic has no operation",
            ));
        }
        Ok(NewConfig {
            value: self.plain_value(),
            name: self.name,
        })
    }

    fn into_change(self) -> ConfigChange {
        ConfigChange {
            operation: match self.operation {
                None | Some(Operation::Set) => OPERATION_SET,
                Some(Operation::Delete) => OPERATION_DELETE,
            },
            value: self.plain_value(),
            name: self.name,
        }
    }
}

fn source_name(source: i8) -> &'static str {
    match source {
        SOURCE_TOPIC => "DYNAMIC_TOPIC_CONFIG",
        SOURCE_BROKER => "DYNAMIC_BROKER_CONFIG",
        SOURCE_CLUSTER => "DYNAMIC_DEFAULT_BROKER_CONFIG",
        SOURCE_STATIC => "STATIC_BROKER_CONFIG",
        SOURCE_DEFAULT => "DEFAULT_CONFIG",
        _ => "UNKNOWN",
    }
}

/// `path` is where the config can be read.
fn config_json(http: &HttpRequest, kind: &str, path: &str, config: &DescribedConfig) -> Value {
    let synonyms = config.synonyms.iter();
    let synonyms = synonyms
        .map(|it| json!({"name": it.name, "value": it.value, "source": source_name(it.source)}));
    json!({
        "kind": kind,
        "metadata": {"self": url(http, path)},
        "cluster_id": cluster_id(http),
        "name": config.name,
        "value": config.value,
        "is_default": config.source == SOURCE_DEFAULT,
        "is_read_only": config.read_only,
        "is_sensitive": config.is_sensitive,
        "source": source_name(config.source),
        "synonyms": Value::from_iter(synonyms),
    })
}

fn topic_config_json(http: &HttpRequest, topic: &str, config: &DescribedConfig) -> Value {
    let path = format!("topics/{topic}/configs/{}", config.name);
    let mut object = config_json(http, "KafkaTopicConfig", &path, config);
    object["topic_name"] = topic.into();
    object
}

async fn describe(
    http: &HttpRequest,
    resource_type: i8,
    name: &str,
) -> Result<Vec<DescribedConfig>, ApiError> {
    let request = Request::DescribeConfigs(DescribeConfigsRequest {
        include_synonyms: true,
        ..configs_request(resource_type, name)
    });
    Ok(configs_in(http.client.call(request).await?, name)?)
}

fn find<'a>(
    configs: &'a [DescribedConfig],
    topic: &str,
    name: &str,
) -> Result<&'a DescribedConfig, ApiError> {
    let unknown = || ApiError::new(404, format!("topic {topic} has no config {name}"));
    configs
        .iter()
        .find(|it| it.name == name)
        .ok_or_else(unknown)
}

/// Answers an unknown name with 404, as Confluent's proxy does. A broker would reset such a config without a word.
async fn check_names(http: &HttpRequest, topic: &str, names: &[&str]) -> Result<(), ApiError> {
    match describe(http, RESOURCE_TOPIC, topic).await {
        // The core refuses the change too, and logs that denial.
        Err(error) if error.code == ApiError::FORBIDDEN => Ok(()),
        Err(error) => Err(error),
        Ok(all) => names
            .iter()
            .try_for_each(|it| find(&all, topic, it).map(drop)),
    }
}

pub async fn list_of_brokers(http: &HttpRequest) -> Result<Reply, ApiError> {
    const PATH: &str = "broker-configs";
    let configs = describe(http, RESOURCE_BROKER, "").await;
    let configs = configs.map_err(needs_on_cluster(DescribeConfigs))?;
    let each = (configs.iter()).map(|it| config_json(http, "KafkaClusterConfig", PATH, it));
    requests::list(http, "KafkaClusterConfigList", PATH, each)
}

pub async fn list(http: &HttpRequest, topic: &str) -> Result<Reply, ApiError> {
    let configs = describe(http, RESOURCE_TOPIC, topic).await;
    let configs = configs.map_err(needs_on_topic(DescribeConfigs, topic))?;
    let each = configs.iter().map(|it| topic_config_json(http, topic, it));
    let path = format!("topics/{topic}/configs");
    requests::list(http, "KafkaTopicConfigList", &path, each)
}

pub async fn get(http: &HttpRequest, topic: &str, name: &str) -> Result<Reply, ApiError> {
    let configs = describe(http, RESOURCE_TOPIC, topic).await;
    let configs = configs.map_err(needs_on_topic(DescribeConfigs, topic))?;
    http.json(&topic_config_json(
        http,
        topic,
        find(&configs, topic, name)?,
    ))
}

async fn send(
    http: &HttpRequest,
    topic: &str,
    configs: Vec<ConfigChange>,
    validate_only: bool,
) -> Result<Reply, ApiError> {
    let request = Request::IncrementalAlterConfigs(IncrementalAlterConfigsRequest {
        resources: vec![ConfigChanges {
            resource_type: RESOURCE_TOPIC,
            resource_name: topic.into(),
            configs,
        }],
        validate_only,
    });
    let altered = change(http, request, &format!("topic {topic}")).await;
    altered.map_err(needs_on_topic(AlterConfigs, topic))?;
    Ok(reply::no_content())
}

pub async fn alter(http: &mut HttpRequest, topic: &str) -> Result<Reply, ApiError> {
    let AlterBody {
        data: List(configs),
        validate_only,
    } = http.read_json().await?;
    let changes = Vec::from_iter(configs.into_iter().map(|Object(it)| it.into_change()));
    let resets = changes.iter().filter(|it| it.operation == OPERATION_DELETE);
    let names = Vec::from_iter(resets.map(|it| &it.name[..]));
    if !names.is_empty() {
        check_names(http, topic, &names).await?;
    }
    send(http, topic, changes, validate_only == Some(true)).await
}

async fn alter_one(http: &HttpRequest, topic: &str, config: Config) -> Result<Reply, ApiError> {
    check_names(http, topic, &[&config.name]).await?;
    send(http, topic, vec![config.into_change()], false).await
}

pub async fn set(http: &mut HttpRequest, topic: &str, name: &str) -> Result<Reply, ApiError> {
    let SetBody { value } = http.read_json().await?;
    let config = Config {
        name: name.into(),
        value: Some(value),
        operation: Some(Operation::Set),
    };
    alter_one(http, topic, config).await
}

pub async fn reset(http: &HttpRequest, topic: &str, name: &str) -> Result<Reply, ApiError> {
    let config = Config {
        name: name.into(),
        value: None,
        operation: Some(Operation::Delete),
    };
    alter_one(http, topic, config).await
}
