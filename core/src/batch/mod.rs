//! Kafka's record batch (magic 2), accessed through its 61-byte header.
//!
//! The base offset and the partition leader epoch lie outside the CRC, so an append usually patches only those 12
//! bytes. If the timestamp type or the max timestamp must change, it patches them too, and updates the CRC without
//! reading the records again.

mod attributes;
mod build;
mod crc;
mod marker;
mod mirror;
mod records;

#[doc(hidden)]
pub use crate::legacy::batch::*;
pub(crate) use attributes::{CODEC_ZSTD, attributes_of};
pub use attributes::{is_compressed, is_transactional, is_zstd};
pub(crate) use build::build_empty;
pub use build::{BatchSpec, build_batch, build_nullable};
pub(crate) use marker::{ABORTED_OFFSETS_MAX, ABORTING_MARKER_LEN};
pub use marker::{AbortedRange, Marker, into_transactional};
#[doc(hidden)]
pub use mirror::MirrorAppend;
pub(crate) use mirror::is_mirror_append;
pub use records::{
    Checked, Compression, Headers, NAMED_MAX, RawRecord, RecordRules, Tally, check_records,
    get_varint, narrow, put_varint, take_record,
};

use bytes::{Bytes, BytesMut};
use crc::advance;

/// The size of a batch header, in bytes.
pub const HEADER_LEN: usize = 61;
/// The position of the first byte that the batch's CRC covers.
pub const CRC_START: usize = 21;
/// The attribute bits of the compression codec; 0 for none.
pub const ATTRIBUTE_COMPRESSION: i16 = 0x07;
/// The attribute bit for LogAppendTime: the broker has set the timestamps.
pub const ATTRIBUTE_LOG_APPEND_TIME: i16 = 0x08;
/// The attribute bit of a batch that belongs to a transaction.
pub const ATTRIBUTE_TRANSACTIONAL: i16 = 0x10;
/// The attribute bit of a control batch.
pub const ATTRIBUTE_CONTROL: i16 = 0x20;
/// The attribute bit that makes the base timestamp the time from which compaction may remove tombstones (KIP-534).
pub const ATTRIBUTE_DELETE_HORIZON: i16 = 0x40;

/// The fields of a batch header (`DefaultRecordBatch.java`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct BatchHeader {
    /// The offset of the first record.
    pub base_offset: i64,
    /// The size of the whole batch in bytes, with its header. This is Kafka's `batchLength` plus 12.
    pub size: usize,
    /// The leader epoch in which the batch was appended (Kafka's `partitionLeaderEpoch`).
    pub leader_epoch: i32,
    /// The CRC-32C of all bytes from the attributes on.
    pub crc: u32,
    /// The compression codec (the low 3 bits) and the flags.
    pub attributes: i16,
    /// The offset of the last record minus the base offset.
    pub last_offset_delta: i32,
    /// The timestamp of the first record, in ms, unless [`ATTRIBUTE_DELETE_HORIZON`] is set.
    pub base_timestamp: i64,
    /// The largest timestamp, in ms.
    pub max_timestamp: i64,
    /// The producer id; -1 for none.
    pub producer_id: i64,
    /// The producer epoch; -1 for none.
    pub producer_epoch: i16,
    /// The sequence number of the first record; -1 for none.
    pub base_sequence: i32,
    /// The number of records (Kafka's `recordsCount`).
    pub record_count: i32,
}

impl BatchHeader {
    /// Returns the offset of the last record.
    pub fn last_offset(&self) -> i64 {
        self.base_offset + i64::from(self.last_offset_delta)
    }

    /// Returns the offset after the last record.
    pub fn next_offset(&self) -> i64 {
        self.last_offset() + 1
    }

    /// Returns the sequence number of the last record. It wraps at 2^31, as in Kafka (KAFKA-7692).
    pub fn last_sequence(&self) -> i32 {
        sequence_after(self.base_sequence, self.last_offset_delta)
    }

    /// Whether the batch has a producer id, as those of idempotent producers do.
    pub fn has_producer(&self) -> bool {
        self.producer_id >= 0
    }

