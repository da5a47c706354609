//! Trims a restored partition step by step, and searches it by time after each step. All its records are known, so each
//! search has one right answer.

use bytes::Bytes;
use seedlog_core::api::{Request, Response};
use seedlog_core::batch::{ATTRIBUTE_LOG_APPEND_TIME, HEAD_LEN, parse_header};
use seedlog_net::consumer::Isolation;

use super::context::{Context, Route, unexpected_response};
use crate::cluster::history::records_in;
use crate::cluster::report::findings::{Verdict, require};
use crate::cluster::scenario::workload::MAX_TIMESTAMP;

const TRIMS: usize = 6;
/// A search asks for the times of this many records below the start. Their chunk still claims those times.
const TRIMMED_TIMES: usize = 4;

#[derive(Clone, Copy)]
enum Step {
    Trim(i64),
    Search(i64),
}

#[derive(Clone, Default)]
pub struct Searches {
    /// The offset and the timestamp of each record from the start on.
    records: Vec<(i64, i64)>,
    /// The last is next.
    steps: Vec<Step>,
}

impl Searches {
    pub fn new<'a>(
        batches: impl Iterator<Item = &'a Bytes>,
        start: i64,
        cx: &mut Context,
    ) -> Searches {
        let mut records = Vec::new();
        for batch in batches {
            let header = parse_header(batch).expect("an archived batch");
            let stamp = (header.attributes & ATTRIBUTE_LOG_APPEND_TIME != 0)
                .then_some(header.max_timestamp);
            let all = records_in(&header, &batch.slice(HEAD_LEN..))
                .into_iter()
                .flatten();
            let kept = all.filter(|it| !header.is_control() && it.offset >= start);
            records.extend(kept.map(|it| (it.offset, stamp.unwrap_or(it.timestamp))));
        }
        let mut places = Vec::from_iter((0..TRIMS).filter_map(|_| cx.any_of(0..records.len())));
        places.sort();
        let mut steps = Vec::new();
        for at in places {
            steps.extend([Step::Trim(records[at].0), Step::Search(MAX_TIMESTAMP)]);
            let near = records[..=at].iter().rev().take(TRIMMED_TIMES + 1);
            steps.extend(near.map(|it| Step::Search(it.1.max(0))));
        }
        steps.reverse();
        Searches { records, steps }
    }

    pub fn request(&self, route: &Route) -> Option<Request> {
        Some(match *self.steps.last()? {
            Step::Trim(offset) => route.delete_before(offset),
            Step::Search(time) => route.list_offsets(time, Isolation::ReadUncommitted),
        })
    }

    /// Takes a response without an error.
    pub fn on_response(&mut self, response: &Response) -> Verdict {
        match (self.steps.pop(), response) {
            (Some(Step::Trim(start)), Response::DeleteRecords(_)) => {
                self.records.retain(|it| it.0 >= start)
            }
            (Some(Step::Search(time)), Response::ListOffsets(response)) => {
                let largest = self.records.iter().map(|it| it.1).max().unwrap_or(0).max(0);
                let wanted = if time == MAX_TIMESTAMP { largest } else { time };
                let right = self
                    .records
                    .iter()
                    .find(|it| it.1 >= wanted)
                    .map_or(-1, |it| it.0);
                let found = response.topics[0].partitions[0].offset;
                require!(
                    found == right,
                    "wrong-time",
                    "in the restored log, the timestamp {time} leads to offset {found}, not {right}"
                );
            }
            _ => return Err(unexpected_response(response)),
        }
        Ok(())
    }
}
