//! A replica's role, and the commit rule that moves its high watermark.
//!
//! | from | when | to |
//! |---|---|---|
//! | | a log is recovered, created, or moved from another shard | offline |
//! | any | committed metadata or an election names this broker | leader, in that epoch |
//! | any | it names another broker | follower |
//! | offline | the first metadata after a start lacks the replica, but is too old to prove a deletion | quarantined |
//!
//! The high watermark survives every transition, because committed records stay committed. The progress of other
//! replicas is forgotten when the leader epoch ends.

use crate::ids::NodeId;
use crate::log::Log;

/// The replicas that must hold a record before it is committed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CommitRule {
    /// Every in-sync replica, as for Kafka's partitions.
    #[default]
    InSync,
    /// A majority of the voters, including a record of the leader's own epoch (Raft, section 5.4.2).
    Majority,
}

/// The terms on which a replica leads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The leader epoch.
    pub epoch: i32,
    /// The commit rule.
    pub rule: CommitRule,
    /// The other in-sync replicas, or voters.
    pub others: Vec<NodeId>,
    /// The partition has no other replica, in sync or not, so nothing can make this one truncate.
    pub only: bool,
    /// The partition epoch of the metadata that set these terms.
    pub partition_epoch: i32,
    /// Nothing is committed, because too few replicas are in sync or the ELR is not empty (KIP-966).
    pub is_under_min_isr: bool,
}

impl Leadership {
    /// The leadership of a log that has one voter and no observer.
    pub fn of_one_voter(epoch: i32) -> Leadership {
        Leadership {
            epoch,
            rule: CommitRule::Majority,
            only: true,
            ..Leadership::default()
        }
    }
}

/// The state of one leadership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leader {
    pub epoch: i32,
    /// See [`Leadership::only`].
    pub only: bool,
    pub partition_epoch: i32,
    pub is_under_min_isr: bool,
    /// The log end when this leadership began.
    pub start: i64,
    /// The durable ends of the other replicas that count for a commit.
    pub progress: Vec<(NodeId, i64)>,
}

impl Leader {
    fn ends(&self) -> impl Iterator<Item = i64> + '_ {
        self.progress.iter().map(|(_, end)| *end)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Offline,
    Quarantined,
    Follower {
        epoch: i32,
        /// The leader's high watermark, up to where this log is verified to match the leader's.
        verified: i64,
    },
    Leader(Leader),
}

/// A replica's role.
#[derive(Clone, Debug, Default)]
pub struct Role {
    state: State,
    rule: CommitRule,
    high_watermark: i64,
}

impl Role {
    pub fn lead(&mut self, terms: Leadership, end: i64) {
        let before = self.leader().filter(|it| it.epoch == terms.epoch);
        let known = before.map_or(&[][..], |it| &it.progress);
        let progress_of = |node| {
            let found = known.iter().find(|(of, _)| *of == node);
            found.copied().unwrap_or((node, 0))
        };
        // In the same partition epoch, a pending ISR proposal may still be granted, so its replica keeps counting.
        let progress = if before.is_some_and(|it| it.partition_epoch == terms.partition_epoch) {
            known.to_vec()
        } else {
            terms.others.into_iter().map(progress_of).collect()
        };
        self.state = State::Leader(Leader {
            epoch: terms.epoch,
            only: terms.only,
            partition_epoch: terms.partition_epoch,
            is_under_min_isr: terms.is_under_min_isr,
            start: before.map_or(end, |it| it.start),
            progress,
        });
        self.rule = terms.rule;
    }

    pub fn follow(&mut self, epoch: i32) {
        if !matches!(self.state, State::Follower { epoch: same, .. } if same == epoch) {
            self.state = State::Follower { epoch, verified: 0 };
        }
    }

    pub fn count_in(&mut self, node: NodeId) {
        if let State::Leader(leader) = &mut self.state {
            assert_eq!(self.rule, CommitRule::InSync, "a quorum has no ISR");
            let is_new = leader.progress.iter().all(|(it, _)| *it != node);
            assert!(is_new, "a replica is counted twice");
            leader.progress.push((node, 0));
        }
    }

    pub fn quarantine(&mut self) {
        self.state = State::Quarantined;
    }

    pub fn leader(&self) -> Option<&Leader> {
        match &self.state {
            State::Leader(leader) => Some(leader),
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

    /// See [`Replica::receive_watermark`](super::Replica::receive_watermark).
    pub fn receive_watermark(&mut self, from: NodeId, in_epoch: i32, offset: i64) {
        match &mut self.state {
            State::Leader(leader) if leader.epoch == in_epoch => {
                for (_, end) in leader.progress.iter_mut().filter(|(node, _)| *node == from) {
                    *end = offset.max(*end);
                }
            }
            State::Follower { epoch, verified } if *epoch == in_epoch => {
                *verified = offset.max(*verified)
            }
            State::Leader(_) | State::Follower { .. } | State::Offline | State::Quarantined => {}
        }
    }

    /// The commit rule, and the only code that moves a high watermark. Returns whether it moved. It never goes back.
    ///
    /// In every role, the high watermark is at least the log's stored commit point, where it begins after a restart. A
    /// partition's only replica marks each batch as committed when it appends it ([`Leadership::only`]), so that a
    /// restart shows everything that was acknowledged. For that replica this floor decides, and not the arms below. The
    /// simulator's model restates the rule (`sim/src/replicas/model.rs`).
    pub fn commit(&mut self, own: &Log) -> bool {
        if let Some(leader) = self.leader() {
            // A leader never truncates, so all that it has counted is still in its log.
            assert!(leader.start <= own.end(), "a leader's log has shrunk");
            let is_in_log = leader.ends().all(|end| end <= own.end());
            assert!(is_in_log, "a follower counts beyond the leader's log end");
        }
        let held = own.durable_end();
        let by_role = match (&self.state, self.rule) {
            (State::Offline | State::Quarantined, _) => 0,
            (State::Follower { verified, .. }, _) => held.min(*verified),
            (State::Leader(it), _) if it.is_under_min_isr && !planted!(own, CommitUnderMinIsr) => 0,
            (State::Leader(leader), CommitRule::InSync) => leader.ends().fold(held, i64::min),
            (State::Leader(leader), CommitRule::Majority) => {
                let mut ends = Vec::from_iter(leader.ends().chain([held]));
                ends.sort();
                let majority = ends[(ends.len() - 1) / 2];
                if majority > leader.start || planted!(own, CommitOldEpochByMajority) {
                    majority
                } else {
                    0
                }
            }
        };
        let before = self.high_watermark;
        self.high_watermark = before.max(by_role).max(held.min(own.committed()));
        assert!(self.high_watermark <= own.end(), "a commit beyond the log");
        planted!(own, DurableEndGoesBack => self.high_watermark = held);
        self.high_watermark != before
    }
}
