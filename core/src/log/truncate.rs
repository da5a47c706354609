//! Truncates a follower's log to the prefix that it shares with its leader (KIP-101).
//!
//! Uncommitted batches stay in the tail, in memory and in the journal, so a truncation changes no segment file. That
//! avoids reading segments, and cutting files in crash-safe steps. A large batch that was synced directly in its
//! segment leaves dead bytes there, which no manifest will list. Epochs, producers and transactions are rebuilt
//! from the last checkpoint and the remaining tail.

use super::{Log, OffsetRange};
use crate::format::frame::JournalRecord;

/// A truncation was refused because the records up to this offset are committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Committed(pub i64);

impl Log {
    /// The end of the last batch that is at least partly committed. No truncation goes below it.
    pub fn committed_end(&self) -> i64 {
        let kept = self.tail.count_while(|it| it.row.base < self.committed);
        self.tail.get(kept).map_or(self.log_end, |it| it.row.base)
    }

    /// Removes the batches that end after `offset`, and begins a new generation. `open_seq` is the oldest block that is
    /// not written yet. Returns the record for the journal, and [`Log::truncation_durable`] follows.
    ///
    /// # Errors
    /// If a committed record would be removed.
    pub(crate) fn truncate(
        &mut self,
        offset: i64,
        open_seq: u64,
        now_ms: i64,
    ) -> Result<JournalRecord, Committed> {
        let kept = self.tail.count_up_to(offset);
        let end = self.tail.get(kept).map_or(self.log_end, |it| it.row.base);
        if end.min(offset) < self.committed {
            return Err(Committed(self.committed));
        }
        // Until the frame is durable, recovery finds the removed batches and needs all batches before them.
        let needed = self.oldest_seq().map_or(open_seq, |seq| seq.min(open_seq));
        self.persisted.begin_truncation(needed);
        self.generation += 1;
        self.cut_tail(end);
        assert!(self.committed <= self.log_end, "committed records are cut");
        self.clear_marks_from(end);
        if !planted!(self, TruncationKeepsEpochs) {
            self.epochs.retain(|(_, start)| *start < end);
        }
        self.durable_end = self.durable_end.min(end);
        if !planted!(self, TruncationKeepsProducers) {
            self.rebuild_producers(now_ms);
        }
        Ok(JournalRecord::Truncate(end))
    }

    /// The frame that began this generation is durable.
    pub(crate) fn truncation_durable(&mut self, generation: u32) {
        let was_pinned = self.is_pinned();
        if generation == self.generation {
            self.persisted.truncation_durable();
        }
        if was_pinned {
            self.drop_segments_below_start();
        }
    }

    /// Clears the faulty ranges of truncated offsets. A written-through batch may have been found damaged.
    pub(super) fn clear_marks_from(&mut self, from: i64) {
        self.mark_range(OffsetRange { from, to: i64::MAX }, false);
    }

    /// Removes the batches that end after `end` from the tail.
    pub(super) fn cut_tail(&mut self, end: i64) {
        self.log_end = self.tail.truncate(end).unwrap_or(self.log_end);
        self.cut_through();
    }

    /// Rebuilds the producer table and the transactions from the last checkpoint and the tail. Producers in the tail
    /// count as seen now.
    pub(super) fn rebuild_producers(&mut self, now_ms: i64) {
        self.producers.rewind(self.log_end);
        let mut has_transactions = self.has_transactions();
        for header in self.tail.iter().filter_map(|it| it.producer_header()) {
            self.producers.table_mut().record(&header, now_ms);
            has_transactions |= header.is_transactional();
        }
        if has_transactions {
            self.rebuild_transactions(now_ms);
        }
    }
}
