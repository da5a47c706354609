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

use std::collections::BTreeMap;

use super::{Change, Frames};
use crate::contract::{DiskAction, Note};
use crate::disk::{DiskError, DiskResult};
use crate::ids::PartitionId;
use crate::log::Position;
use crate::storage::{DiskTask, Released, Stage, Storage};
use crate::turn::Turn;

/// An idle shard attests its last block after this long.
const ATTEST_AFTER_MS: u64 = 20;

impl Storage {
    /// Send the staged frames as one block with one sync, unless one is in flight.
    pub(in crate::storage) fn write_block(&mut self, turn: &mut Turn) {
        if self.journal.is_writing() || self.stage != Stage::Ready {
            return;
        }
        while let Some(id) = self.journal.take_back_carry() {
            if let Some(log) = self.replicas.log_mut(&id) {
                log.set_carrying(false);
            }
        }
        // With nothing to write, a block of its own tells that room is free: who waits needs it.
        let wanted = self.waited_for || self.journal.is_pressed() || self.sheds_extents(turn);
        let needed = (wanted && self.journal.owes_tail())
            || self.wants_flush(turn)
            || (wanted && planted!(turn, JournalReserveSpent));
        let tells = needed || self.checkpoints.owes_proof();
        if let Some(frames) = self.journal.take_frames(self.frames_ready()) {
            let sync = self.must_sync(turn, frames.changes()) || tells;
            return self.put_block(turn, frames, sync);
        }
        match self.journal.no_frames(needed).filter(|_| tells) {
            Some(none) => {
                if self.stopping {
                    self.journal.set_unsynced_acks(false);
                }
                self.put_block(turn, none, true);
            }
            None => self.attest(turn),
        }
    }

    /// The oldest block that somebody needs is the tail from now on, which every block tells.
    pub(in crate::storage) fn move_tail(&mut self, turn: &Turn) -> u64 {
        let unsynced = self
            .checkpoints
            .needed_seq()
            .filter(|_| !planted!(turn, JournalFreedBeforeManifestSync));
        self.journal.move_tail(
            self.replicas
                .oldest_block()
                .into_iter()
                .chain(unsynced)
                .min(),
        )
    }

    fn put_block(&mut self, turn: &mut Turn, frames: Frames, sync: bool) {
        self.clock
            .read(turn.now, planted!(turn, IgnoreClockSetBack));
        let seq = self.journal.ring().next_seq();
        for (id, change) in frames.changes() {
            match (self.replicas.log_mut(id), *change) {
                (Some(log), Change::Batches(to) | Change::Restarted(to)) => {
                    log.place_batches(seq, to);
                    if planted!(turn, AckBeforeSync) {
                        self.batches_durable(*id, to);
                    }
                }
                (Some(log), Change::Carried(to)) => log.place_carried(seq, to),
                _ => {}
            }
        }
        let request = self.journal.put_block(
            frames,
            sync,
            self.checkpoints.proof(),
            self.clock.latest_ms(),
        );
        self.attest_at = None;
        self.disk(turn, request, DiskTask::Block);
    }

    fn attest(&mut self, turn: &mut Turn) {
        if !self.journal.owes_attestation() || planted!(turn, IdleShardDoesNotAttest) {
            return;
        }
        let at = *self
            .attest_at
            .get_or_insert(turn.now.mono.plus_millis(ATTEST_AFTER_MS));
        if turn.now.mono < at && !self.stopping {
            return;
        }
        match self.journal.no_frames(false) {
            Some(none) => self.put_block(turn, none, false),
            None => self.journal.skip_attestation(),
        }
    }

    pub(in crate::storage) fn set_disk_full(&mut self, turn: &mut Turn, full: bool) {
        let full = full || self.checkpoints.is_refused();
        if std::mem::replace(&mut self.disk_full, full) != full {
            turn.out.notes.push(if full {
                Note::DiskFull
            } else {
                Note::DiskFullOver
            });
        }
    }

