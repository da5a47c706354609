//! The journal as a shard drives it: frames that are staged, the one block in flight, and who has room.
//!
//! What frees a block is written beside the ring, and one page tells that it is free; no
//! frame gets the last few. A truncation keeps blocks until its own frame is durable, so it is staged only where
//! that frame is sure to go out. A staged carry keeps them too, and is taken back when frames wait.
//!
//! Known limit: a ring that is down to those last pages stays full if its oldest block holds a tail that must be cut off, as the
//! truncation has no room. Batches, carries and log starts all leave a sixteenth of the ring for that (`carry_forward.rs`), but
//! other truncations and drops may use it up.

pub(super) mod blocks;
pub(super) mod carry_forward;
pub(super) mod file;
pub(super) mod flush;
pub(super) mod recovery;
pub(super) mod write_through;

use std::collections::VecDeque;

use bytes::Bytes;

use crate::disk::{DiskRequest, Path};
use crate::ids::PartitionId;
use crate::log::format::frame::may_be_extent;
use crate::log::format::ring::{pages_for, BlockSpec, Proof, Ring, BLOCK_HEADER, PAGE};
use crate::log::Position;

/// A block holds at most this many bytes of frames, and at most a part of the ring, so that a sync
/// never grows without bound; but always one frame.
const BLOCK_BYTES_MAX: usize = 8 << 20;
const BLOCKS_PER_RING: u64 = 16;
/// Large asks wait while so many frames are staged: each takes some microseconds once it is durable.
const CHANGES_STAGED: usize = 10_000;
/// Pages for blocks without frames: two that free others, as the ring's first page may free nothing, and a last sync
/// for topics that opted out.
const LAST_PAGES: u64 = 3;
/// After a failed write-behind or growth the next try waits this long.
pub const RETRY_AFTER_MS: u64 = 500;

/// What staged frames of a partition change once their block is durable.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Change {
    /// Its first frame.
    Created,
    /// Batches up to there.
    Batches(Position),
    /// A new log start, and the ask that waits for it.
    LogStart(i64, Option<(u64, u32)>),
    /// This generation begins.
    Truncated(u32),
    /// It is cut, goes on up to there, and starts there.
    Restarted(Position),
    /// Something that is in force already.
    Noted,
    /// Its tail up to there once more.
    Carried(Position),
    /// It is gone; its folder may go.
    Dropped,
    /// No frame, of no partition: the journal's first block.
    Founded,
}

/// A block on its way to the disk.
#[derive(Clone, Debug)]
pub struct Block {
    pub seq: u64,
    pub tail: u64,
    pub proof: Proof,
    pub synced: bool,
    pub changes: Vec<(PartitionId, Change)>,
}

/// Frames for one block, and where it goes.
#[derive(Debug)]
pub struct Frames {
    page: u64,
    pieces: Vec<Bytes>,
    changes: Vec<(PartitionId, Change)>,
}

impl Frames {
    pub fn changes(&self) -> &[(PartitionId, Change)] {
        &self.changes
    }
}

/// The journal as the shard drives it.
#[derive(Clone, Debug)]
pub struct Journal {
    path: Path,
    ring: Ring,
    incarnation: u64,
    staged: Vec<Bytes>,
    staged_bytes: usize,
    /// What each staged frame changes, with its pieces and bytes.
    changes: VecDeque<((PartitionId, Change), usize, usize)>,
    in_flight: Option<Block>,
    /// Blocks before this one are not needed.
    tail: u64,
    /// The newest block that another one says to be durable.
    attested: u64,
    /// The next block says that later ones may be acknowledged without a sync.
    unsynced_acks: bool,
    /// No later block has an extent.
    extents_to: u64,
}

