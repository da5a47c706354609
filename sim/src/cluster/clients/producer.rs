//! Plain producers. An idempotent one retries a batch until it is acknowledged. The other kind sends each batch once,
//! so that batches pile up at a leader that cannot commit.

use std::collections::BTreeMap;

use seedlog_core::api::{
    PartitionProduce, PartitionProduced, ProduceRequest, Request, Response, TopicProduce,
    TopicProduced,
};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::PartitionId;
use seedlog_net::records::{self, Record};

use super::context::{Context, Outgoing, Route, Routes, Script, unexpected_response};
use crate::cluster::history::metadata::partition_id;
use crate::cluster::history::{Phase, Promise};
use crate::cluster::report::findings::{Verdict, Violation};

/// A producer's state for one partition.
#[derive(Clone, Default)]
struct Lane {
    sequence: i32,
    /// The records of the unacknowledged batch. `made_in` is the phase in which they were made.
    records: Vec<Record>,
    made_in: Phase,
    tried_in: Phase,
    /// The index of the last attempt in `History::goodput`.
    counted: Option<usize>,
}

#[derive(Clone, Default)]
pub struct Producer {
    is_idempotent: bool,
    id: Option<i64>,
    lanes: BTreeMap<PartitionId, Lane>,
}

impl Producer {
    pub fn new(is_idempotent: bool) -> Producer {
        Producer {
            is_idempotent,
            ..Producer::default()
        }
    }

    /// Whether this partition has had no request since the minority broke. Such partitions come first, because a leader
    /// notices a broken link only when it has records to replicate.
    fn is_untried(&self, route: &Route, phase: Phase) -> bool {
        let lane = self.lanes.get(&route.id);
        phase == Phase::Minority && lane.is_none_or(|it| it.tried_in != phase)
    }

    fn batch(&mut self, route: &Route, cx: &mut Context) -> PartitionProduce {
        let id = route.id;
        let lane = self.lanes.entry(route.id).or_default();
        let counts = route.name == cx.plan.workload.first_topic()
            && cx.findings.now_us >= cx.plan.chaos_ms * 1_000;
        lane.counted = counts.then_some(cx.history.goodput.len());
        cx.history.goodput.extend(counts.then_some(false));
        lane.tried_in = cx.history.phase;
        if lane.records.is_empty() || !self.is_idempotent {
            let time = cx.wall_ms();
            let size = cx.draw.pick(&[20, 20, 20, 20, 100, 100, 600, 4_000]);
            let count = cx.draw.between(1, 3);
            let record = |_| cx.history.record(id, cx.draw.below(8) as u8, size, time);
            lane.records = (0..count).map(record).collect();
            lane.made_in = cx.history.phase;
        }
        let producer = self.id.map(|id| (id, 0, lane.sequence));
        PartitionProduce {
            index: id.index as i32,
            records: Some(records::build(&lane.records, producer)),
        }
    }

    fn produced(
        &mut self,
        id: PartitionId,
        response: &PartitionProduced,
        cx: &mut Context,
    ) -> Verdict {
        let lane = self.lanes.entry(id).or_default();
        if response.error == ErrorCode::OutOfOrderSequenceNumber && cx.excuses_former_leader(id) {
            return Ok(());
        }
        cx.allows(response.error, &[])?;
        match response.error {
            ErrorCode::None => {}
            ErrorCode::NotEnoughReplicas => {
                cx.findings.count("not-enough-replicas");
                let mut given_up = lane.records.iter().filter(|_| !self.is_idempotent);
                return given_up.try_for_each(|it| cx.history.refused(it));
            }
            _ => return Ok(()),
        }
        cx.findings.count("acknowledged");
        if let Some(at) = lane.counted {
            cx.history.goodput[at] = true;
        }
        lane.sequence += lane.records.len() as i32;
        let promise = Promise::Committed(id, response.base_offset + lane.records.len() as i64);
        cx.history.promises.push(promise);
        if lane.made_in == cx.history.phase && lane.made_in != Phase::Chaos {
            cx.history.done.insert(id);
        }
        let mut placed = lane.records.drain(..).zip(response.base_offset..);
        placed.try_for_each(|(record, offset)| {
            cx.history.acknowledged(id, &Record { offset, ..record })
        })
    }
}

impl Script for Producer {
    fn next_request(&mut self, routes: &Routes, cx: &mut Context) -> Option<Outgoing> {
        if cx.history.phase == Phase::Reading {
            return None;
        }
        if self.is_idempotent && (self.id.is_none() || cx.draw.chance(1, 15)) {
            return Some(cx.producer_id_request());
        }
        let phase = cx.history.phase;
        let untried = routes.values().filter(|it| self.is_untried(it, phase));
        let first = cx.any_of(untried).or_else(|| cx.any_due(routes))?;
        let mut topics: Vec<TopicProduce> = Vec::new();
        for route in routes.values().filter(|it| it.leader == first.leader) {
            if route.id != first.id
                && !self.is_untried(route, phase)
                && (phase != Phase::Chaos || cx.draw.chance(1, 2))
            {
                continue;
            }
            let batch = self.batch(route, cx);
            match topics.last_mut().filter(|it| it.topic.id == route.id.topic) {
                Some(topic) => topic.partitions.push(batch),
                None => topics.push(TopicProduce {
                    topic: route.by_id(),
                    partitions: vec![batch],
                }),
            }
        }
        let request = ProduceRequest {
            acks: if self.is_idempotent {
                -1
            } else {
                cx.draw.pick(&[-1, 1])
            },
            timeout_ms: cx.draw.pick(&[300, 1_500, 30_000]),
            by_id: true,
            topics,
            ..ProduceRequest::default()
        };
        Some((first.leader, Request::Produce(request)))
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        let mut is_well = true;
        match response {
            Response::InitProducerId(response) => {
                cx.findings
                    .count_if("producer-id", response.error == ErrorCode::None);
                let id = cx.producer_id(&response)?;
                is_well = id.is_some();
                // The producer requests later ids only to check that they are unique.
                self.id = self.id.or(id);
            }
            Response::Produce(response) => {
                for TopicProduced { topic, partitions } in &response.topics {
                    for partition in partitions {
                        self.produced(partition_id(topic.id, partition.index), partition, cx)?;
                        is_well &= partition.error == ErrorCode::None;
                    }
                }
            }
            other => return Err(unexpected_response(&other)),
        }
        Ok(is_well)
    }

    fn is_done(&self, _phase: Phase) -> bool {
        self.id.is_some() == self.is_idempotent
    }
}
