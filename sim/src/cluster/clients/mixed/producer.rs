//! A producer that pipelines requests for several partitions. An idempotent one raises its epoch, and lets its
//! sequences wrap. The other kind uses every value of `acks`.

use std::collections::{BTreeMap, VecDeque};

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{NodeId, PartitionId};
use seedlog_net::records::Record;

use super::batches::MixedBatch;
use super::{by_topic, is_lasting, some_led_by};
use crate::cluster::clients::context::{Context, Outgoing, Route, Routes, Script};
use crate::cluster::clients::errors::first_error;
use crate::cluster::history::Phase;
use crate::cluster::report::findings::{Verdict, Violation, require};
use crate::cluster::scenario::workload::{PLAIN, STAMPED};

#[derive(Clone, Default)]
pub struct MixedProducer {
    is_idempotent: bool,
    id: Option<i64>,
    epoch: i16,
    first_sequence: i32,
    /// The next sequence of each partition that has had a batch of this epoch.
    sequences: BTreeMap<PartitionId, i32>,
    /// The batches of each request in flight. `again` has the batches to retry.
    open: VecDeque<Vec<MixedBatch>>,
    again: Vec<MixedBatch>,
    unsent: Vec<Request>,
    /// Whether the last requests have acks=0. `must_be_closed` is set if they also have an invalid batch.
    is_silent: bool,
    must_be_closed: bool,
}

fn request(batches: &[MixedBatch], acks: i16, by_id: bool) -> Request {
    let rows = batches.iter().map(|it| {
        let index = it.route.id.index as i32;
        let records = Some(it.bytes.clone());
        (&it.route, PartitionProduce { index, records })
    });
    Request::Produce(ProduceRequest {
        acks,
        timeout_ms: 1_000,
        by_id,
        topics: by_topic(rows, by_id),
        ..Default::default()
    })
}

impl MixedProducer {
    pub fn new(is_idempotent: bool) -> MixedProducer {
        MixedProducer {
            is_idempotent,
            ..MixedProducer::default()
        }
    }

    fn batch(&mut self, route: &Route, is_alone: bool, cx: &mut Context) -> MixedBatch {
        let sequence = self.sequences.get(&route.id).copied();
        let known = self.id.zip(sequence).filter(|_| is_alone);
        let batch = match (cx.draw.below(20), known) {
            (0, _) => MixedBatch::invalid(route, cx),
            (1, Some((id, _))) if self.epoch > 0 => MixedBatch::refused(
                route,
                (id, self.epoch - 1, 0),
                ErrorCode::InvalidProducerEpoch,
                cx,
            ),
            // The batch overlaps the last one: its first sequence is used, and the others are not.
            (2, Some((id, next @ 1..))) => MixedBatch::refused(
                route,
                (id, self.epoch, next - 1),
                ErrorCode::OutOfOrderSequenceNumber,
                cx,
            ),
            _ => {
                let first = self.first_sequence;
                let next = self.sequences.entry(route.id).or_insert(first);
                let batch = MixedBatch::valid(route, self.id.map(|id| (id, self.epoch, *next)), cx);
                *next = next.wrapping_add(batch.records.len() as i32) & i32::MAX;
                return batch;
            }
        };
        cx.findings.count("bad-batch");
        for record in &batch.records {
            cx.history.refused(record).expect("it is new");
        }
        batch
    }

    /// Builds the batches of the next requests, and returns their leader.
    fn fill(&mut self, routes: &Routes, cx: &mut Context) -> Option<NodeId> {
        if self.is_idempotent && cx.draw.chance(1, 20) {
            self.epoch += 1;
            self.first_sequence = 0;
            self.sequences.clear();
        }
        // An idempotent producer keeps to topics whose leader remembers it, and so can refuse its wrong batches.
        let is_idempotent = self.is_idempotent;
        let usable = routes
            .values()
            .filter(move |it| !is_idempotent || [PLAIN, STAMPED].contains(&&it.name[..]));
        let leader = cx.any_of(usable.clone())?.leader;
        let chosen = some_led_by(leader, cx.draw.pick(&[1, 1, 3]), usable, cx);
        // A leader accepts any sequence from an unknown producer, so the first batch goes alone.
        let is_known = chosen.iter().all(|it| self.sequences.contains_key(&it.id));
        let count = if is_known {
            cx.draw.pick(&[1, 1, 1, 2, 5])
        } else {
            1
        };
        for _ in 0..count {
            let batches = Vec::from_iter(chosen.iter().map(|it| self.batch(it, count == 1, cx)));
            self.open.push_back(batches);
        }
        Some(leader)
    }

    fn retry(&mut self, batch: MixedBatch) {
        if self.is_idempotent && batch.refusal.is_none() {
            self.again.push(batch);
        }
    }

