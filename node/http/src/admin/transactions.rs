//! Aborts an open transaction: through its coordinator, which fences the producer, or with a marker if it hangs.

use seedlog_client::cluster::TopicPartition;
use seedlog_client::error::{check_response, first_error};
use seedlog_client::hanging::{Suspect, Verdict};
use seedlog_client::response;
use seedlog_client::transactions::{
    abort_marker_request, abort_request, describe_request, open_producers, producers_request,
};
use seedlog_core::api::AclOperation::{Alter, Describe, Read, Write};
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;
use seedlog_core::image::TRANSACTIONS_TOPIC;
use serde::Deserialize;

use crate::client::{Client, with_retries};
use crate::error::{ApiError, check, needs, needs_on_cluster, needs_on_topic};
use crate::http_request::HttpRequest;
use crate::json::Object;
use crate::reply::{self, Reply};
use crate::scalars::Integer;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AbortBody {
    transactional_id: Option<String>,
    start_time_ms: Option<Integer<i64>>,
    hanging: Option<Object<Hanging>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Hanging {
    topic_name: String,
    partition_id: Integer<i32>,
    first_offset: Integer<u64>,
}

fn has_ended() -> ApiError {
    ApiError::new(
        ApiError::OUTDATED,
        "this transaction has ended, so nothing was aborted",
    )
}

async fn fence(client: &Client, id: &str, start_time_ms: Option<i64>) -> Result<(), ApiError> {
    let subject = format!("transactional id {id}");
    // The lookup of a coordinator would create its topic.
    if let Err(ErrorCode::UnknownTopicOrPartition) =
        client.brokers.leaders(TRANSACTIONS_TOPIC).await
    {
        return check(ErrorCode::TransactionalIdNotFound, &subject);
    }
    let send = async |request: Request| {
        with_retries(async || {
            let coordinator = client.transaction_coordinator(id).await?;
            let response = client.call_at(coordinator, request.clone()).await?;
            if first_error(&response) == ErrorCode::InvalidTxnState {
                return Err(has_ended());
            }
            check_response(&response, &subject)?;
            Ok(response)
        })
        .await
    };
    let described = response!(DescribeTransactions, send(describe_request(id)).await?);
    let found = described
        .transactions
        .into_iter()
        .next()
        .unwrap_or_default();
    let is_open = found.state == "Ongoing";
    if start_time_ms.is_some_and(|it| !is_open || it != found.start_time_ms) {
        return Err(has_ended());
    }
    if !is_open {
        let why = format!(
            "there is no transaction to abort: the state is {}",
            found.state
        );
        return Err(ApiError::new(ApiError::WRONG_STATE, why));
    }
    send(Request::InitProducerId(abort_request(&found)))
        .await
        .map(drop)
}

async fn find(client: &Client, hanging: &Hanging) -> Result<Suspect, ApiError> {
    let key = TopicPartition::new(&hanging.topic_name, hanging.partition_id.0);
    let leader = client.partition(&key.topic, key.index).await?.leader;
    if leader == NodeId::NONE {
        check(ErrorCode::LeaderNotAvailable, &key.to_string())?;
    }
    let response = client.call_at(leader, producers_request([&key])).await?;
    let mut open = open_producers(response!(DescribeProducers, response), &key)?.into_iter();
    let producer = open.find(|it| it.current_txn_start_offset == hanging.first_offset.0 as i64);
    Ok(Suspect {
        producer: producer.ok_or_else(has_ended)?,
        key,
        leader,
    })
}

async fn abort_hanging(client: &Client, hanging: &Hanging) -> Result<(), ApiError> {
    let suspect = with_retries(async || find(client, hanging).await).await;
    let suspect = suspect.map_err(needs_on_topic(Read, &hanging.topic_name))?;
    let own = client.brokers.handle().status.node;
    let send =
        async |node: Option<NodeId>, request| client.call_at(node.unwrap_or(own), request).await;
    let verdict = suspect.judge(send).await;
    match verdict.map_err(needs(Describe, AclResourceType::TransactionalId, "*"))? {
        Verdict::Hanging => {}
        Verdict::Ended => return Err(has_ended()),
        Verdict::Coordinated(it) => {
            let id = it.transactional_id;
            let why =
                format!("the transaction does not hang; abort it by its transactional id: {id}");
            return Err(ApiError::new(ApiError::WRONG_STATE, why));
        }
    }
    let request = abort_marker_request(&suspect.key, &suspect.producer);
    let response = client.call_at(suspect.leader, request).await?;
    check_response(&response, &format!("abort marker for {}", suspect.key))
        .map_err(|it| needs_on_cluster(Alter)(it.into()))
}

pub async fn abort(http: &mut HttpRequest) -> Result<Reply, ApiError> {
    let body: AbortBody = http.read_json().await?;
    match (body.transactional_id, body.hanging) {
        (Some(id), None) => {
            let fenced = fence(&http.client, &id, body.start_time_ms.map(|it| it.0)).await;
            fenced.map_err(needs(Write, AclResourceType::TransactionalId, &id))?;
        }
        (None, Some(Object(hanging))) if body.start_time_ms.is_none() => {
            abort_hanging(&http.client, &hanging).await?;
        }
        _ => {
            return Err(ApiError::invalid(
                "give either hanging, or transactional_id with an optional start_time_ms",
            ));
        }
    }
    Ok(reply::no_content())
}
