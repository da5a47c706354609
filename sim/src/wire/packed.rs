//! Wraps batches in each codec's format without a compressor, so that no run's hash depends on a compressor's output.

use bytes::Bytes;
use seedlog_core::batch::{ATTRIBUTE_COMPRESSION, HEAD_LEN, complete};

/// The gzip header. Only gzip frames get a content checksum here: lz4 and zstd frames have none, snappy has no frame.
const GZIP: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff];
/// The lz4 frame header: magic, version 1 with independent blocks, blocks of 64 KiB, and the descriptor's checksum.
const LZ4: [u8; 7] = [0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82];
/// The zstd frame header: magic, and a single segment whose size follows in four bytes.
const ZSTD: [u8; 5] = [0x28, 0xb5, 0x2f, 0xfd, 0xa0];
/// The header that snappy-java, and so Kafka's own producer, writes before its blocks: magic and two versions.
const SNAPPY_JAVA: [u8; 16] = *b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01";
/// The number of encodings: Kafka's four codecs, with two forms each for lz4 and snappy. An lz4 block is stored raw or
/// holds literals. A snappy block stands alone, as librdkafka writes it, or is in snappy-java's frame.
const KINDS: u64 = 6;
/// The number of bytes after which the filler of a large value repeats.
const PERIOD: usize = 2_048;

/// Wraps a batch's records in the encoding that `kind` selects. The records must take less than 64 KiB.
pub fn packed(batch: &Bytes, kind: u64) -> Bytes {
    let (head, records) = batch.split_at(HEAD_LEN);
    let size = records.len();
    let (codec, before, after) = match kind % KINDS {
        0 => (1, gzip(size as u16), gzip_end(records)),
        1 => (2, snappy(size), Vec::new()),
        2 => {
            let stored = size as u32 | 1 << 31;
            (3, [&LZ4[..], &stored.to_le_bytes()].concat(), vec![0; 4])
        }
        3 => {
            let literals = literals(size);
            let block = (literals.len() + size) as u32;
            let before = [&LZ4[..], &block.to_le_bytes(), &literals].concat();
            (3, before, vec![0; 4])
        }
        4 => {
            let block = snappy(size);
            let len = (block.len() + size) as u32;
            let before = [&SNAPPY_JAVA[..], &len.to_be_bytes(), &block].concat();
            (2, before, Vec::new())
        }
        _ => {
            // One raw zstd block, marked as the last.
            let block = (size as u32) << 3 | 1;
            let fields = [(size as u32).to_le_bytes(), block.to_le_bytes()].concat();
            (4, [&ZSTD[..], &fields[..7]].concat(), Vec::new())
        }
    };
    whole(codec, &[head, &before, records, &after])
}

fn whole(codec: i16, pieces: &[&[u8]]) -> Bytes {
    let mut out = pieces.concat();
    debug_assert!(codec <= ATTRIBUTE_COMPRESSION);
    out[22] |= codec as u8;
    complete(&mut out);
    out.into()
}

/// Really compresses a batch of one large value, as an lz4 block: the first bytes, one match that repeats them, and
/// the last bytes. The result expands more than tenfold when it is decompressed.
pub fn repeated(batch: &Bytes) -> Bytes {
    let (head, records) = batch.split_at(HEAD_LEN);
    let again = |at: &usize| records[*at] == records[at - PERIOD];
    let middle = records.len() / 2;
    // lz4 requires that a block's last match ends before the block's last bytes.
    let from = (PERIOD..middle).rev().take_while(again).last();
    let from = from.unwrap_or(middle);
    let to = from + (from..records.len() - 12).take_while(again).count();
    let first = &records[..from];
    let last = &records[to..];
    let mut block = literals(first.len());
    block[0] |= 15;
    block.extend_from_slice(first);
    block.extend_from_slice(&(PERIOD as u16).to_le_bytes());
    // The match length omits the minimum of 4 bytes, and the 15 that the token already holds.
    block.extend(more(to - from - 4 - 15));
    block.extend(literals(last.len()));
    block.extend_from_slice(last);
    let size = (block.len() as u32).to_le_bytes();
    whole(3, &[head, &LZ4, &size, &block, &[0; 4]])
}

/// Returns the gzip header, and the header of one stored block that is marked as the last.
fn gzip(size: u16) -> Vec<u8> {
    let sizes = [size.to_le_bytes(), (!size).to_le_bytes()].concat();
    [&GZIP[..], &[1], &sizes].concat()
}

fn gzip_end(records: &[u8]) -> Vec<u8> {
    let crc = records.iter().fold(u32::MAX, |crc, byte| {
        (0..8).fold(crc ^ u32::from(*byte), |crc, _| {
            crc >> 1 ^ (0xedb8_8320 & (crc & 1).wrapping_neg())
        })
    });
    [(!crc).to_le_bytes(), (records.len() as u32).to_le_bytes()].concat()
}

/// Returns the start of a snappy block: the size as a varint, and the tag of a literal with a two-byte length.
fn snappy(size: usize) -> Vec<u8> {
    let mut out = Vec::new();
    let mut left = size;
    while left >= 0x80 {
        out.push(left as u8 | 0x80);
        left >>= 7;
    }
    out.extend([left as u8, 61 << 2]);
    out.extend((size as u16 - 1).to_le_bytes());
    out
}

/// Returns the lz4 token and length bytes for `size` literals that no match follows.
fn literals(size: usize) -> Vec<u8> {
    match size.checked_sub(15) {
        None => vec![(size as u8) << 4],
        Some(left) => std::iter::once(0xf0).chain(more(left)).collect(),
    }
}

/// Encodes the part of an lz4 length that does not fit into the token.
fn more(left: usize) -> impl Iterator<Item = u8> {
    std::iter::repeat_n(255, left / 255).chain([(left % 255) as u8])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(batch: Bytes) -> Vec<seedlog_net::records::Record> {
        let head = seedlog_core::batch::verify(&batch).expect("a valid batch");
        let body = seedlog_core::work::plain(head.attributes, &batch.slice(HEAD_LEN..), 1 << 20)
            .expect("a known codec");
        seedlog_net::records::read(&head, body).expect("records")
    }

    use crate::wire::records::record;
    use seedlog_net::records;

    #[test]
    fn what_is_packed_is_read_as_it_was() {
        for size in [20, 200, 300, 5_000] {
            let batch = records::build(&[record(7, 5, size), record(8, 5, size)], None);

            let plain = read(batch.clone());
            let mut codecs = [0; 5];
            for kind in 0..KINDS {
                let packed = packed(&batch, kind);
                codecs[usize::from(packed[22])] += 1;
                assert_eq!(read(packed), plain, "{kind}, {size}");
            }
            assert_eq!(codecs, [0, 1, 2, 2, 1]);
        }
    }

    #[test]
    fn a_large_value_is_really_compressed() {
        for number in 0..20 {
            let batch = records::build(&[record(number, 5, 30_000)], None);

            let packed = repeated(&batch);
            assert!(packed.len() * 10 < batch.len(), "{}", packed.len());
            assert_eq!(read(packed), read(batch));
        }
    }
}
