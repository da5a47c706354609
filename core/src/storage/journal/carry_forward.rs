//! Carrying forward: a tail that cannot be written behind is copied to the journal's head, which frees its old blocks.
//!
//! This applies to uncommitted tails, and to partitions whose files cannot be written, which therefore do not block the
//! rest of their shard. Such a partition refuses batches before its tail becomes too large to carry. Small writable
//! tails are not carried, because one `syncfs` already covers a whole round of small segments.
//!
//! A carry touches no partition directory, so it ignores the pause after a failed write-behind. It may use the ring's
//! reserve only in order of age. Behind a block that stays it would free nothing, and would leave no space to carry or
//! truncate the tail that holds that block.

use bytes::Bytes;

use super::Change;
use crate::contract::ShardEvent;
use crate::ids::PartitionId;
use crate::storage::Storage;
use crate::storage::replicas::ByBlock;
use crate::turn::Turn;

impl Storage {
    /// Whether this partition cannot be written behind, and `bytes` more would make such tails too large to carry.
    pub(in crate::storage) fn is_too_much_to_carry(
        &self,
        turn: &Turn,
        id: PartitionId,
        bytes: usize,
    ) -> bool {
        let is_failing = self.write_behind.is_failing(id)
            || (planted!(turn, OneFailedPartitionBlocksAll) && self.write_behind.any_failing());
        if !is_failing {
            return false;
        }
        let carried = self.write_behind.failing_bytes(&self.replicas);
        carried + bytes as u64 > self.journal.carried_bytes_max()
    }

    /// Carries the tails that hold blocks before `horizon` and cannot be written behind.
    pub(in crate::storage) fn carry_oldest(&mut self, turn: &mut Turn, horizon: u64) {
        let is_paused = !self.write_behind.may_start_job(turn);
        if !self.journal.needs_freeing() || !self.journal.has_space_to_carry(0, true) {
            return;
        }
        let is_old = |(seq, _): &(u64, PartitionId)| *seq < horizon;
        let uncommitted = self.replicas.uncommitted().iter().copied();
        let mut old: ByBlock = uncommitted.take_while(is_old).collect();
        if planted!(turn, NoCarryForwardWhilePaused) && is_paused {
            old.clear();
        }
        // Only a write shows whether a failing directory has recovered. Its tail is carried while that retry must wait.
        if is_paused {
            let failing = self.write_behind.failing_logs(&self.replicas);
            let idle = failing.filter(|log| log.is_idle());
            let placed = idle.filter_map(|log| Some((log.tail_seq()?, log.id())));
            old.extend(placed.filter(is_old));
        }
        if old.is_empty() {
            return;
        }
        let kept = self.replicas.first_kept(&old);
        let unsynced = self.checkpoints.log().needed_seq();
        let mut is_in_order = true;
        for (seq, id) in old {
            is_in_order &=
                kept.is_none_or(|it| (seq, id) < it) && unsynced.is_none_or(|it| seq <= it);
            let frees = is_in_order || planted!(turn, CarryForwardSpendsReserve);
            if !frees && !self.journal.has_space_to_carry(0, false) {
                return;
            }
            is_in_order &= self.carry(turn, id, frees);
        }
    }

    /// Stages a copy of a partition's tail if it fits, and returns whether it did. `frees` says that no older block
    /// stays needed.
    fn carry(&mut self, turn: &mut Turn, id: PartitionId, frees: bool) -> bool {
        let journal = &self.journal;
        let Some(log) = self.replicas.log(&id) else {
            return false;
        };
        if self.backlog.was_just_carried(id, turn.now.mono)
            && !planted!(turn, CarryForwardWithoutPause)
        {
            return false;
        }
        // This runs in every turn, so the frames are built only if they may fit.
        let whole = log.tail_bytes() - log.through_bytes();
        if log.batches_below_start() > 0 || !journal.has_space_to_carry(whole, frees) {
            return false;
        }
        let frames = log.carried_frames();
        let bytes: usize = frames.iter().map(Bytes::len).sum();
        if !journal.has_space_to_carry(bytes as u64, frees) {
            return false;
        }
        self.journal
            .stage(id, frames, Change::Carried(log.position()));
        if !self.is_only_replica(id) {
            self.backlog.carried(id, turn.now.mono);
        }
        if let Some(log) = self.replicas.log_mut(&id) {
            log.set_carrying(true);
        }
        turn.note(ShardEvent::Carried);
        true
    }
}
