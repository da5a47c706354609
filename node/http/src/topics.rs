//! The routes that describe the cluster, its topics and their partitions.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_client::response;
use seedlog_client::topics::{EARLIEST, LATEST, configs_request};
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_net::consumer::metadata_request;
use serde_json::{Value, json};

use super::error::{ApiError, check};
use super::http_request::HttpRequest;
use super::reply::Reply;

pub async fn brokers(http: &HttpRequest) -> Result<Reply, ApiError> {
    let brokers = http.client.metadata(metadata_request(None)).await?.brokers;
    http.json(&json!({"brokers": Vec::from_iter(brokers.iter().map(|it| it.node.0))}))
}

pub fn cluster_id(http: &HttpRequest) -> String {
    http.client.brokers.handle().status.cluster_id.to_base64()
}

pub fn check_cluster(http: &HttpRequest, id: &str) -> Result<(), ApiError> {
    if id == cluster_id(http) {
        Ok(())
    } else {
        Err(ApiError::new(
            404,
            format!("this is the cluster {}", cluster_id(http)),
        ))
    }
}

/// The list of the one cluster, or the cluster with this id.
pub fn clusters(http: &HttpRequest, only: Option<&str>) -> Result<Reply, ApiError> {
    let (url, id) = (format!("{}/v3/clusters", http.base_url), cluster_id(http));
    let metadata =
        json!({"self": format!("{url}/{id}"), "resource_name": format!("crn:///kafka={id}")});
    let mut cluster = json!({"kind": "KafkaCluster", "metadata": metadata, "cluster_id": id});
    for (name, path) in [
        ("acls", "acls"),
        ("brokers", "brokers"),
        ("broker_configs", "broker-configs"),
        ("consumer_groups", "consumer-groups"),
        ("topics", "topics"),
        (
            "partition_reassignments",
            "topics/-/partitions/-/reassignment",
        ),
    ] {
        cluster[name] = json!({"related": format!("{url}/{id}/{path}")});
    }
    match only {
        Some(id) => check_cluster(http, id).and_then(|()| http.json(&cluster)),
        None => http.json(&json!({"kind": "KafkaClusterList", "metadata": {"self": url, "next": null}, "data": [cluster]})),
    }
}

/// The named partitions of a topic, which must exist, or else all.
pub fn chosen(
    topic: &TopicMetadata,
    named: Option<BTreeSet<i32>>,
) -> Result<BTreeSet<i32>, ApiError> {
    let all = 0..topic.partitions.len() as i32;
    match named.iter().flatten().find(|it| !all.contains(it)) {
        Some(index) => Err(ApiError::no_partition(topic.name(), *index)),
        None => Ok(named.unwrap_or_else(|| all.collect())),
    }
}

pub async fn names(http: &HttpRequest) -> Result<Reply, ApiError> {
    let mut request = metadata_request(None);
    request.topics = None;
    let topics = http.client.metadata(request).await?.topics;
    let listed = topics.iter().filter(|it| !it.is_internal);
    http.json(&listed.map(|it| it.name()).collect())
}

fn partition_json(partition: &PartitionMetadata) -> Value {
    let replicas = partition.replicas.iter().map(|it| {
        json!({"broker": it.0, "leader": *it == partition.leader, "in_sync": partition.isr.contains(it)})
    });
    json!({"partition": partition.index, "leader": partition.leader.0, "replicas": Value::from_iter(replicas)})
}

async fn partitions_json(http: &HttpRequest, topic: &str) -> Result<Value, ApiError> {
    let partitions = http.client.topic(topic, false).await?.partitions;
    Ok(partitions.iter().map(partition_json).collect())
}

/// A topic's configs. A client that may only describe the topic gets none.
pub async fn configs(http: &HttpRequest, topic: &str) -> Result<Vec<DescribedConfig>, ApiError> {
    let request = Request::DescribeConfigs(configs_request(RESOURCE_TOPIC, topic));
    let mut results = response!(DescribeConfigs, http.client.call(request).await?).results;
    let result = results
        .pop()
        .filter(|it| it.error != ErrorCode::TopicAuthorizationFailed)
        .unwrap_or_default();
    check(result.error, &format!("configs of {topic}")).map(|()| result.configs)
}

pub async fn topic(http: &HttpRequest, name: &str) -> Result<Reply, ApiError> {
    let partitions = partitions_json(http, name).await?;
    let configs = configs(http, name).await?.into_iter();
    let configs = BTreeMap::from_iter(configs.map(|it| (it.name, it.value)));
    http.json(&json!({"name": name, "configs": configs, "partitions": partitions}))
}

pub async fn partitions(http: &HttpRequest, topic: &str) -> Result<Reply, ApiError> {
    http.json(&partitions_json(http, topic).await?)
}

pub async fn partition(http: &HttpRequest, topic: &str, index: i32) -> Result<Reply, ApiError> {
    http.json(&partition_json(&http.client.partition(topic, index).await?))
}

pub async fn offsets(http: &HttpRequest, topic: &str, index: i32) -> Result<Reply, ApiError> {
    http.client.partition(topic, index).await?;
    let start = http.client.offsets(topic, &[index], EARLIEST).await?;
    let end = http.client.offsets(topic, &[index], LATEST).await?;
    http.json(&json!({"beginning_offset": start.get(&index), "end_offset": end.get(&index)}))
}
