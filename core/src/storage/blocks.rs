//! The shard's side of its journal: frames staged by a turn, one block in flight, and what its
//! completion releases. What frees the ring is in `checkpoints.rs`.
//!
//! The shape of design.md section 3 in the real broker (14f50fe, 2026-11-27; two cores, two shards, ext4
//! on a shared virtual disk; a Python client that sends one 1 KiB batch per partition and request, 8
//! requests in flight; `.ci/power/flushes.py BROKER --table`). Last column: the same day with a sync per
//! segment file at checkpoints, beside another job:
//!
//! | partitions | batches/s | MB/s | batches per device flush | batches/s, a sync per file |
//! |---|---|---|---|---|
//! | 1 | 11,491 | 11.8 | 3.6 | 6,825 |
//! | 100 | 230,277 | 236 | 138 | 128,098 |
//! | 5,000 | 142,015 | 145 | 2,381 | 39,360 (14 per flush) |
//!
//! 200 requests of one batch for each of 5,000 partitions, one in flight, on one shard: 300 to 303 flushes,
//! checkpoints included (2026-12-20; 273 before part of a block could go out in a nearly full ring); of one
//! partition: 200 (the same script without `--table`, in `.ci/run`).

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::hosted::ByBlock;
use super::journal::{InFlight, StagedChange};
use super::{DiskTask, LedgerFrames, Released, Stage, Storage};
use crate::contract::{NeighbourMessage, Note};
use crate::disk::{DiskDone, DiskError, DiskRequest, DiskResult};
use crate::ids::{PartitionId, ShardId};
use crate::log::frame::Frame;
use crate::log::journal::{pages_for, BLOCK_HEADER, PAGE};
use crate::turn::Turn;

/// An idle shard attests its last block after this long.
const ATTEST_AFTER_MS: u64 = 20;
impl Storage {
    /// Send the staged frames as one block with one sync, unless one is in flight.
    pub fn write_block(&mut self, turn: &mut Turn) {
        if self.journal.in_flight.is_some() || self.stage != Stage::Ready {
            return;
        }
        self.take_back_carries();
        let journal = &self.journal;
        let whole = pages_for(journal.next_block_bytes() as u64);
        let mut pages = whole.min(journal.ring.largest_block());
        let mut limit = ((pages * PAGE) as usize).saturating_sub(BLOCK_HEADER);
        let tight = !journal.ring.leaves(pages, journal.ring.capacity / 8);
        let oldest = if tight {
            self.move_tail(turn)
        } else {
            u64::MAX
        };
        let journal = &self.journal;
        // With nothing to write, a block of its own tells that room is free: who waits needs it.
        let waited_for = self.waited_for || journal.is_pressed() || tight;
        let telling = (journal.owes_tail() && waited_for) || self.wants_flush(turn);
        if journal.changes.is_empty() && !telling {
            return self.attest(turn);
        }
        if tight {
            // The last pages are for blocks that free others, or tell which are free: of what is staged only so much
            // goes out as leaves them.
            let journal = &self.journal;
            pages = journal.ring.at_most(journal.ring.capacity / 8);
            if self.block_frees(turn, oldest) {
                let replicas = &self.replicas;
                let holds = |id: &PartitionId| {
                    let log = replicas.log(id);
                    log.is_some_and(|it| it.oldest_seq() == oldest)
                };
                let frees = |change: &StagedChange| matches!(change, StagedChange::Manifest { id, .. } if holds(id));
                self.journal.bring_first(frees);
                pages = self.journal.last_pages(whole);
            }
            limit = ((pages * PAGE) as usize).saturating_sub(BLOCK_HEADER);
            pages = pages.max(u64::from(telling));
        }
        let journal = &mut self.journal;
        if let Some(page) = journal.ring.room_for(pages).filter(|_| pages > 0) {
            let (frames, changes) = journal.take_staged(limit);
            if telling || !changes.is_empty() {
                if self.stopping && changes.is_empty() {
                    self.journal.ring.unsynced_acks = false;
                }
                let sync = self.must_sync(turn, &changes) || telling;
                return self.put_block(turn, page, frames, changes, sync);
            }
        }
        // There is no room to attest either: another try each turn would keep the shard awake for nothing.
        let again = turn.now.mono.plus_millis(ATTEST_AFTER_MS);
        let journal = &mut self.journal;
        journal.attest_at = journal.attest_at.map(|at| at.max(again));
        self.grow(turn, whole);
    }

