//! The transaction coordinator as a ledger: parks requests while markers are out, runs timeouts, and expires ids.

use std::sync::Arc;

use bytes::Bytes;

use super::activity::{Activity, Parked};
use super::describe::{describe, list};
use super::record::{Record, TransactionState};
use super::requests::{self, Command, id_of, refusal};
use super::state::Transactions;
use super::transitions::Transition;
use crate::api::{Request, Response};
use crate::contract::peer::{CoordinatorPosition, Enlisted};
use crate::contract::{TransactionClient, TransactionEvent};
use crate::error_code::ErrorCode;
use crate::ledger::{Context, Decision, Ledger, Reads, Ticket};
use crate::seed::Stream;
use crate::time::{Instant, Now};
use crate::turn::Turn;

/// An abort that the log has refused is tried again after so long, ms.
const RETRY_MS: u64 = 1_000;
/// The most bytes of tombstones in one batch.
const EXPIRED_BYTES_MAX: u64 = 256 << 10;

/// The response of a transaction coordinator.
#[derive(Clone, Debug)]
pub enum Reply {
    /// To a client.
    Client(Response),
    /// To a client whose EndTxn has come on a connection that it has replaced.
    LateEndTxn,
    /// To a leader. The position lacks the coordinator's partition and epoch, which a ledger does not know.
    Enlisted(Enlisted),
    /// The request is over without a result. A client gets COORDINATOR_NOT_AVAILABLE.
    Done,
}

/// The soft state of one coordinator.
#[derive(Clone, Debug)]
pub struct Soft {
    activity: Activity,
    /// When old ids are next looked for; `None` while there is no id, so that an idle broker sleeps.
    sweep_at: Option<Instant>,
    /// When they were last looked for. A wall clock that has jumped ahead since then is not believed yet.
    swept: Now,
    events: Vec<TransactionEvent>,
}

impl Soft {
    /// Takes the events of the last decision.
    pub fn take_events(&mut self) -> Vec<TransactionEvent> {
        std::mem::take(&mut self.events)
    }
}

/// The rules of the ledger of transactions.
#[derive(Clone, Debug)]
pub struct TransactionCoordinator;

/// A decision in progress.
struct PendingDecision<'a> {
    hard: &'a Transactions,
    soft: &'a mut Soft,
    context: &'a Context<'a>,
    decision: Decision<TransactionCoordinator>,
}

