//! The entry point of the quorum: exchanges status messages with the other nodes, registers this broker, and feeds the
//! controller while this node leads.

use std::collections::{BTreeMap, BTreeSet};

use super::controlling::{Controlling, Plan};
use super::election::{Election, ElectionStatus, LogEnd, SESSION_MS, STATUS_MS, Vote, within};
use super::forwarding::Outgoing;
use super::lease::Lease;
use super::lineage::{Lineage, has_later_start, progress_of};
use super::tier_commits::{self, TierCommits};
use super::view::{Process, View};
use crate::api::{Listener, Request, Response};
use crate::broker::NodeState;
use crate::config::LISTENERS_SINCE;
use crate::contract::peer::*;
use crate::contract::{CommitTier, HaltCause, PeerReport, QuorumReport, ShardEvent};
use crate::ids::{Caller, NodeId, ShardId, Uuid};
use crate::image::{Image, LEVEL, Record};
use crate::metadata::{Command, Space};
use crate::partition::{CommitRule, Leadership, Replica};
use crate::principal::Identity;
use crate::replication::QuorumState;
use crate::seed::Stream;
use crate::time::Instant;
use crate::turn::Turn;

/// The longest time for which a controlled shutdown waits for the controller.
const HAND_OVER_MS: u64 = 2_000;
/// Followers of one leader repeat their status to each other once in this many rounds. The leader's successor then
/// still knows who is alive. Only these pairs of nodes grow quadratically with the cluster.
const QUIET_ROUNDS: u64 = 5;

fn vote_of(turn: &Turn, stored: &NodeState) -> Vote {
    let config = turn.config;
    let is_sole = config.initial_voters() == [config.node];
    let founders = || VoterSet {
        founder: if is_sole {
            config.directory_id
        } else {
            Uuid::ZERO
        },
        is_founded: is_sole,
        nodes: config.initial_voters().to_vec(),
        ..VoterSet::default()
    };
    Vote {
        epoch: stored.vote_epoch,
        voted_for: stored.voted_for,
        is_voter: stored.is_voter,
        voters: if stored.voter_set.epoch == 0 {
            founders()
        } else {
            stored.voter_set.clone()
        },
    }
}

/// The progress of a shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Serving,
    HandingOver { until: Instant },
    HandedOver,
    Left,
}

/// The fields of a status whose change is sent at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct SentStatus {
    to: Address,
    election_status: ElectionStatus,
    answers: bool,
    voters_version: i32,
}

/// One node's part in the metadata quorum, as a voter or an observer.
#[derive(Clone, Debug)]
pub struct Member {
    election: Election,
    /// The vote that the local store is known to hold. `state` is the role in the metadata log that follows from it.
    durable: Vote,
    state: QuorumState,
    registration: Registration,
    /// The metadata offset that this node has applied. `committed` is the high watermark that it knows.
    applied: i64,
    committed: i64,
    /// See [`NodeState::registered_at`].
    registered_at: i64,
    /// The registrations of all nodes at the offset `applied`.
    registered: BTreeMap<NodeId, Registered>,
    /// The peer addresses that were reported to the driver.
    addresses: BTreeMap<NodeId, String>,
    /// The nodes that were already reported as members of another cluster.
    foreign_nodes: BTreeSet<NodeId>,
    stage: Stage,
    /// Whether the metadata log's disk is full, or that log has a damaged range.
    is_unhealthy: bool,
    /// While the node is unhealthy: a committed offset that it has not applied, and since when it has known of that.
    lacks: Option<(i64, Instant)>,
    /// The last status that was sent to each node. `send_at` is the time of the next round.
    sent: BTreeMap<NodeId, SentStatus>,
    send_at: Instant,
    /// Whether no other node was known at the end of the last turn, so that no status or lease is due.
    was_only_node: bool,
    rounds: u64,
    sequence: u64,
    lease: Lease,
    lineage: Lineage,
    outgoing: Outgoing,
    controlling: Controlling,
}

