//! A replica's role, and the commit rule that moves its high watermark.
//!
//! | from | when | to |
//! |---|---|---|
//! | | a log is recovered, created, or moved from another shard | offline |
//! | any | committed metadata or an election names this broker | leader, in that epoch |
//! | any | it names another broker | follower |
//! | offline | the first metadata after a start lacks the partition, but is too old to prove a deletion | quarantined |
//!
//! The high watermark survives every transition, because committed records stay committed. The progress of other
//! replicas is forgotten when the leader epoch ends.

use crate::ids::NodeId;
use crate::log::Log;

/// Who must hold a record for it to be committed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CommitRule {
    /// Every in-sync replica: Kafka's partitions.
    #[default]
    InSync,
    /// Most voters, and a record of the leader's own epoch with it (Raft, section 5.4.2).
    Majority,
}

/// What a leader is told.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// Its epoch.
    pub epoch: i32,
    /// How it commits.
    pub rule: CommitRule,
    /// The other in-sync replicas, or voters.
    pub others: Vec<NodeId>,
    /// There is no other replica, in sync or not: nobody can have it cut off what it holds.
    pub only: bool,
    /// Of the metadata that says so.
    pub partition_epoch: i32,
    /// Nothing is committed: too few are in sync, or some that are not may be elected (KIP-966).
    pub is_under_min_isr: bool,
}

impl Leadership {
    /// Of the metadata of a broker that is alone.
    pub fn of_one_voter(epoch: i32) -> Leadership {
        Leadership {
            epoch,
            rule: CommitRule::Majority,
            only: true,
            ..Leadership::default()
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Offline,
    Quarantined,
    Follower {
        epoch: i32,
        /// The leader's high watermark, as far as this log is known to be the leader's.
        verified: i64,
    },
    Leader {
        epoch: i32,
        only: bool,
        partition_epoch: i32,
        is_under_min_isr: bool,
        /// The log's end when it began to lead.
        start: i64,
        /// Durable ends of the others who count.
        progress: Vec<(NodeId, i64)>,
    },
}

/// A replica's role. A transition consumes it.
#[derive(Clone, Debug, Default)]
pub struct Role {
    state: State,
    rule: CommitRule,
    high_watermark: i64,
}

impl Role {
    pub fn lead(self, leadership: Leadership, end: i64) -> Role {
        let Leadership {
            epoch,
            rule,
            others,
            only,
            partition_epoch,
            is_under_min_isr,
        } = leadership;
        let (start, mut progress, was) = match self.state {
            State::Leader {
                epoch: same,
                start,
                progress,
                partition_epoch,
                ..
            } if same == epoch => (start, progress, Some(partition_epoch)),
            _ => (end, Vec::new(), None),
        };
        // Else a proposal may yet be granted, and its replica counts on.
        if was != Some(partition_epoch) {
            let known = |node| {
                progress
                    .iter()
                    .copied()
                    .find(|it| it.0 == node)
                    .unwrap_or((node, 0))
            };
            progress = others.into_iter().map(known).collect();
        }
        Role {
            state: State::Leader {
                epoch,
                only,
                partition_epoch,
                is_under_min_isr,
                start,
                progress,
            },
            rule,
            ..self
        }
    }

    pub fn follow(self, epoch: i32) -> Role {
        let state = match self.state {
            State::Follower { epoch: same, .. } if same == epoch => self.state,
            _ => State::Follower { epoch, verified: 0 },
        };
        Role { state, ..self }
    }

    pub fn count_in(&mut self, node: NodeId) {
        if let State::Leader { progress, .. } = &mut self.state {
            progress.push((node, 0));
        }
    }

    /// Of a leader: where its epoch began, and the others who count.
    pub fn progress(&self) -> Option<(i64, &[(NodeId, i64)])> {
        match &self.state {
            State::Leader {
                start, progress, ..
            } => Some((*start, progress)),
            State::Offline | State::Quarantined | State::Follower { .. } => None,
        }
    }

    pub fn is_under_min_isr(&self) -> bool {
        matches!(
            self.state,
            State::Leader {
                is_under_min_isr: true,
                ..
            }
        )
    }

    pub fn quarantine(self) -> Role {
        let state = State::Quarantined;
        Role { state, ..self }
    }

    /// The epoch in which it leads, and whether it is the only replica.
    pub fn leads(&self) -> Option<(i32, bool)> {
        match self.state {
            State::Leader { epoch, only, .. } => Some((epoch, only)),
            State::Offline | State::Quarantined | State::Follower { .. } => None,
        }
    }

    pub fn is_follower(&self) -> bool {
        matches!(self.state, State::Follower { .. })
    }

    pub fn is_quarantined(&self) -> bool {
        self.state == State::Quarantined
    }

    pub fn rule(&self) -> CommitRule {
        self.rule
    }

    pub fn high_watermark(&self) -> i64 {
        self.high_watermark
    }

    /// See [`Replica::heard`](super::Replica::heard).
    pub fn heard(&mut self, from: NodeId, in_epoch: i32, offset: i64) {
        match &mut self.state {
            State::Leader {
                epoch, progress, ..
            } if *epoch == in_epoch => {
                for (_, end) in progress.iter_mut().filter(|(node, _)| *node == from) {
                    *end = offset.max(*end);
                }
            }
            State::Follower { epoch, verified } if *epoch == in_epoch => {
                *verified = offset.max(*verified)
            }
            State::Leader { .. } | State::Follower { .. } | State::Offline | State::Quarantined => {
            }
        }
    }

    /// The commit rule: nothing else moves a high watermark. In every role it is at least where the log knows that it
    /// was, so a start begins there. True if it moved; it never goes back.
    ///
    /// The only replica of a partition notes each batch as committed when it appends it ([`Leadership::only`],
    /// `log/append.rs`), so that a start shows all that was acknowledged. For it that floor decides, and not the arms below.
    /// The simulator's model states the rule once more (`sim/src/replicas/model.rs`).
    pub fn commit(&mut self, own: &Log) -> bool {
        let held = own.counted_end();
        let by_role = match (&self.state, self.rule) {
            (State::Offline | State::Quarantined, _) => 0,
            _ if self.is_under_min_isr() && !planted!(own, CommitUnderMinIsr) => 0,
            (State::Follower { verified, .. }, _) => held.min(*verified),
            (State::Leader { progress, .. }, CommitRule::InSync) => {
                progress.iter().map(|(_, end)| *end).fold(held, i64::min)
            }
            (
                State::Leader {
                    progress, start, ..
                },
                CommitRule::Majority,
            ) => {
                let mut ends: Vec<i64> =
                    progress.iter().map(|(_, end)| *end).chain([held]).collect();
                ends.sort();
                let most = ends[(ends.len() - 1) / 2];
                if most > *start || planted!(own, CommitOldEpochByMajority) {
                    most
                } else {
                    0
                }
            }
        };
        let before = self.high_watermark;
        self.high_watermark = before.max(by_role).max(held.min(own.committed()));
        planted!(own, DurableEndGoesBack => self.high_watermark = held);
        self.high_watermark != before
    }
}
