//! Writing through: batches go to the end of the last segment before the journal has them, and the journal then takes only
//! their heads ([`JournalRecord::Extent`](crate::log::format::frame::Fact::Extent)). So their records are written once (design.md section 3).
//!
//! The journal is still the only authority. Bytes in a segment's files count once a durable frame or a manifest says so, and not
//! before. Four rules keep this path small:
//!
//! - Batches and rows are both synced before a frame tells of them. So all that can fail has happened by then. After a failure the
//!   journal takes the whole batches, and the segment is closed.
//! - Only a segment that a start would find is written to, and only write-behind begins one. So no file is ever unlisted.
//! - What is written through is a prefix of the tail: batches that the journal has whole go along. So an extent needs no position.
//! - Nothing is written over. A truncation closes the segment, and what it has cut off stays behind the listed end of the files,
//!   as does what a crash has interrupted.
//!
//! Such batches stay in the tail until they are committed and their memory or their blocks are wanted. Then the segment lists them,
//! which takes no disk operation. A start does not read them: they are read like any batch of a segment, when somebody asks.

use bytes::{Bytes, BytesMut};

use super::writer::Writing;
use crate::disk::DiskRequest;
use crate::log::format::batch_index::{BatchEntry, Owner, ENTRY_LEN};
use crate::log::format::checkpoint::CheckpointPosition;
use crate::log::{ColdRead, Log, SegmentName, TailBatch};

/// Batches that the journal has already go along only up to so many times the bytes of those that wait: one large batch among
/// small ones would wait for the whole tail.
const CATCH_UP_FACTOR: u64 = 8;

impl Log {
    /// The batches of the tail below this offset stand in the files of the last segment.
    pub fn through_end(&self) -> i64 {
        self.writer.through.end.max(self.tail_start())
    }

    /// How many they are.
    pub(in crate::log) fn through_count(&self) -> usize {
        self.tail.count_up_to(self.writer.through.end)
    }

    /// Their bytes.
    pub fn through_bytes(&self) -> u64 {
        let mut written = self.tail.range(..self.through_count()).map(|it| it.row);
        let from = written.clone().next().map_or(0, |it| it.position);
        written
            .next_back()
            .map_or(0, |it| it.position + u64::from(it.size) - from)
    }

    /// More is on its way there.
    pub fn is_writing_through(&self) -> bool {
        self.writer.through.writing.is_some()
    }

    /// The last segment's files hold more than it lists, and a start may need that: it is neither dropped nor replaced, and
    /// nothing is written behind. A start finds what was cut off until the truncation is durable.
    pub fn is_pinned(&self) -> bool {
        let may_come_back = self.persisted.is_truncating()
            && self.writer.through.end > 0
            && !self.segments.is_empty();
        self.writer.through.end > self.tail_start() || self.is_writing_through() || may_come_back
    }

    /// The segment in whose files the batch at this offset is durable.
    pub fn file_of(&self, offset: i64) -> Option<SegmentName> {
        let is_through = (self.tail_start()..self.writer.through.end).contains(&offset);
        let last = self.segments.last().filter(|_| is_through);
        Some(last.or_else(|| self.segment_at(offset))?.name())
    }

    /// The records of this batch of the tail are not in memory.
    pub fn is_cold(&self, batch: &TailBatch) -> bool {
        batch.row.next <= self.writer.through.cold_end
    }

    /// The read of such batches from the one that holds `offset` on, if that is one; `takes` says how far it goes.
    pub(in crate::log) fn cold_tail(
        &self,
        offset: i64,
        takes: impl FnMut(&BatchEntry) -> bool,
    ) -> Option<ColdRead> {
        if !(self.tail_start()..self.writer.through.cold_end).contains(&offset) {
            return None;
        }
        let from = self.tail.count_up_to(offset);
        let cold = self.tail.range(from..).take_while(|it| self.is_cold(it));
        Some(ColdRead::Data {
            file: self.segment_path(self.segments.last()?.name()),
            rows: cold.map(|it| it.row).take_while(takes).collect(),
        })
    }

