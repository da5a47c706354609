//! Topic ACLs guard subjects, because Kafka's tools cannot name a new type of resource.

use seedlog_core::api::{AclOperation, AclResourceType, CLUSTER_RESOURCE};
use seedlog_handle::event::{Event, Query, RightsQuery};
use seedlog_schema::error::{Error, Result};
use tokio::sync::oneshot;

use crate::client::Client;
use crate::error::{ApiError, needs};

/// The name of the API in the audit log.
const API: &str = "SchemaRegistry";

/// `orders-key` and `orders-value` count as the topic `orders`, and any other subject as a topic of its own name.
fn topic_of(subject: &str) -> &str {
    subject
        .strip_suffix("-value")
        .or_else(|| subject.strip_suffix("-key"))
        .unwrap_or(subject)
}

async fn ask(client: &Client, query: RightsQuery) -> Result<Vec<bool>> {
    let (sender, verdicts) = oneshot::channel();
    client
        .brokers
        .send(Event::Query(Query::Rights(Box::new(query), sender)));
    verdicts
        .await
        .map_err(|_| Error::timeout("the broker has no ACLs yet"))
}

/// Fails unless the client has this right on a subject, or else on the cluster. A denial is audited.
pub async fn require(
    client: &Client,
    operation: AclOperation,
    subject: Option<&str>,
) -> Result<()> {
    let (resource, name) = subject.map_or((AclResourceType::Cluster, CLUSTER_RESOURCE), |it| {
        (AclResourceType::Topic, topic_of(it))
    });
    let identity = client.identity.clone();
    let query = RightsQuery {
        identity,
        operation,
        resource,
        names: vec![name.into()],
        audited_as: Some(API),
    };
    if ask(client, query).await? == [true] {
        return Ok(());
    }
    let denial = needs(operation, resource, name)(ApiError::new(ApiError::FORBIDDEN, ""));
    Err(Error::new(denial.code, denial.message))
}

/// Keeps the items whose subjects the client may describe.
pub async fn visible<T>(
    client: &Client,
    items: Vec<T>,
    subject_of: impl Fn(&T) -> &str,
) -> Result<Vec<T>> {
    let query = RightsQuery {
        identity: client.identity.clone(),
        operation: AclOperation::Describe,
        resource: AclResourceType::Topic,
        names: items
            .iter()
            .map(|it| topic_of(subject_of(it)).into())
            .collect(),
        audited_as: None,
    };
    let verdicts = if items.is_empty() {
        Vec::new()
    } else {
        ask(client, query).await?
    };
    Ok(items
        .into_iter()
        .zip(verdicts)
        .filter(|it| it.1)
        .map(|it| it.0)
        .collect())
}
