//! Kafka's compression codecs: gzip, snappy, lz4 and zstd (`CompressionType.java`).
//!
//! Records are decompressed as a stream with a bound on the output, because a small batch can claim any size.

use std::io::{self, Cursor, Read, Write};

use bytes::Bytes;
use flate2::bufread::GzDecoder;
use lz4_flex::frame::{BlockSize, FrameEncoder, FrameInfo};
use zstd::zstd_safe::CParameter;

use super::lz4::Lz4;
use super::{PLAIN_LOGGED_MAX, bad};
use crate::batch::{ATTRIBUTE_COMPRESSION, Compression};

/// The largest expansion factor of a snappy block: a 3-byte copy element yields at most 64 bytes.
const SNAPPY_GROWTH_MAX: usize = 32;
/// The log2 of the largest window that zstd's own tools use without `--long`. The window sets the decoder's memory.
const ZSTD_WINDOW_LOG_MAX: u32 = 27;
/// The magic of a snappy-java stream. A version and the oldest compatible version follow, 4 bytes each. Clients written
/// in C send a bare block instead, and Kafka's reader accepts both.
const XERIAL_MAGIC: &[u8] = b"\x82SNAPPY\0";
const XERIAL_HEADER: usize = 16;

/// The records do not match the codec in the batch's attributes, or they decompress beyond the limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BadCompression;

/// Returns a reader that decompresses `records` with the codec in the low three bits of `attributes`. The caller must
/// stop reading at `limit` bytes. For a codec that decompresses a whole block at once, the limit is enforced here.
///
/// # Errors
/// `FileTooLarge` if a block claims to be larger than `limit`. Another kind if the data is invalid for the codec.
pub(super) fn open(attributes: i16, records: &[u8], limit: u64) -> io::Result<Box<dyn Read + '_>> {
    Ok(match attributes & ATTRIBUTE_COMPRESSION {
        0 => Box::new(records),
        1 => Box::new(Gzip {
            member: GzDecoder::new(records),
            left: limit,
        }),
        2 => match records.strip_prefix(XERIAL_MAGIC) {
            Some(_) => Box::new(Xerial {
                rest: records.get(XERIAL_HEADER..).ok_or_else(bad)?,
                block: Cursor::default(),
                limit,
            }),
            None => Box::new(Cursor::new(snappy_block(records, limit)?)),
        },
        3 => Box::new(Lz4::open(records)?),
        4 => {
            let mut decoder = zstd::stream::read::Decoder::with_buffer(records)?;
            decoder.window_log_max(ZSTD_WINDOW_LOG_MAX)?;
            Box::new(decoder)
        }
        _ => return Err(bad()),
    })
}

/// Decompresses all records of a batch. Fails if they expand beyond `limit` bytes.
pub fn plain(attributes: i16, records: &Bytes, limit: u64) -> Result<Bytes, BadCompression> {
    if attributes & ATTRIBUTE_COMPRESSION == 0 {
        return Ok(records.clone());
    }
    let mut out = Vec::new();
    let limit = limit.min(PLAIN_LOGGED_MAX);
    let read = open(attributes, records, limit)
        .and_then(|plain| plain.take(limit.saturating_add(1)).read_to_end(&mut out));
    match read {
        Ok(size) if size as u64 <= limit => Ok(out.into()),
        _ => Err(BadCompression),
    }
}

/// Compresses records with `codec`, in the framing of Kafka's own client.
///
/// # Errors
/// If there is no such codec.
pub fn compress(codec: i16, levels: &Compression, records: &[u8]) -> io::Result<Vec<u8>> {
    match codec {
        0 => Ok(records.to_vec()),
        1 => {
            let level = u32::try_from(levels.gzip_level)
                .map_or_else(|_| Default::default(), flate2::Compression::new);
            let mut packer = flate2::write::GzEncoder::new(Vec::new(), level);
            packer.write_all(records).and_then(|()| packer.finish())
        }
        2 => snappy_stream(records, 32 << 10),
        3 => lz4_frame(records, BlockSize::Max64KB),
        4 => zstd::bulk::compress(records, levels.zstd_level),
        _ => Err(bad()),
    }
}

