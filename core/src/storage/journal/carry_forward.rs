//! Carrying forward: a tail that cannot be written behind goes into the journal's head once more,
//! so that its old blocks are free (design.md section 3).
//!
//! A partition whose files cannot be written does not hold up the others of its shard: it is carried,
//! and refuses batches before its tail is too large for that. So is a tail that waits to be committed.
//!
//! A carry touches no folder, so it does not wait out the pause after a failed write-behind. It takes of the ring's reserve only
//! in the order of age: behind a block that stays it frees nothing, and would leave no room to carry or cut off what keeps that block.
//!
//! Departure from the design: small tails that can be written are not carried. Tried with tails of up
//! to 16 KiB, an eighth of the ring in a pass: 200 requests to 5,000 partitions took 285-320 flushes
//! instead of 262-266 and were no faster (`.ci/power/flushes.py`), as one `syncfs` already covers a
//! whole round of small segments.

use bytes::Bytes;

use super::Change;
use crate::contract::Note;
use crate::ids::PartitionId;
use crate::storage::replicas::ByBlock;
use crate::storage::Storage;
use crate::turn::Turn;

impl Storage {
    /// So many bytes more would be too much to carry for a partition that cannot be written behind.
    pub(in crate::storage) fn is_too_much_to_carry(
        &self,
        turn: &Turn,
        id: PartitionId,
        bytes: usize,
    ) -> bool {
        let any = planted!(turn, OneFailedPartitionBlocksAll) && !self.failing.is_empty();
        if !self.failing.contains(&id) && !any {
            return false;
        }
        let tails = self.failing.iter().filter_map(|id| self.replicas.log(id));
        let carried: u64 = tails.map(|log| log.tail_bytes()).sum();
        carried + bytes as u64 > self.journal.carried_bytes_max()
    }

    /// Carry the tails of the blocks that are being freed, if they cannot be written behind.
    pub(in crate::storage) fn carry_oldest(&mut self, turn: &mut Turn) {
        let (horizon, is_paused) = (self.horizon, !self.may_start_job(turn));
        let is_wanted = self.journal.is_pressed() || self.waited_for;
        if !is_wanted || !self.journal.has_room_to_carry(0, true) {
            return;
        }
        let is_old = |(seq, _): &(u64, PartitionId)| *seq < horizon;
        let uncommitted = self.replicas.uncommitted().iter().copied();
        let mut old: ByBlock = uncommitted
            .take_while(|it| {
                is_old(it) && !(is_paused && planted!(turn, NoCarryForwardWhilePaused))
            })
            .collect();
        // Whether their files can be written again shows only by trying. They are carried while that has to wait.
        if is_paused {
            let failing = self.failing.iter().filter_map(|id| self.replicas.log(id));
            let idle = failing.filter(|log| log.is_idle());
            let placed = idle.filter_map(|log| Some((log.tail_seq()?, log.id())));
            old.extend(placed.filter(is_old));
        }
        if old.is_empty() {
            return;
        }
        let (kept, unsynced) = (
            self.replicas.first_kept(&old),
            self.checkpoints.needed_seq(),
        );
        let mut is_in_order = true;
        for (seq, id) in old {
            is_in_order &=
                kept.is_none_or(|it| (seq, id) < it) && unsynced.is_none_or(|it| seq <= it);
            let frees = is_in_order || planted!(turn, CarryForwardSpendsReserve);
            if !frees && !self.journal.has_room_to_carry(0, false) {
                return;
            }
            is_in_order &= self.carry(turn, id, frees);
        }
    }

    /// Carry a partition's tail forward, if there is room. It `frees` its block if no older one is needed. True if it is staged.
    fn carry(&mut self, turn: &mut Turn, id: PartitionId, frees: bool) -> bool {
        let journal = &self.journal;
        let Some(log) = self.replicas.log(&id) else {
            return false;
        };
        if self.unreplicated.was_just_carried(id, turn.now.mono)
            && !planted!(turn, CarryForwardWithoutPause)
        {
            return false;
        }
        // It is asked for in every turn: frames are made only where there may be room.
        let whole = log.tail_bytes() - log.through_bytes();
        if log.batches_below_start() > 0 || !journal.has_room_to_carry(whole, frees) {
            return false;
        }
        let frames = log.carried_frames();
        let bytes: usize = frames.iter().map(Bytes::len).sum();
        if !journal.has_room_to_carry(bytes as u64, frees) {
            return false;
        }
        self.journal
            .stage(id, frames, Change::Carried(log.position()));
        self.unreplicated.carried(id, turn.now.mono);
        if let Some(log) = self.replicas.log_mut(&id) {
            log.set_carrying(true);
        }
        turn.out.notes.push(Note::Carried);
        true
    }
}
