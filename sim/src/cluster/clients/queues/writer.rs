//! A broker's writer of dead letters. It runs the real state machine, one request at a time, and crashes now and then.

use std::collections::{BTreeMap, VecDeque};

use seedlog_core::api::{MetadataResponse, Request, Response};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;
use seedlog_core::time::{Instant, Now};
use seedlog_net::consumer::{ReadLimits, TopicPartition};
use seedlog_net::dead_letters::{Action, Token, Writer};

use crate::cluster::clients::context::{Context, Outgoing, Routes, Script};
use crate::cluster::clients::errors::first_error;
use crate::cluster::history::Phase;
use crate::cluster::report::findings::Violation;
use crate::cluster::scenario::workload::WRITER_PREFIX;

/// The time after which a letter fails, and waits for a later turn.
const TIMEOUT_MS: u64 = 700;
const LIMITS: ReadLimits = ReadLimits {
    decompress: |attributes, records| seedlog_core::work::plain(attributes, records, 1 << 20).ok(),
    headers_max: usize::MAX,
    header_name_bytes_max: usize::MAX,
};

#[derive(Clone)]
pub struct LetterWriter {
    /// The writer runs in the broker that it takes for this group's coordinator.
    group: &'static str,
    coordinator: Option<NodeId>,
    leaders: BTreeMap<TopicPartition, NodeId>,
    writer: Option<Writer>,
    unsent: VecDeque<Action>,
    in_flight: Option<Token>,
}

fn now(cx: &Context) -> Now {
    Now {
        mono: Instant(cx.findings.now_us * 1_000),
        wall_ms: cx.wall_ms(),
    }
}

impl LetterWriter {
    pub fn new(group: &'static str) -> LetterWriter {
        LetterWriter {
            group,
            coordinator: None,
            leaders: BTreeMap::new(),
            writer: None,
            unsent: VecDeque::new(),
            in_flight: None,
        }
    }

    fn report(&mut self, response: Result<Response, ErrorCode>, cx: &Context) {
        if let Some((writer, token)) = self.writer.as_mut().zip(self.in_flight.take()) {
            writer.responded(now(cx), token, response);
        }
    }
}

impl Script for LetterWriter {
    fn next_request(&mut self, _: &Routes, cx: &mut Context) -> Option<Outgoing> {
        if cx.history.phase == Phase::Chaos && !self.unsent.is_empty() && cx.draw.chance(1, 30) {
            cx.findings.count("letter-writer-crashed");
            (self.writer, self.unsent) = (None, VecDeque::new());
        }
        if !cx.history.queues.has_joined {
            return None;
        }
        let Some(own) = self.coordinator else {
            return Some(cx.find_coordinator(self.group));
        };
        let writer = self.writer.get_or_insert_with(|| {
            let member_id = format!("{WRITER_PREFIX}{}-{}", self.group.len(), cx.call.number);
            Writer::new(member_id, LIMITS, TIMEOUT_MS, cx.history.knobs)
        });
        writer.set_configs(cx.history.queues.dead_letter_configs.clone());
        self.unsent.extend(writer.poll(now(cx)));
        while let Some(action) = self.unsent.pop_front() {
            let Action::Send {
                token,
                leader_of,
                request,
            } = action
            else {
                continue;
            };
            self.in_flight = Some(token);
            match leader_of.map_or(Some(own), |it| self.leaders.get(&it).copied()) {
                Some(node) => return Some((node, Request::clone(&request))),
                None => {
                    self.report(Err(ErrorCode::LeaderNotAvailable), cx);
                    return Some(cx.fetch_metadata());
                }
            }
        }
        None
    }

    fn is_broker(&self) -> bool {
        true
    }

    fn on_metadata(&mut self, response: &MetadataResponse) {
        let topics = response.topics.iter();
        let all = topics.flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|it| (TopicPartition::new(topic.name(), it.index), it.leader))
        });
        self.leaders = all.filter(|(_, leader)| leader.0 >= 0).collect();
    }

    fn on_no_response(&mut self, cx: &mut Context) {
        self.coordinator.take_if(|it| *it == cx.call.node);
        self.report(Err(ErrorCode::RequestTimedOut), cx);
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        let error = first_error(&response);
        match &response {
            Response::FindCoordinator(it) => self.coordinator = cx.coordinator(it)?,
            // The response does not say whether the broker still coordinates the group.
            Response::DescribeShareGroupOffsets(it) => {
                self.coordinator.take_if(|_| it.groups.is_empty());
                self.report(Ok(response), cx);
                return Ok(true);
            }
            _ => self.report(Ok(response), cx),
        }
        Ok(error == ErrorCode::None)
    }
}
