//! Deletes what is no longer needed: expired segments (`retention.rs`), their files (`files.rs`), the directories of
//! dropped partitions (`partitions.rs`), and leftover files in the journal directory. `removal.rs` ties these to the
//! journal and the checkpoint log.

mod files;
mod partitions;
mod planted;
mod removal;
mod retention;

use files::Unlinker;
use partitions::Removals;

use super::reshard::shards_to_run;
use crate::config::Config;
use crate::disk::{DiskResult, Path};
use crate::ids::PartitionId;
use crate::time::Instant;

/// The interval of the scan for retention and producer expiry.
const SCAN_EVERY_MS: u64 = 5_000;

/// The deletions that one shard has scheduled or in progress.
#[derive(Clone, Debug)]
pub struct Cleanup {
    next_scan_at: Instant,
    /// The wall time of the last retention scan.
    scanned_ms: i64,
    /// The partitions that the current scan has not examined yet.
    to_scan: Vec<PartitionId>,
    unlinker: Unlinker,
    removals: Removals,
    /// Files in the journal directory that belong to no running shard.
    leftovers: Vec<Path>,
}

impl Cleanup {
    pub fn new(now: Instant) -> Cleanup {
        Cleanup {
            next_scan_at: now.plus_millis(SCAN_EVERY_MS),
            scanned_ms: i64::MIN,
            to_scan: Vec::new(),
            unlinker: Unlinker::default(),
            removals: Removals::default(),
            leftovers: Vec::new(),
        }
    }

    /// The dropped partitions.
    pub fn removals(&self) -> &Removals {
        &self.removals
    }

    pub fn removals_mut(&mut self) -> &mut Removals {
        &mut self.removals
    }

    /// Whether a retention scan has partitions left for the next turn.
    pub fn is_scanning(&self) -> bool {
        !self.to_scan.is_empty()
    }

    pub fn next_scan_at(&self) -> Instant {
        self.next_scan_at
    }

    /// When the next removal of a directory or of segment files can begin. The latter waits for the metadata.
    pub fn removal_deadline(&self, has_metadata: bool) -> Option<Instant> {
        let files = self.unlinker.deadline().filter(|_| has_metadata);
        files.into_iter().chain(self.removals.deadline()).min()
    }

    /// Finds the leftovers in a listing of the journal directory, which the quorum's shard removes. These are the draft
    /// journal and the checkpoint files of a shard that does not run, and a draft that a power cut has left beside its
    /// finished journal.
    pub fn find_leftovers(&mut self, config: &Config, files: &[(String, u64)]) {
        for (name, _) in files.iter().filter(|_| config.is_quorum()) {
            let endings = [".ring.new", ".checkpoints0", ".checkpoints1"];
            let journal = endings
                .iter()
                .find_map(|it| Some(format!("{}.ring", name.strip_suffix(it)?)));
            let exists = |journal| files.iter().any(|(other, _)| other == journal);
            if (name.ends_with(".ring.new") && journal.as_ref().is_some_and(exists))
                || shards_to_run(0, journal.as_deref()) > config.running
            {
                self.leftovers.push(format!("journal/{name}").into());
            }
        }
    }

    /// The unlink of a leftover has completed. After a failure the next retention scan retries it.
    pub fn leftover_done(&mut self, file: Path, result: DiskResult) {
        self.leftovers.extend(result.is_err().then_some(file));
    }

    /// The number of partitions that wait for retention or for their removal.
    pub fn pending_partitions(&self) -> usize {
        self.to_scan.len() + self.removals.count() as usize
    }

    /// The number of partitions with files to unlink, plus the leftovers.
    pub fn pending_files(&self) -> usize {
        self.unlinker.pending() + self.leftovers.len()
    }
}