impl Journal {
    /// `incarnation` is drawn anew at every start.
    pub fn new(path: Path, ring: Ring, incarnation: u64) -> Journal {
        Journal {
            path,
            tail: ring.live().front().map_or(1, |block| block.seq),
            ring,
            incarnation,
            staged: Vec::new(),
            staged_bytes: 0,
            changes: VecDeque::new(),
            in_flight: None,
            attested: 0,
            unsynced_acks: false,
            extents_to: 0,
        }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn ring(&self) -> &Ring {
        &self.ring
    }

    /// All that was read back is synced.
    pub fn opened(&mut self) {
        self.ring.synced(u64::MAX);
    }

    /// See [`Ring::grown`].
    pub fn grown(&mut self, pages: u64) {
        self.ring.grown(pages);
    }

    /// See [`Ring::clamp_future_times`].
    pub fn end_future(&mut self, now_ms: i64) {
        self.ring.clamp_future_times(now_ms);
    }

    pub fn stage(
        &mut self,
        id: PartitionId,
        pieces: impl IntoIterator<Item = Bytes>,
        change: Change,
    ) {
        let (before, size) = (self.staged.len(), self.staged_bytes);
        for piece in pieces {
            self.staged_bytes += piece.len();
            self.staged.push(piece);
        }
        let (pieces, bytes) = (self.staged.len() - before, self.staged_bytes - size);
        self.changes.push_back(((id, change), pieces, bytes));
    }

    pub fn has_staged(&self) -> bool {
        !self.changes.is_empty()
    }

    /// What the staged frames change, in order.
    pub fn staged(&self) -> impl Iterator<Item = (PartitionId, Change)> + '_ {
        self.changes.iter().map(|it| it.0)
    }

    /// Staged batches of this partition become the extents that are given for them. Returns the bytes that this saves.
    pub fn shrink(
        &mut self,
        id: PartitionId,
        extent_of: impl Fn(Position) -> Option<[Bytes; 2]>,
    ) -> u64 {
        let (mut at, before) = (0, self.staged_bytes);
        for (change, pieces, bytes) in &mut self.changes {
            let extent = match *change {
                (of, Change::Batches(to)) if of == id && *pieces == 2 => extent_of(to),
                _ => None,
            };
            if let Some(extent) = extent {
                self.staged_bytes -= std::mem::replace(bytes, extent[0].len()) - extent[0].len();
                self.staged[at..at + 2].clone_from_slice(&extent);
            }
            at += *pieces;
        }
        (before - self.staged_bytes) as u64
    }

    /// This block has an extent.
    pub fn note_extent(&mut self, seq: u64) {
        self.extents_to = seq;
    }

    /// A start may find one.
    pub fn has_extents(&self) -> bool {
        let oldest = self.ring.live().front();
        oldest.is_some_and(|it| it.seq <= self.extents_to)
    }

    /// The block that is on its way to the disk.
    pub fn writing(&self) -> Option<u64> {
        self.in_flight.as_ref().map(|it| it.seq)
    }

    pub fn is_writing(&self) -> bool {
        self.in_flight.is_some()
    }

    /// The oldest block that is not done.
    pub fn open_seq(&self) -> u64 {
        self.in_flight
            .as_ref()
            .map_or(self.ring.next_seq(), |block| block.seq)
    }

    /// Pages for the next block of staged frames; 0 if the first of them has no room.
    fn pages_to_take(&self, kept: u64) -> u64 {
        let first = pages_for(self.changes.front().map_or(0, |(.., bytes)| *bytes) as u64);
        let (at_head, at_start) = (
            self.ring.largest_block(kept),
            self.ring.free_runs().1.saturating_sub(kept),
        );
        let wanted = self.wanted_pages();
        // To go on at the ring's start saves a sync and loses the pages before its end.
        let roomy = self
            .ring
            .leaves_free(wanted, kept.max(self.ring.capacity() / 8));
        let fits = [at_head, at_start].into_iter().find(|run| *run >= first);
        if roomy {
            wanted
        } else {
            fits.unwrap_or(0).min(wanted)
        }
    }

    /// Pages of the next block where there is room.
    pub fn wanted_pages(&self) -> u64 {
        let first = self.changes.front().map_or(0, |(.., bytes)| *bytes);
        pages_for(self.staged_bytes.min(self.block_bytes_max()).max(first) as u64)
    }

    /// The first staged frame waits for the ring to be freed.
    pub fn is_stuck(&self) -> bool {
        self.has_staged() && self.pages_to_take(LAST_PAGES) == 0
    }

    /// Those of the first so many staged changes that the next block has room for, if there are any.
    pub fn take_frames(&mut self, most: usize) -> Option<Frames> {
        let pages = self.pages_to_take(LAST_PAGES);
        let page = self
            .ring
            .find_space(pages)
            .filter(|_| pages > 0 && most > 0 && self.has_staged())?;
        Some(self.take_staged(page, (pages * PAGE) as usize - BLOCK_HEADER, most))
    }

