//! Elects the leader of the metadata log: Raft's election with pre-vote and check-quorum (Ongaro's dissertation, 3.4,
//! 6.2 and 9.6).
//!
//! There are no vote requests. Every node repeatedly sends its whole [`Status`] to every other, and the rules use only
//! the latest one. A lost or duplicated datagram therefore needs no handling.
//!
//! | from | when | to |
//! |---|---|---|
//! | | the node starts | prospective |
//! | any | it sees a higher epoch | waiting, the only role that grants a vote |
//! | any | it hears the leader of its epoch | follower |
//! | follower | the leader is silent, gone or has resigned | prospective |
//! | prospective | a majority would vote for it | candidate, in the next epoch |
//! | candidate | a majority has voted for it | leader |
//! | candidate, waiting | the election times out | prospective |
//! | leader | no majority follows it, it is no voter, or it is unhealthy and another can lead | prospective |
//!
//! An empty data directory may have voted before it was wiped. So it votes only once every other voter reports that it
//! has never seen an epoch, or once the others have committed its registration without it ([`Election::admit`]). A
//! directory that was restored from an older copy loses its vote in the same way. A node detects that when a peer knows
//! of a later start than its own.
//!
//! The voter set is stored with the vote, not in the log, and a node adopts any newer set that it hears (Schultz et
//! al., "Design and Analysis of a Logless Dynamic Reconfiguration Protocol", 2021). A vote carries its voter's set, so
//! a candidate counts with a set at least as new as those of its electors. `voters.rs` changes the set.

use std::collections::BTreeMap;

use crate::contract::peer::{Address, Registration, Status, VoterSet};
use crate::ids::NodeId;
use crate::image::numeric_configs::BROKER_SESSION;
use crate::seed::Stream;
use crate::time::Instant;
use crate::turn::Turn;

/// The longest interval between two statuses. Followers of one leader send them to each other less often.
pub const STATUS_MS: u64 = 100;
/// The age up to which a status counts as current.
const FRESH_MS: u64 = 3 * STATUS_MS;
/// How long a leader may be silent, and how long an election may take.
const ELECTION_MS: u64 = 1_000;
/// The shortest broker session. Leases and the quorum's own checks use this time, whatever the cluster's config says.
pub const SESSION_MS: u64 = *BROKER_SESSION.range.start();
/// Voters become candidates this far apart, in the order of their ids. It is long enough for a vote to become durable.
const STAGGER_MS: u64 = 60;

/// The election state that must be durable before another node learns of it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Vote {
    pub epoch: i32,
    pub voted_for: NodeId,
    /// Whether this node's vote and its copy of the log count, provided that it is in `voters`.
    pub is_voter: bool,
    pub voters: VoterSet,
}

impl Vote {
    /// Whether this vote may be sent, given that `durable` is on disk. A status names the durable voters, so it does
    /// not wait for a newer set. It does wait for a cluster's first set, without which a node cannot be recovered.
    pub fn is_covered_by(&self, durable: &Vote) -> bool {
        let has_voters = |it: &Vote| it.voters.epoch > 0 || it.voters.is_founded;
        let key = |it: &Vote| (it.epoch, it.voted_for, it.is_voter, has_voters(it));
        key(self) == key(durable)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Role {
    Prospective { from: Instant },
    Waiting { until: Instant },
    Candidate { until: Instant },
    Follower { leader: NodeId },
    Leader { since: Instant },
}

/// The last epoch and the end offset of a metadata log. A greater value is more up to date (Raft, 5.4.1).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogEnd {
    pub epoch: i32,
    pub offset: i64,
}

impl LogEnd {
    pub fn new(epoch: i32, offset: i64) -> LogEnd {
        LogEnd { epoch, offset }
    }
}

/// The fields of a [`Status`] that an election decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ElectionStatus {
    pub epoch: i32,
    pub leader: NodeId,
    pub voted_for: NodeId,
    pub is_voter: bool,
    pub is_unhealthy: bool,
    pub would_vote: bool,
}

