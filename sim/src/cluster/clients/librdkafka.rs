//! An idempotent producer that reacts to errors as librdkafka does.
//!
//! It has one epoch for all partitions, and up to five batches of each in flight. OUT_OF_ORDER_SEQUENCE_NUMBER for the
//! oldest batch is fatal. For a later batch, the producer raises its epoch and resends all unacknowledged records from
//! sequence 0. The rule `duplicated` then finds any record that a leader already had.

use std::collections::{BTreeMap, VecDeque};

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{NodeId, PartitionId};
use seedlog_net::records::{self, Record};

use super::context::{Context, Outgoing, Routes, Script, unexpected_response};
use crate::cluster::history::metadata::partition_id;
use crate::cluster::history::{Phase, Promise};
use crate::cluster::report::findings::{Verdict, Violation};

const IN_FLIGHT_MAX: usize = 5;

#[derive(Clone, Default)]
struct Partition {
    leader: NodeId,
    /// The unacknowledged batches, oldest first. Each has one record.
    queue: VecDeque<Record>,
    /// The sequence of the oldest batch.
    sequence: i32,
    /// The number of batches at the front of the queue that have failed in this attempt.
    failed: usize,
    /// The broker that has acknowledged the last batch, until a request goes to another broker.
    acknowledged_by: Option<NodeId>,
    /// Whether this attempt omits the oldest batch, as when the old leader's thread has not requeued it yet.
    skips_oldest: bool,
}

#[derive(Clone, Default)]
pub struct Librdkafka {
    id: Option<i64>,
    epoch: i16,
    must_raise_epoch: bool,
    partitions: BTreeMap<PartitionId, Partition>,
    unsent: Vec<Request>,
}

impl Librdkafka {
    fn enqueue(&mut self, producer: i64, routes: &Routes, cx: &mut Context) {
        let time = cx.wall_ms();
        let lasting = cx.plan.workload.topic_names();
        for route in routes.values().filter(|it| lasting.contains(&&it.name[..])) {
            let partition = self.partitions.entry(route.id).or_default();
            partition.leader = route.leader;
            if cx.history.phase != Phase::Chaos {
                continue;
            }
            // Stale metadata may name any broker as the leader.
            if cx.draw.chance(1, 4) {
                partition.leader = cx.any_node();
            }
            for _ in partition.queue.len()..cx.draw.pick(&[0, 2, IN_FLIGHT_MAX]) {
                let record = cx.history.record(route.id, 0, 20, time);
                cx.history.sent_by(producer, &record);
                partition.queue.push_back(record);
            }
        }
    }

    /// Returns the request with the `nth` batch of each partition that this broker leads.
    fn request(&self, node: NodeId, nth: usize) -> Option<Request> {
        let led = self.partitions.iter().filter(|(_, it)| it.leader == node);
        let topics = Vec::from_iter(led.filter_map(|(id, it)| {
            let nth = nth + usize::from(it.skips_oldest);
            let producer = (self.id?, self.epoch, it.sequence + nth as i32);
            let batch = records::build(std::slice::from_ref(it.queue.get(nth)?), Some(producer));
            Some(TopicProduce {
                topic: TopicRef {
                    id: id.topic,
                    ..TopicRef::default()
                },
                partitions: vec![PartitionProduce {
                    index: id.index as i32,
                    records: Some(batch),
                }],
            })
        }));
        (!topics.is_empty()).then(|| {
            Request::Produce(ProduceRequest {
                acks: -1,
                timeout_ms: 1_500,
                by_id: true,
                topics,
                ..Default::default()
            })
        })
    }

    fn produced(
        &mut self,
        id: PartitionId,
        response: &PartitionProduced,
        cx: &mut Context,
    ) -> Verdict {
        let (Some(producer), Some(partition)) = (self.id, self.partitions.get_mut(&id)) else {
            return Ok(());
        };
        match response.error {
            ErrorCode::None => {
                cx.findings.count("librdkafka-acknowledged");
                let record = Record {
                    offset: response.base_offset,
                    ..partition.queue[partition.failed].clone()
                };
                // librdkafka treats the earlier batches as written too.
                partition.sequence += partition.queue.drain(..=partition.failed).count() as i32;
                partition.failed = 0;
                partition.acknowledged_by = Some(cx.call.node);
                cx.history
                    .promises
                    .push(Promise::Committed(id, response.base_offset + 1));
                return cx.history.acknowledged(id, &record);
            }
            ErrorCode::OutOfOrderSequenceNumber
                if partition.failed == 0 || (partition.skips_oldest && cx.may_be_deposed(id)) =>
            {
                cx.judge_refused_oldest(id, producer, partition.sequence)?;
                *self = Librdkafka::default();
                return Ok(());
            }
            ErrorCode::OutOfOrderSequenceNumber => self.must_raise_epoch = true,

            error => cx.allows(error, &[])?,
        }
        partition.failed += 1;
        Ok(())
    }
}

impl Script for Librdkafka {
    fn next_request(&mut self, routes: &Routes, cx: &mut Context) -> Option<Outgoing> {
        let Some(producer) = self.id else {
            let is_chaos = cx.history.phase == Phase::Chaos;
            return is_chaos.then(|| cx.producer_id_request());
        };
        if std::mem::take(&mut self.must_raise_epoch) {
            cx.findings.count("librdkafka-epoch-raised");
            self.epoch += 1;
            self.partitions.values_mut().for_each(|it| it.sequence = 0);
        }
        self.partitions.values_mut().for_each(|it| it.failed = 0);
        self.enqueue(producer, routes, cx);
        let waiting = self.partitions.values().filter(|it| !it.queue.is_empty());
        let node = cx.any_of(waiting.map(|it| it.leader))?;
        for partition in self.partitions.values_mut().filter(|it| it.leader == node) {
            let old_leader = partition.acknowledged_by.take_if(|it| *it != node);
            partition.skips_oldest =
                old_leader.is_some() && partition.queue.len() > 1 && cx.draw.chance(1, 2);
            partition.failed = usize::from(partition.skips_oldest);
        }
        self.unsent = (1..IN_FLIGHT_MAX)
            .filter_map(|nth| self.request(node, nth))
            .collect();
        Some((node, self.request(node, 0)?))
    }

    fn pipelined(&mut self, cx: &mut Context) -> Vec<(u64, Request)> {
        let delayed = |it| (cx.draw.pick(&[0, 1_000, 30_000, 100_000]), it);
        self.unsent.drain(..).map(delayed).collect()
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        match response {
            Response::InitProducerId(response) => self.id = cx.producer_id(&response)?,
            Response::Produce(response) => {
                for TopicProduced { topic, partitions } in &response.topics {
                    for partition in partitions {
                        self.produced(partition_id(topic.id, partition.index), partition, cx)?;
                    }
                }
            }
            other => return Err(unexpected_response(&other)),
        }
        Ok(self.partitions.values().all(|it| it.failed == 0))
    }

    fn is_done(&self, phase: Phase) -> bool {
        phase == Phase::Chaos || self.partitions.values().all(|it| it.queue.is_empty())
    }
}
