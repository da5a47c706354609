//! `POST /v3/clusters/CLUSTER/topics/TOPIC/records` and `records:batch`.

use std::collections::BTreeSet;
use std::time::{Duration, UNIX_EPOCH};

use bytes::{Bytes, BytesMut};
use hyper::StatusCode;
use hyper::body::Body;
use seedlog_base::config::encoding::UTF8_MARK;
use seedlog_core::image::QuotaKind;
use seedlog_net::records::Record;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Value, json};
use tokio::sync::mpsc::Sender;
use tokio::task::spawn_local;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::data::{Data, Parsed, Size, apply_schemas, field, register_schemas};
use super::headers::Headers;
use super::producer::Producer;
use super::request::{self, Destination, RECORDS_MAX};
use crate::body;
use crate::error::ApiError;
use crate::http_request::HttpRequest;
use crate::json::{self, List, Object, Scanner};
use crate::reply::{self, Reply};
use crate::scalars::{Integer, timestamp_ms};
use crate::topics::cluster_id;

/// The memory of one record's result, until it is sent.
const RESULT_BYTES: usize = 1 << 10;
/// A stream's response waits this long for the first bytes.
const FIRST_READ: Duration = Duration::from_millis(5);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry<'a> {
    id: Option<String>,
    partition_id: Option<Integer<i32>>,
    headers: Option<Headers>,
    #[serde(borrow)]
    key: Option<Object<Data<'a>>>,
    value: Option<Object<Data<'a>>>,
    timestamp: Option<&'a RawValue>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Batch<'a> {
    #[serde(borrow)]
    entries: List<Object<Entry<'a>>, RECORDS_MAX>,
}

/// The result of a record that is acknowledged.
#[derive(Serialize)]
struct Success {
    error_code: u16,
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    cluster_id: String,
    topic_name: String,
    partition_id: i32,
    offset: i64,
    timestamp: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<Size>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<Size>,
}

fn parse(http: &HttpRequest, body: &Bytes, entry: Entry) -> Result<Parsed, ApiError> {
    let (key, of_key) = field(body, entry.key, |it| json::key(it, http.has_verbatim_keys))?;
    let (value, of_value) = field(body, entry.value, |it| it)?;
    let timestamp = entry.timestamp.map(timestamp_ms).transpose();
    let record = Record {
        offset: 0,
        timestamp: timestamp
            .map_err(ApiError::invalid)?
            .unwrap_or_else(seedlog_client::clock::now_ms),
        key,
        value,
        headers: entry.headers.unwrap_or_default().decode()?,
    };
    Ok(Parsed {
        draft: (entry.partition_id.map(|Integer(it)| it), record),
        parts: [of_key, of_value],
    })
}

/// One request, which may bring its records in several groups.
struct Upload {
    producer: Producer,
    http: HttpRequest,
    topic: String,
    idempotency_key: Option<String>,
    /// The records so far.
    count: usize,
    /// See [`Destination::turn`].
    turn: u32,
}

impl Upload {
    async fn new(producer: &Producer, http: HttpRequest, topic: &str) -> Result<Upload, ApiError> {
        http.check_content_type()?;
        request::own_producer(&http, false)?;
        request::check_quota(&http)?;
        producer.writers().check(&http.client, topic).await?;
        Ok(Upload {
            producer: producer.clone(),
            idempotency_key: request::idempotency_key(&http)?,
            turn: http.client.brokers.next_turn(),
            http,
            topic: topic.into(),
            count: 0,
        })
    }

    fn charge(&mut self, entries: &[Result<Parsed, ApiError>]) -> Result<(), ApiError> {
        let http = &mut self.http;
        let pool = &http.limits.pool;
        pool.take(&mut http.charge, entries.len() * RESULT_BYTES)?;
        request::charge(
            pool,
            &mut http.charge,
            entries.iter().flatten().map(|it| &it.draft.1),
            self.idempotency_key.as_deref(),
        )
    }

