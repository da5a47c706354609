//! Carrying forward: a tail that cannot be written behind goes into the journal's head once more,
//! so that its old blocks are free (design.md section 3).
//!
//! A partition whose files cannot be written does not hold up the others of its shard: it is carried,
//! and refuses batches before its tail is too large for that. So is a tail that waits to be committed.
//!
//! Departure from the design: small tails that can be written are not carried. Tried with tails of up
//! to 16 KiB, an eighth of the ring in a pass: 200 requests to 5,000 partitions took 285-320 flushes
//! instead of 262-266 and were no faster (`.ci/power/flushes.py`), as one `syncfs` already covers a
//! whole round of small segments.

use bytes::Bytes;

use super::journal::Change;
use super::Storage;
use crate::contract::Note;
use crate::ids::PartitionId;
use crate::turn::Turn;

impl Storage {
    /// So many bytes more would be too much to carry for a partition that cannot be written behind.
    pub(super) fn is_too_much_to_carry(&self, turn: &Turn, id: PartitionId, bytes: usize) -> bool {
        let any = turn.has_bug(212) && !self.failing.is_empty();
        if !self.failing.contains(&id) && !any {
            return false;
        }
        let tails = self.failing.iter().filter_map(|id| self.replicas.log(id));
        let carried: u64 = tails.map(|log| log.tail_bytes()).sum();
        carried + bytes as u64 > self.journal.carried_bytes_max()
    }

    /// Carry a partition's tail forward, if the ring needs it and has room.
    pub(super) fn carry(&mut self, turn: &mut Turn, id: PartitionId) {
        let journal = &self.journal;
        let Some(log) = self
            .replicas
            .log_mut(&id)
            .filter(|_| journal.is_pressed() || self.waited_for)
        else {
            return;
        };
        if self.unreplicated.was_just_carried(id, turn.now.mono) && !turn.has_bug(715) {
            return;
        }
        // It is asked for in every turn: frames are made only where there may be room.
        if log.passed() > 0 || !journal.has_room_to_carry(log.tail_bytes()) {
            return;
        }
        let frames = log.carried_frames();
        if journal.has_room_to_carry(frames.iter().map(Bytes::len).sum::<usize>() as u64) {
            log.set_carrying(true);
            self.unreplicated.carried(id, turn.now.mono);
            self.journal
                .stage(id, frames, Change::Carried(log.position()));
            turn.out.notes.push(Note::Carried);
        }
    }
}
