//! The live tail: a topic's records as server-sent events.
//!
//! An event's id holds the topic's id and the next offset of each partition. The broker keeps nothing else, so a client
//! can resume at any broker.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::StatusCode;
use hyper::header::{HeaderValue, RETRY_AFTER};
use seedlog_client::filter::Filter;
use seedlog_core::ids::Uuid;
use seedlog_core::image::QuotaKind;
use seedlog_net::consumer::{EARLIEST, LATEST, Offsets, TopicPartition};
use serde_json::json;
use tokio::sync::mpsc::Sender;
use tokio::task::spawn_local;
use tokio::time::{Instant, sleep};

use super::client::Client;
use super::error::ApiError;
use super::format::Format;
use super::http_request::{HttpRequest, Limits};
use super::login::LoginSession;
use super::page::{self, Framing, Page};
use super::reader::Reader;
use super::registry::RecordDecoder;
use super::reply::{self, Reply};
use super::topics::chosen;

const PARTITIONS_MAX: usize = 64;
/// A silent stream gets a comment after this time, so that proxies keep it open.
const KEEP_ALIVE: Duration = Duration::from_secs(15);
/// The wait after an error that may pass.
const RETRY: Duration = Duration::from_millis(250);
/// Tells an EventSource when to connect again, in ms.
const RETRY_LINE: &str = "retry: 1000\n";
const EVENT_STREAM: &str = "text/event-stream";

struct Tail {
    client: Client,
    session: LoginSession,
    limits: Rc<Limits>,
    reader: Reader,
    topic: String,
    topic_id: Uuid,
    /// The client has named no partitions, so it also gets those that are added.
    has_all: bool,
    format: Format,
    decoder: Option<RecordDecoder>,
    filter: Option<Arc<Filter>>,
    positions: Offsets,
}

fn too_many() -> ApiError {
    ApiError::invalid(format!(
        "a tail follows at most {PARTITIONS_MAX} partitions; name some with partitions=0,1,2"
    ))
}

fn recreated(topic: &str) -> ApiError {
    ApiError::new(
        ApiError::WRONG_STATE,
        format!("the event id is not of topic {topic}, or the topic was deleted and recreated"),
    )
}

/// Parses `TOPIC_ID:INDEX=OFFSET,INDEX=OFFSET`.
fn parse_id(text: &str) -> Option<(&str, Vec<(i32, i64)>)> {
    let (topic_id, rest) = text.split_once(':')?;
    let pair = |it: &str| {
        let (index, offset) = it.split_once('=')?;
        Some((
            index.parse().ok()?,
            offset.parse().ok().filter(|it| *it >= 0)?,
        ))
    };
    Some((topic_id, rest.split(',').map(pair).collect::<Option<_>>()?))
}

fn start_time(http: &HttpRequest) -> Result<i64, ApiError> {
    match http.parameter::<String>("from", "")?.as_deref() {
        None | Some("end") => Ok(LATEST),
        Some("start") => Ok(EARLIEST),
        Some(time) => time.parse().ok().filter(|it| *it >= 0).ok_or_else(|| {
            ApiError::invalid("from must be end, start, or a time in ms since 1970")
        }),
    }
}

fn failure_event(error: &ApiError) -> String {
    format!("event: failure\ndata: {}\n\n", error.to_json())
}

/// The response to a tail that cannot be opened. An EventSource gives up for good at any status but 200.
pub fn refusal(error: &ApiError) -> Reply {
    let Some(seconds) = error.retry_after else {
        return reply::error(error);
    };
    let events = format!("{RETRY_LINE}{}", failure_event(error));
    let mut reply = reply::whole(StatusCode::OK, EVENT_STREAM, events.into());
    reply.headers_mut().insert(RETRY_AFTER, seconds.into());
    reply
}

pub async fn open(mut http: HttpRequest, topic: &str) -> Result<Reply, ApiError> {
    http.check_spelling(&["filter", "from", "partitions", "format", "isolation"])?;
    http.client.isolation = http.isolation()?;
    let filter = http.localized(http.parsed("filter")?).map(Arc::new);
    let (format, named, mut time) = (http.format()?, http.partitions()?, start_time(&http)?);
    let metadata = http.client.topic(topic, false).await?;
    let indexes = chosen(&metadata, named.clone())?;
    if indexes.len() > PARTITIONS_MAX {
        return Err(too_many());
    }
    let mut offsets = Vec::new();
    if let Some(id) = http.header("last-event-id").filter(|it| !it.is_empty()) {
        let (topic_id, resumed) = parse_id(id)
            .ok_or_else(|| ApiError::invalid("Last-Event-ID is not the id of an event"))?;
        if topic_id != metadata.id.to_base64() {
            return Err(recreated(topic));
        }
        // A partition that the id lacks is newer than the id.
        (offsets, time) = (resumed, EARLIEST);
        offsets.retain(|it| indexes.contains(&it.0));
    }
    let others = Vec::from_iter(
        indexes
            .into_iter()
            .filter(|index| offsets.iter().all(|it| it.0 != *index)),
    );
    offsets.extend(http.client.offsets(topic, &others, time).await?);

    let mut tail = Tail {
        decoder: http.decoder(format)?,
        reader: Reader::new(http.limits.clone()),
        positions: offsets
            .into_iter()
            .map(|(index, offset)| (TopicPartition::new(topic, index), offset))
            .collect(),
        client: http.client,
        session: http.session,
        limits: http.limits,
        topic: topic.into(),
        topic_id: metadata.id,
        has_all: named.is_none(),
        format,
        filter,
    };
    // The first read comes before the status, so that a client without the right to read gets 403.
    let opening = format!("{RETRY_LINE}{}", tail.id_line());
    let first = match tail.read().await {
        Err(error) if error.retry_after.is_some() => None,
        other => other?,
    };
    let stream = tail.limits.open_stream()?;
    let (sender, mut reply) = reply::stream(EVENT_STREAM);
    reply
        .headers_mut()
        .insert("x-accel-buffering", HeaderValue::from_static("no"));
    spawn_local(async move {
        for chunk in [opening.into()].into_iter().chain(first) {
            let _ = sender.send(chunk).await;
        }
        if let Err(error) = tail.run(&sender).await {
            let _ = sender.send(failure_event(&error).into()).await;
        }
        drop(stream);
    });
    Ok(reply)
}

