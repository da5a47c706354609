//! The brokers and the metadata quorum. Every page asks for them.

use seedlog_client::cluster::{BrokerProblems, address_of, only_quorum};
use seedlog_core::api::*;
use serde_json::{Value, json};

use super::survey::{Survey, ask, join_all, offset_json};
use crate::error::ApiError;
use crate::http_request::HttpRequest;

async fn problems(
    survey: &Survey<'_>,
    broker: &DescribedBroker,
) -> Result<BrokerProblems, ApiError> {
    let response = ask!(survey, broker.node, DescribeCluster, Default::default());
    Ok(BrokerProblems::in_message(
        &response.error_message.unwrap_or_default(),
    ))
}

async fn broker(survey: &Survey<'_>, broker: &DescribedBroker) -> Value {
    let (state, problems) = if broker.is_fenced {
        ("fenced", BrokerProblems::default())
    } else {
        match problems(survey, broker).await {
            Ok(problems) => ("up", problems),
            Err(_) => ("silent", BrokerProblems::default()),
        }
    };
    json!({
        "id": broker.node.0,
        "address": address_of(broker),
        "rack": broker.rack,
        "state": state,
        "outage": problems.outage,
        "is_disk_full": problems.is_disk_full,
    })
}

async fn quorum(survey: &Survey<'_>) -> Result<Value, ApiError> {
    let request = Request::DescribeQuorum(DescribeQuorumRequest::of_metadata());
    let quorum = only_quorum(survey.ask_controller(request).await?, "the quorum")?;
    // The controller's own entry tells the time by its clock.
    let now = quorum.voters.iter().map(|it| it.last_fetch_timestamp).max();
    let replica = |it: &QuorumReplica| {
        let heard = Some(it.last_fetch_timestamp).filter(|it| *it >= 0);
        let silent_ms = now.zip(heard).map(|(now, heard)| (now - heard).max(0));
        json!({"id": it.node.0, "end": offset_json(Some(&it.log_end_offset)), "silent_ms": silent_ms})
    };
    Ok(json!({
        "leader": quorum.leader.0,
        "epoch": quorum.leader_epoch,
        "committed": offset_json(Some(&quorum.high_watermark)),
        "voters": Value::from_iter(quorum.voters.iter().map(replica)),
        "observers": Value::from_iter(quorum.observers.iter().map(replica)),
    }))
}

pub async fn brokers(survey: &Survey<'_>, http: &HttpRequest) -> Result<Value, ApiError> {
    let cluster = survey.cluster().await?;
    let brokers = join_all(cluster.brokers.iter().map(|it| broker(survey, it)));
    let (brokers, quorum) = tokio::join!(brokers, quorum(survey));
    Ok(json!({
        "id": cluster.cluster_id,
        "node": survey.node().0,
        "version": env!("CARGO_PKG_VERSION"),
        "principal": survey.client.identity.principal.as_str(),
        "has_admin": http.has_admin,
        "has_registry": http.registry.is_some(),
        "brokers": brokers,
        "quorum": survey.note("quorum", quorum),
    }))
}
