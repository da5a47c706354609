//! Transaction markers: the control batches that commit or abort a producer's open transaction (KIP-98).
//!
//! A marker has Kafka's key and value. An abort marker that ends a transaction also has a record header with that
//! transaction's first offset. Replication, repair and compaction therefore know from the marker alone what it aborts.

use bytes::{BufMut, Bytes, BytesMut};

use super::{
    ATTRIBUTE_CONTROL, ATTRIBUTE_TRANSACTIONAL, BatchHeader, BatchSpec, HEADER_LEN, build_batch,
    complete, parse_bare_header, put_varint, take_record,
};

/// The key of the record header that holds an aborted transaction's first offset.
const FIRST_OFFSET: &[u8] = b"firstOffset";
/// The size in bytes of a marker without that record header, as Kafka writes it.
const MARKER_LEN: usize = HEADER_LEN + 17;
/// The size in bytes of a marker with that record header.
pub(crate) const ABORTING_MARKER_LEN: usize = MARKER_LEN + 2 + FIRST_OFFSET.len() + 8;
/// The batch index stores the distance from a transaction's first offset to its marker in 48 bits.
pub(crate) const ABORTED_OFFSETS_MAX: i64 = (1 << 48) - 1;

/// The outcome of a producer's transaction, as a control batch holds it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Marker {
    /// The producer id.
    pub producer_id: i64,
    /// The producer epoch. It may be higher than that of the transaction's batches.
    pub producer_epoch: i16,
    /// Whether the transaction is committed. Otherwise it is aborted.
    pub is_commit: bool,
    /// The leader epoch of the coordinator that sent the marker.
    pub coordinator_epoch: i32,
}

/// The offsets of an aborted transaction. All transactional batches of its producer in this range are aborted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct AbortedRange {
    /// The producer id.
    pub producer_id: i64,
    /// The offset of the transaction's first record.
    pub first_offset: i64,
    /// The offset of its marker.
    pub marker_offset: i64,
}

impl Marker {
    /// Returns the marker in a whole batch, or `None` for any other batch. Does not check the CRC.
    pub fn parse(batch: &[u8]) -> Option<Marker> {
        Marker::of(&parse_bare_header(batch).ok()?, &batch[HEADER_LEN..])
    }

    /// Parses like [`Marker::parse`], from a parsed header and the batch's records.
    pub(crate) fn of(header: &BatchHeader, mut records: &[u8]) -> Option<Marker> {
        if !header.is_control() || !header.is_transactional() || !header.has_producer() {
            return None;
        }
        let record = take_record(&mut records).ok()?;
        // The key and the value begin with a version. Later versions may only add fields.
        let is_commit = match record.key?.get(2..4)? {
            [0, 0] => false,
            [0, 1] => true,
            _ => return None,
        };
        Some(Marker {
            producer_id: header.producer_id,
            producer_epoch: header.producer_epoch,
            is_commit,
            coordinator_epoch: i32::from_be_bytes(record.value?.get(2..6)?.try_into().ok()?),
        })
    }

    /// Builds the control batch, at offset 0. `first_offset` is the start of the producer's open transaction, if any.
    pub fn to_batch(self, timestamp: i64, first_offset: Option<i64>) -> Bytes {
        let spec = BatchSpec {
            timestamp,
            producer_id: self.producer_id,
            producer_epoch: self.producer_epoch,
            base_sequence: -1,
        };
        let key = [0, 0, 0, u8::from(self.is_commit)];
        let value = [&[0, 0][..], &self.coordinator_epoch.to_be_bytes()].concat();
        let mut batch = BytesMut::from(&build_batch(spec, &[(Some(&key), &value)])[..]);
        if let Some(first_offset) = first_offset.filter(|_| !self.is_commit) {
            // The record's first byte is its length, and its last byte is its header count.
            let record = batch.split_off(HEADER_LEN);
            put_varint(&mut batch, (ABORTING_MARKER_LEN - HEADER_LEN - 1) as i64);
            batch.put_slice(&record[1..record.len() - 1]);
            put_varint(&mut batch, 1);
            for field in [FIRST_OFFSET, &first_offset.to_be_bytes()] {
                put_varint(&mut batch, field.len() as i64);
                batch.put_slice(field);
            }
        }
        batch[21..23].copy_from_slice(&(ATTRIBUTE_CONTROL | ATTRIBUTE_TRANSACTIONAL).to_be_bytes());
        complete(&mut batch);
        batch.freeze()
    }
}

