//! Aborts an open transaction as a new producer would: the coordinator fences the old one.

use seedlog_client::error::check_response;
use seedlog_client::response;
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::image::TRANSACTIONS_TOPIC;
use serde::Deserialize;

use crate::client::{Client, with_retries};
use crate::error::{ApiError, check, needs};
use crate::http_request::HttpRequest;
use crate::reply::{self, Reply};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AbortBody {
    transactional_id: String,
}

async fn fence(client: &Client, id: &str) -> Result<(), ApiError> {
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
            check_response(&response, &subject)?;
            Ok(response)
        })
        .await
    };
    let transactional_ids = vec![id.into()];
    let described = send(Request::DescribeTransactions(DescribeTransactionsRequest {
        transactional_ids,
    }))
    .await?;
    let found = response!(DescribeTransactions, described)
        .transactions
        .pop()
        .unwrap_or_default();
    if found.state != "Ongoing" {
        let why = format!(
            "there is no transaction to abort: the state is {}",
            found.state
        );
        return Err(ApiError::new(ApiError::WRONG_STATE, why));
    }
    let request = Request::InitProducerId(InitProducerIdRequest {
        transactional_id: Some(id.into()),
        transaction_timeout_ms: found.timeout_ms,
        ..Default::default()
    });
    send(request).await.map(drop)
}

pub async fn abort(http: &mut HttpRequest) -> Result<Reply, ApiError> {
    let AbortBody {
        transactional_id: id,
    } = http.read_json().await?;
    let fenced = fence(&http.client, &id).await;
    fenced.map_err(needs(
        AclOperation::Write,
        AclResourceType::TransactionalId,
        &id,
    ))?;
    Ok(reply::no_content())
}
