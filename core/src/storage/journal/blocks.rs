//! Writes a turn's staged frames as one journal block, and applies their changes when that block is durable. At most
//! one block is in flight. Each block attests the durability of the one before it, and an idle shard writes an empty
//! block to attest its last.

use super::{Change, Frames};
use crate::contract::{DiskAction, ShardEvent};
use crate::dense::PartitionSet;
use crate::disk::{DiskError, DiskResult};
use crate::ids::PartitionId;
use crate::log::Position;
use crate::storage::Storage;
use crate::storage::disk_ops::DiskTask;
use crate::storage::replicas::Released;
use crate::turn::Turn;

/// An idle shard attests its last block after this long.
const ATTEST_AFTER_MS: u64 = 20;

impl Storage {
    /// Stages the first block of a new journal. From then on, a journal without a block counts as lost.
    pub fn begin_journal(&mut self) {
        self.journal
            .stage(PartitionId::default(), [], Change::Founded);
    }

    /// Whether staged frames wait behind the block in flight.
    pub fn has_queued_block(&self) -> bool {
        self.journal.is_writing() && self.journal.has_staged()
    }

    /// Writes the staged frames as one block, unless a block is in flight. This is the group commit: frames gather
    /// during the previous sync, so no linger timer is needed.
    pub(in crate::storage) fn write_block(&mut self, turn: &mut Turn) {
        if self.journal.is_writing() || !self.is_ready() {
            return;
        }
        while let Some(id) = self.journal.take_back_carry() {
            if let Some(log) = self.replicas.log_mut(&id) {
                log.set_carrying(false);
            }
        }
        // Freed space becomes usable only once a durable block names the new tail, so an empty block may be needed.
        let wanted = self.journal.needs_freeing() || self.sheds_extents(turn);
        let needed =
            (wanted && self.journal.owes_tail()) || (wanted && planted!(turn, JournalReserveSpent));
        if let Some(frames) = self.journal.take_frames(self.frames_ready()) {
            return self.put_block(turn, frames, true);
        }
        let must_announce = needed || self.checkpoints.log().owes_proof();
        match must_announce
            .then(|| self.journal.empty_block(needed))
            .flatten()
        {
            Some(empty) => self.put_block(turn, empty, true),
            None => self.attest(turn),
        }
    }

    /// Advances the journal's tail to the oldest block that a log or an unsynced manifest needs.
    pub(in crate::storage) fn move_tail(&mut self, turn: &Turn) -> u64 {
        let unsynced = self
            .checkpoints
            .log()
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
        self.clock.read(turn.now, turn.knobs());
        let seq = self.journal.ring().next_seq();
        for (id, change) in &frames.changes {
            match (self.replicas.log_mut(id), *change) {
                (Some(log), Change::Batches(to) | Change::Restarted(to)) => {
                    log.place_batches(seq, to);
                    planted!(turn, AckBeforeSync => self.batches_durable(*id, to));
                }
                (Some(log), Change::Carried(to)) => log.place_carried(seq, to),
                _ => {}
            }
        }
        let request = self.journal.put_block(
            frames,
            sync,
            self.checkpoints.log().proof(),
            self.clock.latest_ms(),
        );
        self.ops.submit(turn, request, DiskTask::Block);
    }

    fn attest(&mut self, turn: &mut Turn) {
        if !self.journal.owes_attestation() || planted!(turn, IdleShardDoesNotAttest) {
            return;
        }
        let at = *self
            .journal
            .attest_at
            .get_or_insert(turn.after_ms(ATTEST_AFTER_MS));
        if turn.now.mono < at && !self.lifecycle.is_stopping() {
            return;
        }
        match self.journal.empty_block(false) {
            Some(empty) => self.put_block(turn, empty, false),
            None => self.journal.skip_attestation(),
        }
    }

    /// The block's write, and its sync if it had one, has completed. A failure is never retried, because the kernel may
    /// have dropped the dirty pages ("fsyncgate"). The broker halts, and the next start reads what the disk really has.
    pub(in crate::storage) fn block_done(&mut self, turn: &mut Turn, result: DiskResult) {
        let Some(mut block) = self.journal.block_done() else {
            return;
        };
        planted!(turn, DurableEndGoesBack => block.changes.reverse());
        let error = result
            .err()
            .filter(|_| !planted!(turn, IgnoreJournalWriteError));
        let error = error.filter(|it| !(planted!(turn, TrustRetriedSync) && *it == DiskError::Io));
        if let Some(error) = error {
            return self.journal_failed(turn, DiskAction::Write, error);
        }
        // Only an attestation has no sync.
        if !block.synced {
            return;
        }
        planted!(turn, JournalNeverReusesBlocks => block.tail = 0);
        self.journal.block_durable(block.seq, block.tail);
        self.checkpoints.proved(block.proof);
        self.journal.attest_at = Some(turn.after_ms(ATTEST_AFTER_MS));
        // A partition's last batch in the block covers its earlier ones, which saves one event per batch.
        let mut changes = block.changes;
        if changes.len() > 1 {
            let mut seen = PartitionSet::default();
            changes.reverse();
            changes
                .retain(|(id, change)| !matches!(change, Change::Batches(_)) || seen.insert(*id));
            changes.reverse();
        }
        for (id, change) in changes {
            self.release(turn, id, change, block.seq);
        }
    }

    fn release(&mut self, turn: &mut Turn, id: PartitionId, change: Change, seq: u64) {
        match (change, self.replicas.log_mut(&id)) {
            (Change::Founded, _) => self.report_opened(turn, false),
            (Change::Dropped, _) => self.drop_durable(id),
            (Change::Batches(end), _) => self.batches_durable(id, end),
            (Change::LogStart(offset, requester), log) => {
                self.backlog.touch(id);
                let mut start = None;
                if let Some(log) = log {
                    log.needs_block(seq);
                    let segments = log.start_at(offset);
                    start = Some(log.start());
                    let retained = requester.is_none() && segments > 0;
                    turn.out
                        .notes
                        .extend(retained.then_some(ShardEvent::Retained { segments }));
                }
                // Fetch sessions report the new log start.
                self.replicas.change(id, |_| false);
                let start = start.min(self.replica(id).map(|it| it.start()));
                if !planted!(turn, LogStartReleasesNothing) {
                    self.release_dropped(id);
                }
                if let Some(requester) = requester {
                    self.replicas.release(Released::Start {
                        id,
                        ask: requester,
                        start,
                    });
                }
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
                    self.release_dropped(id);
                }
            }
            (Change::Noted, Some(log)) => log.needs_block(seq),
            (Change::Carried(_), _)
            | (Change::Created | Change::Truncated(_) | Change::Noted, None) => {}
        }
    }

    /// Advances a replica's durable end, which may release acknowledgements and wake readers.
    fn batches_durable(&mut self, id: PartitionId, to: Position) {
        self.change_replica(id, |replica| replica.made_durable(to));
    }
}
