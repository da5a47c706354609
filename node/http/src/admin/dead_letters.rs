//! Sends the dead letters of a share group back to their topics.

use std::panic::resume_unwind;
use std::time::Duration;

use seedlog_client::error::{ClientError, check_code};
use seedlog_client::resend::{Destination, Resend, Transport};
use seedlog_client::response;
use seedlog_client::routing::GROUP_KEY;
use seedlog_core::api::{FindCoordinatorRequest, Request, Response};
use seedlog_core::error_code::ErrorCode;
use serde::Deserialize;
use serde_json::json;
use tokio::task::spawn_local;

use crate::client::Client;
use crate::error::ApiError;
use crate::http_request::HttpRequest;
use crate::reply::Reply;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Body {
    consumer_group_id: String,
    validate_only: Option<bool>,
    force: Option<bool>,
}

impl Transport for Client {
    async fn send(
        &mut self,
        to: Destination<'_>,
        request: &Request,
    ) -> Result<Response, ClientError> {
        let (brokers, identity, request) = (&self.brokers, &self.identity, request.clone());
        let (own, api) = (brokers.handle().status.node, request.api().name);
        let failed = |code: ErrorCode| ClientError::broker(code, api, None);
        let response = match to {
            Destination::Any => brokers.call(own, identity, self.id, request).await,
            Destination::Leader(it) => {
                brokers
                    .call_leader(&it.topic, it.index, identity, request)
                    .await
            }
            Destination::Coordinator(group) => {
                let lookup = Request::FindCoordinator(FindCoordinatorRequest {
                    key_type: GROUP_KEY,
                    keys: vec![group.into()],
                    ..FindCoordinatorRequest::default()
                });
                let found = brokers
                    .call(own, identity, self.id, lookup)
                    .await
                    .map_err(failed)?;
                let found = response!(FindCoordinator, found)
                    .coordinators
                    .pop()
                    .unwrap_or_default();
                check_code(found.error, &format!("group {group}"), None)?;
                brokers.call(found.node, identity, self.id, request).await
            }
        };
        response.map_err(failed)
    }

    async fn sleep(&mut self, time: Duration) {
        tokio::time::sleep(time).await;
    }
}

pub async fn resend(http: &mut HttpRequest) -> Result<Reply, ApiError> {
    let body: Body = http.read_json().await?;
    let permit = http.limits.begin_search().await?;
    let resend = Resend::new(
        http.client.clone(),
        &body.consumer_group_id,
        body.force == Some(true),
    )
    .await?;
    let summary = if body.validate_only == Some(true) {
        resend.preview().await?
    } else {
        // It goes on if the client leaves, because its locks would hold up the next resend.
        let task = spawn_local(async move { (resend.run().await, permit) });
        task.await
            .unwrap_or_else(|it| resume_unwind(it.into_panic()))
            .0?
    };
    http.json(&json!({"data": summary.to_json()}))
}
