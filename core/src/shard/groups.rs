//! Connects the group coordinator to `storage/`: loads its partitions, and appends the records that it decides on.

use super::{turn, Shard};
use crate::contract::Effects;
use crate::error_code::ErrorCode;
use crate::ledger::{Ledger, Ledgers};
use crate::storage::Storage;
use crate::time::Now;
use crate::turn::Turn;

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

impl Shard {
    /// Loads one piece of `__consumer_offsets`, and one of `__transaction_state`.
    pub(super) fn load_coordinators(&mut self, now: Now, out: &mut Effects) {
        if !self.stopping.is_requested() {
            let turn = turn!(self, now, out);
            load_piece(turn, &mut self.groups, &self.storage);
            load_piece(turn, &mut self.transactions, &self.storage);
        }
    }

    /// Whether a decision waits for journal space. That blocks all groups of the shard.
    pub(super) fn groups_wait(&self) -> bool {
        self.groups
            .held_bytes()
            .is_some_and(|bytes| self.storage.must_wait(&self.config, bytes, false))
    }

    /// Decides the next request, or a due timer if `timers`, and appends the records. Returns false if there was none.
    pub(super) fn coordinate(&mut self, now: Now, timers: bool, out: &mut Effects) -> bool {
        if self.groups_wait() {
            return false;
        }
        let turn = turn!(self, now, out);
        let Some((id, proposal)) = self.groups.next_proposal(turn, timers) else {
            return self.groups.has_events();
        };
        if let Some(sessions) = self.groups.soft_mut(id) {
            turn.out.notes.extend(sessions.take_events());
        }
        let bytes = proposal.bytes();
        if bytes > 0 && self.storage.must_wait(turn.config, bytes, false) {
            self.groups.hold(id, proposal);
            return true;
        }
        let is_granted = proposal
            .producer()
            .is_none_or(|it| self.may_open(now, id, it, out));
        let turn = turn!(self, now, out);
        let appended = if is_granted {
            self.storage.append_decided(turn, id, proposal.batches())
        } else {
            Err(ErrorCode::CoordinatorNotAvailable)
        };
        match appended {
            Err(code) if !planted!(turn, RefusedBatchNotUndone) => {
                self.groups.refused(turn, id, proposal, code)
            }
            _ => {
                self.requests.appended(id, bytes);
                self.groups.appended(turn, id, proposal);
            }
        }
        true
    }
}
