//! Tracks which followers are in sync with this shard's leaders, and proposes ISR changes to the controller (KIP-497,
//! KIP-903).
//!
//! A leader proposes one change at a time, and repeats it until the partition epoch changes. A joining replica counts
//! for commits from the proposal on, and a leaving one until the metadata has removed it. So only a join binds the
//! leader. It withdraws any other proposal whose reason has passed, such as the removal of a follower that caught up.
//!
//! A follower that syncs more slowly than the others would never reach a moving high watermark. So it already counts
//! when it is less than one sweep behind, which holds the high watermark until it can be proposed. A throttled follower
//! does not count early, because commits would wait for its throttle.
//!
//! While all replicas are healthy and in sync, only a follower's lag can change the ISR. Lag is counted in sweeps, so
//! the review of such a partition waits for the next sweep, however many batches it takes meanwhile.

use std::collections::{BTreeMap, BTreeSet};

use super::fetcher::progress_of;
use super::health;
use super::server::Server;
use super::throttle::is_throttled;
use crate::contract::PartitionResult;
use crate::contract::peer::*;
use crate::dense::{DenseMap, PartitionSet};
use crate::error_code::ErrorCode;
use crate::ids::{NodeId, PartId, PartitionId};
use crate::image::PartitionState;
use crate::image::numeric_configs::REPLICA_LAG;
use crate::partition::Replica;
use crate::storage::Storage;
use crate::time::Instant;
use crate::turn::Turn;

/// The interval of sweeps. A sweep polls each watched partition, and sends its proposal again.
const SWEEP_MS: u64 = 500;

/// The state of a partition that waits for its replicas or for the controller.
#[derive(Clone, Debug, Default)]
struct Watch {
    proposal: Option<IsrChange>,
    /// A sweep, and the leader's log start and end at that time. Kept until every counted replica has reached both.
    awaited: Option<(u64, Progress)>,
    /// A sweep, and the offset that a follower needed then to join the ISR. Kept while a follower tries to join.
    catch_up_target: Option<(u64, i64)>,
    /// The sweep since which the leader cannot commit, although another replica could. See [`resignation`].
    blocking_since: Option<u64>,
    /// Whether the leader's own disk takes writes.
    can_write: bool,
    /// The partition has changed before the current sweep, and has not been reviewed since.
    is_deferred: bool,
    /// The sweep of the last review, unless that has left an ISR change under way.
    reviewed_in: Option<u64>,
    /// The waiting DeleteRecords requests, each with its log start.
    deletes: Vec<(PartId, i64)>,
}

impl Watch {
    /// Sets the next proposal, if one is due. `late` has exceeded the lag. Returns a follower that now counts.
    fn propose(
        &mut self,
        turn: &Turn,
        replica: &Replica,
        state: &PartitionState,
        sweep: u64,
        late: Option<NodeId>,
        progress: impl Fn(NodeId) -> Option<Progress> + Copy,
    ) -> Option<NodeId> {
        assert!(self.proposal.is_none(), "two ISR changes in flight");
        // A late replica holds back the high watermark. Others that are as late must not join, or they would alternate.
        let overdue = late
            .and(self.awaited)
            .filter(|_| !planted!(turn, LateFollowersAlternate));
        let timely =
            |node| progress(node).filter(|it| overdue.is_none_or(|(_, due)| it.end >= due.end));
        let joins = caught_up(turn, replica, state, timely);
        let leaves =
            late.or_else(|| is_outdated(turn, replica, state, progress).then_some(NodeId::NONE));
        let change = joins.or(leaves.map(|node| (node, 0)));
        self.proposal = health::propose(turn, replica.log().id(), change, self.can_write, progress);
        let unthrottled = |node| timely(node).filter(|it| !is_throttled(turn, it.id, node));
        let holds = |end| joining_replica(turn, replica, state, end, unthrottled);
        let catch_up_target = self.catch_up_target.filter(|(since, _)| *since == sweep);
        self.catch_up_target =
            holds(0).map(|_| catch_up_target.unwrap_or((sweep, needed(turn, replica))));
        let (node, _) = joins.or_else(|| {
            let target = self.catch_up_target;
            let (_, end) = target.filter(|_| !planted!(turn, ChasingFollowerNeverJoins))?;
            holds(end)
        })?;
        let is_counted = replica.counted().iter().any(|(it, _)| *it == node);
        (!is_counted).then_some(node)
    }
}

