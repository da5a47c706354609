//! The state machine of one transactional id (KIP-98, KIP-360, KIP-890).
//!
//! ```text
//! Empty, CompleteCommit, CompleteAbort ── add ──▶ Ongoing ── EndTxn, timeout, InitProducerId ──▶ Prepare
//!                    ▲                                                                              │
//!                    └──────────────────────────── all markers are committed ──────────────────────┘
//! ```
//!
//! CONCURRENT_TRANSACTIONS never reaches a client: the coordinator parks the request, and decides it again when the
//! markers are committed. Kafka's clients sleep 20 ms after that error, and some treat it as fatal.

use super::record::TransactionState::{self, *};
use super::record::{TransactionTopic, TransactionValue};
use super::state::bytes_of;
use crate::api::{EndTxnRequest, InitProducerIdRequest};
use crate::codec::Wire;
use crate::contract::TransactionEvent;
use crate::error_code::ErrorCode;
use crate::ids::{PartitionId, ProducerIdAndEpoch};
use crate::ledger::Context;
use crate::planted::Knobs;

/// The most bytes of partitions in one transaction. Every add rewrites all of them.
const PARTITIONS_BYTES_MAX: u64 = 256 << 10;

/// One decision about one transactional id.
pub struct Transition<'a> {
    context: &'a Context<'a>,
    id: &'a str,
    current: Option<&'a TransactionValue>,
    /// Earlier requests of this id are parked.
    is_behind: bool,
    written: Option<TransactionValue>,
    events: Vec<TransactionEvent>,
}