    fn produced(
        &mut self,
        batch: MixedBatch,
        response: &PartitionProduced,
        cx: &mut Context,
    ) -> Verdict {
        let id = batch.route.id;
        if response.error == ErrorCode::None {
            for (record, offset) in batch.records.into_iter().zip(response.base_offset..) {
                cx.history.acknowledged(id, &Record { offset, ..record })?;
            }
            return Ok(());
        }
        let is_out_of_order = response.error == ErrorCode::OutOfOrderSequenceNumber;
        if !(is_out_of_order && cx.excuses_former_leader(id)) {
            cx.allows(response.error, batch.refusal.as_slice())?;
        }
        self.retry(batch);
        Ok(())
    }
}

impl Script for MixedProducer {
    fn next_request(&mut self, routes: &Routes, cx: &mut Context) -> Option<Outgoing> {
        self.is_silent = false;
        let leader = match self.again.first().map(|it| it.route.id) {
            Some(id) => {
                let Some(route) = routes.get(&id) else {
                    return Some(cx.fetch_metadata());
                };
                self.open = self
                    .again
                    .extract_if(.., |it| it.route.id == id)
                    .map(|it| vec![it])
                    .collect();
                route.leader
            }
            None if !cx.has_mixed_load() => return None,
            None if self.is_idempotent && (self.id.is_none() || cx.draw.chance(1, 40)) => {
                return Some(cx.producer_id_request());
            }
            None => self.fill(routes, cx)?,
        };
        let acks = if self.is_idempotent {
            -1
        } else {
            cx.draw.pick(&[-1, -1, 1, 0])
        };
        self.is_silent = acks == 0;
        self.must_be_closed =
            self.is_silent && self.open.iter().flatten().any(|it| it.refusal.is_some());
        let by_id =
            !self.open.iter().flatten().all(|it| is_lasting(&it.route)) || cx.draw.chance(1, 4);
        self.unsent = Vec::from_iter(self.open.iter().map(|it| request(it, acks, by_id)));
        if self.must_be_closed || (!self.is_silent && cx.draw.chance(1, 6)) {
            self.unsent
                .push(Request::DescribeCluster(Default::default()));
        }
        Some((leader, self.unsent.remove(0)))
    }

    fn pipelined(&mut self, cx: &mut Context) -> Vec<(u64, Request)> {
        // Without a producer id, the order is guaranteed only within a connection.
        if let Some(sender) = self.id.or(cx.call.conn.map(|it| -(it.0 as i64))) {
            for record in self.open.iter().flatten().flat_map(|it| &it.records) {
                cx.history.sent_by(sender, record);
            }
        }
        if self.is_silent {
            cx.findings.count("acks-0");
            let batches = Vec::from_iter(self.open.drain(..).flatten());
            let is_safe = |it: &MixedBatch| {
                is_lasting(&it.route)
                    && cx.history.logs[&it.route.id].end() > 0
                    && cx.has_led(it.route.id)
            };
            if !self.must_be_closed
                && (cx.plan.dead == 0 || cx.history.phase == Phase::Writing)
                && cx.history.sound_us.is_some()
                && batches.iter().all(is_safe)
            {
                let is_kept = |it: &MixedBatch| [PLAIN, STAMPED].contains(&&it.route.name[..]);
                let kept = batches.into_iter().filter(is_kept);
                cx.history
                    .unacknowledged
                    .extend(kept.flat_map(|it| it.records));
            }
        }
        self.unsent.drain(..).map(|it| (0, it)).collect()
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        match &response {
            Response::InitProducerId(response) => {
                if let Some(id) = cx.producer_id(response)? {
                    let near_end = i32::MAX - cx.draw.below(10) as i32;
                    *self = MixedProducer {
                        id: Some(id),
                        first_sequence: cx.draw.pick(&[0, near_end]),
                        ..MixedProducer::new(true)
                    };
                }
            }
            Response::Produce(response) => {
                let rows = response.topics.iter().flat_map(|it| &it.partitions);
                for (batch, response) in self.open.pop_front().into_iter().flatten().zip(rows) {
                    self.produced(batch, response, cx)?;
                }
            }
            _ => {
                require!(
                    !self.must_be_closed,
                    "abuse-taken",
                    "a connection stays open after an invalid batch with acks=0"
                );
            }
        }
        Ok(first_error(&response) == ErrorCode::None)
    }

    fn on_no_response(&mut self, _: &mut Context) {
        for batch in std::mem::take(&mut self.open).into_iter().flatten() {
            self.retry(batch);
        }
    }

    fn timeout_us(&self, cx: &mut Context) -> u64 {
        cx.draw.pick(&[400_000, 2_000_000, 2_000_000, 7_000_000])
    }

    fn is_done(&self, phase: Phase) -> bool {
        phase == Phase::Chaos || self.again.is_empty()
    }
}