/// The partitions of a shard that wait for their replicas or for the controller.
#[derive(Clone, Debug, Default)]
pub struct InSync {
    watched: DenseMap<PartitionId, Watch>,
    /// The changed partitions whose review waits for the next sweep.
    deferred: PartitionSet,
    /// The partitions that have a replica on each fenced broker. They need a poll when it is unfenced: that does not
    /// change an idle partition, and the same incarnation sends no new progress.
    fenced: BTreeMap<NodeId, BTreeSet<PartitionId>>,
    /// The incarnation of a preferred replica that may have resigned. This leader stays when that one joins the ISR.
    resigned: BTreeMap<PartitionId, u64>,
    sweeps: u64,
    sweep_at: Option<Instant>,
    to_send: Vec<IsrChange>,
    responses: Vec<(PartId, PartitionResult)>,
}

/// The replica and its partition's state, if this shard leads it.
#[inline]
fn led<'a>(
    turn: &'a Turn,
    replica: Option<&'a Replica>,
) -> Option<(&'a Replica, &'a PartitionState)> {
    let replica = replica.filter(|it| it.leader_epoch() >= 0)?;
    Some((replica, turn.image.partition(replica.log().id())?))
}

/// The replicas that are not in the ISR.
#[inline]
fn outside_isr(state: &PartitionState) -> impl Iterator<Item = &NodeId> {
    let is_full = state.isr.len() == state.replicas.len();
    let replicas = if is_full { &[] } else { &state.replicas[..] };
    replicas.iter().filter(|it| !state.isr.contains(it))
}

/// Whether every replica is in the ISR, and no other broker counts for commits.
fn is_fully_replicated(replica: &Replica, state: &PartitionState) -> bool {
    state.isr.len() == state.replicas.len()
        && state.elr.is_empty()
        && replica
            .counted()
            .iter()
            .all(|(node, _)| state.isr.contains(node))
}

fn deleted(id: PartitionId, outcome: Result<i64, ErrorCode>) -> PartitionResult {
    let error = outcome.err().unwrap_or_default();
    PartitionResult::Deleted(id.index as i32, outcome.unwrap_or(-1), error)
}

impl InSync {
    /// See [`super::Replication::started`].
    pub fn started(
        &mut self,
        turn: &Turn,
        id: PartitionId,
        request: PartId,
        start: Option<i64>,
        is_only: bool,
    ) -> Option<PartitionResult> {
        match start {
            Some(start) if !is_only && !planted!(turn, DeleteRecordsSkipsIsr) => {
                let watch = self.watched.get_or_default(id);
                watch.deletes.push((request, start));
            }
            _ => return Some(deleted(id, start.ok_or(turn.not_hosted(id)))),
        }
        None
    }

    /// Runs a sweep if one is due. Adds the partitions that it polls, and those of brokers that are unfenced. Returns
    /// the partitions whose review has waited for this sweep.
    pub fn add_due(&mut self, turn: &Turn, due: &mut PartitionSet) -> Vec<PartitionId> {
        let mut deferred = Vec::new();
        if self.sweep_at.take_if(|at| *at <= turn.now.mono).is_some() {
            self.sweeps += 1;
            self.to_send
                .extend(self.watched.values().filter_map(|it| it.proposal));
            due.extend(self.watched.keys().copied());
            deferred = self.deferred.take();
            for id in &deferred {
                self.watched.get_or_default(*id).is_deferred = true;
            }
        }
        for (node, ids) in &mut self.fenced {
            if !ids.is_empty() && turn.image.unfenced(*node).is_some() {
                due.extend(std::mem::take(ids));
            }
        }
        deferred
    }

    fn await_fenced(&mut self, turn: &Turn, id: PartitionId, state: &PartitionState) {
        for node in outside_isr(state) {
            if turn.image.unfenced(*node).is_none() {
                self.fenced.entry(*node).or_default().insert(id);
            }
        }
    }

    /// Whether `replica.lag.time.max.ms` has passed since that sweep. Sweeps are counted instead of the time, so that a
    /// leader does not blame a follower for its own stall.
    fn has_lag_passed(&self, turn: &Turn, since: u64) -> bool {
        self.sweeps > since
            && (self.sweeps - since - 1) * SWEEP_MS
                >= REPLICA_LAG.value(turn.image.cluster_configs())
    }