    /// The oldest block that somebody needs is the tail from now on, which every block tells. Returns
    /// its sequence, [`u64::MAX`] if none is needed.
    pub fn move_tail(&mut self, turn: &mut Turn) -> u64 {
        let replicas = self.replicas.oldest_block().into_iter();
        let ledger = self.ledger.filter(|_| !turn.has_bug(216));
        let ledger = ledger.map(|ledger| ledger.oldest_seq);
        let needed = replicas.chain(ledger).filter(|seq| *seq > 0);
        let dropping = self.journal.dropping.oldest();
        let needed = needed.chain(dropping.filter(|_| !turn.has_bug(101)));
        let oldest = needed.min().unwrap_or(u64::MAX);
        let journal = &mut self.journal;
        journal.tail = oldest.min(journal.ring.next_seq).max(journal.tail);
        oldest
    }

    /// The staged frames, once durable, let the oldest block go: whoever holds it has a manifest or
    /// a snapshot among them, and no write-behind that could add to them is still running.
    fn block_frees(&mut self, turn: &mut Turn, oldest: u64) -> bool {
        let holds = |set: &ByBlock| set.first().is_some_and(|(block, _)| *block == oldest);
        let waits = (self.replicas.any_at_work() && !turn.has_bug(100))
            || holds(self.replicas.listed())
            || holds(self.replicas.unwritten())
            || self.journal.dropping.holds(oldest);
        let snapshot = |ledger: LedgerFrames| ledger.oldest_seq != oldest || ledger.snapshot_staged;
        !waits && self.ledger.is_none_or(snapshot)
    }

    fn put_block(
        &mut self,
        turn: &mut Turn,
        page: u64,
        frames: Vec<Bytes>,
        changes: Vec<StagedChange>,
        sync: bool,
    ) {
        self.clock.read(turn.now, turn.has_bug(220));
        let written_ms = self.clock.latest_ms();
        let journal = &mut self.journal;
        let tail = journal.tail;
        journal.attested = journal.ring.durable_seq;
        let (seq, pieces) = journal.ring.next_block(page, frames, tail, written_ms);
        let request = DiskRequest::Write {
            file: journal.path.clone(),
            offset: page * PAGE,
            pieces,
            sync,
        };
        for change in &changes {
            self.note_block(change, seq);
        }
        self.journal.in_flight = Some(InFlight {
            seq,
            tail,
            synced: sync,
            changes,
        });
        self.journal.attest_at = None;
        self.disk(turn, request, DiskTask::Block);
        if turn.config.knobs.ack_before_sync {
            // M1: what waits for the sync is released by the write being asked for.
            let changes = self
                .journal
                .in_flight
                .as_ref()
                .map(|block| block.changes.clone());
            for change in changes.unwrap_or_default() {
                if let StagedChange::Batches(id, end) = change {
                    self.batches_durable(id, end);
                }
            }
        }
    }

    /// The frames of this change are in block `seq` now.
    fn note_block(&mut self, change: &StagedChange, seq: u64) {
        match change {
            StagedChange::Batches(id, end) => {
                if let Some(log) = self.replicas.log_mut(id) {
                    log.batches_in(seq, *end);
                }
            }
            StagedChange::Created(id) | StagedChange::Arrived(id) => {
                match self.replicas.log_mut(id) {
                    Some(log) => log.begins_in(seq),
                    None => self.note_dropping(*id, seq),
                }
            }
            StagedChange::Carried { id, end, .. } => {
                if let Some(log) = self.replicas.log_mut(id) {
                    log.carried_in(seq, *end);
                }
            }
            StagedChange::Ledger(_) => {
                if let Some(ledger) = &mut self.ledger {
                    ledger.oldest_seq = ledger.oldest_seq.min(seq);
                }
            }
            StagedChange::Manifest { .. }
            | StagedChange::LogStart(..)
            | StagedChange::Dropped(..)
            | StagedChange::MovedOut(_)
            | StagedChange::Founded
            | StagedChange::Snapshot => {}
        }
    }