    /// Writes the valid records, and returns a result for each entry.
    async fn write(
        &mut self,
        mut entries: Vec<Result<Parsed, ApiError>>,
    ) -> Result<Vec<Result<Success, ApiError>>, ApiError> {
        self.charge(&entries)?;
        let encoders = apply_schemas(&mut self.http, &self.topic, &mut entries).await;
        let (http, topic) = (&mut self.http, &self.topic[..]);
        let numbers = self.count..;
        self.count += entries.len();
        if entries.iter().all(Result::is_err) {
            return Ok(entries
                .into_iter()
                .filter_map(|it| it.err().map(Err))
                .collect());
        }
        let named = Vec::from_iter(
            entries
                .iter()
                .flatten()
                .map(|it| (it.draft.0, Record::default())),
        );
        let (leaders, mut drafts) = (request::leaders(http, topic, &named).await?, Vec::new());
        for entry in &mut entries {
            if let Some(index) = entry
                .iter()
                .find_map(|it| it.draft.0.filter(|it| !leaders.has(*it)))
            {
                *entry = Err(ApiError::no_partition(topic, index));
            }
        }
        if !encoders.is_empty() {
            register_schemas(&mut entries, encoders).await;
        }
        let entries = Vec::from_iter(entries.into_iter().zip(numbers).map(|(entry, nth)| {
            let Parsed { mut draft, parts } = entry?;
            let [key, value] = parts.map(|it| it.map(|it| it.size));
            request::add_idempotency_key(&mut draft.1, self.idempotency_key.as_deref(), nth);
            let timestamp = draft.1.timestamp;
            drafts.push(draft);
            Ok::<_, ApiError>((timestamp, key, value))
        }));
        let destination = Destination {
            topic,
            leaders: &leaders,
            turn: self.turn,
        };
        let mut deliveries = request::deliver(&self.producer, http, destination, drafts, None)
            .await
            .into_iter();
        let cluster_id = cluster_id(http);
        let results = entries.into_iter().map(|entry| {
            let (timestamp, key, value) = entry?;
            let (partition_id, written) = deliveries.next().expect("each draft has a delivery");
            let written = written?;
            let time =
                Duration::from_millis(written.append_time_ms.unwrap_or(timestamp).unsigned_abs());
            Ok(Success {
                error_code: 200,
                id: None,
                cluster_id: cluster_id.clone(),
                topic_name: topic.into(),
                partition_id,
                offset: written.offset,
                timestamp: humantime::format_rfc3339_millis(UNIX_EPOCH + time).to_string(),
                key,
                value,
            })
        });
        Ok(results.collect())
    }

    fn respond(&mut self, bytes: Vec<u8>) -> Bytes {
        std::mem::take(&mut self.http.charge).attach(bytes)
    }

    /// Answers each record of a stream as soon as it is acknowledged.
    async fn stream(
        &mut self,
        mut first: Option<Bytes>,
        sender: &Sender<Bytes>,
    ) -> Result<(), ApiError> {
        let (mut objects, mut deadline) = (Splitter::default(), Instant::now() + body::TIMEOUT);
        loop {
            let chunk = match first.take() {
                Some(chunk) => Ok(Ok(Some(chunk))),
                None => timeout_at(deadline, body::next_chunk(&mut self.http.body)).await,
            };
            let Some(chunk) = chunk.map_err(|_| body::too_slow())?? else {
                return objects.finish();
            };
            self.http
                .limits
                .pool
                .take(&mut self.http.charge, body::COPIES * chunk.len())?;
            let entries = objects.take(&self.http, &chunk)?;
            if entries.is_empty() {
                continue;
            }
            let (client, is_broken) = (&self.http.client, entries.last().is_some_and(is_malformed));
            if let Some(pause) = client
                .brokers
                .pause(QuotaKind::Produce, &client.identity.principal)
            {
                sleep(pause).await;
            }
            client.brokers.check_running()?;
            self.http.session.identity().await?;
            self.producer.writers().check(client, &self.topic).await?;
            let results = lines(&self.write(entries).await?);
            if sender.send(self.respond(results)).await.is_err() || is_broken {
                return Ok(());
            }
            deadline = Instant::now() + body::TIMEOUT;
        }
    }
}

fn is_malformed(entry: &Result<Parsed, ApiError>) -> bool {
    entry.as_ref().is_err_and(|it| it.code == 400)
}

/// Cuts a stream of bytes into objects.
#[derive(Default)]
struct Splitter {
    scanner: Scanner,
    partial: BytesMut,
}