impl PendingDecision<'_> {
    /// Runs a transition of this id, and writes its record.
    fn apply<T>(
        &mut self,
        id: &Arc<str>,
        resumed: bool,
        act: impl FnOnce(&mut Transition) -> T,
    ) -> T {
        // The hard state lacks the records of this decision.
        assert!(self.decision.records.is_empty(), "a second transition");
        let current = self.hard.get(id);
        let is_behind = !resumed && self.soft.activity.has_parked(id);
        let mut transition = Transition::new(self.context, id, current, is_behind);
        let outcome = act(&mut transition);
        let (written, events) = transition.finish();
        self.soft.events.extend(events);
        if let Some(value) = written {
            if value.state == TransactionState::Ongoing && self.state(id) != value.state {
                let at = self.context.now.plus_millis(value.timeout_ms as u64);
                self.soft.activity.begin(id, at);
            }
            let id = id.clone();
            let value = Some(Arc::new(value));
            self.decision.records.push(Record { id, value });
        }
        outcome
    }

    /// The id's state, after the record of this decision.
    fn state(&self, id: &str) -> TransactionState {
        let written = self.decision.records.iter().find(|it| *it.id == *id);
        let value = written.map_or(self.hard.get(id), |it| it.value.as_deref());
        value.map(|it| it.state).unwrap_or_default()
    }

    /// Whether an EndTxn may be meant for an earlier transaction (KAFKA-17754). Before version 5 it does not name its
    /// transaction, but a client that has given a request up uses a newer connection from then on.
    fn is_late_end(&self, id: &str, request: &Request, client: &TransactionClient) -> bool {
        let turn = self.context.turn;
        let ends_open = self.hard.get(id).is_some_and(|value| {
            matches!(request, Request::EndTxn(it) if !it.raises_epoch
                && value.state == TransactionState::Ongoing
                && (it.producer_id, it.producer_epoch) == (value.producer_id, value.producer_epoch))
        });
        ends_open
            && self.soft.activity.is_replaced(id, client.connected_at)
            && turn.config.settings.checks_transaction_connections
            && !planted!(turn, EndTxnFromAnyConnection)
    }

    fn try_command(
        &mut self,
        id: &Arc<str>,
        command: &Command,
        resumed: bool,
    ) -> Result<Reply, ErrorCode> {
        let image = self.context.turn.image;
        match command {
            Command::Client(request, client) if self.is_late_end(id, request, client) => {
                let id = id.to_string();
                self.soft.events.push(TransactionEvent::LateEndTxn { id });
                Ok(Reply::LateEndTxn)
            }
            Command::Client(request, client) => {
                let spare_id = client.spare_producer_id;
                let response = self.apply(id, resumed, |it| {
                    requests::decide(it, image, request, spare_id)
                })?;
                if let Request::AddPartitionsToTxn(_) | Request::AddOffsetsToTxn(_) = **request {
                    self.soft.activity.added_by(id, client.connected_at);
                }
                Ok(Reply::Client(response))
            }
            Command::Enlist(request) => Ok(Reply::Enlisted(Enlisted {
                token: request.token,
                producer_id: request.producer_id,
                position: CoordinatorPosition {
                    offset: self.hard.last_offset(),
                    ..CoordinatorPosition::default()
                },
                partitions: self.apply(id, resumed, |it| requests::enlist(it, image, request))?,
            })),
            Command::Complete(..) | Command::Due(_) | Command::Sweep => Ok(Reply::Done),
        }
    }

    /// Answers a request about one id, or parks it.
    fn respond_or_park(&mut self, id: &Arc<str>, request: Parked, resumed: bool) {
        let mut outcome = self.try_command(id, &request.command, resumed);
        if planted!(self.context.turn, AddAnsweredBeforeCommit)
            && self.state(id) == TransactionState::Ongoing
        {
            // The request is answered from the uncommitted state by the next decision.
            self.decision.reads = Reads::Keys(Vec::new());
            if !self.decision.records.is_empty() {
                outcome = Err(ErrorCode::ConcurrentTransactions);
            }
        }
        let limits = &self.context.turn.config.limits;
        // Parked requests get a margin, so that open transactions can end while the ids fill the bound.
        let may_park = self.context.now < request.until
            && self.context.bytes < limits.transaction_bytes + limits.transaction_bytes / 8;
        let error = match outcome {
            Ok(reply) => return self.decision.replies.push((request.ticket, reply)),
            Err(ErrorCode::ConcurrentTransactions) if may_park => {
                return self.soft.activity.park(id, request, resumed);
            }
            Err(ErrorCode::ConcurrentTransactions) => ErrorCode::CoordinatorNotAvailable,
            Err(error) => error,
        };
        let reply = match &request.command {
            Command::Client(request, _) => Reply::Client(refusal(request, error)),
            _ => Reply::Done,
        };
        self.decision.replies.push((request.ticket, reply));
    }

    /// Decides a command about one id.
    fn handle_single(&mut self, id: &Arc<str>, command: Command) {
        self.decision.reads = Reads::Keys(vec![id.clone()]);
        let ticket = self.context.ticket;
        match command {
            Command::Complete(_, offset) => {
                if self.hard.prepared(id).is_some_and(|(at, _)| at == offset) {
                    self.apply(id, true, |it| it.complete());
                }
                self.decision.replies.push((ticket, Reply::Done));
            }
            Command::Due(_) => match self.soft.activity.unpark(id) {
                Some(it) if it.abandoned_at <= self.context.turn.now.mono => {
                    self.decision.replies.push((it.ticket, Reply::Done))
                }
                Some(request) => self.respond_or_park(id, request, true),
                None => self.apply(id, true, |it| it.time_out()),
            },
            command => {
                let wait_ms = self.context.turn.config.limits.timeout_min_ms;
                let until = self.context.now.plus_millis(wait_ms);
                let request = Parked {
                    ticket,
                    command,
                    until,
                    abandoned_at: self.context.turn.after_ms(wait_ms),
                };
                self.respond_or_park(id, request, false);
            }
        }
        let state = self.state(id);
        self.soft.activity.schedule(id, state);
    }

    fn handle_multiple(&mut self, request: &Request) {
        let response = match request {
            Request::DescribeTransactions(it) => {
                Response::DescribeTransactions(describe(self.hard, it))
            }
            Request::ListTransactions(it) => {
                Response::ListTransactions(list(self.hard, it, self.context.turn.now.wall_ms))
            }
            _ => refusal(request, ErrorCode::InvalidRequest),
        };
        let reply = (self.context.ticket, Reply::Client(response));
        self.decision.replies.push(reply);
    }

    /// Whether the shard's ids are close to `max.transaction.bytes`.
    fn lacks_memory(&self) -> bool {
        let most = self.context.turn.config.limits.transaction_bytes;
        self.context.bytes > most - most / 4
    }

    /// Writes tombstones for old ids. Near the memory bound they expire early: Flink can use a new id for every
    /// checkpoint.
    fn sweep(&mut self) {
        let turn = self.context.turn;
        let swept = self.soft.swept;
        let settings = &turn.config.settings;
        let kept_ms = if self.lacks_memory() {
            settings
                .transaction_max_timeout_ms
                .min(settings.transactional_id_expiration_ms)
        } else {
            settings.transactional_id_expiration_ms
        };
        let before_ms = turn
            .now
            .wall_ms_believed_since(swept)
            .saturating_sub(kept_ms as i64);
        let mut bytes_left = EXPIRED_BYTES_MAX.min(turn.config.batch_bytes_max() / 2);
        for id in self.hard.idle_since(before_ms) {
            if bytes_left == 0 {
                self.soft.sweep_at = Some(self.context.now.plus_millis(1));
                return;
            }
            let is_idle = self.hard.get(id).is_some_and(|it| it.state.is_idle());
            assert!(is_idle, "an id expires during its transaction");
            bytes_left = bytes_left.saturating_sub(id.len() as u64 + 32);
            self.decision.records.push(Record {
                id: id.clone(),
                value: None,
            });
        }
        (self.soft.sweep_at, self.soft.swept) = (None, turn.now);
    }

    /// Sets the timer of the next sweep.
    fn schedule_sweep(&mut self) {
        let wait_ms = if self.lacks_memory() {
            RETRY_MS
        } else {
            self.context.turn.config.settings.offsets_check_ms
        };
        let has_ids = self.hard.bytes() > 0 || !self.decision.records.is_empty();
        let at = has_ids.then(|| self.context.now.plus_millis(wait_ms));
        self.soft.sweep_at = self.soft.sweep_at.into_iter().chain(at).min();
    }
}