impl From<ElectionStatus> for Status {
    fn from(it: ElectionStatus) -> Status {
        Status {
            epoch: it.epoch,
            leader: it.leader,
            voted_for: it.voted_for,
            is_voter: it.is_voter,
            is_unfit: it.is_unhealthy,
            would_vote: it.would_vote,
            ..Status::default()
        }
    }
}

#[derive(Clone, Debug)]
struct Peer {
    address: Address,
    status: Status,
    /// When the status arrived; `None` once the process is reported gone.
    heard_at: Option<Instant>,
    /// Whether the status was addressed to this incarnation, and was thus sent after this node started.
    knows_us: bool,
    /// When the peer last named this node as its leader.
    followed_at: Option<Instant>,
}

/// Whether `at` was less than `millis` ago.
pub fn within(at: Option<Instant>, millis: u64, turn: &Turn) -> bool {
    at.is_some_and(|at| turn.now.mono < at.plus_millis(millis))
}

/// Whether `new` has started after `old` for certain. A wiped or restored directory counts its starts anew.
fn is_later_start(new: &Registration, old: &Registration) -> bool {
    let order = |it: &Registration| (it.restored_start, it.starts);
    new.directory == old.directory && order(new) > order(old)
}

/// One voter's part in elections.
#[derive(Clone, Debug)]
pub struct Election {
    me: Address,
    vote: Vote,
    role: Role,
    peers: BTreeMap<NodeId, Peer>,
    /// When the election last ran, and since when it has run without a pause.
    checked_at: Instant,
    running_since: Instant,
    /// See [`Election::set_unhealthy`].
    unhealthy_since: Option<Instant>,
    draws: Stream,
}

impl Election {
    /// The state after a start. A node never resumes an epoch that it led.
    pub fn new(turn: &Turn, me: Address, vote: Vote, draws: Stream) -> Election {
        let now = turn.now.mono;
        let mut election = Election {
            me,
            vote,
            role: Role::Waiting { until: now },
            peers: BTreeMap::new(),
            checked_at: now,
            running_since: now,
            unhealthy_since: None,
            draws,
        };
        election.role = election.prospective(turn);
        election
    }

    #[cfg(test)]
    pub fn role_mut(&mut self) -> &mut Role {
        &mut self.role
    }

    pub fn vote(&self) -> &Vote {
        &self.vote
    }

    /// The leader of the current epoch, while this node hears one.
    pub fn leader(&self) -> Option<Address> {
        match self.role {
            Role::Leader { .. } => Some(self.me),
            Role::Follower { leader } => Some(self.address_of(leader)),
            Role::Prospective { .. } | Role::Waiting { .. } | Role::Candidate { .. } => None,
        }
    }

    /// The address of the incarnation of `node` that was heard last.
    pub fn address_of(&self, node: NodeId) -> Address {
        let unknown = Address {
            node,
            incarnation: 0,
            ..self.me
        };
        self.peers.get(&node).map_or(unknown, |it| it.address)
    }

    /// Restores this node's vote, now that its registration is committed and durable here. Whatever its former data
    /// directory promised is in that log, or can no longer win an election.
    pub fn admit(&mut self) {
        self.vote.is_voter = true;
    }

    /// Takes this node's vote away, because its data directory is an older copy that has forgotten promises.
    pub fn revoke_vote(&mut self) {
        self.vote.is_voter = false;
    }

    /// On the leader: replaces the voter set.
    pub fn change_voters(&mut self, nodes: Vec<NodeId>) {
        self.vote.voters.version += 1;
        self.vote.voters.nodes = nodes;
    }

    /// On the leader: whether a majority has the current set durably and in this epoch, so that no older set can elect.
    pub fn are_voters_committed(&self, turn: &Turn, durable: &Vote) -> bool {
        *durable == self.vote
            && self.has_majority(turn, SESSION_MS, |it| it.status.voters == self.vote.voters)
    }

