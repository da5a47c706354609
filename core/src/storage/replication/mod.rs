//! The part of storage that serves replication: which replicas have changed, and how many bytes wait for followers.
//! `progress.rs` exchanges updates with replication, and `follower.rs` applies a leader's response.

mod follower;
mod planted;
mod progress;

pub use follower::{FetchedBatches, Stall};
pub(crate) use progress::ReplicaUpdate;

use std::collections::BTreeMap;

use crate::config::Config;
use crate::dense::{DenseMap, PartitionSet};
use crate::ids::PartitionId;
use crate::time::Instant;

/// The shortest interval at which an idle journal copies a partition's uncommitted batches to its head. This needs no
/// timer, because heartbeats wake the shard.
const CARRIED_EVERY_MS: u64 = 100;

/// The changes that the other brokers have not learned or fetched yet. The records of an only replica do not count.
#[derive(Clone, Debug, Default)]
pub struct Backlog {
    changed: PartitionSet,
    /// The uncommitted bytes of each partition that this broker leads and that can commit. `all_bytes` is their sum.
    bytes: DenseMap<PartitionId, u64>,
    all_bytes: u64,
    /// When each tail was carried forward, since the last new frame was staged.
    carried: BTreeMap<PartitionId, Instant>,
}

impl Backlog {
    /// Marks a replica as changed.
    pub fn touch(&mut self, id: PartitionId) {
        self.changed.insert(id);
    }

    /// Counts bytes that this broker has appended as the leader.
    pub fn appended(&mut self, id: PartitionId, bytes: usize) {
        *self.bytes.get_or_default(id) += bytes as u64;
        self.all_bytes += bytes as u64;
    }

    /// Records that a new frame was staged.
    pub fn staged(&mut self) {
        if !self.carried.is_empty() {
            self.carried.clear();
        }
    }

    /// Uncommitted tails can keep the ring short of space, and without this pause they would be carried round it
    /// without end.
    pub fn was_just_carried(&self, id: PartitionId, now: Instant) -> bool {
        self.carried
            .get(&id)
            .is_some_and(|at| now < at.plus_millis(CARRIED_EVERY_MS))
    }

    pub fn carried(&mut self, id: PartitionId, now: Instant) {
        self.carried.insert(id, now);
    }

    pub fn has_changed(&self) -> bool {
        !self.changed.is_empty()
    }

    /// Takes the changed replicas, and recounts their uncommitted bytes.
    fn take_changed(
        &mut self,
        uncommitted: impl Fn(PartitionId) -> Option<u64>,
    ) -> Vec<PartitionId> {
        let changed = self.changed.take();
        for id in &changed {
            let bytes = uncommitted(*id);
            let before = match bytes {
                Some(bytes) => self.bytes.insert(*id, bytes),
                None => self.bytes.remove(id),
            };
            self.all_bytes = self.all_bytes + bytes.unwrap_or(0) - before.unwrap_or(0);
        }
        changed
    }

    /// Whether producers must wait for followers. Only committed batches leave a journal. If every broker filled its
    /// journal with the batches that it leads, none could accept those of the others, and nothing would commit.
    ///
    /// `carried_max` is what the ring can carry forward now. The ring cannot grow while it has wrapped around such
    /// batches.
    pub fn is_too_much(&self, config: &Config, carried_max: u64) -> bool {
        self.all_bytes > config.journal_max_bytes / 16
            || (self.all_bytes > carried_max && !planted!(config, UncommittedBeyondCarryLimit))
    }
}
