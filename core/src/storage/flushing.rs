//! Topics that opt out of syncing (`flush.messages`, `flush.ms`, Kafka's `TopicConfig.java`): their
//! batches are acknowledged once written, and synced with the next block that must be.
//!
//! The first such block is synced and says that what follows may not be synced; a clean stop ends with a
//! block that takes it back. So a start knows whether it may have lost something acknowledged, even
//! if no trace of that is left.

use super::journal::StagedChange;
use super::Storage;
use crate::ids::PartitionId;
use crate::time::Instant;
use crate::turn::Turn;

impl Storage {
    /// A block of these changes is synced before any of them is released.
    pub fn must_sync(&mut self, turn: &mut Turn, changes: &[StagedChange]) -> bool {
        let mut sync = self.journal.is_pressed();
        let mut unsynced_acks = false;
        for change in changes {
            let log = match change {
                StagedChange::Batches(id, end) => self.replicas.log(id).map(|log| (log, *end)),
                _ => None,
            };
            let late = i64::from(turn.has_bug(112));
            sync |= log.is_none_or(|(log, end)| log.must_sync(end - late));
            unsynced_acks |= log.is_some_and(|(log, _)| log.config().opts_out_of_syncing());
        }
        if unsynced_acks && !self.journal.ring.unsynced_acks {
            self.journal.ring.unsynced_acks = true;
            return true;
        }
        sync
    }

    /// Something acknowledged waits for a sync that no batch brings about.
    pub fn wants_flush(&self, turn: &mut Turn) -> bool {
        let journal = &self.journal;
        let due = journal.flush_at.is_some_and(|at| at <= turn.now.mono);
        let needed = journal.is_pressed() || journal.disk_full || self.waited_for;
        let waiting = !journal.unsynced.is_empty();
        (waiting && (due || needed)) || (self.stopping && (waiting || journal.ring.unsynced_acks))
    }

    /// When the next flush is due, if it could be done then.
    pub fn flush_deadline(&self) -> Option<Instant> {
        let able = self.journal.in_flight.is_none() && self.journal.ring.room_for(1).is_some();
        self.journal.flush_at.filter(|_| able)
    }

    /// A block is written and was not to be synced: its batches are acknowledged.
    pub fn written_unsynced(&mut self, turn: &mut Turn, changes: Vec<StagedChange>) {
        for change in changes {
            if let StagedChange::Batches(id, end) = change {
                self.let_wait(turn, id, end);
                self.batches_visible(id, end);
            }
        }
    }

    fn let_wait(&mut self, turn: &mut Turn, id: PartitionId, end: i64) {
        let Some(log) = self.replicas.log(&id) else {
            return;
        };
        self.journal.unsynced.insert(id, end);
        if let Ok(wait) = u64::try_from(log.config().flush_ms) {
            let at = Instant(
                turn.now
                    .mono
                    .0
                    .saturating_add(wait.saturating_mul(1_000_000)),
            );
            let sooner = self.journal.flush_at.is_none_or(|before| at < before);
            let sooner = sooner || turn.has_bug(144);
            if sooner && wait < i64::MAX as u64 {
                self.journal.flush_at = Some(at);
            }
        }
    }
}