    /// A write-behind has ended, and the manifest at this place of the checkpoint log will say so.
    pub(crate) fn listed_at(&mut self, position: CheckpointPosition) {
        let base = self.segments.last().map(|it| it.base);
        if base != self.writer.through.listed_at.map(|it| it.0) {
            self.writer.through.listed_at = base.map(|base| (base, position));
        }
    }

    /// So many bytes may be staged of it that are not written through.
    pub(crate) fn may_have_staged(&self, bytes: u64) -> bool {
        self.writer.through.fresh_bytes >= bytes
    }

    /// Its last segment can take more now. Compaction wants closed segments, and a topic that opts out of syncing no syncs.
    fn may_write_through(&self, is_proved: impl Fn(CheckpointPosition) -> bool) -> bool {
        let is_found = self
            .writer
            .through
            .listed_at
            .is_some_and(|(base, position)| {
                self.segments.last().is_some_and(|it| it.base == base)
                    && (is_proved(position) || planted!(self, WriteThroughToUnlistedSegment))
            });
        let is_plain = !self.config.compacts && !self.config.opts_out_of_syncing();
        is_found
            && is_plain
            && self.is_idle()
            && !self.is_writing_through()
            && self.batches_below_start() == 0
    }

    /// Begin to write the tail through, as far as the last segment takes it at this wall time, if `least` bytes of that are only
    /// staged. Returns the operations; [`Log::through_step`] follows each.
    pub(crate) fn begin_write_through(
        &mut self,
        least: u64,
        now_ms: i64,
        is_proved: impl Fn(CheckpointPosition) -> bool,
    ) -> Option<[DiskRequest; 2]> {
        if !self.may_write_through(is_proved) {
            return None;
        }
        let (first, ahead) = (self.through_count(), self.through_bytes());
        let size = |it: &TailBatch| u64::from(it.row.size);
        let staged = self.tail.range(first..).rev().take_while(|it| it.seq == 0);
        let staged: u64 = staged.map(size).sum();
        self.writer.through.fresh_bytes = if staged < least { staged } else { 0 };
        let journaled = self.tail.bytes() - ahead - staged;
        if staged < least || journaled > CATCH_UP_FACTOR * staged {
            return None;
        }
        let mut bytes = 0;
        let fitting = self.tail.range(first..).take_while(|it| {
            let fits = !self.must_roll(&it.row, now_ms, ahead + bytes);
            bytes += if fits { size(it) } else { 0 };
            fits
        });
        let count = fitting.count();
        (bytes > journaled).then(|| self.write_through(first..first + count, ahead))?
    }

    /// These batches of the tail go so many bytes behind what the last segment lists.
    fn write_through(
        &mut self,
        batches: std::ops::Range<usize>,
        ahead: u64,
    ) -> Option<[DiskRequest; 2]> {
        let segment = self.segments.last()?;
        let (name, offset) = (segment.name(), segment.size + ahead);
        let entry = segment.row_count + batches.start as u64;
        let (owner, mut position) = (Owner::of(self.cluster, self.id), offset);
        let (mut pieces, mut rows, mut end) = (Vec::new(), BytesMut::new(), None);
        for batch in self.tail.range_mut(batches) {
            batch.row.position = position;
            batch.row.encode(owner, &mut rows);
            pieces.extend(batch.pieces.iter().cloned());
            position += u64::from(batch.row.size);
            end = Some(batch.row.next);
        }
        self.writer.through.writing = Some(Writing { end, pending: 2 });
        Some([
            DiskRequest::Write {
                file: self.segment_path(name),
                offset,
                pieces,
                sync: !planted!(self, WriteThroughNotSynced),
            },
            DiskRequest::Write {
                file: self.index_path(name),
                offset: entry * ENTRY_LEN as u64,
                pieces: vec![rows.freeze()],
                sync: !planted!(self, WriteThroughIndexNotSynced),
            },
        ])
    }

