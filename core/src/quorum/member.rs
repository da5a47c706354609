//! The quorum's door: what it hears and tells, and what its leader has the controller decide.

use std::collections::BTreeMap;

use super::election::{Election, Vote, STATUS_MS};
use super::forwarding::{Incoming, Outgoing};
use crate::api::{Request, Response};
use crate::asks::CallOf;
use crate::broker::Facts;
use crate::contract::peer::*;
use crate::contract::Note;
use crate::ids::{NodeId, PartitionId};
use crate::log::Log;
use crate::metadata::{brokers, Command, Image, Record, Space};
use crate::partition::{CommitRule, Leadership};
use crate::replication::Standing;
use crate::seed::Stream;
use crate::time::Instant;
use crate::turn::Turn;

fn vote_of(facts: Facts) -> Vote {
    Vote {
        epoch: facts.vote_epoch,
        voted_for: facts.voted_for,
        is_voter: facts.is_voter,
    }
}

/// One broker's part in the metadata quorum.
#[derive(Clone, Debug)]
pub struct Member {
    election: Election,
    /// As far as its vote is durable.
    standing: Standing,
    registration: Registration,
    applied: i64,
    is_registered: bool,
    has_left: bool,
    /// What each voter was last told of the election, and when all are told again.
    told: BTreeMap<NodeId, (Address, Status)>,
    tell_at: Instant,
    sequence: u64,
    outgoing: Outgoing,
    incoming: Incoming,
    /// What leaders have proposed to this controller.
    isr_changes: BTreeMap<PartitionId, (NodeId, IsrChange)>,
    /// No broker was fenced or has come back since all partitions were looked at.
    is_reconciled: bool,
}

impl Member {
    /// After a start, with what the local store holds.
    pub fn new(turn: &Turn, facts: Facts, mut draws: Stream) -> Member {
        let config = turn.config;
        let me = Address {
            node: config.node,
            incarnation: draws.number().max(1),
            shard: QUORUM_SHARD,
        };
        let (host, port) = config.advertised.clone().unwrap_or_default();
        let mut vote = vote_of(facts);
        if turn.has_bug(604) {
            vote.voted_for = NodeId::NONE;
        }
        Member {
            election: Election::new(turn, me, vote, draws),
            standing: Standing {
                me,
                epoch: -1,
                leader: None,
                counts: false,
            },
            registration: Registration {
                directory: config.directory_id,
                starts: facts.incarnation,
                replaces: 0,
                shards: config.shards,
                host,
                port,
            },
            applied: 0,
            is_registered: false,
            has_left: false,
            told: BTreeMap::new(),
            tell_at: turn.now.mono,
            sequence: 0,
            outgoing: Outgoing::default(),
            incoming: Incoming::default(),
            isr_changes: BTreeMap::new(),
            is_reconciled: false,
        }
    }

    fn leads(&self) -> bool {
        self.standing.leader == Some(self.standing.me)
    }

    /// Any datagram that is not of replication.
    pub fn hear(&mut self, turn: &Turn, Datagram { from, to, message }: Datagram) {
        match message {
            _ if !turn.config.voters.contains(&from.node) => {}
            PeerMessage::Status(status) if from.node != turn.config.node => {
                self.election.hear(turn, (from, to), status)
            }
            PeerMessage::Leaving(it) => self.election.lose(from, it.sequence),
            PeerMessage::Request(it) if self.leads() && it.epoch == self.standing.epoch => {
                self.incoming.hear(from, it)
            }
            PeerMessage::Response(it) if to == self.standing.me => self.outgoing.answered(&it),
            PeerMessage::AlterIsr(it) if self.leads() => self
                .isr_changes
                .extend(it.changes.iter().map(|it| (it.id, (from.node, *it)))),
            PeerMessage::Status(_)
            | PeerMessage::Request(_)
            | PeerMessage::Response(_)
            | PeerMessage::AlterIsr(_)
            | PeerMessage::CopyWanted(_)
            | PeerMessage::Copied(_)
            | PeerMessage::Pull(_)
            | PeerMessage::Pulled(_) => {}
        }
    }

