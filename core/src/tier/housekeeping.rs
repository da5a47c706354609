//! The work for the remote store that no record waits for: a node's key, deletions, sweeps, and emptying archives.

use std::collections::{BTreeMap, BTreeSet};
use std::task::{Poll, ready};

use bytes::Bytes;

use super::cache::Priority;
use super::collector::{Deletions, Sweep};
use super::leader::Retries;
use super::remote::Remote;
use super::same_store::SameStoreCheck;
use super::store::{Call, Failure, Progress};
use crate::contract::{CommitTier, TierEvent};
use crate::format::archive::node_key;
use crate::ids::{PartitionId, Uuid};
use crate::image::ArchiveName;
use crate::time::{Instant, earliest};
use crate::turn::Turn;

/// The proposal to forget an empty archive can be lost. The sweep and the proposal then repeat after this time.
const FORGET_AGAIN_MS: u64 = 5_000;
/// A deleted archive stays for this long. A leader that had not learned of the deletion would report its keys as lost.
const EMPTY_AFTER_MS: u64 = 1_000;

#[derive(Clone, Copy, Debug)]
enum Subject {
    /// The fork of a partition, as of the index with this number.
    Fork(PartitionId, u64),
    Archive(Uuid),
}

impl Subject {
    /// The leader deletes an index and its pages once a newer one has replaced them.
    fn cause_of(self, turn: &Turn, failure: Failure) -> Failure {
        let current = |id| turn.image.archives().pointer(id).map(|it| it.number);
        match (self, failure) {
            (Subject::Fork(id, number), Failure::Fault(_)) if current(id) != Some(number) => {
                Failure::Outdated
            }
            (_, failure) => failure,
        }
    }
}

/// A deleted archive. It is swept twice, because a Put may take effect late.
#[derive(Clone, Copy, Debug)]
struct Emptying {
    sweep_at: Instant,
    is_swept: bool,
}

/// The pause of one kind of work after its failures.
#[derive(Clone, Debug, Default)]
struct Pause {
    until: Option<Instant>,
    retries: Retries,
}

impl Pause {
    fn is_over(&mut self, now: Instant) -> bool {
        self.until.take_if(|it| *it <= now);
        self.until.is_none()
    }

    /// Returns whether the work has succeeded, once it has ended.
    fn judge(&mut self, now: Instant, remote: &mut Remote, progress: Progress<()>) -> Poll<bool> {
        let result = ready!(progress);
        match &result {
            Ok(()) => self.retries = Retries::default(),
            Err(failure) => {
                remote.failed(None, failure);
                self.until = Some(self.retries.next(now));
            }
        }
        Poll::Ready(result.is_ok())
    }
}

#[derive(Clone, Debug, Default)]
pub struct Housekeeping {
    /// The Put of this node's key, until it is done.
    announcing: Option<Call>,
    pub(super) deletions: Deletions,
    sweep: Option<(Subject, Sweep)>,
    same_store: SameStoreCheck,
    to_sweep: BTreeSet<PartitionId>,
    /// The partitions that get their sweep before any of `to_sweep`, so that long sweeps starve no other.
    round: BTreeSet<PartitionId>,
    failed_sweeps: Vec<PartitionId>,
    emptying: BTreeMap<Uuid, Emptying>,
    announce_pause: Pause,
    delete_pause: Pause,
    sweep_pause: Pause,
}

impl Housekeeping {
    pub fn announce(&mut self) {
        self.announcing = Some(Call::default());
    }

    pub fn sweep(&mut self, id: PartitionId) {
        self.to_sweep.insert(id);
    }

    pub fn take_failed_sweeps(&mut self) -> Vec<PartitionId> {
        std::mem::take(&mut self.failed_sweeps)
    }

    /// Finds the archives that this node empties. Any node could, so a former controller does no harm.
    pub fn find_deleted(&mut self, turn: &Turn) {
        let archives = turn.image.archives();
        let controls = turn
            .image
            .controller()
            .is_some_and(|it| it.node == turn.config.node);
        let ids = controls.then(|| archives.to_empty()).into_iter().flatten();
        let new = Emptying {
            sweep_at: turn.after_ms(EMPTY_AFTER_MS),
            is_swept: false,
        };
        let known = |id| (id, self.emptying.get(&id).copied().unwrap_or(new));
        self.emptying = ids.map(known).collect();
    }

