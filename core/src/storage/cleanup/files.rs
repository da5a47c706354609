//! Unlinks the files of segments that retention dropped, compaction replaced, or a failed write-behind began.
//!
//! Manifests name these segments until their files are durably gone, so the next start continues the work. A name that
//! retention dropped never returns, because the log start has passed it. A name that a failed write-behind began may
//! be used again. That is safe, because the disk keeps the order of operations on one file: an unlink in flight comes
//! before the new writes.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};

use crate::contract::ShardEvent;
use crate::disk::{DiskRequest, DiskResult, Path};
use crate::ids::PartitionId;
use crate::log::{Log, SegmentName};
use crate::storage::disk_ops::{DiskOps, DiskTask};
use crate::storage::replicas::Replicas;
use crate::time::Instant;
use crate::timers::Timers;
use crate::turn::Turn;

/// The most partitions whose files are unlinked at once.
const ACTIVE_MAX: usize = 8;
/// The most segments of one partition that are unlinked at once.
const SEGMENTS_MAX: usize = 32;
/// The pause after a failure.
const RETRY_AFTER_MS: u64 = 5_000;

/// The unlinks in flight for one partition.
#[derive(Clone, Debug)]
struct Active {
    names: Vec<SegmentName>,
    /// Operations that have not completed.
    left: usize,
    failed: bool,
    /// The unlinks are done, and the directory is being synced.
    syncing: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Unlinker {
    waiting: Timers<PartitionId>,
    active: BTreeMap<PartitionId, Active>,
    /// Partitions with a reported failure. The next try begins after this segment, so that a file that can never be
    /// unlinked does not keep the others.
    failing: BTreeMap<PartitionId, SegmentName>,
}

impl Unlinker {
    pub fn pending(&self) -> usize {
        self.waiting.len() + self.active.len()
    }

    /// When the next try is due, if a slot is free.
    pub fn deadline(&self) -> Option<Instant> {
        self.waiting
            .next()
            .filter(|_| self.active.len() < ACTIVE_MAX)
    }

    /// Takes over the segments that this log has dropped since the last call.
    pub fn take_dropped(&mut self, log: &mut Log) {
        let names = log.release_dropped();
        // A failed write-behind may have recreated a file whose unlink is in flight, so that unlink proves nothing.
        if let Some(active) = self.active.get_mut(&log.id()) {
            active.names.retain(|name| !names.contains(name));
        }
        self.schedule(log);
    }

    fn schedule(&mut self, log: &Log) {
        if !log.to_unlink().is_empty() {
            self.waiting.set(Instant(0), log.id());
        }
    }

    /// Starts the unlinks that are due, as far as slots are free.
    pub fn start_due(&mut self, turn: &mut Turn, replicas: &Replicas, ops: &mut DiskOps) {
        while self.active.len() < ACTIVE_MAX {
            let Some(id) = self.waiting.pop_due(turn.now.mono) else {
                return;
            };
            let log = replicas.log(&id).filter(|it| !it.to_unlink().is_empty());
            if let Some(log) = log.filter(|_| !self.active.contains_key(&id)) {
                self.start(turn, log, ops);
            }
        }
    }

    fn start(&mut self, turn: &mut Turn, log: &Log, ops: &mut DiskOps) {
        let id = log.id();
        let first = SegmentName::at(i64::MIN);
        let after = self.failing.get(&id).copied().unwrap_or(first);
        let next = log.to_unlink().range((Excluded(after), Unbounded));
        let names: Vec<SegmentName> = next.copied().take(SEGMENTS_MAX).collect();
        if names.is_empty() {
            // All segments were tried. Those that failed are retried after a pause.
            self.failing.insert(id, first);
            return self.waiting.set(turn.after_ms(RETRY_AFTER_MS), id);
        }
        let paths = |name: &SegmentName| [log.segment_path(*name), log.index_path(*name)];
        let mut files: Vec<Path> = names.iter().flat_map(paths).collect();
        planted!(turn, IndexOfDeletedSegmentStays => files.retain(|file| !file.ends_with(".seal")));
        let active = Active {
            names,
            left: files.len(),
            failed: false,
            syncing: false,
        };
        self.active.insert(id, active);
        for file in files {
            ops.submit(turn, DiskRequest::Unlink { file }, DiskTask::Unlink(id));
        }
    }

    /// An unlink, or the directory sync after the unlinks, has completed.
    pub fn step(
        &mut self,
        turn: &mut Turn,
        replicas: &mut Replicas,
        ops: &mut DiskOps,
        id: PartitionId,
        result: DiskResult,
    ) {
        let Some(active) = self.active.get_mut(&id) else {
            return;
        };
        active.left -= 1;
        active.failed |= result.is_err();
        if active.left > 0 {
            return;
        }
        let Some(log) = replicas.log_mut(&id) else {
            // The partition was dropped, and its whole directory is removed.
            self.failing.remove(&id);
            self.active.remove(&id);
            return;
        };
        if active.failed {
            let last = active
                .names
                .last()
                .copied()
                .unwrap_or(SegmentName::at(i64::MAX));
            if self.failing.insert(id, last).is_none() {
                let dir = log.dir().to_string();
                turn.note(ShardEvent::CannotRemove { dir });
            }
        } else if !active.syncing && !planted!(turn, ForgetSegmentBeforeUnlinkSync) {
            (active.left, active.syncing) = (1, true);
            let dir = log.dir().into();
            return ops.submit(turn, DiskRequest::SyncDir { dir }, DiskTask::Unlink(id));
        } else {
            log.unlinked(&active.names);
            if log.to_unlink().is_empty() {
                self.failing.remove(&id);
            }
        }
        self.active.remove(&id);
        self.schedule(log);
    }
}
