//! The journal as a shard drives it: frames that are staged, and what becomes of them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;

use super::dropped::Dropping;
use crate::disk::Path;
use crate::ids::PartitionId;
use crate::log::journal::{pages_for, Ring, PAGE};
use crate::time::Instant;

/// Write-behind jobs at a time: so many, and one more for so many pages of the ring, as all their
/// manifests must fit into its last eighth.
const JOBS_MIN: usize = 32;
const PAGES_PER_JOB: u64 = 64;
/// A block holds at most this many bytes of frames, and at most a part of the ring, so that a sync
/// never grows without bound; but always one frame.
const BLOCK_BYTES_MAX: usize = 8 << 20;
const BLOCKS_PER_RING: u64 = 16;
/// Large asks wait while so many frames are staged: each takes some microseconds once it is durable.
const CHANGES_STAGED: usize = 10_000;
/// After a failed write-behind or growth the next try waits this long.
pub const RETRY_AFTER_MS: u64 = 500;

/// What a staged frame changes once its block is durable.
#[derive(Clone, Debug, PartialEq)]
pub enum StagedChange {
    /// Batches up to this offset.
    Batches(PartitionId, i64),
    /// The partition's first frame.
    Created(PartitionId),
    /// A manifest.
    Manifest {
        /// Which partition's.
        id: PartitionId,
        /// Batches below it are in segments, or below the log start.
        end: i64,
        /// It completes a write-behind.
        job: bool,
        /// Segments that it does not list any more.
        dropped: BTreeSet<i64>,
    },
    /// A new log start, and the ask that waits for it.
    LogStart(PartitionId, i64, Option<(u64, u32)>),
    /// The partition's tail once more, and a manifest.
    Carried {
        /// Which partition's.
        id: PartitionId,
        /// From this offset on.
        base: i64,
        /// Up to this one.
        end: i64,
        /// Segments that the manifest does not list any more.
        dropped: BTreeSet<i64>,
    },
    /// The partition came from another shard.
    Arrived(PartitionId),
    /// The partition went to another shard.
    MovedOut(PartitionId),
    /// The partition is gone; its folder may go.
    Dropped(PartitionId),
    /// The journal's first block: it exists from here on.
    Founded,
    /// Ledger records below this offset.
    Ledger(i64),
    /// A ledger snapshot.
    Snapshot,
}

impl StagedChange {
    /// The partition whose frames these are, if they are one's.
    pub fn partition(&self) -> Option<PartitionId> {
        match self {
            StagedChange::Batches(id, _)
            | StagedChange::Created(id)
            | StagedChange::Manifest { id, .. }
            | StagedChange::LogStart(id, ..)
            | StagedChange::Carried { id, .. }
            | StagedChange::Arrived(id)
            | StagedChange::MovedOut(id)
            | StagedChange::Dropped(id) => Some(*id),
            StagedChange::Founded | StagedChange::Ledger(_) | StagedChange::Snapshot => None,
        }
    }
}

/// A block on its way to the disk.
#[derive(Clone, Debug)]
pub struct InFlight {
    pub seq: u64,
    pub tail: u64,
    pub synced: bool,
    pub changes: Vec<StagedChange>,
}

/// The journal as the shard drives it.
#[derive(Clone, Debug)]
pub struct Journal {
    pub path: Path,
    pub ring: Ring,
    pub staged: Vec<Bytes>,
    pub staged_bytes: usize,
    /// What each staged frame changes, with its pieces and bytes.
    pub changes: VecDeque<(StagedChange, usize, usize)>,
    pub in_flight: Option<InFlight>,
    pub growing: bool,
    pub no_growth_until: Instant,
    pub no_jobs_until: Instant,
    /// Partitions of which the last write-behind failed, and not for want of space.
    pub failing: BTreeSet<PartitionId>,
    pub tail: u64,
    /// Blocks before this one are being freed.
    pub horizon: u64,
    pub attested: u64,
    pub attest_at: Option<Instant>,
    /// Written and acknowledged, not synced: of topics that opted out.
    pub unsynced: BTreeMap<PartitionId, i64>,
    pub dropping: Dropping,
    /// When that must be synced (`flush.ms`).
    pub flush_at: Option<Instant>,
    pub jobs: usize,
    /// Jobs whose files wait to be synced together.
    pub written: Vec<PartitionId>,
    pub disk_full: bool,
    /// So many segments may yet be begun: the manifests have room for no more.
    pub rolls_left: u64,
    /// There were none when that was last looked at.
    pub segments_grow: bool,
}

