//! The follower's side of replication: one session with each shard that leads some of its partitions.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::position::position_of;
use super::throttle::Throttle;
use crate::contract::ShardEvent;
use crate::contract::peer::*;
use crate::dense::{DenseMap, PartitionSet};
use crate::ids::PartitionId;
use crate::image::ThrottleKeys;
use crate::log::Log;
use crate::metadata::METADATA;
use crate::partition::{Replica, Watermark};
use crate::storage::{FetchedBatches, ReplicaUpdate, Stall, Storage};
use crate::time::Instant;
use crate::timers::Timers;
use crate::turn::Turn;

/// The interval of an idle session's keepalives. Only the next datagram reveals that one was lost.
pub const KEEPALIVE_MS: u64 = 200;
/// The interval once a session has been idle for this long. Each keepalive wakes both shards.
const QUIET_MS: u64 = 1_000;
/// The back-off after a failure.
const RETRY_MS: u64 = 250;
/// How long fetched batches wait for journal space before they are dropped and fetched again. A response queued behind
/// them may truncate the tail that keeps the journal full.
const SPACE_RETRY_MS: u64 = 1_000;
/// Up to this size, the datagrams around a response cost more than its batches.
const SMALL_RESPONSE_BYTES: usize = 32 << 10;
/// After a consumer's fetch, a follower wants each high watermark at once for this long.
const CONSUMER_MS: u64 = 60_000;
/// The feature level from which followers let high watermarks wait.
const DELAYED_WATERMARKS_SINCE: i16 = 4;

/// A partition of which this shard has a follower.
#[derive(Clone, Debug, Default)]
struct Followed {
    leader: Address,
    epoch: i32,
    /// The leader's log start.
    start: i64,
    /// The last progress that was sent to the leader.
    reported: Progress,
    /// When the position is sent again. There is one such timer, or each new session would add a chain of retries.
    retry_at: Option<Instant>,
    /// Whether the event that replication is stuck has been reported.
    has_reported_stall: bool,
}

impl Followed {
    fn follows(&self, leader: Address, epoch: i32) -> bool {
        self.leader == leader && self.epoch == epoch
    }
}

#[derive(Clone, Debug, Default)]
struct FetcherSession {
    number: u64,
    /// The sequence numbers of the next datagram to send, and of the next to receive.
    sent: u64,
    expected: u64,
    sent_at: Instant,
    heard_at: Instant,
    /// When the follower last sent more than a keepalive.
    changed_at: Instant,
    /// Whether the leader may send batches now.
    awaits_batches: bool,
    partitions: BTreeSet<PartitionId>,
    /// The partitions whose position is to be sent. `unsent_progress` has those whose progress may have changed.
    unsent_positions: PartitionSet,
    unsent_progress: PartitionSet,
    /// The fetched batches that are not yet appended. They come from at most one response.
    responses: VecDeque<FetchedBatches>,
    response_at: Instant,
    watermarks: Vec<LeaderWatermark>,
    /// Whether the first of `responses` has found no journal space in this turn.
    lacks_space: bool,
    /// Whether the last response with batches [`is_small`].
    has_small_response: bool,
}

impl FetcherSession {
    fn new(turn: &Turn, numbers: &mut u64, partitions: BTreeSet<PartitionId>) -> FetcherSession {
        *numbers += 1;
        let mut unsent_positions = PartitionSet::default();
        unsent_positions.extend(partitions.iter().copied());
        FetcherSession {
            number: *numbers,
            heard_at: turn.now.mono,
            unsent_positions,
            partitions,
            ..FetcherSession::default()
        }
    }

    fn keepalive_at(&self) -> Instant {
        let is_quiet =
            self.changed_at.plus_millis(QUIET_MS) <= self.sent_at && self.sent_at <= self.heard_at;
        self.sent_at
            .plus_millis(if is_quiet { QUIET_MS } else { KEEPALIVE_MS })
    }

    fn restart(&mut self, turn: &Turn, numbers: &mut u64) {
        *self = FetcherSession::new(turn, numbers, std::mem::take(&mut self.partitions));
    }

    fn wants_batches(&self) -> bool {
        !self.awaits_batches && self.responses.is_empty()
    }

    /// Whether the session has nothing to send but keepalives.
    fn is_idle(&self) -> bool {
        !self.wants_batches() && self.unsent_positions.is_empty() && self.unsent_progress.is_empty()
    }

