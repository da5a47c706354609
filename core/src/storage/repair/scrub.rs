//! Runs the scrubber's reads and repairs, marks the damage that they find, and reports each replica's health.

use super::rewrite::{Need, Repair};
use super::{Cause, Check, PAUSE_MS, Task};
use crate::contract::ShardEvent;
use crate::contract::peer::{Copied, CopyWanted};
use crate::disk::{DiskRequest, DiskResult};
use crate::ids::PartitionId;
use crate::log::{Log, OffsetRange, Verified};
use crate::metadata::METADATA;
use crate::partition::Replica;
use crate::storage::Storage;
use crate::storage::disk_ops::DiskTask;
use crate::turn::Turn;

/// How long the disk counts as full after the last sign of it.
const FULL_FOR_MS: u64 = 3_000;

impl Storage {
    /// Whether another replica should lead, because this one cannot read all its records or will soon refuse batches.
    pub fn is_unhealthy(&self, id: PartitionId) -> bool {
        let log = self.replicas.log(&id);
        log.map_or(self.is_out_of_space(), |it| self.is_log_unhealthy(it))
    }

    /// [`Storage::is_unhealthy`] for a log that the caller has found already.
    pub(crate) fn is_log_unhealthy(&self, log: &Log) -> bool {
        let is_failing = self.write_behind.is_failing(log.id());
        (!log.faulty().is_empty() && !planted!(log, DamagedReplicaKeepsLeading))
            || (is_failing && !planted!(log, UnwritableReplicaKeepsLeading))
            || self.is_out_of_space()
    }

    /// Whether the disk is full, or was a moment ago. Unlike the events, this does not flap while the shard retries.
    pub fn is_out_of_space(&self) -> bool {
        self.scrubber.full_until.is_some()
    }

    /// Whether the disk has space, and this replica's directory can be written.
    pub fn can_write(&self, id: PartitionId) -> bool {
        !self.is_out_of_space() && !self.write_behind.is_failing(id)
    }

    /// Whether this replica is known to have unreadable records.
    pub fn is_faulty(&self, id: PartitionId) -> bool {
        match self.replicas.log(&id) {
            Some(log) => self.is_log_faulty(log),
            None => self.scrubber.unmarked.contains(&id),
        }
    }

    /// [`Storage::is_faulty`] for a log that the caller has found already.
    pub(crate) fn is_log_faulty(&self, log: &Log) -> bool {
        !log.faulty().is_empty() || self.scrubber.unmarked.contains(&log.id())
    }

    /// Whether the scrubber is handling a failed read of this log, so that the reader should retry.
    pub fn may_be_repaired(&self, id: PartitionId) -> bool {
        self.replicas
            .log(&id)
            .is_some_and(|it| it.is_in_doubt_from(0))
    }

    fn watch_space(&mut self, turn: &Turn) {
        let now = turn.now.mono;
        let before = self.scrubber.full_until;
        // A tail that can be neither written behind nor carried blocks its whole shard.
        let is_blocked = self.write_behind.any_failing() && !self.has_space_for(0, false);
        self.scrubber.full_until = if (self.write_behind.is_disk_full() || is_blocked)
            && !planted!(turn, FullDiskKeepsLeading)
        {
            Some(now.plus_millis(FULL_FOR_MS))
        } else {
            before.filter(|until| now < *until)
        };
        if before.is_some() != self.scrubber.full_until.is_some() {
            self.replicas.keys().for_each(|id| self.backlog.touch(id));
        }
    }

    /// Tells ledgers and peers when a log has no faulty range any more, even if only because its start has passed the
    /// damage.
    fn watch_marks(&mut self, turn: &mut Turn) {
        // The journal has space again, so the next read of such damage will mark it.
        if !self.scrubber.unmarked.is_empty() && self.has_space_for(0, false) {
            for id in std::mem::take(&mut self.scrubber.unmarked) {
                self.backlog.touch(id);
            }
        }
        if !self.replicas.any_faulty() && self.scrubber.faulty.is_empty() {
            return;
        }
        let faulty = self.replicas.faulty();
        let before = std::mem::take(&mut self.scrubber.faulty);
        turn.out.notes.extend(
            (before.len() != faulty.len()).then_some(ShardEvent::FaultyLogs(faulty.len() as u64)),
        );
        for id in before
            .into_iter()
            .filter(|it| faulty.binary_search(it).is_err())
        {
            self.scrubber.reported.remove(&id);
            self.change_replica(id, |_| false);
        }
        self.scrubber.faulty = faulty;
    }

