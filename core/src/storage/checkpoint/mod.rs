//! Checkpoints, which free journal blocks.
//!
//! The order is fixed. The oldest tails are written behind and synced. Manifests that list the new segment data are
//! synced in the checkpoint log (`log.rs`). A journal block then proves those manifests and names the new tail, and
//! only when that block is durable are the old blocks free. `reclaim.rs` drives these steps.

mod log;
mod reclaim;

pub use self::log::checkpoint_path;

use std::collections::BTreeSet;

use self::log::CheckpointLog;
use crate::format::checkpoint::Entry;
use crate::format::ring::Proof;
use crate::ids::PartitionId;
use crate::log::Log;

/// The checkpoint log of one shard, and the manifests that it still needs.
#[derive(Clone, Debug)]
pub struct Checkpoints {
    log: CheckpointLog,
    /// The journal blocks before this one are being freed.
    horizon: u64,
    /// Partitions that need a manifest even if the journal has space.
    owed: BTreeSet<PartitionId>,
}

impl Checkpoints {
    pub fn new() -> Checkpoints {
        Checkpoints {
            log: CheckpointLog::new(Proof::default()),
            horizon: 0,
            owed: BTreeSet::new(),
        }
    }

    /// Continues from the proof in the journal's last block.
    pub fn resume(&mut self, proof: Proof) {
        self.log = CheckpointLog::new(proof);
    }

    /// Sets the size of one whole manifest for every recovered log.
    pub fn opened(&mut self, manifest_bytes: u64) {
        self.log.opened(manifest_bytes);
    }

    pub fn log(&self) -> &CheckpointLog {
        &self.log
    }

    /// Stages an entry. The journal keeps its blocks from `needed_seq` on until the entry is synced.
    pub fn stage(&mut self, id: PartitionId, entry: &Entry, needed_seq: Option<u64>) {
        self.log.stage(id, entry, needed_seq);
    }

    /// Stages the next manifest of this log.
    pub fn stage_manifest(&mut self, log: &mut Log) {
        let (manifest, needed_seq) = log.checkpoint(self.log.file());
        self.stage(log.id(), &Entry::Manifest(Box::new(manifest)), needed_seq);
    }

    /// Asks for a manifest of this partition as soon as its log is idle.
    pub fn owe_manifest(&mut self, id: PartitionId) {
        self.owed.insert(id);
    }

    pub fn owes_manifest(&self, id: PartitionId) -> bool {
        self.owed.contains(&id)
    }

    /// Records that a journal block with this proof is durable.
    pub fn proved(&mut self, proof: Proof) {
        self.log.proved(proof);
    }

    /// The number of manifests that must still be written, plus one while no durable journal block covers the last
    /// entry.
    pub fn pending(&self) -> usize {
        self.owed.len() + usize::from(!self.log.is_proved())
    }
}