impl Tail {
    /// The line that ends an event with the current positions.
    fn id_line(&self) -> String {
        let pairs = Vec::from_iter(
            self.positions
                .iter()
                .map(|(it, offset)| format!("{}={offset}", it.index)),
        );
        format!("id: {}:{}\n\n", self.topic_id.to_base64(), pairs.join(","))
    }

    /// Moves a position that has left its log to the nearer end. Returns the event that tells the client.
    async fn skip_gap(&mut self, key: TopicPartition) -> Result<String, ApiError> {
        let at = async |time| self.client.offset(&key.topic, key.index, time).await;
        let from = self.positions[&key];
        let start = at(EARLIEST).await?;
        let end = at(LATEST).await?;
        let to = from.min(end.unwrap_or(from)).max(start.unwrap_or(0));
        let gap = json!({"topic": key.topic, "partition": key.index, "from": from, "to": to});
        self.positions.insert(key, to);
        Ok(format!("event: gap\ndata: {gap}\n\n"))
    }

    async fn follow_topic(&mut self) -> Result<(), ApiError> {
        let Ok(leaders) = self.client.brokers.leaders(&self.topic).await else {
            // The read reports it.
            return Ok(());
        };
        if leaders.topic_id != self.topic_id {
            return Err(recreated(&self.topic));
        }
        if self.has_all && leaders.nodes.len() > PARTITIONS_MAX {
            return Err(too_many());
        }
        for index in (self.positions.len()..leaders.nodes.len()).filter(|_| self.has_all) {
            let added = TopicPartition::new(&self.topic, index as i32);
            self.positions.insert(added, 0);
        }
        Ok(())
    }

    /// The events for what is there now, or `None` if the tail has caught up. After an error it has not moved.
    async fn read(&mut self) -> Result<Option<Bytes>, ApiError> {
        self.follow_topic().await?;
        let before = self.positions.clone();
        let events = self.read_events(&before).await;
        events.inspect_err(|_| self.positions = before)
    }

    async fn read_events(&mut self, before: &Offsets) -> Result<Option<Bytes>, ApiError> {
        let mut page = Page::new(self.format, Framing::Events, page::BYTES, usize::MAX);
        page.filter = self.filter.clone();
        let obstacles = self
            .reader
            .read(
                &self.client,
                &mut self.positions,
                &mut page,
                self.decoder.as_ref(),
            )
            .await?;
        obstacles.lasting.map_or(Ok(()), Err)?;
        let mut gaps = String::new();
        for key in obstacles.out_of_range {
            gaps += &self.skip_gap(key).await?;
        }
        if self.positions == *before {
            return obstacles.unreadable.map_or(Ok(None), Err);
        }
        let work = page.work;
        let events = [gaps.as_bytes(), &page.finish(), self.id_line().as_bytes()].concat();
        let events = self.limits.pool.hold(events);
        if self.filter.is_some() {
            self.limits.pause_filter(work).await;
        }
        events.map(Some)
    }

    /// Sends events until the client leaves. It reads only when the connection has taken the last ones.
    async fn run(&mut self, sender: &Sender<Bytes>) -> Result<(), ApiError> {
        let (mut sent_at, mut read_at) = (Instant::now(), Instant::now());
        while let (Ok(room), Ok(())) = (sender.reserve().await, self.client.brokers.check_running())
        {
            let read = match self.session.identity().await {
                Ok(_) => self.read().await,
                Err(error) => Err(error),
            };
            let (events, is_held_up) = match read {
                Ok(events) => (events, false),
                Err(error) if read_at.elapsed() < patience(&error) => (None, true),
                Err(error) => return Err(error),
            };
            let is_paused = self
                .client
                .brokers
                .pause(QuotaKind::Fetch, &self.client.identity.principal)
                .is_some();
            if !is_held_up || is_paused {
                read_at = Instant::now();
            }
            let comment = (sent_at.elapsed() >= KEEP_ALIVE).then_some(Bytes::from_static(b":\n\n"));
            if let Some(chunk) = events.or(comment) {
                room.send(chunk);
                sent_at = Instant::now();
            } else if is_held_up {
                sleep(RETRY).await;
            } else {
                let left = KEEP_ALIVE.saturating_sub(sent_at.elapsed());
                tokio::select! {
                    () = self.reader.wait(&self.client, &self.positions, left) => {}
                    () = self.session.expired() => {}
                    () = sender.closed() => {}
                }
            }
        }
        Ok(())
    }
}

/// For how long after its last good read a tail outlasts this error.
fn patience(error: &ApiError) -> Duration {
    match error.code {
        429 => Duration::MAX,
        // A full pool may have to wait until stalled clients are closed.
        ApiError::RETRIABLE => Duration::from_secs(40),
        // The leader of a new partition may not know it yet.
        ApiError::NO_TOPIC => Duration::from_secs(3),
        _ => Duration::ZERO,
    }
}
