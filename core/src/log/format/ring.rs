//! The journal ring: where blocks go, and which room is free.
//!
//! The file is two header pages and then a ring of 4 KiB pages. A block is a 104-byte header and
//! frames, padded to whole pages, and never wraps. A block that holds a frame still needed is never
//! overwritten. The ring starts small and grows at its end while it is not wrapped.
//!
//! The header says how long the file is, so that one cut short is refused: blocks that are gone from its
//! end would look like blocks that never were. When the ring grows the file does first, then one copy of
//! the header and then the other say so, and only then the new pages are used.

use bytes::{BufMut, Bytes, BytesMut};
use std::collections::VecDeque;

use crate::ids::Uuid;

/// Bytes of a page.
pub const PAGE: u64 = 4096;
/// First page of the ring: pages 0 and 1 are two copies of the file's header.
pub const FIRST_PAGE: u64 = 2;
/// Bytes of a block's header.
pub const BLOCK_HEADER: usize = 104;
/// Marks a block.
pub const BLOCK_MAGIC: u32 = 0x5ed1_0b10;
/// Marks the file's header page.
pub const FILE_MAGIC: u64 = 0x5345_4544_4c4f_474a;
/// Version of the journal's format: `docs/formats.md`.
pub const FORMAT_VERSION: u32 = 9;

/// The first bytes of a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Extent {
    /// How many.
    pub len: u64,
    /// Their checksum.
    pub crc: u32,
}

/// How much of the checkpoint log counts. It was synced before a block says so.
///
/// design.md has a frame for it. In the header, the block that frees others proves what replaces them, so a full
/// ring is freed with one page.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Proof {
    /// Number of the newer file, one up per compaction; 0 before there is any.
    pub file: u32,
    /// Of the file before it: nothing, once a compaction is over.
    pub older: Extent,
    /// Of the newer file.
    pub newer: Extent,
}

/// What a block says beside its frames.
#[derive(Clone, Copy, Debug, Default)]
pub struct BlockSpec {
    /// See [`BlockHeader::tail`].
    pub tail: u64,
    /// See [`BlockHeader::proof`].
    pub proof: Proof,
    /// See [`BlockHeader::unsynced_acks`].
    pub unsynced_acks: bool,
    /// See [`BlockHeader::incarnation`].
    pub incarnation: u64,
    /// See [`BlockPlace::written_ms`].
    pub written_ms: i64,
}

/// Where a live block stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockPlace {
    /// Sequence, one up per block.
    pub seq: u64,
    /// First page.
    pub page: u64,
    /// Pages.
    pub pages: u64,
    /// Wall time when it was written, ms: what it holds was appended no later, and hardly sooner.
    pub written_ms: i64,
}

/// The header of a block, as written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockHeader {
    /// Which ring: drawn at random when the file was made.
    pub ring: u64,
    /// Sequence.
    pub seq: u64,
    /// Payload bytes after the header.
    pub payload: u32,
    /// Checksum of the payload.
    pub payload_crc: u32,
    /// The previous block's [`BlockHeader::link`].
    pub previous: u32,
    /// Drawn anew at every start: a block that was cut off by an earlier recovery never links to one
    /// written since, even if both look the same otherwise.
    pub incarnation: u64,
    /// Every block up to this sequence was durable when this one was written.
    pub attested: u64,
    /// Blocks before this sequence are no longer needed.
    pub tail: u64,
    /// What stands in for them.
    pub proof: Proof,
    /// Blocks after this one may hold what was acknowledged without a sync, for a topic that opted
    /// out. A clean stop ends with a block that says no.
    pub unsynced_acks: bool,
    /// See [`BlockPlace::written_ms`].
    pub written_ms: i64,
}

impl BlockHeader {
    /// Its bytes.
    pub fn encode(&self) -> [u8; BLOCK_HEADER] {
        let mut out = BytesMut::with_capacity(BLOCK_HEADER);
        out.put_u32(BLOCK_MAGIC);
        out.put_u64(self.ring);
        out.put_u64(self.seq);
        out.put_u32(self.payload);
        out.put_u32(self.payload_crc);
        out.put_u32(self.previous);
        out.put_u64(self.incarnation);
        out.put_u64(self.attested);
        out.put_u64(self.tail);
        out.put_u8(u8::from(self.unsynced_acks));
        out.put_i64(self.written_ms);
        out.put_u32(self.proof.file);
        for extent in [self.proof.older, self.proof.newer] {
            out.put_u64(extent.len);
            out.put_u32(extent.crc);
        }
        out.put_bytes(0, BLOCK_HEADER - 4 - out.len());
        let crc = crc32c::crc32c(&out);
        out.put_u32(crc);
        let mut bytes = [0; BLOCK_HEADER];
        bytes.copy_from_slice(&out);
        bytes
    }

