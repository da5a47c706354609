//! The hard state of one share group.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::record::{ShareChange, ShareEpoch, ShareMember, StoredQueue};
use crate::codec::Wire;
use crate::ids::PartitionId;

/// The bytes charged for an open offset. It may become a range of its own, and a save is never refused for memory.
const OPEN_OFFSET_BYTES: u64 = 8;

/// The last value of each key of a share group.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ShareGroup {
    pub(super) epoch: Option<ShareEpoch>,
    pub(super) members: BTreeMap<String, Arc<ShareMember>>,
    pub(super) queues: BTreeMap<PartitionId, StoredQueue>,
}

impl ShareGroup {
    /// A group that does not exist yet.
    pub const NEW: ShareGroup = ShareGroup {
        epoch: None,
        members: BTreeMap::new(),
        queues: BTreeMap::new(),
    };

    pub fn exists(&self) -> bool {
        self.epoch.is_some()
    }

    /// The members other than proxies. Only those get partitions, and keep an operator from changing the queues.
    pub(super) fn workers(&self) -> impl Iterator<Item = (&str, &ShareMember)> {
        let all = self.members.iter().map(|(id, it)| (&id[..], &**it));
        all.filter(|(_, it)| !it.is_proxy)
    }

    pub fn has_members(&self) -> bool {
        self.workers().next().is_some()
    }

    /// Kafka's name of the group's state.
    pub fn state(&self) -> &'static str {
        if self.has_members() {
            "Stable"
        } else {
            "Empty"
        }
    }

    /// Applies a change. Returns the length of the member id in its key, and its old and new value sizes.
    pub fn apply(&mut self, change: &ShareChange) -> (usize, [Option<u64>; 2]) {
        match change {
            ShareChange::Epoch(value) => {
                let before = std::mem::replace(&mut self.epoch, *value);
                (0, [before, *value].map(|it| it.map(|_| 0)))
            }
            ShareChange::Member(id, value) => {
                let before = match value {
                    Some(it) => self.members.insert(id.clone(), it.clone()),
                    None => self.members.remove(id),
                };
                (
                    id.len(),
                    [&before, value].map(|it| it.as_deref().map(Wire::heap_bytes)),
                )
            }
            ShareChange::Queue(id, value) => {
                let before = match value {
                    Some(it) => self.queues.insert(*id, it.clone()),
                    None => self.queues.remove(id),
                };
                let bytes = |it: &StoredQueue| {
                    (it.open as u64)
                        .saturating_mul(OPEN_OFFSET_BYTES)
                        .min(u32::MAX.into())
                };
                (0, [&before, value].map(|it| it.as_ref().map(bytes)))
            }
        }
    }
}
