//! `POST /queues/GROUP/topics/TOPIC/receive`: takes records from a share group's queues.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use seedlog_client::error::check_response;
use seedlog_core::api::TopicRef;
use seedlog_core::ids::NodeId;
use seedlog_core::image::QuotaKind;
use seedlog_net::consumer::Worker;
use tokio::time::{Instant, sleep};

use super::acknowledge::RECEIPTS_MAX;
use super::delivery::Delivery;
use super::worker::new_worker;
use crate::client::{BACKOFF, Client};
use crate::error::ApiError;
use crate::http_request::HttpRequest;
use crate::records;
use crate::reply::Reply;

/// The waits at all leaders take so long together. A fetch that waits at one leader for longer would hide the records of
/// the others.
const ROUND: Duration = Duration::from_millis(300);
/// The broker repeats its heartbeat after at most this time, which is below every session timeout.
const HEARTBEAT_KEPT: Duration = Duration::from_millis(500);

/// The groups and topics for which this broker has just sent a heartbeat. A group has no queue of a topic unless a member
/// subscribes to it. The broker is one such member for all its clients, and gets no partitions of its own.
#[derive(Default)]
pub struct Memberships {
    recent: RefCell<BTreeSet<(String, String)>>,
    cleared_at: Cell<Option<Instant>>,
}

impl Memberships {
    async fn renew(&self, client: &Client, group: &str, topic: &TopicRef) -> Result<(), ApiError> {
        if self
            .cleared_at
            .get()
            .is_none_or(|it| it.elapsed() >= HEARTBEAT_KEPT)
        {
            self.recent.take();
            self.cleared_at.set(Some(Instant::now()));
        }
        let key = (group.to_string(), topic.name.clone());
        if self.recent.borrow().contains(&key) {
            return Ok(());
        }
        let member = Worker {
            group: group.into(),
            member_id: format!(
                "http-{}-{}",
                client.brokers.handle().status.node.0,
                topic.name
            ),
            topic: topic.clone(),
        };
        let response = client
            .call_coordinator(group, member.proxy_heartbeat())
            .await?;
        check_response(&response, &format!("share group {group}"))?;
        self.recent.borrow_mut().insert(key);
        Ok(())
    }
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
    if format.style().is_some() {
        return Err(ApiError::invalid(
            "a queue has only the formats json, binary and text",
        ));
    }
    let max_records = http
        .number("max_records")?
        .unwrap_or(1)
        .clamp(1, RECEIPTS_MAX as i64) as i32;
    let topic = TopicRef {
        name: topic.into(),
        id: client.topic(topic, false).await?.id,
    };
    let (_stream, mut may_wait) = (http.limits.open_stream()?, false);
    loop {
        client.check_quota(QuotaKind::Fetch)?;
        memberships.renew(client, group, &topic).await?;
        let leaders = by_leader(client, &topic.name).await?;
        let mut passing = leaders
            .is_empty()
            .then(|| ApiError::unavailable(format!("topic {} has no leader", topic.name)));
        for (_, indexes) in &leaders {
            let wait = deadline
                .saturating_duration_since(Instant::now())
                .min(ROUND / leaders.len() as u32);
            let wait_ms = if may_wait { wait.as_millis() as i32 } else { 0 };
            let worker = new_worker(group, topic.clone())?;
            let request = worker.fetch(indexes, max_records, wait_ms);
            let delivery = Delivery::fetch(client, worker, indexes[0], request).await;
            match delivery.respond(http, format).await {
                Ok(None) => {}
                Ok(Some(reply)) => return Ok(reply),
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
