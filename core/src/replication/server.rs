//! The leader's side of replication: tracks each follower's position, and sends it batches.
//!
//! A position is kept even if this broker does not lead in its epoch yet. It is served once the metadata here has
//! caught up.

use std::collections::{BTreeMap, VecDeque};

use super::fetcher::KEEPALIVE_MS;
use super::position::{compare_position, is_match};
use super::throttle::Throttle;
use crate::contract::ShardEvent;
use crate::contract::peer::*;
use crate::dense::{DenseMap, PartitionSet};
use crate::disk::{DiskDone, DiskResult};
use crate::ids::{NodeId, OpId, OpOwner, PartitionId};
use crate::image::ThrottleKeys;
use crate::log::{ColdRead, Log, ReadPlan};
use crate::metadata::{METADATA, shard_of};
use crate::partition::{Replica, Watermark};
use crate::storage::{ReplicaUpdate, Storage};
use crate::time::Instant;
use crate::turn::Turn;

/// The approximate limit of the batches in one response. A small journal lowers it.
const RESPONSE_BYTES: u64 = 2 << 20;
/// A leader drops the session of a follower that is silent for this long.
const SESSION_TIMEOUT_MS: u64 = 10_000;
/// The number of consecutive failed reads at which the leader reports an event.
const FAILURES_REPORTED: u8 = 8;

fn response_bytes(turn: &Turn) -> usize {
    RESPONSE_BYTES.min(turn.config.journal_max_bytes / 32) as usize
}

#[derive(Clone, Debug, Default)]
struct FollowerState {
    position: LogPosition,
    progress: Progress,
    /// Whether the position was found in the leader's log.
    has_matched: bool,
    /// Whether the position still needs a response. `is_queued` says whether it is in `ready` or `cold`.
    awaits_response: bool,
    is_queued: bool,
    reported: LeaderWatermark,
    failures: u8,
}

impl FollowerState {
    /// The leader's log, if this broker leads in the position's epoch and may serve it.
    fn log<'a>(&self, replica: Option<&'a Replica>) -> Option<&'a Log> {
        let replica = replica?;
        let is_led = replica.leader_epoch() == self.position.leader_epoch
            || (planted!(replica.log(), ServePositionOfOtherEpoch) && replica.leader_epoch() >= 0);
        // An only replica may commit unsynced records. They must be durable before a follower builds on them.
        let log = replica.log();
        let may_shrink = log.id() != METADATA && log.durable_end() < log.committed().min(log.end());
        (is_led && !may_shrink).then_some(log)
    }

    /// Notes whether the follower's position is in the leader's log.
    fn match_position(&mut self, log: &Log) {
        self.has_matched =
            self.has_matched || is_match(&compare_position(log, self.position, false));
    }

    /// Whether the response may truncate the follower's log. That can free a full journal, so it is never delayed.
    fn may_truncate(&self) -> bool {
        !self.has_matched && self.position.last_epoch >= 0
    }

    /// Queues the partition if its position needs a response now.
    fn queue_if_behind(&mut self, log: &Log, ready: &mut VecDeque<PartitionId>) {
        let is_behind = !self.has_matched || self.position.end < log.end();
        if self.awaits_response && !self.is_queued && is_behind {
            self.is_queued = true;
            if self.may_truncate() {
                ready.push_front(log.id());
            } else {
                ready.push_back(log.id());
            }
        }
    }

    /// The follower's durable progress, as far as its log is known to match the leader's.
    fn verified(&self) -> Option<Progress> {
        let end = self.progress.end.min(self.position.end);
        self.has_matched.then_some(Progress {
            end,
            ..self.progress
        })
    }

    /// Builds the response, and returns it with the disk read that it needs first. `None` if there is nothing to send.
    fn response(&self, log: &Log, max_bytes: usize) -> Option<(Continuation, Option<ColdRead>)> {
        let mut response = compare_position(log, self.position, self.has_matched);
        let from = if response.restart_at < 0 {
            self.position.end
        } else {
            response.restart_at
        };
        // After a failed read, send one batch at a time, so that damage does not withhold the batches before it.
        let max_bytes = if self.failures > 0 { 1 } else { max_bytes };
        match log.below(log.end()).read(from, max_bytes, true) {
            _ if response.diverging_end >= 0 => {}
            Ok(ReadPlan::Empty) if is_match(&response) => return None,
            Ok(ReadPlan::Empty) => {}
            Ok(ReadPlan::Records(batches)) => response.batches = batches,
            Ok(ReadPlan::Cold(read)) => return Some((response, Some(read))),
            Err(_) => response.restart_at = -1,
        }
        Some((response, None))
    }
}