    /// The block's write (and sync) ended. A failure is never retried: the node stops, and the next
    /// start reads what the disk really has (ATC'20, "fsyncgate").
    pub(in crate::storage) fn block_done(&mut self, turn: &mut Turn, result: DiskResult) {
        let Some(mut block) = self.journal.block_done() else {
            return;
        };
        let knobs = turn.config.knobs;
        if planted!(knobs, DurableEndGoesBack) {
            // M10: completions are applied out of order, and the mark is set instead of raised.
            block.changes.reverse();
        }
        if let Err(error) = result {
            let retried = planted!(knobs, TrustRetriedSync) && error == DiskError::Io;
            if !retried && !planted!(knobs, IgnoreJournalWriteError) {
                return self.journal_failed(turn, DiskAction::Write, error);
            }
        }
        if !block.synced && !planted!(turn, UnsyncedBlockIsDurable) {
            return self.written_unsynced(turn, block.changes);
        }
        self.journal.block_durable(
            block.seq,
            if planted!(turn, JournalNeverReusesBlocks) {
                0
            } else {
                block.tail
            },
        );
        self.checkpoints.proved(block.proof);
        self.attest_at = Some(turn.now.mono.plus_millis(ATTEST_AFTER_MS));
        self.flush_at = None;
        for (id, end) in std::mem::take(&mut self.unsynced) {
            self.batches_durable(id, end);
        }
        // Of a partition's batches in this block the last says it for all: many producers may wait for each.
        let mut last = BTreeMap::new();
        for (nth, (id, change)) in block.changes.iter().enumerate() {
            if let Change::Batches(_) = change {
                last.insert(*id, nth);
            }
        }
        for (nth, (id, change)) in block.changes.into_iter().enumerate() {
            if !matches!(change, Change::Batches(_)) || last.get(&id) == Some(&nth) {
                self.release(turn, id, change, block.seq);
            }
        }
    }

    fn release(&mut self, turn: &mut Turn, id: PartitionId, change: Change, seq: u64) {
        match (change, self.replicas.log_mut(&id)) {
            (Change::Founded, _) => self.tell_opened(turn, false),
            (Change::Dropped, _) => self.drop_durable(id),
            (Change::Batches(end), _) => self.batches_durable(id, end),
            (Change::LogStart(offset, ask), log) => {
                self.unreplicated.touch(id);
                let mut start = None;
                if let Some(log) = log {
                    log.needs_block(seq);
                    let segments = log.start_at(offset);
                    start = Some(log.start());
                    let retained = ask.is_none() && segments > 0;
                    turn.out
                        .notes
                        .extend(retained.then_some(Note::Retained { segments }));
                }
                if !planted!(turn, LogStartReleasesNothing) {
                    self.let_go(id);
                }
                self.released
                    .extend(ask.map(|ask| Released::Start { id, ask, start }));
            }
            (Change::Restarted(to), _) => {
                for part in [
                    Change::Truncated(to.generation),
                    Change::Batches(to),
                    Change::LogStart(to.end, None),
                ] {
                    self.release(turn, id, part, seq);
                }
            }
            (Change::Created, Some(log)) => log.begins_in(seq),
            (Change::Truncated(generation), Some(log)) => {
                log.needs_block(seq);
                let was_pinned = log.is_pinned();
                log.truncation_durable(generation);
                if was_pinned {
                    self.let_go(id);
                }
            }
            (Change::Noted, Some(log)) => log.needs_block(seq),
            (Change::Carried(_), _)
            | (Change::Created | Change::Truncated(_) | Change::Noted, None) => {}
        }
    }

    /// Batches up to there are durable: who waits for them may be answered, and readers woken.
    fn batches_durable(&mut self, id: PartitionId, to: Position) {
        self.change_replica(id, |replica| replica.made_durable(to));
    }
}