impl Member {
    /// Creates the member at a start, from the state in the local store.
    pub fn new(
        turn: &Turn,
        stored: NodeState,
        listeners: Vec<Listener>,
        mut draws: Stream,
    ) -> Member {
        let config = turn.config;
        let me = Address {
            node: config.node,
            incarnation: draws.number().max(1),
            shard: QUORUM_SHARD,
        };
        let (host, port) = config.advertised.clone().unwrap_or_default();
        let mut vote = vote_of(turn, &stored);
        planted!(turn, StartForgetsVote => vote.voted_for = NodeId::NONE);
        Member {
            election: Election::new(turn, me, vote, draws),
            durable: vote_of(turn, &stored),
            state: QuorumState {
                me,
                epoch: -1,
                leader: None,
                counts: false,
                voters_version: 0,
            },
            registration: Registration {
                directory: config.directory_id,
                starts: stored.incarnation,
                replaces: 0,
                shards: config.shards,
                host,
                port,
                level: LEVEL,
                rack: config.rack.clone(),
                peer_address: config.peer_address.clone(),
                is_broker: config.is_broker,
                wants_fence: false,
                listeners,
                // Further starts must not hide a restored copy that has not been admitted yet.
                restored_start: match stored.restored_start {
                    1.. if !stored.is_voter => stored.incarnation,
                    start => start,
                },
            },
            applied: 0,
            committed: 0,
            registered_at: stored.registered_at,
            registered: BTreeMap::new(),
            addresses: BTreeMap::new(),
            foreign_nodes: BTreeSet::new(),
            stage: Stage::Serving,
            is_unhealthy: false,
            lacks: None,
            sent: BTreeMap::new(),
            send_at: turn.now.mono,
            was_only_node: false,
            rounds: 0,
            sequence: 0,
            lease: Lease::default(),
            lineage: Lineage::new(turn, &stored),
            outgoing: Outgoing::default(),
            controlling: Controlling::default(),
        }
    }

    /// The voter set in the local store.
    pub fn voters(&self) -> &VoterSet {
        &self.durable.voters
    }

    /// The quorum as this node sees it, for the operator.
    pub fn report(&self) -> QuorumReport {
        let statuses = self.election.statuses();
        let peers = statuses.map(|(node, it, heard_at)| PeerReport {
            node,
            heard_at,
            epoch: it.epoch,
            leader: it.leader,
            has_vote: it.is_voter,
            is_unhealthy: it.is_unfit,
            wants_fence: it.registration.wants_fence,
        });
        QuorumReport {
            leader: self.state.leader.map(|it| it.node),
            epoch: self.election.vote().epoch,
            voters: self.election.vote().voters.nodes.clone(),
            is_unhealthy: self.is_unhealthy || self.lease.is_stalled(),
            peers: peers.collect(),
        }
    }

    fn is_registered(&self) -> bool {
        self.registration.replaces == self.state.me.incarnation
    }

    /// Whether no other node can become the controller.
    pub fn is_sole_voter(&self) -> bool {
        self.election.vote().voters.nodes == [self.state.me.node]
    }

    /// Whether the metadata log of this node or of a running peer may be on a full disk.
    pub fn has_unhealthy_node(&self) -> bool {
        let mut statuses = self.election.statuses();
        self.is_unhealthy || statuses.any(|(_, it, heard_at)| it.is_unfit && heard_at.is_some())
    }

    fn is_only_node(&self, turn: &Turn) -> bool {
        turn.is_only_node() && self.status_recipients(turn).is_empty()
    }

    /// Whether this node is registered and is the whole cluster. It then stops without giving up its leaderships: no
    /// broker could take them, and on a full disk its next start would have no space to elect it again.
    pub fn is_registered_alone(&self, turn: &Turn) -> bool {
        self.is_registered() && self.is_only_node(turn)
    }

    fn leads(&self) -> bool {
        self.state.leader == Some(self.state.me)
    }

