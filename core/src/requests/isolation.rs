//! The isolation level of a Fetch or a ListOffsets.

use crate::batch::HEADER_LEN;
use crate::contract::{PartitionRequest, ShardParts};
use crate::ids::PartitionId;
use crate::log::Prefix;
use crate::partition::Replica;
use crate::storage::Storage;

/// Kafka's `isolation.level`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    ReadUncommitted,
    ReadCommitted,
}

impl Isolation {
    pub(crate) fn of(request: &ShardParts) -> Isolation {
        if request.is_read_committed {
            Isolation::ReadCommitted
        } else {
            Isolation::ReadUncommitted
        }
    }

    /// The part of the log that a consumer of this level may see.
    pub fn visible(self, replica: &Replica) -> Prefix<'_> {
        match self {
            Isolation::ReadUncommitted => replica.committed(),
            Isolation::ReadCommitted => replica.stable(),
        }
    }

    /// The partitions whose commits must wake a fetch that waits for `enough` bytes. If one batch is enough and is
    /// there, this round ends the wait, and watching hundreds of partitions would cost more than reading them.
    pub fn watched(
        self,
        storage: &Storage,
        parts: &[(u32, PartitionId, PartitionRequest)],
        mut unread: Vec<PartitionId>,
        enough: u64,
    ) -> Vec<PartitionId> {
        let has_batch = |(_, id, what): &(u32, PartitionId, PartitionRequest)| {
            let end = storage.replica(*id).map(|it| self.visible(it).end());
            matches!(what, PartitionRequest::Fetch(it) if Some(it.fetch_offset) < end)
        };
        if enough <= HEADER_LEN as u64 && parts.iter().any(has_batch) {
            Vec::new()
        } else {
            unread.extend(parts.iter().map(|(_, id, _)| *id));
            unread
        }
    }
}
