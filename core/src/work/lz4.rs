//! Reads lz4 frames block by block, accepting the subset that Kafka accepts (`Lz4BlockInputStream.java`).
//!
//! A frame declares its maximum block size, and Go clients always declare 4 MiB. So memory is allocated for a block's
//! actual content. Linked blocks and frames without an end mark are refused, because Java consumers cannot read them.

use std::hash::Hasher;
use std::io::{self, Read};

use lz4_flex::block::{DecompressError, decompress_into};
use twox_hash::XxHash32;

use super::bad;

const MAGIC: [u8; 4] = 0x184d_2204_u32.to_le_bytes();
const VERSION: u8 = 1 << 6;
const VERSION_MASK: u8 = 0b1100_0000;
const INDEPENDENT_BLOCKS: u8 = 1 << 5;
const BLOCK_CHECKSUM: u8 = 1 << 4;
const CONTENT_SIZE: u8 = 1 << 3;
const CONTENT_CHECKSUM: u8 = 1 << 2;
/// The reserved bit and the dictionary id flag.
const REFUSED: u8 = 0b11;
const STORED_PLAIN: u32 = 1 << 31;
/// The output buffer starts at this multiple of a block's size, and grows by this factor.
const GROWTH: usize = 4;
const LEAST: usize = 1 << 10;

/// A reader of one lz4 frame.
pub(super) struct Lz4<'a> {
    rest: &'a [u8],
    flags: u8,
    block_max: usize,
    /// The bytes still expected, if the frame declares its content size.
    left: Option<u64>,
    content: XxHash32,
    block: Vec<u8>,
    /// The start of the unread part of `block`, which ends at `to`.
    from: usize,
    to: usize,
    is_over: bool,
}