impl Journal {
    pub fn new(path: Path, ring: Ring) -> Journal {
        let tail = ring.live.front().map_or(1, |block| block.seq);
        Journal {
            path,
            ring,
            staged: Vec::new(),
            staged_bytes: 0,
            changes: VecDeque::new(),
            in_flight: None,
            growing: false,
            no_growth_until: Instant(0),
            no_jobs_until: Instant(0),
            failing: BTreeSet::new(),
            tail,
            horizon: 0,
            attested: 0,
            attest_at: None,
            unsynced: BTreeMap::new(),
            dropping: Dropping::default(),
            flush_at: None,
            jobs: 0,
            written: Vec::new(),
            disk_full: false,
            rolls_left: u64::MAX,
            segments_grow: false,
        }
    }

    pub fn stage(&mut self, pieces: impl IntoIterator<Item = Bytes>, change: StagedChange) {
        let (before, size) = (self.staged.len(), self.staged_bytes);
        for piece in pieces {
            self.staged_bytes += piece.len();
            self.staged.push(piece);
        }
        let (pieces, bytes) = (self.staged.len() - before, self.staged_bytes - size);
        self.changes.push_back((change, pieces, bytes));
    }

    /// These manifests go first: what frees the ring's oldest block must not stand behind frames
    /// that take its last pages. A manifest speaks of all that its partition has appended, so it never goes
    /// before a frame of its own; but a log start on its way stands in it too, and says the same once more.
    pub fn bring_first(&mut self, wanted: impl Fn(&StagedChange) -> bool) {
        let mut before = BTreeSet::new();
        let (mut first, mut rest) = (Vec::new(), Vec::new());
        let mut staged = std::mem::take(&mut self.staged).into_iter();
        for (change, pieces, bytes) in std::mem::take(&mut self.changes) {
            let frames: Vec<Bytes> = staged.by_ref().take(pieces).collect();
            let of = change.partition();
            let goes = wanted(&change) && of.is_none_or(|id| !before.contains(&id));
            let again = matches!(change, StagedChange::LogStart(..));
            before.extend(of.filter(|_| !goes && !again));
            let list = if goes { &mut first } else { &mut rest };
            list.push(((change, pieces, bytes), frames));
        }
        for (change, frames) in first.into_iter().chain(rest) {
            self.changes.push_back(change);
            self.staged.extend(frames);
        }
    }

    /// The staged frames, from the first on, that fit into a block of `limit` bytes.
    pub fn take_staged(&mut self, limit: usize) -> (Vec<Bytes>, Vec<StagedChange>) {
        let (mut count, mut size, mut changes) = (0, 0, Vec::new());
        while let Some((_, pieces, bytes)) = self.changes.front() {
            if size + bytes > limit {
                break;
            }
            count += pieces;
            size += bytes;
            changes.extend(self.changes.pop_front().map(|(change, ..)| change));
        }
        self.staged_bytes -= size;
        let rest = self.staged.split_off(count);
        (std::mem::replace(&mut self.staged, rest), changes)
    }

    pub fn block_bytes_max(&self) -> usize {
        BLOCK_BYTES_MAX.min((self.ring.capacity * PAGE / BLOCKS_PER_RING) as usize)
    }

    /// Bytes of frames that the next block is to hold.
    pub fn next_block_bytes(&self) -> usize {
        let first = self.changes.front().map_or(0, |(_, _, bytes)| *bytes);
        self.staged_bytes.min(self.block_bytes_max()).max(first)
    }

