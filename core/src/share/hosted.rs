//! A queue on the shard that leads its partition: its state, its save in flight, and the requests that wait for it.
//!
//! | from | when | to |
//! |---|---|---|
//! | | a fetch names the partition | loading |
//! | any | the coordinator has another value than the leader expects | ready, with that value and no locks |
//! | any | that value is a later leader's | fenced |
//! | any | the coordinator has no value, and a member subscribes to the topic | starting |
//! | any | the coordinator has no value, and takes none | absent |
//! | starting | its first offset is looked up | ready |

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::queue::{Budget, Plan, Queue};
use super::span::{AttemptContext, PendingId};
use crate::contract::{OpenRange, QueueReport, QueueSave, QueueSaved, QueueValue};
use crate::datagrams::Backoff;
use crate::error_code::ErrorCode;
use crate::ids::PartitionId;
use crate::image::ShareConfig;
use crate::partition::Replica;
use crate::quorum::SESSION_MS;
use crate::seed::Stream;
use crate::time::{Instant, earliest};
use crate::turn::Turn;

/// How often a queue without records reads its value while fetches want some. That is how it learns of a reset.
const CHECK_MS: u64 = 5_000;
/// The same for a queue that is not ready.
const RETRY_MS: u64 = 500;
/// A queue without locks or saves leaves memory after so long without a fetch or the end of an attempt.
const IDLE_MS: u64 = 60_000;
/// A queue acquires nothing while its save is older than this. Each such fetch would hold memory and then fail.
const STALLED_MS: u64 = 1_000;
/// The most open offsets of a queue while the leader or the coordinator is out of memory.
const OPEN_MAX_WHEN_FULL: u64 = 100;
/// The bytes charged for a queue. Each open offset is charged as a span with a holder of its own, so that an
/// acknowledgement needs no memory.
const QUEUE_BYTES: u64 = 1_024;
const OPEN_OFFSET_BYTES: u64 = 160;

/// The error of a partition for which there is no memory. Java throws on every more specific code.
pub const NO_MEMORY: ErrorCode = ErrorCode::UnknownServerError;

/// A queue's name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct QueueKey {
    pub id: PartitionId,
    pub group: Arc<str>,
}

impl QueueKey {
    pub fn new(id: PartitionId, group: &Arc<str>) -> QueueKey {
        let group = group.clone();
        QueueKey { id, group }
    }
}

#[derive(Clone, Debug)]
pub enum State {
    Loading,
    Absent,
    Starting,
    /// It has been so since this monotonic time.
    Fenced(Instant),
    Ready(Queue),
}

/// A save that has no response yet. It is repeated unchanged.
#[derive(Clone, Debug)]
struct Saving {
    save: QueueSave,
    /// The [`Queue::changes`] that it stores.
    changes: u64,
    began_at: Instant,
    repeat_at: Instant,
    backoff: Backoff,
}

/// A part of a request that waits until so many [`Queue::changes`] are stored.
#[derive(Clone, Copy, Debug)]
pub struct Waiter {
    pub changes: u64,
    pub pending: PendingId,
    pub part: usize,
}

/// A queue and what waits for it. Its times are those of the clock of [`super::Queues`].
#[derive(Clone, Debug)]
pub struct Hosted {
    pub(super) leader_epoch: i32,
    /// Changes whenever `state` is replaced, which voids the reads and the locks of the earlier state.
    pub(super) generation: u64,
    pub(super) state: State,
    pub(super) config: ShareConfig,
    /// What the coordinator has last said of the group.
    has_safe_defaults: bool,
    /// The metadata offset that `config` is from.
    config_at: i64,
    /// The stored version, and the [`Queue::changes`] that it has.
    version: u64,
    saved: u64,
    saving: Option<Saving>,
    is_coordinator_full: bool,
    /// When the value is next read, and when it last was read or saved.
    check_at: Option<Instant>,
    checked_at: Instant,
    /// The offset and the visible end of the last read, if that has found no batch.
    pub(super) exhausted: Option<(i64, i64)>,
    pub(super) waiters: VecDeque<Waiter>,
    /// The fetch whose read is running, and those that wait for their turn.
    pub(super) reader: Option<PendingId>,
    pub(super) readers: VecDeque<PendingId>,
    /// The fetches that wait for a record, each with the number of partitions that it waits for. They are woken one at
    /// a time, and `woken` has not come back yet.
    pub(super) parked: BTreeMap<PendingId, u32>,
    pub(super) woken: Option<PendingId>,
    pub(super) used_at: Instant,
    /// The deadline and the open offsets that [`super::Queues`] has last recorded.
    pub(super) timer_at: Option<Instant>,
    pub(super) counted_open: u64,
}

