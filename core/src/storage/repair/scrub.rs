//! The scrubber (`scrubber.rs`) and its repairs (`repair.rs`) at work. A broker that is alone has neither.

use super::rewrite::{Need, Repair};
use super::{Cause, Check, Task, PAUSE_MS};
use crate::contract::peer::{Copied, CopyWanted};
use crate::contract::Note;
use crate::disk::{DiskRequest, DiskResult};
use crate::ids::PartitionId;
use crate::log::{OffsetRange, Verified};
use crate::storage::{DiskTask, Storage};
use crate::turn::Turn;

/// See `Scrubber::full_until`, ms.
const FULL_FOR_MS: u64 = 3_000;

impl Storage {
    /// Another replica had better lead: this one cannot read all that it holds, or will soon take no more.
    pub fn is_unhealthy(&self, id: PartitionId) -> bool {
        let is_damaged = self.replicas.log(&id).is_some_and(|it| {
            (!it.faulty().is_empty() && !planted!(it, DamagedReplicaKeepsLeading))
                || (self.failing.contains(&id) && !planted!(it, UnwritableReplicaKeepsLeading))
        });
        is_damaged || self.scrubber.full_until.is_some()
    }

    /// It is known not to be able to read all that it holds.
    pub fn is_faulty(&self, id: PartitionId) -> bool {
        self.scrubber.unmarked.contains(&id)
            || self
                .replicas
                .log(&id)
                .is_some_and(|it| !it.faulty().is_empty())
    }

    /// What a reader of this log has failed at is in the scrubber's hands: it is to try again.
    pub fn may_be_repaired(&self, id: PartitionId) -> bool {
        self.unreplicated.has_peers()
            && self
                .replicas
                .log(&id)
                .is_some_and(|it| it.is_in_doubt_from(0))
    }

    fn watch_space(&mut self, turn: &Turn) {
        let (now, before) = (turn.now.mono, self.scrubber.full_until);
        // A tail that can be neither written behind nor carried stops all of its shard.
        let is_blocked = !self.failing.is_empty() && !self.has_space_for(0, false);
        self.scrubber.full_until =
            match (self.disk_full || is_blocked) && !planted!(turn, FullDiskKeepsLeading) {
                true => Some(now.plus_millis(FULL_FOR_MS)),
                false => before.filter(|until| now < *until),
            };
        if before.is_some() != self.scrubber.full_until.is_some() {
            self.replicas
                .keys()
                .for_each(|id| self.unreplicated.touch(id));
        }
    }

    /// Ledgers and peers hear of a log that is whole again, be it that its start has passed the damage.
    fn watch_marks(&mut self, turn: &mut Turn) {
        // Whoever comes to such damage next has it marked.
        if !self.scrubber.unmarked.is_empty() && self.has_space_for(0, false) {
            for id in std::mem::take(&mut self.scrubber.unmarked) {
                self.unreplicated.touch(id);
            }
        }
        let faulty = self.replicas.faulty();
        let before = std::mem::take(&mut self.scrubber.faulty);
        turn.out.notes.extend(
            (before.len() != faulty.len()).then_some(Note::FaultyLogs(faulty.len() as u64)),
        );
        for id in before
            .into_iter()
            .filter(|it| faulty.binary_search(it).is_err())
        {
            self.scrubber.told.remove(&id);
            self.change_replica(id, |_| false);
        }
        self.scrubber.faulty = faulty;
    }

    /// Go on, until the disk, a peer or the time is waited for.
    pub(in crate::storage) fn scrub(&mut self, turn: &mut Turn) {
        if turn.config.is_alone() || !(turn.has_metadata() || turn.config.is_quorum()) {
            return;
        }
        self.watch_space(turn);
        self.watch_marks(turn);
        self.scrubber.due = None;
        while !self.scrubber.waits && !self.stopping {
            if self.scrubber.task.is_none() {
                self.scrubber
                    .begin(turn.config, turn.now.mono, &mut self.replicas);
            }
            match self.scrubber.task.take() {
                None => return,
                Some((id, Task::Check(check))) => self.go_on_checking(turn, id, check),
                Some((id, Task::Repair(repair))) => self.go_on_repairing(turn, id, repair),
            }
            if self.scrubber.task.is_some() {
                return;
            }
        }
    }

    fn scrub_disk(&mut self, turn: &mut Turn, id: PartitionId, request: DiskRequest) {
        self.scrubber.waits = true;
        self.disk(turn, request, DiskTask::Scrub(id));
    }

