//! Code that exists only for planted bugs.

use super::batch_index::{BatchEntry, ENTRY_LEN};

/// For `IgnoreIndexChecksum`: decodes index entries without their checksums.
pub(crate) fn decode_unchecked(bytes: &[u8]) -> Vec<Option<BatchEntry>> {
    let (entries, _) = bytes.as_chunks::<ENTRY_LEN>();
    entries.iter().map(|it| BatchEntry::decode(it)).collect()
}