    /// Removes the partition's `Watch` from the table, or creates one.
    fn watch(&mut self, storage: &Storage, id: PartitionId) -> Watch {
        Watch {
            can_write: storage.can_write(id),
            ..self.watched.remove(&id).unwrap_or_default()
        }
    }

    /// Drops the state of a partition that this shard does not lead, and fails its DeleteRecords.
    fn forget(&mut self, id: PartitionId) {
        self.fenced.values_mut().for_each(|ids| _ = ids.remove(&id));
        self.resigned.remove(&id);
        if let Some(watch) = self.watched.remove(&id) {
            for (request, _) in watch.deletes {
                let result = deleted(id, Err(ErrorCode::NotLeaderOrFollower));
                self.responses.push((request, result));
            }
        }
    }

    /// Reviews the ISR of a changed partition, now or at the next sweep. Returns a follower that now counts for commits.
    pub fn poll(
        &mut self,
        turn: &Turn,
        storage: &Storage,
        server: &Server,
        id: PartitionId,
        replica: Option<&Replica>,
        has_unhealthy_follower: bool,
    ) -> Option<NodeId> {
        let Some((replica, state)) = led(turn, replica) else {
            self.forget(id);
            return None;
        };
        let is_healthy = !has_unhealthy_follower && !storage.is_log_unhealthy(replica.log());
        let may_wait = |it: &Watch| it.reviewed_in == Some(self.sweeps) && it.deletes.is_empty();
        let may_wait = self.watched.get(&id).is_none_or(may_wait);
        if !(is_healthy && may_wait && is_fully_replicated(replica, state)) {
            return self.review(turn, storage, server, id);
        }
        if !replica.counted().is_empty() {
            self.deferred.insert(id);
            self.sweep_at.get_or_insert(turn.after_ms(SWEEP_MS));
        }
        None
    }

    /// Reviews the ISR of a partition now. Returns a follower that now counts for commits.
    pub fn review(
        &mut self,
        turn: &Turn,
        storage: &Storage,
        server: &Server,
        id: PartitionId,
    ) -> Option<NodeId> {
        let Some((replica, state)) = led(turn, storage.replica(id)) else {
            self.forget(id);
            return None;
        };
        self.await_fenced(turn, id, state);
        let mut watch = self.watch(storage, id);
        self.resigned
            .extend(may_have_resigned(turn, id, state).map(|it| (id, it)));
        let log = replica.log();
        let me = turn.config.node;
        let durable = progress_of(storage, log);
        let own = |end| Progress { end, ..durable };
        // The rules below read each follower's progress several times.
        let followers = state.isr.iter().filter(|it| **it != me);
        let mut in_sync = Vec::with_capacity(state.isr.len());
        in_sync.extend(followers.map(|it| (*it, server.progress(turn, replica, *it))));
        let progress = |node| match in_sync.iter().find(|(it, _)| *it == node) {
            Some((_, progress)) => *progress,
            None if node == me => Some(own(log.durable_end())),
            None => server.progress(turn, replica, node),
        };
        let lacks = |wanted: Progress| {
            let others = replica.counted().iter().map(|(node, _)| *node);
            [me].into_iter().chain(others).find(|node| {
                progress(*node).is_none_or(|it| it.start < wanted.start || it.end < wanted.end)
            })
        };
        watch.deletes.retain(|&(request, start)| {
            let waits = lacks(Progress { start, ..own(0) }).is_some()
                || (replica.is_under_min_isr() && awaits_eligible(turn, state, start, progress));
            self.responses
                .extend((!waits).then(|| (request, deleted(id, Ok(start)))));
            waits
        });
        let epoch = state.partition_epoch;
        let sent = watch.proposal;
        watch.proposal = sent.filter(|it| it.partition_epoch == epoch && it.incarnation != 0);
        let changed_in = self.sweeps - u64::from(std::mem::take(&mut watch.is_deferred));
        let newest = (changed_in, own(log.end()));
        let mut marks = watch.awaited.into_iter().chain([newest]);
        watch.awaited = marks.find(|(_, it)| !replica.counted().is_empty() && lacks(*it).is_some());
        let mut counts = None;
        if watch.proposal.is_none() {
            let late = watch
                .awaited
                .filter(|(since, _)| self.has_lag_passed(turn, *since))
                .and_then(|(_, it)| lacks(it));
            counts = watch.propose(turn, replica, state, self.sweeps, late, progress);
            let returns = |it: &&mut IsrChange| self.resigned.get(&id) == Some(&it.incarnation);
            if let Some(it) = watch.proposal.as_mut().filter(returns) {
                it.successor = me;
            }
        }
        let resignation = resignation(turn, replica, state, progress);
        self.keep(turn, id, resignation, sent, watch);
        counts.filter(|_| !planted!(turn, ProposedReplicaNotCounted))
    }

