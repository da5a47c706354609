//! Builds and reads the records of a batch, for clients. The caller does any decompression.

use bytes::{BufMut, Bytes, BytesMut};
use seedlog_core::batch::{
    BatchError, BatchHeader, HEADER_LEN, complete, parse_header, put_varint, take_record,
};
use seedlog_core::codec::Malformed;

/// One record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// The offset. It is ignored when a batch is built.
    pub offset: i64,
    /// The timestamp, in ms since 1970.
    pub timestamp: i64,
    /// The key.
    pub key: Option<Bytes>,
    /// The value.
    pub value: Option<Bytes>,
    /// The headers, each a name and a value.
    pub headers: Vec<(String, Option<Bytes>)>,
}

/// The producer id, epoch and first sequence of an idempotent producer's batch.
pub type Producer = (i64, i16, i32);

/// Builds an uncompressed batch of these records.
pub fn build(records: &[Record], producer: Option<Producer>) -> Bytes {
    let (producer_id, epoch, sequence) = producer.unwrap_or((-1, -1, -1));
    let base = records.first().map_or(-1, |record| record.timestamp);
    let newest = records
        .iter()
        .map(|record| record.timestamp)
        .max()
        .unwrap_or(-1);
    // Reserve about the final size: growing step by step would copy each byte twice more.
    let sizes = records
        .iter()
        .map(|it| it.value.as_ref().map_or(0, Bytes::len) + 32);
    let mut out = BytesMut::with_capacity(HEADER_LEN + sizes.sum::<usize>());
    out.put_i64(0);
    out.put_i32(0);
    out.put_i32(-1);
    out.put_u8(2);
    out.put_u32(0);
    out.put_i16(0);
    out.put_i32(records.len() as i32 - 1);
    out.put_i64(base);
    out.put_i64(newest);
    out.put_i64(producer_id);
    out.put_i16(epoch);
    out.put_i32(sequence);
    out.put_i32(records.len() as i32);
    let mut body = BytesMut::new();
    for (index, record) in records.iter().enumerate() {
        body.clear();
        body.put_u8(0);
        put_varint(&mut body, record.timestamp.wrapping_sub(base));
        put_varint(&mut body, index as i64);
        put_bytes(&mut body, record.key.as_deref());
        put_bytes(&mut body, record.value.as_deref());
        put_varint(&mut body, record.headers.len() as i64);
        for (name, value) in &record.headers {
            put_bytes(&mut body, Some(name.as_bytes()));
            put_bytes(&mut body, value.as_deref());
        }
        put_varint(&mut out, body.len() as i64);
        out.put_slice(&body);
    }
    complete(&mut out);
    out.freeze()
}

/// Splits `bytes` into batches, each with its parsed header. Drops a truncated last batch, as Kafka's clients do.
pub fn batches(mut bytes: Bytes) -> Result<Vec<(BatchHeader, Bytes)>, Malformed> {
    let mut found = Vec::new();
    while bytes.len() >= HEADER_LEN {
        let header = match parse_header(&bytes) {
            Err(BatchError::Truncated) => break,
            header => header.map_err(|_| Malformed("a batch is malformed"))?,
        };
        found.push((header, bytes.split_to(header.size)));
    }
    Ok(found)
}

/// A record that borrows its fields from its batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Borrowed<'a> {
    /// The offset.
    pub offset: i64,
    /// The timestamp, in ms since 1970.
    pub timestamp: i64,
    /// The key.
    pub key: Option<&'a [u8]>,
    /// The value.
    pub value: Option<&'a [u8]>,
    /// The headers. A name may be any bytes, because the broker does not validate it.
    pub headers: Vec<(&'a [u8], Option<&'a [u8]>)>,
}

impl Borrowed<'_> {
    /// Returns a record that shares its fields with `plain`, the bytes that this one borrows from.
    #[doc(hidden)]
    pub fn into_record(self, plain: &Bytes) -> Record {
        let share = |field: &[u8]| plain.slice_ref(field);
        let headers = self.headers.into_iter();
        Record {
            offset: self.offset,
            timestamp: self.timestamp,
            key: self.key.map(share),
            value: self.value.map(share),
            headers: headers
                .map(|(name, value)| (String::from_utf8_lossy(name).into(), value.map(share)))
                .collect(),
        }
    }
}

/// Calls `take` for each record of a batch. `plain` is the batch's decompressed records section.
pub fn each<'a>(
    header: &BatchHeader,
    plain: &'a [u8],
    take: impl FnMut(Borrowed<'a>) -> Result<(), Malformed>,
) -> Result<(), Malformed> {
    each_within(header, plain, usize::MAX, take)
}

/// Like [`each`], but fails at a record with more than `headers_max` headers. A header can take two bytes in the batch,
/// but takes 32 in memory.
pub fn each_within<'a>(
    header: &BatchHeader,
    mut plain: &'a [u8],
    headers_max: usize,
    mut take: impl FnMut(Borrowed<'a>) -> Result<(), Malformed>,
) -> Result<(), Malformed> {
    for _ in 0..header.record_count {
        let mut record = take_record(&mut plain)?;
        let headers = record
            .headers
            .by_ref()
            .take(headers_max)
            .collect::<Result<_, _>>()?;
        if record.headers.next().is_some() {
            return Err(Malformed("a record has too many headers"));
        }
        take(Borrowed {
            offset: header.base_offset.wrapping_add(record.offset_delta),
            timestamp: header.base_timestamp.wrapping_add(record.time_delta),
            key: record.key,
            value: record.value,
            headers,
        })?;
    }
    Ok(())
}

/// Returns the records of a batch. `plain` is the batch's decompressed records section.
pub fn read(header: &BatchHeader, plain: Bytes) -> Result<Vec<Record>, Malformed> {
    let mut records = Vec::new();
    each(header, &plain, |record| {
        records.push(record.into_record(&plain));
        Ok(())
    })?;
    Ok(records)
}

fn put_bytes(out: &mut BytesMut, bytes: Option<&[u8]>) {
    put_varint(out, bytes.map_or(-1, |bytes| bytes.len() as i64));
    out.put_slice(bytes.unwrap_or_default());
}
