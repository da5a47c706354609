//! A transactional producer, as in a client library. An application gives it the steps of one transaction at a time.
//!
//! The producer retries each request. A v1 request that timed out may arrive late and join another transaction, so the
//! producer gets a new epoch before the next transaction. A careless producer skips that after a held request.

use std::collections::VecDeque;

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;

use super::dialect::Dialect;
use super::session::{Circumstances, Reaction, Responder, Session};
use super::steps::{Offset, Step};
use crate::cluster::clients::errors::first_error;
use crate::cluster::clients::scene::{unasked, Call, Routes, Scene};
use crate::cluster::history::outcomes::{Witness, Written};
use crate::cluster::history::{Phase, Promise};
use crate::cluster::report::findings::{Verdict, Violation};

/// The number of transactions for which a careless producer keeps its epoch. Its held request has arrived by then.
const CARELESS_FOR: u64 = 3;

/// The producer's open transaction.
#[derive(Clone, Default)]
struct Open {
    number: usize,
    steps: VecDeque<Step>,
    /// The number of attempts of the first step.
    tries: u64,
    /// Whether a batch, an AddPartitionsToTxn or an AddOffsetsToTxn was acknowledged.
    has_added: bool,
    /// The outcome that the coordinator has acknowledged.
    outcome: Option<bool>,
}

/// The kind of the request in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Asked {
    Coordinator,
    GroupCoordinator,
    /// An InitProducerId, with its number among those of the transactional id, or `None` if another is in flight.
    Init(Option<u64>),
    Step,
}

#[derive(Clone)]
pub struct Producer {
    id: String,
    pub dialect: Dialect,
    is_careless: bool,
    timeout_ms: u64,
    /// The number of the producer's process, or 0 before its first InitProducerId.
    process: u64,
    session: Option<Session>,
    needs_epoch: bool,
    coordinator: Option<NodeId>,
    group_coordinator: Option<NodeId>,
    open: Option<Open>,
    asked: Option<Asked>,
    version: Option<i16>,
    /// The unsent Produce requests behind the first. `failed` counts the errors in this attempt.
    pipelined: Vec<Request>,
    failed: usize,
    reconnects: bool,
    stalls_until_us: u64,
    /// Whether the last transaction was acknowledged as committed. The application takes the value.
    pub has_committed: Option<bool>,
}

impl Producer {
    pub fn new(id: &str, dialect: Dialect, is_careless: bool) -> Producer {
        Producer {
            id: id.into(),
            dialect,
            is_careless,
            timeout_ms: 0,
            process: 0,
            session: None,
            needs_epoch: true,
            coordinator: None,
            group_coordinator: None,
            open: None,
            asked: None,
            version: None,
            pipelined: Vec::new(),
            failed: 0,
            reconnects: false,
            stalls_until_us: 0,
            has_committed: None,
        }
    }

    /// Whether the producer can begin a transaction.
    pub fn is_ready(&self) -> bool {
        self.open.is_none() && !self.needs_epoch
    }

    pub fn is_open(&self) -> bool {
        self.open.is_some()
    }

    pub fn is_asking(&self) -> bool {
        self.asked.is_some()
    }

    pub fn session(&self) -> Option<&Session> {
        self.session.as_ref()
    }

    pub fn version(&self) -> Option<i16> {
        self.asked.and(self.version)
    }

    pub fn behind(&mut self, scene: &mut Scene) -> Vec<(u64, Request)> {
        let delayed = |it| (scene.draw.pick(&[0, 0, 1_000]), it);
        self.pipelined.drain(..).map(delayed).collect()
    }

    pub fn takes_new_connection(&mut self) -> bool {
        std::mem::take(&mut self.reconnects)
    }

    /// Whether the fault `hold-request` may hold the current request.
    pub fn may_be_held(&self) -> bool {
        let session = self.session.as_ref();
        self.asked == Some(Asked::Step) && session.is_some_and(|it| !it.has_held_request)
    }

