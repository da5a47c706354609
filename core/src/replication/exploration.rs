//! Model-checks one partition on three brokers with min ISR 2: explores every history up to a bound on records and
//! state changes.
//!
//! The controller's decisions, the catch-up rule, the divergence check and the commit rule are the broker's own code. A
//! leader acts on metadata of any age, and its last proposal may arrive at any time before it becomes a follower. A
//! fetch and its response are one step. Sessions, unsynced tails, log starts and reassignments are left to the
//! simulator.

use std::collections::BTreeSet;

use super::isr::caught_up;
use super::small_logs::SmallLogs;
use crate::config::Config;
use crate::contract::peer::{IsrChange, Progress};
use crate::ids::{NodeId, PartitionId, Uuid};
use crate::image::{
    ConfigEntry, Image, MemberRecord, PartitionState, PartitionsRecord, Record, TopicRecord,
};
use crate::metadata::brokers;
use crate::partition::{Leadership, Replica};
use crate::search::{Model, explore, in_turn, is_full};

const ID: PartitionId = PartitionId {
    topic: Uuid([1; 16]),
    index: 0,
};

#[derive(Clone, Default, Hash)]
struct Broker {
    log: Vec<i32>,
    leader_epoch: i32,
    /// The partition's state as this broker knows it, while it acts as the leader.
    leads: Option<PartitionState>,
    high_watermark: i64,
    proposal: Option<IsrChange>,
}

impl Broker {
    fn pending(&self) -> Option<IsrChange> {
        let state = self.leads.as_ref()?;
        self.proposal
            .filter(|it| it.partition_epoch == state.partition_epoch)
    }
}

#[derive(Clone, Default, Hash)]
struct State {
    controller: PartitionState,
    brokers: [Broker; 3],
    records: usize,
    committed: BTreeSet<Vec<i32>>,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    /// This broker is fenced, and no other.
    Fence(usize),
    /// The leader reads the metadata.
    Learn,
    Append(usize),
    Pull {
        follower: usize,
        leader: usize,
    },
    Propose {
        follower: usize,
        leader: usize,
    },
    Decide(usize),
}

struct Partition {
    records: usize,
    changes: i32,
    config: Config,
    topic: Image,
    logs: SmallLogs,
}

fn member(at: usize, fenced_at: i64) -> Record {
    Record::Member(MemberRecord {
        node: NodeId(at as i32),
        incarnation: 1,
        fenced_at,
        ..MemberRecord::default()
    })
}

fn decided(record: Record) -> Option<PartitionState> {
    match record {
        Record::Partitions(it) => Some(it.state),
        _ => None,
    }
}

impl Partition {
    fn image(&self, state: &PartitionState, fenced: Option<usize>) -> Image {
        let range = Record::Partitions(PartitionsRecord {
            topic: ID.topic,
            first: 0,
            count: 1,
            state: state.clone(),
        });
        let mut image = self.topic.clone();
        image.apply(
            &Vec::from_iter(fenced.map(|it| member(it, 0)).into_iter().chain([range])),
            1,
        );
        image
    }

    fn leader(&mut self, all: &[Broker; 3], at: usize) -> Option<Replica> {
        let own = &all[at];
        let state = all[at].leads.as_ref()?;
        let proposed = own
            .pending()
            .map(|it| it.node)
            .filter(|_| !planted!(self.config, ProposedReplicaNotCounted));
        let leadership = Leadership {
            epoch: state.leader_epoch,
            others: state
                .isr
                .iter()
                .copied()
                .filter(|it| *it != state.leader)
                .chain(proposed)
                .collect(),
            is_under_min_isr: state.isr.len() < 2 || !state.elr.is_empty(),
            ..Leadership::default()
        };
        let followers = (0..)
            .zip(all)
            .filter(|it| it.1.leader_epoch == state.leader_epoch);
        Some(self.logs.leader(
            &own.log,
            leadership,
            own.high_watermark,
            followers.map(|(at, it)| (NodeId(at), &it.log[..])),
        ))
    }

    fn commit(&mut self, next: &mut State) {
        for at in 0..3 {
            if let Some(end) = self.leader(&next.brokers, at).map(|it| it.high_watermark()) {
                next.brokers[at].high_watermark = end;
                next.committed
                    .extend((1..=end as usize).map(|end| next.brokers[at].log[..end].to_vec()));
            }
        }
    }

    fn propose(&mut self, all: &[Broker; 3], follower: usize, leader: usize) -> Option<IsrChange> {
        let state = all[leader].leads.as_ref().filter(|it| {
            it.leader_epoch == all[follower].leader_epoch && all[leader].pending().is_none()
        })?;
        let end = self
            .logs
            .verified(&all[follower].log, &all[leader].log, state.leader_epoch)?;
        let progress = |node: NodeId| {
            (node.0 as usize == follower).then(|| Progress {
                id: ID,
                end,
                ..Progress::default()
            })
        };
        let replica = self.leader(all, leader)?;
        let (node, incarnation) = in_turn(&self.config, &self.topic, |turn| {
            caught_up(turn, &replica, state, progress)
        })?;
        Some(IsrChange {
            id: ID,
            partition_epoch: state.partition_epoch,
            node,
            incarnation,
            ..IsrChange::default()
        })
    }
}

