//! Orders the work of the active controller: broker sessions first, then the resulting leader changes, then ISR
//! proposals, then admin requests, and its own moves of replicas last.
//!
//! A controller may have been deposed without knowing it. So a response that appended nothing, such as a refusal, waits
//! until a later record is committed or a majority has answered a later heartbeat (Ongaro's dissertation, 6.4).

use std::collections::BTreeMap;

use super::balancing::{Balancing, Step};
use super::election::{Election, Vote};
use super::forwarding::Incoming;
use super::tier_commits::{self, TierCommits};
use super::view::View;
use super::voters::Change;
use super::{admin, voters};
use crate::access::{Rights, check_again, with_setter};
use crate::api::{Request, Response};
use crate::contract::peer::{Address, AlterIsr, Forwarded, IsrChange};
use crate::error_code::ErrorCode;
use crate::ids::{Caller, NodeId, PartitionId};
use crate::image::{Image, Record};
use crate::metadata::{Command, Space, brokers, check_caller};
use crate::principal::Identity;
use crate::time::Instant;
use crate::turn::Turn;

/// A decided request whose response waits for proof that this node was still the controller.
#[derive(Clone, Debug)]
struct Unconfirmed {
    at: Instant,
    /// The end of the metadata log before the decision.
    end: i64,
    /// The response, with the metadata offset on which it depends.
    response: Option<(i64, Response)>,
}

/// A voter change in progress.
#[derive(Clone, Debug)]
struct VoterChange {
    change: Change,
    /// The number of its request, or 0 for the controller's own change.
    number: u64,
    on_success: Response,
}

/// The active controller's state, which it drops when it resigns.
#[derive(Clone, Debug, Default)]
pub struct Controlling {
    incoming: Incoming,
    unconfirmed: BTreeMap<u64, Unconfirmed>,
    /// The leaders' pending ISR proposals.
    isr_changes: BTreeMap<PartitionId, (NodeId, IsrChange)>,
    /// Whether all partitions were reconciled after the last broker was fenced or unfenced.
    is_reconciled: bool,
    change: Option<VoterChange>,
    balancing: Balancing,
    pub(super) tier_commits: TierCommits,
    /// Whether this node has a remote store.
    pub(super) has_store: bool,
}

/// How the controller handles a request.
pub enum Plan {
    /// The metadata ledger decides this command.
    Command(Command),
    /// The controller changes the voter set to these nodes.
    Voters(Vec<NodeId>),
}

/// Whether the request reassigns a partition that has a leader without removing a replica, and thus frees no disk.
fn only_adds_replicas(image: &Image, request: &Request) -> bool {
    let Request::AlterPartitionReassignments(request) = request else {
        return false;
    };
    let mut topics = request
        .topics
        .iter()
        .filter_map(|it| Some((image.named(&it.name)?.0, &it.partitions)));
    topics.any(|(topic, partitions)| {
        partitions.iter().any(|it| {
            let state = image.partition_at(topic, it.index);
            let change = state.zip(it.replicas.as_ref());
            change.is_some_and(|(state, target)| {
                state.leader != NodeId::NONE && state.replicas.iter().all(|it| target.contains(it))
            })
        })
    })
}

impl Controlling {
    pub fn receive_request(&mut self, from: Address, request: Forwarded) {
        match tier_commits::decode(&request) {
            Some(commits) => self.tier_commits.receive(from.node, commits),
            None => self.incoming.receive(from, request),
        }
    }

    pub fn receive_proposal(&mut self, leader: NodeId, proposal: &AlterIsr) {
        self.isr_changes
            .extend(proposal.changes.iter().map(|it| (it.id, (leader, *it))));
    }

    pub fn resign(&mut self) {
        self.incoming.clear();
        self.unconfirmed.clear();
        self.isr_changes.clear();
        self.tier_commits = TierCommits::default();
        self.change = None;
        self.balancing = Balancing::default();
    }

    /// See [`Incoming::respond`].
    pub fn reply(
        &mut self,
        turn: &mut Turn,
        me: Address,
        number: u64,
        offset: i64,
        response: Response,
    ) {
        let unconfirmed = self.unconfirmed.get_mut(&number);
        match unconfirmed.filter(|it| offset <= it.end) {
            Some(it) => it.response = Some((offset, response)),
            None => self.incoming.respond(turn, me, number, offset, &response),
        }
    }

    /// Sends each response for which this node has now proved that it was the controller at the decision.
    pub fn confirm(&mut self, turn: &mut Turn, election: &Election, committed: i64) {
        let Some(me) = election
            .leader()
            .filter(|it| it.node == turn.config.node && !self.unconfirmed.is_empty())
        else {
            return;
        };
        let acknowledged_at = election.acknowledged_at(turn);
        let is_confirmed = |it: &Unconfirmed| it.end < committed || Some(it.at) <= acknowledged_at;
        while let Some(first) = self
            .unconfirmed
            .first_entry()
            .filter(|it| is_confirmed(it.get()))
        {
            let (number, confirmed) = first.remove_entry();
            if let Some((offset, response)) = confirmed.response {
                self.incoming.respond(turn, me, number, offset, &response);
            }
        }
    }