    /// One of those operations has ended. True if it was the last.
    pub(crate) fn through_step(&mut self, has_failed: bool) -> bool {
        let Some(writing) = &mut self.writer.through.writing else {
            return false;
        };
        writing.pending -= 1;
        writing
            .end
            .take_if(|_| has_failed && !planted!(self.knobs, IgnoreWriteThroughError));
        match self.writer.through.writing.take_if(|it| it.pending == 0) {
            None => return false,
            Some(Writing { end: Some(end), .. }) => self.writer.through.end = end,
            Some(_) => self.writer.roll_next = true,
        }
        self.drop_segments_below_start();
        true
    }

    /// The tail has been cut at its end.
    pub(in crate::log) fn cut_through(&mut self) {
        let (through, end) = (&mut self.writer.through, self.log_end);
        if let Some(writing) = through
            .writing
            .as_mut()
            .filter(|_| !planted!(self.knobs, TruncatedDuringWriteThrough))
        {
            writing.end.take_if(|it| *it > end);
        }
        if through.end > end && !planted!(self.knobs, TruncatedAfterWriteThrough) {
            (through.end, self.writer.roll_next) = (end, true);
        }
        through.cold_end = through.cold_end.min(end);
    }

    /// All frames are replayed. What the journal has whole of the batches that were written through is not kept either: so
    /// those without records are the first of the tail.
    pub(in crate::log) fn open_through(&mut self) {
        let mut position = self.segments.last().map_or(0, |it| it.size);
        let count = self.through_count();
        for batch in self.tail.range_mut(..count) {
            batch.pieces = [Bytes::copy_from_slice(&batch.pieces[0]), Bytes::new()];
            batch.row.position = position;
            position += u64::from(batch.row.size);
        }
        self.writer.through.cold_end = self.writer.through.end;
        if planted!(self, ExtentHeaderTakenForBatch) {
            self.writer.through.cold_end = 0;
        }
    }

    /// The first batch of the tail is written through, and stands below this offset.
    fn has_extent_below(&self, end: i64) -> bool {
        let end = end.min(self.writer.through.end);
        self.tail.front().is_some_and(|it| it.row.next <= end)
    }

    /// The last segment may list that batch.
    pub(crate) fn can_list_extents(&self) -> bool {
        self.has_extent_below(self.stable_end())
    }

    /// The log start has passed that batch.
    pub(crate) fn starts_in_extents(&self) -> bool {
        self.has_extent_below(self.log_start)
    }

    /// The last segment lists the batches below `end` that are written through, durable and committed; they leave the tail. `written`
    /// says when a block was. True if there were any: a manifest is to follow.
    pub(crate) fn list_extents(
        &mut self,
        end: i64,
        written: &dyn Fn(u64) -> i64,
        rows_per_page: u64,
    ) -> bool {
        let end = end.min(self.writer.through.end).min(self.stable_end());
        let count = self.tail.count_up_to(end);
        let may_list = count > 0 && self.is_idle();
        let Some(mut segment) = self.segments.pop_if(|_| may_list) else {
            return false;
        };
        for batch in self.tail.range(..count) {
            let at_ms = self.tail.appended_ms(batch, written(batch.seq));
            segment.add(&batch.row, at_ms, rows_per_page);
        }
        let end = segment.end;
        self.segments.push(segment);
        self.job_done(end);
        true
    }

    /// The offset that half of the tail's batches stand before.
    pub(crate) fn tail_middle(&self) -> i64 {
        let middle = self.tail.get(self.tail.len().div_ceil(2));
        middle.map_or(self.log_end, |it| it.row.base)
    }

    /// The segment that holds this offset is to be written anew, and nothing more is written through to it. True if it can be now.
    pub(crate) fn unpin(&mut self, offset: i64) -> bool {
        let is_last = self.segments.last().is_some_and(|it| it.base <= offset);
        let waits = is_last && self.is_pinned() && !planted!(self, RepairPinnedSegment);
        self.writer.roll_next |= waits;
        !waits
    }
}
