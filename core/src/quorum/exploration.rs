//! Model-checks a quorum of three nodes: explores every history up to a bound on epochs and voter changes.
//!
//! [`Election`], [`Change`], the divergence check and the commit rule are the broker's own code. In one step, a node
//! hears the current status of some other nodes, and the result is durable. A leader appends one record on its election
//! and one per voter change. Stale datagrams, slow disks and wiped directories are left to the simulator.
//!
//! Cases too large to search are written out as tests with the same steps.

use std::collections::BTreeSet;

use super::election::{Election, LogEnd, Role, Vote};
use super::voters::Change;
use crate::config::Config;
use crate::contract::peer::{Address, QUORUM_SHARD, Status, VoterSet};
use crate::ids::NodeId;
use crate::partition::{CommitRule, Leadership};
use crate::replication::small_logs::SmallLogs;
use crate::search::{Model, explore, in_turn, is_full};
use crate::seed::{Key, Seed, Stream};
use crate::time::Instant;
use crate::turn::{NO_IMAGE, Turn};

/// These roles never time out. A waiting node also stands for a follower.
const WAITING: Role = Role::Waiting {
    until: Instant(u64::MAX),
};
const CANDIDATE: Role = Role::Candidate {
    until: Instant(u64::MAX),
};
const LEADER: Role = Role::Leader { since: Instant(0) };
const PROSPECTIVE: Role = Role::Prospective { from: Instant(0) };

#[derive(Clone, PartialEq, Hash)]
struct Node {
    vote: Vote,
    role: Role,
    log: Vec<i32>,
    /// Only a leader has these two.
    high_watermark: i64,
    change: Option<Change>,
}

impl Node {
    fn last(&self) -> LogEnd {
        LogEnd::new(self.log.last().map_or(-1, |it| *it), self.log.len() as i64)
    }
}

#[derive(Clone, Hash)]
struct State {
    nodes: Vec<Node>,
    changes: u8,
    /// Each epoch with its leader. `committed` has each epoch with the log prefixes that were committed in it.
    leaders: BTreeSet<(i32, usize)>,
    committed: BTreeSet<(i32, Vec<i32>)>,
}

/// One action of the node whose index comes first.
#[derive(Clone, Copy, Debug)]
enum Step {
    /// The node receives the status of each node in the bit mask.
    Hears(usize, u8),
    /// Like `Hears`, after an election timeout or a restart.
    Stands(usize, u8),
    PullsFrom(usize, usize),
    /// The leader gets a request to add the second node as a voter, or to remove it.
    Toggles(usize, usize),
}

struct Quorum {
    epochs: i32,
    changes: u8,
    config: Config,
    draws: Stream,
    logs: SmallLogs,
}

fn address(at: usize) -> Address {
    Address {
        node: NodeId(at as i32),
        incarnation: 1,
        shard: QUORUM_SHARD,
    }
}

impl Quorum {
    fn election(&self, turn: &Turn, all: &[Node], at: usize, role: Role) -> Election {
        let mut election =
            Election::new(turn, address(at), all[at].vote.clone(), self.draws.clone());
        *election.role_mut() = role;
        election
    }

    /// Builds one node's status for another, whose log it knows. A waiting sender is old enough to grant a pre-vote.
    fn status(&self, turn: &Turn, all: &[Node], from: usize, to: usize) -> Status {
        let with_log = |it: &Node, status| Status {
            last_epoch: it.last().epoch,
            end: it.last().offset,
            voters: it.vote.voters.clone(),
            ..status
        };
        let mut election = self.election(
            turn,
            all,
            from,
            if all[from].role == WAITING {
                PROSPECTIVE
            } else {
                all[from].role
            },
        );
        election.receive(
            turn,
            address(to),
            address(from),
            with_log(&all[to], Status::default()),
        );
        with_log(
            &all[from],
            Status::from(election.election_status(turn, address(to).node, all[from].last())),
        )
    }