    /// The header at the start of a page, or `None` if there is none.
    pub fn decode(page: &[u8]) -> Option<BlockHeader> {
        use bytes::Buf;
        let mut bytes = page.get(..BLOCK_HEADER)?;
        let (fields, crc) = bytes.split_at(BLOCK_HEADER - 4);
        // Most pages are not the first of a block: the magic tells so at once.
        if bytes.get_u32() != BLOCK_MAGIC || crc != crc32c::crc32c(fields).to_be_bytes() {
            return None;
        }
        let extent = |bytes: &mut &[u8]| Extent {
            len: bytes.get_u64(),
            crc: bytes.get_u32(),
        };
        Some(BlockHeader {
            ring: bytes.get_u64(),
            seq: bytes.get_u64(),
            payload: bytes.get_u32(),
            payload_crc: bytes.get_u32(),
            previous: bytes.get_u32(),
            incarnation: bytes.get_u64(),
            attested: bytes.get_u64(),
            tail: bytes.get_u64(),
            unsynced_acks: bytes.get_u8() == 1,
            written_ms: bytes.get_i64(),
            proof: Proof {
                file: bytes.get_u32(),
                older: extent(&mut bytes),
                newer: extent(&mut bytes),
            },
        })
    }

    /// What the next block says to name this one as its predecessor: the header's checksum. One over
    /// the header and that checksum tells little: it has 65,536 values.
    pub fn link(&self) -> u32 {
        let bytes = self.encode();
        let (_, crc) = bytes.split_at(BLOCK_HEADER - 4);
        crc.iter()
            .fold(0, |link, byte| link << 8 | u32::from(*byte))
    }

    /// Pages the block takes.
    pub fn pages(&self) -> u64 {
        pages_for(u64::from(self.payload))
    }
}

/// Pages of a block with this much payload.
pub fn pages_for(payload: u64) -> u64 {
    (payload + BLOCK_HEADER as u64).div_ceil(PAGE)
}

/// Who a journal must belong to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner {
    /// Cluster.
    pub cluster: Uuid,
    /// Data folder.
    pub directory: Uuid,
    /// Shard.
    pub shard: u16,
}

/// Bytes that a file's header begins with in every version, a checksum over them next: an older or a newer
/// build can tell that it is a journal, whose, and of which version.
pub const FILE_PRELUDE: usize = 54;
/// Bytes of a file's header, a checksum over all of them next.
pub const FILE_HEADER: usize = 66;

/// The file's header page, of a ring of so many pages (the two copies of the header among them).
pub fn file_header(ring: u64, pages: u64, owner: &Owner) -> Bytes {
    let mut out = BytesMut::with_capacity(PAGE as usize);
    out.put_u64(FILE_MAGIC);
    out.put_u32(FORMAT_VERSION);
    out.put_u64(ring);
    out.put_slice(&owner.cluster.0);
    out.put_slice(&owner.directory.0);
    out.put_u16(owner.shard);
    let crc = crc32c::crc32c(&out);
    out.put_u32(crc);
    out.put_u64(pages);
    let crc = crc32c::crc32c(&out);
    out.put_u32(crc);
    out.put_bytes(0, PAGE as usize - out.len());
    out.freeze()
}

/// The write side of the ring. No live block is overwritten.
#[derive(Clone, Debug)]
pub struct Ring {
    id: u64,
    capacity: u64,
    next_page: u64,
    next_seq: u64,
    /// The last block's link.
    previous: u32,
    durable_seq: u64,
    live: VecDeque<BlockPlace>,
    /// Pages of the live blocks.
    used: u64,
}

impl Ring {
    /// A ring just made, `capacity` pages long.
    pub fn fresh(id: u64, capacity: u64) -> Ring {
        Ring {
            id,
            capacity,
            next_page: FIRST_PAGE,
            next_seq: 1,
            previous: 0,
            durable_seq: 0,
            live: VecDeque::new(),
            used: 0,
        }
    }

    /// See [`BlockHeader::ring`].
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Pages of the file, headers included.
    pub fn capacity(&self) -> u64 {
        self.capacity
    }

    /// Next page to write.
    pub fn next_page(&self) -> u64 {
        self.next_page
    }

    /// Sequence of the next block.
    pub fn next_seq(&self) -> u64 {
        self.next_seq
    }

    /// Highest sequence known to be durable.
    pub fn durable_seq(&self) -> u64 {
        self.durable_seq
    }

    /// Live blocks, oldest first.
    pub fn live(&self) -> &VecDeque<BlockPlace> {
        &self.live
    }

    /// The file durably has so many pages.
    pub fn grown(&mut self, capacity: u64) {
        self.capacity = self.capacity.max(capacity);
    }

    /// The blocks up to this one are durable, as far as there are any.
    pub fn synced(&mut self, seq: u64) {
        self.durable_seq = seq.clamp(self.durable_seq, self.next_seq - 1);
    }

