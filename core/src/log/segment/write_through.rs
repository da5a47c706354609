//! A log's side of write-through: large batches go to the end of the last segment first, and the journal then takes
//! only their headers, as extents. Their records are therefore written once.
//!
//! The journal stays the only authority: bytes in a segment's files count only once a durable frame or a manifest says
//! so. Four rules keep this path small:
//!
//! - Batches and index entries are synced before a frame refers to them, so every failure comes before the frame. After
//!   a failure the journal takes the whole batches, and the segment is closed.
//! - Only a segment that recovery would find is written to, and only write-behind begins one, so no file is unlisted.
//! - The written-through batches are a prefix of the tail, so an extent needs no position. Batches that the journal
//!   already holds whole are written along.
//! - Nothing is overwritten. A truncation closes the segment. The truncated bytes, and those of a write that a crash
//!   interrupted, stay after the listed end of the files.
//!
//! Such batches stay in the tail until they are committed and their memory or their blocks are needed. The segment then
//! lists them, which takes no disk operation. Recovery does not read them.

use bytes::{Bytes, BytesMut};

use super::writer::Writing;
use crate::disk::DiskRequest;
use crate::format::batch_index::{BatchEntry, ENTRY_LEN, Owner};
use crate::format::checkpoint::CheckpointPosition;
use crate::log::{ColdRead, Log, SegmentName, TailBatch};

/// Batches that the journal already holds are written along only up to this multiple of the staged bytes. Otherwise one
/// large batch among small ones would wait for the whole tail.
const CATCH_UP_FACTOR: u64 = 8;

impl Log {
    /// The tail's batches below this offset are in the files of the last segment.
    pub fn through_end(&self) -> i64 {
        self.writer.through.end.max(self.tail_start())
    }

    /// The number of those batches.
    pub(in crate::log) fn through_count(&self) -> usize {
        self.tail.count_up_to(self.writer.through.end)
    }

    /// The bytes of those batches.
    pub fn through_bytes(&self) -> u64 {
        let mut written = self.tail.range(..self.through_count()).map(|it| it.row);
        let from = written.clone().next().map_or(0, |it| it.position);
        written
            .next_back()
            .map_or(0, |it| it.position + u64::from(it.size) - from)
    }

    /// Whether a write-through is in flight.
    pub fn is_writing_through(&self) -> bool {
        self.writer.through.writing.is_some()
    }

    /// Whether the last segment's files hold more than it lists, and recovery may need that. A pinned segment is
    /// neither dropped nor replaced, and nothing is written behind. Recovery finds truncated batches until the
    /// truncation is durable.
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

    /// Whether the records of this tail batch are only on the disk.
    pub fn is_cold(&self, batch: &TailBatch) -> bool {
        batch.row.next <= self.writer.through.cold_end
    }

    /// The read of the cold tail batches from `offset` on, if the batch there is cold. `takes` says how far it goes.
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

    /// Records that a write-behind has ended, and the position of the manifest that will list it.
    pub(crate) fn listed_at(&mut self, position: CheckpointPosition) {
        let base = self.segments.last().map(|it| it.base);
        if base != self.writer.through.listed_at.map(|(listed, _)| listed) {
            self.writer.through.listed_at = base.map(|base| (base, position));
        }
    }

    /// Whether at least `bytes` may be staged that are not written through.
    pub(crate) fn may_have_staged(&self, bytes: u64) -> bool {
        self.writer.through.fresh_bytes >= bytes
    }

    /// Whether the last segment can take more now. Compaction needs closed segments.
    fn may_write_through(&self, is_proved: impl Fn(CheckpointPosition) -> bool) -> bool {
        let is_found = self
            .writer
            .through
            .listed_at
            .is_some_and(|(base, position)| {
                self.segments.last().is_some_and(|it| it.base == base)
                    && (is_proved(position) || planted!(self, WriteThroughToUnlistedSegment))
            });
        is_found
            && !self.config.compacts
            && self.is_idle()
            && !self.is_writing_through()
            && self.batches_below_start() == 0
    }

