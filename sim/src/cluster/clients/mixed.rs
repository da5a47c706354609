//! Takes a producer or consumer of `load/` to a cluster.
//!
//! Those use every option of Produce, Fetch, ListOffsets and OffsetForLeaderEpoch. This layer sends their requests to
//! one leader at a time. It judges the errors that only say to try again, and passes on the rest.

use std::collections::VecDeque;

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::ConnId;

use super::answers::Subject;
use super::scene::{Call, Route, Routes, Scene, Script};
use super::scripted::replicate;
use crate::check::history::Lag;
use crate::check::part::Part;
use crate::cluster::findings::Violation;
use crate::cluster::history::{Phase, Promise};
use crate::cluster::numbered::{load_plan, topic_number};
use crate::cluster::plan::Plan;
use crate::load::batches::Sent;
use crate::load::client::Client;
use crate::load::moment::Moment;
use crate::load::ops::{Known, Op};
use crate::plan::Topic;

#[derive(Clone)]
pub struct Mixed {
    client: Client,
    topics: Vec<Topic>,
    /// It has yet to create them.
    creates: bool,
    /// The operations of its last call that have had no response.
    open: VecDeque<Op>,
    unsent: Vec<Request>,
    conn: Option<ConnId>,
}

/// The partition of a route, if it is one of the first `topics` numbered topics.
fn part_of(route: &Route, topics: usize) -> Option<Part> {
    let topic = topic_number(&route.name).filter(|it| *it < topics)?;
    Some((topic, route.id.index as i32))
}

/// The rows of a response to several partitions, each with what was asked of it.
fn pair<A, T: PerTopic>(
    asked: Vec<A>,
    topics: &mut Vec<T>,
) -> Result<Vec<(A, T::Partition)>, Violation> {
    let told = Vec::from_iter(topics.drain(..).flat_map(|it| it.into_parts().1));
    let text = format!(
        "{} partitions were asked for, and {} answered",
        asked.len(),
        told.len()
    );
    let is_whole = told.len() == asked.len();
    is_whole
        .then(|| asked.into_iter().zip(told).collect())
        .ok_or(("answer-shape", text))
}

/// Puts the rows that are left back into their response.
fn unpair<A, T: PerTopic>(rows: Vec<(A, T::Partition)>, topics: &mut Vec<T>) -> Vec<A> {
    let (asked, told) = rows.into_iter().unzip();
    topics.push(T::new(TopicRef::default(), told));
    asked
}

impl Scene<'_> {
    fn is_retriable(&self, part: Part, error: ErrorCode) -> bool {
        self.explains(Subject::Partition(self.history.id_of(part)), error)
    }

    fn is_from_leader(&self, part: Part) -> bool {
        self.history.load.lagging.get(&part) != Some(&Lag::Everything)
    }
}

impl Mixed {
    pub fn all(plan: &Plan) -> Vec<Mixed> {
        let load = load_plan(plan);
        let mixed = |number| Mixed {
            client: Client::in_cluster(&load, number),
            topics: load.topics.clone(),
            creates: number == 0,
            open: VecDeque::new(),
            unsent: Vec::new(),
            conn: None,
        };
        (0..load.clients).map(mixed).collect()
    }

    /// The next operations, and their broker: the leader of the oldest batch to retry, or any leader.
    fn next_ops(&mut self, routes: &Routes, scene: &mut Scene) -> Option<(Route, Vec<Op>)> {
        let count = self.topics.len();
        let known = Vec::from_iter(
            routes
                .values()
                .filter_map(|it| Some((part_of(it, count)?, it))),
        );
        let route = match self.client.again.values().next() {
            Some(sent) => known.iter().find(|it| it.0 == sent.part)?.1,
            None if scene.history.calm_us.is_some() => return None,
            None => scene.any_of(known.iter())?.1,
        };
        let led = known.iter().filter(|it| it.1.leader == route.leader);
        self.client.reach = led.map(|it| it.0).collect();
        scene.set_load_time();
        let load = &mut scene.history.load;
        known
            .iter()
            .for_each(|(part, route)| load.has_id(part.0, route.id.topic));
        let partitions = Vec::from_iter(self.topics.iter().map(|it| it.partitions));
        let mut ops = self.client.next_ops(&partitions, load, load.now_ms);
        // These two count on one broker's metadata being all there is.
        ops.retain(|it| !matches!(it, Op::Describe { .. } | Op::Share(..)));
        Some((route.clone(), ops))
    }