    /// Handles a datagram that does not belong to replication.
    ///
    /// # Errors
    /// The cause of a halt, if a peer's status shows that this broker must stop.
    pub fn receive(
        &mut self,
        turn: &mut Turn,
        Datagram { from, to, message }: Datagram,
    ) -> Result<(), HaltCause> {
        match message {
            PeerMessage::Status(_)
                if planted!(turn, BusyControllerMissesHeartbeats)
                    && self.controlling.unfinished() > 0 => {}
            PeerMessage::Status(status) if from.node != turn.config.node => {
                return self.receive_status(turn, from, to, status);
            }
            PeerMessage::Leaving(it) => self.election.lose(from, it.sequence),
            PeerMessage::Request(it) if self.leads() && it.epoch == self.state.epoch => {
                self.controlling.receive_request(from, it)
            }
            PeerMessage::Response(it) if to == self.state.me => self.outgoing.receive_response(&it),
            PeerMessage::AlterIsr(it) if self.leads() => {
                self.controlling.receive_proposal(from.node, &it)
            }
            PeerMessage::Status(_)
            | PeerMessage::Request(_)
            | PeerMessage::Response(_)
            | PeerMessage::AlterIsr(_)
            | PeerMessage::CopyWanted(_)
            | PeerMessage::Copied(_)
            | PeerMessage::HighWatermarksWanted(_)
            | PeerMessage::Queues(_)
            | PeerMessage::HighWatermarks(_)
            | PeerMessage::Proxied(_)
            | PeerMessage::ProxiedResponse(_)
            | PeerMessage::Enlist(_)
            | PeerMessage::Enlisted(_)
            | PeerMessage::Markers(_)
            | PeerMessage::Marked(_)
            | PeerMessage::Pull(_)
            | PeerMessage::Pulled(_) => {}
        }
        Ok(())
    }

    fn receive_status(
        &mut self,
        turn: &mut Turn,
        from: Address,
        to: Address,
        status: Status,
    ) -> Result<(), HaltCause> {
        let me = self.state.me;
        let vote = self.election.vote();
        let known = status.receiver;
        if vote.voters.is_foreign(&status.voters) {
            if self.foreign_nodes.insert(from.node) {
                turn.note(ShardEvent::Foreign(from.node));
            }
            if vote.voters.nodes == [me.node] && known.incarnation != 0 {
                return Err(HaltCause::RivalCluster(from.node));
            }
            return Ok(());
        }
        if !self.lineage.meet(turn, from.node, &status.recovery)? {
            return Ok(());
        }
        let is_restored = has_later_start(&status, me, &self.registration, self.registered_at)
            || (to == me && self.lineage.has_forgotten(turn, &status));
        if is_restored
            && vote.is_voter
            && !self.is_registered()
            && !planted!(turn, RestoredDirectoryKeepsVote)
        {
            self.election.revoke_vote();
            self.registration.restored_start = self.registration.starts;
            turn.note(ShardEvent::Restored);
        }
        self.report_address(turn, status.leader, &status.leader_address);
        let known = self.election.address_of(from.node);
        let last = self.election.status_of(from.node).map(progress_of);
        self.election.receive(turn, from, to, status);
        // A late status of an earlier process replaces nothing.
        if let Some(last) = last.filter(|_| self.election.address_of(from.node) != known) {
            self.lineage.remember(from.node, last);
        }
        Ok(())
    }

    /// Reports a node's peer address to the driver, if it is new.
    fn report_address(&mut self, turn: &mut Turn, node: NodeId, address: &String) {
        if !address.is_empty()
            && node != turn.config.node
            && self.addresses.get(&node) != Some(address)
        {
            self.addresses.insert(node, address.clone());
            turn.note(ShardEvent::PeerAddress {
                node,
                address: address.clone(),
            });
        }
    }

    /// See [`crate::contract::ShardMessage::Attested`].
    pub fn attested(&mut self, shard: ShardId, writing: Option<u64>) {
        self.lease.attested(shard, writing);
    }

    /// See [`crate::contract::Input::HandOver`].
    pub fn hand_over(&mut self, turn: &Turn) {
        if self.stage == Stage::Serving {
            self.stage = Stage::HandingOver {
                until: turn.after_ms(HAND_OVER_MS),
            };
        }
    }

    /// Reports the end of the hand-over once this broker is in no ISR, has no controller, or has waited too long.
    fn finish_handing_over(&mut self, turn: &mut Turn) {
        let Stage::HandingOver { until } = self.stage else {
            return;
        };
        let mut ranges = turn.image.topics().values().flat_map(|it| it.ranges());
        let is_decided = self.election.acknowledged_at(turn).is_some();
        if until <= turn.now.mono
            || !is_decided
            || ranges.all(|it| !it.state.isr.contains(&turn.config.node))
        {
            self.stage = Stage::HandedOver;
            turn.note(ShardEvent::HandedOver);
        }
    }

