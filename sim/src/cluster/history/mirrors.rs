//! What the mirrors and their operator know together.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::ids::{PartitionId, Uuid};

#[derive(Clone, Debug, Default)]
pub struct Mirrors {
    /// The topic whose promotion the operator has requested.
    pub promoted: Option<Uuid>,
    /// The topics that have stopped, each with the number of its mirror.
    pub stopped: BTreeSet<(Uuid, u64)>,
    /// The highest log start that ListOffsets has named to a mirror, which skips the offsets below it.
    named_starts: BTreeMap<PartitionId, i64>,
    /// The named starts below which a later Fetch has begun. That follows an unacknowledged DeleteRecords.
    undone_starts: BTreeMap<PartitionId, i64>,
}

impl Mirrors {
    pub fn note_named_start(&mut self, id: PartitionId, start: i64) {
        let named = self.named_starts.entry(id).or_default();
        *named = start.max(*named);
    }

    pub fn note_fetched_start(&mut self, id: PartitionId, start: i64) {
        let named = self.named_starts.get(&id);
        if let Some(named) = named.filter(|it| (0..**it).contains(&start)) {
            self.undone_starts.insert(id, *named);
        }
    }

    /// Whether a source has called this offset deleted, and has then lowered its log start again.
    pub fn has_returned(&self, id: PartitionId, offset: i64) -> bool {
        self.undone_starts.get(&id).is_some_and(|it| offset < *it)
    }
}
