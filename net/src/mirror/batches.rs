//! Reads the committed batches of a fetch, validates their records, and prepares them for a mirror topic.

use std::fmt;

use bytes::{BufMut, Bytes, BytesMut};
use seedlog_core::api::{AbortFilter, PartitionFetched};
use seedlog_core::batch::{
    ATTRIBUTE_COMPRESSION, ATTRIBUTE_TRANSACTIONAL, BatchError, BatchHeader, HEADER_LEN, complete,
    get_varint, put_varint, take_record, verify,
};
use seedlog_core::codec::Malformed;
use seedlog_core::planted::{Bug, Knobs};

use crate::consumer::append_time;

/// The position of the magic byte, in every message format.
const MAGIC_AT: usize = 16;

/// The compression codecs, by a batch's attributes.
#[derive(Clone, Copy, Debug)]
pub struct Codecs {
    /// Returns `None` if the records are invalid or too large.
    pub decompress: fn(i16, &Bytes) -> Option<Bytes>,
    pub compress: fn(i16, &[u8]) -> Option<Vec<u8>>,
}

/// A batch that no consumer could read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unreadable {
    /// An offset at or below the batch.
    pub offset: i64,
    pub why: &'static str,
}

impl fmt::Display for Unreadable {
    fn fmt(&self, to: &mut fmt::Formatter) -> fmt::Result {
        let Unreadable { offset, why } = self;
        write!(to, "the batch at offset {offset} cannot be read: {why}")
    }
}

/// A validated record.
pub(super) struct Record<'a> {
    pub offset: i64,
    pub timestamp: i64,
    time_delta: i64,
    pub key: Option<&'a [u8]>,
    pub is_tombstone: bool,
    /// The encoded key, value and headers. Neither the mirror nor compaction changes these bytes.
    pub fields: &'a [u8],
}

/// A committed batch that has records.
pub(super) struct Batch {
    pub header: BatchHeader,
    bytes: Bytes,
    plain: Bytes,
}

fn take_checked<'a>(header: &BatchHeader, plain: &mut &'a [u8]) -> Result<Record<'a>, Malformed> {
    let before = *plain;
    let mut record = take_record(plain)?;
    record.headers.try_for_each(|it| it.map(drop))?;
    if !record.headers.is_exhausted() {
        return Err(Malformed("a record's length does not match its fields"));
    }
    let own_time = header.base_timestamp.checked_add(record.time_delta);
    let mut fields = &before[..before.len() - plain.len()];
    // Skip the length, the attributes, the timestamp and the offset, which `take_record` has read.
    _ = get_varint(&mut fields);
    fields = &fields[1..];
    _ = (get_varint(&mut fields), get_varint(&mut fields));
    Ok(Record {
        offset: header.base_offset.saturating_add(record.offset_delta),
        timestamp: append_time(header)
            .or(own_time)
            .ok_or(Malformed("a timestamp is too far from the first"))?,
        time_delta: record.time_delta,
        key: record.key,
        is_tombstone: record.value.is_none(),
        fields,
    })
}

impl Batch {
    /// Validates all records, and passes on those from offset `from`.
    pub fn each<'a>(
        &'a self,
        from: i64,
        mut take: impl FnMut(Record<'a>),
    ) -> Result<(), Unreadable> {
        let (header, mut plain) = (&self.header, &self.plain[..]);
        let mut next = header.base_offset;
        for _ in 0..header.record_count {
            let record = take_checked(header, &mut plain).map_err(|it| self.unreadable(it.0))?;
            if !(next..header.next_offset()).contains(&record.offset) {
                return Err(self.unreadable("the offsets of its records do not rise within it"));
            }
            next = record.offset + 1;
            if record.offset >= from {
                take(record);
            }
        }
        if plain.is_empty() {
            Ok(())
        } else {
            Err(self.unreadable("bytes follow its last record"))
        }
    }

    fn unreadable(&self, why: &'static str) -> Unreadable {
        let offset = self.header.base_offset;
        Unreadable { offset, why }
    }