    /// Records whether the metadata log is damaged or its disk is full. An unhealthy node still votes, because it holds
    /// even what it cannot read. But it becomes a candidate after the others, and resigns for a healthy one.
    pub fn set_unhealthy(&mut self, turn: &Turn, is_unhealthy: bool) {
        self.unhealthy_since = self
            .unhealthy_since
            .or(Some(turn.now.mono))
            .filter(|_| is_unhealthy && !planted!(turn, UnhealthyControllerKeepsLeading));
    }

    /// Whether this node is unhealthy, or another has said so in its last status.
    pub fn is_unhealthy(&self, node: NodeId) -> bool {
        let own = || node == self.me.node && self.unhealthy_since.is_some();
        self.status_of(node).map_or_else(own, |it| it.is_unfit)
    }

    /// On the leader: whether it should resign for a healthy voter. It waits first, because most repairs are quicker
    /// than an election.
    fn has_healthy_successor(&self, turn: &Turn, leads_since: Instant) -> bool {
        let can_lead = |it: &Peer| {
            it.status.is_voter
                && !it.status.is_unfit
                && self.vote.voters.nodes.contains(&it.address.node)
        };
        self.unhealthy_since
            .is_some_and(|at| !within(Some(at.max(leads_since)), SESSION_MS, turn))
            && self.heard(turn, FRESH_MS).any(can_lead)
    }

    fn counts_itself(&self) -> bool {
        self.vote.is_voter && self.vote.voters.nodes.contains(&self.me.node)
    }

    /// Stores a status unless a newer one is known. [`Election::advance`] acts on it.
    pub fn receive(&mut self, turn: &Turn, from: Address, to: Address, status: Status) {
        let known = self.peers.get(&from.node);
        let is_late = known.is_some_and(|it| {
            if it.address == from {
                status.sequence <= it.status.sequence
            } else {
                !is_later_start(&status.registration, &it.status.registration)
                    && within(it.heard_at, FRESH_MS, turn)
            }
        });
        if is_late {
            return;
        }
        let heard_at = Some(turn.now.mono);
        let knows_us = to == self.me;
        let followed_at =
            if knows_us && (status.epoch, status.leader) == (self.vote.epoch, self.me.node) {
                heard_at
            } else {
                known.and_then(|it| it.followed_at)
            };
        let peer = Peer {
            address: from,
            status,
            heard_at,
            knows_us,
            followed_at,
        };
        self.peers.insert(from.node, peer);
    }

    /// Marks an incarnation as gone. Its statuses up to `sequence` do not revive it.
    pub fn lose(&mut self, address: Address, sequence: u64) {
        let peer = self.peers.get_mut(&address.node);
        if let Some(peer) = peer.filter(|it| it.address == address) {
            (peer.heard_at, peer.followed_at) = (None, None);
            peer.status.sequence = peer.status.sequence.max(sequence);
        }
    }

    fn prospective(&mut self, turn: &Turn) -> Role {
        if planted!(turn, ResigningLeaderForgetsVote) && matches!(self.role, Role::Leader { .. }) {
            self.vote.voted_for = NodeId::NONE;
        }
        let voters = &self.vote.voters.nodes;
        let rank = voters.partition_point(|it| *it < self.me.node) as u64;
        let rank = rank + self.unhealthy_since.map_or(0, |_| voters.len() as u64);
        let wait = rank * STAGGER_MS + self.draws.number() % (STAGGER_MS / 2);
        let has_rivals = *voters != [self.me.node];
        let wait = if has_rivals { wait } else { 0 };
        Role::Prospective {
            from: turn.after_ms(wait),
        }
    }

    fn timeout(&mut self, turn: &Turn) -> Instant {
        turn.after_ms(ELECTION_MS + self.draws.number() % (ELECTION_MS / 2))
    }

    /// The peers of the current epoch that were heard within `millis`.
    fn heard<'a>(&'a self, turn: &'a Turn, millis: u64) -> impl Iterator<Item = &'a Peer> {
        let is_of_epoch = move |it: &&Peer| it.knows_us && it.status.epoch == self.vote.epoch;
        self.peers
            .values()
            .filter(is_of_epoch)
            .filter(move |it| within(it.heard_at, millis, turn))
    }

