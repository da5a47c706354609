//! What moves between the shards of a broker when their number changes: see `rehoming.rs`.

use std::collections::{BTreeMap, BTreeSet};

use crate::ids::{PartitionId, ShardId};

/// What moves out of a shard.
#[derive(Clone, Debug, Default)]
pub struct Rehoming {
    /// Partitions still here.
    pub here: BTreeSet<PartitionId>,
    /// Those whose new home has been told.
    pub told: BTreeSet<PartitionId>,
    pub done: bool,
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

/// Who waits to hear that a partition is durable here.
pub type Arrivals = BTreeMap<PartitionId, Vec<ShardId>>;