impl<'a> Lz4<'a> {
    /// Parses and validates the frame header.
    pub fn open(frame: &'a [u8]) -> io::Result<Lz4<'a>> {
        let rest = frame.strip_prefix(&MAGIC).ok_or_else(bad)?;
        let (&[flags, size], mut fields) = rest.split_first_chunk().ok_or_else(bad)?;
        let right = flags & VERSION_MASK == VERSION && flags & INDEPENDENT_BLOCKS != 0;
        let block_max = match size {
            0x40 | 0x50 | 0x60 | 0x70 => 1 << (8 + 2 * (size >> 4)),
            _ => return Err(bad()),
        };
        let mut left = None;
        if flags & CONTENT_SIZE != 0 {
            let (size, more) = fields.split_first_chunk().ok_or_else(bad)?;
            (left, fields) = (Some(u64::from_le_bytes(*size)), more);
        }
        let told = &rest[..rest.len() - fields.len()];
        let (sum, rest) = fields.split_first().ok_or_else(bad)?;
        let found = XxHash32::oneshot(0, told) >> 8;
        if !right || flags & REFUSED != 0 || found as u8 != *sum {
            return Err(bad());
        }
        Ok(Lz4 {
            rest,
            flags,
            block_max,
            left,
            content: XxHash32::with_seed(0),
            block: Vec::new(),
            from: 0,
            to: 0,
            is_over: false,
        })
    }

    fn number(&mut self) -> io::Result<u32> {
        let (number, rest) = self.rest.split_first_chunk().ok_or_else(bad)?;
        self.rest = rest;
        Ok(u32::from_le_bytes(*number))
    }

    fn next_block(&mut self) -> io::Result<()> {
        let size = self.number()?;
        let length = (size & !STORED_PLAIN) as usize;
        if length == 0 {
            return self.end();
        }
        let block = self.rest.split_at_checked(length);
        let (block, rest) = block.filter(|_| length <= self.block_max).ok_or_else(bad)?;
        self.rest = rest;
        if self.flags & BLOCK_CHECKSUM != 0 && self.number()? != XxHash32::oneshot(0, block) {
            return Err(bad());
        }
        self.from = 0;
        match size & STORED_PLAIN {
            0 => self.unpack(block)?,
            _ => {
                self.block.clear();
                self.block.extend_from_slice(block);
                self.to = block.len();
            }
        }
        if self.flags & CONTENT_CHECKSUM != 0 {
            self.content.write(&self.block[..self.to]);
        }
        if let Some(left) = &mut self.left {
            *left = left.checked_sub(self.to as u64).ok_or_else(bad)?;
        }
        Ok(())
    }

    fn unpack(&mut self, block: &[u8]) -> io::Result<()> {
        let mut room = (block.len() * GROWTH).clamp(LEAST, self.block_max);
        loop {
            if self.block.len() < room {
                self.block.resize(room, 0);
            }
            match decompress_into(block, &mut self.block[..room]) {
                // Kafka's consumer treats an empty read as the end of the records.
                Ok(0) => return Err(bad()),
                Ok(size) => {
                    self.to = size;
                    return Ok(());
                }
                Err(DecompressError::OutputTooSmall { .. }) if room < self.block_max => {
                    room = (room * GROWTH).min(self.block_max);
                }
                Err(_) => return Err(bad()),
            }
        }
    }

    /// Validates the end of the frame. Only the content checksum may follow the last block, if the flags announce it.
    fn end(&mut self) -> io::Result<()> {
        let sum = self.content.finish_32();
        let right = self.flags & CONTENT_CHECKSUM == 0 || self.number()? == sum;
        self.is_over = true;
        if right && self.rest.is_empty() && self.left.unwrap_or(0) == 0 {
            Ok(())
        } else {
            Err(bad())
        }
    }
}

impl Read for Lz4<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.from == self.to && !self.is_over && !out.is_empty() {
            self.next_block()?;
        }
        let size = out.len().min(self.to - self.from);
        out[..size].copy_from_slice(&self.block[self.from..self.from + size]);
        self.from += size;
        Ok(size)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};

    use super::*;

    fn packed(plain: &[u8], info: &FrameInfo) -> Vec<u8> {
        let mut out = FrameEncoder::with_frame_info(info.clone(), Vec::new());
        out.write_all(plain).expect("memory");
        out.finish().expect("a frame")
    }

    fn infos() -> Vec<FrameInfo> {
        let sizes = [BlockSize::Max64KB, BlockSize::Max256KB, BlockSize::Max4MB];
        let infos = sizes.into_iter().flat_map(|size| {
            [false, true].map(|checks| {
                let info = FrameInfo::new().block_size(size).block_checksums(checks);
                info.block_mode(BlockMode::Independent)
                    .content_checksum(checks)
            })
        });
        infos.collect()
    }

    fn unpacked(frame: &[u8]) -> io::Result<(Vec<u8>, usize)> {
        let mut out = Vec::new();
        let mut lz4 = Lz4::open(frame)?;
        lz4.read_to_end(&mut out)?;
        Ok((out, lz4.block.capacity()))
    }

    #[test]
    fn what_was_packed_comes_out_and_a_small_batch_takes_little_memory() {
        let mixed: Vec<u8> = (0..300_000u32)
            .flat_map(|it| (it / 7).to_le_bytes())
            .collect();
        for info in infos() {
            for plain in [&mixed[..], &[7; 1 << 20], b"a few bytes", b""] {
                let frame = packed(plain, &info);
                let (out, memory) = unpacked(&frame).expect("a frame");
                assert!(out == plain, "{info:?}, {} bytes", plain.len());
                assert!(plain.len() > 100 || memory <= LEAST, "{memory}");
            }
        }
    }

    #[test]
    fn no_byte_of_a_frame_with_checksums_can_be_changed_or_left_out() {
        let info = &infos()[1];
        let frame = packed(b"some records, some records, some records", info);
        for at in 0..frame.len() {
            let mut changed = frame.clone();
            changed[at] ^= 1;
            assert!(unpacked(&changed).is_err(), "{at}");
            assert!(unpacked(&frame[..at]).is_err(), "{at}");
        }
        assert!(unpacked(&[&frame[..], &[0]].concat()).is_err());
    }

    #[test]
    fn blocks_that_hold_nothing_are_the_end_or_refused() {
        let info = FrameInfo::new().block_mode(BlockMode::Independent);
        let info = info.block_size(BlockSize::Max64KB);
        // The header of a frame with only one block would also declare the content size.
        let frame = packed(&[7; 100_000], &info);
        let (head, blocks) = frame.split_at(7);
        assert!(unpacked(&frame).is_ok());
        let packed = [1, 0, 0, 0, 0];
        let plain = [0, 0, 0, 0x80];
        assert!(unpacked(&[head, &packed, blocks].concat()).is_err());
        assert!(unpacked(&[head, &plain, blocks].concat()).is_err());
        assert_eq!(unpacked(&[head, &plain].concat()).expect("a frame").0, b"");
    }
}