#[derive(Clone, Debug, Default)]
struct FollowerSession {
    number: u64,
    /// The sequence numbers of the next datagram to send, and of the next to receive.
    sent: u64,
    expected: u64,
    /// Whether a datagram was lost, so that the follower must begin a new session.
    is_broken: bool,
    sent_at: Instant,
    heard_at: Instant,
    wants_batches: bool,
    partitions: DenseMap<PartitionId, FollowerState>,
    /// The partitions that wait for a response, in order. Those in `cold` are known to need a disk read.
    ready: VecDeque<PartitionId>,
    cold: VecDeque<PartitionId>,
    is_reading: bool,
    /// The contents of the next datagram.
    responses: Vec<Continuation>,
    response_bytes: usize,
    watermarks: Vec<LeaderWatermark>,
    /// The follower needs some of `watermarks` now.
    has_urgent_watermark: bool,
    /// See [`Pull::may_delay_watermarks`].
    may_delay_watermarks: bool,
}

impl FollowerSession {
    /// Whether the watermarks need a datagram of their own. A follower that wants no batches may lack journal space.
    fn must_send_watermarks(&self, is_handing_over: bool) -> bool {
        let may_wait =
            self.may_delay_watermarks && self.wants_batches && !self.has_urgent_watermark;
        !self.watermarks.is_empty() && (is_handing_over || !may_wait)
    }

    fn push(&mut self, response: Continuation, replica: Option<&Replica>) {
        let may_append = response.diverging_end < 0;
        assert!(
            may_append || response.batches.is_empty(),
            "batches for a diverged log"
        );
        self.response_bytes +=
            size_of::<Continuation>() + response.batches.iter().map(|it| it.len()).sum::<usize>();
        // `Server::send` adds the producers.
        self.response_bytes += replica
            .filter(|_| response.restart_at >= 0)
            .map_or(0, Replica::restart_bytes_max);
        self.responses.push(response);
    }

    /// Serves this partition from memory. If that needs a disk read, queues the partition in `cold`. With `may_read_disk`
    /// it starts the read instead, and returns it.
    fn serve(
        &mut self,
        turn: &mut Turn,
        follower: Address,
        replica: Option<&Replica>,
        id: PartitionId,
        may_read_disk: bool,
    ) -> Option<(OpId, PendingRead)> {
        let state = self.partitions.get_mut(&id)?;
        state.is_queued = false;
        let log = state.log(replica).filter(|_| state.awaits_response)?;
        let (response, read) = state.response(log, response_bytes(turn) / 2)?;
        state.awaits_response = read.is_some() && !may_read_disk;
        state.is_queued = state.awaits_response;
        match read {
            None => self.push(response, replica),
            Some(read) if may_read_disk => {
                self.is_reading = true;
                let op = turn.disk_for(OpOwner::Replication, read.request());
                let pending = PendingRead {
                    follower,
                    session: self.number,
                    response,
                    read,
                };
                return Some((op, pending));
            }
            Some(_) => self.cold.push_back(id),
        }
        None
    }
}

/// A read for a follower's session.
#[derive(Clone, Debug)]
struct PendingRead {
    follower: Address,
    session: u64,
    response: Continuation,
    read: ColdRead,
}

/// The sessions of all followers of one shard's leaders.
#[derive(Clone, Debug, Default)]
pub struct Server {
    sessions: BTreeMap<Address, FollowerSession>,
    reads: BTreeMap<OpId, PendingRead>,
    to_poll: PartitionSet,
    throttle: Throttle,
    is_handing_over: bool,
}

