//! The health of all partitions, each broker's load, and one page of the map of replicas on brokers.

use std::collections::BTreeMap;

use seedlog_client::archives::adopting_partitions;
use seedlog_client::cluster::{self, Disk, DiskFaults, Partitions, TIMEOUT_MS, TopicPartition};
use seedlog_client::response;
use seedlog_client::trouble::{self, KINDS};
use seedlog_core::api::*;
use seedlog_core::ids::NodeId;
use seedlog_core::image::ARCHIVE_ADOPTING;
use seedlog_core::metadata::DATA_LOSS;
use serde_json::{Value, json};

use super::survey::{Survey, ask, matches, node_ids};
use crate::client::PARTITIONS_PER_REQUEST;
use crate::error::{ApiError, check};

const TOPICS_PER_PAGE: usize = 12;
/// The map folds a topic with more partitions. It shows the worst ones.
const PARTITIONS_SHOWN: usize = 50;
/// The most partitions that are named for one kind of trouble.
const EXAMPLES_MAX: usize = 4;

/// A partition, and what is wrong with it.
struct Row<'a> {
    key: &'a TopicPartition,
    partition: &'a DescribedPartition,
    trouble: Option<&'static str>,
}

impl Row<'_> {
    /// Sorts the worst first.
    fn rank(&self) -> usize {
        let worst = KINDS.iter().position(|it| Some(*it) == self.trouble);
        worst.unwrap_or(KINDS.len())
    }
}

pub fn partition_json(partition: &DescribedPartition, trouble: Option<&str>) -> Value {
    json!({
        "index": partition.index,
        "leader": Some(partition.leader.0).filter(|it| *it >= 0),
        "epoch": partition.leader_epoch,
        "replicas": node_ids(&partition.replicas),
        "isr": node_ids(&partition.isr),
        "trouble": trouble,
    })
}

/// One config of each topic that has it.
async fn config(survey: &Survey<'_>, all: &Partitions, name: &str) -> BTreeMap<String, String> {
    let mut values = BTreeMap::new();
    for request in cluster::config_requests(all, name) {
        let response = async { Ok(ask!(survey, DescribeConfigs, request)) };
        let Some(response) = survey.note("configs", response.await) else {
            break;
        };
        let outcome = cluster::add_configs(&mut values, response);
        survey.note("configs", outcome.map_err(ApiError::from));
    }
    values
}

async fn disk_faults(survey: &Survey<'_>, all: &Partitions) -> DiskFaults {
    let of_broker = async |(node, keys): (NodeId, Vec<&TopicPartition>)| {
        survey.check_describes_cluster().await?;
        let mut responses = Vec::new();
        for some in keys.chunks(PARTITIONS_PER_REQUEST) {
            let request = cluster::status_request(some.iter().copied());
            let response = response!(DescribeQuorum, survey.ask(node, request).await?);
            check(response.error, "the status of replicas")?;
            responses.push((node, response));
        }
        Ok(responses)
    };
    let each = cluster::by_live_broker(all).into_iter().map(of_broker);
    let mut found = DiskFaults::new();
    for (node, response) in survey
        .gather("disk faults", each)
        .await
        .into_iter()
        .flatten()
    {
        cluster::add_disk_faults(&mut found, node, response);
    }
    found
}

/// What is wrong with each partition that is unhealthy or being reassigned.
pub async fn troubles(
    survey: &Survey<'_>,
    all: &Partitions,
) -> BTreeMap<TopicPartition, &'static str> {
    let targets = async {
        let request = ListPartitionReassignmentsRequest {
            timeout_ms: TIMEOUT_MS,
            topics: None,
        };
        let response = survey
            .ask_controller(Request::ListPartitionReassignments(request))
            .await?;
        Ok(cluster::targets_in(&response!(
            ListPartitionReassignments,
            response
        ))?)
    };
    let min_isrs = config(survey, all, "min.insync.replicas");
    let adopting = async { adopting_partitions(&config(survey, all, ARCHIVE_ADOPTING).await) };
    let (targets, min_isrs, adopting, faults) =
        tokio::join!(targets, min_isrs, adopting, disk_faults(survey, all));
    let targets = survey.note("reassignments", targets).unwrap_or_default();
    let troubles = all.iter().filter_map(|(key, it)| {
        let kind = trouble::kind(
            it,
            min_isrs.get(&key.topic),
            targets.get(key),
            faults.contains_key(key),
            adopting.contains(key),
        );
        Some((key.clone(), kind?))
    });
    troubles.collect()
}

