//! Connects the group coordinator to `storage/`: loads its partitions, and appends the records that it decides on.

use super::{turn, Shard};
use crate::contract::Effects;
use crate::time::Now;

impl Shard {
    /// Loads one piece of a partition of `__consumer_offsets`. Empty partitions do not count as a piece.
    pub(super) fn load_groups(&mut self, now: Now, out: &mut Effects) {
        let turn = turn!(self, now, out);
        while let Some(replica) = self
            .groups
            .to_load()
            .and_then(|id| self.storage.replica(id))
        {
            if self.stopping.is_requested() || self.groups.load(turn, replica) {
                return;
            }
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
        match self.storage.append_decided(turn, id, proposal.batches()) {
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