    /// Begins a transaction, and returns its number.
    pub fn begin(&mut self, steps: Vec<Step>, scene: &mut Scene) -> usize {
        let home = scene.coordinator_of(&self.id);
        let number = scene.history.outcomes.begin(&self.id, home);
        let session = self.session.as_mut().expect("it is ready");
        session.begun_since_hold += u64::from(session.has_held_request);
        scene.history.outcomes.transactions[number].follows_held_end = session.has_held_end;
        let is_needed = |step: &Step| !step.is_add() || self.dialect.adds_partitions();
        self.open = Some(Open {
            number,
            steps: steps.into_iter().filter(is_needed).collect(),
            ..Open::default()
        });
        number
    }

    /// Returns the next request, unless the producer stalls or has nothing left to do.
    pub fn ask(&mut self, routes: &Routes, scene: &mut Scene) -> Option<Call> {
        self.take_silent_steps(scene);
        if self.is_ready() || self.is_stalled(scene) {
            return None;
        }
        let call = if self.open.is_some() {
            self.step(routes, scene)?
        } else {
            self.init(scene)
        };
        self.version = self.dialect.version(&call.1);
        Some(call)
    }

    fn take_silent_steps(&mut self, scene: &mut Scene) {
        while !self.is_stalled(scene) {
            let Some(open) = &mut self.open else {
                return;
            };
            match open.steps.front() {
                Some(Step::Stall(us)) => self.stalls_until_us = scene.findings.now_us + us,
                Some(Step::Reconnect) => self.reconnects = true,
                Some(Step::Vanish) => {
                    scene.findings.count("producer-vanished");
                    self.reconnects = true;
                    return self.restart();
                }
                // Only v2 can end a transaction that may not have begun.
                Some(Step::End(_)) if self.dialect != Dialect::V2 && !open.has_added => {
                    self.needs_epoch = true
                }
                Some(_) => return,
                None => return self.finish(),
            }
            open.steps.pop_front();
        }
    }

    fn is_stalled(&self, scene: &Scene) -> bool {
        scene.history.phase == Phase::Chaos && scene.findings.now_us < self.stalls_until_us
    }

    fn finish(&mut self) {
        self.has_committed = self.open.take().map(|it| it.outcome == Some(true));
        let is_due = |it: &Session| it.begun_since_hold >= CARELESS_FOR;
        self.needs_epoch |= self.session.as_ref().is_some_and(is_due);
        // Flink makes a new producer for each checkpoint.
        if self.dialect == Dialect::Mixed {
            (self.session, self.needs_epoch) = (None, true);
        }
    }

    fn restart(&mut self) {
        self.finish();
        (self.session, self.needs_epoch) = (None, true);
    }

    fn abort(&mut self) {
        self.needs_epoch = true;
        if let Some(open) = &mut self.open {
            (open.steps, open.tries) = ([Step::End(false)].into(), 0);
        }
    }

    fn find_coordinator(&mut self, scene: &mut Scene) -> Call {
        self.asked = Some(Asked::Coordinator);
        scene.find_transaction_coordinator(&self.id)
    }

    fn init(&mut self, scene: &mut Scene) -> Call {
        let Some(node) = self.coordinator else {
            return self.find_coordinator(scene);
        };
        self.session.take_if(|_| self.dialect == Dialect::Old);
        if self.session.is_none() {
            self.process = scene.history.outcomes.new_process();
            self.timeout_ms = scene.draw.pick(&[500, 1_500, 4_000]);
        }
        let inits = scene.history.outcomes.inits.entry(self.id.clone());
        let inits = inits.or_default();
        (inits.sent, inits.open) = (inits.sent + 1, inits.open + 1);
        self.asked = Some(Asked::Init((inits.open == 1).then_some(inits.sent)));
        let (producer_id, producer_epoch) = self.session.as_ref().map_or((-1, -1), |it| it.pair);
        let request = InitProducerIdRequest {
            transactional_id: Some(self.id.clone()),
            transaction_timeout_ms: self.timeout_ms as i32,
            producer_id,
            producer_epoch,
            ..Default::default()
        };
        (node, Request::InitProducerId(request))
    }

