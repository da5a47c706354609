//! Lists the brokers, the groups and the running reassignments, to which a cluster and a topic link.

use std::collections::BTreeMap;

use seedlog_client::error::check_code;
use seedlog_client::response;
use seedlog_core::api::AclOperation::Describe;
use seedlog_core::api::*;
use seedlog_core::ids::NodeId;
use seedlog_net::consumer::metadata_request;
use serde_json::{Value, json};

use super::requests::{self, url};
use crate::client::with_retries;
use crate::error::{ApiError, check, needs_on_cluster, needs_on_topic};
use crate::http_request::HttpRequest;
use crate::reply::Reply;
use crate::topics::cluster_id;

/// Responds with a list whose items have no route of their own. So each names the list as its URL.
fn list(
    http: &HttpRequest,
    kind: &str,
    path: &str,
    items: impl Iterator<Item = Value>,
) -> Result<Reply, ApiError> {
    let items = items.map(|mut item| {
        item["kind"] = kind.into();
        item["metadata"] = json!({"self": url(http, path)});
        item["cluster_id"] = cluster_id(http).into();
        item
    });
    requests::list(http, &format!("{kind}List"), path, items)
}

pub async fn brokers(http: &HttpRequest) -> Result<Reply, ApiError> {
    let brokers = http.client.metadata(metadata_request(None)).await?.brokers;
    let each = (brokers.iter()).map(
        |it| json!({"broker_id": it.node.0, "host": it.host, "port": it.port, "rack": it.rack}),
    );
    list(http, "KafkaBroker", "brokers", each)
}

/// Spells `PreparingRebalance` as `PREPARING_REBALANCE`.
fn constant_case(name: &str) -> String {
    let mut text = String::new();
    for letter in name.chars() {
        if letter.is_ascii_uppercase() && !text.is_empty() {
            text.push('_');
        }
        text.push(letter.to_ascii_uppercase());
    }
    text
}

/// Fails unless every broker responds, because a part of the groups would pass for all.
async fn all_groups(http: &HttpRequest) -> Result<BTreeMap<String, ListedGroup>, ApiError> {
    let mut all = BTreeMap::new();
    for broker in http.client.metadata(metadata_request(None)).await?.brokers {
        let request = Request::ListGroups(ListGroupsRequest::default());
        let listed = response!(ListGroups, http.client.call_at(broker.node, request).await?);
        check(listed.error, "list of groups")?;
        all.extend((listed.groups.into_iter()).map(|it| (it.group_id.clone(), it)));
    }
    Ok(all)
}

pub async fn groups(http: &HttpRequest) -> Result<Reply, ApiError> {
    let groups = with_retries(async || all_groups(http).await).await?;
    let each = groups.values().map(|it| {
        json!({
            "consumer_group_id": it.group_id,
            "is_simple": it.protocol_type.is_empty(),
            "state": constant_case(&it.state),
            "type": constant_case(&it.group_type),
        })
    });
    list(http, "KafkaConsumerGroup", "consumer-groups", each)
}

/// The topic `-` stands for all.
pub async fn reassignments(http: &HttpRequest, topic: &str) -> Result<Reply, ApiError> {
    if topic != "-" {
        let described = http.client.topic(topic, false).await;
        described.map_err(needs_on_topic(Describe, topic))?;
    }
    let request = Request::ListPartitionReassignments(ListPartitionReassignmentsRequest {
        timeout_ms: requests::TIMEOUT_MS,
        topics: None,
    });
    let listed = response!(ListPartitionReassignments, http.client.call(request).await?);
    check_code(
        listed.error,
        "reassignments",
        listed.error_message.as_deref(),
    )
    .map_err(|it| needs_on_cluster(Describe)(it.into()))?;
    let ids = |nodes: &[NodeId]| Value::from_iter(nodes.iter().map(|it| it.0));
    let topics = (listed.topics.iter()).filter(|it| topic == "-" || it.name == topic);
    let each = topics.flat_map(|topic| {
        topic.partitions.iter().map(move |it| {
            json!({
                "topic_name": topic.name,
                "partition_id": it.index,
                "adding_replicas": ids(&it.adding),
                "removing_replicas": ids(&it.removing),
            })
        })
    });
    let path = format!("topics/{topic}/partitions/-/reassignment");
    list(http, "KafkaReassignment", &path, each)
}