    /// Begins to write the tail through, as far as the last segment takes it, if at least `least` bytes are only
    /// staged. Returns the operations, and [`Log::through_step`] follows each.
    pub(crate) fn begin_write_through(
        &mut self,
        least: u64,
        now_ms: i64,
        is_proved: impl Fn(CheckpointPosition) -> bool,
    ) -> Option<[DiskRequest; 2]> {
        if !self.may_write_through(is_proved) {
            return None;
        }
        let first = self.through_count();
        let ahead = self.through_bytes();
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

    /// Writes these tail batches `ahead` bytes after the listed end of the last segment.
    fn write_through(
        &mut self,
        batches: std::ops::Range<usize>,
        ahead: u64,
    ) -> Option<[DiskRequest; 2]> {
        let segment = self.segments.last()?;
        let name = segment.name();
        let offset = segment.size + ahead;
        let first_entry = segment.row_count + batches.start as u64;
        let owner = Owner::of(self.cluster, self.id);
        let mut position = offset;
        let mut pieces = Vec::new();
        let mut index = BytesMut::new();
        let mut end = None;
        for batch in self.tail.range_mut(batches) {
            batch.row.position = position;
            batch.row.encode_with(batch.aborted(), owner, &mut index);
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
                offset: first_entry * ENTRY_LEN as u64,
                pieces: vec![index.freeze()],
                sync: !planted!(self, WriteThroughIndexNotSynced),
            },
        ])
    }

    /// One of those operations has completed. Returns true for the last.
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

    /// Adjusts the write-through state after a truncation.
    pub(in crate::log) fn cut_through(&mut self) {
        let through = &mut self.writer.through;
        let end = self.log_end;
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

    /// Completes recovery. All written-through batches become cold, even those that the journal holds whole, so that
    /// the cold batches are a prefix of the tail.
    pub(in crate::log) fn open_through(&mut self) {
        let mut position = self.segments.last().map_or(0, |it| it.size);
        let count = self.through_count();
        for batch in self.tail.range_mut(..count) {
            if !batch.is_marker() {
                batch.pieces = [Bytes::copy_from_slice(&batch.pieces[0]), Bytes::new()];
            }
            batch.row.position = position;
            position += u64::from(batch.row.size);
        }
        self.writer.through.cold_end = self.writer.through.end;
        planted!(self, ExtentHeaderTakenForBatch => self.writer.through.cold_end = 0);
    }

    /// Whether the first tail batch is written through and ends at or before `end`.
    fn has_extent_below(&self, end: i64) -> bool {
        let end = end.min(self.writer.through.end);
        self.tail.front().is_some_and(|it| it.row.next <= end)
    }

    /// Whether [`Log::list_extents`] has a batch to list.
    pub(crate) fn can_list_extents(&self) -> bool {
        self.has_extent_below(self.stable_end())
    }

    /// Whether the log start has passed a written-through batch of the tail.
    pub(crate) fn starts_in_extents(&self) -> bool {
        self.has_extent_below(self.log_start)
    }

    /// Lets the last segment list the written-through, durable and committed batches below `end`, which leave the tail.
    /// `written` gives the time of a journal block. Returns true if there were any, and a manifest must then follow.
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
            segment.add_aborted(batch.aborted());
        }
        let end = segment.end;
        self.segments.push(segment);
        self.job_done(end);
        true
    }

    /// The offset that splits the tail's batches in half.
    pub(crate) fn tail_middle(&self) -> i64 {
        let middle = self.tail.get(self.tail.len().div_ceil(2));
        middle.map_or(self.log_end, |it| it.row.base)
    }

    /// Prepares to rewrite the segment that holds this offset. Returns true if that can begin now. A pinned segment is
    /// closed instead, so that it becomes unpinned.
    pub(crate) fn unpin(&mut self, offset: i64) -> bool {
        let is_last = self.segments.last().is_some_and(|it| it.base <= offset);
        let waits = is_last && self.is_pinned() && !planted!(self, RepairPinnedSegment);
        self.writer.roll_next |= waits;
        !waits
    }
}