    /// Returns the largest timestamp of the records that a consumer receives, or -1 if there are none. A lookup by
    /// timestamp must not match the `max_timestamp` of a marker, or of a batch that compaction has emptied.
    pub(crate) fn max_record_timestamp(&self) -> i64 {
        if self.record_count == 0 || self.is_control() {
            -1
        } else {
            self.max_timestamp
        }
    }
}

/// Returns `sequence + delta`, wrapping from 2^31 - 1 to 0.
pub fn sequence_after(sequence: i32, delta: i32) -> i32 {
    ((i64::from(sequence) + i64::from(delta)) % (i64::from(i32::MAX) + 1)) as i32
}

/// The reason why bytes are not a batch that can be appended or served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BatchError {
    /// There are fewer bytes than a header has, or than the length field states.
    Truncated,
    /// The magic is 0 or 1, a format that Kafka 4 no longer accepts (KIP-724).
    OldMagic,
    /// No Kafka version defines the magic.
    UnknownMagic,
    /// The length field is too small for a header.
    Malformed,
    /// The record count or an offset is negative, or the offsets overflow. The CRC has not been checked.
    BadCounts,
    /// The CRC does not match.
    BadCrc,
}

fn array<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    let mut out = [0; N];
    out.copy_from_slice(&bytes[at..at + N]);
    out
}

/// Parses the header of the first batch in `bytes`. Checks that the whole batch is present, but not its CRC.
pub fn parse_header(bytes: &[u8]) -> Result<BatchHeader, BatchError> {
    let header = parse_bare_header(bytes)?;
    if header.size > bytes.len() {
        Err(BatchError::Truncated)
    } else {
        Ok(header)
    }
}

/// Returns the id of the idempotent producer that sent this batch, if its header is readable and has one.
pub(crate) fn producer_id_of(batch: &[u8]) -> Option<i64> {
    let header = parse_header(batch).ok()?;
    header.has_producer().then_some(header.producer_id)
}

/// Returns the headers of consecutive whole batches. Each batch must begin at the start of a piece.
pub(crate) fn headers_in(pieces: &[Bytes]) -> impl Iterator<Item = BatchHeader> + '_ {
    let mut left = 0;
    pieces.iter().filter_map(move |piece| {
        let header = (left == 0).then(|| parse_bare_header(piece).ok()).flatten();
        left = header
            .map_or(left, |it| it.size)
            .saturating_sub(piece.len());
        header
    })
}

/// Parses a header without requiring its records to follow.
pub fn parse_bare_header(bytes: &[u8]) -> Result<BatchHeader, BatchError> {
    if bytes.len() < HEADER_LEN {
        return Err(BatchError::Truncated);
    }
    let length = i32::from_be_bytes(array(bytes, 8));
    if length < (HEADER_LEN - 12) as i32 {
        return Err(BatchError::Malformed);
    }
    match bytes[16] {
        2 => {}
        0 | 1 => return Err(BatchError::OldMagic),
        _ => return Err(BatchError::UnknownMagic),
    }
    let header = BatchHeader {
        base_offset: i64::from_be_bytes(array(bytes, 0)),
        size: length as usize + 12,
        leader_epoch: i32::from_be_bytes(array(bytes, 12)),
        crc: u32::from_be_bytes(array(bytes, 17)),
        attributes: i16::from_be_bytes(array(bytes, 21)),
        last_offset_delta: i32::from_be_bytes(array(bytes, 23)),
        base_timestamp: i64::from_be_bytes(array(bytes, 27)),
        max_timestamp: i64::from_be_bytes(array(bytes, 35)),
        producer_id: i64::from_be_bytes(array(bytes, 43)),
        producer_epoch: i16::from_be_bytes(array(bytes, 51)),
        base_sequence: i32::from_be_bytes(array(bytes, 53)),
        record_count: i32::from_be_bytes(array(bytes, 57)),
    };
    let past = i64::from(header.last_offset_delta) + 1;
    let negative =
        header.last_offset_delta < 0 || header.record_count < 0 || header.base_offset < 0;
    if negative || header.base_offset.checked_add(past).is_none() {
        Err(BatchError::BadCounts)
    } else {
        Ok(header)
    }
}

