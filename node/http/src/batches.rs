//! Reads the records of fetched batches, within the API's limits.

use bytes::Bytes;
use seedlog_core::api::PartitionFetched;
use seedlog_core::work::plain;
use seedlog_net::consumer::{self, ReadError, ReadLimits, TopicPartition};
use seedlog_net::records::Borrowed;

use super::error::ApiError;

pub const READ_LIMITS: ReadLimits = ReadLimits {
    decompress: |attributes, records| plain(attributes, records, 8 << 20).ok(),
    // Headers grow many times over in JSON.
    headers_max: 10_000,
    header_name_bytes_max: 1 << 20,
};

/// Passes the records from `position` on to `deliver` until it refuses one, and moves the position past the others.
pub fn read_records(
    partition: &TopicPartition,
    fetched: &PartitionFetched,
    position: &mut i64,
    mut deliver: impl FnMut(Borrowed) -> bool,
) -> Result<(), ApiError> {
    read_with_bytes(partition, fetched, position, |record, _| deliver(record))
}

/// Like [`read_records`], with the bytes that each record borrows from.
pub fn read_with_bytes(
    partition: &TopicPartition,
    fetched: &PartitionFetched,
    position: &mut i64,
    deliver: impl FnMut(Borrowed, &Bytes) -> bool,
) -> Result<(), ApiError> {
    let read = consumer::read_partition(fetched, position, READ_LIMITS, deliver);
    read.map_err(|error| unreadable(partition, *position, error))
}

/// The error for a batch that cannot be decoded.
pub fn unreadable(partition: &TopicPartition, offset: i64, error: ReadError) -> ApiError {
    let why = match error {
        ReadError::Malformed(why) => why,
        ReadError::Decompression { .. } => "it expands to more than 8 MiB; use a Kafka client",
    };
    let message = format!("{partition}: cannot read the batch at offset {offset}: {why}");
    ApiError::new(ApiError::PERMANENT, message)
}
