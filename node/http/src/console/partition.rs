//! Why a partition is held back: the status of each replica, and the oldest open transaction.

use seedlog_client::cluster::{ReplicaStatus, TopicPartition, replica_status_in, status_request};
use seedlog_client::response;
use seedlog_client::transactions::{open_producers, producers_request};
use seedlog_client::trouble::without_leader;
use seedlog_core::ids::NodeId;
use serde_json::{Value, json};

use super::map::{partition_json, troubles};
use super::survey::{Survey, join_all, node_ids, offset_json};
use super::transactions;
use crate::error::ApiError;

/// The transaction at which read_committed consumers wait.
async fn oldest_transaction(
    survey: &Survey<'_>,
    key: &TopicPartition,
    leader: NodeId,
) -> Result<Value, ApiError> {
    if leader == NodeId::NONE {
        return Ok(Value::Null);
    }
    let response = response!(
        DescribeProducers,
        survey.ask(leader, producers_request([key])).await?
    );
    let Some(oldest) = open_producers(response, key)?.first().copied() else {
        return Ok(Value::Null);
    };
    let listed = transactions::list(survey, vec![oldest.producer_id]).await?;
    Ok(json!({
        "first_offset": offset_json(Some(&oldest.current_txn_start_offset)),
        "producer_id": oldest.producer_id.to_string(),
        "id": listed.first().map(|it| &it.0),
    }))
}

fn status_json(node: NodeId, status: &Result<ReplicaStatus, ApiError>) -> Value {
    match status {
        Ok(it) => json!({
            "id": node.0,
            "high_watermark": offset_json(Some(&it.high_watermark)),
            "synced": offset_json(Some(&it.synced)),
            "end": offset_json(Some(&it.end)),
            "disk_fault": it.disk_faults,
        }),
        Err(error) => json!({"id": node.0, "error": error.to_json()}),
    }
}

pub async fn why(survey: &Survey<'_>, topic: &str, index: i64) -> Result<Value, ApiError> {
    let key = &TopicPartition::new(topic, index.try_into().unwrap_or(i32::MAX));
    let mut only = survey.partitions(Some(topic)).await?;
    only.retain(|it, _| it == key);
    let partition = only
        .get(key)
        .ok_or_else(|| ApiError::no_partition(topic, key.index))?;
    let status = async |node: &NodeId| {
        if partition.offline_replicas.contains(node) {
            return Err(ApiError::unavailable(format!(
                "broker {} is fenced",
                node.0
            )));
        }
        survey.check_describes_cluster().await?;
        let response = survey.ask(*node, status_request([key].into_iter())).await?;
        Ok(replica_status_in(response, *node)?)
    };
    let (statuses, transaction, troubles) = tokio::join!(
        join_all(partition.replicas.iter().map(status)),
        oldest_transaction(survey, key, partition.leader),
        troubles(survey, &only),
    );
    let statuses = Vec::from_iter(partition.replicas.iter().copied().zip(statuses));
    let reasons = match statuses.iter().find(|it| it.0 == partition.leader) {
        Some((_, Err(error))) if error.code == ApiError::FORBIDDEN => {
            survey.note("reasons", Err(error.clone()))
        }
        Some((_, Ok(it))) if it.held_back_by.is_some() => it.held_back_by.clone(),
        _ => Some(without_leader(partition)),
    };
    let mut object = partition_json(partition, troubles.get(key).copied());
    object["elr"] = node_ids(partition.elr.as_deref().unwrap_or_default());
    object["statuses"] = statuses.iter().map(|it| status_json(it.0, &it.1)).collect();
    object["reasons"] = reasons.map(|it| Value::from_iter(it.lines())).into();
    object["transaction"] = survey.note("transactions", transaction).into();
    Ok(object)
}