/// The address of the shard that hosts this partition in a broker's registered incarnation.
pub fn registered(turn: &Turn, node: NodeId, id: PartitionId) -> Option<Address> {
    let it = turn.image.members().get(&node)?;
    Some(Address {
        node,
        incarnation: it.incarnation,
        shard: shard_of(id, it.shards),
    })
}

/// Whether a follower needs this watermark at once, even if it lets watermarks wait.
fn is_urgent(
    leader: &Replica,
    follower: NodeId,
    old: LeaderWatermark,
    new: LeaderWatermark,
) -> bool {
    let others = leader.counted();
    // A successor below the min ISR commits nothing, so consumers would see only what it has heard from this leader.
    let is_at_min_isr = others.len() < leader.log().config().min_isr as usize;
    // A follower that stops leaves the ISR first, and should keep no uncommitted tail.
    let is_in_sync = others.iter().any(|(node, _)| *node == follower);
    let offset = new.offset;
    let differs_in_offset_only = LeaderWatermark { offset, ..old } == new;
    is_at_min_isr || !is_in_sync || !differs_in_offset_only
}

impl Server {
    pub fn hand_over(&mut self) {
        self.is_handing_over = true;
    }

    pub fn receive(&mut self, turn: &mut Turn, from: Address, me: Address, pull: Pull) {
        let session = self.sessions.entry(from).or_default();
        if pull.session > session.number {
            *session = FollowerSession {
                number: pull.session,
                ..FollowerSession::default()
            };
        }
        if pull.session < session.number || pull.sequence < session.expected {
            return;
        }
        session.heard_at = turn.now.mono;
        session.is_broken |= pull.sequence > session.expected;
        if session.is_broken {
            let unknown = Pulled {
                session: pull.session,
                sequence: u64::MAX,
                ..Pulled::default()
            };
            return turn.send(me, from, PeerMessage::Pulled(unknown));
        }
        session.expected += 1;
        session.wants_batches |= pull.wants_batches;
        session.may_delay_watermarks = pull.may_delay_watermarks;
        for position in pull.positions {
            let state = session.partitions.get_or_default(position.id);
            if state.position.leader_epoch != position.leader_epoch
                && !planted!(turn, MatchOutlivesEpoch)
            {
                *state = FollowerState::default();
            }
            (state.position, state.awaits_response) = (position, true);
            if position.leader_epoch < 0 {
                session.partitions.remove(&position.id);
            }
        }
        // Every position comes with its progress.
        for progress in pull.progress {
            if let Some(state) = session.partitions.get_mut(&progress.id) {
                state.progress = progress;
            }
            self.to_poll.insert(progress.id);
        }
    }

    /// The partitions with new progress of a follower, and those that the throttle releases. The caller takes them.
    pub fn due(&mut self, turn: &Turn) -> &mut PartitionSet {
        self.to_poll
            .extend(self.throttle.release(turn, ThrottleKeys::LEADER));
        &mut self.to_poll
    }

    /// The durable progress of a follower's registered incarnation, in a topic's partition that this shard leads.
    pub fn progress(&self, turn: &Turn, replica: &Replica, node: NodeId) -> Option<Progress> {
        let id = replica.log().id();
        let former = || self.sessions.keys().copied().find(|it| it.node == node);
        let follower = planted!(turn, ProgressOutlivesIncarnation => former(), else registered(turn, node, id))?;
        let state = self.sessions.get(&follower)?.partitions.get(&id)?;
        state.log(Some(replica)).and(state.verified())
    }

    /// The offset up to which all replicas have compacted, if that is beyond what the leader's log has recorded.
    fn cleaned_by_all(&self, turn: &Turn, replica: &Replica) -> Option<i64> {
        let log = Some(replica.log()).filter(|it| it.config().compacts)?;
        let replicas = &turn.image.partition(log.id())?.replicas;
        let others = replicas.iter().filter(|it| **it != turn.config.node);
        let each = others.map(|node| {
            self.progress(turn, replica, *node)
                .map_or(0, |it| it.cleaned_to)
        });
        Some(each.fold(log.durable_cleaned_to(), i64::min)).filter(|it| *it > log.cleaned_by_all())
    }