    /// Advances the pending voter change. Its response does not wait for the metadata log, because a leader that has
    /// removed itself commits nothing more.
    pub fn change_voters(
        &mut self,
        turn: &mut Turn,
        election: &mut Election,
        durable: &Vote,
        committed: i64,
    ) {
        let (Some(pending), Some(me)) = (&mut self.change, election.leader()) else {
            return;
        };
        if let Some(is_committed) = pending.change.advance(turn, election, durable, committed) {
            let response = if is_committed {
                &pending.on_success
            } else {
                &Response::Nothing
            };
            self.incoming.respond(turn, me, pending.number, 0, response);
            self.change = None;
        }
    }

    pub fn waiting_request(&self) -> Option<Request> {
        self.incoming.peek()
    }

    /// Returns the next command for the metadata ledger, with the caller that waits for its response.
    pub fn next_command(&mut self, view: &View, space: Space) -> Option<(Option<Caller>, Command)> {
        let most = brokers::changes_in(view.turn.config, space);
        let records = self.next_records(view, most);
        if !records.is_empty() {
            return Some((None, Command::Append(records)));
        }
        loop {
            let Some((number, identity, request)) = self.incoming.next_request() else {
                // The record of a partition that moves has up to twice the size.
                return self.balance(view, most.div_ceil(2)).map(|it| (None, it));
            };
            // DescribeQuorum names its epoch, and is needed most when voters are down. A sole voter has no successor.
            let must_be_newest = !matches!(request, Request::DescribeQuorum(_))
                && view.voters() != [view.turn.config.node]
                && !planted!(view.turn, DeposedControllerAnswers);
            let command = match self.plan(view, space, &identity, &request) {
                Plan::Command(command) => command,
                Plan::Voters(nodes) => {
                    self.change = Some(VoterChange {
                        change: Change::new(view.turn, nodes),
                        number,
                        on_success: request.outcome(ErrorCode::None, ""),
                    });
                    continue;
                }
            };
            if must_be_newest {
                let unconfirmed = Unconfirmed {
                    at: view.turn.now.mono,
                    end: view.image.offset(),
                    response: None,
                };
                self.unconfirmed.insert(number, unconfirmed);
            }
            let caller = Caller {
                shard: view.turn.config.shard,
                token: number,
            };
            return Some((Some(caller), command));
        }
    }

    /// Takes the next step of a decommissioning or of automatic rebalancing.
    fn balance(&mut self, view: &View, most: usize) -> Option<Command> {
        let may_change_voters = self.change.is_none();
        match self.balancing.next_step(view, most, may_change_voters)? {
            Step::Append(records) => Some(Command::Append(records)),
            Step::Voters(nodes) => {
                self.change = Some(VoterChange {
                    change: Change::new(view.turn, nodes),
                    number: 0,
                    on_success: Response::Nothing,
                });
                None
            }
        }
    }

    /// Checks the client's rights, answers the requests that need the heartbeats, and leaves the others to the ledger.
    pub fn plan(&self, view: &View, space: Space, identity: &Identity, request: &Request) -> Plan {
        let rights = &mut Rights::by(view.image, view.turn.config, identity);
        let refused = check_again(request, rights)
            .filter(|_| !planted!(view.turn, ControllerTrustsGateway))
            .or_else(|| check_caller(view.image, &identity.principal, request));
        if let Some(response) = refused {
            return Plan::Command(Command::Answer(Vec::new(), response.into()));
        }
        let refusal =
            |code, why: &str| Command::Answer(Vec::new(), request.outcome(code, why).into());
        let next_voters = self.change.as_ref().map(|it| it.change.nodes());
        Plan::Command(match voters::wanted(view, request) {
            // As Kafka's `AddVoterHandler`.
            Some(_) if self.change.is_some() => refusal(
                ErrorCode::RequestTimedOut,
                "another change of the voters is under way",
            ),
            Some(Err((code, why))) => refusal(code, why),
            Some(Ok(nodes)) => return Plan::Voters(nodes),
            // The remaining journal space is needed for fencing, and for changes that free space.
            None if view.is_unhealthy && only_adds_replicas(view.image, request) => refusal(
                ErrorCode::KafkaStorageError,
                "the controller's disk is full or damaged",
            ),
            None => match admin::decide(view, request, next_voters) {
                Some((records, response)) => Command::Answer(records, response.into()),
                None => Command::Admin {
                    request: Box::new(with_setter(request, rights)),
                    space,
                    has_store: self.has_store,
                },
            },
        })
    }

    /// Returns the records that the controller appends by itself. They change up to `most` partitions.
    fn next_records(&mut self, view: &View, most: usize) -> Vec<Record> {
        let View { turn, image, .. } = *view;
        let mut records = view.next_broker_records(most);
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
        let pending = self.change.as_mut();
        if pending.is_some_and(|it| it.change.needs_record(image.offset())) {
            records.extend(image.controller().cloned().map(Record::Controller));
        }
        records
    }

    pub fn unfinished(&self) -> usize {
        self.incoming.unfinished() + self.isr_changes.len() + self.tier_commits.len()
    }
}
