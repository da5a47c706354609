//! The open transactions: those of the coordinators, and those that hang in a partition.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_client::cluster::TopicPartition;
use seedlog_client::hanging::{Suspect, Verdict};
use seedlog_client::response;
use seedlog_client::transactions::{
    OPEN_STATES, age_ms, offline_coordinator, partitions, producers_request,
};
use seedlog_core::api::*;
use seedlog_core::ids::NodeId;
use seedlog_core::image::TRANSACTIONS_TOPIC;
use seedlog_net::consumer::metadata_request;
use serde_json::{Value, json};

use super::survey::{DESCRIBED_MAX, Survey, ask, matches, offset_json};
use crate::client::PARTITIONS_PER_REQUEST;
use crate::error::{ApiError, check};

/// The most partitions that are named for one transaction.
const PARTITIONS_SHOWN: usize = 8;
/// The most transactions for which one refresh asks all coordinators whether they hang.
const JUDGED_MAX: usize = 20;
/// The part of the response that an error makes incomplete.
const HANGING: &str = "hanging transactions";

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
        "start_time_ms": transaction.start_time_ms,
        "timeout_ms": transaction.timeout_ms,
        "partition_count": all.len(),
        "partitions": Value::from_iter(shown.map(|it| json!({"topic": it.topic, "index": it.index}))),
    }))
}

/// The open transactions in the partitions of the topics that match the filter, as their leaders know them.
async fn suspects(survey: &Survey<'_>, filter: &str) -> Result<Vec<Suspect>, ApiError> {
    let mut all = survey.partitions(None).await?;
    all.retain(|key, _| matches(&key.topic, filter));
    let mut by_leader = BTreeMap::<_, Vec<_>>::new();
    for (key, held) in survey.stable_to_end(&all).await {
        if !held.is_empty() {
            by_leader.entry(all[&key].leader).or_default().push(key);
        }
    }
    let of_leader = async |(leader, keys): (NodeId, Vec<TopicPartition>)| {
        let mut found = Vec::new();
        for some in keys.chunks(PARTITIONS_PER_REQUEST) {
            let response = survey.ask(leader, producers_request(some)).await?;
            for topic in response!(DescribeProducers, response).topics {
                for part in topic.partitions {
                    let key = TopicPartition::new(&topic.topic.name, part.index);
                    survey.note(HANGING, check(part.error, &format!("producers of {key}")));
                    let open = part
                        .producers
                        .into_iter()
                        .filter(|it| it.current_txn_start_offset >= 0);
                    found.extend(open.map(|producer| Suspect {
                        key: key.clone(),
                        leader,
                        producer,
                    }));
                }
            }
        }
        Ok(found)
    };
    let found = survey
        .gather(HANGING, by_leader.into_iter().map(of_leader))
        .await;
    Ok(found.into_iter().flatten().collect())
}

/// Those of the suspects that hang. A coordinator has described the others, or they have ended.
async fn hanging(survey: &Survey<'_>, suspects: &[Suspect]) -> Vec<Value> {
    let judge = async |it: &Suspect| {
        let send = async |node: Option<NodeId>, request| {
            survey.ask(node.unwrap_or(survey.node()), request).await
        };
        Ok(matches!(it.judge(send).await?, Verdict::Hanging).then(|| {
            json!({
                "topic": it.key.topic,
                "index": it.key.index,
                "producer_id": it.producer.producer_id.to_string(),
                "first_offset": offset_json(Some(&it.producer.current_txn_start_offset)),
            })
        }))
    };
    let verdicts = survey.gather(HANGING, suspects.iter().map(judge)).await;
    verdicts.into_iter().flatten().collect()
}

pub async fn open(survey: &Survey<'_>, filter: &str) -> Result<Value, ApiError> {
    // The leaders come first, so that the coordinators know each sound transaction that is still open.
    let suspects = suspects(survey, filter).await;
    let mut suspects = survey.note(HANGING, suspects).unwrap_or_default();
    let mut listed = list(survey, Vec::new()).await?;
    listed.retain(|it| matches(&it.0, filter));
    let left_out = listed.len().saturating_sub(DESCRIBED_MAX);
    let mut by_coordinator = BTreeMap::<_, Vec<_>>::new();
    for (id, node) in listed.into_iter().take(DESCRIBED_MAX) {
        by_coordinator.entry(node).or_default().push(id);
    }
    let describe = async |(node, transactional_ids)| {
        let request = DescribeTransactionsRequest { transactional_ids };
        let mut described = ask!(survey, node, DescribeTransactions, request).transactions;
        described.retain(|it| {
            let subject = format!("transactional id {}", it.transactional_id);
            survey
                .note("transactions", check(it.error, &subject))
                .is_some()
        });
        Ok(described.into_iter().map(move |it| (node, it)))
    };
    let each = by_coordinator.into_iter().map(describe);
    let described = Vec::from_iter(
        survey
            .gather("transactions", each)
            .await
            .into_iter()
            .flatten(),
    );
    survey.note("transactions", check_coordinators(survey).await);
    let known = BTreeSet::from_iter(
        described
            .iter()
            .flat_map(|(_, it)| partitions(it).into_iter().map(|key| (it.producer_id, key))),
    );
    suspects.retain(|it| !known.contains(&(it.producer.producer_id, it.key.clone())));
    suspects.sort_by_key(|it| it.producer.last_timestamp);
    let (judged, unjudged) = suspects.split_at(suspects.len().min(JUDGED_MAX));
    let transactions = described
        .iter()
        .filter_map(|(node, it)| transaction_json(*node, it));
    Ok(json!({
        "transactions": Value::from_iter(transactions),
        "left_out": left_out,
        "hanging": hanging(survey, judged).await,
        "unjudged": unjudged.len(),
    }))
}