    /// This block at this page is the newest.
    pub(in crate::log) fn hold(&mut self, header: &BlockHeader, page: u64, written_ms: i64) {
        let (seq, pages) = (header.seq, header.pages());
        self.used += pages;
        self.live.push_back(BlockPlace {
            seq,
            page,
            pages,
            written_ms,
        });
        (self.next_page, self.next_seq, self.previous) = (page + pages, seq + 1, header.link());
    }

    /// Pages that hold nothing needed; a block may still not fit, as it never wraps.
    pub fn free_pages(&self) -> u64 {
        (self.capacity - FIRST_PAGE).saturating_sub(self.used)
    }

    /// Free pages in a row: at the head, and those reached by going on at the ring's start.
    pub fn free_runs(&self) -> (u64, u64) {
        let Some(oldest) = self.live.front() else {
            return (self.capacity - FIRST_PAGE, 0);
        };
        // One page stays free so that a full ring is never taken for an empty one.
        if self.next_page > oldest.page {
            let wrapped = (oldest.page - FIRST_PAGE).saturating_sub(1);
            return (self.capacity.saturating_sub(self.next_page), wrapped);
        }
        ((oldest.page - self.next_page).saturating_sub(1), 0)
    }

    /// True if blocks of `pages` in all, cut anywhere between frames, leave `reserve` pages free.
    pub fn leaves_free(&self, pages: u64, reserve: u64) -> bool {
        let (at_head, at_start) = self.free_runs();
        let at_once = pages <= at_head && at_head - pages + at_start >= reserve;
        at_once || pages + reserve <= at_start
    }

    /// Pages of the largest block at the head that leaves `reserve` pages free.
    pub fn largest_block(&self, reserve: u64) -> u64 {
        let (at_head, at_start) = self.free_runs();
        at_head.min((at_head + at_start).saturating_sub(reserve))
    }

    /// The page where a block of `pages` can go now.
    pub fn find_space(&self, pages: u64) -> Option<u64> {
        let Some(oldest) = self.live.front() else {
            // Nothing is needed: anywhere will do, but not over the newest attestation.
            let at = if self.next_page + pages <= self.capacity {
                self.next_page
            } else {
                FIRST_PAGE
            };
            return (at + pages <= self.capacity).then_some(at);
        };
        if self.next_page > oldest.page {
            if self.next_page + pages <= self.capacity {
                return Some(self.next_page);
            }
            // One page stays free so that a full ring is never taken for an empty one.
            return (FIRST_PAGE + pages < oldest.page).then_some(FIRST_PAGE);
        }
        (self.next_page + pages < oldest.page).then_some(self.next_page)
    }

    /// True if growing at the end makes room now.
    pub fn can_grow(&self) -> bool {
        self.live
            .front()
            .is_none_or(|oldest| self.next_page > oldest.page)
    }

    /// Blocks that were written later than now were so while the wall clock was ahead: they count as written now.
    pub fn clamp_future_times(&mut self, now_ms: i64) {
        for block in &mut self.live {
            block.written_ms = block.written_ms.min(now_ms);
        }
    }

    /// When this block was written, if it is still live (wall time, ms).
    pub fn written_ms(&self, seq: u64) -> Option<i64> {
        let at = self.live.partition_point(|block| block.seq < seq);
        let block = self.live.get(at).filter(|block| block.seq == seq);
        block.map(|block| block.written_ms)
    }

    /// Build the next block at `page` from frames; the ring moves past it.
    pub fn next_block(
        &mut self,
        page: u64,
        frames: Vec<Bytes>,
        spec: BlockSpec,
    ) -> (u64, Vec<Bytes>) {
        let payload: usize = frames.iter().map(Bytes::len).sum();
        let header = BlockHeader {
            ring: self.id,
            seq: self.next_seq,
            payload: payload as u32,
            payload_crc: super::frame::checksum(&frames),
            previous: self.previous,
            incarnation: spec.incarnation,
            attested: self.durable_seq,
            tail: spec.tail,
            proof: spec.proof,
            unsynced_acks: spec.unsynced_acks,
            written_ms: spec.written_ms,
        };
        let pages = header.pages();
        let padding = pages * PAGE - (BLOCK_HEADER + payload) as u64;
        let mut pieces = Vec::with_capacity(frames.len() + 2);
        pieces.push(Bytes::copy_from_slice(&header.encode()));
        pieces.extend(frames);
        pieces.push(Bytes::from(vec![0; padding as usize]));
        self.hold(&header, page, spec.written_ms);
        (header.seq, pieces)
    }

    /// Blocks before `tail` are no longer needed.
    pub fn release(&mut self, tail: u64) {
        while let Some(block) = self.live.front().filter(|block| block.seq < tail) {
            self.used -= block.pages;
            self.live.pop_front();
        }
    }
}