    /// Stores the `Watch` if it waits for something, and sends a proposal that differs from `sent`. A leader that
    /// has blocked commits for the lag time resigns.
    fn keep(
        &mut self,
        turn: &Turn,
        id: PartitionId,
        resignation: Option<IsrChange>,
        sent: Option<IsrChange>,
        mut watch: Watch,
    ) {
        let since = watch.blocking_since.unwrap_or(self.sweeps);
        watch.blocking_since = resignation.map(|_| since);
        if watch.proposal.is_none() && self.has_lag_passed(turn, since) {
            watch.proposal = resignation;
        }
        if watch.proposal != sent {
            self.to_send.extend(watch.proposal);
        }
        let is_changing =
            resignation.is_some() || watch.proposal.is_some() || watch.catch_up_target.is_some();
        watch.reviewed_in = (!is_changing).then_some(self.sweeps);
        if is_changing || watch.awaited.is_some() || !watch.deletes.is_empty() {
            self.watched.insert(id, watch);
            self.sweep_at.get_or_insert(turn.after_ms(SWEEP_MS));
        }
    }

    /// Sends the proposals to the controller. Returns the results of the DeleteRecords that have ended.
    pub fn send(&mut self, turn: &mut Turn, me: Address) -> Vec<(PartId, PartitionResult)> {
        let changes = std::mem::take(&mut self.to_send);
        if let Some(controller) = turn.image.controller().filter(|_| !changes.is_empty()) {
            let to = Address {
                node: controller.node,
                incarnation: 0,
                shard: QUORUM_SHARD,
            };
            turn.send(me, to, PeerMessage::AlterIsr(AlterIsr { changes }));
        }
        std::mem::take(&mut self.responses)
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        self.sweep_at
    }

    pub fn unfinished(&self) -> usize {
        self.watched.len() + self.deferred.len()
    }
}

/// Whether DeleteRecords still waits below the min ISR. As in Kafka it waits for the eligible replicas that are alive, and
/// not for those that are down. Without a lease one of them may lead already.
fn awaits_eligible(
    turn: &Turn,
    state: &PartitionState,
    start: i64,
    progress: impl Fn(NodeId) -> Option<Progress>,
) -> bool {
    let is_alive = |it: &&NodeId| turn.image.unfenced(**it).is_some();
    let mut alive = state.elr.iter().filter(is_alive);
    !turn.has_lease() || alive.any(|it| progress(*it).is_none_or(|it| it.start < start))
}

/// The change with which the leader resigns, if it blocks commits.
fn resignation(
    turn: &Turn,
    replica: &Replica,
    state: &PartitionState,
    progress: impl Fn(NodeId) -> Option<Progress>,
) -> Option<IsrChange> {
    let change = |node, successor| IsrChange {
        id: replica.log().id(),
        partition_epoch: state.partition_epoch,
        node,
        incarnation: 0,
        successor,
    };
    if blocks_commits(turn, replica, state) {
        return Some(change(state.leader, NodeId::NONE));
    }
    successor_for_catch_up(replica, state, progress).map(|it| change(NodeId::NONE, it))
}

/// The next ISR member, if the ISR is too small and a follower outside it cannot fetch past the leader's damage.
///
/// A repair would not help: it waits until the last segment's extents are committed, which needs that follower. The
/// other ISR members may be damaged too, but in other places, so they lead in turn.
fn successor_for_catch_up(
    replica: &Replica,
    state: &PartitionState,
    progress: impl Fn(NodeId) -> Option<Progress>,
) -> Option<NodeId> {
    let log = replica.log();
    let is_faulty = |offset| {
        log.faulty()
            .iter()
            .any(|it| (it.from..it.to).contains(&offset))
    };
    let mut ends = outside_isr(state).filter_map(|it| Some(progress(*it)?.end));
    let is_blocked = replica.is_under_min_isr() && log.is_pinned() && ends.any(is_faulty);
    if !is_blocked || planted!(log, DamagedLeaderBlocksCatchUp) {
        return None;
    }
    let own = state.isr.iter().position(|it| *it == state.leader)?;
    Some(state.isr[(own + 1) % state.isr.len()]).filter(|it| *it != state.leader)
}

