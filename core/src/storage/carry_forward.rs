//! Carrying forward: a tail that cannot be written behind goes into the journal's head once more, with
//! a manifest, so that its old blocks are free (design.md section 3).
//!
//! A partition whose files cannot be written does not hold up the others of its shard: it is carried,
//! and refuses batches before its tail is too large for that.
//!
//! Departure from the design: small tails that can be written are not carried. Tried with tails of up
//! to 16 KiB, an eighth of the ring in a pass: 200 requests to 5,000 partitions took 285-320 flushes
//! instead of 262-266 and were no faster (`.ci/power/flushes.py`), as one `syncfs` already covers a
//! whole round of small segments.

use bytes::Bytes;

use super::journal::{Journal, StagedChange};
use super::Storage;
use crate::contract::Note;
use crate::ids::PartitionId;
use crate::log::frame::Frame;
use crate::log::journal::{pages_for, PAGE};
use crate::turn::Turn;

impl Journal {
    /// Room to carry so many bytes, in one block: `kept` pages stay, and half of what is kept for blocks
    /// that free others.
    fn has_room_to_carry(&self, bytes: u64, kept: u64) -> bool {
        let pages = pages_for(self.staged_bytes as u64 + bytes) + 1;
        // A block says in 32 bits how long it is.
        let fits = bytes < u64::from(u32::MAX) && self.ring.room_for(pages).is_some();
        fits && self.ring.leaves(pages, kept.max(self.ring.capacity / 16))
    }

    /// The partition and the bytes of a carried tail that is staged first and does not fit into the ring
    /// with a page left for telling what it has freed.
    fn stranded_carry(&self) -> Option<(PartitionId, usize)> {
        match self.changes.front() {
            Some((StagedChange::Carried { id, .. }, _, bytes))
                if !self.ring.leaves(pages_for(*bytes as u64), 1) =>
            {
                Some((*id, *bytes))
            }
            _ => None,
        }
    }

    /// Partitions whose files cannot be written take no batch that would make their tails larger than
    /// this together.
    fn failing_bytes_max(&self) -> u64 {
        self.ring.capacity * PAGE / 8
    }

    /// Half as much.
    pub fn is_much_to_carry(&self, bytes: u64) -> bool {
        bytes > self.failing_bytes_max() / 2
    }
}

impl Storage {
    /// So many bytes more would be too much to carry for a partition that cannot be written behind.
    pub fn is_too_much_to_carry(&self, turn: &Turn, id: PartitionId, bytes: usize) -> bool {
        let failing = &self.journal.failing;
        let any = turn.has_bug(212) && !failing.is_empty();
        if !failing.contains(&id) && !any {
            return false;
        }
        let tails = failing.iter().filter_map(|id| self.replicas.log(id));
        let carried: u64 = tails.map(|log| log.tail_bytes()).sum();
        carried + bytes as u64 > self.journal.failing_bytes_max()
    }

    /// Pages of the manifests without which no block before this one is free, each in a block of its own, as far
    /// as room is kept for them at all: where thousands of partitions cannot be written, small tails must still be
    /// carried. One sync that failed had nine carried: the next try wrote all of them, and there was no room left
    /// to say so.
    pub fn pages_to_come(&mut self, horizon: u64) -> u64 {
        let most = self.journal.ring.capacity / 8;
        let old = |(seq, _): &&(u64, PartitionId)| *seq < horizon;
        let listed = self.replicas.listed().iter().take_while(old);
        let mut ids: Vec<PartitionId> = listed.take(most as usize).map(|(_, id)| *id).collect();
        let unwritten = self.replicas.unwritten().iter().take_while(old);
        ids.extend(unwritten.take(most as usize).map(|(_, id)| *id));
        let logs = ids.iter().filter_map(|id| self.replicas.log(id));
        let pages: u64 = logs.map(|it| pages_for(it.manifest_bytes())).sum();
        pages.min(most)
    }

    /// Carry a partition's tail forward, if there is room and `kept` pages stay.
    pub fn carry(&mut self, turn: &mut Turn, id: PartitionId, kept: u64) {
        let Some(log) = self.replicas.log_mut(&id) else {
            return;
        };
        // It is asked for in every turn: frames are made only where there may be room.
        if !self.journal.has_room_to_carry(log.tail_bytes(), kept) {
            return;
        }
        let end = log.end();
        let covered = log.covered_end();
        let begun = Frame::Carried {
            partition: id,
            base: covered,
        };
        let mut frames = vec![begun.encode()];
        for batch in log.tail().range(log.passed()..) {
            frames.extend(log.frame_of(batch));
        }
        frames.push(log.manifest_frame(covered, turn.config.listed_bytes_max()));
        // Heads and manifest count: they may take another page.
        let bytes: usize = frames.iter().map(Bytes::len).sum();
        if !self.journal.has_room_to_carry(bytes as u64, kept) {
            return;
        }
        let change = StagedChange::Carried {
            id,
            base: covered,
            end,
            dropped: log.manifest_staged(),
        };
        self.journal.stage(frames, change);
        turn.out.notes.push(Note::Carried);
    }

    /// Carried tails for which there is no room any more do not go out: the frames behind them may free
    /// what they would have freed, once their partitions are written behind.
    pub fn take_back_carries(&mut self) {
        while let Some((id, bytes)) = self.journal.stranded_carry() {
            self.journal.take_staged(bytes);
            if let Some(log) = self.replicas.log_mut(&id) {
                log.manifest_taken_back();
                self.owed.insert(id);
            }
        }
    }
}