    /// Returns the records from offset `from` as a batch without a producer, and their number. There may be none.
    pub fn copy(&self, from: i64, codecs: Codecs) -> Result<(Bytes, u32), Unreadable> {
        let header = &self.header;
        let base_offset = from.max(header.base_offset);
        let is_cut = base_offset > header.base_offset;
        let (mut count, mut max_timestamp, mut cut) = (0u32, -1, BytesMut::new());
        self.each(from, |record| {
            (count, max_timestamp) = (count + 1, record.timestamp.max(max_timestamp));
            if is_cut {
                put_record(&mut cut, &record, base_offset);
            }
        })?;
        let mut batch =
            BytesMut::from(&self.bytes[..if is_cut { HEADER_LEN } else { header.size }]);
        if is_cut {
            let packed = (codecs.compress)(header.attributes & ATTRIBUTE_COMPRESSION, &cut);
            batch.put_slice(&packed.ok_or(self.unreadable("its records cannot be compressed"))?);
        }
        let last_offset_delta = (header.last_offset() - base_offset) as i32;
        batch[..8].copy_from_slice(&base_offset.to_be_bytes());
        batch[22] &= !(ATTRIBUTE_TRANSACTIONAL as u8);
        batch[23..27].copy_from_slice(&last_offset_delta.to_be_bytes());
        // Lookups by time trust this field.
        batch[35..43].copy_from_slice(&max_timestamp.to_be_bytes());
        // The producer's id, epoch and sequence become -1.
        batch[43..57].fill(0xff);
        batch[57..61].copy_from_slice(&count.to_be_bytes());
        complete(&mut batch);
        Ok((batch.freeze(), count))
    }
}

fn put_record(out: &mut BytesMut, record: &Record, base_offset: i64) {
    let mut front = BytesMut::from(&[0][..]);
    put_varint(&mut front, record.time_delta);
    put_varint(&mut front, record.offset - base_offset);
    put_varint(out, (front.len() + record.fields.len()) as i64);
    out.put_slice(&front);
    out.put_slice(record.fields);
}

/// The committed batches in one partition of a `read_committed` fetch.
pub(super) struct Batches {
    rest: Bytes,
    aborted: AbortFilter,
    codecs: Codecs,
    /// All batches below this offset have been returned or skipped.
    position: i64,
}

impl Batches {
    /// `position` is the offset that was fetched.
    pub fn new(
        fetched: &PartitionFetched,
        position: i64,
        codecs: Codecs,
        knobs: &Knobs,
    ) -> Batches {
        let aborted = if knobs.plants(Bug::MirrorCopiesAborted) {
            AbortFilter::new(&PartitionFetched::default())
        } else {
            AbortFilter::new(fetched)
        };
        Batches {
            rest: match &fetched.records[..] {
                [only] => only.clone(),
                pieces => pieces.concat().into(),
            },
            aborted,
            codecs,
            position,
        }
    }

    pub fn position(&self) -> i64 {
        self.position
    }

    /// Skips markers, and aborted and empty batches. A response may end within a batch.
    pub fn next(&mut self) -> Result<Option<Batch>, Unreadable> {
        loop {
            let offset = self.position;
            let unreadable = |why| Err(Unreadable { offset, why });
            if self.rest.get(MAGIC_AT).is_some_and(|it| *it < 2) {
                return unreadable("it has the message format of Kafka before 0.11");
            }
            let header = match verify(&self.rest) {
                Ok(header) => header,
                Err(BatchError::Truncated) => return Ok(None),
                Err(BatchError::BadCrc) => return unreadable("its CRC does not match"),
                Err(_) => return unreadable("its header is malformed"),
            };
            let bytes = self.rest.split_to(header.size);
            let is_hidden = self.aborted.hides(&header) || header.record_count == 0;
            if is_hidden || header.next_offset() <= offset {
                self.position = header.next_offset().max(offset);
                continue;
            }
            let records = bytes.slice(HEADER_LEN..);
            let Some(plain) = (self.codecs.decompress)(header.attributes, &records) else {
                return unreadable("its records cannot be decompressed, or are too large");
            };
            self.position = header.next_offset();
            return Ok(Some(Batch {
                header,
                bytes,
                plain,
            }));
        }
    }
}
