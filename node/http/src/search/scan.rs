//! Merges the matches of a topic's partitions by timestamp. Each partition keeps its own order.
//!
//! The partition whose next record comes first takes the next step. So a search reads little beyond what it returns.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use seedlog_client::response;
use seedlog_core::api::{PartitionFetched, Request};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::Uuid;
use seedlog_core::image::QuotaKind;
use seedlog_net::consumer::{EARLIEST, TopicPartition, fetch_request, topic_fetch, topic_ref};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep_until};

use super::range::{MATCH_BYTES, Order, Query, Range};
use crate::client::{Client, with_retries};
use crate::error::{ApiError, check};
use crate::http_request::{HttpRequest, Limits};
use crate::registry::{Decoding, RecordDecoder};
use crate::workers;

/// A page starts no further step after this time.
const PAGE_TIME: Duration = Duration::from_secs(1);
/// The most bytes of matches that wait for their turn.
const WAITING_BYTES_MAX: usize = 4 << 20;
/// A slower Fetch has mostly waited, so the rest of its time earns no pause.
const FETCH_WORK_MAX: Duration = Duration::from_millis(10);

#[derive(Default)]
pub struct Found {
    /// Each record as JSON.
    pub records: Vec<Vec<u8>>,
    /// The client's quota has delayed the search.
    pub is_throttled: bool,
}

pub struct Scan {
    client: Client,
    limits: Rc<Limits>,
    query: Arc<Query>,
    decoder: Option<RecordDecoder>,
    topic_id: Uuid,
    /// The ranges that are not empty, by their rank and partition.
    ranges: BTreeMap<(i64, i32), Range>,
    waiting_bytes: usize,
}

impl Scan {
    pub fn new(
        http: &HttpRequest,
        query: Query,
        topic_id: Uuid,
        ranges: Vec<Range>,
    ) -> Result<Scan, ApiError> {
        let mut scan = Scan {
            decoder: http.decoder(query.format)?,
            client: http.client.clone(),
            limits: http.limits.clone(),
            query: Arc::new(query),
            topic_id,
            ranges: BTreeMap::new(),
            waiting_bytes: 0,
        };
        ranges.into_iter().for_each(|it| scan.insert(it));
        Ok(scan)
    }

    fn insert(&mut self, range: Range) {
        let rank = match (self.query.order, range.timestamp) {
            (Order::ByPartition, _) | (_, None) => i64::MIN,
            (Order::Oldest, Some(timestamp)) => timestamp,
            (Order::Newest, Some(timestamp)) => timestamp.saturating_neg(),
        };
        if range.offset_count() > 0 {
            self.ranges.insert((rank, range.index), range);
        }
    }

    pub fn ranges(&self) -> impl Iterator<Item = &Range> {
        self.ranges.values()
    }

    /// The number of offsets that are left.
    pub fn offset_count(&self) -> i64 {
        self.ranges()
            .map(Range::offset_count)
            .fold(0, i64::saturating_add)
    }

    fn drop_matches(&mut self) {
        self.ranges.values_mut().for_each(Range::drop_matches);
        self.waiting_bytes = 0;
    }

    /// Searches until a page is full or its time is over. Afterwards the scan holds no records.
    pub async fn next_page(&mut self) -> Result<Found, ApiError> {
        let permit = Arc::new(self.limits.begin_search().await?);
        let until = Instant::now() + PAGE_TIME;
        let mut found = Found::default();
        let mut bytes = 0;
        while found.records.len() < self.query.records_max && bytes < 2 * MATCH_BYTES {
            let Some(first) = self.ranges.first_entry() else {
                break;
            };
            if first.get().has_match() {
                let mut range = first.remove();
                let json = range
                    .take_match(self.query.order)
                    .map_or(Vec::new(), |it| it.json);
                bytes += json.len();
                self.waiting_bytes -= json.len();
                found.records.push(json);
                self.insert(range);
            } else if until <= Instant::now() || bytes >= MATCH_BYTES {
                break;
            } else if let Some(pause) = self
                .client
                .brokers
                .pause(QuotaKind::Fetch, &self.client.identity.principal)
            {
                found.is_throttled = true;
                sleep_until(until.min(Instant::now() + pause)).await;
            } else if let Err(error) = self.step(permit.clone()).await {
                // The records before an error still count. The next page meets the error again.
                if found.records.is_empty() {
                    return Err(error);
                }
                break;
            }
        }
        self.drop_matches();
        Ok(found)
    }

