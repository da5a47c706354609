//! Topics that opt out of syncing with `flush.messages` or `flush.ms`. Their batches are acknowledged once written, and
//! become durable with the next block that must be synced.
//!
//! The first block with such a batch is synced, and warns that later blocks may not be. A clean stop ends with a block
//! that withdraws the warning. Recovery therefore knows whether acknowledged records may be lost, even if they left no
//! trace.

use super::Change;
use crate::ids::PartitionId;
use crate::log::Position;
use crate::storage::Storage;
use crate::time::Instant;
use crate::turn::Turn;

impl Storage {
    /// Whether a block with these changes must be synced before any of them is released.
    pub(super) fn must_sync(&mut self, turn: &mut Turn, changes: &[(PartitionId, Change)]) -> bool {
        let mut sync = self.journal.is_half_full();
        let mut unsynced_acks = false;
        for (id, change) in changes {
            let log = match change {
                Change::Batches(to) => self.replicas.log(id).map(|log| (log, to.end)),
                _ => None,
            };
            let log = planted!(turn, FlushOneRecordLate => log.map(|(log, end)| (log, end - 1)), else log);
            sync |= log.is_none_or(|(log, end)| log.must_sync(end));
            unsynced_acks |= log.is_some_and(|(log, _)| log.config().opts_out_of_syncing());
        }
        if unsynced_acks && !self.journal.unsynced_acks {
            self.journal.unsynced_acks = true;
            return true;
        }
        sync
    }

    /// Whether acknowledged batches need a sync now, even without a new frame.
    pub(super) fn wants_flush(&self, turn: &mut Turn) -> bool {
        let journal = &self.journal;
        let due = self
            .journal
            .unsynced
            .flush_at
            .is_some_and(|at| at <= turn.now.mono);
        let needed = journal.needs_space() || self.write_behind.is_disk_full();
        let waiting = journal.has_unsynced();
        (waiting && (due || needed))
            || (self.lifecycle.is_stopping() && (waiting || journal.unsynced_acks))
    }

    /// Acknowledges the batches of a block that was written without a sync.
    pub(super) fn written_unsynced(
        &mut self,
        turn: &mut Turn,
        changes: Vec<(PartitionId, Change)>,
    ) {
        for (id, change) in changes {
            let Change::Batches(to) = change else {
                unreachable!("only batches take effect without a sync");
            };
            self.schedule_flush(turn, id, to);
            self.change_replica(id, |replica| replica.made_written(to));
        }
    }

    fn schedule_flush(&mut self, turn: &mut Turn, id: PartitionId, end: Position) {
        let Some(log) = self.replicas.log(&id) else {
            return;
        };
        self.journal.unsynced.ends.insert(id, end);
        // The topic may have stopped opting out while the block was in flight.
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
            let sooner = self
                .journal
                .unsynced
                .flush_at
                .is_none_or(|before| at < before);
            let sooner = sooner || planted!(turn, AppendPostponesFlush);
            if sooner && wait < i64::MAX as u64 {
                self.journal.unsynced.flush_at = Some(at);
            }
        }
    }
}