    fn go_on_checking(&mut self, turn: &mut Turn, id: PartitionId, mut check: Check) {
        let Some(log) = self.replicas.log_mut(&id) else {
            return;
        };
        check.read = check
            .walk
            .next_read(log)
            .filter(|_| check.walk.offset() < check.to);
        let Some(mut request) = check.read.as_ref().map(|it| it.request()) else {
            self.scrubber.checked(log, check, false);
            // A ledger may wait for the end of a suspicion.
            return self.change_replica(id, |_| false);
        };
        if let DiskRequest::Read { past_cache, .. } = &mut request {
            *past_cache = true;
        }
        self.scrub_disk(turn, id, request);
        self.scrubber.task = Some((id, Task::Check(check)));
    }

    /// An operation of the scrubber has ended.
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
        let (found, cause) = (check.walk.read_done(log, &read, result), check.cause);
        let (is_faulty, start, marks) = (
            matches!(found, Verified::Faulty(_)),
            log.start(),
            log.faulty().to_vec(),
        );
        match is_faulty || cause == Cause::Round {
            true => self.scrubber.checked(log, check, is_faulty),
            false => self.scrubber.task = Some((id, Task::Check(check))),
        }
        match found {
            Verified::Whole(OffsetRange { from, to }, _) if cause == Cause::Mark => {
                let from = if from <= start { 0 } else { from };
                self.mark_range(id, OffsetRange { from, to }, false);
            }
            Verified::Whole(_, batches) if cause == Cause::Round => {
                let bytes = batches.iter().map(|it| it.len() as u64).sum();
                turn.out.notes.push(Note::Scrubbed { bytes });
            }
            Verified::Faulty(range) if range.to > start => {
                self.mark_range(id, range, true);
                if !self.is_faulty(id) {
                    self.scrubber.unmarked.insert(id);
                    self.unreplicated.touch(id);
                }
                if self
                    .replicas
                    .log(&id)
                    .is_some_and(|it| it.faulty() != marks)
                {
                    turn.out.notes.push(Note::FaultyRange {
                        file: read.file().to_string(),
                    });
                    self.scrubber.hurry(turn.now.mono);
                }
                if cause == Cause::Mark {
                    self.end_pass_of(turn, id);
                    self.scrubber.task =
                        Some((id, Task::Repair(Repair::new(turn.config, range.from))));
                }
            }
            Verified::Nothing | Verified::Whole(..) | Verified::Faulty(_) => {}
        }
    }

    fn go_on_repairing(&mut self, turn: &mut Turn, id: PartitionId, mut repair: Repair) {
        self.list_through(turn, id, i64::MAX);
        let Some(log) = self.replicas.log_mut(&id) else {
            return;
        };
        match repair.next(log) {
            Need::Copy => {}
            Need::Quiet if log.job().is_some() => {}
            Need::Quiet if self.failing.contains(&id) => {
                return self.end_repair(
                    turn,
                    id,
                    &repair,
                    Some("its folder cannot be used".into()),
                );
            }
            Need::Quiet => {
                self.look_for_strays(turn, id, false);
                self.scrubber.due = Some(turn.now.mono.plus_millis(PAUSE_MS));
            }
            Need::Disk(request) => self.scrub_disk(turn, id, request),
            Need::Overtaken => return self.end_repair(turn, id, &repair, None),
            Need::Swapped(old) => {
                turn.out.notes.extend(old.iter().map(|it| Note::Repaired {
                    file: log.segment_path(*it).to_string(),
                }));
                self.scrubber.told.remove(&id);
                self.scrubber.hurry(turn.now.mono);
                return self.swapped(id, old);
            }
        }
        self.scrubber.task = Some((id, Task::Repair(repair)));
    }

    /// It has changed nothing, for this reason if it has failed. A later sweep begins it again.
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
        if let Some(why) = failure
            .filter(|_| self.scrubber.told.insert(id) && !planted!(turn, UnrepairableNotReported))
        {
            turn.out.notes.push(Note::CannotRepair {
                dir: log.dir().into(),
                why,
            });
        }
        if let Some(segment) = repair.unfinished() {
            log.release_replaced(&[segment.name()]);
            self.scrubber
                .wasted(turn.config, turn.now.mono, segment.size);
            self.let_go(id);
        }
    }

    /// What a repair waits for. [`Storage::take_copy`] or [`Storage::copy_unavailable`] follows.
    pub fn wanted_copy(&self) -> Option<CopyWanted> {
        match &self.scrubber.task {
            Some((id, Task::Repair(repair))) => Some(CopyWanted {
                id: *id,
                offset: repair.wanted()?,
            }),
            Some((_, Task::Check(_))) | None => None,
        }
    }

    /// A peer has answered, maybe late, or with nothing.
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
        // The peer has deleted it by retention or at a leader's word, and a leader would never hear of that otherwise.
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

    /// No peer has sent what is wanted.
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
        let segment = self.replicas.log(&id).and_then(|it| it.segment_at(offset));
        if let Some(end) = segment
            .map(|it| it.end)
            .filter(|_| planted!(turn, DeleteUnrepairable))
        {
            self.stage_log_start(id, end, None);
        }
    }
}
