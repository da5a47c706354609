//! Lists, creates, configures, grows, trims and deletes topics.

use std::collections::BTreeMap;

use hyper::StatusCode;
use seedlog_base::config::units;
use seedlog_client::error::check_response;
use seedlog_client::position::Position;
use seedlog_client::response;
use seedlog_client::topics::{
    configs_in, configs_request, create_partitions_request, delete_records_requests,
    delete_topic_request,
};
use seedlog_core::api::AclOperation::{
    Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs,
};
use seedlog_core::api::*;
use seedlog_core::ids::NodeId;
use seedlog_net::consumer::metadata_request;
use serde::Deserialize;
use serde_json::{json, Value};

use super::positions::{in_each, plan, PARTITIONS_MAX};
use super::requests::{self, change, url, ITEMS_MAX, TIMEOUT_MS};
use crate::call::Call;
use crate::client::with_retries;
use crate::error::{needs_on_topic, ApiError};
use crate::json::{List, Object};
use crate::reply::{self, Reply};
use crate::scalars::{Integer, Parsed};
use crate::topics::cluster_id;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CreateBody {
    topic_name: String,
    partitions_count: Option<Integer<i32>>,
    replication_factor: Option<Integer<i16>>,
    replicas_assignments: Option<BTreeMap<i32, List<Integer<i32>, ITEMS_MAX>>>,
    configs: Option<List<Object<Config>, ITEMS_MAX>>,
    validate_only: Option<bool>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Config {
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
struct GrowBody {
    partitions_count: Integer<i32>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TrimBody {
    to: Option<Parsed<Position>>,
    offsets: Option<List<Object<NewStart>, PARTITIONS_MAX>>,
    partition_id: Option<Integer<i32>>,
    validate_only: Option<bool>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewStart {
    partition_id: Integer<i32>,
    offset: Integer<u64>,
}

impl Config {
    /// Converts a unit, as in `7d`.
    fn plain_value(&self) -> Option<String> {
        Some(units::plain(&self.name, self.value.as_ref()?))
    }
}

/// The fields of a topic that its JSON shows.
struct Summary<'a> {
    name: &'a str,
    is_internal: bool,
    partitions: i32,
    replicas: i16,
}

impl Summary<'_> {
    fn of(topic: &TopicMetadata) -> Summary<'_> {
        Summary {
            name: topic.name(),
            is_internal: topic.is_internal,
            partitions: topic.partitions.len() as i32,
            replicas: topic
                .partitions
                .first()
                .map_or(0, |it| it.replicas.len() as i16),
        }
    }

    fn to_json(&self, call: &Call) -> Value {
        let (name, cluster) = (self.name, cluster_id(call));
        let own = url(call, &format!("topics/{name}"));
        json!({
            "kind": "KafkaTopic",
            "metadata": {"self": own, "resource_name": format!("crn:///kafka={cluster}/topic={name}")},
            "cluster_id": cluster,
            "topic_name": name,
            "is_internal": self.is_internal,
            "replication_factor": self.replicas,
            "partitions_count": self.partitions,
            "partitions": {"related": format!("{}/topics/{name}/partitions", call.base_url)},
            "configs": {"related": format!("{own}/configs")},
            "partition_reassignments": {"related": null},
        })
    }
}

pub async fn list(call: &Call) -> Result<Reply, ApiError> {
    let mut request = metadata_request(None);
    request.topics = None;
    let topics = call.client.metadata(request).await?.topics;
    let listed = topics.iter().filter(|it| !it.is_internal);
    let listed = listed.map(|it| Summary::of(it).to_json(call));
    requests::list(call, "KafkaTopicList", "topics", listed)
}

pub async fn describe(call: &Call, name: &str) -> Result<Reply, ApiError> {
    let topic = call.client.topic(name, false).await;
    let topic = topic.map_err(needs_on_topic(Describe, name))?;
    call.json(&Summary::of(&topic).to_json(call))
}

pub async fn create(call: &mut Call) -> Result<Reply, ApiError> {
    let body: CreateBody = call.read_json().await?;
    let name = &body.topic_name;
    let assignments = body.replicas_assignments.into_iter().flatten();
    let assignments = assignments.map(|(index, List(nodes))| Assignment {
        index,
        brokers: nodes.into_iter().map(|Integer(it)| NodeId(it)).collect(),
    });
    let List(configs) = body.configs.unwrap_or_default();
    if configs.iter().any(|Object(it)| it.operation.is_some()) {
        return Err(ApiError::invalid(
            "a config of a new topic has no operation",
        ));
    }
    let configs = configs.into_iter().map(|Object(it)| NewConfig {
        value: it.plain_value(),
        name: it.name,
    });
    let topic = NewTopic {
        name: name.clone(),
        partitions: body.partitions_count.map_or(-1, |Integer(it)| it),
        replication_factor: body.replication_factor.map_or(-1, |Integer(it)| it),
        assignments: assignments.collect(),
        configs: configs.collect(),
    };
    let validate_only = body.validate_only.unwrap_or(false);
    let request = Request::CreateTopics(CreateTopicsRequest {
        topics: vec![topic],
        timeout_ms: TIMEOUT_MS,
        validate_only,
    });
    let response = change(call, request, &format!("topic {name}")).await;
    let response = response.map_err(needs_on_topic(Create, name))?;
    let created = response!(CreateTopics, response)
        .topics
        .pop()
        .unwrap_or_default();
    let summary = Summary {
        name,
        is_internal: false,
        partitions: created.partitions,
        replicas: created.replication_factor,
    };
    let mut reply = call.json(&summary.to_json(call))?;
    if !validate_only {
        *reply.status_mut() = StatusCode::CREATED;
    }
    Ok(reply)
}

pub async fn grow(call: &mut Call, name: &str) -> Result<Reply, ApiError> {
    let GrowBody {
        partitions_count: Integer(partitions),
    } = call.read_json().await?;
    let grow = async {
        let topic = call.client.topic(name, false).await?;
        let request = create_partitions_request(name, partitions, TIMEOUT_MS);
        change(
            call,
            Request::CreatePartitions(request),
            &format!("topic {name}"),
        )
        .await?;
        let grown = Summary {
            partitions,
            ..Summary::of(&topic)
        };
        call.json(&grown.to_json(call))
    };
    grow.await.map_err(needs_on_topic(Alter, name))
}

pub async fn delete(call: &Call, name: &str) -> Result<Reply, ApiError> {
    let request = delete_topic_request(name, TIMEOUT_MS);
    let deleted = change(call, request, &format!("topic {name}")).await;
    deleted.map_err(needs_on_topic(Delete, name))?;
    Ok(reply::no_content())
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

pub async fn configs(call: &Call, name: &str) -> Result<Reply, ApiError> {
    let request = Request::DescribeConfigs(DescribeConfigsRequest {
        include_synonyms: true,
        ..configs_request(RESOURCE_TOPIC, name)
    });
    let configs = configs_in(call.client.call(request).await?, name).map_err(ApiError::from);
    let configs = configs.map_err(needs_on_topic(DescribeConfigs, name))?;
    let path = format!("topics/{name}/configs");
    let each = configs.iter().map(|config| {
        let synonyms = config.synonyms.iter();
        let synonyms = synonyms.map(
            |it| json!({"name": it.name, "value": it.value, "source": source_name(it.source)}),
        );
        json!({
            "kind": "KafkaTopicConfig",
            "metadata": {"self": url(call, &path)},
            "cluster_id": cluster_id(call),
            "topic_name": name,
            "name": config.name,
            "value": config.value,
            "is_default": config.source == SOURCE_DEFAULT,
            "is_read_only": config.read_only,
            "is_sensitive": config.is_sensitive,
            "source": source_name(config.source),
            "synonyms": Value::from_iter(synonyms),
        })
    });
    requests::list(call, "KafkaTopicConfigList", &path, each)
}

pub async fn alter_configs(call: &mut Call, name: &str) -> Result<Reply, ApiError> {
    let AlterBody {
        data: List(configs),
        validate_only,
    } = call.read_json().await?;
    let configs = configs.into_iter().map(|Object(it)| ConfigChange {
        operation: match it.operation {
            None | Some(Operation::Set) => OPERATION_SET,
            Some(Operation::Delete) => OPERATION_DELETE,
        },
        value: it.plain_value(),
        name: it.name,
    });
    let request = Request::IncrementalAlterConfigs(IncrementalAlterConfigsRequest {
        resources: vec![ConfigChanges {
            resource_type: RESOURCE_TOPIC,
            resource_name: name.into(),
            configs: configs.collect(),
        }],
        validate_only: validate_only.unwrap_or(false),
    });
    let altered = change(call, request, &format!("topic {name}")).await;
    altered.map_err(needs_on_topic(AlterConfigs, name))?;
    Ok(reply::no_content())
}

pub async fn delete_records(call: &mut Call, name: &str) -> Result<Reply, ApiError> {
    let body: TrimBody = call.read_json().await?;
    let trimmed = trim(call, name, &body).await;
    trimmed.map_err(needs_on_topic(Delete, name))
}

async fn trim(call: &Call, name: &str, body: &TrimBody) -> Result<Reply, ApiError> {
    let client = &call.client;
    let only = body.partition_id.map(|Integer(it)| it);
    let positions = match (body.to, &body.offsets, only) {
        (Some(Parsed(to)), None, _) => in_each(client, name, only, to).await?,
        (None, Some(List(offsets)), None) => {
            let each = offsets
                .iter()
                .map(|Object(it)| (it.partition_id.0, Position::Offset(it.offset.0 as i64)));
            each.collect()
        }
        _ => {
            return Err(ApiError::invalid(
                "give either offsets, or to with an optional partition_id",
            ))
        }
    };
    let planned = plan(client, name, &positions).await?;
    let after = planned
        .iter()
        .map(|(index, it)| (*index, it.after))
        .collect();
    let send = async || {
        let topic = client.topic(name, false).await?;
        for (leader, request) in delete_records_requests(&topic, &after, TIMEOUT_MS)? {
            let response = client.call_at(leader, request).await?;
            check_response(&response, &format!("topic {name}"))?;
        }
        Ok(())
    };
    if body.validate_only != Some(true) {
        with_retries(send).await?;
    }
    let each = planned.iter().map(|(index, it)| {
        json!({"partition_id": index, "before": it.start, "after": it.after, "end": it.end})
    });
    call.json(&json!({"data": Value::from_iter(each)}))
}
