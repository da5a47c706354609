//! One broker's settings, disk and connections.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use seedlog_client::cluster::Disk;
use seedlog_client::topics::{configs_in, configs_request};
use seedlog_core::api::*;
use seedlog_core::ids::NodeId;
use seedlog_handle::connections;
use serde_json::{Value, json};

use super::survey::Survey;
use super::topics::config_json;
use crate::error::ApiError;

/// The most topics whose sizes are listed.
const TOPICS_MAX: usize = 100;

/// All configs of the broker, or only the one with this name.
async fn configs(
    survey: &Survey<'_>,
    node: NodeId,
    only: Option<&str>,
) -> Result<Vec<DescribedConfig>, ApiError> {
    let mut request = configs_request(RESOURCE_BROKER, &node.0.to_string());
    request.resources[0].keys = only.map(|it| vec![it.into()]);
    request.include_documentation = true;
    let response = survey.ask(node, Request::DescribeConfigs(request)).await?;
    Ok(configs_in(response, &format!("broker {}", node.0))?)
}

async fn connections(survey: &Survey<'_>, node: NodeId) -> Result<Value, ApiError> {
    let mut configs = configs(survey, node, Some(connections::CONFIG)).await?;
    let value = configs
        .pop()
        .and_then(|it| serde_json::from_str(&it.value?).ok());
    value.ok_or_else(|| {
        ApiError::unavailable(format!(
            "broker {} runs an older build, which does not report its connections",
            node.0
        ))
    })
}

async fn disk(survey: &Survey<'_>, node: NodeId) -> Result<Value, ApiError> {
    survey.check_describes_cluster().await?;
    let request = Request::DescribeLogDirs(DescribeLogDirsRequest { topics: None });
    let disk = Disk::new(node, survey.ask(node, request).await?)?;
    let mut by_topic = BTreeMap::<_, u64>::new();
    for (key, bytes) in &disk.sizes {
        *by_topic.entry(&key.topic).or_default() += bytes;
    }
    let mut topics = Vec::from_iter(by_topic);
    topics.sort_by_key(|(_, bytes)| Reverse(*bytes));
    let largest = topics.iter().take(TOPICS_MAX);
    Ok(json!({
        "directory": disk.directory,
        "total_bytes": disk.total_bytes,
        "free_bytes": disk.free_bytes,
        "bytes": disk.sizes.values().sum::<u64>(),
        "replicas": disk.sizes.len(),
        "topics": Value::from_iter(largest.map(|(name, bytes)| json!({"name": name, "bytes": bytes}))),
    }))
}

pub async fn one(survey: &Survey<'_>, id: i64) -> Result<Value, ApiError> {
    let mut brokers = survey.cluster().await?.brokers.iter();
    let broker = brokers.find(|it| i64::from(it.node.0) == id);
    let node = broker
        .ok_or_else(|| ApiError::new(404, format!("broker {id} does not exist")))?
        .node;
    let (configs, disk, connections) = tokio::join!(
        configs(survey, node, None),
        disk(survey, node),
        connections(survey, node)
    );
    let configs = configs.map(|all| Value::from_iter(all.iter().map(config_json)));
    Ok(json!({
        "configs": survey.note("configs", configs),
        "disk": survey.note("disk", disk),
        "connections": survey.note("connections", connections),
    }))
}
