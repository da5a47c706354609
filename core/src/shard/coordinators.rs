//! Connects the group and transaction coordinators to `storage/`: loads their partitions, and appends their records.

use super::{Shard, turn};
use crate::config::Config;
use crate::contract::{Effects, ShardEvent};
use crate::error_code::ErrorCode;
use crate::ids::PartitionId;
use crate::ledger::{Ledger, Ledgers, Proposal};
use crate::requests::Requests;
use crate::storage::Storage;
use crate::time::{Instant, Now};
use crate::transaction::Record;
use crate::turn::Turn;

/// A decision of this partition's coordinator.
struct Decided<L: Ledger> {
    id: PartitionId,
    /// `None` if the ledger holds the proposal until the journal has space.
    proposal: Option<Proposal<L>>,
}

/// Loads one piece of one ledger. Empty partitions do not count as a piece.
fn load_piece<L: Ledger, C: Clone>(
    turn: &mut Turn,
    ledgers: &mut Ledgers<L, C>,
    storage: &Storage,
) {
    while let Some(replica) = ledgers.to_load().and_then(|id| storage.replica(id)) {
        if ledgers.load(turn, replica) {
            return;
        }
    }
}

/// Whether a proposal of this size must wait for journal space.
fn must_wait(config: &Config, storage: &Storage, bytes: Option<usize>) -> bool {
    bytes.is_some_and(|bytes| bytes > 0 && storage.must_wait(config, bytes, false))
}

/// Decides the next request, or a due timer if `timers`.
fn decide<L: Ledger, C: Clone>(
    turn: &Turn,
    ledgers: &mut Ledgers<L, C>,
    storage: &Storage,
    timers: bool,
) -> Option<Decided<L>> {
    if must_wait(turn.config, storage, ledgers.held_bytes()) {
        return None;
    }
    let (id, proposal) = ledgers.next_proposal(turn, timers)?;
    if must_wait(turn.config, storage, Some(proposal.bytes())) {
        ledgers.hold(id, proposal);
        return Some(Decided { id, proposal: None });
    }
    let proposal = Some(proposal);
    Some(Decided { id, proposal })
}

/// Reports the result of a proposal's append to its ledger, and to the fetches of its partition.
fn conclude<L: Ledger, C: Clone>(
    turn: &Turn,
    ledgers: &mut Ledgers<L, C>,
    requests: &mut Requests,
    id: PartitionId,
    proposal: Proposal<L>,
    result: Result<(), ErrorCode>,
) {
    if let Err(code) = result {
        return ledgers.refused(turn, id, proposal, code);
    }
    requests.appended(id, proposal.bytes());
    ledgers.appended(turn, id, proposal);
}

impl Shard {
    /// Loads one piece of `__consumer_offsets`, and one of `__transaction_state`.
    pub(super) fn load_coordinators(&mut self, now: Now, out: &mut Effects) {
        if !self.stopping.is_requested() {
            let turn = turn!(self, now, out);
            load_piece(turn, &mut self.groups, &self.storage);
            load_piece(turn, &mut self.transactions, &self.storage);
        }
    }

    /// Whether a decision waits for journal space. That blocks all coordinators of its kind on the shard.
    pub(super) fn is_held<L: Ledger, C: Clone>(&self, ledgers: &Ledgers<L, C>) -> bool {
        must_wait(&self.config, &self.storage, ledgers.held_bytes())
    }

    /// When these coordinators need a turn without input.
    pub(super) fn deadline<L: Ledger, C: Clone>(&self, ledgers: &Ledgers<L, C>) -> Option<Instant> {
        let resumes = ledgers.held_bytes().is_some() && !self.is_held(ledgers);
        let timers = ledgers.next_deadline(!self.stopping.is_requested());
        resumes.then_some(Instant(0)).or(timers)
    }

    /// Takes the group coordinators' next decision, and appends its records. Returns false if there was nothing to do.
    pub(super) fn run_groups(&mut self, now: Now, timers: bool, out: &mut Effects) -> bool {
        let turn = turn!(self, now, out);
        let Some(Decided { id, proposal }) = decide(turn, &mut self.groups, &self.storage, timers)
        else {
            return self.groups.has_events();
        };
        if let Some(sessions) = self.groups.soft_mut(id) {
            turn.out.notes.extend(sessions.take_events());
        }
        let Some(proposal) = proposal else {
            return true;
        };
        let producer = proposal.producer();
        let is_granted = producer.is_none_or(|it| self.may_open(now, id, it, out));
        let turn = turn!(self, now, out);
        let mut result = if is_granted {
            self.storage.append_decided(turn, id, proposal.batches())
        } else {
            Err(ErrorCode::CoordinatorNotAvailable)
        };
        planted!(turn, RefusedBatchNotUndone => result = Ok(()));
        let requests = &mut self.requests;
        conclude(turn, &mut self.groups, requests, id, proposal, result);
        true
    }

    /// [`Shard::run_groups`] for the transaction coordinators.
    pub(super) fn run_transactions(&mut self, now: Now, timers: bool, out: &mut Effects) -> bool {
        let turn = turn!(self, now, out);
        let ledgers = &mut self.transactions;
        let decided = self
            .transactions_topic
            .and_then(|_| decide(turn, ledgers, &self.storage, timers));
        let Some(Decided { id, proposal }) = decided else {
            return ledgers.has_events();
        };
        let Some(proposal) = proposal else {
            return true;
        };
        let result = if proposal.records().iter().any(Record::ends_transaction) {
            self.storage.append_outcome(turn, id, proposal.batches())
        } else {
            self.storage.append_decided(turn, id, proposal.batches())
        };
        conclude(turn, ledgers, &mut self.requests, id, proposal, result);
        // If the append has failed, the ledger has discarded this decision's events.
        if let Some(soft) = ledgers.soft_mut(id) {
            let events = soft.take_events().into_iter();
            turn.out.notes.extend(events.map(ShardEvent::Transaction));
        }
        true
    }
}
