//! The timers of groups.
//!
//! Nearly every request is a heartbeat that postpones a session timeout. It changes only the group's own [`Deadlines`].
//! The group's entry in the partition's [`Schedule`] stays until it is due, and then moves once for all heartbeats
//! since.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::time::Instant;
use crate::timers::Timers;

/// The purpose of a group's timer.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GroupTimer {
    /// A classic rebalance stops waiting for members to join or to sync.
    Rebalance,
    /// The matching of regular expressions continues with more topics.
    Patterns,
    /// This member's session expires.
    Session(String),
    /// This member of a consumer group has not revoked partitions, rejoined or synced within its rebalance timeout.
    Revocation(String),
}

/// One entry for each timer of a partition's groups, at the timer's deadline or earlier.
pub type Schedule = Timers<(Arc<str>, GroupTimer)>;

#[derive(Clone, Copy, Debug)]
struct Deadline {
    at: Instant,
    /// The time of this timer's entry in the schedule.
    scheduled_at: Instant,
}

/// The timers of one group.
#[derive(Clone, Debug)]
pub struct Deadlines {
    group: Arc<str>,
    timers: BTreeMap<GroupTimer, Deadline>,
}

impl Deadlines {
    /// Creates an empty set of timers.
    pub fn new(group: Arc<str>) -> Deadlines {
        let timers = BTreeMap::new();
        Deadlines { group, timers }
    }

    pub fn group(&self) -> &Arc<str> {
        &self.group
    }

    pub fn is_empty(&self) -> bool {
        self.timers.is_empty()
    }

    /// Returns the deadline of this timer, if it is set.
    pub fn get(&self, timer: &GroupTimer) -> Option<Instant> {
        self.timers.get(timer).map(|it| it.at)
    }

    /// Sets or replaces a timer. Postponing a timer leaves its schedule entry in place.
    pub fn set(&mut self, schedule: &mut Schedule, timer: GroupTimer, at: Instant) {
        match self.timers.get_mut(&timer) {
            Some(deadline) if deadline.scheduled_at <= at => deadline.at = at,
            _ => self.put(schedule, timer, at),
        }
    }

    /// Sets a timer, and moves its schedule entry to the same time.
    pub fn put(&mut self, schedule: &mut Schedule, timer: GroupTimer, at: Instant) {
        let scheduled_at = at;
        let deadline = Deadline { at, scheduled_at };
        let before = self.timers.insert(timer.clone(), deadline);
        let before = before.map(|it| it.scheduled_at);
        schedule.shift(before, Some(at), (self.group.clone(), timer));
    }

    pub fn cancel(&mut self, schedule: &mut Schedule, timer: GroupTimer) {
        if let Some(deadline) = self.timers.remove(&timer) {
            schedule.cancel(deadline.scheduled_at, (self.group.clone(), timer));
        }
    }

    pub fn cancel_all(&mut self, schedule: &mut Schedule) {
        for (timer, deadline) in std::mem::take(&mut self.timers) {
            schedule.cancel(deadline.scheduled_at, (self.group.clone(), timer));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timer_has_one_entry_that_is_never_late() {
        let mut own = Deadlines::new("g".into());
        let mut schedule = Schedule::default();
        for (at, scheduled_at) in [(5, 5), (9, 5), (7, 5), (3, 3), (8, 3)] {
            own.set(&mut schedule, GroupTimer::Rebalance, Instant(at));
            assert_eq!(own.get(&GroupTimer::Rebalance), Some(Instant(at)));
            assert_eq!(
                (schedule.next(), schedule.len()),
                (Some(Instant(scheduled_at)), 1)
            );
        }
        own.set(&mut schedule, GroupTimer::Patterns, Instant(4));
        own.set(&mut schedule, GroupTimer::Patterns, Instant(6));
        own.cancel(&mut schedule, GroupTimer::Rebalance);
        assert_eq!((schedule.next(), schedule.len()), (Some(Instant(4)), 1));
        own.cancel_all(&mut schedule);
        assert!(own.is_empty() && schedule.len() == 0);
    }
}
