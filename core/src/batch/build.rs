//! Builds record batches, for the records of ledgers and for tests.

use bytes::{BufMut, Bytes, BytesMut};

use super::{HEADER_LEN, complete, put_varint};

/// The header fields of a new batch. [`place`](super::place) assigns its offset later.
#[derive(Clone, Copy, Debug)]
pub struct BatchSpec {
    /// The timestamp of every record, in ms.
    pub timestamp: i64,
    /// The producer id; -1 for none.
    pub producer_id: i64,
    /// The producer epoch; -1 for none.
    pub producer_epoch: i16,
    /// The sequence number of the first record; -1 for none.
    pub base_sequence: i32,
}

impl BatchSpec {
    /// Returns the header fields of a batch without a producer id.
    pub fn plain(timestamp: i64) -> BatchSpec {
        BatchSpec {
            timestamp,
            producer_id: -1,
            producer_epoch: -1,
            base_sequence: -1,
        }
    }
}

/// Builds an uncompressed batch of (key, value) records at offset 0.
pub fn build_batch(spec: BatchSpec, records: &[(Option<&[u8]>, &[u8])]) -> Bytes {
    let records = records.iter().map(|(key, value)| (*key, Some(*value)));
    build_nullable(spec, &Vec::from_iter(records))
}

/// Builds a batch like [`build_batch`], but allows tombstones: records with a null value.
pub fn build_nullable(spec: BatchSpec, records: &[(Option<&[u8]>, Option<&[u8]>)]) -> Bytes {
    let mut body = BytesMut::new();
    for (index, (key, value)) in records.iter().enumerate() {
        let mut record = BytesMut::new();
        record.put_i8(0);
        put_varint(&mut record, 0);
        put_varint(&mut record, index as i64);
        for field in [key, value] {
            put_varint(&mut record, field.map_or(-1, |it| it.len() as i64));
            record.put_slice(field.unwrap_or_default());
        }
        put_varint(&mut record, 0);
        put_varint(&mut body, record.len() as i64);
        body.put_slice(&record);
    }
    let mut batch = BytesMut::with_capacity(HEADER_LEN + body.len());
    batch.put_i64(0);
    batch.put_i32(0);
    batch.put_i32(-1);
    batch.put_u8(2);
    batch.put_u32(0);
    batch.put_i16(0);
    batch.put_i32(records.len() as i32 - 1);
    batch.put_i64(spec.timestamp);
    batch.put_i64(spec.timestamp);
    batch.put_i64(spec.producer_id);
    batch.put_i16(spec.producer_epoch);
    batch.put_i32(spec.base_sequence);
    batch.put_i32(records.len() as i32);
    batch.put_slice(&body);
    complete(&mut batch);
    batch.freeze()
}

/// Builds a batch that has these offsets and no record, as compaction leaves it.
pub(crate) fn build_empty(spec: BatchSpec, base_offset: i64, last_offset_delta: i32) -> Bytes {
    let mut batch = build_nullable(spec, &[]).to_vec();
    batch[..8].copy_from_slice(&base_offset.to_be_bytes());
    batch[23..27].copy_from_slice(&last_offset_delta.to_be_bytes());
    complete(&mut batch);
    batch.into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{ATTRIBUTE_LOG_APPEND_TIME, BatchError, Stamp, place, verify};

    #[test]
    fn a_built_batch_verifies_and_a_flipped_byte_does_not() {
        let batch = build_batch(BatchSpec::plain(7), &[(Some(b"k"), b"v"), (None, b"w")]);
        let header = verify(&batch).expect("whole");
        assert_eq!(
            (
                header.record_count,
                header.last_offset_delta,
                header.max_timestamp
            ),
            (2, 1, 7)
        );
        let mut bad = batch.to_vec();
        *bad.last_mut().expect("bytes") ^= 1;
        assert_eq!(verify(&bad), Err(BatchError::BadCrc));
        assert_eq!(
            verify(&batch[..batch.len() - 1]),
            Err(BatchError::Truncated)
        );
    }

    #[test]
    fn placing_keeps_the_crc_unless_the_broker_sets_the_time() {
        for size in [0, 1, 7, 4096, 100_000] {
            let batch = build_batch(BatchSpec::plain(7), &[(None, &vec![b'v'; size])]);
            let mut flagged = batch.to_vec();
            flagged[22] |= ATTRIBUTE_LOG_APPEND_TIME as u8;
            complete(&mut flagged);
            let stamp = |log_append_time| Stamp {
                log_append_time,
                max_timestamp: 99,
            };
            for batch in [batch, flagged.into()] {
                for stamp in [None, Some(stamp(true)), Some(stamp(false))] {
                    let (header, patched, rest) = place(&batch, 41, 5, stamp);
                    let whole = [&patched[..], &rest[..]].concat();
                    assert_eq!(verify(&whole), Ok(header));
                    assert_eq!((header.base_offset, header.leader_epoch), (41, 5));
                    assert_eq!(header.max_timestamp, stamp.map_or(7, |_| 99));
                    let by_broker = header.attributes & ATTRIBUTE_LOG_APPEND_TIME != 0;
                    let was = batch[22] & ATTRIBUTE_LOG_APPEND_TIME as u8 != 0;
                    assert_eq!(by_broker, stamp.map_or(was, |stamp| stamp.log_append_time));
                }
            }
        }
    }

    #[test]
    fn a_batch_that_is_a_head_alone_is_placed_with_its_crc() {
        let mut batch = build_batch(BatchSpec::plain(7), &[(None, b"v")])[..HEADER_LEN].to_vec();
        complete(&mut batch);
        let stamp = Stamp {
            log_append_time: true,
            max_timestamp: 99,
        };
        let (header, patched, rest) = place(&batch.into(), 41, 5, Some(stamp));
        assert_eq!((verify(&patched), rest.len()), (Ok(header), 0));
    }
}
