//! The isolation level of a Fetch or a ListOffsets.

use crate::log::Prefix;
use crate::partition::Replica;

/// Kafka's `isolation.level`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    ReadUncommitted,
    ReadCommitted,
}

impl Isolation {
    /// The part of the log that a consumer of this level may see.
    pub fn visible(self, replica: &Replica) -> Prefix<'_> {
        match self {
            Isolation::ReadUncommitted => replica.committed(),
            Isolation::ReadCommitted => replica.stable(),
        }
    }
}