impl Splitter {
    /// Parses the objects that end in this chunk. It stops after one that is not JSON, whose end is unknown.
    fn take(
        &mut self,
        http: &HttpRequest,
        mut chunk: &[u8],
    ) -> Result<Vec<Result<Parsed, ApiError>>, ApiError> {
        let mut entries = Vec::new();
        if self.partial.is_empty() {
            chunk = chunk.strip_prefix(UTF8_MARK).unwrap_or(chunk);
        }
        while let Some(end) = self.scanner.end_of_object(chunk) {
            if entries.len() == RECORDS_MAX {
                return Err(ApiError::invalid(format!(
                    "the body has more than {RECORDS_MAX} records"
                )));
            }
            self.partial.extend_from_slice(&chunk[..end]);
            let object = std::mem::take(&mut self.partial).freeze();
            entries.push(json::parse(&object).and_then(|it| parse(http, &object, it)));
            if entries.last().is_some_and(is_malformed) {
                return Ok(entries);
            }
            chunk = &chunk[end..];
        }
        self.partial.extend_from_slice(chunk);
        if self.partial.len() > body::BYTES_MAX {
            Err(body::too_large())
        } else {
            Ok(entries)
        }
    }

    fn finish(&self) -> Result<(), ApiError> {
        if self.partial.trim_ascii().is_empty() {
            Ok(())
        } else {
            Err(ApiError::new(400, "the body ends inside an object"))
        }
    }
}

fn lines(results: &[Result<Success, ApiError>]) -> Vec<u8> {
    let each = results.iter().map(|result| match result {
        Ok(success) => format!("{}\r\n", json!(success)),
        Err(error) => format!("{}\r\n", error.to_json()),
    });
    String::from_iter(each).into_bytes()
}

/// A body of a known length is one request. A chunked one is a stream, whose status is 200 whatever its records meet.
pub async fn produce(
    producer: &Producer,
    http: HttpRequest,
    topic: &str,
) -> Result<Reply, ApiError> {
    let mut upload = Upload::new(producer, http, topic).await?;
    if upload.http.body.size_hint().exact().is_none() && !upload.http.is_gzip()? {
        let (stream, (sender, reply)) = (
            upload.http.limits.open_stream()?,
            reply::stream(reply::JSON),
        );
        // A client that expects 100 Continue gets it only if the body is read before the response begins.
        let first = timeout(FIRST_READ, body::next_chunk(&mut upload.http.body))
            .await
            .unwrap_or(Ok(None))?;
        spawn_local(async move {
            if let Err(error) = upload.stream(first, &sender).await {
                let _ = sender.send(lines(&[Err(error)]).into()).await;
            }
            drop(stream);
        });
        return Ok(reply);
    }
    let mut objects = Splitter::default();
    let entries = upload
        .http
        .read_body()
        .await
        .and_then(|body| objects.take(&upload.http, &body))?;
    match entries.last() {
        Some(last @ Err(error)) if is_malformed(last) => return Err(error.clone()),
        Some(_) => objects.finish()?,
        None => return Err(ApiError::new(400, "the body has no whole object")),
    }
    request::check_quota(&upload.http)?;
    let results = upload.write(entries).await?;
    request::require_success(results.iter().map(|it| it.as_ref().err()))?;
    Ok(reply::whole(
        StatusCode::OK,
        reply::JSON,
        upload.respond(lines(&results)),
    ))
}

pub async fn produce_batch(
    producer: &Producer,
    http: HttpRequest,
    topic: &str,
) -> Result<Reply, ApiError> {
    let mut upload = Upload::new(producer, http, topic).await?;
    let body = upload.http.read_body().await?;
    request::check_quota(&upload.http)?;
    let mut entries = json::parse::<Batch>(&body)?.entries.0;
    let ids = Vec::from_iter(entries.iter_mut().filter_map(|it| it.0.id.take()));
    if entries.is_empty() || BTreeSet::from_iter(&ids).len() < entries.len() {
        return Err(ApiError::invalid(
            "entries must not be empty, and each needs an id of its own",
        ));
    }
    let parsed = Vec::from_iter(
        entries
            .into_iter()
            .map(|it| parse(&upload.http, &body, it.0)),
    );
    let results = upload.write(parsed).await?;
    let (mut successes, mut failures) = (Vec::new(), Vec::<Value>::new());
    for (id, result) in ids.into_iter().zip(results) {
        match result {
            Ok(success) => successes.push(Success {
                id: Some(id),
                ..success
            }),
            Err(error) => {
                failures.push(json!({"id": id, "error_code": error.code, "message": error.message}))
            }
        }
    }
    let bytes = format!(
        "{}\n",
        json!({"successes": successes, "failures": failures})
    )
    .into_bytes();
    Ok(reply::whole(
        StatusCode::MULTI_STATUS,
        reply::JSON,
        upload.respond(bytes),
    ))
}