    /// See [`Election::set_unhealthy`].
    pub fn set_unhealthy(&mut self, turn: &Turn, is_unhealthy: bool) {
        self.is_unhealthy = is_unhealthy;
        // A controller with a stalled disk cannot serve a lagging voter, and may need that voter to commit.
        let is_stalled = self.lease.is_stalled() && !planted!(turn, StalledControllerKeepsLeading);
        self.election
            .set_unhealthy(turn, is_unhealthy || is_stalled);
        let leader = self.state.leader;
        let leader = leader.and_then(|it| self.election.status_of(it.node));
        let marks = [self.lacks, leader.map(|it| (it.committed, turn.now.mono))];
        self.lacks = marks
            .into_iter()
            .flatten()
            .find(|(offset, _)| is_unhealthy && self.applied < *offset);
    }

    /// Whether the broker has long failed to apply metadata. Its leaders then lack the partition epochs to resign with.
    fn is_lagging(&self, turn: &Turn) -> bool {
        self.lacks
            .is_some_and(|(_, since)| since.plus_millis(SESSION_MS) <= turn.now.mono)
            && !planted!(turn, MetadataLaggardNotFenced)
    }

    /// See [`crate::contract::Input::PeerLost`].
    pub fn lose(&mut self, node: NodeId) {
        self.election.lose(self.election.address_of(node), 0);
    }

    /// Announces the shutdown, so that the other nodes need not wait for a timeout. A cluster's only node stays the
    /// controller, and decides the requests that it has accepted.
    pub fn leave(&mut self, turn: &mut Turn) {
        if self.is_registered_alone(turn) {
            return;
        }
        self.stage = Stage::Left;
        let sequence = self.sequence;
        for SentStatus { to, .. } in std::mem::take(&mut self.sent).into_values() {
            let leaving = PeerMessage::Leaving(Leaving { sequence });
            turn.send(self.state.me, to, leaving);
        }
    }

    /// Acts on the received statuses. `stored` is the local store's content, or `None` during a write. Returns the
    /// state to store and this broker's role in the metadata log, each only if it has changed.
    pub fn advance(
        &mut self,
        turn: &mut Turn,
        replica: &Replica,
        stored: Option<NodeState>,
    ) -> (Option<NodeState>, Option<QuorumState>) {
        if let Some(durable) = stored.as_ref().map(|it| vote_of(turn, it)) {
            if durable.voters.nodes != self.durable.voters.nodes {
                turn.note(ShardEvent::Voters(durable.voters.nodes.clone()));
            }
            self.durable = durable;
        }
        let before = self.state;
        let mut may_act = false;
        if self.stage != Stage::Left {
            let log = LogEnd::new(replica.log().last_epoch(), replica.log().end());
            self.lineage.advance(turn, log, stored.as_ref());
            self.committed = replica.high_watermark();
            self.controlling
                .change_voters(turn, &mut self.election, &self.durable, self.committed);
            self.election.advance(turn, log, &self.durable);
            self.controlling
                .confirm(turn, &self.election, self.committed);
            let grants = self.renew_lease(turn, replica);
            let wants_fence =
                self.stage != Stage::Serving || self.lease.is_stalled() || self.is_lagging(turn);
            let is_due = std::mem::replace(&mut self.registration.wants_fence, wants_fence)
                != wants_fence
                || self.send_at <= turn.now.mono;
            if is_due {
                self.send_at = turn.after_ms(STATUS_MS);
                self.rounds += 1;
            }
            may_act =
                self.election.vote().is_covered_by(&self.durable) || planted!(turn, VoteBeforeSync);
            if may_act {
                self.send_statuses(turn, log, is_due, grants);
            }
        }
        self.update_role(turn, may_act);
        let wanted = stored.and_then(|it| self.to_store(it));
        (wanted, Some(self.state).filter(|it| *it != before))
    }