    /// Advances the scrubber until it waits for the disk, a peer or a deadline.
    pub(in crate::storage) fn scrub(&mut self, turn: &mut Turn) {
        // Until the broker has joined the quorum its start may be refused, and must not write a mark.
        let has_role = |it: &Replica| it.is_follower() || it.leader_epoch() >= 0;
        if !(turn.has_metadata() || self.replica(METADATA).is_some_and(has_role)) {
            return;
        }
        self.watch_space(turn);
        self.watch_marks(turn);
        self.scrubber.due = None;
        while !self.scrubber.waits && !self.lifecycle.is_stopping() {
            if self.scrubber.task.is_none() {
                self.scrubber
                    .begin(turn.config, turn.now.mono, &mut self.replicas);
            }
            match self.scrubber.task.take() {
                None => return,
                Some((id, Task::Check(check))) => self.continue_check(turn, id, check),
                Some((id, Task::Repair(repair))) => self.continue_repair(turn, id, repair),
            }
            if self.scrubber.task.is_some() {
                return;
            }
        }
    }

    fn scrub_disk(&mut self, turn: &mut Turn, id: PartitionId, mut request: DiskRequest) {
        if let DiskRequest::Read { past_cache, .. } = &mut request {
            *past_cache = true;
        }
        self.scrubber.waits = true;
        self.ops.submit(turn, request, DiskTask::Scrub(id));
    }

    fn continue_check(&mut self, turn: &mut Turn, id: PartitionId, mut check: Check) {
        let Some(log) = self.replicas.log_mut(&id) else {
            return;
        };
        check.read = check
            .verifier
            .next_read(log)
            .filter(|_| check.verifier.offset() < check.to);
        let Some(request) = check.read.as_ref().map(|it| it.request()) else {
            self.scrubber.checked(log, check, false);
            // A ledger may wait for the end of a suspicion.
            return self.change_replica(id, |_| false);
        };
        self.scrub_disk(turn, id, request);
        self.scrubber.task = Some((id, Task::Check(check)));
    }

    /// A disk operation of the scrubber has completed.
    pub(in crate::storage) fn scrub_step(&mut self, turn: &mut Turn, result: DiskResult) {
        self.scrubber.waits = false;
        match self.scrubber.task.take() {
            None => {}
            Some((id, Task::Check(check))) => self.check_step(turn, id, check, result),
            Some((id, Task::Repair(mut repair))) => {
                match self
                    .replicas
                    .log(&id)
                    .map(|log| repair.disk_done(log, turn.config, result))
                {
                    Some(Ok(())) => self.scrubber.task = Some((id, Task::Repair(repair))),
                    over => self.end_repair(turn, id, &repair, over.and_then(Result::err)),
                }
            }
        }
    }

    fn check_step(
        &mut self,
        turn: &mut Turn,
        id: PartitionId,
        mut check: Check,
        result: DiskResult,
    ) {
        let (Some(log), Some(read)) = (self.replicas.log_mut(&id), check.read.take()) else {
            return;
        };
        let found = check.verifier.read_done(log, &read, result);
        let cause = check.cause;
        let is_faulty = matches!(found, Verified::Faulty(_));
        let start = log.start();
        let marks = log.faulty().to_vec();
        if is_faulty || cause == Cause::Round {
            self.scrubber.checked(log, check, is_faulty)
        } else {
            self.scrubber.task = Some((id, Task::Check(check)))
        }
        match found {
            Verified::Whole(OffsetRange { from, to }, _) if cause == Cause::Mark => {
                let from = if from <= start { 0 } else { from };
                self.mark_range(id, OffsetRange { from, to }, false);
            }
            Verified::Whole(_, batches) if cause == Cause::Round => {
                let bytes = batches.iter().map(|it| it.len() as u64).sum();
                turn.note(ShardEvent::Scrubbed { bytes });
            }
            Verified::Faulty(range) if range.to > start => {
                self.mark_range(id, range, true);
                if !self.is_faulty(id) {
                    self.scrubber.unmarked.insert(id);
                    self.backlog.touch(id);
                }
                if self
                    .replicas
                    .log(&id)
                    .is_some_and(|it| it.faulty() != marks)
                {
                    turn.note(ShardEvent::FaultyRange {
                        file: read.file().to_string(),
                    });
                    self.scrubber.sweep_soon(turn.now.mono);
                }
                if cause == Cause::Mark {
                    if self.cleaner.is_cleaning(id) {
                        self.abort_pass(turn);
                    }
                    self.scrubber.task =
                        Some((id, Task::Repair(Repair::new(turn.config, range.from))));
                }
            }
            Verified::Nothing | Verified::Whole(..) | Verified::Faulty(_) => {}
        }
    }

