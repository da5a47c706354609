//! `POST /queues/GROUP/topics/TOPIC/receive`: takes records from a share group's queues.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use seedlog_client::error::check_response;
use seedlog_client::queues::{read_acquired, Worker};
use seedlog_client::response;
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;
use seedlog_core::image::QuotaKind;
use seedlog_net::consumer::TopicPartition;
use tokio::task::spawn_local;
use tokio::time::{sleep, Instant};

use super::acknowledge::{Receipt, RECEIPTS_MAX};
use super::worker::{new_worker, send_outcomes};
use crate::client::{Client, BACKOFF};
use crate::error::{check, ApiError};
use crate::http_request::{Format, HttpRequest};
use crate::reader::{unreadable, READ_LIMITS};
use crate::reply::Reply;
use crate::{page, records};

/// The waits at all leaders take so long together. A fetch that waits at one leader for longer would hide the records of
/// the others, and could lock records for a client that has left.
const ROUND: Duration = Duration::from_millis(300);
/// A response takes no further record once it has so many bytes of JSON.
const ENCODED_BYTES_MAX: usize = 2 << 20;
/// The broker repeats its heartbeat after at most this time, which is below every session timeout.
const HEARTBEAT_KEPT: Duration = Duration::from_millis(500);

/// The groups and topics for which this broker has just sent a heartbeat. A group has no queue of a topic unless a member
/// subscribes to it. The broker is one such member for all its clients, until it stops sending heartbeats.
#[derive(Default)]
pub struct Memberships {
    recent: RefCell<BTreeSet<(String, String)>>,
    cleared_at: Cell<Option<Instant>>,
}

impl Memberships {
    async fn renew(&self, client: &Client, worker: &Worker) -> Result<(), ApiError> {
        if self
            .cleared_at
            .get()
            .is_none_or(|it| it.elapsed() >= HEARTBEAT_KEPT)
        {
            self.recent.take();
            self.cleared_at.set(Some(Instant::now()));
        }
        let key = (worker.group.clone(), worker.topic.name.clone());
        if self.recent.borrow().contains(&key) {
            return Ok(());
        }
        let member_id = format!(
            "http-{}-{}",
            client.brokers.handle().status.node.0,
            worker.topic.name
        );
        let request = Worker {
            member_id,
            ..worker.clone()
        }
        .heartbeat(0);
        let response = client.call_coordinator(&worker.group, request).await?;
        check_response(&response, &format!("share group {}", worker.group))?;
        self.recent.borrow_mut().insert(key);
        Ok(())
    }
}

/// Encodes the records of a response. Returns nothing if there is none, and fails if a partition has failed instead.
fn encode(
    client: &Client,
    worker: &Worker,
    response: &ShareFetchResponse,
    format: Format,
) -> Result<Vec<u8>, ApiError> {
    let (topic, mut out) = (&worker.topic.name, Vec::new());
    let mut outcome = check(response.error, &format!("share group {}", worker.group));
    for part in response.topics.iter().flat_map(|it| &it.partitions) {
        let (index, partition) = (part.index, TopicPartition::new(topic, part.index));
        if part.error != ErrorCode::None {
            client.brokers.forget_leaders(topic);
            outcome = Err(ApiError::kafka(
                part.error,
                &partition.to_string(),
                part.error_message.as_deref(),
            ));
        }
        let read = read_acquired(part, READ_LIMITS, |record, _, range| {
            if out.len() >= ENCODED_BYTES_MAX {
                return Some(AcknowledgeType::Release);
            }
            let receipt = Receipt {
                member_id: worker.member_id.clone(),
                topic: topic.clone(),
                index,
                offset: record.offset,
            };
            let separator = if out.is_empty() { '[' } else { ',' };
            out.extend(
                format!(
                    "{separator}{{\"receipt\":\"{receipt}\",\"delivery_count\":{},",
                    range.delivery_count
                )
                .bytes(),
            );
            out.extend(&page::encode(format, topic, index, &record)[1..]);
            None
        });
        match read {
            // Offsets whose acknowledgement fails come again when their locks time out.
            Ok(others) => {
                let (client, worker) = (client.clone(), worker.clone());
                spawn_local(async move { send_outcomes(&client, &worker, index, others).await });
            }
            Err(error) => {
                outcome = Err(unreadable(
                    &partition,
                    part.acquired.first().map_or(0, |it| it.first_offset),
                    error,
                ))
            }
        }
    }
    if out.is_empty() {
        return outcome.map(|()| out);
    }
    out.push(b']');
    Ok(out)
}

/// Returns each leader with its partitions. Each request begins with another leader, so that none is starved.
async fn by_leader(client: &Client, topic: &str) -> Result<Vec<(NodeId, Vec<i32>)>, ApiError> {
    let leaders = client.brokers.leaders(topic).await;
    let leaders = leaders.map_err(|it| ApiError::kafka(it, &format!("topic {topic}"), None))?;
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for index in 0..leaders.nodes.len() as i32 {
        leaders
            .of(index)
            .into_iter()
            .for_each(|it| all.entry(it).or_default().push(index));
    }
    let mut all = Vec::from_iter(all);
    let first = client.brokers.next_turn() as usize % all.len().max(1);
    all.rotate_left(first);
    Ok(all)
}

pub async fn receive(
    memberships: &Memberships,
    http: &HttpRequest,
    group: &str,
    topic: &str,
) -> Result<Reply, ApiError> {
    http.check_parameters(&["timeout", "max_records", "format"])?;
    let (client, deadline, format) = (&http.client, records::deadline(http)?, http.format()?);
    let max_records = http
        .number("max_records")?
        .unwrap_or(1)
        .clamp(1, RECEIPTS_MAX as i64) as i32;
    let id = client.topic(topic, false).await?.id;
    let worker = new_worker(
        group,
        TopicRef {
            name: topic.into(),
            id,
        },
    )?;
    let (_stream, mut may_wait) = (http.limits.open_stream()?, false);
    loop {
        client
            .brokers
            .check_quota(QuotaKind::Fetch, &client.identity.principal)?;
        memberships.renew(client, &worker).await?;
        let leaders = by_leader(client, topic).await?;
        let mut passing = leaders
            .is_empty()
            .then(|| ApiError::unavailable(format!("topic {topic} has no leader")));
        for (_, indexes) in &leaders {
            let wait = deadline
                .saturating_duration_since(Instant::now())
                .min(ROUND / leaders.len() as u32);
            let request = Request::ShareFetch(worker.fetch(
                indexes,
                max_records,
                if may_wait { wait.as_millis() as i32 } else { 0 },
            ));
            let response = client
                .brokers
                .call_leader(topic, indexes[0], &client.identity, request)
                .await;
            let response = response
                .map_err(|it| ApiError::kafka(it, &format!("{topic}/{}", indexes[0]), None));
            match response
                .and_then(|it| encode(client, &worker, &response!(ShareFetch, it), format))
            {
                Ok(out) if out.is_empty() => {}
                Ok(out) => return http.encoded(out),
                Err(error) if error.code == ApiError::RETRIABLE => passing = Some(error),
                Err(error) => return Err(error),
            }
        }
        if Instant::now() >= deadline {
            return passing.map_or_else(|| http.encoded(b"[]".into()), Err);
        }
        if passing.is_some() {
            sleep(BACKOFF).await;
        }
        may_wait = true;
        client.brokers.check_running()?;
        http.session.identity().await?;
    }
}