    fn heard(&self, turn: &Turn, all: &[Node], (at, mask): (usize, u8), role: Role) -> Node {
        let mut node = all[at].clone();
        let mut election = self.election(turn, all, at, role);
        for from in (0..all.len()).filter(|it| mask >> it & 1 == 1) {
            election.receive(
                turn,
                address(from),
                address(at),
                self.status(turn, all, from, at),
            );
        }
        node.change.take_if(|it| {
            role != LEADER
                || it
                    .advance(turn, &mut election, &node.vote, node.high_watermark)
                    .is_some()
        });
        election.advance(turn, node.last(), &node.vote);
        node.vote = election.vote().clone();
        node.role = match election.role_mut() {
            Role::Leader { .. } => LEADER,
            Role::Candidate { .. } => CANDIDATE,
            _ => WAITING,
        };
        if node.role != LEADER {
            (node.change, node.high_watermark) = (None, 0);
        } else if role != LEADER
            || node
                .change
                .as_mut()
                .is_some_and(|it| it.needs_record(node.log.len() as i64))
        {
            node.log.push(node.vote.epoch);
        }
        node
    }

    fn commit(&mut self, state: &mut State, at: usize) {
        let own = &state.nodes[at];
        let me = address(at).node;
        let epoch = own.vote.epoch;
        let voters = &own.vote.voters.nodes;
        let leadership = Leadership {
            epoch,
            rule: CommitRule::Majority,
            others: voters.iter().copied().filter(|it| *it != me).collect(),
            is_under_min_isr: !voters.contains(&me),
            ..Leadership::default()
        };
        let followers = (0..)
            .zip(&state.nodes)
            .filter(|it| it.1.vote.epoch == epoch)
            .map(|(at, it)| (NodeId(at), &it.log[..]));
        let end = self
            .logs
            .leader(&own.log, leadership, own.high_watermark, followers)
            .high_watermark();
        state.leaders.insert((epoch, at));
        state
            .committed
            .extend((1..=end as usize).map(|end| (epoch, own.log[..end].to_vec())));
        state.nodes[at].high_watermark = end;
    }
}

impl Model for Quorum {
    type State = State;
    type Step = Step;

    fn steps(&self) -> Vec<Step> {
        let of = |at: usize| {
            let hears = (0..8)
                .filter(move |mask| mask >> at & 1 == 0)
                .flat_map(move |it| [Step::Hears(at, it), Step::Stands(at, it)]);
            hears.chain((0..3).flat_map(move |it| [Step::PullsFrom(at, it), Step::Toggles(at, it)]))
        };
        (0..3).flat_map(of).collect()
    }

    fn take(&mut self, state: &State, step: Step) -> Option<State> {
        let all = &state.nodes;
        let (at, node) = match step {
            // The nodes are symmetric, so node 0 may be the first candidate.
            Step::Stands(1.., _) if all[0].vote.epoch == 0 => return None,
            Step::Stands(at, mask) => (
                at,
                in_turn(&self.config, &NO_IMAGE, |turn| {
                    self.heard(turn, all, (at, mask), PROSPECTIVE)
                }),
            ),
            Step::Hears(at, mask) => (
                at,
                in_turn(&self.config, &NO_IMAGE, |turn| {
                    self.heard(turn, all, (at, mask), all[at].role)
                }),
            ),
            Step::PullsFrom(at, leader)
                if (all[at].role, all[leader].role) == (WAITING, LEADER)
                    && all[at].vote.epoch == all[leader].vote.epoch =>
            {
                (
                    at,
                    Node {
                        log: self
                            .logs
                            .pulled(&all[at].log, &all[leader].log, all[at].vote.epoch),
                        ..all[at].clone()
                    },
                )
            }
            // This replaces a pending change, as if that had timed out.
            Step::Toggles(at, other) if all[at].role == LEADER && state.changes < self.changes => {
                let is_wanted = |it: &NodeId| {
                    all[at].vote.voters.nodes.contains(it) != (*it == address(other).node)
                };
                let nodes = Some(Vec::from_iter(
                    (0..all.len() as i32).map(NodeId).filter(is_wanted),
                ))
                .filter(|it| !it.is_empty())?;
                (
                    at,
                    Node {
                        change: Some(in_turn(&self.config, &NO_IMAGE, |turn| {
                            Change::new(turn, nodes)
                        })),
                        ..all[at].clone()
                    },
                )
            }
            Step::PullsFrom(..) | Step::Toggles(..) => return None,
        };
        let mut next =
            (node != all[at] && node.vote.epoch <= self.epochs).then(|| state.clone())?;
        next.nodes[at] = node;
        next.changes += u8::from(matches!(step, Step::Toggles(..)));
        for at in 0..all.len() {
            if next.nodes[at].role == LEADER {
                self.commit(&mut next, at);
            }
        }
        Some(next)
    }