    /// Returns the state to write to the local store, if `stored` is out of date.
    fn to_store(&self, stored: NodeState) -> Option<NodeState> {
        let vote = self.election.vote();
        let recovery = self.lineage.recovery();
        let is_stored = *vote == self.durable
            && stored.registered_at == self.registered_at
            && stored.recovery == *recovery;
        (!is_stored).then(|| NodeState {
            vote_epoch: vote.epoch,
            voted_for: vote.voted_for,
            is_voter: vote.is_voter,
            voter_set: vote.voters.clone(),
            registered_at: self.registered_at,
            restored_start: self.registration.restored_start,
            recovery: recovery.clone(),
            ..stored
        })
    }

    /// Updates the role in the metadata log. The node takes a new role only once its vote is durable.
    fn update_role(&mut self, turn: &mut Turn, may_act: bool) {
        let before = self.state;
        let vote = self.election.vote();
        let has_left = self.stage == Stage::Left;
        let leader = self.election.leader().filter(|it| {
            may_act || (!has_left && (before.leader, before.epoch) == (Some(*it), vote.epoch))
        });
        self.state = QuorumState {
            me: before.me,
            epoch: vote.epoch,
            leader,
            counts: vote.is_voter || planted!(turn, CountUnadmittedDirectory),
            voters_version: self.durable.voters.version,
        };
        if leader != before.leader {
            if !has_left {
                turn.note(ShardEvent::Controller {
                    leader: leader.map(|it| it.node),
                    epoch: vote.epoch,
                });
            }
            self.controlling.resign();
        }
        if let Some(leader) = leader {
            self.outgoing.send(turn, before.me, leader, vote.epoch);
        }
    }

    /// Renews the lease. Returns true if this controller may grant leases: it knows all commits, and has a lease.
    fn renew_lease(&mut self, turn: &Turn, replica: &Replica) -> bool {
        let (Some(leader), Some(at)) =
            (self.election.leader(), self.election.acknowledged_at(turn))
        else {
            return false;
        };
        let at = planted!(turn, LeaseFromResponseTime => turn.now.mono, else at);
        let until = at.plus_millis(
            planted!(turn, LeaseAsLongAsSession => turn.image.broker_session_ms(), else SESSION_MS),
        );
        let knows_all_commits = replica.leader_epoch() == self.election.vote().epoch
            && self.committed > replica.epoch_start();
        match self.election.status_of(leader.node) {
            Some(status) => self.lease.granted(status.committed, until),
            None if knows_all_commits => self.lease.granted(self.committed, until),
            None => {}
        }
        knows_all_commits && turn.now.mono < until
    }

    /// The nodes that get statuses: voters, registered nodes, recent senders and, without a leader, configured voters.
    fn status_recipients(&self, turn: &Turn) -> Vec<NodeId> {
        let heard = self
            .election
            .statuses()
            .filter(|(_, _, heard_at)| within(*heard_at, SESSION_MS, turn))
            .map(|(node, ..)| node);
        let mut all = Vec::from_iter(heard);
        all.extend(&self.durable.voters.nodes);
        all.extend(self.registered.keys());
        if self.state.leader.is_none() {
            all.extend(&turn.config.voters);
        }
        all.extend(self.lineage.outdated(turn));
        all.retain(|it| *it != turn.config.node);
        all.sort_unstable();
        all.dedup();
        all
    }

    /// Sends a status to each node for which it has changed. A round also repeats the unchanged ones.
    fn send_statuses(&mut self, turn: &mut Turn, log: LogEnd, is_round: bool, grants: bool) {
        for node in self.status_recipients(turn) {
            let to = self.election.address_of(node);
            let election_status = self.election.election_status(turn, node, log);
            let answers = election_status.leader == node
                || (grants && self.election.follower(turn, node).is_some());
            let sent = SentStatus {
                to,
                election_status,
                answers,
                voters_version: self.durable.voters.version,
            };
            let repeats = is_round
                && (self.rounds.is_multiple_of(QUIET_ROUNDS)
                    || !self.election.shares_leader_with(node));
            if self.sent.insert(node, sent) == Some(sent) && !repeats {
                continue;
            }
            let theirs = self.election.status_of(node);
            let leader = self
                .election
                .status_of(election_status.leader)
                .filter(|_| theirs.is_some_and(|it| it.leader == NodeId::NONE));
            self.sequence += 1;
            let status = Status {
                sequence: self.sequence,
                last_epoch: log.epoch,
                end: log.offset,
                applied: self.applied,
                registration: self.registration.clone(),
                voters: self.durable.voters.clone(),
                sent_at: turn.now.mono.0.max(1),
                answers: theirs.filter(|_| answers).map_or(0, |it| it.sent_at),
                committed: self.committed,
                receiver: self.registered.get(&node).copied().unwrap_or_default(),
                leader_address: leader
                    .map(|it| it.registration.peer_address.clone())
                    .unwrap_or_default(),
                recovery: self.lineage.durable().clone(),
                receiver_before: self.lineage.former(node),
                ..election_status.into()
            };
            turn.send(self.state.me, to, PeerMessage::Status(status));
        }
    }