/// The bytes that a queue with so many open offsets is charged.
pub fn bytes_of(key: &QueueKey, open: u64) -> u64 {
    QUEUE_BYTES + 2 * key.group.len() as u64 + OPEN_OFFSET_BYTES * open
}

impl Hosted {
    pub fn new(
        turn: &Turn,
        key: &QueueKey,
        leader_epoch: i32,
        generation: u64,
        now: Instant,
    ) -> Hosted {
        Hosted {
            leader_epoch,
            generation,
            state: State::Loading,
            config: ShareConfig::of_queue(turn.image, &key.group, key.id, false),
            has_safe_defaults: false,
            config_at: turn.image.offset(),
            version: 0,
            saved: 0,
            saving: None,
            is_coordinator_full: false,
            check_at: Some(now),
            checked_at: now,
            exhausted: None,
            waiters: VecDeque::new(),
            reader: None,
            readers: VecDeque::new(),
            parked: BTreeMap::new(),
            woken: None,
            used_at: now,
            timer_at: None,
            counted_open: 0,
        }
    }

    pub fn queue(&self) -> Option<&Queue> {
        match &self.state {
            State::Ready(queue) => Some(queue),
            _ => None,
        }
    }

    pub fn queue_mut(&mut self) -> Option<&mut Queue> {
        match &mut self.state {
            State::Ready(queue) => Some(queue),
            _ => None,
        }
    }