    fn broken(state: &State) -> Option<&'static str> {
        if state
            .leaders
            .iter()
            .zip(state.leaders.iter().skip(1))
            .any(|(a, b)| a.0 == b.0)
        {
            return Some("an epoch has two leaders");
        }
        let lacks = |it: &Node| {
            state
                .committed
                .iter()
                .any(|(epoch, records)| *epoch <= it.vote.epoch && !it.log.starts_with(records))
        };
        state
            .nodes
            .iter()
            .any(|it| it.role == LEADER && lacks(it))
            .then_some("a leader lacks what was committed before its epoch")
    }
}

/// Builds a new cluster of `nodes`, of which the first `voters` vote.
fn founded(nodes: usize, voters: i32, bug: u16) -> (Quorum, State) {
    let mut config = Config::of_tests();
    config.knobs.number = bug;
    let voters = VoterSet {
        nodes: (0..voters).map(NodeId).collect(),
        is_founded: true,
        ..VoterSet::default()
    };
    let vote = Vote {
        epoch: 0,
        voted_for: NodeId::NONE,
        is_voter: true,
        voters,
    };
    let node = Node {
        vote,
        role: WAITING,
        log: Vec::new(),
        high_watermark: 0,
        change: None,
    };
    let first = State {
        nodes: vec![node; nodes],
        changes: 0,
        leaders: BTreeSet::new(),
        committed: BTreeSet::new(),
    };
    let logs = SmallLogs::new(config.knobs);
    let mut draws = Seed([0; 32]).stream(Key::Quorum);
    // The first draw fills the stream's buffer, which saves each clone that work.
    draws.number();
    (
        Quorum {
            epochs: i32::MAX,
            changes: u8::MAX,
            config,
            draws,
            logs,
        },
        first,
    )
}

fn explored(epochs: i32, changes: u8, bug: u16) -> Result<usize, String> {
    let (quorum, first) = founded(3, 3, bug);
    let found = explore(
        Quorum {
            epochs,
            changes,
            ..quorum
        },
        first,
    );
    println!("a quorum, {epochs} epochs, {changes} changes, bug {bug}: {found:?}");
    found
}

#[test]
fn no_state_of_several_epochs_breaks_a_rule() {
    let (epochs, least) = if is_full() { (3, 50_000) } else { (2, 1_000) };
    assert!(explored(epochs, 0, 0).expect("none") > least);
}

#[test]
fn no_state_with_a_change_of_voters_breaks_a_rule() {
    let (epochs, least) = if is_full() { (2, 50_000) } else { (1, 100) };
    assert!(explored(epochs, 1, 0).expect("none") > least);
}

#[test]
fn planted_bugs_are_found() {
    for bug in [600, 602, 612] {
        explored(3, 0, bug).expect_err("a broken rule");
    }
}

/// A hand-written history. It skips any step that is not possible.
struct Story(Quorum, State);

fn mask(nodes: &[usize]) -> u8 {
    nodes.iter().map(|it| 1 << it).sum()
}

impl Story {
    fn take(&mut self, steps: impl IntoIterator<Item = Step>) {
        for step in steps {
            if let Some(next) = self
                .0
                .take(&self.1, step)
                .filter(|_| Quorum::broken(&self.1).is_none())
            {
                self.1 = next;
            }
        }
    }