    /// The request of an operation. Half of the time it names the leader epochs that the client knows.
    fn request(&self, op: &mut Op, routes: &Routes, scene: &mut Scene) -> Request {
        let epoch_of = |part| {
            routes
                .get(&scene.history.id_of(part))
                .map_or(-1, |it| it.epoch)
        };
        if let Op::EpochEnd { part, asked, epoch } = op {
            epoch.told = epoch_of(*part);
            *asked = scene.draw.below((epoch.told + 2) as u64) as i32;
        }
        let mut named = op.clone();
        match &mut named {
            Op::EpochEnd { epoch, .. } => epoch.named = epoch.told,
            _ if scene.draw.chance(1, 2) => {}
            Op::Fetch { reads, .. } => reads
                .iter_mut()
                .for_each(|it| it.epoch.named = epoch_of(it.part)),
            Op::Offsets(asked) => asked
                .iter_mut()
                .for_each(|it| it.epoch.named = epoch_of(it.part)),
            _ => {}
        }
        let (topics, ids) = (&self.topics[..], &scene.history.load.ids);
        let mut request = named.request(Known { topics, ids }).0;
        replicate(&mut request, scene.plan);
        request
    }

    /// The outcome of this batch is open. An idempotent producer sends it again.
    fn retry(&mut self, sent: Sent) {
        if self.client.is_idempotent() && sent.flaw.is_none() {
            self.client.again.insert(sent.order, sent);
        }
    }

    fn produced(
        &mut self,
        sent: Vec<Sent>,
        told: &mut ProduceResponse,
        scene: &mut Scene,
    ) -> Result<Vec<Sent>, Violation> {
        let mut left = Vec::new();
        for (sent, row) in pair(sent, &mut told.topics)? {
            // A former leader does not know the batches that its successor has taken.
            let is_misled = row.error == ErrorCode::OutOfOrderSequenceNumber
                && !scene.is_from_leader(sent.part);
            let id = scene.history.id_of(sent.part);
            // The leader asks once more for a first batch whose sequence is not 0, in case an earlier one is on its way.
            let is_first = row.error == ErrorCode::NotEnoughReplicas
                && !self.client.known_in.contains_key(&sent.part);
            let is_unknown = self.client.is_idempotent()
                && (is_first || scene.has_forgotten_producer(id, row.error));
            if is_misled || is_unknown || scene.is_retriable(sent.part, row.error) {
                self.retry(sent);
                continue;
            }
            if row.error == ErrorCode::None {
                let end = row.base_offset + sent.values.len() as i64;
                scene.history.promises.push(Promise::Committed(id, end));
            }
            left.push((sent, row));
        }
        Ok(unpair(left, &mut told.topics))
    }