    /// Pages of the next block where few are left, of the `whole` that is staged: at the ring's head
    /// while the first frame fits there, so that none are lost before its end; and not the very last
    /// page, which is for telling what others have freed, unless this block tells so itself.
    pub fn last_pages(&self, whole: u64) -> u64 {
        let (at_head, at_start) = self.ring.runs();
        let first = self.changes.front().map_or(0, |(_, _, bytes)| *bytes);
        let kept = u64::from(!self.owes_tail());
        let next_page = at_head.saturating_sub(kept.saturating_sub(at_start));
        match pages_for(first as u64) <= next_page {
            true => whole.min(next_page),
            false => whole.min(at_start.saturating_sub(kept)),
        }
    }

    /// Room for client batches now. A reserve is kept back for manifests, starts and metadata:
    /// without it a full ring could never be freed. Room that the ring may yet grow by does not count.
    /// Connections that ask for much leave a sixteenth of the ring to others, which are served while it is being
    /// freed: that takes 15 s where 49,000 partitions are to be written behind.
    pub fn has_room_for(&self, bytes: usize, large: bool) -> bool {
        let pages = pages_for((self.staged_bytes + bytes) as u64);
        let reserve = self.ring.capacity * 3 / 16;
        let others = if large { self.ring.capacity / 16 } else { 0 };
        self.ring.leaves(pages, reserve + others)
    }

    /// The next two blocks are full, or hold as much as is soon released: the disk always has the next one, and
    /// what comes now does not wait for many.
    pub fn has_enough_staged(&self) -> bool {
        self.staged_bytes > 2 * self.block_bytes_max() || self.changes.len() > CHANGES_STAGED
    }

    /// Room for what an administrator asks for, if there is some, in bytes: of a reserve of six parts the first, and
    /// the second too for what `frees_room` itself, as nothing else helps where the disk is full. The rest takes a
    /// snapshot of all metadata, which alone frees the blocks that it stood in before.
    pub fn admin_room(&self, frees_room: bool) -> Option<u64> {
        let capacity = self.ring.capacity;
        let kept = capacity * if frees_room { 4 } else { 5 } / 32;
        let staged = pages_for(self.staged_bytes as u64);
        let left = capacity.saturating_sub(self.used() + kept + staged);
        // A few pages need not be counted.
        let few = capacity / 256 + 1;
        self.ring
            .leaves(staged, kept)
            .then_some((left + few) * PAGE)
    }

    /// What is staged is on its way; more of it would only wait behind it.
    pub fn is_crowded(&self) -> bool {
        self.staged_bytes > self.block_bytes_max() / 2
    }

    pub fn jobs_max(&self) -> usize {
        JOBS_MIN + (self.ring.capacity / PAGES_PER_JOB) as usize
    }

    /// Pages that no block can take now. Those behind a ring's end that it grew by when it had wrapped
    /// already are among them: none is reached before the oldest block is free.
    pub fn used(&self) -> u64 {
        let (at_head, at_start) = self.ring.runs();
        self.ring.capacity.saturating_sub(at_head + at_start)
    }

    /// More than half of the ring is in use: it is time to free or grow it.
    pub fn is_pressed(&self) -> bool {
        self.used() * 2 > self.ring.capacity
    }

    /// Frames that are staged or on their way to the disk, and folders to remove once they are there.
    pub fn unfinished(&self) -> usize {
        let pending = self.in_flight.is_some() || !self.dropping.is_empty();
        self.changes.len() + usize::from(pending)
    }