    /// Exchanges statuses between `at` and the nodes in `receive`. The nodes in `pull` fetch its log.
    fn round(&mut self, at: usize, receive: &[usize], pull: &[usize]) {
        self.take(receive.iter().map(|it| Step::Hears(*it, mask(&[at]))));
        self.take(pull.iter().flat_map(|it| [Step::PullsFrom(*it, at); 4]));
        self.take([Step::Hears(at, mask(receive))]);
    }

    fn elect(&mut self, at: usize, by: &[usize]) {
        self.take([Step::Stands(at, mask(by))]);
        self.round(at, by, &[]);
    }

    /// Adds or removes the voter `other`, up to the point at which only the leader has the new set.
    fn toggle(&mut self, at: usize, other: usize, receive: &[usize], pull: &[usize]) {
        self.take([Step::Toggles(at, other)]);
        self.round(at, receive, pull);
        self.round(at, receive, pull);
    }
}

/// Asserts that the history breaks a rule with this bug, and none without it.
fn needs(bug: u16, (nodes, voters): (usize, i32), steps: impl Fn(&mut Story)) {
    for bug in [0, bug] {
        let (quorum, first) = founded(nodes, voters, bug);
        let mut story = Story(quorum, first);
        steps(&mut story);
        assert_eq!(Quorum::broken(&story.1).is_some(), bug != 0, "bug {bug}");
    }
}

#[test]
fn a_loser_does_not_win_by_the_voters_of_the_winner() {
    needs(632, (4, 3), |it| {
        it.take([Step::Stands(0, mask(&[1])), Step::Stands(2, mask(&[1]))]);
        it.round(2, &[3], &[]);
        it.round(0, &[1], &[]);
        it.toggle(0, 3, &[1], &[1]);
        it.toggle(0, 1, &[1, 3], &[1, 3]);
        it.round(0, &[3], &[]);
        // Node 2 adopts the new voter set, and counts votes by it once it is durable.
        it.take([Step::Hears(2, mask(&[3])); 2]);
    });
}

#[test]
fn a_change_that_a_deposed_leader_began_does_not_come_back() {
    needs(633, (4, 4), |it| {
        it.elect(0, &[1, 2, 3]);
        it.toggle(0, 3, &[1, 2, 3], &[1, 2, 3]);
        it.elect(1, &[2, 3]);
        it.toggle(1, 0, &[2, 3], &[2, 3]);
        it.toggle(1, 2, &[3], &[3]);
        it.round(2, &[0], &[]);
        it.elect(2, &[0]);
    });
}

#[test]
fn a_change_waits_until_most_have_heard_of_the_last() {
    needs(640, (3, 3), |it| {
        it.elect(0, &[1, 2]);
        it.toggle(0, 2, &[1], &[1]);
        it.toggle(0, 1, &[], &[1]);
        it.toggle(0, 1, &[], &[]);
        it.elect(1, &[2]);
    });
}

#[test]
fn a_change_waits_until_most_hold_what_is_committed() {
    needs(641, (3, 3), |it| {
        it.elect(0, &[1, 2]);
        it.toggle(0, 1, &[1], &[1]);
        it.toggle(0, 0, &[2], &[]);
        it.round(0, &[2], &[]);
        it.elect(2, &[]);
    });
}

#[test]
fn a_removed_voter_that_missed_its_removal_does_not_win_by_the_old_voters() {
    needs(631, (3, 3), |it| {
        // The model has no follower role, so the bug would also stop a node that hears its leader.
        let knobs = std::mem::take(&mut it.0.config.knobs);
        // Node 2 pulls the log but hears of neither change. Node 0 ends as the only voter, and commits a record.
        it.elect(0, &[1, 2]);
        it.toggle(0, 2, &[1], &[1, 2]);
        it.toggle(0, 1, &[1], &[1, 2]);
        it.toggle(0, 1, &[], &[]);
        it.0.config.knobs = knobs;
        it.elect(2, &[1]);
    });
}