    fn attest(&mut self, turn: &mut Turn) {
        if self.journal.attested >= self.journal.ring.durable_seq || turn.has_bug(102) {
            return;
        }
        let at = *self
            .journal
            .attest_at
            .get_or_insert(turn.now.mono.plus_millis(ATTEST_AFTER_MS));
        if turn.now.mono < at && !self.stopping {
            return;
        }
        // The reserve is for manifests, which free the ring, not for attestations.
        let roomy = self.journal.ring.largest_block() > self.journal.ring.capacity / 8;
        match self.journal.ring.room_for(1).filter(|_| roomy) {
            Some(page) => self.put_block(turn, page, Vec::new(), Vec::new(), false),
            None => self.journal.attested = self.journal.ring.durable_seq,
        }
    }

    pub fn set_disk_full(&mut self, turn: &mut Turn, full: bool) {
        if self.journal.disk_full != full {
            self.journal.disk_full = full;
            turn.out.notes.push(if full {
                Note::DiskFull
            } else {
                Note::DiskFullOver
            });
        }
    }

    /// The block's write (and sync) ended. A failure is never retried: the node stops, and the next
    /// start reads what the disk really has (ATC'20, "fsyncgate").
    pub fn block_done(&mut self, turn: &mut Turn, result: DiskResult) {
        let Some(mut block) = self.journal.in_flight.take() else {
            return;
        };
        if turn.config.knobs.durable_mark_goes_back {
            // M10: completions are applied out of order, and the mark is set instead of raised.
            block.changes.reverse();
        }
        if let Err(error) = result {
            let knobs = turn.config.knobs;
            let retried = knobs.trust_retried_sync && error == DiskError::Io;
            if !retried && !knobs.ignore_write_errors {
                return self.halt(
                    turn,
                    format!("{}: write failed: {error:?}", self.journal.path),
                );
            }
        }
        if !block.synced && !turn.has_bug(111) {
            return self.written_unsynced(turn, block.changes);
        }
        self.journal.ring.durable_seq = self.journal.ring.durable_seq.max(block.seq);
        if !turn.has_bug(104) {
            self.journal.ring.release(block.tail);
        }
        self.journal.attest_at = Some(turn.now.mono.plus_millis(ATTEST_AFTER_MS));
        self.journal.flush_at = None;
        for (id, end) in std::mem::take(&mut self.journal.unsynced) {
            self.batches_durable(id, end);
        }
        // Of a partition's batches in this block the last says it for all: many producers may wait for each.
        let mut last = BTreeMap::new();
        for (nth, change) in block.changes.iter().enumerate() {
            if let StagedChange::Batches(id, _) = change {
                last.insert(*id, nth);
            }
        }
        for (nth, change) in block.changes.into_iter().enumerate() {
            let said = |id| last.get(id).is_some_and(|last| *last > nth);
            if !matches!(&change, StagedChange::Batches(id, _) if said(id)) {
                self.release(turn, change, block.seq);
            }
        }
    }

    fn release(&mut self, turn: &mut Turn, change: StagedChange, seq: u64) {
        match change {
            StagedChange::Batches(id, end) => self.batches_durable(id, end),
            StagedChange::Created(_) => {}
            StagedChange::Manifest {
                id,
                end,
                job,
                dropped,
            } => self.manifest_durable(id, (end, seq), &dropped, job),
            StagedChange::Carried {
                id, base, dropped, ..
            } => self.manifest_durable(id, (base, seq), &dropped, false),
            StagedChange::LogStart(id, offset, reply) => {
                self.log_start_durable(turn, id, offset, reply)
            }
            StagedChange::Arrived(id) => self.arrived(turn, id),
            StagedChange::MovedOut(id) => self.moved_out(id, seq),
            StagedChange::Dropped(id) => {
                self.drop_durable(id, seq);
                self.arrived(turn, id);
            }
            StagedChange::Founded => self.tell_opened(turn, false),
            StagedChange::Ledger(offset) => self.released.push_back(Released::Ledger(offset)),
            StagedChange::Snapshot => {
                if let Some(ledger) = &mut self.ledger {
                    ledger.oldest_seq = seq;
                    ledger.snapshot_staged = false;
                }
            }
        }
    }

    fn manifest_durable(
        &mut self,
        id: PartitionId,
        (end, seq): (i64, u64),
        dropped: &BTreeSet<i64>,
        job: bool,
    ) {
        let Some(log) = self.replicas.log_mut(&id) else {
            return;
        };
        self.journal.jobs -= usize::from(job);
        log.manifest_durable(end, seq, dropped, job);
        if log.manifest_owed() {
            self.owed.insert(id);
        }
        self.unlinking.go_again(id, dropped);
        self.wants_unlinking(id);
    }

