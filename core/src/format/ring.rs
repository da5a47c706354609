//! The format of the journal file, and the ring that decides where the next block goes.
//!
//! The file is two header pages followed by a ring of 4 KiB pages. A block is a 104-byte header and frames, padded to
//! whole pages, and never wraps. A block with a frame that is still needed is never overwritten. The ring starts small,
//! and grows at its end while it is not wrapped.
//!
//! The file header records the file's length, so that a shortened file is refused: its lost blocks would otherwise look
//! like blocks that were never written. To grow, the file is extended first, then each header copy is rewritten in
//! turn, and only then are the new pages used.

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
/// Version of the journal's format: see `docs/formats.md`.
pub const FORMAT_VERSION: u32 = 9;

/// A prefix of a checkpoint file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Extent {
    /// Its length in bytes.
    pub len: u64,
    /// Its checksum.
    pub crc: u32,
}

/// The part of the checkpoint log that recovery reads. It was synced before a block records it.
///
/// The proof is in the block header rather than in a frame, so the block that frees others also proves the manifests
/// that replace them, and one page can free a full ring.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Proof {
    /// The number of the newer checkpoint file. It rises with each compaction, and is 0 before the first write.
    pub file: u32,
    /// The valid part of the file before it. It is empty once a compaction is complete.
    pub older: Extent,
    /// The valid part of the newer file.
    pub newer: Extent,
}

/// The header fields that the writer of a block chooses.
#[derive(Clone, Copy, Debug, Default)]
pub struct BlockSpec {
    /// See [`BlockHeader::tail`].
    pub tail: u64,
    /// See [`BlockHeader::proof`].
    pub proof: Proof,
    /// See [`BlockHeader::incarnation`].
    pub incarnation: u64,
    /// See [`BlockPlace::written_ms`].
    pub written_ms: i64,
}

/// The position of a live block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockPlace {
    /// The sequence number, which rises by one per block.
    pub seq: u64,
    /// First page.
    pub page: u64,
    /// Pages.
    pub pages: u64,
    /// The wall time of its write, in ms. Its batches were appended at most a moment earlier.
    pub written_ms: i64,
}

/// The header of a block, as written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockHeader {
    /// The id of the ring, drawn at random when the file was created.
    pub ring: u64,
    /// The sequence number.
    pub seq: u64,
    /// Payload bytes after the header.
    pub payload: u32,
    /// Checksum of the payload.
    pub payload_crc: u32,
    /// The previous block's [`BlockHeader::link`].
    pub previous: u32,
    /// Drawn at random at every start, so a block that an earlier recovery cut off never links to one written since,
    /// even if the two are otherwise identical.
    pub incarnation: u64,
    /// Every block up to this sequence was durable when this one was written.
    pub attested: u64,
    /// Blocks before this sequence are no longer needed.
    pub tail: u64,
    /// The checkpoint entries that replace those blocks.
    pub proof: Proof,
    /// Later blocks may hold batches that were acknowledged without a sync. Only older builds set this.
    pub unsynced_acks: bool,
    /// See [`BlockPlace::written_ms`].
    pub written_ms: i64,
}

impl BlockHeader {
    /// Encodes the header, with its checksum last.
    pub fn encode(&self) -> [u8; BLOCK_HEADER] {
        let mut bytes = [0; BLOCK_HEADER];
        let (fields, crc) = bytes.split_at_mut(BLOCK_HEADER - 4);
        let mut out = &mut fields[..];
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
        crc.copy_from_slice(&crc32c::crc32c(fields).to_be_bytes());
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

    /// The value by which the next block names this one as its predecessor: the header's checksum. A checksum over the
    /// header including that checksum would have only 65,536 values.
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

/// The owner that a journal's file header must name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner {
    /// Cluster.
    pub cluster: Uuid,
    /// The id of the data directory.
    pub directory: Uuid,
    /// Shard.
    pub shard: u16,
}

/// The size of the part of the file header that is the same in every version. A checksum follows it, so any build can
/// tell that the file is a journal, whose it is, and its version.
pub const FILE_PRELUDE: usize = 54;
/// The size of the file header. A checksum over all of it follows.
pub const FILE_HEADER: usize = 66;

/// Encodes the header page of a file of `pages` pages, which includes the two header pages.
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
    /// An empty ring in a file of `capacity` pages.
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

