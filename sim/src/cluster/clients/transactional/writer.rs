//! An application that writes to several partitions in each transaction. It commits, aborts, stalls and vanishes.

use seedlog_core::api::{Request, Response};

use super::dialect::Dialect;
use super::producer::Producer;
use super::steps::{Batch, Offset, Step, any_ending};
use crate::cluster::clients::context::{Context, Outgoing, Route, Routes, Script};
use crate::cluster::history::Phase;
use crate::cluster::report::findings::Violation;
use crate::cluster::scenario::workload::{TRANSACTION_GROUPS, TransactionsPlan};

/// The group of all writers' offsets, so that their pending offsets share few keys. It has no members.
const GROUP: &str = TRANSACTION_GROUPS[0];

#[derive(Clone)]
pub struct Writer {
    producer: Producer,
    /// The phase in which the last transaction began. `committed_in` is that of the last one that committed.
    began_in: Phase,
    committed_in: Phase,
}

impl Writer {
    /// Creates the `nth` writer. Of each five, the first three use v1, v2 and Flink's mix. The last two share an id.
    pub fn new(nth: u64, seed: u64) -> Writer {
        let v1 = [Dialect::V1, Dialect::V1, Dialect::Old][(seed % 3) as usize];
        let dialect = [v1, Dialect::V2, Dialect::Mixed, Dialect::V1, Dialect::V2][nth as usize % 5];
        let id = TransactionsPlan::writer_id(nth);
        Writer {
            producer: Producer::new(&id, dialect, dialect.adds_partitions()),
            began_in: Phase::Chaos,
            committed_in: Phase::Chaos,
        }
    }

    fn choose_partitions(&self, routes: &Routes, cx: &mut Context) -> Vec<Route> {
        let session = self.producer.session();
        let doubtful = session.into_iter().flat_map(|it| &it.doubtful);
        let mut chosen = Vec::from_iter(doubtful.filter_map(|it| routes.get(it)).cloned());
        for _ in 0..cx.draw.between(1, 3) {
            let route = cx.any_of(routes.values());
            let is_new = |route: &&Route| chosen.iter().all(|it| it.id != route.id);
            chosen.extend(route.filter(is_new).cloned());
        }
        chosen
    }

    fn writes(&self, chosen: &[Route], cx: &mut Context) -> Vec<Step> {
        let lasting = cx.plan.workload.topic_names();
        let adds_at_once = cx.draw.chance(1, 2);
        let mut steps = Vec::from_iter(adds_at_once.then(|| Step::Add(chosen.to_vec())));
        for route in chosen {
            steps.extend((!adds_at_once).then(|| Step::Add(vec![route.clone()])));
            // A v1 Produce has only a topic name, so the history could not tell which recreated topic got the batch.
            if self.producer.dialect.adds_partitions() && !lasting.contains(&&route.name[..]) {
                continue;
            }
            let count = cx.draw.pick(&[1, 1, 1, 2, 3]);
            let batch = |_| Batch::new(route, vec![None; cx.draw.between(1, 2) as usize]);
            steps.push(Step::Produce((0..count).map(batch).collect()));
        }
        steps
    }

    fn offsets(routes: &Routes, cx: &mut Context) -> Option<Vec<Step>> {
        let first_topic = cx.plan.workload.first_topic();
        let route = cx.any_of(routes.values().filter(|it| it.name == first_topic))?;
        let offset = |cx: &mut Context| Offset {
            group: GROUP,
            member: None,
            route: route.clone(),
            offset: cx.draw.below(1 << 40) as i64,
            number: 0,
        };
        let mut steps = vec![Step::AddGroup(GROUP), Step::CommitOffset(offset(cx))];
        match cx.draw.below(4) {
            0 => steps.push(Step::CommitOutside(offset(cx))),
            1 => steps.push(Step::CommitOffset(offset(cx))),
            _ => steps.push(Step::FetchOffset(offset(cx))),
        }
        Some(steps)
    }

    fn plan(&self, routes: &Routes, cx: &mut Context) -> Vec<Step> {
        let chosen = self.choose_partitions(routes, cx);
        let mut steps = self.writes(&chosen, cx);
        if cx.history.phase != Phase::Chaos {
            steps.push(Step::End(true));
            return steps;
        }
        let dialect = self.producer.dialect;
        let ending = any_ending(cx);
        let aborts = matches!(ending.last(), Some(Step::End(false)));
        if let Some(Step::Produce(batches)) = steps.last_mut() {
            let is_lost = aborts && dialect.adds_partitions() && cx.draw.chance(1, 4);
            if let Some(last) = batches.last_mut() {
                last.is_response_lost = is_lost;
            }
        }
        if dialect != Dialect::Mixed && cx.draw.chance(1, 4) {
            steps.extend(Writer::offsets(routes, cx).unwrap_or_default());
        }
        steps.extend(ending);
        // Flink commits from a new producer after a restart, and cannot know whether it has done so before.
        if let Some(end) = steps.pop_if(|it| dialect == Dialect::Mixed && it.is_end()) {
            steps.extend([Step::Reconnect, end.clone(), Step::Reconnect, end]);
        }
        steps
    }
}

impl Script for Writer {
    fn next_request(&mut self, routes: &Routes, cx: &mut Context) -> Option<Outgoing> {
        let phase = cx.history.phase;
        // One commit is enough for each phase after the faults.
        if !cx.runs_transactions() || (phase != Phase::Chaos && self.committed_in == phase) {
            return None;
        }
        if self.producer.is_ready() && !routes.is_empty() {
            self.began_in = phase;
            self.producer.begin(self.plan(routes, cx), cx);
        }
        self.producer.next_request(routes, cx)
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        let is_well = self.producer.on_response(response, cx)?;
        if self.producer.has_committed.take() == Some(true) {
            self.committed_in = self.began_in;
        }
        Ok(is_well)
    }

    fn on_no_response(&mut self, cx: &mut Context) {
        self.producer.on_no_response(cx);
    }

    fn version(&self) -> Option<i16> {
        self.producer.version()
    }

    fn pipelined(&mut self, cx: &mut Context) -> Vec<(u64, Request)> {
        self.producer.pipelined(cx)
    }

    fn takes_new_connection(&mut self) -> bool {
        self.producer.takes_new_connection()
    }

    fn may_be_held(&self) -> bool {
        self.producer.may_be_held()
    }

    fn is_done(&self, phase: Phase) -> bool {
        match phase {
            // The writer pauses only between transactions.
            Phase::Chaos => !self.producer.is_open(),
            Phase::Writing => self.committed_in == phase,
            _ => true,
        }
    }
}