    /// Whether this node and the peers that satisfy `agrees` are a majority of the voters.
    fn has_majority(&self, turn: &Turn, millis: u64, agrees: impl Fn(&Peer) -> bool) -> bool {
        let voters = &self.vote.voters.nodes;
        let counts = |it: &Peer| {
            it.status.is_voter
                && (voters.contains(&it.address.node) || planted!(turn, CountObserverVotes))
        };
        let others = self
            .heard(turn, millis)
            .filter(|it| counts(it) && agrees(it));
        let count = usize::from(self.counts_itself()) + others.count();
        let count = planted!(turn, MinorityElects => count + 1, else count);
        2 * count > voters.len()
    }

    /// The pre-vote: whether a majority would vote for this node.
    fn would_win(&self, turn: &Turn) -> bool {
        self.has_majority(turn, FRESH_MS, |it| it.status.would_vote) || planted!(turn, NoPreVote)
    }

    /// Whether this node may vote for the sender, whose log must be at least as up to date (Raft, 5.4.1).
    fn may_lead(&self, turn: &Turn, status: &Status, log: LogEnd) -> bool {
        let is_up_to_date =
            LogEnd::new(status.last_epoch, status.end) >= log || planted!(turn, VoteIgnoresLog);
        let is_up_to_date =
            planted!(turn, VoteComparesOffsetsOnly => status.end >= log.offset, else is_up_to_date);
        self.vote.is_voter && is_up_to_date
    }

    /// Acts on the received statuses and on the time. `durable` is the vote on disk.
    pub fn advance(&mut self, turn: &Turn, log: LogEnd, durable: &Vote) {
        let checked_at = std::mem::replace(&mut self.checked_at, turn.now.mono);
        if !within(Some(checked_at), FRESH_MS, turn) {
            self.running_since = turn.now.mono;
        }
        let highest = self.peers.values().map(|it| it.status.epoch).max();
        if let Some(epoch) = highest.filter(|it| *it > self.vote.epoch) {
            (self.vote.epoch, self.vote.voted_for) = (epoch, NodeId::NONE);
            self.role = Role::Waiting {
                until: self.timeout(turn),
            };
        }
        self.learn_voters(turn);
        let leader = self
            .heard(turn, ELECTION_MS)
            .find(|it| it.status.leader == it.address.node);
        if let Some(leader) = leader.map(|it| it.address.node) {
            return self.role = Role::Follower { leader };
        }
        let candidate = self.heard(turn, ELECTION_MS).find(|it| {
            it.status.voted_for == it.address.node && self.may_lead(turn, &it.status, log)
        });
        let is_free =
            matches!(self.role, Role::Waiting { .. }) && self.vote.voted_for == NodeId::NONE;
        if let Some(candidate) = candidate.map(|it| it.address.node).filter(|_| is_free) {
            self.vote.voted_for = candidate;
        }
        let grants =
            |it: &Peer| it.heard_at == Some(turn.now.mono) && self.may_lead(turn, &it.status, log);
        if planted!(turn, PreVoteResetsElectionTimer)
            && matches!(self.role, Role::Prospective { .. })
            && self.peers.values().any(grants)
        {
            self.role = self.prospective(turn);
        }
        self.role = self.next_role(turn, durable);
        if matches!(self.role, Role::Candidate { .. } | Role::Leader { .. }) {
            assert_eq!(self.vote.voted_for, self.me.node, "two votes in one epoch");
        }
        self.record_bootstrap(turn, durable);
    }