    /// A block without frames, if there is a page. Only one that is `needed` gets the last eighth of the ring.
    pub fn no_frames(&self, needed: bool) -> Option<Frames> {
        let spare = self
            .ring
            .leaves_free(1, LAST_PAGES.max(self.ring.capacity() / 8));
        let page = self.ring.find_space(1).filter(|_| needed || spare)?;
        Some(Frames {
            page,
            pieces: Vec::new(),
            changes: Vec::new(),
        })
    }

    fn take_staged(&mut self, page: u64, limit: usize, most: usize) -> Frames {
        let (mut count, mut size, mut changes) = (0, 0, Vec::new());
        while let Some((change, pieces, bytes)) = self.changes.front() {
            if size + bytes > limit || changes.len() == most {
                break;
            }
            count += pieces;
            size += bytes;
            changes.push(*change);
            self.changes.pop_front();
        }
        self.staged_bytes -= size;
        let rest = self.staged.split_off(count);
        Frames {
            page,
            pieces: std::mem::replace(&mut self.staged, rest),
            changes,
        }
    }

    /// Once frames wait for the ring to be freed, no carried tail stays among them. It would hold up those behind it, and
    /// its log is not written behind meanwhile: that may keep the very block for which those before it wait.
    pub fn take_back_carry(&mut self) -> Option<PartitionId> {
        if !self.is_stuck() {
            return None;
        }
        let mut changes = self.changes.iter();
        let at = changes.position(|((_, change), ..)| matches!(change, Change::Carried(_)))?;
        let first: usize = self.changes.range(..at).map(|(_, pieces, _)| pieces).sum();
        let ((id, _), pieces, bytes) = self.changes.remove(at)?;
        self.staged.drain(first..first + pieces);
        self.staged_bytes -= bytes;
        Some(id)
    }

    /// These frames are the next block, written at this wall time; [`Journal::block_done`] follows.
    pub fn put_block(
        &mut self,
        frames: Frames,
        sync: bool,
        proof: Proof,
        written_ms: i64,
    ) -> DiskRequest {
        let (
            tail,
            Frames {
                page,
                pieces,
                changes,
            },
        ) = (self.tail, frames);
        self.attested = self.ring.durable_seq();
        let spec = BlockSpec {
            tail,
            proof,
            unsynced_acks: self.unsynced_acks,
            incarnation: self.incarnation,
            written_ms,
        };
        if pieces.iter().any(|it| may_be_extent(it)) {
            self.note_extent(self.ring.next_seq());
        }
        let (seq, pieces) = self.ring.next_block(page, pieces, spec);
        self.in_flight = Some(Block {
            seq,
            tail,
            proof,
            synced: sync,
            changes,
        });
        DiskRequest::Write {
            file: self.path.clone(),
            offset: page * PAGE,
            pieces,
            sync,
        }
    }

    /// The block in flight is written.
    pub fn block_done(&mut self) -> Option<Block> {
        self.in_flight.take()
    }

    /// Block `seq` is durable, and says that those before `tail` are free.
    pub fn block_durable(&mut self, seq: u64, tail: u64) {
        self.ring.synced(seq);
        self.ring.release(tail);
    }

    /// Nobody needs a block before this one, or any. Returns the tail that the next block tells.
    pub fn move_tail(&mut self, needed: Option<u64>) -> u64 {
        self.tail = needed
            .unwrap_or(u64::MAX)
            .min(self.open_seq())
            .max(self.tail);
        self.tail
    }

    /// A block that tells the tail would leave more room than there is.
    pub fn owes_tail(&self) -> bool {
        let live = self.ring.live();
        live.front()
            .is_some_and(|oldest| oldest.seq < self.tail && (live.len() > 1 || oldest.pages > 1))
    }

    /// No block says yet that the last synced one is durable.
    pub fn owes_attestation(&self) -> bool {
        self.attested < self.ring.durable_seq()
    }

    /// There is no room to say so.
    pub fn skip_attestation(&mut self) {
        self.attested = self.ring.durable_seq();
    }

