//! Reads the records that a Fetch has returned for one partition.

use bytes::Bytes;
use seedlog_core::api::{AbortFilter, PartitionFetched};
use seedlog_core::batch::{ATTRIBUTE_LOG_APPEND_TIME, BatchHeader, HEADER_LEN};
use seedlog_core::codec::Malformed;

use crate::records::{self, Borrowed};

/// The timestamp of all records of a batch with LogAppendTime. The records themselves still hold the producer's.
pub fn append_time(header: &BatchHeader) -> Option<i64> {
    (header.attributes & ATTRIBUTE_LOG_APPEND_TIME != 0).then_some(header.max_timestamp)
}

/// The bounds on the memory that one batch may take.
#[derive(Clone, Copy, Debug)]
pub struct ReadLimits {
    /// Decompresses the records section of a batch with these attributes. Returns `None` if it is invalid or too large.
    pub decompress: fn(i16, &Bytes) -> Option<Bytes>,
    pub headers_max: usize,
    /// The most bytes in the names of one record's headers.
    pub header_name_bytes_max: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadError {
    Malformed(&'static str),
    Decompression { base_offset: i64 },
}

/// The complete batches of a partition's response.
pub fn batches(fetched: &PartitionFetched) -> Result<Vec<(BatchHeader, Bytes)>, Malformed> {
    records::batches(match &fetched.records[..] {
        [only] => only.clone(),
        pieces => pieces.concat().into(),
    })
}

/// Passes the records from `position` on to `deliver`, each with the bytes that it borrows from, until `deliver` refuses
/// one. Moves `position` past the delivered records, and past markers, aborted batches and compacted offsets.
pub fn read_partition(
    fetched: &PartitionFetched,
    position: &mut i64,
    limits: ReadLimits,
    mut deliver: impl FnMut(Borrowed, &Bytes) -> bool,
) -> Result<(), ReadError> {
    let mut aborted = AbortFilter::new(fetched);
    let malformed = |Malformed(why)| ReadError::Malformed(why);
    for (header, batch) in batches(fetched).map_err(malformed)? {
        if !aborted.hides(&header) && header.record_count > 0 {
            let base_offset = header.base_offset;
            let plain = (limits.decompress)(header.attributes, &batch.slice(HEADER_LEN..));
            let plain = plain.ok_or(ReadError::Decompression { base_offset })?;
            let mut is_delivered = true;
            let read = records::each_within(&header, &plain, limits.headers_max, |mut record| {
                let names = record.headers.iter().map(|(name, _)| name.len());
                if names.sum::<usize>() > limits.header_name_bytes_max {
                    return Err(Malformed("the names of a record's headers are too long"));
                }
                if is_delivered && record.offset >= *position {
                    let offset = record.offset;
                    record.timestamp = append_time(&header).unwrap_or(record.timestamp);
                    is_delivered = deliver(record, &plain);
                    *position = offset + i64::from(is_delivered);
                }
                Ok(())
            });
            read.map_err(malformed)?;
            if !is_delivered {
                break;
            }
        }
        *position = header.next_offset().max(*position);
    }
    Ok(())
}
