//! Builds the journal frames for a log's changes, and tracks which journal blocks the log needs.

use bytes::Bytes;

use super::Position;
use crate::format::frame::{Frame, JournalRecord, batch_pieces};
use crate::image::TopicConfig;
use crate::log::{Log, OffsetRange, TailBatch};
use crate::planted::Knobs;
use crate::time::earliest;

impl Log {
    /// The current generation and end.
    pub fn position(&self) -> Position {
        Position {
            generation: self.generation,
            end: self.log_end,
        }
    }

    /// The end of what remains of the log as it was at `then`.
    fn end_of(&self, then: Position) -> i64 {
        if then.generation == self.generation || planted!(self, StaleBlockCoversNewBatches) {
            return then.end.min(self.log_end);
        }
        let later = self
            .tail
            .partition_point(|it| it.row.generation <= then.generation);
        then.end
            .min(self.tail.get(later).map_or(self.log_end, |it| it.row.base))
    }

    /// Encodes a record of this log as a frame.
    pub fn frame(&self, record: JournalRecord) -> Bytes {
        let partition = self.id;
        let generation = self.generation;
        Frame {
            partition,
            generation,
            fact: record,
        }
        .encode()
    }

    /// The frame of a tail batch: an extent if it was written through, and otherwise the whole batch. A marker is
    /// always whole, because recovery reads no segment and its header does not tell the outcome.
    pub(in crate::log) fn frame_of(&self, batch: &TailBatch) -> [Bytes; 2] {
        let committed = self.committed.min(batch.row.next);
        let committed = planted!(self, RecoveredTailIsCommitted => batch.row.next, else committed);
        if batch.row.next > self.through_end() || batch.is_marker() {
            return batch_pieces(self.id, &batch.row, committed, &batch.pieces);
        }
        let extent = Frame {
            partition: self.id,
            generation: batch.row.generation,
            fact: JournalRecord::Extent {
                after: batch.row.base,
                committed,
                seal: batch.row.seal,
                head: batch.pieces[0].clone(),
            },
        };
        [extent.encode(), Bytes::new()]
    }

    /// The extent of the batch that ended the log at `then`, if that batch is still there and was written through.
    pub(crate) fn extent_of(&self, then: Position) -> Option<[Bytes; 2]> {
        let at = self.tail.binary_search_by_key(&then.end, |it| it.row.next);
        let batch = &self.tail[at.ok()?];
        (batch.row.generation == then.generation
            && then.end <= self.through_end()
            && !batch.is_marker())
        .then(|| self.frame_of(batch))
    }

    /// The frames that copy the tail to the journal's head.
    pub(crate) fn carried_frames(&self) -> Vec<Bytes> {
        let mut frames = vec![self.frame(JournalRecord::Carried(self.tail_start()))];
        frames.extend(self.tail.iter().flat_map(|it| self.frame_of(it)));
        let empty = self
            .epochs
            .last()
            .filter(|(_, start)| *start == self.log_end);
        frames.extend(
            empty.map(|(epoch, start)| self.frame(JournalRecord::EpochStart(*epoch, *start))),
        );
        frames
    }

    /// Whether those frames are staged.
    pub(crate) fn is_carrying(&self) -> bool {
        self.persisted.is_carrying
    }

    pub(crate) fn set_carrying(&mut self, carrying: bool) {
        self.persisted.is_carrying = carrying;
    }

    /// Records that the log's first frame in this journal is in block `seq`.
    pub fn begins_in(&mut self, seq: u64) {
        self.persisted.first_seq = seq;
        self.needs_block(seq);
    }

    /// Records that block `seq` holds a change that no manifest has yet.
    pub(crate) fn needs_block(&mut self, seq: u64) {
        self.persisted.uncheckpointed_seq = Some(
            self.persisted
                .uncheckpointed_seq
                .map_or(seq, |older| older.min(seq)),
        );
    }