    /// The queue, and what it needs to end attempts at this time.
    pub fn attempts<'a>(
        &'a mut self,
        now: Instant,
        report: &'a mut QueueReport,
    ) -> Option<(&'a mut Queue, AttemptContext<'a>)> {
        let State::Ready(queue) = &mut self.state else {
            return None;
        };
        let cx = AttemptContext {
            config: &self.config,
            now,
            report,
            undelivered_delay_ms: None,
        };
        Some((queue, cx))
    }

    /// See [`Queue::take_back`]. The group may have stopped naming a topic for the dead letters among them.
    pub fn take_back(&mut self, acquired: &[OpenRange], fetch: PendingId) {
        if let State::Ready(queue) = &mut self.state {
            queue.take_back(acquired, fetch);
            if !self.config.has_dead_letters {
                queue.drop_dead_letters();
            }
        }
    }

    /// Draws the parked fetch that gets the next record. The oldest one would starve clients that wait in short fetches.
    /// A fetch that waits for several partitions takes part in each draw, so its chance is divided by their number.
    pub fn draw_parked(&self, draws: &mut Stream) -> Option<PendingId> {
        let weight = |partitions: u32| u64::from(u32::MAX / partitions.max(1));
        let total = self.parked.values().copied().map(weight).sum();
        let mut left = draws.number().checked_rem(total)?;
        let drawn = self.parked.iter().find(|(_, partitions)| {
            let rest = left.checked_sub(weight(**partitions));
            left = rest.unwrap_or(0);
            rest.is_none()
        });
        drawn.map(|(id, _)| *id)
    }

    /// The error that a fetch gets instead of records.
    pub fn error(&self) -> Option<ErrorCode> {
        match self.state {
            State::Fenced(_) => Some(ErrorCode::NotLeaderOrFollower),
            State::Absent if self.is_coordinator_full => Some(NO_MEMORY),
            _ => None,
        }
    }

    /// Catches up with the group's configs. Every change of the queue needs that first.
    pub fn refresh_config(&mut self, turn: &Turn, key: &QueueKey, now: Instant) {
        if std::mem::replace(&mut self.config_at, turn.image.offset()) == self.config_at {
            return;
        }
        let config = ShareConfig::of_queue(turn.image, &key.group, key.id, self.has_safe_defaults);
        let is_changed = std::mem::replace(&mut self.config, config) != config;
        let Some(queue) = self.queue_mut() else {
            return;
        };
        if is_changed {
            queue.shorten_delays(now, &config);
        }
        if !config.has_dead_letters {
            queue.drop_dead_letters();
        }
    }

    /// Catches up with the group's configs, and with the log start. Retention does not wait for a queue.
    pub fn refresh(
        &mut self,
        turn: &Turn,
        key: &QueueKey,
        replica: &Replica,
        now: Instant,
        report: &mut QueueReport,
    ) {
        self.refresh_config(turn, key, now);
        if let Some(queue) = self.queue_mut() {
            let start = planted!(replica.log(), QueueSkipsToLogStart => replica.log().start(), else replica.start());
            report.deleted += queue.skip(0..start);
        }
    }

    /// The configs for an acquisition. `is_full` says that the shard is out of memory for queues.
    pub fn limits(&self, is_full: bool) -> ShareConfig {
        let mut config = self.config;
        if is_full || self.is_coordinator_full {
            config.open_max = config.open_max.min(OPEN_MAX_WHEN_FULL);
        }
        config
    }

    /// The offset below which the group may read.
    pub fn visible_end(&self, replica: &Replica) -> i64 {
        if self.config.is_read_committed {
            replica.last_stable_offset()
        } else {
            replica.high_watermark()
        }
    }

    /// See [`Queue::plan`].
    pub fn plan(
        &self,
        replica: &Replica,
        from: i64,
        budget: &Budget,
        is_full: bool,
        now: Instant,
    ) -> Option<Plan> {
        let is_stalled =
            |it: &Saving| it.save.value.is_some() && it.began_at.plus_millis(STALLED_MS) <= now;
        let end = self.visible_end(replica);
        let plan = self
            .queue()?
            .plan(from, end, budget, &self.limits(is_full))?;
        (!self.saving.as_ref().is_some_and(is_stalled)
            && self.exhausted != Some((plan.offsets.start, end)))
        .then_some(plan)
    }

    /// Whether a parked fetch could get a record or an error, and no other fetch is on its way to take it.
    pub fn must_wake(&self, replica: &Replica, is_full: bool, now: Instant) -> bool {
        let budget = Budget {
            records: 1,
            ..Budget::default()
        };
        let is_waiting = self.reader.is_none() && self.woken.is_none() && !self.parked.is_empty();
        is_waiting
            && (matches!(self.state, State::Fenced(_))
                || self.plan(replica, 0, &budget, is_full, now).is_some())
    }

    /// Whether the queue has changes that are not stored.
    pub fn is_dirty(&self) -> bool {
        self.queue().is_some_and(|it| it.changes() > self.saved)
    }

    /// Schedules a read of the value: at once if `is_urgent`, and else after the usual interval.
    pub fn want_check(&mut self, is_urgent: bool) {
        let wait_ms = match self.state {
            _ if is_urgent => 0,
            State::Ready(_) => CHECK_MS,
            _ => RETRY_MS,
        };
        self.check_at = earliest([self.check_at, Some(self.checked_at.plus_millis(wait_ms))]);
    }

    /// When a save or a read is to be sent, or sent again.
    pub fn send_at(&self) -> Option<Instant> {
        match &self.saving {
            Some(it) if it.save.value.is_some() || !self.is_dirty() => Some(it.repeat_at),
            _ if self.is_dirty() => Some(Instant(0)),
            _ => self
                .check_at
                .filter(|_| !matches!(self.state, State::Starting)),
        }
    }

    /// When the queue leaves memory, if nothing needs it.
    pub fn evict_at(&self, turn: &Turn) -> Option<Instant> {
        let has_requests = self.reader.is_some()
            || self.woken.is_some()
            || !self.readers.is_empty()
            || !self.parked.is_empty();
        let has_soft_state = self.queue().is_some_and(Queue::has_soft_state)
            && !planted!(turn, IdleQueueEvictedWithLocks);
        let is_needed = has_requests || self.is_dirty() || has_soft_state;
        let idle_ms = self.queue().map_or(CHECK_MS, |_| IDLE_MS);
        (!is_needed).then(|| self.used_at.plus_millis(idle_ms))
    }

    /// Returns the save to send now, which [`Hosted::send_at`] has found due. A new one gets the token `token`.
    pub fn next_save(
        &mut self,
        key: &QueueKey,
        replica: &Replica,
        token: u64,
        draws: &mut Stream,
        now: Instant,
    ) -> QueueSave {
        let is_dirty = self.is_dirty();
        // A save need not wait for a read: it reveals a changed value too.
        let repeated = self
            .saving
            .take()
            .filter(|it| it.save.value.is_some() || !is_dirty);
        let mut saving = repeated.unwrap_or_else(|| {
            (self.check_at, self.checked_at) = (None, now);
            let log = replica.log();
            let value = self.queue().filter(|_| is_dirty).map(|it| QueueValue {
                version: draws.number().max(1),
                leader_epoch: self.leader_epoch,
                end: it.end(),
                last_epoch: if it.end() <= log.end() {
                    log.epoch_before(it.end())
                } else {
                    -1
                },
                open: it.encode_ranges(),
                partitions: 0,
            });
            Saving {
                save: QueueSave {
                    token,
                    group: key.group.to_string(),
                    id: key.id,
                    version: self.queue().map_or(0, |_| self.version),
                    value,
                },
                changes: self.queue().map_or(0, Queue::changes),
                began_at: now,
                repeat_at: now,
                backoff: Backoff::default(),
            }
        });
        saving.repeat_at = saving.backoff.next(now);
        self.saving.insert(saving).save.clone()
    }

    /// Takes a coordinator's response. Returns true if the queue must [`Hosted::adopt`] the stored value.
    pub fn saved(
        &mut self,
        response: &QueueSaved,
        is_full: bool,
        now: Instant,
        report: &mut QueueReport,
    ) -> bool {
        let Some(Saving {
            save,
            changes,
            began_at,
            ..
        }) = self.saving.take_if(|it| it.save.token == response.token)
        else {
            return false;
        };
        self.is_coordinator_full = is_full;
        if self.has_safe_defaults != response.has_safe_defaults {
            self.has_safe_defaults = response.has_safe_defaults;
            self.config_at = -1;
        }
        let expected = save.value.as_ref().map_or(save.version, |it| it.version);
        if self.queue().is_none() || response.version != expected {
            return true;
        }
        if save.value.is_some() {
            (self.version, self.saved) = (expected, changes);
            report.saves += 1;
            report.save_nanos += now.0 - began_at.0;
        }
        false
    }

    /// Takes the oldest waiter whose changes are stored.
    pub fn next_saved_waiter(&mut self) -> Option<Waiter> {
        self.waiters.front().filter(|it| it.changes <= self.saved)?;
        self.waiters.pop_front()
    }

    /// Replaces the state with the coordinator's.
    pub fn adopt(&mut self, turn: &Turn, stored: &QueueSaved, replica: &Replica, generation: u64) {
        (self.generation, self.version, self.saved, self.exhausted) =
            (generation, stored.version, 0, None);
        // The next refresh then drops the dead letters, if the group no longer has their topic.
        self.config_at = -1;
        let fenced_since = match self.state {
            State::Fenced(since) => since,
            _ => turn.now.mono,
        };
        // A later lease proves that no newer leader exists. The stored epoch is then ignored, as after a quorum's recovery.
        let is_current = turn.lease > fenced_since.plus_millis(SESSION_MS) || turn.is_only_node();
        self.state = match &stored.value {
            Some(value) if value.leader_epoch > self.leader_epoch && !is_current => {
                State::Fenced(fenced_since)
            }
            Some(value) => Queue::load(value).map_or(State::Absent, |mut queue| {
                if let Some(end) = reused_from(turn, stored.id, value, replica)
                    .filter(|_| !planted!(turn, QueueIgnoresUncleanElection))
                {
                    queue.truncate(end);
                }
                State::Ready(queue)
            }),
            None if stored.version == 0 => State::Absent,
            None => State::Starting,
        };
    }
}

/// Returns the offset from which the log has other records than those that a stored queue has passed.
fn reused_from(turn: &Turn, id: PartitionId, value: &QueueValue, replica: &Replica) -> Option<i64> {
    let (log, leader_epoch) = (replica.log(), replica.leader_epoch());
    let last_epoch = value.last_epoch.min(leader_epoch);
    let pointer = turn.image.archives().pointer(id).filter(|it| {
        (0..it.unclean_epoch).contains(&last_epoch) && !planted!(turn, QueueMissesArchivedElection)
    });
    // The log knows no epoch below its start.
    if let Some(start) = pointer
        .map(|it| it.unclean_start)
        .filter(|it| *it < log.start())
    {
        return Some(start);
    }
    let (_, end) = log.diverging(last_epoch, value.end, leader_epoch).ok()??;
    // A follower counts a gap from compaction towards the epoch after it. There, an early end of an epoch proves no loss.
    let config = turn.image.topic_of(id)?.effective();
    let loss = turn.image.partition(id)?.loss;
    let may_have_lost =
        loss.is_some_and(|it| it.leader_epoch > last_epoch) || log.end() < value.end;
    (may_have_lost || !config.compacts).then_some(end)
}