    /// Records that the file durably has this many pages.
    pub fn grown(&mut self, capacity: u64) {
        self.capacity = self.capacity.max(capacity);
    }

    /// Records that the existing blocks up to `seq` are durable.
    pub fn synced(&mut self, seq: u64) {
        self.durable_seq = seq.clamp(self.durable_seq, self.next_seq - 1);
    }

    /// Adds this block, at this page, as the newest live one.
    pub(super) fn hold(&mut self, header: &BlockHeader, page: u64, written_ms: i64) {
        let seq = header.seq;
        let pages = header.pages();
        self.used += pages;
        self.live.push_back(BlockPlace {
            seq,
            page,
            pages,
            written_ms,
        });
        (self.next_page, self.next_seq, self.previous) = (page + pages, seq + 1, header.link());
    }

    /// The pages without a live block. A block may still not fit, because it never wraps.
    pub fn free_pages(&self) -> u64 {
        (self.capacity - FIRST_PAGE).saturating_sub(self.used)
    }

    /// The consecutive free pages at the head, and those at the ring's start.
    pub fn free_runs(&self) -> (u64, u64) {
        let Some(oldest) = self.live.front() else {
            // A ring has no pages until it is opened.
            return (self.capacity.saturating_sub(FIRST_PAGE), 0);
        };
        // One page stays free so that a full ring is never taken for an empty one.
        if self.next_page > oldest.page {
            let wrapped = (oldest.page - FIRST_PAGE).saturating_sub(1);
            return (self.capacity.saturating_sub(self.next_page), wrapped);
        }
        ((oldest.page - self.next_page).saturating_sub(1), 0)
    }

    /// Whether blocks of `pages` in total, split anywhere between frames, leave `reserve` pages free.
    pub fn leaves_free(&self, pages: u64, reserve: u64) -> bool {
        let (at_head, at_start) = self.free_runs();
        let at_once = pages <= at_head && at_head - pages + at_start >= reserve;
        at_once || pages + reserve <= at_start
    }

    /// The size in pages of the largest block at the head that leaves `reserve` pages free.
    pub fn largest_block(&self, reserve: u64) -> u64 {
        let (at_head, at_start) = self.free_runs();
        at_head.min((at_head + at_start).saturating_sub(reserve))
    }

    /// The page at which a block of `pages` can be written now.
    pub fn find_space(&self, pages: u64) -> Option<u64> {
        let Some(oldest) = self.live.front() else {
            // No block is live, so any page will do, except that of the newest attestation.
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

    /// Whether pages added at the end could be used now.
    pub fn can_grow(&self) -> bool {
        self.live
            .front()
            .is_none_or(|oldest| self.next_page > oldest.page)
    }

    /// Sets block times that lie in the future, because the clock was ahead, to now.
    pub fn clamp_future_times(&mut self, now_ms: i64) {
        for block in &mut self.live {
            block.written_ms = block.written_ms.min(now_ms);
        }
    }

    /// When this block was written, if it is still live (wall time, ms).
    pub fn written_ms(&self, seq: u64) -> Option<i64> {
        // Live blocks have consecutive sequence numbers.
        let at = seq.checked_sub(self.live.front()?.seq)? as usize;
        let block = self.live.get(at).filter(|block| block.seq == seq);
        block.map(|block| block.written_ms)
    }

    /// Builds the next block at `page` and advances the head. Returns its sequence number and its pieces.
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
            unsynced_acks: false,
            written_ms: spec.written_ms,
        };
        let pages = header.pages();
        let padding = pages * PAGE - (BLOCK_HEADER + payload) as u64;
        let mut pieces = Vec::with_capacity(frames.len() + 2);
        pieces.push(Bytes::copy_from_slice(&header.encode()));
        pieces.extend(frames);
        pieces.push(Bytes::from_static(&[0; PAGE as usize]).slice(..padding as usize));
        self.hold(&header, page, spec.written_ms);
        (header.seq, pieces)
    }

    /// Frees the blocks before `tail`.
    pub fn release(&mut self, tail: u64) {
        while let Some(block) = self.live.front().filter(|block| block.seq < tail) {
            self.used -= block.pages;
            self.live.pop_front();
        }
    }
}
