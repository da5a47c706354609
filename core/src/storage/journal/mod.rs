//! A shard's journal: the staged frames, the one block in flight, and the rules for who may use the ring's space.
//!
//! Freeing blocks takes one page, for the block that announces the new tail, so frames never get the last few pages. A
//! truncation holds its log's blocks until its own frame is durable, so it is staged only if that frame is sure to fit.
//! A staged carry holds blocks too, and is taken back when frames have to wait.
//!
//! Known limit: a ring that is down to its last pages stays full if its oldest block holds a tail that must be
//! truncated. Batches, carries and log starts leave a sixteenth of the ring for this, but other truncations and drops
//! may use that up.

mod blocks;
mod carry_forward;
mod file;
mod recovery;
mod wipe;
mod wipe_round;
mod write_through;

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;

use self::wipe_round::Wipe;
use crate::config::Config;
use crate::disk::{DiskRequest, Path};
use crate::format::frame::may_be_extent;
use crate::format::ring::{BLOCK_HEADER, BlockSpec, PAGE, Proof, Ring, pages_for};
use crate::ids::PartitionId;
use crate::log::Position;
use crate::storage::replicas::Requester;
use crate::time::{Instant, earliest};

/// A block holds at most this many bytes of frames, and at most a sixteenth of the ring, which bounds the time of a
/// sync. It always takes at least one frame.
const BLOCK_BYTES_MAX: usize = 8 << 20;
const BLOCKS_PER_RING: u64 = 16;
/// Connections that send much wait while this many frames are staged. Releasing a frame takes some microseconds.
const CHANGES_STAGED: usize = 10_000;
/// Pages kept for blocks without frames: two that free other blocks, because the ring's first page may free nothing,
/// and one to spare.
const LAST_PAGES: u64 = 3;
/// The pause after a failed write-behind, checkpoint write or growth.
pub const RETRY_AFTER_MS: u64 = 500;

/// What takes effect when the block with a partition's staged frames is durable.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Change {
    /// The partition's first frame.
    Created,
    /// Batches up to this position.
    Batches(Position),
    /// A new log start, and the request that waits for it.
    LogStart(i64, Option<Requester>),
    /// A truncation that begins this generation.
    Truncated(u32),
    /// A truncation, a filler batch up to this position, and a log start there.
    Restarted(Position),
    /// A change that is already in effect in memory.
    Noted,
    /// A copy of the tail up to this position.
    Carried(Position),
    /// The partition is dropped, and its directory may be removed.
    Dropped,
    /// The journal's first block. It has no frame and belongs to no partition.
    Founded,
}

/// One staged change, and its share of the staged pieces.
#[derive(Clone, Copy, Debug)]
struct Staged {
    id: PartitionId,
    change: Change,
    pieces: usize,
    bytes: usize,
}

/// Extension of the journal file (`file.rs`).
#[derive(Clone, Debug, Default)]
struct Growth {
    is_running: bool,
    /// The end of the pause after a full disk, or `Instant(0)`.
    paused_until: Instant,
}

/// The logs whose batches bypass the journal (`write_through.rs`).
#[derive(Clone, Debug)]
struct WriteThrough {
    /// `Limits::through_bytes`, or `u64::MAX` if write-through is off.
    min_bytes: u64,
    /// Logs that may have `min_bytes` staged.
    due: BTreeSet<PartitionId>,
    /// Operations in flight, including those of dropped logs.
    ops: usize,
}

/// The block in flight.
#[derive(Clone, Debug)]
struct Block {
    seq: u64,
    tail: u64,
    proof: Proof,
    synced: bool,
    changes: Vec<(PartitionId, Change)>,
}

/// The frames for one block, and the page where it goes.
#[derive(Debug)]
struct Frames {
    page: u64,
    pieces: Vec<Bytes>,
    changes: Vec<(PartitionId, Change)>,
}

