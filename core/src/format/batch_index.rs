//! The format of a segment's batch index (`.seal`). It has one entry per batch, with its offsets, position, max
//! timestamp and identity checksum.
//!
//! The entry of a marker that aborts a transaction has version 2. Such a marker has a fixed size and no timestamp for
//! lookups, so the entry holds the aborted range in their place.

use bytes::{Buf, BufMut, BytesMut};

use crate::batch::{ABORTED_OFFSETS_MAX, ABORTING_MARKER_LEN, AbortedRange};
use crate::ids::{PartitionId, Uuid};

/// The size of an entry on disk.
pub const ENTRY_LEN: usize = 49;
/// Every entry begins with this version. The index is read a page at a time, so a file header would not be seen.
pub(crate) const ENTRY_VERSION: u8 = 1;
/// The version of an entry with an aborted range.
pub(crate) const ABORT_ENTRY_VERSION: u8 = 2;

/// The index entry of one batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchEntry {
    /// The log end before the batch. This is the offset of its first record, unless compaction has left a gap.
    pub base: i64,
    /// The offset after its last record.
    pub next: i64,
    /// Its first byte in the segment file.
    pub position: u64,
    /// Its size in bytes.
    pub size: u32,
    /// The largest timestamp of its records, in ms.
    pub max_timestamp: i64,
    /// Its [`identity_checksum`](super::frame::identity_checksum).
    pub seal: u32,
    /// The generation in which it was appended.
    pub generation: u32,
}

/// The partition that an index belongs to. It seeds each entry's checksum, so the entries of another partition fail
/// after a misdirected write or read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner(u32);

impl Owner {
    /// The owner for a partition of a cluster.
    pub fn of(cluster: Uuid, partition: PartitionId) -> Owner {
        let index = partition.index.to_be_bytes();
        let identity = [&cluster.0[..], &partition.topic.0, &index].concat();
        Owner(crc32c::crc32c(&identity))
    }

    /// The checksum over the other bytes of an entry.
    pub(crate) fn crc(self, entry: &[u8]) -> u32 {
        crc32c::crc32c_append(self.0, entry)
    }
}

impl BatchEntry {
    /// Appends the entry's bytes, with its checksum last.
    pub fn encode(&self, owner: Owner, out: &mut BytesMut) {
        self.encode_with(None, owner, out);
    }

    /// [`BatchEntry::encode`] for any batch. `aborted` is the range that the batch aborts.
    pub fn encode_with(&self, aborted: Option<AbortedRange>, owner: Owner, out: &mut BytesMut) {
        let start = out.len();
        out.put_u8(aborted.map_or(ENTRY_VERSION, |_| ABORT_ENTRY_VERSION));
        out.put_i64(self.base);
        out.put_i64(self.next);
        match aborted {
            None => {
                out.put_u64(self.position);
                out.put_u32(self.size);
                out.put_i64(self.max_timestamp);
            }
            Some(range) => {
                let distance = range.marker_offset.wrapping_sub(range.first_offset);
                out.put_uint(self.position, 6);
                out.put_uint((distance & ABORTED_OFFSETS_MAX) as u64, 6);
                out.put_i64(range.producer_id);
            }
        }
        out.put_u32(self.seal);
        out.put_u32(self.generation);
        let crc = owner.crc(&out[start..]);
        out.put_u32(crc);
    }

    /// Decodes [`ENTRY_LEN`] bytes without looking at their checksum. Returns `None` for an unknown version.
    pub(super) fn decode(mut bytes: &[u8]) -> Option<BatchEntry> {
        let version = bytes.get_u8();
        let base = bytes.get_i64();
        let next = bytes.get_i64();
        let (position, size, max_timestamp) = match version {
            ENTRY_VERSION => (bytes.get_u64(), bytes.get_u32(), bytes.get_i64()),
            ABORT_ENTRY_VERSION => {
                let position = bytes.get_uint(6);
                bytes.advance(14);
                (position, ABORTING_MARKER_LEN as u32, -1)
            }
            _ => return None,
        };
        Some(BatchEntry {
            base,
            next,
            position,
            size,
            max_timestamp,
            seal: bytes.get_u32(),
            generation: bytes.get_u32(),
        })
    }
}

/// The aborted range in the [`ENTRY_LEN`] bytes of an entry, if it has one. [`decode_entries`] checks the checksum.
pub(crate) fn decode_aborted(entry: &[u8]) -> Option<AbortedRange> {
    (entry[0] == ABORT_ENTRY_VERSION).then(|| {
        let marker_offset = (&entry[9..]).get_i64().wrapping_sub(1);
        let mut rest = &entry[23..];
        AbortedRange {
            first_offset: marker_offset.wrapping_sub(rest.get_uint(6) as i64),
            producer_id: rest.get_i64(),
            marker_offset,
        }
    })
}

/// Decodes consecutive index entries. An entry that is damaged or belongs to another owner is `None`.
pub fn decode_entries(owner: Owner, bytes: &[u8]) -> Vec<Option<BatchEntry>> {
    let decode = |chunk: &[u8; ENTRY_LEN]| {
        let (fields, crc) = chunk.split_at(ENTRY_LEN - 4);
        BatchEntry::decode(chunk).filter(|_| crc == owner.crc(fields).to_be_bytes())
    };
    bytes.as_chunks().0.iter().map(decode).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_come_back_and_damage_is_seen() {
        let entry = BatchEntry {
            base: 5,
            next: 9,
            position: 100,
            size: 77,
            max_timestamp: 3,
            seal: 8,
            generation: 2,
        };
        let mut out = BytesMut::new();
        let owner = |index| {
            let topic = Uuid([4; 16]);
            Owner::of(Uuid([3; 16]), PartitionId { topic, index })
        };
        entry.encode(owner(1), &mut out);
        entry.encode(owner(1), &mut out);
        assert_eq!(out.len(), 2 * ENTRY_LEN);
        assert_eq!(decode_entries(owner(1), &out), [Some(entry); 2]);
        assert_eq!(decode_entries(owner(2), &out), [None; 2]);
        assert_eq!(decode_entries(owner(1), &out[..97]), [Some(entry)]);
        out[50] ^= 1;
        assert_eq!(decode_entries(owner(1), &out), [Some(entry), None]);
    }

    /// Uses fixed bytes, because a round trip would miss a change to both the encoder and the decoder.
    #[test]
    fn an_entry_with_an_aborted_range_keeps_its_meaning() {
        let entry = BatchEntry {
            base: 8,
            next: 10,
            position: 0x0100,
            size: ABORTING_MARKER_LEN as u32,
            max_timestamp: -1,
            seal: 3,
            generation: 4,
        };
        let range = AbortedRange {
            producer_id: 7,
            first_offset: 4,
            marker_offset: 9,
        };
        let owner = Owner(0);
        let mut out = BytesMut::new();
        entry.encode_with(Some(range), owner, &mut out);
        let fields: [&[u8]; 7] = [
            &[2],
            &8i64.to_be_bytes(),
            &10i64.to_be_bytes(),
            &[0, 0, 0, 0, 1, 0],
            &[0, 0, 0, 0, 0, 5],
            &7i64.to_be_bytes(),
            &[0, 0, 0, 3, 0, 0, 0, 4],
        ];
        assert_eq!(out[..ENTRY_LEN - 4], fields.concat());
        assert_eq!(decode_entries(owner, &out), [Some(entry)]);
        assert_eq!(decode_aborted(&out), Some(range));
    }
}