    /// Sync what recovery read, before anything is promised on it: the file's name too, as the start
    /// that made it may have died before it did.
    pub fn open_journal(&mut self, turn: &mut Turn, fresh: bool) {
        self.stage = Stage::Opening { fresh };
        let (mut files, dirs) = (vec![self.journal.path.clone()], vec!["journal".into()]);
        files.retain(|_| !turn.has_bug(83));
        self.disk(turn, DiskRequest::SyncMany { files, dirs }, DiskTask::Open);
    }

    /// The journal is synced: recovery may promise.
    pub fn journal_open(&mut self, turn: &mut Turn, result: DiskResult) {
        let Stage::Opening { fresh } = self.stage else {
            return;
        };
        if let Err(error) = result {
            let reason = format!("{}: cannot be synced: {error:?}", self.journal.path);
            return self.halt(turn, reason);
        }
        self.journal.ring.durable_seq = self.journal.ring.next_seq - 1;
        for replica in self.replicas.values_mut() {
            replica.made_durable(replica.log().end());
            let log = replica.log_mut();
            log.open(turn.config.knobs);
            if log.manifest_owed() {
                self.owed.insert(log.id());
            }
        }
        let all: Vec<PartitionId> = self.replicas.keys().collect();
        if !turn.has_bug(160) {
            all.into_iter().for_each(|id| self.wants_unlinking(id));
        }
        self.stage = Stage::Ready;
        self.tell_opened(turn, fresh);
    }

    fn tell_opened(&mut self, turn: &mut Turn, fresh: bool) {
        let holds = !self.replicas.is_empty();
        let message = NeighbourMessage::Opened { fresh, holds };
        turn.tell(ShardId(0), message);
    }

    /// Whether a completed operation carries a listing or data is the driver's promise.
    pub fn wrong_kind(&mut self, turn: &mut Turn, done: &DiskDone) {
        self.halt(
            turn,
            format!("{}: the driver answered {done:?}", self.journal.path),
        );
    }

    /// Batches below `end` are durable: who waits for them may be answered, and readers woken.
    pub fn batches_durable(&mut self, id: PartitionId, end: i64) {
        if let Some(replica) = self.replicas.get_mut(&id) {
            let moved = replica.made_durable(end);
            self.tell_visible(id, moved);
        }
    }

    /// Batches below `end` are written, and their topic lets them be acknowledged now.
    pub fn batches_visible(&mut self, id: PartitionId, end: i64) {
        if let Some(replica) = self.replicas.get_mut(&id) {
            let moved = replica.made_written(end);
            self.tell_visible(id, moved);
        }
    }

    fn tell_visible(&mut self, id: PartitionId, moved: bool) {
        let known = self.replicas.get(&id);
        let released = known.map(|replica| Released::Visible {
            id,
            high_watermark: replica.high_watermark(),
            moved,
        });
        self.released.extend(released);
    }

    /// The log starts here once that is durable; the ask is answered then.
    pub fn stage_log_start(&mut self, id: PartitionId, offset: i64, ask: Option<(u64, u32)>) {
        if let Some(log) = self.replicas.log_mut(&id) {
            log.start_staged(offset);
            let frame = Frame::LogStart {
                partition: id,
                offset,
            }
            .encode();
            self.journal
                .stage([frame], StagedChange::LogStart(id, offset, ask));
        }
    }

    fn log_start_durable(
        &mut self,
        turn: &mut Turn,
        id: PartitionId,
        offset: i64,
        ask: Option<(u64, u32)>,
    ) {
        let mut start = None;
        if let Some(log) = self.replicas.log_mut(&id) {
            let segments = log.start_at(offset);
            start = Some(log.start());
            if log.manifest_owed() && !turn.has_bug(97) {
                self.owed.insert(id);
            }
            if ask.is_none() && segments > 0 {
                turn.out.notes.push(Note::Retained { segments });
            }
        }
        let released = ask.map(|ask| Released::Start { id, ask, start });
        self.released.extend(released);
    }

    /// Put ledger records into the journal: those below `offset` are told once they are durable.
    pub fn stage_ledger(&mut self, frame: Bytes, offset: i64) {
        self.journal.stage([frame], StagedChange::Ledger(offset));
    }
}
