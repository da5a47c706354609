//! The only client of a new cluster: it restores a topic from the store, reads all of it, searches it, and writes to it.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;

use bytes::Bytes;
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::image::ArchiveName;
use seedlog_net::records::{self, Record};

use super::context::{Context, Outgoing, Routes, Script};
use super::errors::first_error;
use super::restored_again::{RestoredAgain, restore, restored_name};
use super::restored_searches::Searches;
use crate::cluster::history::Phase;
use crate::cluster::report::findings::{Verdict, Violation, require};

/// What a restore of one partition must give.
#[derive(Clone, Debug, Default)]
pub struct Restorable {
    pub offsets: Range<i64>,
    /// The batches that have records.
    pub batches: VecDeque<Bytes>,
    /// The base offsets of those that are aborted.
    pub aborted: BTreeSet<i64>,
}

#[derive(Clone)]
pub struct Restorer {
    /// The archive, until the topic exists.
    source: Option<ArchiveName>,
    /// What is left to read, by partition. The last partition is read first.
    left: Vec<Restorable>,
    partitions: usize,
    position: Option<i64>,
    /// Those of the partition that is being read.
    searches: Option<Searches>,
    again: Option<RestoredAgain>,
}

impl Restorer {
    pub fn new(source: ArchiveName, partitions: Vec<Restorable>) -> Restorer {
        Restorer {
            source: Some(source),
            partitions: partitions.len(),
            left: partitions,
            position: None,
            searches: None,
            again: None,
        }
    }
}

/// Compares a response with the next batches, and returns the offset after it.
fn compare(expected: &mut Restorable, response: &PartitionFetched) -> Result<i64, Violation> {
    let offsets = response.log_start_offset..response.high_watermark;
    require!(
        offsets == expected.offsets,
        "tier-lost",
        "the restored log has the offsets {offsets:?}, and its archive {:?}",
        expected.offsets
    );
    let batches = records::batches(response.records.concat().into());
    let batches = batches.map_err(|it| ("garbled", it.0.to_string()))?;
    let end = batches
        .last()
        .map_or(offsets.start, |it| it.0.next_offset());
    for (header, batch) in batches.into_iter().filter(|it| it.0.record_count > 0) {
        let base = header.base_offset;
        require!(
            expected.batches.pop_front() == Some(batch),
            "tier-differs",
            "the restored log has another batch at offset {base} than its archive"
        );
        let mut aborted = response.aborted.iter().flatten();
        require!(
            !expected.aborted.contains(&base)
                || aborted
                    .any(|it| it.producer_id == header.producer_id && it.first_offset <= base),
            "aborted-read",
            "the restored log does not say that offset {base} is aborted"
        );
    }
    Ok(end)
}

fn check_end(expected: &Restorable, written_at: i64) -> Verdict {
    // A write whose response is lost has taken an offset too.
    require!(
        written_at >= expected.offsets.end,
        "tier-differs",
        "the restored log uses offset {written_at} again"
    );
    Ok(())
}

impl Script for Restorer {
    fn next_request(&mut self, routes: &Routes, cx: &mut Context) -> Option<Outgoing> {
        if let Some(source) = &self.source {
            return Some(restore(0, &source.to_string(), self.partitions, cx));
        }
        if let Some(again) = &self.again {
            return again.request(routes, cx);
        }
        let expected = self.left.last()?;
        let is_next = |index: u32| index as usize + 1 == self.left.len();
        let route = routes
            .values()
            .find(|it| it.name == restored_name(0) && is_next(it.id.index))?;
        let searches = self.searches.get_or_insert_with(|| {
            Searches::new(expected.batches.iter(), expected.offsets.start, cx)
        });
        let search = searches
            .request(route)
            .filter(|_| expected.batches.is_empty());
        let request = if let Some(search) = search {
            search
        } else if expected.batches.is_empty() {
            let record = Record {
                timestamp: cx.wall_ms(),
                ..Record::default()
            };
            route.produce(records::build(&[record], None), 1_000)
        } else {
            let offset = self.position.unwrap_or(expected.offsets.start);
            Request::Fetch(FetchRequest {
                isolation: 1,
                ..route.fetch(offset, 30_000)
            })
        };
        Some((route.leader, request))
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        let error = first_error(&response);
        cx.allows(error, &[ErrorCode::TopicAlreadyExists])?;
        if let Some(again) = &mut self.again {
            let has_effect = [ErrorCode::None, ErrorCode::TopicAlreadyExists].contains(&error);
            return if has_effect {
                again
                    .on_response(&response, cx.findings.now_us)
                    .map(|()| true)
            } else {
                Ok(false)
            };
        }
        match (&response, self.left.last_mut(), error) {
            (_, _, ErrorCode::TopicAlreadyExists)
            | (Response::CreateTopics(_), _, ErrorCode::None) => {
                self.source = None;
                return Ok(false);
            }
            (Response::Fetch(it), Some(expected), ErrorCode::None) => {
                let end = compare(expected, &it.topics[0].partitions[0])?;
                self.position = self.position.max(Some(end));
            }
            (Response::Produce(it), Some(expected), ErrorCode::None) => {
                let offset = it.topics[0].partitions[0].base_offset;
                check_end(expected, offset)?;
                self.left.pop();
                (self.position, self.searches) = (None, None);
                self.again = self
                    .left
                    .is_empty()
                    .then(|| RestoredAgain::new(self.partitions, offset));
            }
            (_, _, ErrorCode::None) => self
                .searches
                .get_or_insert_default()
                .on_response(&response)?,
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn is_done(&self, _: Phase) -> bool {
        self.again.as_ref().is_some_and(RestoredAgain::is_done)
    }
}
