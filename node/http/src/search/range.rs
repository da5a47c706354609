//! The offsets of one partition that a search has yet to return, and the step that searches the next of them.
//!
//! A Fetch reads only forwards. So a step towards the start guesses a span of offsets that fits one response.

use std::collections::VecDeque;

use seedlog_client::filter::Filter;
use seedlog_core::api::PartitionFetched;
use seedlog_core::batch::{BatchHeader, parse_header};
use seedlog_net::consumer::TopicPartition;

use crate::error::ApiError;
use crate::format::Format;
use crate::page;
use crate::registry::{Decoding, read_decoded};
use crate::shown::Shown;

/// The most bytes that a step fetches, beyond one batch. Larger steps raise the latency of producers.
const FETCH_BYTES: i64 = 128 << 10;
/// A partition's first step is small, because a page needs one in every partition.
const FIRST_FETCH_BYTES: i64 = 16 << 10;
const FIRST_SPAN: i64 = 16;
/// A span aims at this size, which leaves room for the batch in which it begins.
const SPAN_BYTES: i64 = FETCH_BYTES / 4 * 3;
/// A step ends once decompression has added this many bytes. No single batch expands by as many.
const EXPANDED_BYTES_MAX: usize = 16 << 20;
/// A step keeps no further match once it has this many bytes of them.
pub const MATCH_BYTES: usize = 1 << 20;

#[derive(Clone, Copy, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Order {
    Oldest,
    Newest,
    /// One partition after the other, each from its start.
    #[serde(skip)]
    ByPartition,
}

/// The parts of a search that all partitions share.
pub struct Query {
    pub topic: String,
    pub filter: Option<Filter>,
    pub format: Format,
    pub is_for_import: bool,
    pub order: Order,
    /// The most records of a page.
    pub records_max: usize,
}

#[derive(Clone)]
pub struct Match {
    offset: i64,
    timestamp: i64,
    pub json: Vec<u8>,
}

#[derive(Clone)]
pub struct Range {
    pub index: i32,
    pub start: i64,
    pub end: i64,
    /// The timestamp of the next match, or else of the last record that was searched. `None` before the first step.
    pub timestamp: Option<i64>,
    /// The number of offsets that the next step towards the start covers.
    span: i64,
    /// The matches of the last step, in the search's order. The range still includes them.
    matches: VecDeque<Match>,
    /// Where the search goes on after the last match.
    searched_to: i64,
}

/// The headers of consecutive batches.
fn headers(mut batches: &[u8]) -> impl Iterator<Item = BatchHeader> + '_ {
    std::iter::from_fn(move || {
        let header = parse_header(batches).ok()?;
        batches = batches.get(header.size..)?;
        Some(header)
    })
}

/// Tests the records of one step.
struct Step<'a> {
    query: &'a Query,
    index: i32,
    /// The bytes of records that the step may still test.
    bytes_left: usize,
    matches: VecDeque<Match>,
    match_bytes: usize,
}

impl Step<'_> {
    fn is_full(&self) -> bool {
        self.matches.len() >= self.query.records_max || self.match_bytes >= MATCH_BYTES
    }

    /// Returns false if the step has no time left for this record.
    fn test(&mut self, shown: &Shown) -> Result<bool, ApiError> {
        let record = &shown.record;
        let Some(left) = self.bytes_left.checked_sub(shown.stored_bytes) else {
            return Ok(false);
        };
        self.bytes_left = left;
        if shown.passes(self.query.filter.as_ref(), &self.query.topic, self.index)? {
            let encode = if self.query.is_for_import {
                page::encode_for_import
            } else {
                page::encode
            };
            let json = encode(self.query.format, &self.query.topic, self.index, shown);
            self.match_bytes += json.len();
            self.matches.push_back(Match {
                offset: record.offset,
                timestamp: record.timestamp,
                json,
            });
        }
        Ok(true)
    }

    /// Drops the earliest matches that the step cannot keep. Returns the offset after the last of them.
    fn drop_earliest(&mut self) -> Option<i64> {
        let mut kept_from = None;
        while self.matches.len() > self.query.records_max
            || (self.matches.len() > 1 && self.match_bytes > MATCH_BYTES)
        {
            let dropped = self.matches.pop_front()?;
            self.match_bytes -= dropped.json.len();
            kept_from = Some(dropped.offset + 1);
        }
        kept_from
    }
}

impl Range {
    pub fn new(index: i32, start: i64, end: i64) -> Range {
        Range {
            index,
            start,
            end,
            timestamp: None,
            span: FIRST_SPAN,
            matches: VecDeque::new(),
            searched_to: 0,
        }
    }

    /// Parses [`Range::to_cursor`].
    pub fn from_cursor(text: &str) -> Option<Range> {
        let [index, start, end, span, timestamp] = Vec::from_iter(text.splitn(5, ','))[..] else {
            return None;
        };
        let range = Range {
            span: span.parse().ok()?,
            timestamp: (!timestamp.is_empty())
                .then(|| timestamp.parse())
                .transpose()
                .ok()?,
            ..Range::new(index.parse().ok()?, start.parse().ok()?, end.parse().ok()?)
        };
        (range.start >= 0 && range.span > 0).then_some(range)
    }

