//! Replays a log's journal frames on top of its last manifest.
//!
//! The journal begins at the oldest block that any log needs. A log therefore also finds frames that its manifest
//! already covers, which change nothing. It may also find only the later ones of batches that were truncated or carried
//! forward. These leave a hole that a later frame must close. If none does, records are missing and the start is
//! refused.

use bytes::Bytes;

use crate::batch::{HEADER_LEN, crc_holds, parse_bare_header, parse_header};
use crate::format::frame::{JournalRecord, OFFSET_MAX, identity_checksum};
use crate::log::{Log, OffsetRange};

impl Log {
    /// Applies a record from block `seq`. The caller handles `Create` and `Drop`.
    ///
    /// # Errors
    /// If a batch is damaged, fails its identity checksum, or overlaps the one before it.
    pub fn replay(
        &mut self,
        seq: u64,
        generation: u32,
        record: JournalRecord,
    ) -> Result<(), String> {
        if generation < self.end_generation {
            return Ok(());
        }
        self.generation = self.generation.max(generation);
        match record {
            JournalRecord::Create { .. } | JournalRecord::Drop(_) => return Ok(()),
            JournalRecord::Batch {
                after,
                committed,
                seal,
                batch,
            } => {
                self.advance_committed(committed);
                return self.replay_batch(seq, generation, after, seal, &batch, true);
            }
            JournalRecord::Extent {
                after,
                committed,
                seal,
                head: header,
            } => {
                self.advance_committed(committed);
                return self.replay_batch(seq, generation, after, seal, &header, false);
            }
            JournalRecord::LogStart(offset) => self.log_start = self.log_start.max(offset),
            JournalRecord::EpochStart(epoch, offset) => {
                if offset == self.log_end
                    && self.persisted.hole.is_none()
                    && !planted!(self, ReplaySkipsEpochStart)
                {
                    self.assign_epoch(epoch, offset);
                }
            }
            JournalRecord::Truncate(_) if planted!(self, ReplaySkipsTruncation) => {}
            JournalRecord::Truncate(end) if end > self.log_end => {
                self.clear_marks_from(end);
                self.persisted.hole = Some(end);
            }
            JournalRecord::Carried(end) if end > self.log_end => self.persisted.hole = Some(end),
            JournalRecord::Truncate(end) => {
                self.cut_tail(end);
                self.clear_marks_from(self.log_end);
                self.epochs.retain(|(_, start)| *start < self.log_end);
                self.persisted.hole = None;
            }
            JournalRecord::Carried(base) => {
                self.cut_tail(base);
                self.persisted.hole = None;
            }
            JournalRecord::Roll(offset) => self.writer.set_roll_at(offset),
            JournalRecord::Faulty(from, to) => {
                self.mark_range(OffsetRange { from, to }, true);
            }
            JournalRecord::Readable(from, to) => {
                self.mark_range(OffsetRange { from, to }, false);
            }
        }
        self.needs_block(seq);
        Ok(())
    }

    fn replay_batch(
        &mut self,
        seq: u64,
        generation: u32,
        after: i64,
        identity: u32,
        batch: &[u8],
        is_whole: bool,
    ) -> Result<(), String> {
        let parse = if is_whole {
            parse_header
        } else {
            parse_bare_header
        };
        let header = parse(batch).map_err(|error| format!("a batch is bad: {error:?}"))?;
        if header.next_offset() > OFFSET_MAX || header.base_offset < after {
            return Err(format!("a batch stands at offset {}", header.base_offset));
        }
        if identity_checksum(self.cluster, self.id, generation, &header) != identity {
            return Err("a batch has the wrong identity checksum".into());
        }
        if self.persisted.hole.is_some() || header.next_offset() <= self.tail_start() {
            return Ok(());
        }
        if after < self.log_end {
            return Err(format!("offset {after} follows {}", self.log_end));
        }
        if after > self.log_end || (header.base_offset > after && planted!(self, OffsetGapIsLoss)) {
            self.persisted.hole = Some(after);
            return Ok(());
        }
        if !is_whole {
            self.writer.extent_replayed(header.next_offset());
        } else if header.size != batch.len() || !crc_holds(batch, header.size) {
            return Err("a batch is bad: BadCrc".into());
        }
        // A slice would keep the frames of other partitions in memory.
        let mut batch = Bytes::copy_from_slice(batch);
        self.push_tail(
            &header,
            generation,
            identity,
            [batch.split_to(HEADER_LEN), batch],
            seq,
        );
        Ok(())
    }

    /// Completes recovery, after all frames are replayed and [`Log::find_inconsistency`] has found nothing.
    pub fn open(&mut self, now_ms: i64) {
        if !planted!(self, ReplaySkipsProducerTable) {
            self.rebuild_producers(now_ms);
        }
        planted!(self, StartForgetsProducers => *self.producers.table_mut() = Default::default());
        // No file says whether this replica or its leader has compacted a batch away.
        self.producers.skipped_to(self.cleaned_to());
        self.open_through();
        self.advance_committed(self.log_start.max(self.tail_start()));
        self.forget_reusable_names();
        self.start_at(self.log_start);
        if planted!(self, NextOffsetFromSegments) && self.tail.is_empty() {
            self.log_end = self.segments.last().map_or(0, |segment| segment.end);
        }
    }
}