    /// The leadership of the metadata log, if this broker has it. A leader that has removed itself commits nothing.
    pub fn leadership(&self, turn: &Turn) -> Option<Leadership> {
        let voters = self.voters();
        let me = turn.config.node;
        let others = voters.nodes.iter().filter(|it| **it != me);
        self.leads().then(|| Leadership {
            epoch: self.state.epoch,
            rule: CommitRule::Majority,
            others: others.copied().collect(),
            partition_epoch: planted!(turn, OldVotersCommit => 0, else voters.version),
            is_under_min_isr: !voters.nodes.contains(&me)
                && !planted!(turn, RemovedLeaderCountsItself),
            ..Leadership::default()
        })
    }

    /// Takes note of the metadata that is committed and durable here. Returns true if the shards may act on it. It must
    /// not end inside a snapshot, and must register this incarnation, which makes it newer than any before the start.
    ///
    /// # Errors
    /// The cause of a halt, if the metadata is invalid or has removed or replaced this broker.
    pub fn applied(&mut self, turn: &mut Turn, image: &Image) -> Result<bool, HaltCause> {
        for member in image.members().values() {
            self.report_address(turn, member.node, &member.peer_address);
        }
        if image.controller().is_none() && !planted!(turn, PublishPartialSnapshot) {
            return Ok(false);
        }
        if image.is_removed(turn.config.node, self.registration.directory) {
            return Err(HaltCause::Decommissioned(turn.config.node));
        }
        let starts = image.members().iter().filter_map(|(node, member)| {
            let start = image.brokers().get(node)?;
            let registered = Registered {
                incarnation: member.incarnation,
                directory: start.directory,
                starts: start.incarnation,
            };
            Some((*node, registered))
        });
        (self.applied, self.registered) = (image.offset(), starts.collect());
        let node = turn.config.node;
        let was_registered = self.is_registered();
        let process = self.registered.get(&node).map_or(0, |it| it.incarnation);
        if std::mem::replace(&mut self.registration.replaces, process) != process {
            self.send_at = turn.now.mono;
        }
        match (was_registered, self.is_registered()) {
            (false, true) => {
                self.election.admit();
                self.registered_at = self.applied;
                if !self.registration.listeners.is_empty() && image.level() < LISTENERS_SINCE {
                    turn.note(ShardEvent::ListenersUnregistered);
                }
                image
                    .fault()
                    .map_or(Ok(true), |fault| Err(HaltCause::Metadata(fault)))
            }
            (true, false) if process == 0 => Err(HaltCause::Unregistered(node)),
            (true, false) => Err(HaltCause::Superseded(node)),
            (_, is_registered) => Ok(is_registered),
        }
    }

    /// Shows newly committed records, which follow offset `from`, to the forwarded requests. Call it before they are
    /// published.
    pub fn observe(&mut self, turn: &Turn, from: i64, records: &[Record]) {
        self.outgoing.observe(turn.image, from, records);
    }

    /// Queues a client's request for the controller.
    pub fn forward(&mut self, turn: &Turn, caller: Caller, client: &Identity, request: &Request) {
        self.outgoing.submit(turn, caller, client, request);
    }

    /// Passes the proposals of this broker's leaders to the controller.
    pub fn commit_tiers(&mut self, turn: &mut Turn, commits: Vec<CommitTier>) {
        let QuorumState {
            me, epoch, leader, ..
        } = self.state;
        match leader {
            Some(_) if self.leads() => self.controlling.tier_commits.receive(me.node, commits),
            Some(leader) => turn.send(
                me,
                leader,
                PeerMessage::Request(tier_commits::encode(epoch, &commits)),
            ),
            None => {}
        }
    }

