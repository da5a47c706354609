//! An idempotent producer with up to five batches in flight on one connection. It often takes a new id, or returns to
//! a partition that has deleted its batches. A leader without its state cannot order batches by their sequences alone.

use std::collections::{BTreeMap, VecDeque};

use seedlog_core::api::{PartitionProduced, Request, Response};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::PartitionId;
use seedlog_net::records::{self, Record};

use super::context::{Context, Outgoing, Route, Routes, Script, unexpected_response};
use crate::cluster::history::{Phase, Promise};
use crate::cluster::report::findings::{Verdict, Violation, require};
use crate::cluster::scenario::workload::{PLAIN, TRIMMED};

#[derive(Clone, Default)]
pub struct Pipeliner {
    id: Option<i64>,
    /// The next sequence of each partition.
    sequences: BTreeMap<PartitionId, i32>,
    route: Route,
    /// The batches from the first unacknowledged one on, each with its sequence and its one record.
    window: VecDeque<(i32, Record)>,
    /// The number of batches in `window` that have had a response in this attempt.
    answered: usize,
    last_error: ErrorCode,
    unsent: Vec<Request>,
}

impl Pipeliner {
    fn request(&self, (sequence, record): &(i32, Record)) -> Request {
        let producer = self.id.map(|id| (id, 0, *sequence));
        let batch = records::build(std::slice::from_ref(record), producer);
        self.route.produce(batch, 1_500)
    }

    fn fill(&mut self, producer: i64, cx: &mut Context) {
        let id = self.route.id;
        let time = cx.wall_ms();
        let next = self.sequences.entry(id).or_default();
        for _ in 0..cx.draw.between(2, 5) {
            let record = cx.history.record(id, 0, 20, time);
            cx.history.sent_by(producer, &record);
            self.window.push_back((*next, record));
            *next += 1;
        }
    }

    fn produced(&mut self, response: &PartitionProduced, cx: &mut Context) -> Verdict {
        let id = self.route.id;
        let is_first = self.answered == 0;
        let (sequence, record) = self.window[self.answered].clone();
        let before = std::mem::replace(&mut self.last_error, response.error);
        let is_over = match response.error {
            ErrorCode::None => {
                cx.findings.count("pipelined");
                let offset = response.base_offset;
                cx.history.promises.push(Promise::Committed(id, offset + 1));
                cx.history.acknowledged(id, &Record { offset, ..record })?;
                is_first
            }
            ErrorCode::OutOfOrderSequenceNumber if is_first => {
                cx.judge_refused_oldest(id, self.id.unwrap_or(-1), sequence)?;
                !cx.may_be_deposed(id)
            }
            ErrorCode::OutOfOrderSequenceNumber => {
                require!(
                    matches!(
                        before,
                        ErrorCode::None | ErrorCode::OutOfOrderSequenceNumber
                    ),
                    "implausible",
                    "{id:?}: {sequence} is out of order only because its predecessor got {}",
                    before.name()
                );
                false
            }

            error => {
                cx.allows(error, &[])?;
                false
            }
        };
        if is_over {
            self.window.pop_front();
        } else {
            self.answered += 1
        }
        Ok(())
    }
}

impl Script for Pipeliner {
    fn next_request(&mut self, routes: &Routes, cx: &mut Context) -> Option<Outgoing> {
        let is_chaos = cx.history.phase == Phase::Chaos;
        if self.window.is_empty() {
            let lasting = routes
                .values()
                .filter(|it| is_chaos && [PLAIN, TRIMMED].contains(&&it.name[..]));
            self.route = cx.any_of(lasting)?.clone();
            match self.id.filter(|_| cx.draw.chance(2, 3)) {
                Some(id) => self.fill(id, cx),
                None => return Some(cx.producer_id_request()),
            }
        }
        // Stale metadata may name any broker as the leader.
        let leader = routes
            .get(&self.route.id)
            .filter(|_| !is_chaos || cx.draw.chance(2, 3));
        let node = leader.map_or_else(|| cx.any_node(), |it| it.leader);
        self.answered = 0;
        self.unsent = self.window.iter().map(|it| self.request(it)).collect();
        Some((node, self.unsent.remove(0)))
    }

    fn pipelined(&mut self, cx: &mut Context) -> Vec<(u64, Request)> {
        let delayed = |it| (cx.draw.pick(&[0, 1_000, 30_000, 200_000]), it);
        self.unsent.drain(..).map(delayed).collect()
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        match response {
            Response::InitProducerId(response) => {
                if let Some(id) = cx.producer_id(&response)? {
                    self.id = Some(id);
                    self.sequences.clear();
                }
            }
            Response::Produce(response) => self.produced(&response.topics[0].partitions[0], cx)?,
            other => return Err(unexpected_response(&other)),
        }
        Ok(self.answered == 0)
    }

    fn is_done(&self, phase: Phase) -> bool {
        phase == Phase::Chaos || self.window.is_empty()
    }
}
