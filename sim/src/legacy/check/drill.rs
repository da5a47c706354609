//! Drills: once the faults are over and the groups are stable, one or two things at a time are done to one group.
//!
//! Amid faults the next rebalance mends whatever the last one has left wrong, and nearly every eviction has a reason. In
//! a drill nothing does: the group must become stable again by itself, in time, and at the cost of no other member.

use std::collections::BTreeMap;

use crate::disk::faults::FaultKind;

/// What a member does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deed {
    /// It was absent, and joins.
    Comes,
    /// It says that it leaves, and stays away.
    Leaves,
    /// It is never heard again.
    Dies,
    /// It ends, and is started again at once as it was.
    Restarts,
    /// It stands still for longer than its session, and goes on.
    Freezes,
    /// It subscribes to other topics.
    Resubscribes,
    /// It takes most of its rebalance timeout to join again or to give a partition up.
    Lingers,
    /// It sends heartbeats, and neither joins again nor gives a partition up.
    HoldsOn,
    /// It joins, and then sends heartbeats and no SyncGroup (KAFKA-12890).
    SkipsSync,
}

/// One drill.
#[derive(Clone, Debug, Default)]
pub struct Drill {
    /// The group that it is about.
    pub group: usize,
    /// The broker's life when it began.
    pub life: u64,
    /// What members are yet to do, by slot.
    pub orders: BTreeMap<usize, Deed>,
    /// What they have begun to do.
    pub deeds: BTreeMap<usize, Deed>,
    /// What strikes the broker, after so many more steps of the group.
    pub blow: Option<(FaultKind, u64)>,
    /// If nothing else goes wrong, the group is stable so long after the last deed, microseconds.
    pub within_us: Option<u64>,
}

impl Drill {
    /// A member has begun its deed, or was told a generation or an assignment.
    pub fn step(&mut self) {
        if let Some((_, steps)) = &mut self.blow {
            *steps = steps.saturating_sub(1);
        }
    }

    /// The blow, once it is due.
    pub fn take_blow(&mut self) -> Option<FaultKind> {
        self.blow.take_if(|(_, steps)| *steps == 0).map(|it| it.0)
    }

    /// This member has given the coordinator a reason to put it out, in this life of the broker. One that has only just
    /// come is in no record until its first generation is synced, and may be forgotten by a crash.
    pub fn may_evict(&self, (group, slot): (usize, usize), life: u64) -> bool {
        match self.deeds.get(&slot).filter(|_| group == self.group) {
            None | Some(Deed::Resubscribes | Deed::Lingers) => false,
            Some(Deed::Comes) => life != self.life,
            Some(_) => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_who_gives_a_reason_may_be_put_out() {
        let drill = Drill {
            group: 1,
            deeds: [(0, Deed::Freezes), (1, Deed::Comes)].into(),
            orders: [(2, Deed::Dies)].into(),
            ..Drill::default()
        };
        assert!(drill.may_evict((1, 0), 0) && drill.may_evict((1, 1), 1));
        for (member, life) in [((0, 0), 1), ((1, 1), 0), ((1, 2), 1)] {
            assert!(!drill.may_evict(member, life), "{member:?}");
        }
    }
}
