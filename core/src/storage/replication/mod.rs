//! What other brokers have yet to hear of, and to take.

pub(super) mod follower;
pub(super) mod progress;

use std::collections::{BTreeMap, BTreeSet};

use crate::config::Config;
use crate::ids::PartitionId;
use crate::time::Instant;

/// While nothing else enters the journal a tail is carried no more often, ms. Heartbeats bring the next turn.
const CARRIED_EVERY_MS: u64 = 100;

/// Nothing is noted by a broker that is alone.
#[derive(Clone, Debug, Default)]
pub struct Unreplicated {
    has_peers: bool,
    changed: BTreeSet<PartitionId>,
    /// Bytes that are not committed, of the partitions that are led here and can commit; and their sum.
    bytes: BTreeMap<PartitionId, u64>,
    all_bytes: u64,
    /// When tails were carried forward, since anything new was staged.
    carried: BTreeMap<PartitionId, Instant>,
}

impl Unreplicated {
    pub fn new(config: &Config) -> Unreplicated {
        Unreplicated {
            has_peers: !config.is_alone(),
            ..Unreplicated::default()
        }
    }

    pub fn has_peers(&self) -> bool {
        self.has_peers
    }

    /// This replica has changed.
    pub fn touch(&mut self, id: PartitionId) {
        if self.has_peers {
            self.changed.insert(id);
        }
    }

    /// Its leader here has appended so many bytes.
    pub fn appended(&mut self, id: PartitionId, bytes: usize) {
        if self.has_peers {
            *self.bytes.entry(id).or_default() += bytes as u64;
            self.all_bytes += bytes as u64;
        }
    }

    /// Something new of this replica enters the journal.
    pub fn staged(&mut self, id: PartitionId) {
        if self.has_peers {
            self.changed.insert(id);
            self.carried.clear();
        }
    }

    /// Tails that nobody commits can keep a ring short of room, and would chase each other through it.
    pub fn was_just_carried(&self, id: PartitionId, now: Instant) -> bool {
        self.carried
            .get(&id)
            .is_some_and(|at| now < at.plus_millis(CARRIED_EVERY_MS))
    }

    pub fn carried(&mut self, id: PartitionId, now: Instant) {
        self.carried.extend(self.has_peers.then_some((id, now)));
    }

    pub fn has_changed(&self) -> bool {
        !self.changed.is_empty()
    }

    /// Take the replicas that have changed, and count their bytes anew.
    pub fn take_changed(&mut self, uncommitted: impl Fn(PartitionId) -> u64) -> Vec<PartitionId> {
        let changed = Vec::from_iter(std::mem::take(&mut self.changed));
        for id in &changed {
            let bytes = uncommitted(*id);
            let before = if bytes > 0 {
                self.bytes.insert(*id, bytes)
            } else {
                self.bytes.remove(id)
            };
            self.all_bytes = self.all_bytes + bytes - before.unwrap_or(0);
        }
        changed
    }

    /// Producers are to wait. Only what is committed leaves a journal: were each full of its own leaders' batches, none
    /// could take those of the others, and nothing would ever be committed.
    ///
    /// The ring can carry `carried_max` bytes forward now, and cannot grow while it has wrapped around such batches.
    pub fn is_too_much(&self, config: &Config, carried_max: u64) -> bool {
        self.all_bytes > config.journal_max_bytes / 16
            || (self.all_bytes > carried_max && !planted!(config, UncommittedBeyondCarryLimit))
    }
}
