//! `POST /queues/GROUP/acknowledge`: accepts, releases, rejects or renews the records that some receipts name.

use std::collections::BTreeMap;
use std::fmt;

use seedlog_core::api::{AcknowledgeType, TopicRef};
use seedlog_net::consumer::{Outcomes, Worker};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::worker::send_to_leader;
use crate::client::Client;
use crate::error::ApiError;
use crate::http_request::HttpRequest;
use crate::json::List;
use crate::reply::Reply;

/// The most records of one response, and the most receipts in each list of a body.
pub const RECEIPTS_MAX: usize = 500;
/// The most requests to leaders that one body has in flight.
const REQUESTS_MAX: usize = 32;

/// Names one delivery of one record. Its text needs no escapes in JSON.
#[derive(Deserialize)]
#[serde(try_from = "String")]
pub struct Receipt {
    pub member_id: String,
    pub topic: String,
    pub index: i32,
    pub offset: i64,
}

impl fmt::Display for Receipt {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "{}:{}:{}:{}",
            self.member_id, self.topic, self.index, self.offset
        )
    }
}

impl TryFrom<String> for Receipt {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Receipt, Self::Error> {
        let parse = || match Vec::from_iter(text.splitn(4, ':'))[..] {
            [member_id, topic, index, offset] if text.len() <= 400 => Some(Receipt {
                member_id: member_id.into(),
                topic: topic.into(),
                index: index.parse().ok().filter(|it| *it >= 0)?,
                offset: offset
                    .parse()
                    .ok()
                    .filter(|it| (0..i64::MAX).contains(it))?,
            }),
            _ => None,
        };
        parse().ok_or("expected the receipt of a record that was received")
    }
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Body {
    accept: List<Receipt, RECEIPTS_MAX>,
    release: List<Receipt, RECEIPTS_MAX>,
    reject: List<Receipt, RECEIPTS_MAX>,
    renew: List<Receipt, RECEIPTS_MAX>,
}

/// A member id, a topic and a partition index. The acknowledgements for one of these apply all or none.
type MemberPartition = (String, String, i32);

impl Body {
    fn by_member_partition(self) -> Result<BTreeMap<MemberPartition, Outcomes>, ApiError> {
        use AcknowledgeType::{Accept, Reject, Release, Renew};
        let mut all = BTreeMap::<_, Outcomes>::new();
        for (List(receipts), kind) in [
            (self.accept, Accept),
            (self.release, Release),
            (self.reject, Reject),
            (self.renew, Renew),
        ] {
            for it in receipts {
                let outcomes = all
                    .entry((it.member_id.clone(), it.topic.clone(), it.index))
                    .or_default();
                if outcomes.insert(it.offset, kind).is_some() {
                    return Err(ApiError::invalid(format!(
                        "the receipt {it} is given twice"
                    )));
                }
            }
        }
        if all.is_empty() {
            return Err(ApiError::invalid(
                "give receipts in accept, release, reject or renew",
            ));
        }
        Ok(all)
    }
}

async fn send(
    client: &Client,
    group: String,
    (member_id, name, index): MemberPartition,
    outcomes: Outcomes,
) -> Result<(), ApiError> {
    let topic = client.topic(&name, false).await?;
    if index as usize >= topic.partitions.len() {
        return Err(ApiError::no_partition(&name, index));
    }
    let worker = Worker {
        group,
        member_id,
        topic: TopicRef { name, id: topic.id },
    };
    let request = worker.acknowledge(&BTreeMap::from([(index, outcomes)]));
    send_to_leader(client, &worker, index, request)
        .await
        .map_err(|error| {
            let why = match error.code {
                ApiError::WRONG_STATE => {
                    "the record's lock has ended, or its group allows no renewal"
                }
                ApiError::RETRIABLE => {
                    "the outcome is unknown, so the record may be delivered again"
                }
                _ => return error,
            };
            ApiError::new(error.code, format!("{why}; {}", error.message))
        })
}

pub async fn acknowledge(mut http: HttpRequest, group: &str) -> Result<Reply, ApiError> {
    let all = Vec::from_iter(http.read_json::<Body>().await?.by_member_partition()?);
    let mut failures = Vec::new();
    for some in all.chunks(REQUESTS_MAX) {
        let mut running = JoinSet::new();
        for (partition, outcomes) in some.iter().cloned() {
            let (client, group) = (http.client.clone(), group.to_string());
            running.spawn_local(async move {
                let outcome = send(&client, group, partition.clone(), outcomes.clone()).await;
                outcome.err().map(|error| (partition, outcomes, error))
            });
        }
        failures.extend(running.join_all().await.into_iter().flatten());
    }
    if failures.len() == all.len() {
        return Err(failures.swap_remove(0).2);
    }
    let failed = failures.iter().flat_map(|((member_id, topic, index), outcomes, error)| {
        outcomes.keys().map(|&offset| {
            let receipt = Receipt { member_id: member_id.clone(), topic: topic.clone(), index: *index, offset };
            json!({"receipt": receipt.to_string(), "error_code": error.code, "message": error.message})
        })
    });
    http.json(&json!({"failed": Value::from_iter(failed)}))
}