    /// Searches the next offsets of the first range. After an error the range is unchanged.
    async fn step(&mut self, permit: Arc<OwnedSemaphorePermit>) -> Result<(), ApiError> {
        let Some((_, mut range)) = self.ranges.pop_first() else {
            return Ok(());
        };
        let began = Instant::now();
        let fetched = match with_retries(async || self.fetch(&mut range).await).await {
            Ok(Some(fetched)) => fetched,
            other => {
                self.insert(range);
                return other.map(drop);
            }
        };
        let fetch_work = began.elapsed().min(FETCH_WORK_MAX);
        let (query, mut searched, source) = (self.query.clone(), range.clone(), fetched.clone());
        let search = move |decoding: Option<Decoding>| {
            let began = Instant::now();
            let result = searched.search(&query, &source, decoding);
            drop(permit);
            (searched, result, began.elapsed())
        };
        // A small response may expand to megabytes, so every step runs on another thread.
        let (range, result, test_work) = match &self.decoder {
            None => workers::run(usize::MAX, || search(None)).await,
            Some(decoder) => {
                let partition = TopicPartition::new(&self.query.topic, range.index);
                let searched = decoder.run(&partition, &fetched, range.start, search).await;
                searched.unwrap_or_else(|error| (range, Err(error), Duration::ZERO))
            }
        };
        if self.waiting_bytes + range.match_bytes() > WAITING_BYTES_MAX {
            self.drop_matches();
        }
        self.waiting_bytes += range.match_bytes();
        self.insert(range);
        if self.query.filter.is_some() {
            self.limits.pause_filter(fetch_work + test_work).await;
        }
        result
    }

    /// Fetches the range's next batches. Returns `None` if retention has moved the range's start instead.
    async fn fetch(&self, range: &mut Range) -> Result<Option<PartitionFetched>, ApiError> {
        let (client, topic) = (&self.client, &self.query.topic);
        let subject = format!("{topic}/{}", range.index);
        let offset = range.fetch_offset(self.query.order);
        let bytes = range.fetch_bytes();
        let topics = vec![topic_fetch(
            topic_ref(topic),
            [(range.index, offset)],
            bytes,
        )];
        let request = Request::Fetch(fetch_request(topics, client.isolation, 0, bytes));
        let response = client
            .brokers
            .call_leader(topic, range.index, &client.identity, request)
            .await;
        let mut response = response!(
            Fetch,
            response.map_err(|it| ApiError::kafka(it, &subject, None))?
        );
        check(response.error, &subject)?;
        let fetched = response
            .topics
            .pop()
            .and_then(|mut it| it.partitions.pop())
            .unwrap_or_default();
        if client
            .brokers
            .leaders(topic)
            .await
            .is_ok_and(|it| it.topic_id != self.topic_id)
        {
            return Err(ApiError::new(
                ApiError::WRONG_STATE,
                format!("topic {topic} was deleted and recreated"),
            ));
        }
        if fetched.error == ErrorCode::OffsetOutOfRange {
            let start = client.offset(topic, range.index, EARLIEST).await?;
            let truncated = || {
                ApiError::new(
                    ApiError::WRONG_STATE,
                    format!("{subject} now ends before offset {offset}"),
                )
            };
            range.start = start.filter(|it| *it > offset).ok_or_else(truncated)?;
            return Ok(None);
        }
        check(fetched.error, &subject)?;
        // A new leader may not have its high watermark yet.
        if fetched.bytes() == 0 {
            return Err(ApiError::unavailable(format!(
                "{subject} has no committed record at offset {offset}"
            )));
        }
        Ok(Some(fetched))
    }
}
