//! Code that exists only for planted bugs.

use crate::ids::PartitionId;
use crate::storage::Storage;

impl Storage {
    /// For `DeleteUnrepairable`: moves the log start past the segment that holds `offset`.
    pub(super) fn delete_segment_at(&mut self, id: PartitionId, offset: i64) {
        let segment = self.replicas.log(&id).and_then(|it| it.segment_at(offset));
        if let Some(end) = segment.map(|it| it.end) {
            self.stage_log_start(id, end, None);
        }
    }
}
