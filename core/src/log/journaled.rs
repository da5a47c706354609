//! A log and the journal: which block holds what of it, which manifest it owes, and how it is rebuilt from frames.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::frame::{seal, OFFSET_MAX};
use super::Log;
use crate::batch::{verify, HEAD_LEN};
use crate::config::Knobs;
use crate::metadata::TopicConfig;

/// Frames on their way into the journal.
impl Log {
    /// The first frame that this journal has of it is in block `seq`.
    pub(crate) fn begins_in(&mut self, seq: u64) {
        self.manifest_seq = seq;
    }

    /// The staged batches below `end` are in block `seq`.
    pub(crate) fn batches_in(&mut self, seq: u64, end: i64) {
        // A block may have 25,000 batches of one partition: the tail is not walked for each.
        let staged = self.tail.partition_point(|batch| batch.row.next <= end);
        let staged = self.tail.range_mut(..staged).rev();
        let fresh = staged.take_while(|batch| batch.seq == 0);
        fresh.for_each(|batch| batch.seq = seq);
    }

    /// The tail below `end` is in block `seq`, whatever of it was in others: what was only staged was staged before.
    pub(crate) fn carried_in(&mut self, seq: u64, end: i64) {
        let skipped = usize::from(self.knobs.has(108));
        let carried = self.tail.iter_mut();
        let carried = carried.take_while(|batch| batch.row.next <= end);
        carried.skip(skipped).for_each(|batch| batch.seq = seq);
    }

    /// Everything below `end` is durable.
    pub fn made_durable(&mut self, end: i64) {
        self.durable_end = match self.knobs.durable_mark_goes_back {
            true => end,
            false => self.durable_end.max(end),
        };
    }

    /// Everything below `end` is written, and counts without a sync.
    pub(crate) fn made_written(&mut self, end: i64) {
        self.written_end = self.written_end.max(end);
    }

    /// A frame is staged that has the log start at `offset`.
    pub(crate) fn start_staged(&mut self, offset: i64) {
        self.pending_start = self.pending_start.max(offset);
    }

    /// Its manifest is staged. Returns the segments that this one drops, for [`Log::manifest_durable`].
    pub(crate) fn manifest_staged(&mut self) -> BTreeSet<i64> {
        (self.manifest_owed, self.manifest_pending) = (false, true);
        self.to_drop.clone()
    }

    /// The staged manifest does not go out. It may have been for segments that are to go, so it is owed.
    pub(crate) fn manifest_taken_back(&mut self) {
        (self.manifest_owed, self.manifest_pending) = (true, false);
    }

    /// The manifest with which it came from another shard is durable here.
    pub(crate) fn arrived(&mut self) {
        self.manifest_pending = false;
    }

    /// The files of these dropped segments are durably gone: no manifest names them any more.
    pub(crate) fn unlinked(&mut self, bases: &[i64]) {
        for base in bases {
            self.gone.remove(base);
        }
    }

    /// Keep its manifests small: whether segments may still roll, and how many producers are remembered.
    pub(crate) fn bound_manifest(&mut self, rolls: bool, producers: usize) {
        self.rolls = rolls;
        self.producers.keep(producers);
    }
}

/// What the metadata says of it.
impl Log {
    /// Its topic has these configs.
    pub(crate) fn configure(&mut self, config: TopicConfig, knobs: Knobs) {
        (self.config, self.knobs) = (config, knobs);
    }

    /// The metadata at this offset has its topic; `None` if metadata that has gone back lacks it, which will be further
    /// one day and say no more about it then. True if that makes it owe a manifest: the journal must know whether
    /// metadata can tell of its deletion.
    pub(crate) fn seen_at(&mut self, offset: Option<i64>) -> bool {
        let changes = (self.seen == i64::MAX) != offset.is_none();
        self.seen = offset.unwrap_or(i64::MAX);
        self.manifest_owed |= changes;
        changes
    }
}

/// Frames that a start reads back.
impl Log {
    /// As its Create frame in block `seq` leaves it.
    pub(crate) fn created(self, seq: u64, seen: i64) -> Log {
        Log {
            manifest_seq: seq,
            seen,
            ..self
        }
    }

    /// The journal goes on at `base`: everything before it must be in segments, as a later manifest
    /// will say.
    pub(crate) fn skip_to(&mut self, base: i64) {
        self.tail.clear();
        self.tail_bytes = 0;
        self.log_end = base;
        self.awaits_manifest = Some(base);
    }

    /// A batch and its seal in block `seq`. What lies between it and the log so far must be in a later manifest: its
    /// own block was freed because that manifest was durable.
    ///
    /// # Errors
    /// If it is damaged, of another place, or before the log's end.
    pub(crate) fn replay_batch(
        &mut self,
        seq: u64,
        (batch, stored): (&[u8], u32),
        now_ms: i64,
        knobs: &Knobs,
    ) -> Result<(), String> {
        let head = verify(batch).map_err(|error| format!("a batch is bad: {error:?}"))?;
        let (base, epoch) = (head.base_offset, head.leader_epoch);
        if head.next_offset() > OFFSET_MAX {
            return Err(format!("a batch stands at offset {base}"));
        }
        if seal(self.cluster, self.id, base, epoch, head.crc) != stored {
            return Err("a batch carries another place's seal".into());
        }
        if base < self.log_end {
            return Err(format!("offset {base} follows {}", self.log_end));
        }
        let unknown = self.manifest_seq == 0 && self.awaits_manifest.is_none();
        if base > self.log_end || unknown {
            self.skip_to(base);
        }
        // A slice would keep the whole journal that was read in memory.
        let batch = Bytes::copy_from_slice(batch);
        self.push_tail(
            &head,
            stored,
            [batch.slice(..HEAD_LEN), batch.slice(HEAD_LEN..)],
            seq,
        );
        if head.has_producer() && !knobs.has(305) {
            self.producers.record(&head, now_ms);
        }
        Ok(())
    }

    /// A manifest in block `seq`; `None` if it is bad.
    pub(crate) fn replay_manifest(&mut self, seq: u64, body: Bytes, knobs: &Knobs) -> Option<()> {
        self.adopt_manifest(body, seq)?;
        if knobs.next_offset_from_segments && self.tail.is_empty() {
            self.log_end = self.segments.last().map_or(0, |segment| segment.end);
        }
        Some(())
    }

    /// No manifest or Create frame covers what comes before its records.
    pub(crate) fn lacks_manifest(&self) -> bool {
        self.manifest_seq == 0 || self.awaits_manifest.is_some()
    }

    /// All frames are replayed, and the journal is synced.
    pub(crate) fn open(&mut self, knobs: Knobs) {
        self.knobs = knobs;
        if knobs.forget_producers {
            self.producers = Default::default();
        }
        self.read_back();
        // A manifest may say that the log starts among the batches that follow it, and the frame that said so first
        // may be gone: until a manifest takes them out, nothing is written behind.
        self.drop_passed();
    }
}
