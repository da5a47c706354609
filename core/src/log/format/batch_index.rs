//! Rows: one per batch of a segment, in the segment's side file (`.seal`): where the batch stands,
//! how young its records are, and the seal that binds it to its place.

use bytes::{Buf, BufMut, BytesMut};

use crate::ids::{PartitionId, Uuid};

/// Bytes of a row on disk.
pub const ROW_LEN: usize = 49;
/// Each row begins with it: rows are read a page at a time, so a header of their file would not be seen.
pub(crate) const ROW_VERSION: u8 = 1;

/// A batch of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Row {
    /// The log's end before the batch: the offset of its first record, unless compaction has left a gap.
    pub base: i64,
    /// Offset after its last record.
    pub next: i64,
    /// Where it starts in the segment file.
    pub position: u64,
    /// Its bytes.
    pub size: u32,
    /// Largest timestamp, ms.
    pub max_timestamp: i64,
    /// See [`super::frame::seal`].
    pub seal: u32,
    /// The generation in which it was appended.
    pub generation: u32,
}

/// Whose rows they are. Each row's checksum begins with it, so that rows of another partition, which a
/// misdirected write or read brings, are none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner(u32);

impl Owner {
    /// A partition of a cluster.
    pub fn of(cluster: Uuid, partition: PartitionId) -> Owner {
        let index = partition.index.to_be_bytes();
        let identity = [&cluster.0[..], &partition.topic.0, &index].concat();
        Owner(crc32c::crc32c(&identity))
    }

    /// The checksum of a row's other bytes.
    pub(crate) fn crc(self, row: &[u8]) -> u32 {
        crc32c::crc32c_append(self.0, row)
    }
}

impl Row {
    /// The row's bytes, its own checksum last.
    pub fn encode(&self, owner: Owner, out: &mut BytesMut) {
        let start = out.len();
        out.put_u8(ROW_VERSION);
        out.put_i64(self.base);
        out.put_i64(self.next);
        out.put_u64(self.position);
        out.put_u32(self.size);
        out.put_i64(self.max_timestamp);
        out.put_u32(self.seal);
        out.put_u32(self.generation);
        let crc = owner.crc(&out[start..]);
        out.put_u32(crc);
    }
}

/// The rows in these bytes; `None` for each that is damaged or not of this owner.
/// `trust` is on only for M85.
pub fn decode_rows(owner: Owner, bytes: &[u8], trust: bool) -> Vec<Option<Row>> {
    let decode = |mut chunk: &[u8]| {
        let crc = owner.crc(&chunk[..ROW_LEN - 4]);
        let whole = chunk[ROW_LEN - 4..] == crc.to_be_bytes() || trust;
        (whole && chunk.get_u8() == ROW_VERSION).then(|| Row {
            base: chunk.get_i64(),
            next: chunk.get_i64(),
            position: chunk.get_u64(),
            size: chunk.get_u32(),
            max_timestamp: chunk.get_i64(),
            seal: chunk.get_u32(),
            generation: chunk.get_u32(),
        })
    };
    bytes.chunks_exact(ROW_LEN).map(decode).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_come_back_and_damage_is_seen() {
        let row = Row {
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
        row.encode(owner(1), &mut out);
        row.encode(owner(1), &mut out);
        assert_eq!(out.len(), 2 * ROW_LEN);
        assert_eq!(decode_rows(owner(1), &out, false), [Some(row); 2]);
        assert_eq!(decode_rows(owner(2), &out, false), [None; 2]);
        assert_eq!(decode_rows(owner(1), &out[..97], false), [Some(row)]);
        out[50] ^= 1;
        assert_eq!(decode_rows(owner(1), &out, false), [Some(row), None]);
    }
}