    pub fn step(&mut self, turn: &Turn, remote: &mut Remote, commits: &mut Vec<CommitTier>) {
        let now = turn.now.mono;
        let (announcing, deleting) = (&mut self.announce_pause, &mut self.delete_pause);
        if let Some(call) = self.announcing.as_mut().filter(|_| announcing.is_over(now)) {
            let key = node_key(turn.config.cluster_id, turn.config.directory_id);
            let content = || vec![Bytes::from(format!("node {}\n", turn.config.node.0))];
            let progress = call.put(&mut remote.store, &key, content);
            if announcing.judge(now, remote, progress) == Poll::Ready(true) {
                self.announcing = None;
            }
        }
        if deleting.is_over(now) {
            let progress = self.deletions.poll(&mut remote.store);
            _ = deleting.judge(now, remote, progress);
        }
        while self.sweep_pause.is_over(now) {
            let Some((subject, mut sweep)) = self.sweep.take().or_else(|| self.next_sweep(turn))
            else {
                break;
            };
            let progress =
                match self
                    .same_store
                    .poll(turn, &mut remote.node_keys, &mut remote.store, &[])
                {
                    Poll::Ready(Ok(())) => sweep.poll(&mut remote.loader(now, Priority::Job)),
                    other => other,
                };
            let progress = progress.map_err(|failure| subject.cause_of(turn, failure));
            match (self.sweep_pause.judge(now, remote, progress), subject) {
                (Poll::Pending, _) => return self.sweep = Some((subject, sweep)),
                (Poll::Ready(true), Subject::Archive(id)) => {
                    self.emptied(turn, remote, id, commits)
                }
                (Poll::Ready(false), Subject::Fork(id, _)) => self.failed_sweeps.push(id),
                (Poll::Ready(false), Subject::Archive(id)) => {
                    // The other sweeps must get their turn.
                    let again_at = turn.after_ms(remote.config.sweep_retry_ms());
                    self.emptying
                        .entry(id)
                        .and_modify(|it| it.sweep_at = again_at);
                }
                (Poll::Ready(true), Subject::Fork(..)) => {}
            }
        }
    }

    fn next_sweep(&mut self, turn: &Turn) -> Option<(Subject, Sweep)> {
        let name = |id| ArchiveName::new(turn.config.cluster_id, id);
        if let Some((id, _)) = self
            .emptying
            .iter()
            .find(|(_, it)| it.sweep_at <= turn.now.mono)
        {
            return Some((Subject::Archive(*id), Sweep::of_archive(&name(*id))));
        }
        let next = || {
            if self.round.is_empty() {
                std::mem::swap(&mut self.round, &mut self.to_sweep);
            }
            self.round.pop_first()
        };
        std::iter::from_fn(next).find_map(|id| {
            let archive = turn.image.archives().of_topic(id.topic)?;
            let pointer = archive
                .pointer(id.index)
                .filter(|it| it.number > 0 && !it.awaits_adoption)?;
            let sweep = Sweep::of_fork(&name(archive.id()), id.index, pointer, turn);
            Some((Subject::Fork(id, pointer.number), sweep))
        })
    }

    fn emptied(
        &mut self,
        turn: &Turn,
        remote: &mut Remote,
        id: Uuid,
        commits: &mut Vec<CommitTier>,
    ) {
        let Some(emptying) = self.emptying.get_mut(&id) else {
            return;
        };
        if std::mem::replace(&mut emptying.is_swept, true) {
            emptying.sweep_at = turn.after_ms(FORGET_AGAIN_MS);
            return commits.push(CommitTier {
                archive: id,
                ..CommitTier::default()
            });
        }
        emptying.sweep_at = turn.after_ms(remote.config.late_put_ms);
        let archive = ArchiveName::new(turn.config.cluster_id, id).to_string();
        remote.report(TierEvent::Emptied { archive });
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        let [announcing, deleting, sweeping] =
            [&self.announce_pause, &self.delete_pause, &self.sweep_pause].map(|it| it.until);
        let emptying = self.emptying.values().map(|it| it.sweep_at).min();
        let emptying = emptying.filter(|_| self.sweep.is_none() && sweeping.is_none());
        let failed = (!self.failed_sweeps.is_empty()).then_some(Instant(0));
        earliest([announcing, deleting, sweeping, emptying, failed])
    }

    /// Counts the work that must end before the shard is at rest. Sweeps of forks recur, and do not count.
    pub fn unfinished(&self) -> usize {
        usize::from(self.announcing.is_some())
            + usize::from(!self.deletions.is_empty())
            + self.emptying.len()
    }
}
