//! Erases old frames from the journal's file. The ring overwrites them only on its next lap, which an idle shard never
//! takes, so a deleted record would stay readable there.
//!
//! A round marks the pages that hold frames, and waits for `Limits::wipe_ms`. A checkpoint then frees their blocks, and the
//! round writes zeroes over the marked pages. A new block clears the marks of its pages, so a busy ring costs nothing.

use bytes::Bytes;

use crate::contract::DiskAction;
use crate::disk::{DiskRequest, DiskResult};
use crate::format::ring::PAGE;
use crate::storage::Storage;
use crate::storage::disk_ops::DiskTask;
use crate::turn::Turn;

/// Leaves the disk to the blocks between two writes of zeroes.
const PAUSE_MS: u64 = 10;

impl Storage {
    /// Whether the shard serves. A start that may still be refused must leave the data directory unchanged.
    pub(in crate::storage) fn may_wipe(&self, has_metadata: bool) -> bool {
        has_metadata
            && self.is_ready()
            && !self.lifecycle.is_stopping()
            && !self.reshard.is_active()
    }

    /// Begins a round, or asks for its checkpoint when it is due. The metadata log holds no records of clients.
    pub(in crate::storage) fn plan_wipe(&mut self, turn: &Turn) {
        if turn.config.is_quorum() || !self.may_wipe(turn.has_metadata()) {
            return;
        }
        let due_at = turn.after_ms(turn.config.limits.wipe_ms);
        let next_block = self.journal.ring.next_seq();
        self.journal.wipe.plan(turn.now.mono, due_at, next_block);
    }

    /// Writes the next zeroes, once a durable block has freed all marked pages.
    pub(in crate::storage) fn wipe(&mut self, turn: &mut Turn) {
        let journal = &self.journal;
        let oldest = journal.ring.live().front().map_or(0, |it| it.seq);
        let is_due = match journal.wipe.horizon() {
            Some(horizon) => {
                planted!(turn, JournalWipedBeforeItIsFreed => journal.tail, else oldest) >= horizon
            }
            None => journal.wipe.has_paused(turn.now.mono),
        };
        if !is_due || !self.may_wipe(turn.has_metadata()) {
            return;
        }
        let Some(pages) = self.journal.wipe.next_write() else {
            return self.plan_wipe(turn);
        };
        // The driver keeps the order of a file's changes, so a later block may take these pages at once.
        let request = DiskRequest::Write {
            file: self.journal.path.clone(),
            offset: pages.start as u64 * PAGE,
            pieces: vec![Bytes::from_static(&[0; PAGE as usize]); pages.len()],
            sync: true,
        };
        self.ops.submit(turn, request, DiskTask::Wipe);
    }

    pub(in crate::storage) fn wiped(&mut self, turn: &mut Turn, result: DiskResult) {
        self.journal.wipe.pause(turn.after_ms(PAUSE_MS));
        if let Err(error) = result {
            self.journal_failed(turn, DiskAction::Write, error);
        }
    }
}