/// Compresses as [`compress`] does, but finds the same repetitions as a producer's strongest settings.
pub(super) fn compress_tightly(
    codec: i16,
    levels: &Compression,
    records: &[u8],
) -> io::Result<Vec<u8>> {
    match codec {
        2 => snappy_stream(records, 1 << 20),
        3 => lz4_frame(records, BlockSize::Max4MB),
        4 => {
            let mut packer = zstd::bulk::Compressor::new(levels.zstd_level.max(15))?;
            packer.set_parameter(CParameter::WindowLog(ZSTD_WINDOW_LOG_MAX))?;
            packer.set_parameter(CParameter::EnableLongDistanceMatching(true))?;
            packer.compress(records)
        }
        _ => compress(
            codec,
            &Compression {
                gzip_level: 9,
                ..*levels
            },
            records,
        ),
    }
}

fn snappy_stream(records: &[u8], block_bytes: usize) -> io::Result<Vec<u8>> {
    let mut packed = [XERIAL_MAGIC, &[0, 0, 0, 1, 0, 0, 0, 1]].concat();
    let mut packer = snap::raw::Encoder::new();
    for block in records.chunks(block_bytes) {
        let block = packer.compress_vec(block)?;
        packed.extend((block.len() as u32).to_be_bytes().into_iter().chain(block));
    }
    Ok(packed)
}

fn lz4_frame(records: &[u8], blocks: BlockSize) -> io::Result<Vec<u8>> {
    let mut packer = FrameEncoder::with_frame_info(FrameInfo::new().block_size(blocks), Vec::new());
    packer.write_all(records)?;
    // Otherwise a short frame declares its content size, in 8 bytes that Kafka's frames lack.
    packer.flush()?;
    Ok(packer.finish()?)
}

/// Reads concatenated gzip members. Producers write only one. An empty member has 20 bytes, but takes as long as
/// [`MEMBER_COSTS`] bytes of records, so each further member counts as that many bytes against the limit.
struct Gzip<'a> {
    member: GzDecoder<&'a [u8]>,
    left: u64,
}

const MEMBER_COSTS: u64 = 16 << 10;

impl Read for Gzip<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        loop {
            let size = self.member.read(out)?;
            let rest = *self.member.get_ref();
            if size > 0 || out.is_empty() || rest.is_empty() {
                return Ok(size);
            }
            let left = self.left.checked_sub(MEMBER_COSTS);
            self.left = left.ok_or(io::ErrorKind::FileTooLarge)?;
            self.member = GzDecoder::new(rest);
        }
    }
}

fn snappy_block(block: &[u8], limit: u64) -> io::Result<Vec<u8>> {
    let size = snap::raw::decompress_len(block).map_err(|_| bad())?;
    if size > block.len().saturating_mul(SNAPPY_GROWTH_MAX) {
        return Err(bad());
    }
    if size as u64 > limit {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    snap::raw::Decoder::new()
        .decompress_vec(block)
        .map_err(|_| bad())
}

/// Reads snappy-java's stream of length-prefixed blocks.
struct Xerial<'a> {
    rest: &'a [u8],
    block: Cursor<Vec<u8>>,
    limit: u64,
}

impl Read for Xerial<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        loop {
            let size = self.block.read(out)?;
            if size > 0 || out.is_empty() || self.rest.is_empty() {
                return Ok(size);
            }
            let (length, rest) = self.rest.split_first_chunk().ok_or_else(bad)?;
            let length = u32::from_be_bytes(*length) as usize;
            let (block, rest) = rest.split_at_checked(length).ok_or_else(bad)?;
            self.block = Cursor::new(snappy_block(block, self.limit)?);
            self.rest = rest;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_lz4_frame_has_the_header_that_kafka_writes() {
        let frame = compress(3, &Compression::DEFAULT, b"records").expect("a frame");
        assert_eq!(frame[..7], [0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82]);
    }
}
