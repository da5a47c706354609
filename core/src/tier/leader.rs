//! The state of one tiered partition on its leader: what it needs next, and the pointer that it waits for.

use super::job::{Job, Need, Outcome};
use crate::contract::{CommitTier, RemoteConfig};
use crate::ids::{PartitionId, Uuid};
use crate::image::{Archive, Pointer};
use crate::storage::Storage;
use crate::time::{Backoff, Instant, earliest};
use crate::turn::Turn;

pub type Retries = Backoff<100, 30_000>;

/// The most jobs that run on a shard. Its small uploads together hold no more than one object.
pub const JOBS_MAX: usize = 16;

#[derive(Clone, Debug, Default)]
pub enum State {
    #[default]
    Idle,
    /// It waits for a place among the running jobs, with a job that must go on if there is one.
    Queued(Option<Box<Job>>),
    Running(Box<Job>),
    /// Its job has failed.
    Paused(Instant, Option<Box<Job>>),
    Committing(Box<Outcome>),
}

/// One leadership of a tiered partition.
#[derive(Clone, Debug, Default)]
pub struct Leader {
    pub(super) archive: Uuid,
    pub(super) epoch: i32,
    pub(super) state: State,
    /// What the current job builds on. See `Pointer::base`.
    pub(super) base: String,
    /// That job began as [`Need::Upload`].
    pub(super) is_large_upload: bool,
    pub(super) retries: Retries,
    /// Its last job has failed.
    pub(super) is_stalled: bool,
    pub(super) archived_bytes: u64,
    pub(super) backlog_bytes: u64,
    pub(super) sweep_at: Instant,
    /// The time of its timer.
    pub(super) due_at: Option<Instant>,
    /// The last proposal, and when it is sent again.
    sent: Option<(CommitTier, Instant)>,
    resends: Backoff<250, 2_000>,
}

impl Leader {
    pub fn new(archive: Uuid, epoch: i32, sweep_at: Instant) -> Leader {
        Leader {
            archive,
            epoch,
            sweep_at,
            ..Leader::default()
        }
    }

    /// Whether it waits for the controller.
    pub fn is_proposing(&self) -> bool {
        self.sent.is_some()
    }

    /// Takes the outcome of the last job, once the metadata shows it.
    pub fn take_committed(&mut self, current: Option<&Pointer>) -> Option<Outcome> {
        let State::Committing(outcome) = &mut self.state else {
            return None;
        };
        let base = Pointer::base(current);
        let is_shown = |it: &Pointer| {
            Pointer::base(Some(it)) == base && current.is_some_and(|now| now.start >= it.start)
        };
        let committed = outcome
            .pointer
            .as_ref()
            .is_none_or(is_shown)
            .then(|| std::mem::take(&mut **outcome));
        if committed.is_some() || base != self.base {
            self.state = State::Idle;
        }
        committed
    }

    /// The proposal that is due now: the last job's pointer, a higher start, or both.
    pub fn proposal(
        &mut self,
        now: Instant,
        id: PartitionId,
        current: Option<&Pointer>,
        start: i64,
    ) -> Option<CommitTier> {
        let own = match &self.state {
            State::Committing(outcome) => outcome.pointer.as_ref(),
            _ => None,
        };
        let Some(pointer) = own.or(current.filter(|it| it.start < start)).cloned() else {
            self.sent = None;
            return None;
        };
        let commit = CommitTier {
            id,
            archive: self.archive,
            leader_epoch: self.epoch,
            base: Pointer::base(current),
            pointer: pointer.raised_to(start).to_string(),
        };
        match &self.sent {
            Some((sent, at)) if *sent == commit && now < *at => return None,
            Some((sent, _)) if *sent == commit => {}
            _ => self.resends = Default::default(),
        }
        self.sent = Some((commit.clone(), self.resends.next(now)));
        Some(commit)
    }

    /// When the partition must be reviewed, even if nothing happens.
    pub fn next_deadline(&self) -> Option<Instant> {
        let paused = match self.state {
            State::Paused(until, _) => Some(until),
            _ => None,
        };
        earliest([
            paused,
            self.sent.as_ref().map(|it| it.1),
            Some(self.sweep_at),
        ])
    }
}

/// The job that a partition needs now. Each retention scan asks again, so no condition here needs a timer.
pub fn need(
    turn: &Turn,
    storage: &Storage,
    config: &RemoteConfig,
    archive: &Archive,
    id: PartitionId,
) -> Option<Need> {
    let replica = storage.replica(id)?;
    let tiering = replica.tiering()?;
    if archive.awaits_adoption(id.index) {
        return Some(Need::Comparison);
    }
    let pointer = archive.pointer(id.index)?;
    // A leader that is cut off would fill the store with orphans.
    if replica.leader_epoch() < 0 || !turn.has_lease() {
        return None;
    }
    if !tiering.is_compared() || replica.log().start() > pointer.end {
        return Some(Need::Comparison);
    }
    let may_expire = pointer.has_current_index()
        && !pointer.is_empty()
        && tiering.wanted_start() <= pointer.start;
    let retention = storage
        .archive_retention(turn, id, pointer)
        .filter(|_| may_expire);
    if retention.is_some_and(|mut it| it.lets_go(pointer.oldest_bytes, pointer.oldest_ms)) {
        return Some(Need::Retention);
    }
    // A fork's first index lists no new object, so no record is lost if a comparison finds it damaged.
    if pointer.number == 0 {
        return Some(Need::Index);
    }
    let since_ms = turn.now.wall_ms.abs_diff(pointer.uploaded_ms);
    let is_due = tiering.awaits_upload()
        || since_ms >= config.upload_interval_ms
        || replica.backlog_bytes() >= config.object_bytes;
    if is_due && tiering.uploads() && replica.uploadable_end() > pointer.end {
        let is_small = replica.backlog_bytes() < config.object_bytes / JOBS_MAX as u64;
        return Some(if is_small {
            Need::SmallUpload
        } else {
            Need::Upload
        });
    }
    (!pointer.has_current_index()).then_some(Need::Index)
}