/// The write side of a shard's journal.
#[derive(Clone, Debug)]
pub struct Journal {
    path: Path,
    ring: Ring,
    incarnation: u64,
    staged: Vec<Bytes>,
    staged_bytes: usize,
    changes: VecDeque<Staged>,
    in_flight: Option<Block>,
    /// Blocks before this one are no longer needed.
    tail: u64,
    /// The newest block whose durability a later block attests.
    attested: u64,
    /// The newest block that may hold an extent.
    extents_to: u64,
    /// When an idle shard writes the block that attests its last one.
    attest_at: Option<Instant>,
    /// A request or a staged frame waits for space.
    is_waited_for: bool,
    growth: Growth,
    wipe: Wipe,
    through: WriteThrough,
}

impl Journal {
    /// A journal without space. Recovery attaches the ring.
    pub fn new(config: &Config) -> Journal {
        // The metadata log is never written through.
        let min_bytes =
            Some(config.limits.through_bytes).filter(|it| *it > 0 && !config.is_quorum());
        Journal {
            path: format!("journal/{}.ring", config.shard_name()).into(),
            ring: Ring::fresh(0, 0),
            incarnation: 0,
            staged: Vec::new(),
            staged_bytes: 0,
            changes: VecDeque::new(),
            in_flight: None,
            tail: 1,
            attested: 0,
            extents_to: 0,
            attest_at: None,
            is_waited_for: false,
            growth: Growth::default(),
            wipe: Wipe::default(),
            through: WriteThrough {
                min_bytes: min_bytes.unwrap_or(u64::MAX),
                due: BTreeSet::new(),
                ops: 0,
            },
        }
    }

    /// Continues a new or recovered ring. `incarnation` is drawn at random at every start.
    fn attach(&mut self, ring: Ring, incarnation: u64) {
        self.tail = ring.live().front().map_or(1, |block| block.seq);
        (self.ring, self.incarnation) = (ring, incarnation);
    }

