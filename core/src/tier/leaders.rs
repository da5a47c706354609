//! Schedules the jobs of the tiered partitions that a shard leads, and commits their results.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::task::Poll;

use super::cache::{Loader, Priority};
use super::collector::Garbage;
use super::comparison::first_pointer;
use super::context::{Context, Updates};
use super::housekeeping::Housekeeping;
use super::job::{Job, Need, Outcome};
use super::leader::{JOBS_MAX, Leader, Retries, State, need};
use super::remote::Remote;
use super::store::Failure;
use crate::contract::{CommitTier, TierEvent};
use crate::disk::DiskResult;
use crate::ids::{OpId, PartitionId};
use crate::image::{Archive, ArchiveName, Pointer};
use crate::storage::{Storage, TierUpdate};
use crate::time::{Instant, earliest};
use crate::timers::Timers;
use crate::turn::Turn;

/// Each large upload holds an object in memory.
const UPLOADS_MAX: usize = 2;

/// The other parts of a shard that leaders use.
pub struct Surroundings<'a> {
    pub storage: &'a Storage,
    pub updates: &'a mut Updates,
    pub remote: &'a mut Remote,
    pub housekeeping: &'a mut Housekeeping,
    /// The proposals of this turn.
    pub commits: &'a mut Vec<CommitTier>,
}

#[derive(Clone, Debug, Default)]
pub struct Leaders {
    all: BTreeMap<PartitionId, Leader>,
    timers: Timers<PartitionId>,
    /// The partitions that wait for a place, in order: for a large upload, and for other jobs.
    uploads: VecDeque<PartitionId>,
    others: VecDeque<PartitionId>,
    running: BTreeSet<PartitionId>,
    /// After a failure of the store, no job starts before this time.
    paused_until: Instant,
    retries: Retries,
    pub(super) disk_results: BTreeMap<OpId, DiskResult>,
}

/// The archive and the leader epoch of a tiered partition that the metadata has this broker lead.
fn leadership<'t>(turn: &Turn<'t>, id: PartitionId) -> Option<(&'t Archive, i32)> {
    let state = turn
        .image
        .partition(id)
        .filter(|it| it.leader == turn.config.node)?;
    Some((
        turn.image.archives().of_topic(id.topic)?,
        state.leader_epoch,
    ))
}

impl Leaders {
    pub fn iter(&self) -> impl Iterator<Item = &Leader> {
        self.all.values()
    }

    pub fn step(&mut self, turn: &mut Turn, with: &mut Surroundings, news: BTreeSet<PartitionId>) {
        for id in news {
            self.review(turn, with, id);
        }
        for id in with.housekeeping.take_failed_sweeps() {
            self.sweep_by(id, turn.after_ms(with.remote.config.sweep_retry_ms()));
        }
        while let Some(id) = self.timers.pop_due(turn.now.mono) {
            self.review(turn, with, id);
        }
        for id in self.running.clone() {
            self.poll(turn, with, id);
        }
        while let Some(id) = self.next_queued(turn.now.mono) {
            self.start(turn, with, id);
        }
        self.disk_results.clear();
    }

    pub fn next_deadline(&self, now: Instant) -> Option<Instant> {
        let is_waiting = !(self.uploads.is_empty() && self.others.is_empty());
        earliest([
            self.timers.next(),
            Some(self.paused_until).filter(|it| is_waiting && now < *it),
        ])
    }

    fn sweep_by(&mut self, id: PartitionId, at: Instant) {
        if let Some(leader) = self.all.get_mut(&id) {
            leader.sweep_at = leader.sweep_at.min(at);
        }
        self.set_timer(id);
    }

    fn set_timer(&mut self, id: PartitionId) {
        if let Some(leader) = self.all.get_mut(&id) {
            let at = leader.next_deadline();
            self.timers.cancel(leader.due_at.unwrap_or_default(), id);
            at.into_iter().for_each(|at| self.timers.set(at, id));
            leader.due_at = at;
        }
    }

    fn remove(&mut self, id: PartitionId) {
        if let Some(leader) = self.all.remove(&id) {
            self.timers.cancel(leader.due_at.unwrap_or_default(), id);
            self.running.remove(&id);
        }
    }

