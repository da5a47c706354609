//! Lists, creates, grows, trims and deletes topics.

use seedlog_client::error::check_response;
use seedlog_client::position::Position;
use seedlog_client::response;
use seedlog_client::topics::{
    check_trimmable, create_partitions_request, delete_records_requests, delete_topic_request,
};
use seedlog_core::api::AclOperation::{Alter, Create, Delete, Describe};
use seedlog_core::api::*;
use seedlog_core::ids::NodeId;
use seedlog_core::image::RESTORE_FROM;
use seedlog_net::consumer::metadata_request;
use serde::Deserialize;
use serde_json::{Value, json};

use super::configs::Config;
use super::positions::{PARTITIONS_MAX, Positions, check_offsets, check_preview, in_each, plan};
use super::requests::{self, ITEMS_MAX, TIMEOUT_MS, add_offset, change, url};
use crate::client::{permits, with_retries};
use crate::error::{ApiError, needs_on_topic};
use crate::http_request::HttpRequest;
use crate::json::{List, Map, Object};
use crate::reply::{self, Reply};
use crate::scalars::{Integer, Parsed};
use crate::topics::cluster_id;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CreateBody {
    topic_name: String,
    partitions_count: Option<Integer<i32>>,
    replication_factor: Option<Integer<i16>>,
    replicas_assignments: Option<Map<i32, List<Integer<i32>, ITEMS_MAX>>>,
    configs: Option<List<Object<Config>, ITEMS_MAX>>,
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
    preview_id: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewStart {
    partition_id: Integer<i32>,
    offset: Integer<u64>,
}

impl CreateBody {
    fn into_topic(self) -> Result<NewTopic, ApiError> {
        let assignments = self.replicas_assignments.into_iter().flat_map(|Map(it)| it);
        let assignments = assignments.map(|(index, List(nodes))| Assignment {
            index,
            brokers: nodes.into_iter().map(|Integer(it)| NodeId(it)).collect(),
        });
        let List(configs) = self.configs.unwrap_or_default();
        let configs = configs.into_iter().map(|Object(it)| it.of_new_topic());
        let mut topic = NewTopic {
            name: self.topic_name,
            partitions: self.partitions_count.map_or(-1, |Integer(it)| it),
            replication_factor: self.replication_factor.map_or(-1, |Integer(it)| it),
            assignments: assignments.collect(),
            configs: configs.collect::<Result<_, _>>()?,
        };
        // Confluent's proxy takes both numbers beside assignments, and a broker takes neither.
        if let Some(first) = topic.assignments.first() {
            let (partitions, replicas) = (topic.assignments.len(), first.brokers.len());
            if ![-1, partitions as i32].contains(&topic.partitions)
                || ![-1, replicas as i16].contains(&topic.replication_factor)
            {
                return Err(ApiError::invalid(format!(
                    "replicas_assignments means partitions_count {partitions} and replication_factor {replicas}, but the body says otherwise"
                )));
            }
            (topic.partitions, topic.replication_factor) = (-1, -1);
        }
        Ok(topic)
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

    fn to_json(&self, http: &HttpRequest) -> Value {
        let (name, cluster) = (self.name, cluster_id(http));
        let own = url(http, &format!("topics/{name}"));
        json!({
            "kind": "KafkaTopic",
            "metadata": {"self": own, "resource_name": format!("crn:///kafka={cluster}/topic={name}")},
            "cluster_id": cluster,
            "topic_name": name,
            "is_internal": self.is_internal,
            "replication_factor": self.replicas,
            "partitions_count": self.partitions,
            "partitions": {"related": format!("{}/topics/{name}/partitions", http.base_url)},
            "configs": {"related": format!("{own}/configs")},
            "partition_reassignments": {"related": format!("{own}/partitions/-/reassignment")},
        })
    }
}

/// Confluent's proxy has one name for this parameter in its document, and another in its list of topics.
fn wants_operations(http: &HttpRequest) -> Result<bool, ApiError> {
    let mut is_wanted = false;
    for name in [
        "include_authorized_operations",
        "includeAuthorizedOperations",
    ] {
        let text = http.parameter::<String>(name, "text")?;
        let flag = text.map_or(Ok(false), |it| it.to_ascii_lowercase().parse::<bool>());
        is_wanted |=
            flag.map_err(|_| ApiError::invalid(format!("{name} must be true or false")))?;
    }
    Ok(is_wanted)
}

/// A topic, with the client's rights if the metadata has them.
fn topic_json(http: &HttpRequest, topic: &TopicMetadata) -> Value {
    let mut object = Summary::of(topic).to_json(http);
    if topic.operations != OPERATIONS_OMITTED {
        let granted = (AclOperation::VALUES.iter()).filter(|it| permits(topic.operations, **it));
        object["authorized_operations"] = granted.map(|it| it.name()).collect();
    }
    object
}

pub async fn list(http: &HttpRequest) -> Result<Reply, ApiError> {
    let mut request = metadata_request(None);
    request.topics = None;
    request.topic_operations = wants_operations(http)?;
    let topics = http.client.metadata(request).await?.topics;
    let listed = topics.iter().filter(|it| !it.is_internal);
    let listed = listed.map(|it| topic_json(http, it));
    requests::list(http, "KafkaTopicList", "topics", listed)
}

pub async fn describe(http: &HttpRequest, name: &str) -> Result<Reply, ApiError> {
    let topic = if wants_operations(http)? {
        http.client.topic_with_operations(name).await
    } else {
        http.client.topic(name, false).await
    };
    let topic = topic.map_err(needs_on_topic(Describe, name))?;
    http.json(&topic_json(http, &topic))
}

pub async fn create(http: &mut HttpRequest) -> Result<Reply, ApiError> {
    let body: CreateBody = http.read_json().await?;
    let validate_only = body.validate_only.unwrap_or(false);
    let topic = body.into_topic()?;
    let name = &topic.name.clone();
    let restores = topic.configs.iter().any(|it| it.name == RESTORE_FROM);
    let request = Request::CreateTopics(CreateTopicsRequest {
        topics: vec![topic],
        timeout_ms: TIMEOUT_MS,
        validate_only,
    });
    let response = change(http, request, &format!("topic {name}")).await;
    let response = response
        .map_err(needs_on_topic(Create, name))
        .map_err(|mut error| {
            if restores && error.code == ApiError::FORBIDDEN {
                error.message += ", and a restore needs ALTER on the cluster";
            }
            error
        })?;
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
    let reply = http.json(&summary.to_json(http))?;
    if validate_only {
        return Ok(reply);
    }
    let location = url(http, &format!("topics/{name}"));
    Ok(requests::created(reply, Some(location)))
}

pub async fn grow(http: &mut HttpRequest, name: &str) -> Result<Reply, ApiError> {
    let GrowBody {
        partitions_count: Integer(partitions),
    } = http.read_json().await?;
    let grow = async {
        let topic = http.client.topic(name, false).await?;
        let request = create_partitions_request(name, partitions, TIMEOUT_MS);
        change(
            http,
            Request::CreatePartitions(request),
            &format!("topic {name}"),
        )
        .await?;
        let grown = Summary {
            partitions,
            ..Summary::of(&topic)
        };
        http.json(&grown.to_json(http))
    };
    grow.await.map_err(needs_on_topic(Alter, name))
}

pub async fn delete(http: &HttpRequest, name: &str) -> Result<Reply, ApiError> {
    let request = delete_topic_request(name, TIMEOUT_MS);
    let deleted = change(http, request, &format!("topic {name}")).await;
    deleted.map_err(needs_on_topic(Delete, name))?;
    Ok(reply::no_content())
}

pub async fn delete_records(http: &mut HttpRequest, name: &str) -> Result<Reply, ApiError> {
    let body: TrimBody = http.read_json().await?;
    let trimmed = trim(http, name, &body).await;
    trimmed.map_err(needs_on_topic(Delete, name))
}

async fn trim(http: &HttpRequest, name: &str, body: &TrimBody) -> Result<Reply, ApiError> {
    let client = &http.client;
    let only = body.partition_id.map(|Integer(it)| it);
    let positions = match (body.to, &body.offsets, only) {
        (Some(Parsed(to)), None, _) => in_each(client, name, only, to).await?,
        (None, Some(List(offsets)), None) => {
            let mut positions = Positions::new();
            for Object(it) in offsets {
                add_offset(&mut positions, name, it.partition_id, it.offset)?;
            }
            positions
        }
        _ => {
            return Err(ApiError::invalid(
                "give either offsets, or to with an optional partition_id",
            ));
        }
    };
    let topic = client.topic(name, false).await?;
    check_trimmable(&topic).map_err(ApiError::invalid)?;
    let planned = plan(client, name, &positions).await?;
    check_offsets(name, &positions, &planned)?;
    // Records that have arrived since the preview are kept, so the end does not matter.
    let effects = planned
        .iter()
        .map(|(index, it)| (index, (it.topic_id, it.start..it.after)));
    let preview_id = check_preview(effects, body.preview_id.as_deref())?;
    let after = planned
        .iter()
        .map(|(index, it)| (*index, it.after))
        .collect();
    let send = async || {
        let now = client.topic(name, false).await?;
        for (leader, request) in delete_records_requests(&now, topic.id, &after, TIMEOUT_MS)? {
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
    http.json(&json!({"data": Value::from_iter(each), "preview_id": preview_id}))
}
