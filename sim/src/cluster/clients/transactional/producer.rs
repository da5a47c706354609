//! A transactional producer, as in a client library. An application gives it the steps of one transaction at a time.
//!
//! The producer retries each request. A v1 request that timed out may arrive late and join another transaction, so the
//! producer gets a new epoch before the next transaction. A careless producer skips that after a held request.

use std::collections::VecDeque;

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;

use super::dialect::Dialect;
use super::session::{Circumstances, ProducerSession, Reaction, Responder};
use super::steps::{Offset, Step};
use crate::cluster::clients::context::{Context, Outgoing, Routes, unexpected_response};
use crate::cluster::clients::errors::first_error;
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
enum InFlight {
    Coordinator,
    GroupCoordinator,
    /// An InitProducerId, with its number among those of the transactional id, or `None` if another is in flight.
    Init(Option<u64>),
    Step,
}

#[derive(Clone, Default)]
pub struct Producer {
    id: String,
    pub dialect: Dialect,
    is_careless: bool,
    timeout_ms: u64,
    /// The number of the producer's process, or 0 before its first InitProducerId.
    process: u64,
    session: Option<ProducerSession>,
    needs_epoch: bool,
    coordinator: Option<NodeId>,
    group_coordinator: Option<NodeId>,
    open: Option<Open>,
    in_flight: Option<InFlight>,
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
            needs_epoch: true,
            ..Producer::default()
        }
    }

    /// Whether the producer can begin a transaction.
    pub fn is_ready(&self) -> bool {
        self.open.is_none() && !self.needs_epoch
    }

    pub fn is_open(&self) -> bool {
        self.open.is_some()
    }

    pub fn is_in_flight(&self) -> bool {
        self.in_flight.is_some()
    }

    pub fn session(&self) -> Option<&ProducerSession> {
        self.session.as_ref()
    }

    pub fn version(&self) -> Option<i16> {
        self.in_flight.and(self.version)
    }

    pub fn pipelined(&mut self, cx: &mut Context) -> Vec<(u64, Request)> {
        let delayed = |it| (cx.draw.pick(&[0, 0, 1_000]), it);
        self.pipelined.drain(..).map(delayed).collect()
    }

    pub fn takes_new_connection(&mut self) -> bool {
        std::mem::take(&mut self.reconnects)
    }

    /// Whether the fault `hold-request` may hold the current request.
    pub fn may_be_held(&self) -> bool {
        let session = self.session.as_ref();
        self.in_flight == Some(InFlight::Step) && session.is_some_and(|it| !it.has_held_request)
    }

    /// Begins a transaction, and returns its number.
    pub fn begin(&mut self, steps: Vec<Step>, cx: &mut Context) -> usize {
        let home = cx.coordinator_of(&self.id);
        let number = cx.history.outcomes.begin(&self.id, home);
        let session = self.session.as_mut().expect("it is ready");
        session.begun_since_hold += u64::from(session.has_held_request);
        cx.history.outcomes.transactions[number].follows_held_end = session.has_held_end;
        let is_needed = |step: &Step| !step.is_add() || self.dialect.adds_partitions();
        self.open = Some(Open {
            number,
            steps: steps.into_iter().filter(is_needed).collect(),
            ..Open::default()
        });
        number
    }

    /// Returns the next request, unless the producer stalls or has nothing left to do.
    pub fn next_request(&mut self, routes: &Routes, cx: &mut Context) -> Option<Outgoing> {
        self.take_silent_steps(cx);
        if self.is_ready() || self.is_stalled(cx) {
            return None;
        }
        let call = if self.open.is_some() {
            self.step(routes, cx)?
        } else {
            self.init(cx)
        };
        self.version = self.dialect.version(&call.1);
        Some(call)
    }

    fn take_silent_steps(&mut self, cx: &mut Context) {
        while !self.is_stalled(cx) {
            let Some(open) = &mut self.open else {
                return;
            };
            match open.steps.front() {
                Some(Step::Stall(us)) => self.stalls_until_us = cx.findings.now_us + us,
                Some(Step::Reconnect) => self.reconnects = true,
                Some(Step::Vanish) => {
                    cx.findings.count("producer-vanished");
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

    fn is_stalled(&self, cx: &Context) -> bool {
        cx.history.phase == Phase::Chaos && cx.findings.now_us < self.stalls_until_us
    }

    fn finish(&mut self) {
        self.has_committed = self.open.take().map(|it| it.outcome == Some(true));
        let is_due = |it: &ProducerSession| it.begun_since_hold >= CARELESS_FOR;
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

    fn find_coordinator(&mut self, cx: &mut Context) -> Outgoing {
        self.in_flight = Some(InFlight::Coordinator);
        cx.find_transaction_coordinator(&self.id)
    }

    fn init(&mut self, cx: &mut Context) -> Outgoing {
        let Some(node) = self.coordinator else {
            return self.find_coordinator(cx);
        };
        self.session.take_if(|_| self.dialect == Dialect::Old);
        if self.session.is_none() {
            self.process = cx.history.outcomes.new_process();
            self.timeout_ms = cx.draw.pick(&[500, 1_500, 4_000]);
        }
        let inits = cx.history.outcomes.inits.entry(self.id.clone());
        let inits = inits.or_default();
        (inits.sent, inits.open) = (inits.sent + 1, inits.open + 1);
        self.in_flight = Some(InFlight::Init((inits.open == 1).then_some(inits.sent)));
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

    fn step(&mut self, routes: &Routes, cx: &mut Context) -> Option<Outgoing> {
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
        let is_impatient = cx.history.phase == Phase::Chaos && open.tries > 0;
        let is_stranded = matches!(step, Step::Produce(_)) && node.is_none();
        if !step.is_end() && (is_impatient || is_stranded) && cx.draw.chance(1, 3) {
            self.abort();
            return self.next_request(routes, cx);
        }
        let Some(node) = node else {
            return Some(match step {
                Step::Produce(_) => cx.fetch_metadata(),
                Step::CommitOffset(it) | Step::CommitOutside(it) | Step::FetchOffset(it) => {
                    self.in_flight = Some(InFlight::GroupCoordinator);
                    cx.find_coordinator(it.group)
                }
                _ => self.find_coordinator(cx),
            });
        };
        open.tries += 1;
        (self.in_flight, self.failed) = (Some(InFlight::Step), 0);
        self.pipelined = step.requests(&self.id, open.number, session, cx);
        Some((node, self.pipelined.remove(0)))
    }

    /// Handles a timeout or a closed connection: no more responses will come.
    pub fn on_no_response(&mut self, cx: &mut Context) {
        let was_sent = cx.call.conn.is_some();
        match self.in_flight.take() {
            Some(InFlight::Init(_)) if !was_sent => self.close_init(cx),
            Some(InFlight::Step) if was_sent => self.gave_up(cx),
            _ => {}
        }
        (self.coordinator, self.group_coordinator) = (None, None);
    }

    fn gave_up(&mut self, cx: &mut Context) {
        let (Some(open), Some(session)) = (&mut self.open, &mut self.session) else {
            return;
        };
        let Some(step) = open.steps.front() else {
            return;
        };
        session.has_late_request = true;
        session.has_held_request |= cx.call.is_held;
        if !(self.is_careless && cx.call.is_held) {
            self.needs_epoch |= self.dialect.adds_partitions();
            return;
        }
        session.has_held_end = step.is_end();
        for written in step.writes() {
            cx.history.outcomes.write(written, open.number).is_held = true;
        }
        // Some clients abort after a timeout, and go on with the next sequence.
        if let (Step::Produce(batches), 1, true) = (step, open.tries, cx.draw.chance(1, 2)) {
            session
                .doubtful
                .extend(batches.iter().map(|it| it.route.id));
            (open.steps, open.tries) = ([Step::End(false)].into(), 0);
        }
    }

    fn close_init(&self, cx: &mut Context) {
        let inits = cx.history.outcomes.inits.entry(self.id.clone());
        inits.and_modify(|it| it.open = it.open.saturating_sub(1));
    }

    /// Handles a response. Returns false if the client's metadata may be out of date.
    pub fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        let in_flight = self.in_flight;
        let reaction = match (&response, in_flight) {
            (Response::FindCoordinator(response), _) => {
                return self.found(response, cx).map(|()| true);
            }
            (Response::InitProducerId(response), Some(InFlight::Init(place))) => {
                self.initialized(response, place, cx)?
            }
            (Response::Produce(response), Some(InFlight::Step)) => {
                return self.produced(&response.topics[0].partitions[0], cx);
            }
            // An earlier response on this connection has ended the step.
            (Response::Produce(_), _) => return Ok(false),
            _ => self.answered(&response, cx)?,
        };
        self.react(reaction);
        Ok(reaction != Reaction::Retry)
    }

    fn react(&mut self, reaction: Reaction) {
        self.in_flight = None;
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

    fn found(&mut self, response: &FindCoordinatorResponse, cx: &Context) -> Verdict {
        let node = cx.coordinator(response)?;
        if self.in_flight.take() == Some(InFlight::Coordinator) {
            self.coordinator = node;
        } else {
            self.group_coordinator = node;
        }
        Ok(())
    }

    fn circumstances(&self, cx: &Context) -> Circumstances<'_> {
        let open = self.open.as_ref();
        let transactions = &cx.history.outcomes.transactions;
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
        cx: &mut Context,
    ) -> Result<Reaction, Violation> {
        self.circumstances(cx).judge(responder, error, cx)
    }

    fn initialized(
        &mut self,
        response: &InitProducerIdResponse,
        place: Option<u64>,
        cx: &mut Context,
    ) -> Result<Reaction, Violation> {
        self.close_init(cx);
        let reaction = self.judge(Responder::Coordinator, response.error, cx)?;
        if reaction == Reaction::Done {
            let pair = (response.producer_id, response.producer_epoch);
            self.take_epoch(pair, place, cx)?;
            cx.history.promises.push(Promise::Fenced(pair.0, pair.1));
        }
        Ok(reaction)
    }

    fn take_epoch(&mut self, pair: (i64, i16), init: Option<u64>, cx: &mut Context) -> Verdict {
        let outcomes = &mut cx.history.outcomes;
        outcomes.issued(pair, self.process, cx.plan.epoch_max())?;
        if outcomes.ids.insert(pair.0, self.id.clone()).as_ref() != Some(&self.id) {
            cx.history.producer_id(pair.0)?;
        }
        self.needs_epoch = false;
        cx.history.outcomes.timed_out.remove(&self.id);
        self.session = Some(ProducerSession {
            pair,
            init,
            ..ProducerSession::default()
        });
        Ok(())
    }

    fn answered(&mut self, response: &Response, cx: &mut Context) -> Result<Reaction, Violation> {
        let step = self.open.as_ref().and_then(|it| it.steps.front()).cloned();
        let reaction = match (response, step) {
            (Response::AddPartitionsToTxn(response), _) => self.added(response, cx)?,
            (Response::AddOffsetsToTxn(response), _) => {
                self.judge(Responder::Coordinator, response.error, cx)?
            }
            (Response::TxnOffsetCommit(response), Some(Step::CommitOffset(offset))) => {
                return self.committed_offset(&offset, response.topics[0].partitions[0].error, cx);
            }
            (Response::OffsetCommit(_), Some(Step::CommitOutside(_))) => {
                cx.allows(first_error(response), &[])?;
                return Ok(Reaction::Done);
            }
            (Response::OffsetFetch(_), Some(Step::FetchOffset(_))) => {
                cx.allows(first_error(response), &[ErrorCode::UnstableOffsetCommit])?;
                return Ok(Reaction::Done);
            }
            (Response::EndTxn(response), Some(Step::End(is_commit))) => {
                return self.ended(is_commit, response, cx);
            }
            (other, _) => return Err(unexpected_response(other)),
        };
        if let Some(open) = &mut self.open {
            open.has_added |= reaction == Reaction::Done;
            // If the coordinator has changed since the add, the new one does not know the producer's connection.
            let has_moved = !cx.has_led(cx.coordinator_of(&self.id));
            let transaction = &mut cx.history.outcomes.transactions[open.number];
            transaction.is_exposed |= transaction.follows_held_end && open.has_added && has_moved;
        }
        Ok(reaction)
    }

    /// Checks an AddPartitionsToTxn response: either all partitions are added, or none is.
    fn added(
        &mut self,
        response: &AddPartitionsToTxnResponse,
        cx: &mut Context,
    ) -> Result<Reaction, Violation> {
        let partitions = response.topics.iter().flat_map(|it| &it.partitions);
        let mut errors = partitions.map(|it| it.error);
        let is_cause = |it: &ErrorCode| *it != ErrorCode::OperationNotAttempted;
        let Some(first) = errors.clone().find(is_cause) else {
            let text = "AddPartitionsToTxn fails, and names no cause";
            return Err(("answer-shape", text.into()));
        };
        let is_unknown = first == ErrorCode::UnknownTopicOrPartition;
        let fits = |it| it == first || (is_unknown && it == ErrorCode::OperationNotAttempted);
        if !errors.all(fits) {
            return Err(("answer-shape", "AddPartitionsToTxn has two outcomes".into()));
        }
        // A recreated topic may have fewer partitions.
        let metadata = &cx.history.metadata;
        let lacks = |it: &TxnTopicAdded| {
            let mut indexes = it.partitions.iter().map(|it| it.index);
            indexes.any(|index| !metadata.has_partition(&it.name, index as u32))
        };
        if is_unknown && response.topics.iter().any(lacks) {
            return Ok(Reaction::Abort);
        }
        self.judge(Responder::Coordinator, first, cx)
    }

    fn committed_offset(
        &mut self,
        offset: &Offset,
        error: ErrorCode,
        cx: &mut Context,
    ) -> Result<Reaction, Violation> {
        let is_stale = matches!(
            error,
            ErrorCode::IllegalGeneration | ErrorCode::UnknownMemberId
        );
        if is_stale && offset.member.is_some() {
            cx.findings.count("stale-member-refused");
            return Ok(Reaction::Abort);
        }
        let reaction = self.judge(Responder::Leader, error, cx)?;
        let writes = &mut cx.history.outcomes.writes;
        if let Some(write) = writes.get_mut(&Written::Offset(offset.number)) {
            write.is_acknowledged = reaction == Reaction::Done;
        }
        Ok(reaction)
    }

    fn ended(
        &mut self,
        is_commit: bool,
        response: &EndTxnResponse,
        cx: &mut Context,
    ) -> Result<Reaction, Violation> {
        let reaction = self.judge(Responder::Coordinator, response.error, cx)?;
        let Some(open) = self.open.as_mut().filter(|_| reaction != Reaction::Retry) else {
            return Ok(reaction);
        };
        // A commit that is refused at its first attempt can no longer take effect.
        let is_refused = reaction != Reaction::Done && open.tries == 1 && open.outcome.is_none();
        let outcomes = &mut cx.history.outcomes;
        if reaction == Reaction::Done || is_refused {
            let seen = (is_commit && !is_refused, Witness::Coordinator);
            outcomes.decide(open.number, seen, || "the end".into(), cx.findings)?;
        }
        if reaction != Reaction::Done {
            return Ok(reaction);
        }
        outcomes.transactions[open.number].follows_held_end = false;
        if open.outcome.replace(is_commit).is_some() {
            cx.findings.count("end-repeated");
        }
        if self.dialect == Dialect::V2 {
            let init = self.session.as_ref().and_then(|it| it.init);
            self.take_epoch((response.producer_id, response.producer_epoch), init, cx)?;
        }
        Ok(reaction)
    }

    /// Handles the response to the oldest batch in flight.
    fn produced(
        &mut self,
        response: &PartitionProduced,
        cx: &mut Context,
    ) -> Result<bool, Violation> {
        let step = self.open.as_ref().and_then(|it| it.steps.front());
        let Some(Step::Produce(batches)) = step else {
            return Ok(false);
        };
        let batch = batches[self.failed].clone();

        let reaction = self.circumstances(cx).judge_batch(
            batch.route.id,
            batch.sequence,
            self.failed > 0,
            response.error,
            cx,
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
                batch.acknowledge(response.base_offset, session, cx)?;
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
