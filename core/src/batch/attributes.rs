//! Reads attribute bits from the bytes of a batch that has not been validated yet.

use super::{ATTRIBUTE_COMPRESSION, ATTRIBUTE_TRANSACTIONAL};

/// The compression bits of zstd, the highest codec that Kafka defines.
pub(crate) const CODEC_ZSTD: i16 = 4;

/// Whether the attributes name any compression codec, known or not.
pub fn is_compressed(records: &[u8]) -> bool {
    attributes_of(records) & ATTRIBUTE_COMPRESSION != 0
}

/// Whether the attributes name zstd.
pub fn is_zstd(records: &[u8]) -> bool {
    attributes_of(records) & ATTRIBUTE_COMPRESSION == CODEC_ZSTD
}

/// Whether the batch belongs to a transaction.
pub fn is_transactional(records: &[u8]) -> bool {
    attributes_of(records) & ATTRIBUTE_TRANSACTIONAL != 0
}

/// Returns the attributes of a batch of magic 2, or 0 for older formats, which have other fields there.
pub(crate) fn attributes_of(records: &[u8]) -> i16 {
    match (records.get(16), records.get(21..23)) {
        (Some(2), Some(&[high, low])) => i16::from_be_bytes([high, low]),
        _ => 0,
    }
}