/// Whether the CRC matches for the batch of `size` bytes at the start of `bytes`. Checks no other header field.
pub fn crc_holds(bytes: &[u8], size: usize) -> bool {
    size >= HEADER_LEN
        && bytes.len() >= size
        && crc32c::crc32c(&bytes[CRC_START..size]) == u32::from_be_bytes(array(bytes, 17))
}

/// Parses the header of the first batch in `bytes`, and verifies the batch's length and CRC.
pub fn verify(bytes: &[u8]) -> Result<BatchHeader, BatchError> {
    let header = parse_header(bytes)?;
    if crc32c::crc32c(&bytes[CRC_START..header.size]) != header.crc {
        return Err(BatchError::BadCrc);
    }
    Ok(header)
}

/// Continues the checksum `crc` over the `len` bytes of records that follow this header of a verified batch. Derives
/// the result from the header's CRC, without reading the records.
pub fn crc_over_records(crc: u32, head: &[u8; HEADER_LEN], len: usize) -> u32 {
    let change = crc ^ crc32c::crc32c(&head[CRC_START..]);
    u32::from_be_bytes(array(head, 17)) ^ advance(change, len)
}

/// Writes the length and the CRC of an otherwise complete batch.
pub fn complete(batch: &mut [u8]) {
    let length = (batch.len() - 12) as i32;
    batch[8..12].copy_from_slice(&length.to_be_bytes());
    let crc = crc32c::crc32c(&batch[CRC_START..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
}

/// Builds a batch from the header bytes in `template` and these records. Takes the attributes, the timestamps and the
/// record count from `header`.
pub fn with_records(template: &[u8], header: &BatchHeader, records: &[u8]) -> Bytes {
    let mut batch = [&template[..HEADER_LEN], records].concat();
    batch[21..23].copy_from_slice(&header.attributes.to_be_bytes());
    batch[27..35].copy_from_slice(&header.base_timestamp.to_be_bytes());
    batch[35..43].copy_from_slice(&header.max_timestamp.to_be_bytes());
    batch[57..61].copy_from_slice(&header.record_count.to_be_bytes());
    complete(&mut batch);
    batch.into()
}

/// The timestamp fields that the broker writes into a batch header in place of the producer's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// Whether all records have `max_timestamp` (`message.timestamp.type=LogAppendTime`). Otherwise they keep their own
    /// timestamps, whatever the producer's attributes said.
    pub log_append_time: bool,
    /// The largest timestamp of the records, in ms.
    pub max_timestamp: i64,
}

/// Assigns `base_offset` and `leader_epoch` to a verified batch. Returns the parsed header, the patched header bytes
/// and the unchanged records. The CRC covers the fields of a stamp, so a stamp also updates the CRC.
pub fn place(
    batch: &Bytes,
    base_offset: i64,
    leader_epoch: i32,
    stamp: Option<Stamp>,
) -> (BatchHeader, Bytes, Bytes) {
    let mut header = BytesMut::from(&batch[..HEADER_LEN]);
    let rest = batch.slice(HEADER_LEN..);
    header[0..8].copy_from_slice(&base_offset.to_be_bytes());
    header[12..16].copy_from_slice(&leader_epoch.to_be_bytes());
    if let Some(stamp) = stamp {
        let flag = if stamp.log_append_time {
            ATTRIBUTE_LOG_APPEND_TIME
        } else {
            0
        };
        let attributes = i16::from_be_bytes(array(&header, 21)) & !ATTRIBUTE_LOG_APPEND_TIME | flag;
        header[21..23].copy_from_slice(&attributes.to_be_bytes());
        header[35..43].copy_from_slice(&stamp.max_timestamp.to_be_bytes());
        let crc = crc_over_records(
            crc32c::crc32c(&header[CRC_START..]),
            &array(batch, 0),
            rest.len(),
        );
        header[17..21].copy_from_slice(&crc.to_be_bytes());
    }
    let header = header.freeze();
    let fields = parse_bare_header(&header)
        .unwrap_or_else(|error| panic!("a verified header is readable: {error:?}"));
    (fields, header, rest)
}
