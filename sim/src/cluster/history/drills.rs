//! What the members of the standard groups own, and the drills that they go through after the faults.
//!
//! Amid faults, the next rebalance mends what the last one has left wrong. In a drill one or two members change, and
//! nothing else does. The group must become stable by itself, and no other member may be evicted.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use seedlog_core::ids::PartitionId;

use super::metadata::Metadata;
use crate::cluster::faults::wounds::overlap;
use crate::cluster::report::findings::{require, Verdict};
use crate::cluster::scenario::plan::Kind;

pub const MEMBER_GROUPS: [&str; 2] = ["g0", "g1"];
pub const SLOTS: usize = 3;

/// What a member does in a drill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deed {
    Joins,
    Leaves,
    Dies,
    Restarts,
    /// It stands still for longer than its session.
    Freezes,
    Resubscribes,
    /// It takes most of its rebalance timeout to join again or to give a partition up.
    Lingers,
    /// It sends heartbeats, and neither joins again nor gives a partition up.
    HoldsOn,
    /// It joins, and then sends heartbeats and no SyncGroup (KAFKA-12890).
    SkipsSync,
}

#[derive(Clone, Debug, Default)]
pub struct Drill {
    pub group: &'static str,
    /// By slot: what members are yet to do, and what they have begun.
    pub orders: BTreeMap<usize, Deed>,
    pub deeds: BTreeMap<usize, Deed>,
    /// The fault that strikes the coordinator, after so many more responses to members.
    pub blow: Option<(Kind, u64)>,
}

/// What a member had when it sent a request that the coordinator has accepted.
#[derive(Clone, Debug, Default)]
pub struct Standing {
    pub sent_us: u64,
    pub topics: Vec<String>,
    /// Each partition with the time from which the member has it.
    pub owned: BTreeMap<PartitionId, u64>,
    /// It has to give partitions up, or to join again.
    pub is_asked: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Members {
    pub standings: BTreeMap<usize, Standing>,
    /// The slots without a process.
    pub absent: BTreeSet<usize>,
    /// By partition and slot: the last interval in which that member has owned it.
    owners: BTreeMap<(PartitionId, usize), Range<u64>>,
}

#[derive(Clone, Debug, Default)]
pub struct Drills {
    pub groups: BTreeMap<&'static str, Members>,
    pub drill: Option<Drill>,
    /// When a drill has last changed something.
    pub changed_us: u64,
    pub are_over: bool,
}

impl Members {
    pub fn stands(&mut self, slot: usize, standing: Standing) -> Verdict {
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

    /// Why the group is not stable, by what its members have sent since then.
    pub fn unstable(&self, metadata: &Metadata, since_us: u64) -> Option<String> {
        let (mut wanted, mut owned) = (BTreeSet::new(), BTreeSet::new());
        for slot in (0..SLOTS).filter(|it| !self.absent.contains(it)) {
            let Some(standing) = self
                .standings
                .get(&slot)
                .filter(|it| it.sent_us >= since_us && !it.is_asked)
            else {
                return Some(format!("member {slot} is rebalancing"));
            };
            let subscribed = BTreeSet::from_iter(
                standing
                    .topics
                    .iter()
                    .flat_map(|it| metadata.partitions_of(it)),
            );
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
        wanted
            .difference(&owned)
            .next()
            .map(|id| format!("no member owns {id:?}"))
    }
}

impl Drills {
    /// The fault that is due, and the group whose coordinator it strikes.
    pub fn take_blow(&mut self) -> Option<(&'static str, Kind)> {
        let drill = self.drill.as_mut()?;
        drill
            .blow
            .take_if(|(_, responses)| *responses == 0)
            .map(|(kind, _)| (drill.group, kind))
    }
}