    /// Adopts the newest voter set that a peer reports. At bootstrap, this node gains its vote once all initial voters
    /// are new.
    fn learn_voters(&mut self, turn: &Turn) {
        let age = |it: &VoterSet| (it.epoch, it.version, it.is_founded);
        let newest = self
            .peers
            .values()
            .map(|it| &it.status.voters)
            // The initial voters come from the config at each start, so another node's list would never become durable
            // here.
            .filter(|it| it.epoch > 0)
            .max_by_key(|it| age(it));
        let ignores_newer =
            planted!(turn, LeaderlessVoterIgnoresNewVoters) && self.leader().is_none();
        if let Some(newest) = newest.filter(|it| age(it) > age(&self.vote.voters) && !ignores_newer)
        {
            self.vote.voters = newest.clone();
        }
        // A build of feature level 1 names no initial voters, and connects only to nodes with the same list.
        let founders = &self.vote.voters.nodes;
        let agrees = |it: &&Peer| {
            founders.contains(&it.address.node)
                && (it.status.voters.nodes == *founders || it.status.sent_at == 0)
        };
        let all_are_new = self.vote.epoch == 0
            && founders.contains(&self.me.node)
            && 1 + self.heard(turn, SESSION_MS).filter(agrees).count() == founders.len();
        self.vote.is_voter |= all_are_new || planted!(turn, WipedVoterVotes);
    }

    /// The first leader records itself as the node that bootstrapped the cluster, and marks that once it is committed.
    fn record_bootstrap(&mut self, turn: &Turn, durable: &Vote) {
        if !self.vote.voters.is_founded && matches!(self.role, Role::Leader { .. }) {
            if self.vote.voters.founder.is_zero() {
                self.vote.voters.founder = turn.config.directory_id;
            }
            self.vote.voters.is_founded = self.are_voters_committed(turn, durable);
        }
    }

    /// The next role while no other leader is heard.
    fn next_role(&mut self, turn: &Turn, durable: &Vote) -> Role {
        let is_durable = *durable == self.vote;
        let now = turn.now.mono;
        let me = self.me.node;
        match self.role {
            // Time spent on this node's own sync does not count against the election.
            Role::Candidate { .. } if !is_durable => Role::Candidate {
                until: self.timeout(turn),
            },
            Role::Waiting { .. } if !is_durable => Role::Waiting {
                until: self.timeout(turn),
            },
            // A voter set of this epoch comes from another leader, who may have turned this node's supporters into a
            // majority.
            Role::Candidate { .. }
                if self.counts_itself()
                    && (self.vote.voters.epoch < self.vote.epoch
                        || planted!(turn, WinByVotersOfRival))
                    && self.has_majority(turn, SESSION_MS, |it| it.status.voted_for == me) =>
            {
                assert!(is_durable, "a leader whose vote is not durable");
                // This outdates any voter change that an earlier leader began and this one does not know.
                if !planted!(turn, NewLeaderSkipsVoterRecord) || self.vote.voters.epoch == 0 {
                    self.vote.voters.epoch = self.vote.epoch;
                }
                Role::Leader { since: now }
            }
            Role::Candidate { until } | Role::Waiting { until } if until <= now => {
                self.prospective(turn)
            }
            Role::Follower { .. } => self.prospective(turn),
            Role::Prospective { from }
                if from <= now && self.counts_itself() && self.would_win(turn) =>
            {
                (self.vote.epoch, self.vote.voted_for) = (self.vote.epoch.saturating_add(1), me);
                Role::Candidate {
                    until: self.timeout(turn),
                }
            }
            // The stagger counts from when a majority would vote. Otherwise the last vote would start all candidates at
            // once.
            Role::Prospective { .. } if !self.would_win(turn) => Role::Prospective {
                from: Instant(u64::MAX),
            },
            Role::Prospective {
                from: Instant(u64::MAX),
            } => self.prospective(turn),
            Role::Leader { since }
                if !within(Some(since), SESSION_MS, turn)
                    && !planted!(turn, NoCheckQuorum)
                    && !self.has_majority(turn, SESSION_MS, |it| {
                        within(it.followed_at, SESSION_MS, turn)
                    }) =>
            {
                self.prospective(turn)
            }
            Role::Leader { .. }
                if !self.vote.is_voter
                    || (!self.counts_itself() && self.are_voters_committed(turn, durable)) =>
            {
                self.prospective(turn)
            }
            Role::Leader { since } if self.has_healthy_successor(turn, since) => {
                self.prospective(turn)
            }
            same => same,
        }
    }

