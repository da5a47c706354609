//! What the checker of mirror topics remembers. `copies.rs` has its rules.

mod copies;

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::ids::PartitionId;

#[derive(Clone, Debug, Default)]
pub struct Judge {
    /// The offset below which each copy is judged.
    ends: BTreeMap<PartitionId, i64>,
    /// The copies that have a batch of another writer.
    written: BTreeSet<PartitionId>,
}