    fn match_followers(&mut self, replica: &Replica) {
        let sessions = self.sessions.values_mut();
        for state in sessions.filter_map(|it| it.partitions.get_mut(&replica.log().id())) {
            if let Some(log) = state.log(Some(replica)) {
                state.match_position(log);
            }
        }
    }

    /// Queues responses and high watermarks for a changed partition. Adds the updates from its followers' progress.
    /// Returns whether a follower has reported that it is unhealthy.
    pub fn poll(
        &mut self,
        turn: &Turn,
        replica: &Replica,
        updates: &mut Vec<ReplicaUpdate>,
    ) -> bool {
        let id = replica.log().id();
        // An idle partition may not be polled again, so a follower that matches now must count for `cleaned` now.
        if replica.log().config().compacts && !planted!(turn, ReconnectedFollowerHoldsTombstones) {
            self.match_followers(replica);
        }
        let cleaned = self.cleaned_by_all(turn, replica);
        updates.extend(cleaned.map(ReplicaUpdate::CleanedByAll));
        if replica.leader_epoch() < 0 {
            return false;
        }
        let mut has_unhealthy = false;
        for (follower, session) in &mut self.sessions {
            let Some(state) = session.partitions.get_mut(&id) else {
                continue;
            };
            let Some(log) = state.log(Some(replica)) else {
                continue;
            };
            state.match_position(log);
            has_unhealthy |= state.progress.is_unfit;
            state.queue_if_behind(log, &mut session.ready);
            let Some(progress) = state
                .verified()
                .or(planted!(turn, CountUnverifiedProgress).then_some(state.progress))
                .or(planted!(turn, HighWatermarkBeforeTruncation).then(Progress::default))
            else {
                continue;
            };
            // A throttled follower withholds its next position. The batches that it has appended since came from this
            // log too, and they stay in its journal until it learns that they are committed.
            let shared = planted!(turn, ThrottledFollowerMissesCommit => state.position.end, else state.position.end.max(state.progress.end));
            let epoch = replica.leader_epoch();
            let offset = replica.high_watermark().min(shared);
            let watermark = LeaderWatermark {
                id,
                leader_epoch: epoch,
                start: log.start(),
                cleaned_by_all: cleaned
                    .unwrap_or(log.cleaned_by_all())
                    .min(log.cleaned_to()),
                offset,
            };
            let reported = std::mem::replace(&mut state.reported, watermark);
            session
                .watermarks
                .extend((reported != watermark).then_some(watermark));
            session.has_urgent_watermark |= is_urgent(replica, follower.node, reported, watermark);
            let mut counted = replica.counted().iter();
            // An earlier incarnation may have reported on a directory that is gone.
            let counts =
                || id == METADATA || registered(turn, follower.node, id) == Some(*follower);
            let offset = progress.end.min(log.end());
            if counted.any(|&(node, end)| node == follower.node && end < offset) && counts() {
                let durable = Watermark { epoch, offset };
                updates.push(ReplicaUpdate::Watermark(follower.node, durable));
            }
        }
        has_unhealthy
    }