    /// Whether the next positions wait for the sync of the last response, so that one datagram carries them with their
    /// progress. They do not wait behind a second journal block, and they delay no other progress.
    fn awaits_sync(&self, storage: &Storage, followed: &DenseMap<PartitionId, Followed>) -> bool {
        let log = |id| storage.replica(id).map(Replica::log);
        let is_unsynced = |id| log(id).is_some_and(|it| it.durable_end() < it.end());
        let is_reported = |id| {
            let reported = followed.get(&id).map(|it| it.reported);
            reported == log(id).map(|it| progress_of(storage, it))
        };
        self.has_small_response
            && !storage.has_queued_block()
            && !self.unsent_positions.is_empty()
            && self.unsent_positions.iter().all(is_unsynced)
            && self.unsent_progress.iter().all(is_reported)
    }

    /// Adds the positions that are due, and the progress that has changed.
    fn add_changes(
        &mut self,
        pull: &mut Pull,
        storage: &Storage,
        leader: Address,
        followed: &mut DenseMap<PartitionId, Followed>,
        counts: bool,
    ) {
        let positions = self.unsent_positions.take();
        self.unsent_progress.extend(positions.iter().copied());
        pull.positions = Vec::with_capacity(positions.len());
        pull.progress = Vec::with_capacity(positions.len());
        let mut positions = positions.into_iter().peekable();
        for id in self.unsent_progress.take() {
            let sends_position = positions.next_if_eq(&id).is_some();
            let followed = followed.get_mut(&id).filter(|it| it.leader == leader);
            let (Some(followed), Some(log)) = (followed, storage.replica(id).map(Replica::log))
            else {
                pull.positions.push(LogPosition {
                    id,
                    leader_epoch: -1,
                    ..LogPosition::default()
                });
                continue;
            };
            let mut progress = progress_of(storage, log);
            if !counts {
                progress.end = 0;
            }
            pull.positions
                .extend(sends_position.then(|| position_of(log, followed.epoch)));
            pull.progress.extend(
                (std::mem::replace(&mut followed.reported, progress) != progress || sends_position)
                    .then_some(progress),
            );
        }
    }
}

/// Whether it pays to save datagrams after this response. After a large one, the next batches must overlap the sync, and
/// the high watermark must free the journal. Every broker waits to apply the metadata, so that never counts as small.
fn is_small(response: &[Continuation], bytes: usize) -> bool {
    response.iter().all(|it| it.position.id != METADATA) && bytes <= SMALL_RESPONSE_BYTES
}

/// The durable state of this log, as a follower reports it.
pub fn progress_of(storage: &Storage, log: &Log) -> Progress {
    Progress {
        id: log.id(),
        start: log.start(),
        end: planted!(log, ProgressBeforeSync => log.end(), else log.durable_end()),
        is_unfit: storage.is_log_unhealthy(log),
        is_faulty: storage.is_log_faulty(log),
        cleaned_to: log.durable_cleaned_to(),
    }
}

/// The work that a timer retries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Retry {
    Position(PartitionId),
    Starts,
}

/// All followers of one shard, and their sessions.
#[derive(Clone, Debug, Default)]
pub struct Fetcher {
    partitions: DenseMap<PartitionId, Followed>,
    sessions: BTreeMap<Address, FetcherSession>,
    /// False if no session holds batches or high watermarks, so that a turn need not visit each for them.
    may_have_responses: bool,
    numbers: u64,
    retries: Timers<Retry>,
    /// The partitions whose new log start waits for journal space.
    pending_starts: PartitionSet,
    /// The partitions that have learned their leader's log start from a response, which may itself wait for space.
    restarted: PartitionSet,
    throttle: Throttle,
    /// A consumer has recently read a replica that this shard follows, and may do so until then.
    has_consumers_until: Instant,
}

impl Fetcher {
    /// See [`super::Replication::consumer_fetched`].
    pub fn consumer_fetched(&mut self, now: Instant) {
        self.has_consumers_until = now.plus_millis(CONSUMER_MS);
    }

    /// Sets the leader and the leader epoch that this replica follows. With `None` it stops following.
    pub fn follow(&mut self, turn: &Turn, id: PartitionId, wanted: Option<(Address, i32)>) {
        if self.partitions.get(&id).map(|it| (it.leader, it.epoch)) == wanted {
            return;
        }
        if let Some(followed) = self.partitions.remove(&id) {
            self.retries
                .shift(followed.retry_at, None, Retry::Position(id));
            if let Some(session) = self.sessions.get_mut(&followed.leader) {
                session.partitions.remove(&id);
                session.unsent_positions.insert(id);
            }
        }
        if let Some((leader, epoch)) = wanted {
            let followed = Followed {
                leader,
                epoch,
                ..Followed::default()
            };
            self.partitions.insert(id, followed);
            let session = self
                .sessions
                .entry(leader)
                .or_insert_with(|| FetcherSession::new(turn, &mut self.numbers, BTreeSet::new()));
            session.partitions.insert(id);
            session.unsent_positions.insert(id);
        }
    }

