//! Code that exists only for planted bugs.

use bytes::Bytes;

use super::read::intact_batches;
use super::{Log, SequenceCheck, ValidatedBatch};
use crate::batch::place;
use crate::format::batch_index::BatchEntry;

/// For `IgnoreIdentityChecksum` and `ScrubberIgnoresIdentityChecksum`: checks only the CRC of each batch.
pub(crate) fn batches_ignoring_identity(entries: &[BatchEntry], bytes: &Bytes) -> Vec<Bytes> {
    Vec::from_iter(intact_batches(entries, bytes).map(|(.., batch)| batch))
}

impl Log {
    /// For `ProducerStateBeforeAppend`: enters a batch in the producer table without appending it.
    #[doc(hidden)]
    pub fn note_producer_early(
        &mut self,
        records: &Bytes,
        validated: &ValidatedBatch,
        now_ms: i64,
    ) {
        let (header, ..) = place(records, self.log_end, -1, None);
        if header.has_producer() && self.check_sequence(validated) == SequenceCheck::Next {
            self.producers.table_mut().record(&header, now_ms);
        }
    }
}
