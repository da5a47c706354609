//! Elects the leader of the metadata log: Raft's election with pre-vote and check-quorum (Ongaro's dissertation, 3.4,
//! 6.2 and 9.6).
//!
//! There are no vote requests. Every node repeatedly sends its whole [`Status`] to every other, and the rules use only
//! the latest one. A lost or duplicated datagram therefore needs no handling.
//!
//! | from | when | to |
//! |---|---|---|
//! | | the node starts | prospective |
//! | any | it sees a higher epoch, or grants its vote | waiting |
//! | any | it hears the leader of its epoch | follower |
//! | follower | the leader is silent, gone or has resigned | prospective |
//! | prospective | a majority would vote for it | candidate, in the next epoch |
//! | candidate | a majority has voted for it | leader |
//! | candidate, waiting | the election times out | prospective |
//! | leader | no majority follows it, or it is no longer a voter | prospective |
//!
//! An empty data directory may have voted before it was wiped. So it votes only once every other voter reports that it
//! has never seen an epoch, or once the others have committed its registration without it ([`Election::admit`]). The
//! same holds for a directory of which another node knows a later start.
//!
//! The voter set is stored with the vote, not in the log, and a node adopts any newer set that it hears (Schultz et
//! al., "Design and Analysis of a Logless Dynamic Reconfiguration Protocol", 2021). A vote carries its voter's set, so
//! a candidate counts with a set at least as new as those of its electors. `voters.rs` changes the set.

use std::collections::BTreeMap;

use crate::contract::peer::{Address, Status, VoterSet};
use crate::ids::NodeId;
use crate::seed::Stream;
use crate::time::Instant;
use crate::turn::Turn;

/// A status is told so often at least, but between followers of one leader, ms.
pub const STATUS_MS: u64 = 100;
/// One that is older says little about now, ms.
const FRESH_MS: u64 = 3 * STATUS_MS;
/// A leader may be silent, and an election take, so long, ms.
const ELECTION_MS: u64 = 1_000;
/// A broker that has not followed the controller for so long is fenced, ms.
pub const SESSION_MS: u64 = 1_500;
/// Voters stand so long after each other, in the order of their ids, ms: time enough for a vote to become durable.
const STAGGER_MS: u64 = 60;

/// What must be durable before anybody hears of it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Vote {
    pub epoch: i32,
    pub voted_for: NodeId,
    /// Its votes and its copy of the log count, if it is among the voters.
    pub is_voter: bool,
    pub voters: VoterSet,
}