    /// Sends each follower its new batches and high watermarks.
    pub fn send(&mut self, turn: &mut Turn, storage: &Storage, me: Address) {
        let now = turn.now.mono;
        let is_alive = |it: &FollowerSession| now < it.heard_at.plus_millis(SESSION_TIMEOUT_MS);
        let mut alive = 0;
        for (follower, session) in self.sessions.iter_mut().filter(|(_, it)| is_alive(it)) {
            alive += 1;
            while session.wants_batches
                && !session.is_broken
                && session.response_bytes < response_bytes(turn)
            {
                let cold = if session.is_reading {
                    None
                } else {
                    session.cold.pop_front()
                };
                let Some(id) = cold.or_else(|| session.ready.pop_front()) else {
                    break;
                };
                let state = session.partitions.get_mut(&id);
                let may_truncate = state.as_deref().is_some_and(FollowerState::may_truncate);
                if !may_truncate && self.throttle.holds(turn, id, follower.node) {
                    if let Some(state) = state {
                        state.is_queued = false;
                    }
                    continue;
                }
                let read = session.serve(turn, *follower, storage.replica(id), id, cold.is_some());
                self.reads.extend(read);
            }
            let has_batches = session.wants_batches && !session.responses.is_empty();
            let must_send = session.sent_at.plus_millis(KEEPALIVE_MS / 2) <= session.heard_at
                || session.must_send_watermarks(self.is_handing_over);
            if !has_batches && !must_send {
                continue;
            }
            let mut pulled = Pulled {
                session: session.number,
                sequence: session.sent,
                ..Pulled::default()
            };
            if has_batches {
                self.throttle
                    .charge(turn, follower.node, &session.responses);
                pulled.continuations = std::mem::take(&mut session.responses);
                for response in &mut pulled.continuations {
                    response.ages = storage.append_ages(turn, response);
                    if response.restart_at >= 0 {
                        let producers = storage.producers_below(
                            turn,
                            response.position.id,
                            response.restart_at,
                        );
                        response.batches.splice(..0, producers);
                    }
                }
                (session.wants_batches, session.response_bytes) = (false, 0);
            }
            if !session.is_broken {
                pulled.watermarks = std::mem::take(&mut session.watermarks);
                session.has_urgent_watermark = false;
                (session.sent, session.sent_at) = (session.sent + 1, now);
                turn.send(me, *follower, PeerMessage::Pulled(pulled));
            }
        }
        if alive < self.sessions.len() {
            self.sessions.retain(|_, it| is_alive(it));
        }
    }

    pub fn reads(&self, op: OpId) -> Option<PartitionId> {
        self.reads.get(&op).map(|it| it.response.position.id)
    }

    /// Completes a disk read. After a failure the follower gets an empty response, and retries after its back-off.
    pub fn read_done(
        &mut self,
        turn: &mut Turn,
        mut replica: Option<&mut Replica>,
        op: OpId,
        result: DiskResult,
    ) {
        let Some(PendingRead {
            follower,
            session: number,
            mut response,
            read,
        }) = self.reads.remove(&op)
        else {
            return;
        };
        let session = self.sessions.get_mut(&follower);
        let Some(session) = session.filter(|it| it.number == number) else {
            return;
        };
        session.is_reading = false;
        let id = response.position.id;
        let state = session
            .partitions
            .get_mut(&id)
            .filter(|it| it.position == response.position && !it.awaits_response);
        let (Some(state), Some(log)) = (state, replica.as_mut().map(|it| it.log_mut())) else {
            return;
        };
        state.awaits_response = match (&read, result) {
            _ if !log.is_live_file(read.file()) => true,
            (ColdRead::Rows { page, wanted, .. }, Ok(DiskDone::Data(bytes))) => {
                log.cache_index_page(page, *wanted, &bytes, turn.now.mono)
            }
            (ColdRead::Data { rows: entries, .. }, Ok(DiskDone::Data(bytes))) => {
                response.batches = log.verify_batches(entries, &bytes);
                false
            }
            _ => false,
        };
        if state.awaits_response {
            // Serve at once, because the cache may not keep these index entries beyond this turn.
            let read = session.serve(turn, follower, replica.as_deref(), id, true);
            self.reads.extend(read);
            return;
        }
        let failures = std::mem::take(&mut state.failures);
        if response.batches.is_empty() {
            (state.failures, response.restart_at) = (failures.saturating_add(1), -1);
            log.suspect(read.range(usize::MAX));
        }
        if state.failures == FAILURES_REPORTED {
            turn.note(ShardEvent::CannotReplicate {
                why: format!("{}: it cannot be read", read.file()),
            });
        }
        session.push(response, replica.as_deref());
    }
}
