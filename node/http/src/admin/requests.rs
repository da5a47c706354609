//! Sends the changes that the controller decides, and holds what the v3 routes share of bodies and responses.

use hyper::StatusCode;
use hyper::header::LOCATION;
use seedlog_client::access::{Authorizer, authorizer_in, authorizer_request};
use seedlog_client::error::check_response;
use seedlog_client::position::Position;
use seedlog_client::response;
use seedlog_core::api::{Request, Response};
use serde_json::{Value, json};

use super::positions::Positions;
use crate::client::Client;
use crate::error::ApiError;
use crate::http_request::HttpRequest;
use crate::reply::Reply;
use crate::scalars::Integer;
use crate::topics::cluster_id;

/// The timeout that a request allows its broker.
pub const TIMEOUT_MS: i32 = 5_000;
/// The most items of an array in a body.
pub const ITEMS_MAX: usize = 1_000;

/// Adds an offset that a body names. Two for one partition would leave it to their order what is deleted or skipped.
pub fn add_offset(
    positions: &mut Positions,
    topic: &str,
    Integer(index): Integer<i32>,
    Integer(offset): Integer<u64>,
) -> Result<(), ApiError> {
    let position = Position::Offset(offset as i64);
    match positions.insert(index, position) {
        Some(former) if former != position => Err(ApiError::invalid(format!(
            "{topic}/{index} is given twice, with different offsets"
        ))),
        _ => Ok(()),
    }
}

/// Sends a change once, because a repeat could fail on the effect of the first. `subject` names its object in an error.
pub async fn change(
    http: &HttpRequest,
    request: Request,
    subject: &str,
) -> Result<Response, ApiError> {
    let status = &http.client.brokers.handle().status;
    // The broker would hold the request, which could then take effect long after its refusal.
    let outage = status.outage.borrow().clone();
    outage.map_or(Ok(()), |why| Err(ApiError::unavailable(why)))?;
    let response = http.client.call_at(status.node, request).await;
    let response = response.map_err(|it| {
        ApiError::unavailable(format!("{}; the change may still take effect", it.message))
    })?;
    check_response(&response, subject)?;
    Ok(response)
}

pub async fn authorizer(client: &Client) -> Result<Authorizer, ApiError> {
    let request = Request::DescribeConfigs(authorizer_request());
    let response = client.call(request).await?;
    Ok(authorizer_in(response!(DescribeConfigs, response))?)
}

/// Gives a response the status 201, and the URL of what is new.
pub fn created(mut reply: Reply, location: Option<String>) -> Reply {
    *reply.status_mut() = StatusCode::CREATED;
    let location = location.and_then(|it| it.parse().ok());
    reply
        .headers_mut()
        .extend(location.map(|it| (LOCATION, it)));
    reply
}

/// The URL of a path below this cluster.
pub fn url(http: &HttpRequest, path: &str) -> String {
    format!("{}/v3/clusters/{}/{path}", http.base_url, cluster_id(http))
}

/// Responds with a list. It encodes one item at a time, because a tree of all would take far more memory.
pub fn list(
    http: &HttpRequest,
    kind: &str,
    path: &str,
    items: impl Iterator<Item = Value>,
) -> Result<Reply, ApiError> {
    let metadata = json!({"self": url(http, path), "next": null});
    let data = Vec::from_iter(items.map(|it| it.to_string())).join(",");
    http.encoded(format!(r#"{{"kind":"{kind}","metadata":{metadata},"data":[{data}]}}"#).into())
}