    pub fn to_cursor(&self) -> String {
        let Range {
            index,
            start,
            end,
            span,
            ..
        } = self;
        let timestamp = self.timestamp.map_or(String::new(), |it| it.to_string());
        format!("{index},{start},{end},{span},{timestamp}")
    }

    pub fn offset_count(&self) -> i64 {
        self.end.saturating_sub(self.start).max(0)
    }

    pub fn match_bytes(&self) -> usize {
        self.matches.iter().map(|it| it.json.len()).sum()
    }

    pub fn has_match(&self) -> bool {
        !self.matches.is_empty()
    }

    /// Frees the matches. A later step finds them again.
    pub fn drop_matches(&mut self) {
        self.matches = VecDeque::new();
    }

    pub fn take_match(&mut self, order: Order) -> Option<Match> {
        let taken = self.matches.pop_front()?;
        self.shrink(order);
        Some(taken)
    }

    /// Shrinks the range to the next match, or else to the offsets that are not searched.
    fn shrink(&mut self, order: Order) {
        let next = self.matches.front();
        self.timestamp = next.map(|it| it.timestamp).or(self.timestamp);
        match order {
            Order::Newest => self.end = next.map_or(self.searched_to, |it| it.offset + 1),
            _ => self.start = next.map_or(self.searched_to, |it| it.offset),
        }
    }

    /// The offset that the next step fetches.
    pub fn fetch_offset(&self, order: Order) -> i64 {
        match order {
            Order::Newest => self.start.max(self.end - self.span),
            _ => self.start,
        }
    }

    pub fn fetch_bytes(&self) -> i32 {
        self.timestamp.map_or(FIRST_FETCH_BYTES, |_| FETCH_BYTES) as i32
    }

    /// Searches a response that has at least one batch.
    pub fn search(
        &mut self,
        query: &Query,
        fetched: &PartitionFetched,
        decoding: Option<Decoding>,
    ) -> Result<(), ApiError> {
        let mut step = Step {
            query,
            index: self.index,
            bytes_left: fetched.bytes() + EXPANDED_BYTES_MAX,
            matches: VecDeque::new(),
            match_bytes: 0,
        };
        let partition = TopicPartition::new(&query.topic, self.index);
        if query.order == Order::Newest {
            return self.search_backwards(step, &partition, fetched, decoding);
        }
        let mut position = self.start;
        read_decoded(&partition, fetched, &mut position, decoding, |shown| {
            let record = &shown.record;
            let is_tested = record.offset < self.end && !step.is_full() && step.test(&shown)?;
            self.timestamp = is_tested.then_some(record.timestamp).or(self.timestamp);
            Ok(is_tested)
        })?;
        self.matches = step.matches;
        self.searched_to = position;
        self.shrink(query.order);
        Ok(())
    }

    fn search_backwards(
        &mut self,
        mut step: Step,
        partition: &TopicPartition,
        fetched: &PartitionFetched,
        decoding: Option<Decoding>,
    ) -> Result<(), ApiError> {
        let from = self.fetch_offset(Order::Newest);
        let headers = Vec::from_iter(fetched.records.iter().flat_map(|it| headers(it)));
        let reached = headers.last().map_or(from, |it| it.next_offset());
        if reached < self.end {
            self.shorten_span(reached);
            return Ok(());
        }
        // The first batch may begin before the span.
        let first = headers
            .first()
            .map_or(from, |it| it.base_offset)
            .clamp(self.start, from);
        let mut position = first;
        let mut earliest = None;
        self.searched_to = first;
        read_decoded(partition, fetched, &mut position, decoding, |shown| {
            let record = &shown.record;
            let is_tested = record.offset < self.end && step.test(&shown)?;
            earliest = earliest.or(is_tested.then_some(record.timestamp));
            self.searched_to = step.drop_earliest().unwrap_or(self.searched_to);
            Ok(is_tested)
        })?;
        if position < self.end {
            self.shorten_span(position);
            return Ok(());
        }
        let within = headers.iter().filter(|it| it.base_offset < self.end);
        let bytes: usize = within.map(|it| it.size).sum();
        // A span grows at most fourfold, so that it crosses a compacted gap without a far leap beyond it.
        let span =
            (self.end - first).saturating_mul(SPAN_BYTES) / (bytes as i64).max(SPAN_BYTES / 4);
        self.span = span.max(1);
        self.timestamp = earliest.or(self.timestamp);
        self.matches = step.matches.into_iter().rev().collect();
        self.shrink(Order::Newest);
        Ok(())
    }

    /// The step has ended at `reached`, before the range's end, so its matches are not the newest.
    fn shorten_span(&mut self, reached: i64) {
        let covered = reached - self.fetch_offset(Order::Newest);
        let left = self.end - reached;
        let span = if left <= covered { left } else { left / 2 };
        self.span = span.min(self.span - 1).max(1);
    }
}