/// Whether the leader blocks commits that another replica could make. The ISR is too small, although enough other
/// replicas are unfenced and one of them is in the ELR. If that lasts, the leader may be the unreachable one. A leader
/// with a damaged uncommitted tail blocks too: nobody can copy or repair that tail, and only a follower truncates it.
fn blocks_commits(turn: &Turn, replica: &Replica, state: &PartitionState) -> bool {
    let id = replica.log().id();
    let last = replica.log().faulty().last();
    let is_stuck = last.is_some_and(|it| it.to > replica.high_watermark())
        && !planted!(turn, DamagedTailKeepsLeading);
    let is_live = |node: &&NodeId| **node != state.leader && turn.image.unfenced(**node).is_some();
    let others = || state.replicas.iter().filter(is_live).count();
    let is_between = |least| state.isr.len() < least && (is_stuck || least <= others());
    let min_isr = || Some(turn.image.topic_of(id)?.min_isr(state));
    state.elr.iter().any(|it| is_live(&it))
        && min_isr().is_some_and(is_between)
        && !planted!(turn, UnreachableLeaderStays)
}

/// The incarnation of the preferred replica, if it may have resigned for [`blocks_commits`] and could block again.
/// Joining the ISR proves only that it reaches one other replica, which is too few for a min ISR above 2.
fn may_have_resigned(turn: &Turn, id: PartitionId, state: &PartitionState) -> Option<u64> {
    let preferred = state
        .replicas
        .first()
        .filter(|it| state.elr.contains(it) && !planted!(turn, PreferredElrReplicaIgnored))?;
    let least = turn.image.topic_of(id)?.min_isr(state);
    (3..state.replicas.len())
        .contains(&least)
        .then_some(turn.image.unfenced(*preferred)?.incarnation)
}

/// A replica outside the ISR that has every record that may be committed, with its incarnation.
pub(super) fn caught_up(
    turn: &Turn,
    replica: &Replica,
    state: &PartitionState,
    progress: impl Fn(NodeId) -> Option<Progress>,
) -> Option<(NodeId, u64)> {
    joining_replica(turn, replica, state, needed(turn, replica), progress)
}

/// Whether commits wait for a proposal that leaves the ISR as it is. Such a proposal empties an ELR that is no longer
/// needed. It also stops counting a replica that was about to join, and is now fenced or unhealthy.
fn is_outdated(
    turn: &Turn,
    replica: &Replica,
    state: &PartitionState,
    progress: impl Fn(NodeId) -> Option<Progress>,
) -> bool {
    let has_enough = || {
        turn.image
            .topic_of(replica.log().id())
            .is_some_and(|it| state.isr.len() >= it.min_isr(state))
    };
    let is_gone = |&(node, _): &(NodeId, i64)| {
        !state.isr.contains(&node)
            && (turn.image.unfenced(node).is_none()
                || progress(node).is_some_and(|it| is_left_out(turn, state, it)))
    };
    (!state.elr.is_empty() && has_enough()) || replica.counted().iter().any(is_gone)
}

fn is_left_out(turn: &Turn, state: &PartitionState, it: Progress) -> bool {
    it.is_unfit && !health::needs_unhealthy(turn, it.id, state.isr.len())
}

/// The durable end that a follower needs to join the ISR.
fn needed(turn: &Turn, replica: &Replica) -> i64 {
    // Below the min ISR the high watermark stands still, so even a stuck follower would reach it.
    if planted!(turn, JoinIsrAtHighWatermark) {
        replica.high_watermark()
    } else if replica.is_under_min_isr() {
        replica.log().end()
    } else {
        replica.high_watermark().max(replica.epoch_start())
    }
}

/// An unfenced replica outside the ISR that may join, if it `needed` this durable end.
fn joining_replica(
    turn: &Turn,
    replica: &Replica,
    state: &PartitionState,
    needed: i64,
    progress: impl Fn(NodeId) -> Option<Progress>,
) -> Option<(NodeId, u64)> {
    outside_isr(state).find_map(|node| {
        progress(*node).filter(|it| it.end >= needed && it.start >= replica.log().start())?;
        progress(*node).filter(|it| !is_left_out(turn, state, *it))?;
        Some((*node, turn.image.unfenced(*node)?.incarnation))
    })
}