    /// See [`crate::contract::Input::PeerLost`].
    pub fn lose(&mut self, node: NodeId) {
        self.election.lose(self.election.address_of(node), 0);
    }

    /// The broker stops: the others need not wait for its silence.
    pub fn leave(&mut self, turn: &mut Turn) {
        self.has_left = true;
        for (to, _) in std::mem::take(&mut self.told).into_values() {
            turn.send(
                self.standing.me,
                to,
                PeerMessage::Leaving(Leaving {
                    sequence: self.sequence,
                }),
            );
        }
    }

    /// Act on what was heard. `stored` is what the local store holds, unless it is being written. Returns what it is to
    /// hold, and how this broker stands to the metadata log, each if it has changed.
    pub fn advance(
        &mut self,
        turn: &mut Turn,
        log: &Log,
        stored: Option<Facts>,
    ) -> (Option<Facts>, Option<Standing>) {
        let (log, durable) = ((log.last_epoch(), log.end()), stored.map(vote_of));
        if !self.has_left {
            self.election.advance(turn, log, durable);
        }
        let vote = self.election.vote();
        let may_act = (durable == Some(vote) || turn.has_bug(605)) && !self.has_left;
        let is_due = self.tell_at <= turn.now.mono;
        if is_due {
            self.tell_at = turn.now.mono.plus_millis(STATUS_MS);
        }
        if may_act {
            self.tell(turn, log, is_due);
        }
        let before = self.standing;
        let leader = self.election.leader().filter(|it| {
            may_act || (!self.has_left && (before.leader, before.epoch) == (Some(*it), vote.epoch))
        });
        self.standing = Standing {
            epoch: vote.epoch,
            leader,
            counts: vote.is_voter || turn.has_bug(606),
            ..before
        };
        if leader != before.leader {
            turn.out
                .notes
                .extend((!self.has_left).then_some(Note::Controller {
                    leader: leader.map(|it| it.node),
                    epoch: vote.epoch,
                }));
            self.incoming.clear();
            self.isr_changes.clear();
        }
        if let Some(leader) = leader {
            self.outgoing.send(turn, (before.me, leader), vote.epoch);
        }
        let wanted = stored.map(|it| Facts {
            vote_epoch: vote.epoch,
            voted_for: vote.voted_for,
            is_voter: vote.is_voter,
            ..it
        });
        (
            wanted.filter(|_| wanted != stored),
            Some(self.standing).filter(|it| *it != before),
        )
    }

    /// Tell each voter what has changed for it, or `all`.
    fn tell(&mut self, turn: &mut Turn, log: (i32, i64), all: bool) {
        let me = self.standing.me;
        for node in turn.config.voters.iter().filter(|it| **it != me.node) {
            let (to, status) = (
                self.election.address_of(*node),
                self.election.status(turn, *node, log),
            );
            let before = self.told.insert(*node, (to, status.clone()));
            if all || before.is_none_or(|it| (it.0, &it.1) != (to, &status)) {
                self.sequence += 1;
                let status = Status {
                    sequence: self.sequence,
                    last_epoch: log.0,
                    end: log.1,
                    applied: self.applied,
                    registration: self.registration.clone(),
                    ..status
                };
                turn.send(me, to, PeerMessage::Status(status));
            }
        }
    }

    /// What the metadata log is told, if this broker leads it.
    pub fn leadership(&self, turn: &Turn) -> Option<Leadership> {
        let others = turn
            .config
            .voters
            .iter()
            .copied()
            .filter(|it| *it != turn.config.node);
        self.leads().then(|| Leadership {
            epoch: self.standing.epoch,
            rule: CommitRule::Majority,
            others: others.collect(),
            ..Leadership::default()
        })
    }