impl Vote {
    /// It may be told, where that is `durable`. The voters that are told are the durable ones, so nothing waits for them.
    pub fn rests_on(&self, durable: &Vote) -> bool {
        (self.epoch, self.voted_for, self.is_voter)
            == (durable.epoch, durable.voted_for, durable.is_voter)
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

/// The fields of a [`Status`] that an election decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stance {
    pub epoch: i32,
    pub leader: NodeId,
    pub voted_for: NodeId,
    pub is_voter: bool,
    pub is_unhealthy: bool,
    pub would_vote: bool,
}

impl From<Stance> for Status {
    fn from(it: Stance) -> Status {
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
    /// When that came; `None` once the process is said to be gone.
    heard_at: Option<Instant>,
    /// It was sent to this process, and so after its start.
    knows_us: bool,
    /// When it last named this one as its leader.
    followed_at: Option<Instant>,
}

/// That was less than so many ms ago.
pub fn within(at: Option<Instant>, millis: u64, turn: &Turn) -> bool {
    at.is_some_and(|at| turn.now.mono < at.plus_millis(millis))
}

/// One voter's part in elections.
#[derive(Clone, Debug)]
pub struct Election {
    me: Address,
    vote: Vote,
    role: Role,
    peers: BTreeMap<NodeId, Peer>,
    /// When it last looked, and since when it has without a pause.
    checked_at: Instant,
    awake_since: Instant,
    /// See [`Election::set_unhealthy`].
    unhealthy_since: Option<Instant>,
    draws: Stream,
}

impl Election {
    /// After a start: nobody resumes an epoch that it led.
    pub fn new(turn: &Turn, me: Address, vote: Vote, draws: Stream) -> Election {
        let now = turn.now.mono;
        let mut election = Election {
            me,
            vote,
            role: Role::Waiting { until: now },
            peers: BTreeMap::new(),
            checked_at: now,
            awake_since: now,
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

    /// The leader of its epoch, while it hears one.
    pub fn leader(&self) -> Option<Address> {
        match self.role {
            Role::Leader { .. } => Some(self.me),
            Role::Follower { leader } => Some(self.address_of(leader)),
            Role::Prospective { .. } | Role::Waiting { .. } | Role::Candidate { .. } => None,
        }
    }

    /// The process of this voter that was heard last.
    pub fn address_of(&self, node: NodeId) -> Address {
        let unknown = Address {
            node,
            incarnation: 0,
            ..self.me
        };
        self.peers.get(&node).map_or(unknown, |it| it.address)
    }

    /// Its registration is committed, and the log up to there is durable here. Whatever its former folder has promised
    /// is in that log, or can win no election any more.
    pub fn admit(&mut self) {
        self.vote.is_voter = true;
    }

    /// Its folder is an older copy, and has forgotten promises.
    pub fn expel(&mut self) {
        self.vote.is_voter = false;
    }

    /// For a leader: these are the voters from now on.
    pub fn change_voters(&mut self, nodes: Vec<NodeId>) {
        self.vote.voters.version += 1;
        self.vote.voters.nodes = nodes;
    }

    /// For a leader: most of its voters have that set durably and in its epoch, so no older one elects anybody any more.
    pub fn are_voters_committed(&self, turn: &Turn, durable: &Vote) -> bool {
        *durable == self.vote
            && self.most(turn, SESSION_MS, |it| it.status.voters == self.vote.voters)
    }

    /// Its log has a faulty range, or its disk is full. It votes as before, as what it cannot read it still holds; but it
    /// stands after the others, and gives way to them.
    pub fn set_unhealthy(&mut self, turn: &Turn, is_unhealthy: bool) {
        self.unhealthy_since = self
            .unhealthy_since
            .or(Some(turn.now.mono))
            .filter(|_| is_unhealthy && !planted!(turn, UnhealthyControllerKeepsLeading));
    }

    /// For a leader: another had better lead. Most repairs are over sooner than an election would be.
    fn has_fit_successor(&self, turn: &Turn, leads_since: Instant) -> bool {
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

    /// Keep this status, unless a newer one is known. [`Election::advance`] acts on it.
    pub fn receive(&mut self, turn: &Turn, from: Address, to: Address, status: Status) {
        let known = self.peers.get(&from.node);
        let is_late = known.is_some_and(|it| match it.address == from {
            true => status.sequence <= it.status.sequence,
            false => {
                status.registration.starts <= it.status.registration.starts
                    && within(it.heard_at, FRESH_MS, turn)
            }
        });
        if is_late {
            return;
        }
        let (heard_at, knows_us) = (Some(turn.now.mono), to == self.me);
        let followed_at =
            match knows_us && (status.epoch, status.leader) == (self.vote.epoch, self.me.node) {
                true => heard_at,
                false => known.and_then(|it| it.followed_at),
            };
        self.peers.insert(
            from.node,
            Peer {
                address: from,
                status,
                heard_at,
                knows_us,
                followed_at,
            },
        );
    }

    /// This process is gone, and what it has sent up to `sequence` does not say otherwise.
    pub fn lose(&mut self, address: Address, sequence: u64) {
        if let Some(peer) = self
            .peers
            .get_mut(&address.node)
            .filter(|it| it.address == address)
        {
            (peer.heard_at, peer.followed_at) = (None, None);
            peer.status.sequence = peer.status.sequence.max(sequence);
        }
    }

    fn prospective(&mut self, turn: &Turn) -> Role {
        if planted!(turn, ResigningLeaderForgetsVote) && matches!(self.role, Role::Leader { .. }) {
            self.vote.voted_for = NodeId::NONE;
        }
        let rank = self
            .vote
            .voters
            .nodes
            .partition_point(|it| *it < self.me.node) as u64;
        let rank = rank
            + self
                .unhealthy_since
                .map_or(0, |_| self.vote.voters.nodes.len() as u64);
        let wait = rank * STAGGER_MS + self.draws.number() % (STAGGER_MS / 2);
        Role::Prospective {
            from: turn.now.mono.plus_millis(wait),
        }
    }

    fn timeout(&mut self, turn: &Turn) -> Instant {
        turn.now
            .mono
            .plus_millis(ELECTION_MS + self.draws.number() % (ELECTION_MS / 2))
    }

    /// Those of its own epoch that were heard within so many ms.
    fn heard<'a>(&'a self, turn: &'a Turn, millis: u64) -> impl Iterator<Item = &'a Peer> {
        let is_of_epoch = move |it: &&Peer| it.knows_us && it.status.epoch == self.vote.epoch;
        self.peers
            .values()
            .filter(is_of_epoch)
            .filter(move |it| within(it.heard_at, millis, turn))
    }

    /// Those of whom this holds are, with this one, most voters.
    fn most(&self, turn: &Turn, millis: u64, agrees: impl Fn(&Peer) -> bool) -> bool {
        let voters = &self.vote.voters.nodes;
        let counts = |it: &Peer| {
            it.status.is_voter
                && (voters.contains(&it.address.node) || planted!(turn, CountObserverVotes))
        };
        let count = usize::from(self.counts_itself())
            + self
                .heard(turn, millis)
                .filter(|it| counts(it) && agrees(it))
                .count();
        let count = planted!(turn, MinorityElects => count + 1, else count);
        2 * count > voters.len()
    }

    /// The pre-vote.
    fn would_win(&self, turn: &Turn) -> bool {
        self.most(turn, FRESH_MS, |it| it.status.would_vote) || planted!(turn, NoPreVote)
    }

    /// Its log is at least as far as this one's (Raft, 5.4.1).
    fn may_lead(&self, turn: &Turn, status: &Status, log: (i32, i64)) -> bool {
        let is_as_far = (status.last_epoch, status.end) >= log || planted!(turn, VoteIgnoresLog);
        let is_as_far =
            planted!(turn, VoteComparesOffsetsOnly => status.end >= log.1, else is_as_far);
        self.vote.is_voter && is_as_far
    }

    /// Act on what was heard and on the time. `log` is the last epoch and the end of its own; `durable` what the local
    /// store holds for sure.
    pub fn advance(&mut self, turn: &Turn, log: (i32, i64), durable: &Vote) {
        if !within(
            Some(std::mem::replace(&mut self.checked_at, turn.now.mono)),
            FRESH_MS,
            turn,
        ) {
            self.awake_since = turn.now.mono;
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
        self.found(turn, durable);
    }

    /// Take the newest voters that are heard of, and be one of the founders once all of them are new.
    fn learn_voters(&mut self, turn: &Turn) {
        let age = |it: &VoterSet| (it.epoch, it.version, it.is_founded);
        let newest = self
            .peers
            .values()
            .map(|it| &it.status.voters)
            // Founders come from the config at each start: another node's would never be durable here.
            .filter(|it| it.epoch > 0)
            .max_by_key(|it| age(it));
        let is_deaf = planted!(turn, LeaderlessVoterIgnoresNewVoters) && self.leader().is_none();
        if let Some(newest) = newest.filter(|it| age(it) > age(&self.vote.voters) && !is_deaf) {
            self.vote.voters = newest.clone();
        }
        // A build of level 1 names no founders, and meets only nodes that have its own.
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

    /// A leader names itself as the founder where nobody is, and says when that is committed.
    fn found(&mut self, turn: &Turn, durable: &Vote) {
        if !self.vote.voters.is_founded && matches!(self.role, Role::Leader { .. }) {
            if self.vote.voters.founder.is_zero() {
                self.vote.voters.founder = turn.config.directory_id;
            }
            self.vote.voters.is_founded = self.are_voters_committed(turn, durable);
        }
    }

    /// Where no other leader is heard.
    fn next_role(&mut self, turn: &Turn, durable: &Vote) -> Role {
        let is_durable = *durable == self.vote;
        let (now, me) = (turn.now.mono, self.me.node);
        match self.role {
            // The time that its own disk takes is not the election's.
            Role::Candidate { .. } if !is_durable => Role::Candidate {
                until: self.timeout(turn),
            },
            Role::Waiting { .. } if !is_durable => Role::Waiting {
                until: self.timeout(turn),
            },
            // Voters of its own epoch are those of another leader, who may have made a majority of its supporters.
            Role::Candidate { .. }
                if self.counts_itself()
                    && (self.vote.voters.epoch < self.vote.epoch
                        || planted!(turn, WinByVotersOfRival))
                    && self.most(turn, SESSION_MS, |it| it.status.voted_for == me) =>
            {
                // A change that an earlier leader has begun, and this one does not know, is now the older one.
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
            // The stagger counts from when most would vote: else the last of them lets all stand at once.
            Role::Prospective { .. } if !self.would_win(turn) => Role::Prospective {
                from: Instant(u64::MAX),
            },
            Role::Prospective {
                from: Instant(u64::MAX),
            } => self.prospective(turn),
            Role::Leader { since }
                if !within(Some(since), SESSION_MS, turn)
                    && !planted!(turn, NoCheckQuorum)
                    && !self.most(turn, SESSION_MS, |it| {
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
            Role::Leader { since } if self.has_fit_successor(turn, since) => self.prospective(turn),
            same => same,
        }
    }

    /// When it may stand, if that is yet to come. All else is found at the next [`STATUS_MS`].
    pub fn next_deadline(&self) -> Option<Instant> {
        match self.role {
            Role::Prospective { from } if from > self.checked_at => Some(from),
            _ => None,
        }
    }

    /// Its part of what this voter is told.
    pub fn stance(&self, turn: &Turn, to: NodeId, log: (i32, i64)) -> Stance {
        let may_lead = |it: &Peer| self.may_lead(turn, &it.status, log);
        Stance {
            epoch: self.vote.epoch,
            leader: self.leader().map_or(NodeId::NONE, |it| it.node),
            voted_for: self.vote.voted_for,
            is_voter: self.vote.is_voter,
            is_unhealthy: self.unhealthy_since.is_some(),
            would_vote: matches!(self.role, Role::Prospective { .. })
                && self.peers.get(&to).is_some_and(may_lead),
        }
    }

    /// Both follow a third node, and that one knows this process.
    pub fn follows_beside(&self, node: NodeId) -> bool {
        self.peers.get(&node).is_some_and(|it| {
            let Status { epoch, leader, .. } = it.status;
            it.knows_us
                && leader != node
                && (self.role, self.vote.epoch) == (Role::Follower { leader }, epoch)
        })
    }

    /// What each node has said last, and when; no time if it is gone.
    pub fn statuses(&self) -> impl Iterator<Item = (NodeId, &Status, Option<Instant>)> {
        self.peers
            .iter()
            .map(|(node, it)| (*node, &it.status, it.heard_at))
    }

    /// What this one has.
    pub fn status_of(&self, node: NodeId) -> Option<&Status> {
        self.peers.get(&node).map(|it| &it.status)
    }

    /// For a leader: the process of this broker that follows it now, and what it says.
    pub fn follower(&self, turn: &Turn, node: NodeId) -> Option<(u64, &Status)> {
        let peer = self
            .peers
            .get(&node)
            .filter(|it| it.followed_at == it.heard_at && within(it.heard_at, FRESH_MS, turn))?;
        Some((peer.address.incarnation, &peer.status))
    }

    /// When it sent the last status that its leader has answered, or most voters if it leads.
    pub fn answered_at(&self, turn: &Turn) -> Option<Instant> {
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
                self.most(turn, SESSION_MS, |it| {
                    it.status.leader == leader && of(it) >= Some(*at)
                })
            })
            .max()
    }

    /// For a leader: this broker's session is over. One that was heard has the time to learn of a new leader, and after
    /// a pause of its own this one first reads what has come meanwhile.
    pub fn has_expired(&self, turn: &Turn, node: NodeId) -> bool {
        let is_new =
            matches!(self.role, Role::Leader { since } if within(Some(since), SESSION_MS, turn));
        let Some(peer) = self.peers.get(&node) else {
            return !within(Some(self.awake_since), SESSION_MS, turn);
        };
        let has_woken = peer.heard_at.is_some() && within(Some(self.awake_since), FRESH_MS, turn);
        !has_woken
            && !within(
                if is_new {
                    peer.heard_at
                } else {
                    peer.followed_at
                },
                SESSION_MS,
                turn,
            )
    }
}