    fn continue_repair(&mut self, turn: &mut Turn, id: PartitionId, mut repair: Repair) {
        self.list_extents(turn, id, i64::MAX);
        let Some(log) = self.replicas.log_mut(&id) else {
            return;
        };
        match repair.next(log) {
            Need::Copy => {}
            Need::Quiet if log.job().is_some() => {}
            Need::Quiet if self.write_behind.is_failing(id) => {
                return self.end_repair(
                    turn,
                    id,
                    &repair,
                    Some("its directory cannot be used".into()),
                );
            }
            Need::Quiet => {
                self.scan_for_orphans(turn, id, false);
                self.scrubber.due = Some(turn.after_ms(PAUSE_MS));
            }
            Need::Disk(request) => self.scrub_disk(turn, id, request),
            Need::Overtaken => return self.end_repair(turn, id, &repair, None),
            Need::Swapped(old) => {
                turn.out
                    .notes
                    .extend(old.iter().map(|it| ShardEvent::Repaired {
                        file: log.segment_path(*it).to_string(),
                    }));
                self.scrubber.reported.remove(&id);
                self.scrubber.sweep_soon(turn.now.mono);
                return self.stage_swap(id, old);
            }
        }
        self.scrubber.task = Some((id, Task::Repair(repair)));
    }

    /// Abandons a repair, which has changed nothing, and reports its first `failure`. A later sweep retries it.
    fn end_repair(
        &mut self,
        turn: &mut Turn,
        id: PartitionId,
        repair: &Repair,
        failure: Option<String>,
    ) {
        let Some(log) = self.replicas.log_mut(&id) else {
            return;
        };
        if let Some(why) = failure.filter(|_| {
            self.scrubber.reported.insert(id) && !planted!(turn, UnrepairableNotReported)
        }) {
            turn.note(ShardEvent::CannotRepair {
                dir: log.dir().into(),
                why,
            });
        }
        if let Some(segment) = repair.unfinished() {
            log.release_replaced(&[segment.name()]);
            self.scrubber
                .charge_failed_repair(turn.config, turn.now.mono, segment.size);
            self.release_dropped(id);
        }
    }

    /// The batches that a repair needs from a peer. [`Storage::take_copy`] or [`Storage::copy_unavailable`] follows.
    pub fn wanted_copy(&self) -> Option<CopyWanted> {
        match &self.scrubber.task {
            Some((id, Task::Repair(repair))) => Some(CopyWanted {
                id: *id,
                offset: repair.wanted()?,
            }),
            Some((_, Task::Check(_))) | None => None,
        }
    }

    /// Takes a peer's response, which may be late or empty.
    pub fn take_copy(&mut self, turn: &Turn, copy: &Copied) {
        let CopyWanted { id, offset } = copy.asked;
        let replica = self
            .replicas
            .get(&id)
            .filter(|_| self.wanted_copy() == Some(copy.asked));
        let (Some(replica), Some((_, Task::Repair(repair)))) = (replica, &mut self.scrubber.task)
        else {
            return;
        };
        // The peer has deleted these offsets, by retention or for a leader. A leader would not learn that in any other
        // way.
        let is_deleted = offset.max(replica.log().pending_start()) < copy.start
            && (copy.start <= replica.high_watermark()
                || planted!(turn, RepairTrustsPeersLogStart));
        if !repair.copied(replica.log(), turn.config, copy)
            && is_deleted
            && self.admin_space(true).is_some()
        {
            self.stage_log_start(id, copy.start, None);
        }
    }

    /// No peer has sent the batches that the repair needs.
    pub fn copy_unavailable(&mut self, turn: &mut Turn) {
        let Some(CopyWanted { id, offset }) = self.wanted_copy() else {
            return;
        };
        if let Some((_, Task::Repair(repair))) = self.scrubber.task.take() {
            let is_needed = self
                .replicas
                .log(&id)
                .is_some_and(|it| it.pending_start() <= offset);
            let why = format!("no other replica that answers can read offset {offset}");
            self.end_repair(turn, id, &repair, is_needed.then_some(why));
        }
        planted!(turn, DeleteUnrepairable => self.delete_segment_at(id, offset));
    }
}
