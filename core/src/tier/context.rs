//! What a leader's job works with.

use std::collections::BTreeMap;

use super::cache::Loader;
use super::same_store::NodeKeys;
use super::store::Failure;
use crate::contract::RemoteConfig;
use crate::disk::DiskResult;
use crate::format::archive::{Folder, Index, Key, Name};
use crate::ids::{OpId, PartitionId};
use crate::image::{Archive, ArchiveName, Fork, Part, Pointer};
use crate::partition::Replica;
use crate::seed::Stream;
use crate::storage::{Storage, TierUpdate};
use crate::turn::Turn;

/// What storage must apply after this step.
pub type Updates = Vec<(PartitionId, TierUpdate)>;

/// The shard's state, and the partition of one job.
pub struct Context<'a, 't> {
    pub(super) turn: &'a mut Turn<'t>,
    pub(super) storage: &'a Storage,
    pub(super) updates: &'a mut Updates,
    pub(super) config: &'a RemoteConfig,
    pub(super) loader: Loader<'a>,
    /// The disk reads that have completed in this turn.
    pub(super) disk_results: &'a mut BTreeMap<OpId, DiskResult>,
    pub(super) draws: &'a mut Stream,
    pub(super) node_keys: &'a mut NodeKeys,
    pub(super) id: PartitionId,
    pub(super) leader_epoch: i32,
    pub(super) archive: &'t Archive,
}

impl<'t> Context<'_, 't> {
    pub fn name(&self) -> ArchiveName {
        ArchiveName::new(self.turn.config.cluster_id, self.archive.id())
    }

    pub fn pointer(&self) -> Result<&'t Pointer, Failure> {
        self.archive.pointer(self.id.index).ok_or(Failure::Outdated)
    }

    pub fn replica(&self) -> Result<&Replica, Failure> {
        self.storage.replica(self.id).ok_or(Failure::Outdated)
    }

    pub fn update(&mut self, update: TierUpdate) {
        self.updates.push((self.id, update));
    }

    /// A key that was never put, for the next index or for something that it lists. A later attempt gets a higher one.
    pub fn new_key(&mut self, folder: Folder, attempt: u16) -> Result<String, Failure> {
        let pointer = self.pointer()?;
        let key = Key {
            archive: self.name(),
            folder,
            partition: self.id.index,
            fork: pointer.fork,
            name: Name {
                number: pointer.number + 1,
                leader_epoch: self.leader_epoch,
                draw: u64::from(attempt) << 48 | self.draws.number() >> 16,
            },
        };
        Ok(key.to_string())
    }

    /// A fork that is newer than `after`, whatever the clock says.
    pub fn new_fork(&mut self, after: Fork) -> Fork {
        Fork {
            time_ms: (self.turn.now.wall_ms.max(0) as u64).max(after.time_ms.saturating_add(1)),
            draw: self.draws.number() as u32,
        }
    }
}

/// The pointer to an index that is stored as `part`. Its other fields are those of `base`.
pub fn pointer_to(index: &Index, part: Part, base: &Pointer) -> Pointer {
    let oldest = index.entries.first();
    Pointer {
        start: index.start,
        end: index.end(),
        end_epoch: index.entries.last().map_or(-1, |it| it.last_epoch),
        awaits_adoption: false,
        bytes: index.bytes(),
        listed_start: index.start,
        oldest_bytes: oldest.map_or(0, |it| it.bytes),
        oldest_ms: oldest.map_or(0, |it| it.aged_from_ms),
        max_timestamp: index
            .entries
            .iter()
            .map(|it| it.max_timestamp)
            .max()
            .unwrap_or(-1),
        index: Some(part),
        ..base.clone()
    }
}