    /// Maps a block to the wall time of its write. A block that is not written yet gets `now_ms`.
    pub fn write_times(&self, now_ms: i64) -> impl Fn(u64) -> i64 + '_ {
        move |seq| self.ring.written_ms(seq).unwrap_or(now_ms)
    }

    /// Records whether a request waits for space in this turn.
    pub fn set_waited_for(&mut self, by_request: bool) {
        self.is_waited_for = by_request || self.is_stuck();
    }

    pub fn is_waited_for(&self) -> bool {
        self.is_waited_for
    }

    /// Whether the ring should be freed or grown now.
    pub fn needs_space(&self) -> bool {
        self.is_half_full() || self.is_waited_for
    }

    /// Whether old blocks must be freed now, for space or for a wipe.
    pub fn needs_freeing(&self) -> bool {
        self.needs_space() || self.wipe.horizon().is_some()
    }

    pub fn is_growing(&self) -> bool {
        self.growth.is_running
    }

    /// Forgets a pause that is over, so that it is no longer a deadline.
    pub fn end_elapsed_pause(&mut self, now: Instant) {
        if self.growth.paused_until <= now {
            self.growth.paused_until = Instant(0);
        }
    }

    /// The next attestation or growth attempt that could run when it is due.
    pub fn deadline(&self) -> Option<Instant> {
        let is_free = !self.is_writing();
        let attest = self
            .attest_at
            .filter(|_| is_free && self.owes_attestation());
        let growth = Some(self.growth.paused_until).filter(|until| until.0 > 0);
        earliest([attest, growth])
    }

    /// Whether every frame is synced and attested, and no other write is in flight.
    pub fn is_at_rest(&self) -> bool {
        let is_written = self.unfinished() == 0 && self.through.ops == 0 && !self.wipe.is_writing();
        is_written && !self.owes_attestation()
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn wipe(&self) -> &Wipe {
        &self.wipe
    }

    pub fn ring(&self) -> &Ring {
        &self.ring
    }

    /// See [`Ring::clamp_future_times`].
    pub fn clamp_future_times(&mut self, now_ms: i64) {
        self.ring.clamp_future_times(now_ms);
    }

    pub fn stage(
        &mut self,
        id: PartitionId,
        pieces: impl IntoIterator<Item = Bytes>,
        change: Change,
    ) {
        let before = self.staged.len();
        let size = self.staged_bytes;
        for piece in pieces {
            self.staged_bytes += piece.len();
            self.staged.push(piece);
        }
        let pieces = self.staged.len() - before;
        let bytes = self.staged_bytes - size;
        self.changes.push_back(Staged {
            id,
            change,
            pieces,
            bytes,
        });
    }

    pub fn has_staged(&self) -> bool {
        !self.changes.is_empty()
    }

    /// The staged changes, in order.
    fn staged(&self) -> impl Iterator<Item = (PartitionId, Change)> + '_ {
        self.changes.iter().map(|it| (it.id, it.change))
    }

    /// Replaces the staged batch frames of this partition by the extents that `extent_of` returns. Returns the bytes
    /// saved.
    fn shrink(
        &mut self,
        id: PartitionId,
        extent_of: impl Fn(Position) -> Option<[Bytes; 2]>,
    ) -> u64 {
        let mut at = 0;
        let before = self.staged_bytes;
        for staged in &mut self.changes {
            let extent = match staged.change {
                Change::Batches(to) if staged.id == id && staged.pieces == 2 => extent_of(to),
                _ => None,
            };
            if let Some(extent) = extent {
                self.staged_bytes -= staged.bytes - extent[0].len();
                staged.bytes = extent[0].len();
                self.staged[at..at + 2].clone_from_slice(&extent);
            }
            at += staged.pieces;
        }
        (before - self.staged_bytes) as u64
    }

    /// Whether recovery could find an extent.
    fn has_extents(&self) -> bool {
        let oldest = self.ring.live().front();
        oldest.is_some_and(|it| it.seq <= self.extents_to)
    }

    /// The sequence number of the block in flight.
    fn writing(&self) -> Option<u64> {
        self.in_flight.as_ref().map(|it| it.seq)
    }

    fn is_writing(&self) -> bool {
        self.in_flight.is_some()
    }

    /// The oldest block whose write has not completed.
    pub fn open_seq(&self) -> u64 {
        self.in_flight
            .as_ref()
            .map_or(self.ring.next_seq(), |block| block.seq)
    }

    /// The size in pages of the next block, leaving `kept` pages free. 0 if the first staged frame does not fit.
    fn pages_to_take(&self, kept: u64) -> u64 {
        let first = pages_for(self.changes.front().map_or(0, |it| it.bytes) as u64);
        let at_head = self.ring.largest_block(kept);
        let (_, at_start) = self.ring.free_runs();
        let at_start = at_start.saturating_sub(kept);
        let wanted = self.wanted_pages();
        // Wrapping to the ring's start saves a sync, and wastes the pages before its end.
        let is_spacious = self
            .ring
            .leaves_free(wanted, kept.max(self.ring.capacity() / 8));
        let fits = [at_head, at_start].into_iter().find(|run| *run >= first);
        if is_spacious {
            wanted
        } else {
            fits.unwrap_or(0).min(wanted)
        }
    }

    /// The size in pages of the next block if space were no limit.
    fn wanted_pages(&self) -> u64 {
        let first = self.changes.front().map_or(0, |it| it.bytes);
        pages_for(self.staged_bytes.min(self.block_bytes_max()).max(first) as u64)
    }

    /// Whether the first staged frame must wait for the ring to be freed.
    fn is_stuck(&self) -> bool {
        self.has_staged() && self.pages_to_take(LAST_PAGES) == 0
    }

    /// Takes up to `most` staged changes for the next block, as far as they fit.
    fn take_frames(&mut self, most: usize) -> Option<Frames> {
        if most == 0 || !self.has_staged() {
            return None;
        }
        let pages = self.pages_to_take(LAST_PAGES);
        let page = self.ring.find_space(pages).filter(|_| pages > 0)?;
        Some(self.take_staged(page, (pages * PAGE) as usize - BLOCK_HEADER, most))
    }

    /// Finds a page for a block without frames. Only a `needed` block may use the last eighth of the ring.
    fn empty_block(&self, needed: bool) -> Option<Frames> {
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
        let mut count = 0;
        let mut size = 0;
        let mut changes = Vec::with_capacity(self.changes.len().min(most));
        while let Some(&Staged {
            id,
            change,
            pieces,
            bytes,
        }) = self.changes.front()
        {
            if size + bytes > limit || changes.len() == most {
                break;
            }
            count += pieces;
            size += bytes;
            changes.push((id, change));
            self.changes.pop_front();
        }
        self.staged_bytes -= size;
        let rest = self.staged.split_off(count);
        let is_owned = self.has_staged() || (rest.is_empty() && self.staged_bytes == 0);
        assert!(is_owned, "staged frames belong to no change");
        Frames {
            page,
            pieces: std::mem::replace(&mut self.staged, rest),
            changes,
        }
    }

    /// Unstages one tail that was to be carried forward, if frames are waiting for space. That copy would delay the
    /// frames behind it. It would also block the write-behind that may free the space for the frames before it.
    fn take_back_carry(&mut self) -> Option<PartitionId> {
        if !self.is_stuck() {
            return None;
        }
        let mut changes = self.changes.iter();
        let at = changes.position(|it| matches!(it.change, Change::Carried(_)))?;
        let first: usize = self.changes.range(..at).map(|it| it.pieces).sum();
        let Staged {
            id, pieces, bytes, ..
        } = self.changes.remove(at)?;
        self.staged.drain(first..first + pieces);
        self.staged_bytes -= bytes;
        Some(id)
    }

    /// Builds the next block and returns its write. [`Journal::block_done`] follows.
    fn put_block(
        &mut self,
        frames: Frames,
        sync: bool,
        proof: Proof,
        written_ms: i64,
    ) -> DiskRequest {
        let Frames {
            page,
            pieces,
            changes,
        } = frames;
        assert!(!self.is_writing(), "two blocks in flight");
        assert!(sync || changes.is_empty(), "frames are not synced");
        let tail = self.tail;
        self.attest_at = None;
        self.attested = self.ring.durable_seq();
        let spec = BlockSpec {
            tail,
            proof,
            incarnation: self.incarnation,
            written_ms,
        };
        if pieces.iter().any(|it| may_be_extent(it)) {
            self.extents_to = self.ring.next_seq();
        }
        let oldest = self.ring.live().front().map(|it| it.page);
        let has_frames = !pieces.is_empty();
        let (seq, pieces) = self.ring.next_block(page, pieces, spec);
        self.wipe.written(page..self.ring.next_page(), has_frames);
        let overwrites = oldest.is_some_and(|it| (page..self.ring.next_page()).contains(&it));
        assert!(!overwrites, "a live block is overwritten");
        assert!(tail <= seq, "a block frees itself");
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

    /// Takes the block in flight, whose write has completed.
    fn block_done(&mut self) -> Option<Block> {
        let block = self.in_flight.take()?;
        assert_eq!(block.seq + 1, self.ring.next_seq(), "blocks out of order");
        Some(block)
    }

    /// Records that block `seq` is durable, and frees the blocks before the `tail` that it names.
    fn block_durable(&mut self, seq: u64, tail: u64) {
        self.ring.synced(seq);
        self.ring.release(tail);
    }

    /// Advances the tail to the oldest `needed` block. Returns the tail that the next block will name.
    pub fn move_tail(&mut self, needed: Option<u64>) -> u64 {
        self.tail = needed
            .unwrap_or(u64::MAX)
            .min(self.open_seq())
            .max(self.tail);
        self.tail
    }

    /// Whether a block that names the new tail would free more pages than it takes.
    fn owes_tail(&self) -> bool {
        let live = self.ring.live();
        live.front()
            .is_some_and(|oldest| oldest.seq < self.tail && (live.len() > 1 || oldest.pages > 1))
    }

    /// Whether the last synced block is not attested yet.
    fn owes_attestation(&self) -> bool {
        self.attested < self.ring.durable_seq()
    }

    /// Gives up an attestation for which there is no space.
    fn skip_attestation(&mut self) {
        self.attested = self.ring.durable_seq();
    }

    fn block_bytes_max(&self) -> usize {
        BLOCK_BYTES_MAX.min((self.ring.capacity() * PAGE / BLOCKS_PER_RING) as usize)
    }

    /// Whether a client's batch fits now, without counting on growth. A reserve stays free for deletions and
    /// truncations, which a full disk must not stop.
    ///
    /// A connection that sends much (`large`) leaves another sixteenth to the others. They are then served while the
    /// ring is freed, which takes seconds with tens of thousands of partitions.
    pub fn has_space_for(&self, bytes: usize, large: bool) -> bool {
        let pages = pages_for((self.staged_bytes + bytes) as u64);
        self.ring
            .leaves_free(pages, self.ring.capacity() * (3 + u64::from(large)) / 16)
    }

    /// Whether all staged frames and `bytes` more can be written even if no block is freed. Frames of more than a page
    /// may become several blocks, each ending in a nearly empty page.
    pub fn is_sure_to_write(&self, bytes: usize) -> bool {
        let pages = pages_for((self.staged_bytes + bytes) as u64);
        self.ring.leaves_free(3 * pages - 2, LAST_PAGES)
    }

    /// Whether `bytes` can be carried forward in one block. Only a carry that `frees` the oldest block gets more space
    /// than a client's batch.
    fn has_space_to_carry(&self, bytes: u64, frees: bool) -> bool {
        let pages = pages_for(self.staged_bytes as u64 + bytes);
        let reserve = LAST_PAGES.max(self.ring.capacity() / 16);
        // A block header stores the payload length in 32 bits.
        bytes < u64::from(u32::MAX)
            && self.ring.leaves_free(pages, reserve)
            && (frees || self.has_space_for(bytes as usize, false))
    }

    /// The limit on the sum of all tails that cannot be written behind.
    pub fn carried_bytes_max(&self) -> u64 {
        self.ring.capacity() * PAGE / 8
    }

    /// Whether `bytes` exceed half of that limit.
    pub fn is_much_to_carry(&self, bytes: u64) -> bool {
        bytes > self.carried_bytes_max() / 2
    }

    /// Whether two full blocks, or very many frames, are staged. The disk then always has a next block, and a new frame
    /// does not wait behind many.
    pub fn has_enough_staged(&self) -> bool {
        self.staged_bytes > 2 * self.block_bytes_max() || self.changes.len() > CHANGES_STAGED
    }

    /// The bytes that admin requests may stage, or `None`. They get the first sixth of the reserve. A request that
    /// `frees_space` gets four sixths, because nothing else helps on a full disk.
    pub fn admin_space(&self, frees_space: bool) -> Option<u64> {
        self.space_beside(if frees_space { 4 } else { 10 })
    }

    /// The bytes for the commits of pointers. They leave half of the reserve for deletions to those.
    pub fn pointer_space(&self) -> Option<u64> {
        self.space_beside(7)
    }

    /// The bytes that leave so many 64ths of the ring free.
    fn space_beside(&self, reserve: u64) -> Option<u64> {
        let capacity = self.ring.capacity();
        let kept = LAST_PAGES.max(capacity * reserve / 64);
        let staged = pages_for(self.staged_bytes as u64);
        let left = capacity.saturating_sub(self.used() + kept + staged);
        // The result may overshoot by a few pages.
        let few = capacity / 256 + 1;
        self.ring
            .leaves_free(staged, kept)
            .then_some((left + few) * PAGE)
    }

    /// The pages that no block can take now. This includes pages added while the ring was wrapped, which cannot be
    /// reached before the oldest block is free.
    pub fn used(&self) -> u64 {
        let (at_head, at_start) = self.ring.free_runs();
        self.ring.capacity().saturating_sub(at_head + at_start)
    }

    /// Whether more than half of the ring is in use.
    pub fn is_half_full(&self) -> bool {
        self.used() * 2 > self.ring.capacity()
    }

    /// The number of staged changes, plus one for a block in flight.
    pub fn unfinished(&self) -> usize {
        self.changes.len() + usize::from(self.is_writing())
    }
}

#[cfg(test)]
mod tests;