    /// Brings a partition's state in line with the metadata and its log.
    fn review(&mut self, turn: &mut Turn, with: &mut Surroundings, id: PartitionId) {
        let Some((archive, epoch)) = leadership(turn, id) else {
            return self.remove(id);
        };
        if self
            .all
            .get(&id)
            .is_none_or(|it| (it.archive, it.epoch) != (archive.id(), epoch))
        {
            self.remove(id);
            // The draw spreads the sweeps, and gives a short leadership its share of them.
            let delay_ms =
                with.remote.draws.number() % with.remote.config.collect_interval_ms.max(1);
            self.all.insert(
                id,
                Leader::new(archive.id(), epoch, turn.after_ms(delay_ms)),
            );
        }
        let current = archive.pointer(id.index);
        let outcome = self
            .all
            .get_mut(&id)
            .and_then(|it| it.take_committed(current));
        if let Some((outcome, pointer)) = outcome.zip(current) {
            self.committed(turn, with, id, pointer, outcome);
        }
        // An update brings another review, which sees its effect.
        if with.updates.iter().all(|it| it.0 != id) {
            self.queue(turn, with, id);
        }
        let Some(leader) = self.all.get_mut(&id) else {
            return;
        };
        let replica = with.storage.replica(id);
        let tiering = replica.and_then(|it| it.tiering());
        leader.archived_bytes = current.map_or(0, |it| it.bytes);
        leader.backlog_bytes = replica.map_or(0, |it| it.backlog_bytes());
        let start = tiering.map_or(0, |it| it.wanted_start());
        with.commits
            .extend(leader.proposal(turn.now.mono, id, current, start));
        if leader.sweep_at <= turn.now.mono {
            leader.sweep_at = turn.after_ms(with.remote.config.collect_interval_ms.max(1));
            if tiering.is_some_and(|it| it.is_compared()) {
                with.housekeeping.sweep(id);
            }
        }
        self.set_timer(id);
    }

    fn committed(
        &mut self,
        turn: &Turn,
        with: &mut Surroundings,
        id: PartitionId,
        pointer: &Pointer,
        outcome: Outcome,
    ) {
        let is_fork = outcome.is_compared && pointer.number == 0 && pointer.index.is_some();
        if is_fork && outcome.pointer.is_some() {
            with.remote.report(TierEvent::Forked {
                partition: id,
                borrowed: pointer.start..pointer.end,
            });
        }
        let had_no_pointer = self.all.get(&id).is_some_and(|it| it.base.is_empty());
        if outcome.is_compared && had_no_pointer && pointer.adopted_number == 0 {
            with.remote
                .report(TierEvent::NothingToRestore { partition: id });
        }
        if outcome.is_compared {
            with.updates.push((id, TierUpdate::Compared));
        }
        self.collect(turn, with, id, outcome.garbage);
    }

    fn collect(&mut self, turn: &Turn, with: &mut Surroundings, id: PartitionId, garbage: Garbage) {
        let Some((archive, _)) = leadership(turn, id) else {
            return;
        };
        let name = ArchiveName::new(turn.config.cluster_id, archive.id());
        let deletions = &mut with.housekeeping.deletions;
        if archive
            .pointer(id.index)
            .is_some_and(|it| !deletions.add(turn, &name, id.index, it, garbage))
        {
            self.sweep_by(id, turn.now.mono);
        }
    }

    /// Queues the job that an idle partition needs, or the one whose pause is over.
    fn queue(&mut self, turn: &mut Turn, with: &mut Surroundings, id: PartitionId) {
        let (Some(leader), Some((archive, _))) = (self.all.get_mut(&id), leadership(turn, id))
        else {
            return;
        };
        let job = match &mut leader.state {
            State::Idle => None,
            State::Paused(until, job) if *until <= turn.now.mono => job.take(),
            _ => return,
        };
        leader.state = State::Idle;
        if archive.pointer(id.index).is_none() && !archive.awaits_adoption(id.index) {
            // This needs no store, so that retention works without one.
            leader.base = String::new();
            let pointer = self
                .context(turn, with, id)
                .and_then(|mut cx| first_pointer(&mut cx).ok());
            if let Some((leader, pointer)) = self.all.get_mut(&id).zip(pointer) {
                leader.state = State::Committing(Box::new(Outcome {
                    pointer: Some(pointer),
                    ..Outcome::default()
                }));
            }
            return;
        }
        match need(turn, with.storage, &with.remote.config, archive, id) {
            Some(Need::Upload) if job.is_none() => self.uploads.push_back(id),
            None if job.is_none() => return leader.is_stalled = false,
            _ => self.others.push_back(id),
        }
        leader.state = State::Queued(job);
    }

