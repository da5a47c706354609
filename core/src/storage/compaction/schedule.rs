//! Starts compaction passes, stages the manifests of their swaps, and releases the replaced segments.

use super::{CLEANER_WORK, Progress, Replaced};
use crate::disk::DiskResult;
use crate::ids::{PartitionId, WorkId};
use crate::image::PartitionState;
use crate::log::{Log, SegmentName};
use crate::partition::Replica;
use crate::storage::Storage;
use crate::storage::disk_ops::CleanerOp;
use crate::turn::Turn;
use crate::work::WorkResult;

/// Whether the log may have aborted batches and not know it. A follower that is sent compacted batches sees no
/// transaction open, and a repair may bring the aborted batches back before the follower has fetched their marker.
fn may_lack_markers(turn: &Turn, log: &Log) -> bool {
    let is_outside_isr = |it: &PartitionState| !it.isr.contains(&turn.config.node);
    log.has_transactions() && turn.image.partition(log.id()).is_some_and(is_outside_isr)
}

impl Storage {
    /// Releases the replaced segments whose swap is proved, and starts the next pass.
    pub(in crate::storage) fn run_cleaner(&mut self, turn: &mut Turn) {
        self.release_replaced(turn);
        if self.lifecycle.is_stopping() {
            return self.abort_pass(turn);
        }
        while let Some(id) = self.cleaner.next_due() {
            let replica = self.replicas.get(&id).filter(|it| !it.is_quarantined());
            // A repair from another replica may bring back values, so their tombstones must stay meanwhile.
            let replica = replica.filter(|it| it.is_only() || it.log().faulty().is_empty());
            let log = replica.map(Replica::log);
            let Some(log) = log.filter(|it| !may_lack_markers(turn, it)) else {
                self.cleaner.pop();
                continue;
            };
            if log.job().is_some() {
                return;
            }
            if !log.orphans_scanned() {
                self.scan_for_orphans(turn, id, false);
                if self.replicas.log(&id).is_some_and(|it| it.job().is_some()) {
                    return;
                }
            } else if let Some(to) = log.compaction_due(self.clock.earliest_ms()).to {
                self.begin_pass(turn, id, to);
            }
            self.cleaner.pop();
        }
    }

    fn release_replaced(&mut self, turn: &Turn) {
        while let Some(first) = self.cleaner.replaced.front() {
            if !self.checkpoints.log().has_proved(first.position)
                && !planted!(turn, UnlinkBeforeSwapIsDurable)
            {
                return;
            }
            let Some(Replaced { id, names, .. }) = self.cleaner.replaced.pop_front() else {
                return;
            };
            if let Some(log) = self.replicas.log_mut(&id) {
                log.release_replaced(&names);
            }
            self.backlog.touch(id);
            self.release_dropped(id);
        }
    }

    fn begin_pass(&mut self, turn: &mut Turn, id: PartitionId, to: i64) {
        let secret = self.draws.uuid().0;
        if let Some(log) = self.replicas.log_mut(&id) {
            self.cleaner.begin_pass(turn.now.mono, log, to, secret);
        }
        self.continue_pass(turn, Progress::Ready);
    }

    /// Drives the running pass until it waits or ends.
    fn continue_pass(&mut self, turn: &mut Turn, mut progress: Progress) {
        loop {
            match progress {
                Progress::Waiting => return,
                Progress::Ended(id) => return self.release_dropped(id),
                Progress::Swapped(id, old) => self.stage_swap(id, old),
                Progress::Ready => {}
            }
            progress = self
                .cleaner
                .advance(turn, &mut self.replicas, &mut self.ops);
        }
    }

    /// Ends the running pass, if there is one, without a failure.
    pub(in crate::storage) fn abort_pass(&mut self, turn: &mut Turn) {
        let progress = self.cleaner.end_pass(turn, &mut self.replicas, None);
        self.continue_pass(turn, progress);
    }

    /// Stages the manifest that replaces the `old` segments. Their files are unlinked once it is proved.
    pub(in crate::storage) fn stage_swap(&mut self, id: PartitionId, old: Vec<SegmentName>) {
        let position = self.checkpoints.log().next_position();
        self.cleaner.replaced.push_back(Replaced {
            position,
            id,
            names: old,
        });
        self.stage_manifest(id);
    }

    pub(in crate::storage) fn clean_step(
        &mut self,
        turn: &mut Turn,
        pass: u64,
        op: CleanerOp,
        result: DiskResult,
    ) {
        let progress =
            self.cleaner
                .disk_done(turn, &mut self.replicas, &self.clock, pass, op, result);
        self.continue_pass(turn, progress);
    }

    /// Whether this CPU job belongs to the cleaner.
    pub fn owns_work(id: WorkId) -> bool {
        id.0 & CLEANER_WORK != 0
    }

    /// A CPU job of the cleaner has completed.
    pub fn work_done(&mut self, turn: &mut Turn, work: WorkId, result: WorkResult) {
        let progress =
            self.cleaner
                .work_done(turn, &mut self.replicas, &mut self.ops, work, result);
        self.continue_pass(turn, progress);
    }
}
