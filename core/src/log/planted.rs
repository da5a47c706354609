//! Code that exists only for planted bugs.

use bytes::Bytes;

use super::format::batch_index::BatchEntry;
use super::read::intact_batches;

/// For `IgnoreIdentityChecksum` and `ScrubberIgnoresIdentityChecksum`: checks only the CRC of each batch.
pub(crate) fn batches_ignoring_identity(entries: &[BatchEntry], bytes: &Bytes) -> Vec<Bytes> {
    intact_batches(entries, bytes).map(|it| it.2).collect()
}
