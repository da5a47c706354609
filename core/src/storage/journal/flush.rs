//! Topics that opt out of syncing (`flush.messages`, `flush.ms`, Kafka's `TopicConfig.java`): their
//! batches are acknowledged once written, and synced with the next block that must be.
//!
//! The first such block is synced and says that what follows may not be synced; a clean stop ends with a
//! block that takes it back. So a start knows whether it may have lost something acknowledged, even
//! if no trace of that is left.

use super::Change;
use crate::ids::PartitionId;
use crate::log::Position;
use crate::storage::Storage;
use crate::time::Instant;
use crate::turn::Turn;

impl Storage {
    /// A block of these changes is synced before any of them is released.
    pub(in crate::storage) fn must_sync(
        &mut self,
        turn: &mut Turn,
        changes: &[(PartitionId, Change)],
    ) -> bool {
        let mut sync = self.journal.is_pressed();
        let mut unsynced_acks = false;
        for (id, change) in changes {
            let log = match change {
                Change::Batches(to) => self.replicas.log(id).map(|log| (log, to.end)),
                _ => None,
            };
            let late = i64::from(planted!(turn, FlushOneRecordLate));
            sync |= log.is_none_or(|(log, end)| log.must_sync(end - late));
            unsynced_acks |= log.is_some_and(|(log, _)| log.config().opts_out_of_syncing());
        }
        if unsynced_acks && !self.journal.unsynced_acks() {
            self.journal.set_unsynced_acks(true);
            return true;
        }
        sync
    }

    /// Something acknowledged waits for a sync that no batch brings about.
    pub(in crate::storage) fn wants_flush(&self, turn: &mut Turn) -> bool {
        let journal = &self.journal;
        let due = self.flush_at.is_some_and(|at| at <= turn.now.mono);
        let needed = journal.is_pressed() || self.disk_full || self.waited_for;
        let waiting = !self.unsynced.is_empty();
        (waiting && (due || needed)) || (self.stopping && (waiting || journal.unsynced_acks()))
    }

    /// When the next flush is due, if it could be done then.
    pub(in crate::storage) fn flush_deadline(&self) -> Option<Instant> {
        let able = !self.journal.is_writing() && self.journal.ring().find_space(1).is_some();
        self.flush_at.filter(|_| able)
    }

    /// A block is written and was not to be synced: its batches are acknowledged.
    pub(in crate::storage) fn written_unsynced(
        &mut self,
        turn: &mut Turn,
        changes: Vec<(PartitionId, Change)>,
    ) {
        for (id, change) in changes {
            if let Change::Batches(to) = change {
                self.let_wait(turn, id, to);
                self.change_replica(id, |replica| replica.made_written(to));
            }
        }
    }

    fn let_wait(&mut self, turn: &mut Turn, id: PartitionId, end: Position) {
        let Some(log) = self.replicas.log(&id) else {
            return;
        };
        self.unsynced.insert(id, end);
        // Its topic may have stopped opting out while the block was under way.
        let flush_ms = if log.config().opts_out_of_syncing() {
            log.config().flush_ms
        } else {
            0
        };
        if let Ok(wait) = u64::try_from(flush_ms) {
            let at = Instant(
                turn.now
                    .mono
                    .0
                    .saturating_add(wait.saturating_mul(1_000_000)),
            );
            let sooner = self.flush_at.is_none_or(|before| at < before);
            let sooner = sooner || planted!(turn, AppendPostponesFlush);
            if sooner && wait < i64::MAX as u64 {
                self.flush_at = Some(at);
            }
        }
    }
}