    /// When this node may become a candidate, if that is still ahead. Everything else is noticed at the next
    /// [`STATUS_MS`].
    pub fn next_deadline(&self) -> Option<Instant> {
        match self.role {
            Role::Prospective { from } if from > self.checked_at => Some(from),
            _ => None,
        }
    }

    /// The election's part of the status for this peer.
    pub fn election_status(&self, turn: &Turn, to: NodeId, log: LogEnd) -> ElectionStatus {
        let may_lead = |it: &Peer| self.may_lead(turn, &it.status, log);
        ElectionStatus {
            epoch: self.vote.epoch,
            leader: self.leader().map_or(NodeId::NONE, |it| it.node),
            voted_for: self.vote.voted_for,
            is_voter: self.vote.is_voter,
            is_unhealthy: self.unhealthy_since.is_some(),
            would_vote: matches!(self.role, Role::Prospective { .. })
                && self.peers.get(&to).is_some_and(may_lead),
        }
    }

    /// Whether this node and `node` follow the same leader, and `node` knows this incarnation.
    pub fn shares_leader_with(&self, node: NodeId) -> bool {
        self.peers.get(&node).is_some_and(|it| {
            let Status { epoch, leader, .. } = it.status;
            it.knows_us
                && leader != node
                && (self.role, self.vote.epoch) == (Role::Follower { leader }, epoch)
        })
    }

    /// Each node's last status and when it arrived. A node that is gone has no time.
    pub fn statuses(&self) -> impl Iterator<Item = (NodeId, &Status, Option<Instant>)> {
        self.peers
            .iter()
            .map(|(node, it)| (*node, &it.status, it.heard_at))
    }

    /// The last status from `node`.
    pub fn status_of(&self, node: NodeId) -> Option<&Status> {
        self.peers.get(&node).map(|it| &it.status)
    }

    /// On the leader: the incarnation of `node` that follows it now, and its status.
    pub fn follower(&self, turn: &Turn, node: NodeId) -> Option<(u64, &Status)> {
        let peer = self.peers.get(&node)?;
        let follows = peer.followed_at == peer.heard_at && within(peer.heard_at, FRESH_MS, turn);
        follows.then_some((peer.address.incarnation, &peer.status))
    }

    /// When this node sent the last status that its leader has answered. On the leader, that a majority has answered.
    pub fn acknowledged_at(&self, turn: &Turn) -> Option<Instant> {
        let of = |it: &Peer| match (it.status.sent_at, it.status.answers) {
            (0, _) => it.heard_at,
            (_, answers) => (answers > 0).then_some(Instant(answers).min(turn.now.mono)),
        };
        let leader = self.leader()?.node;
        if leader != self.me.node {
            return of(self.peers.get(&leader)?);
        }
        let times = self.peers.values().filter_map(of).chain([turn.now.mono]);
        times
            .filter(|at| {
                self.has_majority(turn, SESSION_MS, |it| {
                    it.status.leader == leader && of(it) >= Some(*at)
                })
            })
            .max()
    }

    /// On the leader: whether the session of `node` has expired. A broker gets time to learn of a new leader, and after
    /// its own pause the leader first reads what has arrived.
    pub fn has_expired(&self, turn: &Turn, node: NodeId, session_ms: u64) -> bool {
        let is_new =
            matches!(self.role, Role::Leader { since } if within(Some(since), session_ms, turn));
        let Some(peer) = self.peers.get(&node) else {
            return !within(Some(self.running_since), session_ms, turn);
        };
        let has_woken = peer.heard_at.is_some() && within(Some(self.running_since), FRESH_MS, turn);
        let renewed_at = if is_new {
            peer.heard_at
        } else {
            peer.followed_at
        };
        !has_woken && !within(renewed_at, session_ms, turn)
    }
}