impl<'a> Transition<'a> {
    pub fn knobs(&self) -> &'a Knobs {
        &self.context.turn.config.knobs
    }

    pub fn new(
        context: &'a Context<'a>,
        id: &'a str,
        current: Option<&'a TransactionValue>,
        is_behind: bool,
    ) -> Self {
        Transition {
            context,
            id,
            current,
            is_behind,
            written: None,
            events: Vec::new(),
        }
    }

    /// The value to write, if any, and the events to report.
    pub fn finish(self) -> (Option<TransactionValue>, Vec<TransactionEvent>) {
        (self.written, self.events)
    }

    /// InitProducerId: fences earlier producers, or raises the epoch of this one.
    pub fn init(
        &mut self,
        request: &InitProducerIdRequest,
        spare_id: Option<i64>,
    ) -> Result<ProducerIdAndEpoch, ErrorCode> {
        let held = ProducerIdAndEpoch::new(request.producer_id, request.producer_epoch);
        let timeout_max = self.context.turn.config.settings.transaction_max_timeout_ms;
        if !(1..=timeout_max as i64).contains(&request.transaction_timeout_ms.into()) {
            return Err(ErrorCode::InvalidTransactionTimeout);
        }
        self.wait_for_markers()?;
        // The request is decided again after the markers of its own abort.
        let is_meant = |it: &TransactionValue| {
            it.started_ms == request.abort_start_time_ms && (it.state == Ongoing || it.is_forced)
        };
        if request.abort_start_time_ms != -1 && !self.current.is_some_and(is_meant) {
            return Err(ErrorCode::InvalidTxnState);
        }
        let mut value = match self.current {
            None => self.create(held, spare_id)?,
            // A retry, or a producer whose transaction has timed out.
            Some(value) if value.was_held(held) => value.clone(),
            Some(value) if held != ProducerIdAndEpoch::NONE && held != value.producer() => {
                return Err(ErrorCode::ProducerFenced);
            }
            Some(value) if value.state == Ongoing => {
                self.force_abort(value, held);
                let id = self.id.into();
                self.events.push(TransactionEvent::Fenced { id });
                return Err(ErrorCode::ConcurrentTransactions);
            }
            Some(value) => self.raised(value, held),
        };
        self.replace_exhausted_id(&mut value, spare_id)?;
        (value.timeout_ms, value.started_ms) = (request.transaction_timeout_ms, -1);
        Ok(self.write(Empty, value))
    }

    fn create(
        &self,
        held: ProducerIdAndEpoch,
        spare_id: Option<i64>,
    ) -> Result<TransactionValue, ErrorCode> {
        let value = TransactionValue {
            producer_id: spare_id.ok_or(ErrorCode::CoordinatorLoadInProgress)?,
            last_producer_id: held.id,
            last_epoch: held.epoch,
            ..TransactionValue::default()
        };
        // New ids leave an eighth of the bound to the transactions of existing ones.
        let kept = self.context.turn.config.limits.transaction_bytes / 8;
        self.check_memory(bytes_of(self.id, &value) + kept)?;
        Ok(value)
    }

    /// Adds partitions that the image knows, and begins a transaction if none is open.
    pub fn add(
        &mut self,
        producer: ProducerIdAndEpoch,
        partitions: &[PartitionId],
    ) -> Result<(), ErrorCode> {
        // The next transaction's producer id is valid only after the markers, so the wait comes first.
        self.wait_for_markers()?;
        let current = self.held_by(producer)?;
        if partitions.iter().all(|it| current.contains(*it)) {
            return Ok(());
        }
        let mut value = current.clone();
        if value.state != Ongoing {
            (value.last_producer_id, value.last_epoch) = (-1, -1);
            (value.is_forced, value.client_version) = (false, 0);
            value.started_ms = self.context.turn.now.wall_ms.max(0);
        }
        value.topics = Some(self.joined(current, partitions));
        // The Prepare record must fit into the journal's reserve.
        let most = PARTITIONS_BYTES_MAX.min(self.context.turn.config.batch_bytes_max() / 8);
        if value.heap_bytes() > most {
            return Err(ErrorCode::UnknownServerError);
        }
        self.check_memory(bytes_of(self.id, &value).saturating_sub(bytes_of(self.id, current)))?;
        self.write(Ongoing, value);
        Ok(())
    }

    fn joined(&self, current: &TransactionValue, more: &[PartitionId]) -> Vec<TransactionTopic> {
        let mut all = Vec::from_iter(current.partitions().chain(more.iter().copied()));
        all.sort();
        all.dedup();
        let topics = all.chunk_by(|a, b| a.topic == b.topic);
        // A deleted topic needs no marker.
        let topics = topics.filter_map(|ids| {
            Some(TransactionTopic {
                name: self.context.turn.image.topic_of(ids[0])?.name().into(),
                partitions: ids.iter().map(|it| it.index).collect(),
                id: ids[0].topic,
            })
        });
        topics.collect()
    }

    /// Checks that a client of the older protocol has added this partition.
    pub fn verify(&self, producer: ProducerIdAndEpoch, id: PartitionId) -> Result<(), ErrorCode> {
        let value = self.held_by(producer)?;
        if value.state == Ongoing && value.contains(id) {
            Ok(())
        } else {
            Err(ErrorCode::InvalidTxnState)
        }
    }

    /// EndTxn. Returns the id and epoch for the next transaction.
    pub fn end(
        &mut self,
        request: &EndTxnRequest,
        spare_id: Option<i64>,
    ) -> Result<ProducerIdAndEpoch, ErrorCode> {
        let held = ProducerIdAndEpoch::new(request.producer_id, request.producer_epoch);
        let current = self.current.ok_or(ErrorCode::InvalidProducerIdMapping)?;
        let is_repeat = current.state.is_commit() == Some(request.committed) && !current.is_forced;
        if is_repeat && current.was_held(held) && !self.is_behind {
            return Ok(current.next_producer());
        }
        self.wait_for_markers()?;
        if is_repeat && held == current.producer() && !request.raises_epoch {
            // The request may be meant for a later transaction at a newer coordinator. Only a commit proves that there
            // is none. Without a start time the record stays out of the journal's reserve.
            self.written = Some(TransactionValue {
                started_ms: -1,
                ..current.clone()
            });
            return Ok(held);
        }
        if current.was_held(held) && current.state != Empty {
            return self.end_again(current, request, spare_id);
        }
        self.held_by(held)?;
        let mut value = if request.raises_epoch {
            self.raised(current, held)
        } else {
            current.clone()
        };
        (value.is_forced, value.client_version) = (false, 2 * i16::from(request.raises_epoch));
        let (state, event) = match (current.state, request.committed) {
            (Ongoing, true) => (PrepareCommit, Some(TransactionEvent::Committed)),
            (Ongoing, false) => (PrepareAbort, Some(TransactionEvent::Aborted)),
            // The client cannot know whether its Produce has begun a transaction.
            (_, false) if request.raises_epoch => {
                value.started_ms = -1;
                (CompleteAbort, None)
            }
            _ => return Err(ErrorCode::InvalidTxnState),
        };
        self.replace_exhausted_id(&mut value, spare_id)?;
        self.events.extend(event);
        Ok(self.write(state, value))
    }

    /// An EndTxn for a complete transaction that has ended in another way.
    fn end_again(
        &mut self,
        current: &TransactionValue,
        request: &EndTxnRequest,
        spare_id: Option<i64>,
    ) -> Result<ProducerIdAndEpoch, ErrorCode> {
        if !current.is_forced {
            return Err(ErrorCode::InvalidTxnState);
        }
        // Kafka answers such a commit INVALID_TXN_STATE, which ends a Streams application.
        if request.committed || !request.raises_epoch {
            return Err(ErrorCode::ProducerFenced);
        }
        let mut value = current.clone();
        self.replace_exhausted_id(&mut value, spare_id)?;
        Ok(self.write(CompleteAbort, value))
    }

    /// Aborts the open transaction after its timeout.
    pub fn time_out(&mut self) {
        if let Some(value) = self.current.filter(|it| it.state == Ongoing) {
            self.force_abort(value, value.producer());
            let id = self.id.into();
            self.events.push(TransactionEvent::TimedOut { id });
        }
    }

    /// Completes the prepared transaction, whose markers are all committed.
    pub fn complete(&mut self) {
        match self.current {
            Some(value) if value.state == PrepareCommit => {
                self.write(CompleteCommit, value.clone())
            }
            Some(value) if value.state == PrepareAbort => self.write(CompleteAbort, value.clone()),
            _ => return,
        };
    }

    fn wait_for_markers(&self) -> Result<(), ErrorCode> {
        if self.is_behind || self.current.is_some_and(|it| it.state.is_prepared()) {
            Err(ErrorCode::ConcurrentTransactions)
        } else {
            Ok(())
        }
    }

    /// The value, if this producer may write under it.
    fn held_by(&self, producer: ProducerIdAndEpoch) -> Result<&'a TransactionValue, ErrorCode> {
        let value = self.current.ok_or(ErrorCode::InvalidProducerIdMapping)?;
        let is_known = producer.id >= 0
            && [value.producer_id, value.previous_producer_id].contains(&producer.id);
        match is_known {
            false => Err(ErrorCode::InvalidProducerIdMapping),
            true if producer == value.producer() && !self.is_exhausted(value) => Ok(value),
            true => Err(ErrorCode::ProducerFenced),
        }
    }

    fn check_memory(&self, more: u64) -> Result<(), ErrorCode> {
        if self.context.bytes + more <= self.context.turn.config.limits.transaction_bytes {
            Ok(())
        } else {
            Err(ErrorCode::CoordinatorNotAvailable)
        }
    }

    fn force_abort(&mut self, current: &TransactionValue, may_resume: ProducerIdAndEpoch) {
        let mut value = self.raised(current, may_resume);
        value.is_forced = true;
        self.write(PrepareAbort, value);
    }

    /// The value at the next epoch. Only the holder of `last` may learn that epoch by a retry.
    fn raised(&self, value: &TransactionValue, last: ProducerIdAndEpoch) -> TransactionValue {
        let most = self.context.turn.config.limits.producer_epoch_max;
        TransactionValue {
            producer_epoch: value.producer_epoch.saturating_add(1).min(most),
            last_producer_id: last.id,
            last_epoch: last.epoch,
            ..value.clone()
        }
    }

    /// No client gets the highest epoch, so that a marker can always fence the last one that a client has.
    fn is_exhausted(&self, value: &TransactionValue) -> bool {
        value.producer_epoch >= self.context.turn.config.limits.producer_epoch_max
            && !planted!(self.context.turn, LastEpochIssued)
    }

    fn replace_exhausted_id(
        &mut self,
        value: &mut TransactionValue,
        spare_id: Option<i64>,
    ) -> Result<(), ErrorCode> {
        if self.is_exhausted(value) {
            value.next_producer_id = spare_id.ok_or(ErrorCode::CoordinatorLoadInProgress)?;
            self.events.push(TransactionEvent::NewProducerId);
        }
        Ok(())
    }

    /// Stores the value in this state. Returns the id and epoch for the next transaction.
    fn write(
        &mut self,
        state: TransactionState,
        mut value: TransactionValue,
    ) -> ProducerIdAndEpoch {
        let from = self.current.map(|it| it.state).unwrap_or_default();
        match state {
            _ if from.is_prepared() => {
                assert!(state.is_idle(), "a transaction begins before the markers");
                assert_eq!(state.is_commit(), from.is_commit(), "an outcome changes");
            }
            PrepareCommit | PrepareAbort => assert_eq!(from, Ongoing, "no transaction is open"),
            CompleteCommit => unreachable!("a commit without markers"),
            Empty | Ongoing | CompleteAbort => {}
        }
        let next = value.next_producer();
        value.state = state;
        if state.is_idle() {
            value.topics = (state != Empty).then(Vec::new);
        }
        if state.is_idle() && next.id != value.producer_id {
            (value.previous_producer_id, value.next_producer_id) = (value.producer_id, -1);
            (value.producer_id, value.producer_epoch) = (next.id, next.epoch);
        }
        if self.current != Some(&value) {
            value.updated_ms = self.context.turn.now.wall_ms;
            self.written = Some(value);
        }
        next
    }
}
