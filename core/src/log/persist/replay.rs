//! Replay: a log from its last manifest and the frames that are still in the journal.
//!
//! The journal begins wherever some log needs it to, so this one finds frames that its manifest holds already, and
//! the later part of batches that were cut off or carried forward. The first change nothing. The second leave a hole
//! that a later frame must close: if none does, records are missing and the start is refused.

use bytes::Bytes;

use crate::batch::{crc_holds, header_alone, parse_header, HEAD_LEN};
use crate::log::format::frame::{identity_checksum, JournalRecord, OFFSET_MAX};
use crate::log::{Log, OffsetRange};

impl Log {
    /// A frame of this generation in block `seq`. Whether the log exists is not its own matter.
    ///
    /// # Errors
    /// If a batch is damaged, of another place, or overlaps the one before it.
    pub fn replay(&mut self, seq: u64, generation: u32, fact: JournalRecord) -> Result<(), String> {
        if generation < self.end_generation {
            return Ok(());
        }
        self.generation = self.generation.max(generation);
        match fact {
            JournalRecord::Create { .. } | JournalRecord::Drop(_) => return Ok(()),
            JournalRecord::Batch {
                after,
                committed,
                seal,
                batch,
            } => {
                self.advance_committed(committed);
                return self.replay_batch((seq, generation), after, seal, (&batch, true));
            }
            JournalRecord::Extent {
                after,
                committed,
                seal,
                head,
            } => {
                self.advance_committed(committed);
                return self.replay_batch((seq, generation), after, seal, (&head, false));
            }
            JournalRecord::LogStart(offset) => self.log_start = self.log_start.max(offset),
            JournalRecord::EpochStart(epoch, offset) => {
                if offset == self.log_end
                    && self.hole.is_none()
                    && !planted!(self, ReplaySkipsEpochStart)
                {
                    self.note_epoch(epoch, offset);
                }
            }
            JournalRecord::Truncate(_) if planted!(self, ReplaySkipsTruncation) => {}
            JournalRecord::Truncate(end) if end > self.log_end => {
                self.forget_marks_from(end);
                self.hole = Some(end);
            }
            JournalRecord::Carried(end) if end > self.log_end => self.hole = Some(end),
            JournalRecord::Truncate(end) => {
                self.cut_tail(end);
                self.forget_marks_from(self.log_end);
                self.epochs.retain(|(_, start)| *start < self.log_end);
                self.hole = None;
            }
            JournalRecord::Carried(base) => {
                self.cut_tail(base);
                self.hole = None;
            }
            JournalRecord::Roll(offset) => self.roll_at = offset,
            JournalRecord::Faulty(from, to) => {
                drop(self.mark_range(OffsetRange { from, to }, true))
            }
            JournalRecord::Readable(from, to) => {
                drop(self.mark_range(OffsetRange { from, to }, false))
            }
        }
        self.needs_block(seq);
        Ok(())
    }

    fn replay_batch(
        &mut self,
        (seq, generation): (u64, u32),
        after: i64,
        stored: u32,
        (batch, is_whole): (&[u8], bool),
    ) -> Result<(), String> {
        let parse = if is_whole { parse_header } else { header_alone };
        let head = parse(batch).map_err(|error| format!("a batch is bad: {error:?}"))?;
        if head.next_offset() > OFFSET_MAX || head.base_offset < after {
            return Err(format!("a batch stands at offset {}", head.base_offset));
        }
        if identity_checksum(self.cluster, self.id, generation, &head) != stored {
            return Err("a batch carries another place's seal".into());
        }
        if self.hole.is_some() || head.next_offset() <= self.tail_start() {
            return Ok(());
        }
        if after < self.log_end {
            return Err(format!("offset {after} follows {}", self.log_end));
        }
        if after > self.log_end || (head.base_offset > after && planted!(self, OffsetGapIsLoss)) {
            self.hole = Some(after);
            return Ok(());
        }
        if !is_whole {
            self.through.replayed(head.next_offset());
        } else if head.size != batch.len() || !crc_holds(batch, head.size) {
            return Err("a batch is bad: BadCrc".into());
        }
        // A slice would keep the frames of other partitions in memory.
        let mut batch = Bytes::copy_from_slice(batch);
        self.push_tail(
            &head,
            (generation, stored),
            [batch.split_to(HEAD_LEN), batch],
            seq,
        );
        Ok(())
    }

    /// All frames are replayed, and [`Log::find_inconsistency`] has found nothing.
    pub fn open(&mut self, now_ms: i64) {
        if !planted!(self, ReplaySkipsProducerTable) {
            self.fold_tail(now_ms);
        }
        if planted!(self, StartForgetsProducers) {
            self.producers = Default::default();
        }
        self.open_through();
        self.advance_committed(self.log_start.max(self.tail_start()));
        self.read_back();
        self.start_at(self.log_start);
        if planted!(self, NextOffsetFromSegments) && self.tail.is_empty() {
            self.log_end = self.segments.last().map_or(0, |segment| segment.end);
        }
    }
}