    fn step(&mut self, routes: &Routes, scene: &mut Scene) -> Option<Call> {
        let open = self.open.as_mut()?;
        let session = self.session.as_mut()?;
        let step = open.steps.front_mut()?;
        let node = match step {
            Step::Produce(batches) => routes.get(&batches[0].route.id).map(|it| it.leader),
            Step::CommitOffset(_) | Step::CommitOutside(_) | Step::FetchOffset(_) => {
                self.group_coordinator
            }
            _ => self.coordinator,
        };
        let is_impatient = scene.history.phase == Phase::Chaos && open.tries > 0;
        let is_stranded = matches!(step, Step::Produce(_)) && node.is_none();
        if !step.is_end() && (is_impatient || is_stranded) && scene.draw.chance(1, 3) {
            self.abort();
            return self.ask(routes, scene);
        }
        let Some(node) = node else {
            return Some(match step {
                Step::Produce(_) => scene.fetch_metadata(),
                Step::CommitOffset(it) | Step::CommitOutside(it) | Step::FetchOffset(it) => {
                    self.asked = Some(Asked::GroupCoordinator);
                    scene.find_coordinator(it.group)
                }
                _ => self.find_coordinator(scene),
            });
        };
        open.tries += 1;
        (self.asked, self.failed) = (Some(Asked::Step), 0);
        self.pipelined = step.requests((&self.id, open.number), session, scene);
        Some((node, self.pipelined.remove(0)))
    }

    /// Handles a timeout or a closed connection: no more responses will come.
    pub fn missed(&mut self, scene: &mut Scene) {
        let was_sent = scene.call.conn.is_some();
        match self.asked.take() {
            Some(Asked::Init(_)) if !was_sent => self.close_init(scene),
            Some(Asked::Step) if was_sent => self.gave_up(scene),
            _ => {}
        }
        (self.coordinator, self.group_coordinator) = (None, None);
    }

    fn gave_up(&mut self, scene: &mut Scene) {
        let (Some(open), Some(session)) = (&mut self.open, &mut self.session) else {
            return;
        };
        let Some(step) = open.steps.front() else {
            return;
        };
        session.has_late_request = true;
        session.has_held_request |= scene.call.is_held;
        if !(self.is_careless && scene.call.is_held) {
            self.needs_epoch |= self.dialect.adds_partitions();
            return;
        }
        session.has_held_end = step.is_end();
        for written in step.writes() {
            scene.history.outcomes.write(written, open.number).is_held = true;
        }
        // Some clients abort after a timeout, and go on with the next sequence.
        if let (Step::Produce(batches), 1, true) = (step, open.tries, scene.draw.chance(1, 2)) {
            session
                .doubtful
                .extend(batches.iter().map(|it| it.route.id));
            (open.steps, open.tries) = ([Step::End(false)].into(), 0);
        }
    }

    fn close_init(&self, scene: &mut Scene) {
        let inits = scene.history.outcomes.inits.entry(self.id.clone());
        inits.and_modify(|it| it.open = it.open.saturating_sub(1));
    }

    /// Handles a response. Returns false if the client's metadata may be out of date.
    pub fn hear(&mut self, response: Response, scene: &mut Scene) -> Result<bool, Violation> {
        let asked = self.asked;
        let reaction = match (&response, asked) {
            (Response::FindCoordinator(told), _) => return self.found(told, scene).map(|()| true),
            (Response::InitProducerId(told), Some(Asked::Init(place))) => {
                self.initialized(told, place, scene)?
            }
            (Response::Produce(told), Some(Asked::Step)) => {
                return self.produced(&told.topics[0].partitions[0], scene)
            }
            // An earlier response on this connection has ended the step.
            (Response::Produce(_), _) => return Ok(false),
            _ => self.answered(&response, scene)?,
        };
        self.react(reaction);
        Ok(reaction != Reaction::Retry)
    }

    fn react(&mut self, reaction: Reaction) {
        self.asked = None;
        match (reaction, &mut self.open) {
            (Reaction::Done, Some(open)) => {
                open.steps.pop_front();
                open.tries = 0;
                if open.steps.is_empty() {
                    self.finish();
                }
            }
            (Reaction::Done, None) => {}
            (Reaction::Retry, _) => (self.coordinator, self.group_coordinator) = (None, None),
            (Reaction::Abort, _) => self.abort(),
            (Reaction::Restart, _) => self.restart(),
        }
    }