fn loads(all: &Partitions, disks: &BTreeMap<NodeId, Disk>) -> Value {
    let mut counts = BTreeMap::from_iter(disks.keys().map(|it| (*it, (0, 0))));
    for partition in all.values() {
        for node in &partition.replicas {
            let (leaders, replicas) = counts.entry(*node).or_default();
            *leaders += usize::from(*node == partition.leader);
            *replicas += 1;
        }
    }
    let each = counts.into_iter().map(|(node, (leaders, replicas))| {
        let bytes = disks.get(&node).map(|it| it.sizes.values().sum::<u64>());
        let free = disks.get(&node).and_then(|it| it.free_bytes);
        let load =
            json!({"leaders": leaders, "replicas": replicas, "bytes": bytes, "free_bytes": free});
        (node.0.to_string(), load)
    });
    each.collect()
}

/// The number of these partitions, and the first few.
fn summary(kind: &str, keys: &[&TopicPartition]) -> Option<Value> {
    let examples = keys.iter().take(EXAMPLES_MAX);
    let examples =
        Value::from_iter(examples.map(|it| json!({"topic": it.topic, "index": it.index})));
    (!keys.is_empty()).then(|| json!({"kind": kind, "count": keys.len(), "examples": examples}))
}

fn topic_json(rows: &[Row]) -> Value {
    let mut shown = Vec::from_iter(rows);
    shown.sort_by_key(|it| it.rank());
    shown.truncate(PARTITIONS_SHOWN);
    shown.sort_by_key(|it| it.key.index);
    let shown = Value::from_iter(
        shown
            .iter()
            .map(|it| partition_json(it.partition, it.trouble)),
    );
    json!({"name": rows[0].key.topic, "count": rows.len(), "partitions": shown})
}

pub async fn page(survey: &Survey<'_>, filter: &str, page: usize) -> Result<Value, ApiError> {
    let all = survey.partitions(None).await?;
    let (troubles, disks, losses) = tokio::join!(
        troubles(survey, &all),
        survey.disks(None),
        config(survey, &all, DATA_LOSS)
    );
    let rows = Vec::from_iter(all.iter().map(|(key, partition)| Row {
        key,
        partition,
        trouble: troubles.get(key).copied(),
    }));
    let mut summaries = Vec::from_iter(KINDS.iter().filter_map(|kind| {
        let of_kind = troubles.iter().filter(|it| it.1 == kind);
        let mut keys = Vec::from_iter(of_kind.map(|it| it.0));
        keys.sort_by_key(|it| survey.is_internal(&it.topic));
        summary(kind, &keys)
    }));
    let losses = trouble::losses(&losses);
    summaries.extend(summary(
        "data-loss",
        &Vec::from_iter(losses.iter().map(|it| &it.key)),
    ));
    let mut topics = Vec::from_iter(rows.chunk_by(|a, b| a.key.topic == b.key.topic));
    let topic_count = topics.len();
    topics.retain(|it| matches(&it[0].key.topic, filter));
    topics.sort_by_cached_key(|it| {
        (
            it.iter().map(Row::rank).min(),
            survey.is_internal(&it[0].key.topic),
        )
    });
    let page = page.min(topics.len().saturating_sub(1) / TOPICS_PER_PAGE);
    let shown = topics
        .iter()
        .skip(page * TOPICS_PER_PAGE)
        .take(TOPICS_PER_PAGE);
    Ok(json!({
        "topic_count": topic_count,
        "partition_count": all.len(),
        "troubles": summaries,
        "loads": loads(&all, &disks),
        "matching": topics.len(),
        "page": page,
        "page_size": TOPICS_PER_PAGE,
        "topics": Value::from_iter(shown.map(|it| topic_json(it))),
    }))
}