    fn may_upload(&self) -> bool {
        let uploads = |id: &&PartitionId| matches!(&self.all[id].state, State::Running(job) if job.is_upload() && self.all[id].is_large_upload);
        self.running.iter().filter(uploads).count() < UPLOADS_MAX
    }

    fn next_queued(&mut self, now: Instant) -> Option<PartitionId> {
        if now < self.paused_until || self.running.len() >= JOBS_MAX {
            return None;
        }
        let upload = self.may_upload().then(|| self.uploads.pop_front());
        upload.flatten().or_else(|| self.others.pop_front())
    }

    fn start(&mut self, turn: &mut Turn, with: &mut Surroundings, id: PartitionId) {
        let may_upload = self.may_upload();
        let (Some(leader), Some((archive, _))) = (self.all.get_mut(&id), leadership(turn, id))
        else {
            return;
        };
        let State::Queued(job) = &mut leader.state else {
            return;
        };
        let job = match (
            job.take(),
            need(turn, with.storage, &with.remote.config, archive, id),
        ) {
            (Some(job), _) => Some(job),
            (None, None) => return leader.state = State::Idle,
            (None, Some(Need::Upload)) if !may_upload => return self.uploads.push_back(id),
            (None, Some(need)) => {
                leader.is_large_upload = need == Need::Upload;
                leader.base = Pointer::base(archive.pointer(id.index));
                self.context(turn, with, id)
                    .map(|cx| Box::new(Job::new(need, &cx)))
            }
        };
        if let Some((leader, job)) = self.all.get_mut(&id).zip(job) {
            leader.state = State::Running(job);
            self.running.insert(id);
            self.poll(turn, with, id);
        }
    }

    fn context<'a, 't>(
        &'a mut self,
        turn: &'a mut Turn<'t>,
        with: &'a mut Surroundings,
        id: PartitionId,
    ) -> Option<Context<'a, 't>> {
        let (archive, leader_epoch) = leadership(turn, id)?;
        let Remote {
            config,
            cache,
            store,
            draws,
            node_keys,
            ..
        } = &mut *with.remote;
        Some(Context {
            loader: Loader {
                cache,
                store,
                now: turn.now.mono,
                priority: Priority::Job,
            },
            turn,
            storage: with.storage,
            updates: with.updates,
            config,
            disk_results: &mut self.disk_results,
            draws,
            node_keys,
            id,
            leader_epoch,
            archive,
        })
    }

    fn poll(&mut self, turn: &mut Turn, with: &mut Surroundings, id: PartitionId) {
        let Some(leader) = self.all.get_mut(&id) else {
            return;
        };
        let State::Running(mut job) = std::mem::take(&mut leader.state) else {
            return;
        };
        let is_current = Pointer::base(turn.image.archives().pointer(id)) == leader.base;
        let attached = with.remote.require_store();
        let progress = match (
            attached,
            self.context(turn, with, id).filter(|_| is_current),
        ) {
            (Err(failure), _) => Poll::Ready(Err(failure)),
            (_, Some(mut cx)) => job.poll(&mut cx),
            (_, None) => Poll::Ready(Err(Failure::Outdated)),
        };
        let has_ended = progress.is_ready();
        let state = match progress {
            Poll::Pending => State::Running(job),
            Poll::Ready(Ok(outcome)) => State::Committing(Box::new(outcome)),
            Poll::Ready(Err(failure)) => self.failed(turn, with, id, job, &failure),
        };
        if let Some(leader) = self.all.get_mut(&id) {
            if matches!(state, State::Committing(_)) {
                (leader.retries, leader.is_stalled, self.retries) = Default::default();
            }
            leader.state = state;
        }
        if has_ended {
            self.running.remove(&id);
            self.review(turn, with, id);
        }
    }

    fn failed(
        &mut self,
        turn: &Turn,
        with: &mut Surroundings,
        id: PartitionId,
        mut job: Box<Job>,
        failure: &Failure,
    ) -> State {
        let now = turn.now.mono;
        let orphans = job.failed();
        let goes_on = orphans.is_none() && *failure != Failure::Outdated;
        let mut garbage = Garbage::default();
        garbage.extend(orphans.into_iter().flatten());
        self.collect(turn, with, id, garbage);
        with.remote.failed(Some(id), failure);
        if matches!(failure, Failure::Store(_)) && self.paused_until <= now {
            self.paused_until = self.retries.next(now);
        }
        let Some(leader) = self.all.get_mut(&id) else {
            return State::Idle;
        };
        leader.is_stalled |= *failure != Failure::Outdated;
        State::Paused(leader.retries.next(now), goes_on.then_some(job))
    }
}