    fn found(&mut self, told: &FindCoordinatorResponse, scene: &Scene) -> Verdict {
        let node = scene.coordinator(told)?;
        if self.asked.take() == Some(Asked::Coordinator) {
            self.coordinator = node;
        } else {
            self.group_coordinator = node;
        }
        Ok(())
    }

    fn circumstances(&self, scene: &Scene) -> Circumstances<'_> {
        let open = self.open.as_ref();
        let transactions = &scene.history.outcomes.transactions;
        Circumstances {
            id: &self.id,
            dialect: self.dialect,
            session: self.session.as_ref(),

            is_exposed: open.is_some_and(|it| transactions[it.number].is_exposed),
        }
    }

    fn judge(
        &self,
        responder: Responder,
        error: ErrorCode,
        scene: &mut Scene,
    ) -> Result<Reaction, Violation> {
        self.circumstances(scene).judge(responder, error, scene)
    }

    fn initialized(
        &mut self,
        told: &InitProducerIdResponse,
        place: Option<u64>,
        scene: &mut Scene,
    ) -> Result<Reaction, Violation> {
        self.close_init(scene);
        let reaction = self.judge(Responder::Coordinator, told.error, scene)?;
        if reaction == Reaction::Done {
            let pair = (told.producer_id, told.producer_epoch);
            self.take_epoch(pair, place, scene)?;
            scene.history.promises.push(Promise::Fenced(pair.0, pair.1));
        }
        Ok(reaction)
    }

    fn take_epoch(&mut self, pair: (i64, i16), init: Option<u64>, scene: &mut Scene) -> Verdict {
        let outcomes = &mut scene.history.outcomes;
        outcomes.issued(pair, self.process, scene.plan.epoch_max())?;
        if outcomes.ids.insert(pair.0, self.id.clone()).as_ref() != Some(&self.id) {
            scene.history.producer_id(pair.0)?;
        }
        self.needs_epoch = false;
        scene.history.outcomes.timed_out.remove(&self.id);
        self.session = Some(Session {
            pair,
            init,
            ..Session::default()
        });
        Ok(())
    }

    fn answered(&mut self, response: &Response, scene: &mut Scene) -> Result<Reaction, Violation> {
        let step = self.open.as_ref().and_then(|it| it.steps.front()).cloned();
        let reaction = match (response, step) {
            (Response::AddPartitionsToTxn(told), _) => self.added(told, scene)?,
            (Response::AddOffsetsToTxn(told), _) => {
                self.judge(Responder::Coordinator, told.error, scene)?
            }
            (Response::TxnOffsetCommit(told), Some(Step::CommitOffset(offset))) => {
                return self.committed_offset(&offset, told.topics[0].partitions[0].error, scene)
            }
            (Response::OffsetCommit(_), Some(Step::CommitOutside(_))) => {
                scene.allows(first_error(response), &[])?;
                return Ok(Reaction::Done);
            }
            (Response::OffsetFetch(_), Some(Step::FetchOffset(_))) => {
                scene.allows(first_error(response), &[ErrorCode::UnstableOffsetCommit])?;
                return Ok(Reaction::Done);
            }
            (Response::EndTxn(told), Some(Step::End(is_commit))) => {
                return self.ended(is_commit, told, scene)
            }
            (other, _) => return Err(unasked(other)),
        };
        if let Some(open) = &mut self.open {
            open.has_added |= reaction == Reaction::Done;
            // If the coordinator has changed since the add, the new one does not know the producer's connection.
            let has_moved = !scene.has_led(scene.coordinator_of(&self.id));
            let transaction = &mut scene.history.outcomes.transactions[open.number];
            transaction.is_exposed |= transaction.follows_held_end && open.has_added && has_moved;
        }
        Ok(reaction)
    }

    /// Checks an AddPartitionsToTxn response: either all partitions are added, or none is.
    fn added(
        &mut self,
        told: &AddPartitionsToTxnResponse,
        scene: &mut Scene,
    ) -> Result<Reaction, Violation> {
        let errors = || {
            told.topics
                .iter()
                .flat_map(|it| &it.partitions)
                .map(|it| it.error)
        };
        let first = errors().find(|it| *it != ErrorCode::OperationNotAttempted);
        let first = first.ok_or_else(|| {
            (
                "answer-shape",
                "AddPartitionsToTxn fails, and names no cause".into(),
            )
        })?;
        let is_unknown = first == ErrorCode::UnknownTopicOrPartition;
        let fits = |it| it == first || (is_unknown && it == ErrorCode::OperationNotAttempted);
        if !errors().all(fits) {
            return Err(("answer-shape", "AddPartitionsToTxn has two outcomes".into()));
        }
        // A recreated topic may have fewer partitions.
        let metadata = &scene.history.metadata;
        let lacks = |it: &TxnTopicAdded| {
            let mut indexes = it.partitions.iter().map(|it| it.index);
            indexes.any(|index| !metadata.has_partition(&it.name, index as u32))
        };
        if is_unknown && told.topics.iter().any(lacks) {
            return Ok(Reaction::Abort);
        }
        self.judge(Responder::Coordinator, first, scene)
    }

    fn committed_offset(
        &mut self,
        offset: &Offset,
        error: ErrorCode,
        scene: &mut Scene,
    ) -> Result<Reaction, Violation> {
        let is_stale = matches!(
            error,
            ErrorCode::IllegalGeneration | ErrorCode::UnknownMemberId
        );
        if is_stale && offset.member.is_some() {
            scene.findings.count("stale-member-refused");
            return Ok(Reaction::Abort);
        }
        let reaction = self.judge(Responder::Leader, error, scene)?;
        let write = scene
            .history
            .outcomes
            .writes
            .get_mut(&Written::Offset(offset.number));
        if let Some(write) = write {
            write.is_acknowledged = reaction == Reaction::Done;
        }
        Ok(reaction)
    }

    fn ended(
        &mut self,
        is_commit: bool,
        told: &EndTxnResponse,
        scene: &mut Scene,
    ) -> Result<Reaction, Violation> {
        let reaction = self.judge(Responder::Coordinator, told.error, scene)?;
        let Some(open) = self.open.as_mut().filter(|_| reaction != Reaction::Retry) else {
            return Ok(reaction);
        };
        // A commit that is refused at its first attempt can no longer take effect.
        let is_refused = reaction != Reaction::Done && open.tries == 1 && open.outcome.is_none();
        let outcomes = &mut scene.history.outcomes;
        if reaction == Reaction::Done || is_refused {
            let seen = (is_commit && !is_refused, Witness::Coordinator);
            outcomes.decide(open.number, seen, || "the end".into(), scene.findings)?;
        }
        if reaction != Reaction::Done {
            return Ok(reaction);
        }
        outcomes.transactions[open.number].follows_held_end = false;
        if open.outcome.replace(is_commit).is_some() {
            scene.findings.count("end-repeated");
        }
        if self.dialect == Dialect::V2 {
            let init = self.session.as_ref().and_then(|it| it.init);
            self.take_epoch((told.producer_id, told.producer_epoch), init, scene)?;
        }
        Ok(reaction)
    }

    /// Handles the response to the oldest batch in flight.
    fn produced(&mut self, told: &PartitionProduced, scene: &mut Scene) -> Result<bool, Violation> {
        let step = self.open.as_ref().and_then(|it| it.steps.front());
        let Some(Step::Produce(batches)) = step else {
            return Ok(false);
        };
        let batch = batches[self.failed].clone();

        let reaction = self.circumstances(scene).judge_batch(
            batch.route.id,
            batch.sequence,
            self.failed > 0,
            told.error,
            scene,
        )?;
        let (Some(open), Some(session)) = (&mut self.open, &mut self.session) else {
            return Ok(false);
        };
        let Some(Step::Produce(batches)) = open.steps.front_mut() else {
            return Ok(false);
        };
        match reaction {
            Reaction::Done => {
                batches.remove(self.failed);
                open.has_added = true;
                batch.acknowledge(told.base_offset, session, scene)?;
            }
            Reaction::Retry => self.failed += 1,
            Reaction::Abort | Reaction::Restart => {
                // The later batches in flight may still be appended.
                session.has_late_request = true;
                self.react(reaction);
                return Ok(true);
            }
        }
        if self.failed == batches.len() {
            let is_done = batches.is_empty();
            self.react(if is_done {
                Reaction::Done
            } else {
                Reaction::Retry
            });
        }
        Ok(self.failed == 0)
    }
}