impl Model for Partition {
    type State = State;
    type Step = Step;

    fn steps(&self) -> Vec<Step> {
        let pairs = (0..3).flat_map(|it| [(it, (it + 1) % 3), (it, (it + 2) % 3)]);
        let of_two = pairs.flat_map(|(follower, leader)| {
            [
                Step::Pull { follower, leader },
                Step::Propose { follower, leader },
            ]
        });
        (0..3)
            .flat_map(|it| [Step::Fence(it), Step::Append(it), Step::Decide(it)])
            .chain(of_two)
            .chain([Step::Learn])
            .collect()
    }

    fn take(&mut self, state: &State, step: Step) -> Option<State> {
        let mut next = state.clone();
        let all = &state.brokers;
        match step {
            Step::Fence(_) | Step::Decide(_)
                if state.controller.partition_epoch == self.changes =>
            {
                return None;
            }
            Step::Fence(at) => {
                let image = self.image(&state.controller, Some(at));
                next.controller = decided(
                    in_turn(&self.config, &image, |turn| {
                        brokers::reconcile(turn, &image, 1)
                    })
                    .pop()?,
                )?;
            }
            Step::Decide(at) => {
                let change = all[at].proposal?;
                let image = self.image(&state.controller, None);
                next.controller = decided(in_turn(&self.config, &image, |turn| {
                    brokers::alter_isr(turn, &image, NodeId(at as i32), change)
                })?)?;
            }
            Step::Learn => {
                let it = next
                    .brokers
                    .get_mut(state.controller.leader.0 as usize)
                    .filter(|it| it.leads.as_ref() != Some(&state.controller))?;
                (it.leader_epoch, it.leads) = (
                    state.controller.leader_epoch,
                    Some(state.controller.clone()),
                );
            }
            Step::Append(at) => {
                next.brokers[at].log.push(
                    all[at]
                        .leads
                        .as_ref()
                        .filter(|_| state.records < self.records)?
                        .leader_epoch,
                );
                next.records += 1;
            }
            Step::Pull { follower, leader } => {
                let leader_epoch = all[leader]
                    .leads
                    .as_ref()
                    .filter(|it| it.leader_epoch >= all[follower].leader_epoch)?
                    .leader_epoch;
                // The first fetch of an epoch only reports the follower's position.
                let log = if leader_epoch == all[follower].leader_epoch {
                    self.logs
                        .pulled(&all[follower].log, &all[leader].log, leader_epoch)
                } else {
                    all[follower].log.clone()
                };
                next.brokers[follower] = Broker {
                    log,
                    leader_epoch,
                    ..Broker::default()
                };
            }
            Step::Propose { follower, leader } => {
                next.brokers[leader].proposal = Some(self.propose(all, follower, leader)?)
            }
        }
        self.commit(&mut next);
        Some(next)
    }

    fn broken(state: &State) -> Option<&'static str> {
        let is_whole = |it: &Broker| {
            state
                .committed
                .iter()
                .all(|records| it.log.starts_with(records))
        };
        if !state
            .controller
            .isr
            .iter()
            .chain(&state.controller.elr)
            .all(|it| is_whole(&state.brokers[it.0 as usize]))
        {
            return Some("one that may lead lacks what is committed");
        }
        (state.brokers.iter().filter(|it| is_whole(it)).count() < 2)
            .then_some("fewer than min ISR hold what is committed")
    }
}

fn explored(records: usize, changes: i32, bug: u16) -> Result<usize, String> {
    let mut config = Config::of_tests();
    let mut topic = Image::default();
    config.knobs.number = bug;
    let configs = vec![ConfigEntry {
        key: "min.insync.replicas".into(),
        value: "2".into(),
    }];
    topic.apply(
        &[
            member(0, -1),
            member(1, -1),
            member(2, -1),
            Record::Topic(TopicRecord {
                id: ID.topic,
                name: "t".into(),
                configs,
                ..TopicRecord::default()
            }),
        ],
        0,
    );
    let all = Vec::from([0, 1, 2].map(NodeId));
    let controller = PartitionState {
        replicas: all.clone(),
        isr: all,
        ..PartitionState::alone(NodeId(0), 0)
    };
    let logs = SmallLogs::new(config.knobs);
    let found = explore(
        Partition {
            records,
            changes,
            config,
            topic,
            logs,
        },
        State {
            controller,
            ..State::default()
        },
    );
    println!("a partition, {records} records, {changes} changes, bug {bug}: {found:?}");
    found
}

#[test]
fn nothing_committed_is_lost_in_any_state() {
    let changes = if is_full() { 4 } else { 3 };
    assert!(explored(2, changes, 0).expect("no rule is broken") > 10_000);
}

#[test]
fn planted_bugs_are_found() {
    for bug in [609, 611, 612, 621, 622, 623] {
        explored(2, 4, bug).expect_err("a broken rule");
    }
}
