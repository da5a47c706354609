//! Sends the changes that the controller decides, and builds the lists of the v3 routes.

use seedlog_client::error::check_response;
use seedlog_core::api::{Request, Response};
use serde_json::{json, Value};

use crate::call::Call;
use crate::error::ApiError;
use crate::reply::Reply;
use crate::topics::cluster_id;

/// The timeout that a request allows its broker.
pub const TIMEOUT_MS: i32 = 5_000;
/// The most items of an array in a body.
pub const ITEMS_MAX: usize = 1_000;

/// Sends a change once, because a repeat could fail on the effect of the first. `subject` names its object in an error.
pub async fn change(call: &Call, request: Request, subject: &str) -> Result<Response, ApiError> {
    let status = &call.client.brokers.handle().status;
    // The broker would hold the request, which could then take effect long after its refusal.
    let outage = status.outage.borrow().clone();
    outage.map_or(Ok(()), |why| Err(ApiError::unavailable(why)))?;
    let response = call.client.call_at(status.node, request).await;
    let response = response.map_err(|it| {
        ApiError::unavailable(format!("{}; the change may still take effect", it.message))
    })?;
    check_response(&response, subject)?;
    Ok(response)
}

/// The URL of a path below this cluster.
pub fn url(call: &Call, path: &str) -> String {
    format!("{}/v3/clusters/{}/{path}", call.base_url, cluster_id(call))
}

/// Responds with a list. It encodes one item at a time, because a tree of all would take far more memory.
pub fn list(
    call: &Call,
    kind: &str,
    path: &str,
    items: impl Iterator<Item = Value>,
) -> Result<Reply, ApiError> {
    let metadata = json!({"self": url(call, path), "next": null});
    let data = Vec::from_iter(items.map(|it| it.to_string())).join(",");
    call.encoded(format!(r#"{{"kind":"{kind}","metadata":{metadata},"data":[{data}]}}"#).into())
}
