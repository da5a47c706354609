//! The open transactions.

use std::collections::BTreeMap;

use seedlog_client::transactions::{OPEN_STATES, age_ms, offline_coordinator, partitions};
use seedlog_core::api::*;
use seedlog_core::ids::NodeId;
use seedlog_core::image::TRANSACTIONS_TOPIC;
use seedlog_net::consumer::metadata_request;
use serde_json::{Value, json};

use super::survey::{DESCRIBED_MAX, Survey, ask, matches};
use crate::error::{ApiError, check};

/// The most partitions that are named for one transaction.
const PARTITIONS_SHOWN: usize = 8;

/// The ids with an open transaction of these producers, or of all, each with its coordinator. They are sorted.
pub async fn list(
    survey: &Survey<'_>,
    producer_ids: Vec<i64>,
) -> Result<Vec<(String, NodeId)>, ApiError> {
    let request = ListTransactionsRequest {
        states: OPEN_STATES.map(String::from).into(),
        producer_ids,
        ..Default::default()
    };
    let of_broker = async |node| {
        let response = ask!(survey, node, ListTransactions, request.clone());
        check(response.error, "list of transactions")?;
        Ok(response
            .transactions
            .into_iter()
            .map(move |it| (it.transactional_id, node)))
    };
    let each = survey.live_brokers().await?.into_iter().map(of_broker);
    let all = survey
        .gather("transactions", each)
        .await
        .into_iter()
        .flatten();
    Ok(Vec::from_iter(BTreeMap::from_iter(all)))
}

async fn check_coordinators(survey: &Survey<'_>) -> Result<(), ApiError> {
    let topics = ask!(survey, Metadata, metadata_request([TRANSACTIONS_TOPIC])).topics;
    let offline = topics.first().and_then(offline_coordinator);
    offline.map_or(Ok(()), |why| Err(ApiError::unavailable(why)))
}

fn transaction_json(coordinator: NodeId, transaction: &DescribedTransaction) -> Option<Value> {
    let all = partitions(transaction);
    let shown = all.iter().take(PARTITIONS_SHOWN);
    Some(json!({
        "id": transaction.transactional_id,
        "state": transaction.state,
        "producer_id": transaction.producer_id.to_string(),
        "epoch": transaction.producer_epoch,
        "coordinator": coordinator.0,
        // It has none if the transaction has ended since it was listed.
        "age_ms": age_ms(transaction)?,
        "timeout_ms": transaction.timeout_ms,
        "partition_count": all.len(),
        "partitions": Value::from_iter(shown.map(|it| json!({"topic": it.topic, "index": it.index}))),
    }))
}

pub async fn open(survey: &Survey<'_>, filter: &str) -> Result<Value, ApiError> {
    let mut listed = list(survey, Vec::new()).await?;
    listed.retain(|it| matches(&it.0, filter));
    let left_out = listed.len().saturating_sub(DESCRIBED_MAX);
    let mut by_coordinator = BTreeMap::<_, Vec<_>>::new();
    for (id, node) in listed.into_iter().take(DESCRIBED_MAX) {
        by_coordinator.entry(node).or_default().push(id);
    }
    let describe = async |(node, transactional_ids)| {
        let request = DescribeTransactionsRequest { transactional_ids };
        let described = ask!(survey, node, DescribeTransactions, request).transactions;
        let each = described.iter().filter_map(|it| {
            let subject = format!("transactional id {}", it.transactional_id);
            survey.note("transactions", check(it.error, &subject))?;
            transaction_json(node, it)
        });
        Ok(Vec::from_iter(each))
    };
    let described = survey
        .gather("transactions", by_coordinator.into_iter().map(describe))
        .await;
    survey.note("transactions", check_coordinators(survey).await);
    Ok(json!({"transactions": described.concat(), "left_out": left_out}))
}
