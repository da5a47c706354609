//! The routes that read or search all partitions of a topic: one streams the matches, and one returns them in pages.
//!
//! A search covers the offsets that the topic had when it began. It fetches with the client's rights and quota. The
//! broker keeps nothing between two pages: the cursor holds what is left of each partition.

mod range;
mod scan;

use std::collections::BTreeSet;

use bytes::Bytes;
use seedlog_client::error::first_error;
use seedlog_client::filter::Filter;
use seedlog_client::position::Position;
use seedlog_core::api::{AclOperation, Request, TopicMetadata};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;
use seedlog_net::consumer::{LATEST, fetch_request, topic_fetch, topic_ref};
use serde::Deserialize;
use tokio::sync::mpsc::Sender;
use tokio::task::spawn_local;

use crate::client::Client;
use crate::error::{ApiError, needs_on_topic};
use crate::format::Format;
use crate::http_request::{HttpRequest, IsolationLevel};
use crate::json::List;
use crate::offset_check::check_position;
use crate::reply::{self, Reply};
use crate::scalars::{Integer, Parsed};
use crate::topics::chosen;
use range::{Order, Query, Range};
use scan::{Found, Scan};

/// The default and the limit of `max_records` in a page.
const PAGE_RECORDS: usize = 100;
const PAGE_RECORDS_MAX: usize = 1_000;
const NAMED_PARTITIONS_MAX: usize = 10_000;
/// About the memory that a partition takes in a scan.
const RANGE_BYTES: usize = 256;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SearchBody {
    filter: Option<Parsed<Filter>>,
    partitions: Option<List<Integer<i32>, NAMED_PARTITIONS_MAX>>,
    start: Option<Parsed<Position>>,
    end: Option<Parsed<Position>>,
    order: Option<Order>,
    isolation: Option<Parsed<IsolationLevel>>,
    format: Option<Format>,
    max_records: Option<Integer<usize>>,
    cursor: Option<String>,
}

/// Describes a topic that the client may read, and charges the memory for its ranges.
async fn open(http: &mut HttpRequest, name: &str) -> Result<TopicMetadata, ApiError> {
    let denied = needs_on_topic(AclOperation::Read, name);
    let topic = http
        .client
        .topic_with_operations(name)
        .await
        .map_err(&denied)?;
    if topic.operations & (1 << AclOperation::Read.code()) == 0 {
        // A Fetch of no partition makes the core refuse the client, and write that to the audit log.
        let topics = vec![topic_fetch(topic_ref(name), [(-1, 0)], 0)];
        let request = Request::Fetch(fetch_request(topics, http.client.isolation, 0, 0));
        if let error @ ErrorCode::TopicAuthorizationFailed =
            first_error(&http.client.call(request).await?)
        {
            return Err(denied(ApiError::kafka(error, name, None)));
        }
    }
    http.limits
        .pool
        .take(&mut http.charge, topic.partitions.len() * RANGE_BYTES)?;
    Ok(topic)
}

async fn ranges(
    client: &Client,
    topic: &str,
    indexes: BTreeSet<i32>,
    start: Option<Position>,
    end: Option<Position>,
) -> Result<Vec<Range>, ApiError> {
    let indexes = Vec::from_iter(indexes);
    for position in start.into_iter().chain(end) {
        check_position(client, topic, &indexes, position, "").await?;
    }
    let log_ends = client.offsets(topic, &indexes, LATEST).await?;
    let starts = client
        .resolve(topic, start.unwrap_or(Position::Start), &log_ends)
        .await?;
    let ends = client
        .resolve(topic, end.unwrap_or(Position::End), &log_ends)
        .await?;
    let each = starts.into_iter().filter_map(|(index, start)| {
        let end = ends.get(&index)?.min(log_ends.get(&index)?);
        Some(Range::new(index, start, *end))
    });
    Ok(each.collect())
}

/// Parses `TOPIC_ID;RANGE;RANGE`.
fn parse_cursor(topic: &TopicMetadata, cursor: &str) -> Result<Vec<Range>, ApiError> {
    let mut parts = cursor.split(';');
    if parts.next() != Some(&topic.id.to_base64()) {
        let why = "the cursor is not of this topic, or the topic was deleted and recreated";
        return Err(ApiError::new(ApiError::WRONG_STATE, why));
    }
    let mut unseen = chosen(topic, None)?;
    let each = parts.map(|it| Range::from_cursor(it).filter(|it| unseen.remove(&it.index)));
    let ranges = each.collect::<Option<_>>();
    ranges.ok_or_else(|| ApiError::invalid("the cursor is not that of a response"))
}