    pub fn receive(&mut self, turn: &Turn, from: Address, pulled: Pulled) {
        let takes_repeats = planted!(turn, RepeatedResponseTruncates)
            || (planted!(turn, ApplyStaleSnapshot)
                && pulled.continuations.iter().any(|it| it.restart_at >= 0));
        let session = self.sessions.get_mut(&from);
        let Some(session) = session.filter(|it| {
            it.number == pulled.session && (it.expected <= pulled.sequence || takes_repeats)
        }) else {
            return;
        };
        if session.expected < pulled.sequence
            && (!planted!(turn, FollowerIgnoresSessionGap) || pulled.sequence == u64::MAX)
        {
            return session.restart(turn, &mut self.numbers);
        }
        (session.expected, session.heard_at) =
            (session.expected.max(pulled.sequence + 1), turn.now.mono);
        let batches = pulled.continuations.iter().flat_map(|it| &it.batches);
        let all_bytes = batches.map(|it| it.len()).sum();
        if !pulled.continuations.is_empty() {
            (session.awaits_batches, session.response_at) = (false, turn.now.mono);
            session.has_small_response = is_small(&pulled.continuations, all_bytes);
        }
        self.throttle
            .charge(turn, turn.config.node, &pulled.continuations);
        for it in pulled.continuations.iter().filter(|it| it.restart_at >= 0) {
            let id = it.position.id;
            let followed = self.partitions.get_mut(&id);
            let followed = followed.filter(|own| own.follows(from, it.position.leader_epoch));
            if let Some(followed) = followed.filter(|followed| followed.start < it.restart_at) {
                followed.start = it.restart_at;
                self.restarted.insert(id);
            }
        }
        let continuations = pulled.continuations.into_iter();
        let responses = continuations.map(|it| FetchedBatches::new(it, all_bytes));
        session.responses.extend(responses);
        session.watermarks.extend(pulled.watermarks);
        self.may_have_responses = true;
    }

    /// Takes the high watermarks that leaders have sent, as updates of their replicas.
    pub fn take_watermarks(&mut self) -> Vec<(PartitionId, ReplicaUpdate)> {
        let mut updates = Vec::new();
        if !self.may_have_responses {
            return updates;
        }
        for (leader, session) in &mut self.sessions {
            updates.reserve(session.watermarks.len());
            for reported in std::mem::take(&mut session.watermarks) {
                let epoch = reported.leader_epoch;
                let offset = reported.offset;
                let followed = self.partitions.get_mut(&reported.id);
                if let Some(followed) = followed.filter(|it| it.follows(*leader, epoch)) {
                    followed.start = reported.start;
                    if reported.cleaned_by_all > 0 {
                        let cleaned = ReplicaUpdate::CleanedByAll(reported.cleaned_by_all);
                        updates.push((reported.id, cleaned));
                    }
                    let watermark =
                        ReplicaUpdate::Watermark(leader.node, Watermark { epoch, offset });
                    updates.push((reported.id, watermark));
                }
            }
        }
        updates
    }

    /// The next response to apply to a log. The caller then calls [`Fetcher::response_applied`].
    pub fn next_response(&mut self) -> Option<FetchedBatches> {
        if !self.may_have_responses {
            return None;
        }
        let mut ready = self.sessions.iter_mut().filter(|(_, it)| !it.lacks_space);
        ready.find_map(|(leader, session)| {
            std::iter::from_fn(|| session.responses.pop_front()).find(|response| {
                let position = response.position();
                let followed = self.partitions.get(&position.id);
                followed.is_some_and(|it| it.follows(*leader, position.leader_epoch))
            })
        })
    }

    /// See [`super::Replication::response_applied`].
    pub fn response_applied(&mut self, turn: &mut Turn, rest: FetchedBatches, stop: Option<Stall>) {
        let id = rest.position().id;
        let Some(followed) = self.partitions.get_mut(&id) else {
            return;
        };
        match (stop, self.sessions.get_mut(&followed.leader)) {
            (_, None) => {}
            (None, _) if self.throttle.holds(turn, id, turn.config.node) => {}
            (None, Some(session)) => drop(session.unsent_positions.insert(id)),
            (Some(Stall::NoSpace), Some(session))
                if turn.now.mono < session.response_at.plus_millis(SPACE_RETRY_MS) =>
            {
                session.lacks_space = true;
                session.responses.push_front(rest);
            }
            (Some(Stall::NoSpace), _) if self.throttle.holds(turn, id, turn.config.node) => {}
            (Some(stop), _) => {
                let at = Some(turn.after_ms(RETRY_MS));
                let before = std::mem::replace(
                    &mut followed.retry_at,
                    at.filter(|_| !planted!(turn, FollowerRetriesPileUp)),
                );
                self.retries.shift(before, at, Retry::Position(id));
                if let (Stall::Refused(why), false) = (stop, followed.has_reported_stall) {
                    followed.has_reported_stall = true;
                    let name = turn.image.topic_of(id).map_or("metadata", |it| it.name());
                    let why = format!("{name}-{}: {why}", id.index);
                    turn.note(ShardEvent::CannotReplicate { why });
                }
            }
        }
    }