impl AbortedRange {
    /// Returns the range that this batch aborts, or `None` unless it is an abort marker that ended a transaction.
    pub fn of(header: &BatchHeader, mut records: &[u8]) -> Option<AbortedRange> {
        if !header.aborts_transaction() || Marker::of(header, records)?.is_commit {
            return None;
        }
        let (FIRST_OFFSET, Some(value)) = take_record(&mut records).ok()?.headers.next()?.ok()?
        else {
            return None;
        };
        let marker_offset = header.last_offset();
        let lowest = (marker_offset - ABORTED_OFFSETS_MAX).max(0);
        Some(AbortedRange {
            producer_id: header.producer_id,
            first_offset: i64::from_be_bytes(value.try_into().ok()?).clamp(lowest, marker_offset),
            marker_offset,
        })
    }

    /// Whether this batch belongs to the transaction.
    pub fn covers(&self, header: &BatchHeader) -> bool {
        header.is_transactional()
            && header.producer_id == self.producer_id
            && (self.first_offset..self.marker_offset).contains(&header.base_offset)
    }
}

impl BatchHeader {
    /// Whether the batch belongs to a transaction. A marker does too.
    pub fn is_transactional(&self) -> bool {
        self.attributes & ATTRIBUTE_TRANSACTIONAL != 0
    }

    /// Whether the batch is a control batch, such as a [`Marker`].
    pub fn is_control(&self) -> bool {
        self.attributes & ATTRIBUTE_CONTROL != 0
    }

    /// Whether the batch is an abort marker that ended a transaction. No other control batch has this size.
    pub(crate) fn aborts_transaction(&self) -> bool {
        self.is_control() && self.size == ABORTING_MARKER_LEN
    }
}

/// Makes a built batch part of this producer's transaction. Keeps its base sequence.
pub fn into_transactional(batch: &Bytes, producer_id: i64, producer_epoch: i16) -> Bytes {
    let mut batch = batch.to_vec();
    batch[22] |= ATTRIBUTE_TRANSACTIONAL as u8;
    batch[43..51].copy_from_slice(&producer_id.to_be_bytes());
    batch[51..53].copy_from_slice(&producer_epoch.to_be_bytes());
    complete(&mut batch);
    batch.into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{place, verify};

    const ABORT: Marker = Marker {
        producer_id: 7,
        producer_epoch: 3,
        is_commit: false,
        coordinator_epoch: 0x0102_0304,
    };

    /// Compares with fixed bytes, because a round trip misses a change to both the encoder and the decoder.
    #[test]
    fn a_marker_has_kafkas_key_and_value() {
        let record = |kind| [32, 0, 0, 0, 8, 0, 0, 0, kind, 12, 0, 0, 1, 2, 3, 4, 0];
        let commit = Marker {
            is_commit: true,
            ..ABORT
        };
        for (marker, first_offset, kind) in [(commit, Some(5), 1), (ABORT, None, 0)] {
            let batch = marker.to_batch(9, first_offset);
            let header = verify(&batch).expect("a batch");
            assert_eq!(batch[HEADER_LEN..], record(kind));
            assert_eq!((header.attributes, header.base_sequence), (0x30, -1));
            assert_eq!(
                (header.size, Marker::parse(&batch)),
                (MARKER_LEN, Some(marker))
            );
            assert_eq!(AbortedRange::of(&header, &batch[HEADER_LEN..]), None);
        }
    }

    #[test]
    fn an_abort_marker_states_the_first_offset_of_its_transaction() {
        let batch = ABORT.to_batch(9, Some(5));
        assert_eq!(verify(&batch).map(|it| it.size), Ok(ABORTING_MARKER_LEN));
        assert!(batch.ends_with(b"\x02\x16firstOffset\x10\0\0\0\0\0\0\0\x05"));
        assert_eq!(Marker::parse(&batch), Some(ABORT));
        let (header, _, records) = place(&batch, 12, 1, None);
        let range = AbortedRange {
            producer_id: 7,
            first_offset: 5,
            marker_offset: 12,
        };
        assert_eq!(AbortedRange::of(&header, &records), Some(range));
        assert!((0..batch.len()).all(|cut| Marker::parse(&batch[..cut]).is_none()));
    }

    #[test]
    fn a_record_with_a_markers_key_and_value_is_no_marker() {
        let built = build_batch(BatchSpec::plain(1), &[(Some(&[0; 4]), &[0; 6])]);
        let batch = into_transactional(&built, 7, 3);
        let header = verify(&batch).expect("a batch");
        assert!(header.is_transactional() && !header.is_control());
        assert_eq!((header.producer_id, header.producer_epoch), (7, 3));
        assert_eq!((header.base_sequence, Marker::parse(&batch)), (-1, None));
    }
}