    /// Records that the staged batches up to `to` are in block `seq`.
    pub(crate) fn place_batches(&mut self, seq: u64, to: Position) {
        let end = self.end_of(to);
        // A block may hold tens of thousands of batches of one partition, so the tail is not walked for each.
        let staged = self.tail.count_up_to(end);
        let staged = self.tail.range_mut(..staged).rev();
        let fresh = staged.take_while(|batch| batch.seq == 0);
        fresh.for_each(|batch| batch.seq = seq);
    }

    /// Records that the tail up to `to` was carried into block `seq`.
    pub(crate) fn place_carried(&mut self, seq: u64, to: Position) {
        let carried = 0..self.tail.count_up_to(self.end_of(to));
        let carried =
            planted!(self, CarriedBatchInOldBlock => carried.end.min(1)..carried.end, else carried);
        self.tail
            .range_mut(carried)
            .for_each(|batch| batch.seq = seq);
        self.persisted.is_carrying = false;
    }

    /// Advances the durable end.
    pub fn made_durable(&mut self, to: Position) {
        self.durable_end = self.durable_end.max(self.end_of(to));
        planted!(self, DurableEndGoesBack => self.durable_end = to.end);
    }

    /// Advances [`Log::committed`]. No truncation goes below it.
    pub fn advance_committed(&mut self, end: i64) {
        self.committed = self.committed.max(end);
    }

    /// Records that a frame with this log start is staged.
    pub(crate) fn start_staged(&mut self, offset: i64) {
        self.pending_start = self.pending_start.max(offset);
    }

    /// Begins a leader epoch at the log end. Returns the record for the journal.
    pub(crate) fn begin_epoch(&mut self, epoch: i32) -> JournalRecord {
        self.assign_epoch(epoch, self.log_end);
        JournalRecord::EpochStart(epoch, self.log_end)
    }

    /// Makes the next batch begin a segment. Returns the record for the journal.
    pub(crate) fn roll(&mut self) -> JournalRecord {
        self.writer.set_roll_at(self.log_end);
        JournalRecord::Roll(self.log_end)
    }

    /// Marks a range as faulty or as readable. Returns the record for the journal if that has changed anything.
    pub(crate) fn mark_range(&mut self, range: OffsetRange, faulty: bool) -> Option<JournalRecord> {
        let record = if faulty {
            JournalRecord::Faulty
        } else {
            JournalRecord::Readable
        };
        self.damage
            .mark(range, faulty)
            .then(|| record(range.from, range.to))
    }

    /// Applies the topic's config.
    pub(crate) fn configure(&mut self, config: TopicConfig, knobs: Knobs) {
        (self.config, self.knobs) = (config, knobs);
    }

    /// Sets [`Log::topic_seen_at`], where `None` means that the metadata was rolled back. Returns true if the log
    /// enters or leaves that state. It then needs a manifest, because the next start must know whether an image can
    /// prove its deletion.
    pub(crate) fn set_topic_seen_at(&mut self, offset: Option<i64>) -> bool {
        let changes = (self.topic_seen_at == i64::MAX) != offset.is_none();
        self.topic_seen_at = offset.unwrap_or(i64::MAX);
        changes
    }

    /// The block with the first batch of the tail, unless that batch is only staged.
    pub fn tail_seq(&self) -> Option<u64> {
        self.tail
            .front()
            .map(|batch| batch.seq)
            .filter(|seq| *seq > 0)
    }

    /// The oldest journal block that this log needs.
    pub fn oldest_seq(&self) -> Option<u64> {
        let unlisted = self
            .persisted
            .uncheckpointed_seq
            .filter(|_| !planted!(self, JournalFreesUncheckpointedFrames));
        earliest([self.tail_seq(), unlisted, self.persisted.cut_seq])
    }

    /// The log's first block in this journal, or 0 until that block is durable.
    pub fn first_seq(&self) -> u64 {
        self.persisted.first_seq
    }

    /// The oldest block that the log's next manifest would free.
    pub fn uncheckpointed_seq(&self) -> Option<u64> {
        self.persisted.uncheckpointed_seq
    }

    /// The number of the checkpoint file with the log's last manifest, or 0.
    pub fn checkpoint_file(&self) -> u32 {
        self.persisted.checkpoint_file
    }
}