    pub fn unsynced_acks(&self) -> bool {
        self.unsynced_acks
    }

    pub fn set_unsynced_acks(&mut self, unsynced_acks: bool) {
        self.unsynced_acks = unsynced_acks;
    }

    fn block_bytes_max(&self) -> usize {
        BLOCK_BYTES_MAX.min((self.ring.capacity() * PAGE / BLOCKS_PER_RING) as usize)
    }

    /// Room for client batches now. A reserve is kept back for what deletes and truncates, which a full disk must not
    /// stop. Room that the ring may yet grow by does not count.
    /// Connections that ask for much leave a sixteenth of the ring to others, which are served while it is being
    /// freed: that takes 15 s where 49,000 partitions are to be written behind.
    pub fn has_room_for(&self, bytes: usize, large: bool) -> bool {
        let pages = pages_for((self.staged_bytes + bytes) as u64);
        self.ring
            .leaves_free(pages, self.ring.capacity() * (3 + u64::from(large)) / 16)
    }

    /// All that is staged, and so many bytes behind it, go out though no block is freed meanwhile. What takes more than
    /// a page may become several blocks, each ending in a page that is nearly empty.
    pub fn is_sure_to_write(&self, bytes: usize) -> bool {
        let pages = pages_for((self.staged_bytes + bytes) as u64);
        self.ring.leaves_free(3 * pages - 2, LAST_PAGES)
    }

    /// Room to carry so many bytes forward, in one block. Only a carry that `frees` the oldest block gets more than a client's batch.
    pub fn has_room_to_carry(&self, bytes: u64, frees: bool) -> bool {
        let pages = pages_for(self.staged_bytes as u64 + bytes);
        let reserve = LAST_PAGES.max(self.ring.capacity() / 16);
        // A block says in 32 bits how long it is.
        bytes < u64::from(u32::MAX)
            && self.ring.leaves_free(pages, reserve)
            && (frees || self.has_room_for(bytes as usize, false))
    }

    /// Tails that cannot be written behind take no batch that would make them larger than this together.
    pub fn carried_bytes_max(&self) -> u64 {
        self.ring.capacity() * PAGE / 8
    }

    /// Half as much.
    pub fn is_much_to_carry(&self, bytes: u64) -> bool {
        bytes > self.carried_bytes_max() / 2
    }

    /// The next two blocks are full, or hold as much as is soon released: the disk always has the next one, and
    /// what comes now does not wait for many.
    pub fn has_enough_staged(&self) -> bool {
        self.staged_bytes > 2 * self.block_bytes_max() || self.changes.len() > CHANGES_STAGED
    }

    /// Room for what an administrator asks for, if there is some, in bytes: of a reserve of six parts the first, and
    /// four for what `frees_room` itself, as nothing else helps where the disk is full.
    pub fn admin_room(&self, frees_room: bool) -> Option<u64> {
        let capacity = self.ring.capacity();
        let kept = LAST_PAGES.max(capacity * if frees_room { 2 } else { 5 } / 32);
        let staged = pages_for(self.staged_bytes as u64);
        let left = capacity.saturating_sub(self.used() + kept + staged);
        // A few pages need not be counted.
        let few = capacity / 256 + 1;
        self.ring
            .leaves_free(staged, kept)
            .then_some((left + few) * PAGE)
    }

    /// Pages that no block can take now. Those behind a ring's end that it grew by when it had wrapped
    /// already are among them: none is reached before the oldest block is free.
    pub fn used(&self) -> u64 {
        let (at_head, at_start) = self.ring.free_runs();
        self.ring.capacity().saturating_sub(at_head + at_start)
    }

    /// More than half of the ring is in use: it is time to free or grow it.
    pub fn is_pressed(&self) -> bool {
        self.used() * 2 > self.ring.capacity()
    }

