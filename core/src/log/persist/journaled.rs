//! A log and the journal: the frames of its changes, and which blocks it needs.
//!
//! It needs the blocks of its tail, and those of all other frames until a manifest says the same.

use bytes::Bytes;

use super::Position;
use crate::log::format::frame::{batch_pieces, Frame, JournalRecord};
use crate::log::{Log, OffsetRange, TailBatch};
use crate::metadata::TopicConfig;
use crate::planted::Knobs;

impl Log {
    /// Where it ends now.
    pub fn position(&self) -> Position {
        Position {
            generation: self.generation,
            end: self.log_end,
        }
    }

    /// The end of what is left of the log as it was then.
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

    /// The frame that says this of it.
    pub fn frame(&self, fact: JournalRecord) -> Bytes {
        let (partition, generation) = (self.id, self.generation);
        Frame {
            partition,
            generation,
            fact,
        }
        .encode()
    }

    /// The frame of a batch that is in the tail.
    pub(in crate::log) fn frame_of(&self, batch: &TailBatch) -> [Bytes; 2] {
        let committed = self.committed.min(batch.row.next);
        let committed = if planted!(self, RecoveredTailIsCommitted) {
            batch.row.next
        } else {
            committed
        };
        if batch.row.next > self.through_end() {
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

    /// The frame of the batch that it ended with then, if that is still there and is written through.
    pub(crate) fn extent_of(&self, then: Position) -> Option<[Bytes; 2]> {
        let at = self.tail.binary_search_by_key(&then.end, |it| it.row.next);
        let batch = &self.tail[at.ok()?];
        (batch.row.generation == then.generation && then.end <= self.through_end())
            .then(|| self.frame_of(batch))
    }

    /// The frames that repeat its tail.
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

    /// Those frames are staged.
    pub(crate) fn is_carrying(&self) -> bool {
        self.persisted.is_carrying
    }

    /// Those frames are staged, or are not any more.
    pub(crate) fn set_carrying(&mut self, carrying: bool) {
        self.persisted.is_carrying = carrying;
    }

    /// This journal has it from block `seq` on.
    pub fn begins_in(&mut self, seq: u64) {
        self.persisted.first_seq = seq;
        self.needs_block(seq);
    }

    /// Block `seq` says something of it that no manifest does.
    pub(crate) fn needs_block(&mut self, seq: u64) {
        self.persisted.uncheckpointed_seq = Some(
            self.persisted
                .uncheckpointed_seq
                .map_or(seq, |older| older.min(seq)),
        );
    }

    /// The batches that were staged up to there are in block `seq`.
    pub(crate) fn place_batches(&mut self, seq: u64, to: Position) {
        let end = self.end_of(to);
        // A block may have 25,000 batches of one partition: the tail is not walked for each.
        let staged = self.tail.count_up_to(end);
        let staged = self.tail.range_mut(..staged).rev();
        let fresh = staged.take_while(|batch| batch.seq == 0);
        fresh.for_each(|batch| batch.seq = seq);
    }

    /// The tail up to there is in block `seq`, whatever of it was in others.
    pub(crate) fn place_carried(&mut self, seq: u64, to: Position) {
        let carried = 0..self.tail.count_up_to(self.end_of(to));
        let carried = if planted!(self, CarriedBatchInOldBlock) {
            carried.end.min(1)..carried.end
        } else {
            carried
        };
        self.tail
            .range_mut(carried)
            .for_each(|batch| batch.seq = seq);
        self.persisted.is_carrying = false;
    }

    /// Everything up to there is durable.
    pub fn made_durable(&mut self, to: Position) {
        self.durable_end = self.durable_end.max(self.end_of(to));
        if planted!(self, DurableEndGoesBack) {
            self.durable_end = to.end;
        }
    }

    /// Everything up to there is written, and counts without a sync.
    pub(crate) fn made_written(&mut self, to: Position) {
        self.written_end = self.written_end.max(self.end_of(to));
    }

    /// What it holds below `end` is committed once it counts as held, and is never cut off.
    pub fn advance_committed(&mut self, end: i64) {
        self.committed = self.committed.max(end);
    }

    /// A frame is staged that has the log start at `offset`.
    pub(crate) fn start_staged(&mut self, offset: i64) {
        self.pending_start = self.pending_start.max(offset);
    }

    /// A leader epoch begins at its end. Returns what the journal is to say.
    pub(crate) fn begin_epoch(&mut self, epoch: i32) -> JournalRecord {
        self.assign_epoch(epoch, self.log_end);
        JournalRecord::EpochStart(epoch, self.log_end)
    }

    /// The next batch begins a segment. Returns what the journal is to say.
    pub(crate) fn roll(&mut self) -> JournalRecord {
        self.writer.set_roll_at(self.log_end);
        JournalRecord::Roll(self.log_end)
    }

    /// These offsets are `faulty`, or could be read. Returns what the journal is to say, if that is news.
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

    /// Its topic has these configs.
    pub(crate) fn configure(&mut self, config: TopicConfig, knobs: Knobs) {
        if self.config.opts_out_of_syncing() && config != self.config {
            self.opted_out_below = self.log_end;
        }
        (self.config, self.knobs) = (config, knobs);
    }

    /// The metadata at this offset has its topic; `None` if metadata has gone back to before it, which will be further
    /// one day and say no more about it then. True if that makes it owe a manifest: a start must know whether
    /// metadata can tell of its deletion.
    pub(crate) fn set_topic_seen_at(&mut self, offset: Option<i64>) -> bool {
        let changes = (self.topic_seen_at == i64::MAX) != offset.is_none();
        self.topic_seen_at = offset.unwrap_or(i64::MAX);
        changes
    }

    /// The block with the first batch of its tail, unless that is only staged.
    pub fn tail_seq(&self) -> Option<u64> {
        self.tail
            .front()
            .map(|batch| batch.seq)
            .filter(|seq| *seq > 0)
    }

    /// Oldest journal block this log still needs.
    pub fn oldest_seq(&self) -> Option<u64> {
        let unlisted = self
            .persisted
            .uncheckpointed_seq
            .filter(|_| !planted!(self, JournalFreesUncheckpointedFrames));
        [self.tail_seq(), unlisted, self.persisted.cut_seq]
            .into_iter()
            .flatten()
            .min()
    }

    /// Its first block in this journal; 0 until that is durable.
    pub fn first_seq(&self) -> u64 {
        self.persisted.first_seq
    }

    /// The oldest block that a manifest would free it of.
    pub fn uncheckpointed_seq(&self) -> Option<u64> {
        self.persisted.uncheckpointed_seq
    }

    /// Number of the checkpoint file with its last manifest; 0 if there is none.
    pub fn checkpoint_file(&self) -> u32 {
        self.persisted.checkpoint_file
    }
}