    /// This is the metadata that is committed, and durable here. True if shards may act on it: it is not a part of a
    /// snapshot, and has this process in it, so it is newer than all that they have seen before the start.
    ///
    /// # Errors
    /// Why the broker cannot go on.
    pub fn applied(&mut self, turn: &Turn, image: &Image) -> Result<bool, String> {
        if image.controller().is_none() && !turn.has_bug(607) {
            return Ok(false);
        }
        let registered = image
            .members()
            .get(&turn.config.node)
            .map_or(0, |it| it.incarnation);
        self.applied = image.offset();
        if registered == self.standing.me.incarnation {
            self.election.admit();
            let is_first = !std::mem::replace(&mut self.is_registered, true);
            return is_first
                .then(|| image.fault())
                .flatten()
                .map_or(Ok(true), Err);
        }
        if self.is_registered {
            return Err(format!(
                "another process has registered as broker {}",
                turn.config.node.0
            ));
        }
        if std::mem::replace(&mut self.registration.replaces, registered) != registered {
            self.tell_at = turn.now.mono;
        }
        Ok(false)
    }

    /// A client of this broker asks the controller.
    pub fn forward(&mut self, turn: &Turn, call: CallOf, request: &Request) {
        self.outgoing.ask(turn, call, request);
    }

    /// The answers to those that may go out, now that the shards are told of the metadata up to this offset.
    pub fn answers(&mut self, turn: &Turn, published: i64) -> Vec<(CallOf, Response)> {
        let now = if self.has_left {
            Instant(u64::MAX)
        } else {
            turn.now.mono
        };
        self.outgoing.finished(now, self.standing.epoch, published)
    }

    /// The controller here answers what [`Member::next_command`] has asked; the log is committed up to `offset`.
    pub fn reply(
        &mut self,
        turn: &mut Turn,
        (_, number): CallOf,
        offset: i64,
        response: &Response,
    ) {
        self.incoming
            .answer(turn, self.standing.me, (number, offset), response);
    }

    /// What the controller here is to decide next, and who waits for that. `image` has all that was appended.
    pub fn next_command(
        &mut self,
        turn: &Turn,
        image: &Image,
        space: Space,
    ) -> Option<(Option<CallOf>, Command)> {
        if !self.leads() {
            return None;
        }
        let most = brokers::changes_in(turn.config, space);
        let mut records = self.of_brokers(turn, image, most);
        self.is_reconciled &= records.is_empty();
        if records.is_empty() && !self.is_reconciled {
            records = brokers::reconcile(turn, image, most);
            self.is_reconciled = records.is_empty();
        }
        if records.is_empty() {
            let proposed = std::iter::from_fn(|| self.isr_changes.pop_first());
            records.extend(
                proposed
                    .filter_map(|(_, (leader, it))| brokers::alter_isr(turn, image, leader, it))
                    .take(most),
            );
        }
        if !records.is_empty() {
            return Some((None, Command::Append(records)));
        }
        let (number, request) = self.incoming.next_request()?;
        Some((
            Some((turn.config.shard, number)),
            Command::Admin(Box::new(request), space),
        ))
    }

    /// The next change of who is the controller, registered or fenced.
    fn of_brokers(&self, turn: &Turn, image: &Image, most: usize) -> Vec<Record> {
        let me = self.standing.me;
        let of = |node: &NodeId| {
            let follower = match *node == me.node {
                true => Some((me.incarnation, &self.registration, self.applied)),
                false => self.election.follower(turn, *node),
            };
            match follower {
                Some(process) => brokers::register(turn, image, *node, process, most),
                None if self.election.has_expired(turn, *node) => brokers::fence(image, *node),
                None => Vec::new(),
            }
        };
        let first = brokers::begin_epoch(turn.config, image, self.standing.epoch);
        let mut each = [first].into_iter().chain(turn.config.voters.iter().map(of));
        each.find(|it| !it.is_empty()).unwrap_or_default()
    }

    /// When a turn is needed even without input.
    pub fn next_deadline(&self) -> Option<Instant> {
        let all = self
            .election
            .next_deadline()
            .into_iter()
            .chain([self.tell_at]);
        all.min().filter(|_| !self.has_left)
    }

    /// Requests that have no answer yet.
    pub fn unfinished(&self) -> usize {
        self.outgoing.unfinished() + self.incoming.unfinished() + self.isr_changes.len()
    }
}