impl Ledger for TransactionCoordinator {
    type Hard = Transactions;
    type Soft = Soft;
    type Record = Record;
    type Key = Arc<str>;
    type Request = Command;
    type Reply = Reply;

    fn encode(record: &Record) -> (Option<Bytes>, Option<Bytes>) {
        let (key, value) = record.encode();
        (Some(key), value)
    }

    fn decode(key: Option<&[u8]>, value: Option<&[u8]>) -> Option<Record> {
        Record::decode(key?, value).ok()
    }

    fn key(record: &Record) -> Arc<str> {
        record.id.clone()
    }

    fn apply(hard: &mut Transactions, offset: i64, record: &Record) {
        hard.apply(offset, record);
    }

    fn lead(hard: &Transactions, turn: &Turn, _: Stream) -> Soft {
        let mut activity = Activity::default();
        let now = turn.now.mono;
        for (id, value) in hard
            .all()
            .filter(|(_, it)| it.state == TransactionState::Ongoing)
        {
            let id = id.into();
            activity.begin(&id, now.plus_millis(value.timeout_ms as u64));
            planted!(turn, LoadedTransactionHasNoTimer => continue);
            activity.schedule(&id, value.state);
        }
        let check_ms = turn.config.settings.offsets_check_ms;
        Soft {
            activity,
            sweep_at: (hard.bytes() > 0).then(|| now.plus_millis(check_ms)),
            swept: turn.now,
            events: Vec::new(),
        }
    }

    fn decide(
        hard: &Transactions,
        soft: &mut Soft,
        context: &Context,
        command: Command,
    ) -> Decision<Self> {
        let decision = Decision {
            records: Vec::new(),
            replies: Vec::new(),
            reads: Reads::All,
        };
        let mut pending = PendingDecision {
            hard,
            soft,
            context,
            decision,
        };
        match &command {
            Command::Client(request, _) => match id_of(request) {
                Some(id) => pending.handle_single(&id.into(), command),
                None => pending.handle_multiple(request),
            },
            Command::Enlist(it) => {
                pending.handle_single(&it.transactional_id.as_str().into(), command)
            }
            Command::Complete(id, _) | Command::Due(id) => {
                pending.handle_single(&id.clone(), command)
            }
            Command::Sweep => pending.sweep(),
        }
        pending.schedule_sweep();
        pending.decision
    }

    /// The parked requests of the refused ids end, because they may wait for the refused record.
    fn refused(
        hard: &Transactions,
        soft: &mut Soft,
        context: &Context,
        records: &[Record],
    ) -> Vec<Ticket> {
        let mut ended = Vec::new();
        let retry_at = context.now.plus_millis(RETRY_MS);
        soft.events.clear();
        soft.sweep_at = soft.sweep_at.map(|at| at.max(retry_at));
        for Record { id, .. } in records {
            ended.extend(std::iter::from_fn(|| soft.activity.unpark(id)).map(|it| it.ticket));
            soft.activity.postpone(id, retry_at);
            let state = hard.get(id).map(|it| it.state).unwrap_or_default();
            soft.activity.schedule(id, state);
        }
        ended
    }

    fn deadline(soft: &Soft) -> Option<Instant> {
        soft.activity
            .next_deadline()
            .into_iter()
            .chain(soft.sweep_at)
            .min()
    }

    fn timer(soft: &mut Soft, now: Instant) -> Option<Command> {
        let due = soft.activity.pop_due(now).map(Command::Due);
        due.or_else(|| {
            soft.sweep_at
                .filter(|at| *at <= now)
                .map(|_| Command::Sweep)
        })
    }

    fn has_sessions(soft: &Soft) -> bool {
        soft.activity.next_deadline().is_some()
    }

    fn bytes(hard: &Transactions, soft: &Soft) -> u64 {
        hard.bytes() + soft.activity.parked_bytes()
    }
}