    /// Runs the retries that are due. Adds the partitions that need a poll.
    pub fn add_due(&mut self, turn: &Turn, due: &mut PartitionSet) {
        if self.may_have_responses {
            self.may_have_responses = false;
            for session in self.sessions.values_mut() {
                session.lacks_space = false;
                self.may_have_responses |=
                    !session.responses.is_empty() || !session.watermarks.is_empty();
            }
        }
        for id in self.throttle.release(turn, ThrottleKeys::FOLLOWER) {
            self.retries.set(turn.now.mono, Retry::Position(id));
        }
        due.append(&mut self.restarted);
        while let Some(retry) = self.retries.pop_due(turn.now.mono) {
            match retry {
                Retry::Position(id) => {
                    if let Some(session) = self.session_of(id) {
                        session.unsent_positions.insert(id);
                    }
                }
                Retry::Starts => due.append(&mut self.pending_starts),
            }
        }
    }

    fn session_of(&mut self, id: PartitionId) -> Option<&mut FetcherSession> {
        self.sessions.get_mut(&self.partitions.get(&id)?.leader)
    }

    /// Queues the progress of a changed replica. Returns the leader's log start if the replica should adopt it now.
    pub fn poll(
        &mut self,
        turn: &Turn,
        storage: &Storage,
        id: PartitionId,
        replica: Option<&Replica>,
    ) -> Option<ReplicaUpdate> {
        let followed = self.partitions.get(&id)?;
        let session = self.sessions.get_mut(&followed.leader)?;
        session.unsent_progress.insert(id);
        let replica = replica?;
        let own = replica.log().start().max(replica.log().pending_start());
        // On a full disk, a follower may reach that start only by deleting first. Metadata starts only at a snapshot.
        let start = if id != METADATA
            && storage.is_log_unhealthy(replica.log())
            && !planted!(turn, FullFollowerDeletesEarly)
        {
            followed.start.min(replica.high_watermark())
        } else {
            followed.start
        };
        if own < start && start <= replica.high_watermark() {
            if storage.admin_space(true).is_some() {
                return Some(ReplicaUpdate::LogStart(start));
            }
            if self.pending_starts.insert(id) && self.pending_starts.len() == 1 {
                self.retries.set(turn.after_ms(RETRY_MS), Retry::Starts);
            }
        }
        None
    }

    /// Sends each leader the new positions and progress. Unless this replica `counts`, it reports a durable end of 0.
    pub fn send(&mut self, turn: &mut Turn, storage: &Storage, me: Address, counts: bool) {
        let now = turn.now.mono;
        let may_delay_watermarks =
            self.has_consumers_until <= now && turn.image.level() >= DELAYED_WATERMARKS_SINCE;
        let mut has_unused = false;
        for (leader, session) in &mut self.sessions {
            has_unused |= session.partitions.is_empty();
            // Silence ends no session, because a response may take any time on a slow link. The response to a keepalive
            // reveals a loss.
            if planted!(turn, SlowSessionRestart) && session.heard_at.plus_millis(60_000) <= now {
                session.restart(turn, &mut self.numbers);
            }
            if now < session.keepalive_at()
                && (session.is_idle() || session.awaits_sync(storage, &self.partitions))
            {
                continue;
            }
            let mut pull = Pull {
                session: session.number,
                sequence: session.sent,
                wants_batches: session.wants_batches(),
                may_delay_watermarks: session.has_small_response && may_delay_watermarks,
                ..Pull::default()
            };
            session.add_changes(&mut pull, storage, *leader, &mut self.partitions, counts);
            let has_changes =
                pull.wants_batches || !pull.positions.is_empty() || !pull.progress.is_empty();
            if has_changes {
                session.changed_at = now;
            }
            if has_changes || session.keepalive_at() <= now {
                session.awaits_batches |= pull.wants_batches;
                (session.sent, session.sent_at) = (session.sent + 1, now);
                turn.send(me, *leader, PeerMessage::Pull(pull));
            }
        }
        if has_unused {
            self.sessions.retain(|_, it| !it.partitions.is_empty());
        }
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        let keepalives = self.sessions.values().map(FetcherSession::keepalive_at);
        keepalives.chain(self.retries.next()).min()
    }

    /// The number of responses and log starts that wait for journal space.
    pub fn unfinished(&self) -> usize {
        if !self.may_have_responses {
            return self.pending_starts.len();
        }
        let responses = self.sessions.values().map(|it| it.responses.len());
        self.pending_starts.len() + responses.sum::<usize>()
    }
}