/// Responds with one page of a search.
pub async fn page(mut http: HttpRequest, name: &str) -> Result<Reply, ApiError> {
    let topic = open(&mut http, name).await?;
    let body: SearchBody = http.read_json().await?;
    if let Some(Parsed(IsolationLevel(isolation))) = body.isolation {
        http.client.isolation = isolation;
    }
    let mut offline = Vec::new();
    let ranges = if let Some(cursor) = &body.cursor {
        parse_cursor(&topic, cursor)?
    } else {
        let named = body
            .partitions
            .map(|List(all)| all.iter().map(|Integer(it)| *it).collect());
        let mut indexes = chosen(&topic, named)?;
        let leaderless = topic
            .partitions
            .iter()
            .filter(|it| it.leader == NodeId::NONE);
        offline.extend(
            leaderless
                .map(|it| it.index)
                .filter(|it| indexes.remove(it)),
        );
        let [start, end] = [body.start, body.end].map(|it| it.map(|Parsed(it)| it));
        ranges(&http.client, name, indexes, start, end).await?
    };
    let records_max = body.max_records.map_or(PAGE_RECORDS, |Integer(it)| it);
    let query = Query {
        topic: name.into(),
        filter: http.localized(body.filter.map(|Parsed(it)| it)),
        format: body.format.unwrap_or(Format::Json),
        is_for_import: false,
        order: body.order.unwrap_or(Order::Oldest),
        records_max: records_max.clamp(1, PAGE_RECORDS_MAX),
    };
    let mut scan = Scan::new(&http, query, topic.id, ranges)?;
    let before = scan.offset_count();
    let found = scan.next_page().await?;
    let remaining = scan.offset_count();
    let left = String::from_iter(scan.ranges().map(|it| format!(";{}", it.to_cursor())));
    let summary = serde_json::json!({
        "cursor": (remaining > 0).then(|| topic.id.to_base64() + &left),
        "searched": before - remaining,
        "remaining": remaining,
        "is_throttled": found.is_throttled,
        "offline_partitions": offline,
    });
    let summary = summary.to_string();
    let fields = summary.trim_end_matches('}').as_bytes();
    http.encoded([fields, b",\"records\":[", &found.records.join(&b','), b"]}"].concat())
}

/// Responds with the matches as JSON lines, one partition after the other.
pub async fn stream(mut http: HttpRequest, name: &str) -> Result<Reply, ApiError> {
    http.check_spelling(&[
        "filter",
        "start",
        "end",
        "partitions",
        "max_records",
        "format",
        "isolation",
    ])?;
    http.client.isolation = http.isolation()?;
    let left = http
        .number("max_records")?
        .map_or(usize::MAX, |it| it as usize);
    let query = Query {
        topic: name.into(),
        filter: http.localized(http.parsed("filter")?),
        format: http.format()?,
        is_for_import: true,
        order: Order::ByPartition,
        // The bytes bound a page.
        records_max: left.max(1),
    };
    let (start, end, named) = (
        http.parsed("start")?,
        http.parsed("end")?,
        http.partitions()?,
    );
    let topic = open(&mut http, name).await?;
    let ranges = ranges(&http.client, name, chosen(&topic, named)?, start, end).await?;
    let permit = http.limits.open_stream()?;
    let mut scan = Scan::new(&http, query, topic.id, ranges)?;
    // The first page comes before the status, so that an early error gets its own.
    let first = scan.next_page().await?;
    let (sender, reply) = reply::download("application/x-ndjson");
    spawn_local(async move {
        let last = match send_pages(&http, scan, first, left, &sender).await {
            Ok(()) => Bytes::new(),
            Err(error) => format!("{}\n", error.to_json()).into(),
        };
        let _ = sender.send(last).await;
        // An error's line goes out before the connection breaks off.
        let _ = sender.reserve().await;
        drop(permit);
    });
    Ok(reply)
}

/// Sends at most `left` records. It reads only when the connection has taken the last page.
async fn send_pages(
    http: &HttpRequest,
    mut scan: Scan,
    mut found: Found,
    mut left: usize,
    sender: &Sender<Bytes>,
) -> Result<(), ApiError> {
    loop {
        let mut lines = Vec::new();
        for record in found.records.into_iter().take(left) {
            left -= 1;
            lines.extend(record);
            lines.push(b'\n');
        }
        if !lines.is_empty() {
            let _ = sender.send(http.limits.pool.hold(lines)?).await;
        }
        if left == 0 || scan.offset_count() == 0 || sender.reserve().await.is_err() {
            return Ok(());
        }
        http.client.brokers.check_running()?;
        http.session.identity().await?;
        found = scan.next_page().await?;
    }
}