    /// The proposals of pointers that wait for the controller. There are none unless this node leads.
    pub fn tier_commits(&mut self) -> &mut TierCommits {
        &mut self.controlling.tier_commits
    }

    /// Says whether this node has a remote store.
    pub fn with_store(mut self, has_store: bool) -> Member {
        self.controlling.has_store = has_store;
        self
    }

    /// Ends a turn in which the shards got the metadata up to this offset. Returns the responses of the forwarded
    /// requests that have ended.
    pub fn published(&mut self, turn: &mut Turn, offset: i64) -> Vec<(Caller, Response)> {
        if self.stage == Stage::Left {
            return self
                .outgoing
                .finished(Instant(u64::MAX), self.state.epoch, offset);
        }
        self.was_only_node = self.is_only_node(turn);
        if self.was_only_node {
            // Its shards need no lease, and fencing it for a stall would help nobody.
            self.lease = Lease::default()
        } else {
            self.lease.send_to_shards(turn, offset)
        }
        self.finish_handing_over(turn);
        self.outgoing
            .finished(turn.now.mono, self.state.epoch, offset)
    }

    /// Sends the response to a command of [`Member::next_command`]. The metadata log is committed up to `offset`.
    pub fn reply(&mut self, turn: &mut Turn, caller: Caller, offset: i64, response: Response) {
        self.controlling
            .reply(turn, self.state.me, caller.token, offset, response);
    }

    /// Returns the forwarded request that this controller decides next.
    pub fn waiting_request(&self) -> Option<Request> {
        self.controlling.waiting_request()
    }

    /// Returns this controller's next command, with the caller that waits for it. `image` includes uncommitted records.
    ///
    /// Without `space`, it returns only the start of a cluster's only node, because no other node could delete a topic.
    pub fn next_command(
        &mut self,
        turn: &Turn,
        image: &Image,
        space: Option<Space>,
    ) -> Option<(Option<Caller>, Command)> {
        if !self.leads() {
            return None;
        }
        let mut controlling = std::mem::take(&mut self.controlling);
        let view = self.view(turn, image);
        let next = match space {
            Some(space) => controlling.next_command(&view, space),
            None => Some(view.begin_epoch())
                .filter(|it| !it.is_empty() && view.is_only_node())
                .map(|it| (None, Command::Append(it))),
        };
        self.controlling = controlling;
        next
    }

    /// The command for a request of a sole voter's own client. `None` if the request must be forwarded, because it
    /// changes the voters or they have changed since it arrived.
    pub fn own_command(
        &self,
        turn: &Turn,
        image: &Image,
        space: Space,
        client: &Identity,
        request: &Request,
    ) -> Option<Command> {
        let view = self.view(turn, image);
        match self.controlling.plan(&view, space, client, request) {
            Plan::Command(command) if self.leads() && self.is_sole_voter() => Some(command),
            Plan::Command(_) | Plan::Voters(_) => None,
        }
    }

    fn view<'a>(&'a self, turn: &'a Turn, image: &'a Image) -> View<'a> {
        View {
            turn,
            image,
            election: &self.election,
            durable: &self.durable,
            own: Process {
                incarnation: self.state.me.incarnation,
                registration: &self.registration,
                applied: self.applied,
            },
            committed: self.committed,
            is_unhealthy: self.is_unhealthy,
            recovery: self.lineage.durable(),
        }
    }

    /// When a turn is needed even without input.
    pub fn next_deadline(&self) -> Option<Instant> {
        let is_idle =
            self.was_only_node && self.stage == Stage::Serving && self.outgoing.unfinished() == 0;
        let send_at = (!is_idle).then_some(self.send_at);
        let all = self.election.next_deadline().into_iter().chain(send_at);
        all.min().filter(|_| self.stage != Stage::Left)
    }

    /// The number of forwarded requests and ISR proposals that are pending.
    pub fn unfinished(&self) -> usize {
        self.outgoing.unfinished() + self.controlling.unfinished()
    }
}