    /// Blocks that hold nothing needed any more are not yet said to be free.
    pub fn owes_tail(&self) -> bool {
        let freed = self.ring.live.front();
        freed.is_some_and(|oldest| oldest.seq < self.tail)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::journal::{BlockPlace, BLOCK_HEADER, FIRST_PAGE};

    /// A journal of 64 pages whose needed blocks begin at a page, the next one to be written at another.
    fn journal(oldest: u64, next_page: u64) -> Journal {
        let mut ring = Ring::fresh(9, 64);
        ring.hold(BlockPlace {
            seq: 7,
            page: oldest,
            pages: 1,
            written_ms: 0,
        });
        ring.next_page = next_page;
        Journal::new("journal/shard-0.ring".into(), ring)
    }

    #[test]
    fn what_frees_goes_first_but_never_before_frames_of_its_own_partition() {
        let id = |index| PartitionId {
            topic: crate::ids::Uuid([7; 16]),
            index,
        };
        let manifest = |index| StagedChange::Manifest {
            id: id(index),
            end: 1,
            job: false,
            dropped: BTreeSet::new(),
        };
        let mut journal = journal(9, 60);
        let piece = |byte: u8| Bytes::from(vec![byte; usize::from(byte)]);
        journal.stage([piece(1), piece(2)], StagedChange::Batches(id(1), 5));
        journal.stage([piece(3)], manifest(2));
        journal.stage([piece(4)], StagedChange::Batches(id(3), 5));
        journal.stage([piece(5)], manifest(3));
        journal.stage([piece(7)], StagedChange::LogStart(id(4), 1, None));
        journal.stage([piece(6)], manifest(4));
        let before = journal.staged_bytes;
        for _ in 0..2 {
            journal.bring_first(
                |change| matches!(change, StagedChange::Manifest { id: of, .. } if [id(3), id(4)].contains(of)),
            );
            let staged: Vec<usize> = journal.staged.iter().map(Bytes::len).collect();
            assert_eq!(staged, [6, 1, 2, 3, 4, 5, 7]);
            let changes = journal.changes.iter();
            let changes: Vec<_> = changes
                .map(|(change, n, b)| (change.partition(), *n, *b))
                .collect();
            let of = |index, pieces, bytes| (Some(id(index)), pieces, bytes);
            let expected = [
                of(4, 1, 6),
                of(1, 2, 3),
                of(2, 1, 3),
                of(3, 1, 4),
                of(3, 1, 5),
                of(4, 1, 7),
            ];
            assert_eq!(changes, expected);
        }
        assert_eq!(journal.staged_bytes, before);
    }

    #[test]
    fn pages_that_are_not_reached_before_the_oldest_block_is_free_count_as_used() {
        // The ring grew from 32 pages to 64 after it had wrapped.
        let wrapped = journal(9, 4);
        assert!(wrapped.ring.free_pages() > 32);
        assert_eq!(wrapped.used(), 60);
        assert!(wrapped.is_pressed());
        let straight = journal(4, 9);
        assert_eq!(straight.used(), 64 - 55 - (4 - FIRST_PAGE - 1));
        assert!(!straight.is_pressed());
    }

    #[test]
    fn the_very_last_page_tells_what_is_free_and_none_are_lost_at_the_end() {
        // The oldest block and the head, pages of the first frame and of all, and pages of the block if
        // it tells of freed ones, and if not.
        for (oldest, next_page, first, whole, telling, other) in [
            (9, 60, 1, 9, 4, 4),
            (9, 60, 4, 9, 4, 4),
            // The first frame fits at the start alone.
            (9, 60, 5, 9, 6, 5),
            (9, 60, 5, 5, 5, 5),
            (9, 60, 6, 9, 6, 5),
            // Only the head is left, or only the start.
            (3, 60, 1, 9, 4, 3),
            (3, 63, 1, 9, 1, 0),
            (9, 64, 1, 9, 6, 5),
            (4, 64, 1, 9, 1, 0),
            (9, 7, 1, 9, 1, 0),
            (FIRST_PAGE, 64, 1, 1, 0, 0),
        ] {
            let mut journal = journal(oldest, next_page);
            let bytes = (first * PAGE) as usize - BLOCK_HEADER;
            journal.stage([Bytes::from(vec![0; bytes])], StagedChange::Snapshot);
            let of = |journal: &Journal| journal.last_pages(whole);
            assert_eq!(of(&journal), other, "{oldest} {next_page} {first} {whole}");
            journal.tail = 8;
            assert_eq!(
                of(&journal),
                telling,
                "{oldest} {next_page} {first} {whole}"
            );
        }
    }
}
