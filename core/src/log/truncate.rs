//! Truncation: a follower cuts off what its leader does not have (KIP-101).
//!
//! Only committed batches are written behind, so all that may be cut off is in the tail: no file changes (what was written through
//! stays where no manifest will list it), and epochs
//! and producers are rebuilt from the last checkpoint and what is left of the tail. design.md would write everything
//! behind and keep older producer tables; then a truncation would have to read segments, and to cut and rename files
//! in steps that survive a crash. The price here is that an uncommitted tail stays in the journal.

use super::format::frame::JournalRecord;
use super::{Log, OffsetRange};

/// The offset is among the committed records, which end at this one. Nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Committed(pub i64);

impl Log {
    /// The end of the last batch of which something is known to be committed: it can be cut no lower.
    pub fn committed_end(&self) -> i64 {
        let kept = self.tail.partition_point(|it| it.row.base < self.committed);
        self.tail.get(kept).map_or(self.log_end, |it| it.row.base)
    }

    /// Cut off the batches that end after `offset`, and begin a new generation. `open_seq` is the oldest block that is
    /// not written yet. Returns what the journal is to say; [`Log::truncation_durable`] follows.
    ///
    /// # Errors
    /// If a committed record would go.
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
        // Until the frame is durable a start finds the batches that are cut off, and needs all before them.
        let needed = self.oldest_seq().map_or(open_seq, |seq| seq.min(open_seq));
        self.persisted.begin_truncation(needed);
        self.generation += 1;
        self.cut_tail(end);
        self.clear_marks_from(end);
        if !planted!(self, TruncationKeepsEpochs) {
            self.epochs.retain(|(_, start)| *start < end);
        }
        self.durable_end = self.durable_end.min(end);
        self.written_end = self.written_end.min(end);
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

    /// A batch that was written through may have been found damaged before it was cut off.
    pub(super) fn clear_marks_from(&mut self, from: i64) {
        self.mark_range(OffsetRange { from, to: i64::MAX }, false);
    }

    /// Take the batches that end after `end` out of the tail.
    pub(super) fn cut_tail(&mut self, end: i64) {
        self.log_end = self.tail.truncate(end).unwrap_or(self.log_end);
        self.cut_through();
    }

    /// The producers are those of the last checkpoint and of the tail, where they count as seen now.
    pub(super) fn rebuild_producers(&mut self, now_ms: i64) {
        self.producers.table_mut().rewind();
        for header in self.tail.iter().filter_map(|it| it.producer_header()) {
            self.producers.table_mut().record(&header, now_ms);
        }
    }
}