    /// Takes the errors that say to try again out of a response, and what only a leader can know if none has sent it.
    /// Returns false if nothing is left.
    fn sift(
        &mut self,
        op: &mut Op,
        response: &mut Response,
        scene: &mut Scene,
    ) -> Result<bool, Violation> {
        let counts = |scene: &Scene, part, error| {
            scene.is_from_leader(part) && !scene.is_retriable(part, error)
        };
        Ok(match (op, response) {
            (Op::Produce { sent, .. }, Response::Produce(told)) => {
                *sent = self.produced(std::mem::take(sent), told, scene)?;
                !sent.is_empty()
            }
            (Op::Fetch { reads, .. }, Response::Fetch(told)) => {
                let mut rows = pair(std::mem::take(reads), &mut told.topics)?;
                rows.retain(|(read, row)| {
                    let has_records = row.error == ErrorCode::None && row.diverging.is_none();
                    has_records || counts(scene, read.part, row.error)
                });
                for (read, _) in rows
                    .iter_mut()
                    .filter(|it| !scene.is_from_leader(it.0.part))
                {
                    read.started = 0;
                }
                *reads = unpair(rows, &mut told.topics);
                !reads.is_empty()
            }
            (Op::Offsets(asked), Response::ListOffsets(told)) => {
                let mut rows = pair(std::mem::take(asked), &mut told.topics)?;
                rows.retain(|(asked, row)| counts(scene, asked.part, row.error));
                // A new leader answers only once it knows the high watermark (KIP-207).
                scene.history.load.lagging.clear();
                *asked = unpair(rows, &mut told.topics);
                !asked.is_empty()
            }
            (Op::EpochEnd { part, epoch, .. }, Response::OffsetForLeaderEpoch(told)) => {
                scene.history.load.epoch.0 = epoch.told;
                epoch.told >= 0 && counts(scene, *part, told.topics[0].partitions[0].error)
            }
            (Op::Trim { part, .. }, Response::DeleteRecords(told)) => {
                counts(scene, *part, told.topics[0].partitions[0].error)
            }
            (Op::InitProducerId(_), Response::InitProducerId(told)) => {
                !scene.explains(Subject::Controller, told.error)
            }
            (Op::Create, Response::CreateTopics(told)) => {
                self.creates = told
                    .topics
                    .iter()
                    .any(|it| scene.explains(Subject::Controller, it.error));
                !self.creates
            }
            _ => true,
        })
    }
}

impl Script for Mixed {
    fn ask(&mut self, routes: &Routes, scene: &mut Scene) -> Option<Call> {
        let (node, ops) = match self.creates {
            true => (scene.any_node(), vec![Op::Create]),
            false => self
                .next_ops(routes, scene)
                .map(|(route, ops)| (route.leader, ops))?,
        };
        let mut open = VecDeque::from(ops);
        self.unsent = open
            .iter_mut()
            .map(|op| self.request(op, routes, scene))
            .collect();
        self.open = open;
        (!self.unsent.is_empty()).then(|| (node, self.unsent.remove(0)))
    }

    fn behind(&mut self, scene: &mut Scene) -> Vec<(u64, Request)> {
        if std::mem::replace(&mut self.conn, scene.call.conn) != self.conn {
            self.client.told_ends.clear();
        }
        for op in self.open.iter().filter(|_| !self.client.is_idempotent()) {
            if let (Op::Produce { sent, .. }, Some(conn)) = (op, self.conn) {
                sent.iter()
                    .for_each(|it| scene.history.load.sent_on(conn, it.part, it.values[0]));
            }
        }
        self.open
            .retain(|it| !matches!(it, Op::Produce { acks: 0, .. }));
        self.unsent.drain(..).map(|it| (0, it)).collect()
    }

    fn timeout_us(&self, scene: &mut Scene) -> u64 {
        let waits_ms = self.open.iter().map(|op| match op {
            Op::Fetch { wait_ms, .. } => *wait_ms as u64,
            _ => 0,
        });
        match scene.draw.pick(&[400, 2_000, 2_000, 7_000]) {
            400 => 400_000,
            ms => (ms + waits_ms.sum::<u64>()) * 1_000,
        }
    }

    fn hear(&mut self, mut response: Response, scene: &mut Scene) -> Result<bool, Violation> {
        let mut op = self
            .open
            .pop_front()
            .expect("each response has its request");
        scene.set_load_time();
        scene.set_lag();
        let is_left = self.sift(&mut op, &mut response, scene)?;
        let history = &mut *scene.history;
        let at = Moment {
            sent_us: scene.call.sent_us,
            now_us: scene.findings.now_us,
            troubles: &history.load_troubles,
        };
        if is_left {
            self.client.answered(op, response, at, &mut history.load);
        }
        history.load.epoch.0 = 0;
        Ok(is_left && self.client.again.is_empty())
    }

    fn missed(&mut self, _: &mut Scene) {
        for op in std::mem::take(&mut self.open) {
            if let Op::Produce { sent, .. } = op {
                sent.into_iter().for_each(|it| self.retry(it));
            }
        }
    }

    fn is_numbered(&self) -> bool {
        true
    }

    fn is_done(&self, phase: Phase) -> bool {
        !self.creates
            && (phase == Phase::Chaos || (self.client.again.is_empty() && self.open.is_empty()))
    }
}
