//! The partitions that the members of the standard groups own, and the drills that they go through after the faults.
//!
//! During faults, the next rebalance hides the mistakes of the last one. In a drill one or two members change, and
//! nothing else does. The group must become stable by itself, and no other member may be evicted.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use seedlog_core::ids::{NodeId, PartitionId};

use super::metadata::Metadata;
use crate::cluster::faults::damaged_files::overlap;
use crate::cluster::report::findings::{Verdict, require};
use crate::cluster::scenario::plan::Kind;

pub const MEMBER_GROUPS: [&str; 2] = ["g0", "g1"];
pub const SLOTS: usize = 3;

/// A member's action in a drill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Joins,
    Leaves,
    Dies,
    Restarts,
    /// The member pauses, mostly for longer than its session timeout.
    Freezes,
    Resubscribes,
    /// The member takes most of its rebalance timeout to rejoin or to revoke a partition.
    Lingers,
    /// The member sends heartbeats, but neither rejoins nor revokes a partition.
    HoldsOn,
    /// The member joins, and then sends heartbeats but no SyncGroup (KAFKA-12890).
    SkipsSync,
}

#[derive(Clone, Debug, Default)]
pub struct Drill {
    pub group: &'static str,
    /// The actions that members have yet to begin, by slot. `actions` has those that they have begun.
    pub orders: BTreeMap<usize, Action>,
    pub actions: BTreeMap<usize, Action>,
    /// The fault for the coordinator, and the number of responses to members that are left before it is injected.
    pub due_fault: Option<(Kind, u64)>,
}

/// A member's state when it sent a heartbeat that the coordinator has accepted.
#[derive(Clone, Debug, Default)]
pub struct Standing {
    pub sent_us: u64,
    pub topics: Vec<String>,
    /// The owned partitions, each with the time since which the member owns it.
    pub owned: BTreeMap<PartitionId, u64>,
    /// Whether the member has to revoke partitions or to rejoin.
    pub must_rebalance: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Members {
    pub standings: BTreeMap<usize, Standing>,
    /// The slots without a running member.
    pub absent: BTreeSet<usize>,
    /// The last interval in which each member has owned each partition, by partition and slot.
    owners: BTreeMap<(PartitionId, usize), Range<u64>>,
}

#[derive(Clone, Debug, Default)]
pub struct Drills {
    pub groups: BTreeMap<&'static str, Members>,
    pub drill: Option<Drill>,
    /// The time of a drill's last change.
    pub changed_us: u64,
    pub are_over: bool,
    /// The last arrival of a request that may replace or remove a static member, by group and instance id.
    pub claimed_us: BTreeMap<(String, String), u64>,
    /// The times in which a shard of each node has had no memory for heartbeats. The last may have no end yet.
    congestions: BTreeMap<NodeId, Vec<Range<u64>>>,
}

impl Members {
    pub fn observe(&mut self, slot: usize, standing: Standing) -> Verdict {
        for (&id, &from_us) in &standing.owned {
            let owned = from_us..standing.sent_us;
            for ((_, other), theirs) in self.owners.range((id, 0)..(id, SLOTS)) {
                require!(
                    *other == slot || !overlap(&owned, theirs),
                    "G1",
                    "members {other} and {slot} both own {id:?}"
                );
            }
            self.owners.insert((id, slot), owned);
        }
        self.standings.insert(slot, standing);
        Ok(())
    }

    /// Returns why the group is not stable, judging by the requests that its members have sent since `since_us`.
    pub fn unstable(&self, metadata: &Metadata, since_us: u64) -> Option<String> {
        let mut wanted = BTreeSet::new();
        let mut owned = BTreeSet::new();
        for slot in (0..SLOTS).filter(|it| !self.absent.contains(it)) {
            let is_settled = |it: &&Standing| it.sent_us >= since_us && !it.must_rebalance;
            let Some(standing) = self.standings.get(&slot).filter(is_settled) else {
                return Some(format!("member {slot} is rebalancing"));
            };
            let topics = standing.topics.iter();
            let subscribed = BTreeSet::from_iter(topics.flat_map(|it| metadata.partitions_of(it)));
            if standing.owned.is_empty() != subscribed.is_empty()
                || !standing.owned.keys().all(|it| subscribed.contains(it))
            {
                return Some(format!(
                    "member {slot} owns nothing, or what it does not subscribe to"
                ));
            }
            owned.extend(standing.owned.keys().copied());
            wanted.extend(subscribed);
        }
        let id = wanted.difference(&owned).next()?;
        Some(format!("no member owns {id:?}"))
    }
}

impl Drills {
    pub fn note_congestion(&mut self, node: NodeId, now_us: u64, is_congested: bool) {
        let times = self.congestions.entry(node).or_default();
        match times.last_mut().filter(|it| it.end == u64::MAX) {
            Some(open) if !is_congested => open.end = now_us,
            None if is_congested => times.push(now_us..u64::MAX),
            _ => {}
        }
    }

    /// Returns how much of this time this coordinator does not count against a member's timeouts.
    pub fn congested_us(&self, node: NodeId, time: Range<u64>) -> u64 {
        let within = |it: &Range<u64>| {
            it.end
                .min(time.end)
                .saturating_sub(it.start.max(time.start))
        };
        let times = self.congestions.get(&node).into_iter().flatten();
        times.map(within).sum()
    }

    /// Takes the fault that is due, and returns it with the group whose coordinator it targets.
    pub fn take_fault(&mut self) -> Option<(&'static str, Kind)> {
        let drill = self.drill.as_mut()?;
        let (kind, _) = drill.due_fault.take_if(|(_, responses)| *responses == 0)?;
        Some((drill.group, kind))
    }
}