    /// Frames that are staged or on their way to the disk.
    pub fn unfinished(&self) -> usize {
        self.changes.len() + usize::from(self.is_writing())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::format::ring::FIRST_PAGE;

    /// A journal of 64 pages whose needed blocks begin at a page, the next one to be written at another.
    fn journal(oldest: u64, next_page: u64) -> Journal {
        let mut ring = Ring::fresh(9, 64);
        let mut page = oldest;
        loop {
            ring.next_block(page, Vec::new(), BlockSpec::default());
            if page + 1 == next_page {
                return Journal::new("journal/shard-0.ring".into(), ring, 1);
            }
            page = if page == 63 { FIRST_PAGE } else { page + 1 };
        }
    }

    fn write(journal: &mut Journal, frames: Frames) {
        journal.put_block(frames, true, Proof::default(), 0);
        let block = journal.block_done().expect("it was put");
        journal.block_durable(block.seq, block.tail);
    }

    #[test]
    fn pages_that_are_not_reached_before_the_oldest_block_is_free_count_as_used() {
        let mut wrapped = journal(9, 4);
        wrapped.grown(256);
        assert!(wrapped.ring.free_pages() > 128 && wrapped.is_pressed());
        assert_eq!(wrapped.used(), 252);
        let straight = journal(4, 9);
        assert_eq!(straight.used(), 64 - 55 - (4 - FIRST_PAGE - 1));
        assert!(!straight.is_pressed());
    }

    #[test]
    fn a_carry_behind_frames_that_wait_is_taken_back_and_they_stay_whole() {
        let (mut journal, id) = (journal(9, 5), PartitionId::default());
        let carried = Change::Carried(Position {
            generation: 0,
            end: 1,
        });
        journal.stage(id, ["a", "bb"].map(Bytes::from), Change::Noted);
        journal.stage(id, ["x", "y", "z"].map(Bytes::from), carried);
        journal.stage(id, [Bytes::from("c")], Change::Dropped);
        assert_eq!(journal.take_back_carry(), Some(id));
        assert_eq!(journal.take_back_carry(), None);
        journal.block_durable(20, 20);
        journal.stage(id, [Bytes::from("d")], carried);
        assert_eq!(journal.take_back_carry(), None, "there is room");
        let frames = journal.take_frames(usize::MAX).expect("there is room");
        assert_eq!(frames.pieces.concat(), b"abbcd");
        assert_eq!(
            frames.changes,
            [Change::Noted, Change::Dropped, carried].map(|it| (id, it))
        );
        assert_eq!(journal.staged_bytes, 0);
    }

    #[test]
    fn what_is_sure_to_be_written_needs_no_block_to_be_freed() {
        let (mut sure, id) = (0, PartitionId::default());
        for (oldest, next) in [2, 9, 40]
            .into_iter()
            .flat_map(|at| (3..64).map(move |to| (at, to)))
        {
            for (bytes, count) in [100, 3_950, 4_000, 8_200, 16_200]
                .into_iter()
                .flat_map(|it| (0..5).map(move |n| (it, n)))
            {
                let mut journal = journal(oldest, next);
                (0..count).for_each(|_| journal.stage(id, [vec![0; bytes].into()], Change::Noted));
                if journal.is_sure_to_write(38) {
                    journal.stage(id, [vec![0; 38].into()], Change::Noted);
                    while let Some(frames) = journal.take_frames(usize::MAX) {
                        write(&mut journal, frames);
                    }
                    assert!(
                        !journal.has_staged(),
                        "{oldest}, {next}, {count} of {bytes}"
                    );
                    sure += 1;
                }
            }
        }
        assert!(sure > 1_000, "{sure}");
    }

    #[test]
    fn a_ring_that_frames_have_filled_is_freed_a_block_at_a_time_wherever_it_stands() {
        for (oldest, bytes) in
            (FIRST_PAGE..64).flat_map(|at| [100, 5_000, 30_000].map(|bytes| (at, bytes)))
        {
            let mut journal = journal(oldest, oldest + 1);
            while !journal.is_stuck() {
                journal.stage(
                    PartitionId::default(),
                    [vec![0; bytes].into()],
                    Change::Noted,
                );
                if let Some(frames) = journal.take_frames(usize::MAX) {
                    write(&mut journal, frames);
                }
            }
            // The first one only syncs.
            for needed in (1..journal.open_seq()).map(Some).chain([None]) {
                journal.move_tail(needed);
                let frames = journal.no_frames(true).expect("a page is left");
                write(&mut journal, frames);
            }
            assert!(
                journal.take_frames(usize::MAX).is_some(),
                "{oldest}, {bytes}"
            );
        }
    }
}
