//! What moves between the shards of a broker when their number changes: see `rehoming.rs`.

pub(super) mod moves;

use std::collections::BTreeSet;

use crate::ids::PartitionId;

/// What moves out of a shard.
#[derive(Clone, Debug, Default)]
pub struct Rehoming {
    /// Partitions still here.
    pub(super) here: BTreeSet<PartitionId>,
    /// Those whose new home has been told.
    pub(super) told: BTreeSet<PartitionId>,
    pub(super) done: bool,
}

/// How far a shard is that is to end because the broker is booted again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leaving {
    /// What is under way ends first.
    Asked,
    /// The journal of a shard that is not wanted any more is being unlinked.
    Unlinking,
    /// That is being made durable.
    Syncing,
}
