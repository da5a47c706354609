//! What members and admin clients know of a group, and the rules for membership, assignments and commits.
//!
//! Nobody sees the moment at which the coordinator decides. So all is judged by intervals, microseconds of the world:
//! from when a request was sent to when its answer came.

use std::collections::{BTreeMap, BTreeSet};

use super::drill::Drill;

/// A partition that groups read: the number of its topic, and its index.
pub type Feed = (usize, i32);
/// A broken rule, and what happened.
pub type Broken = (&'static str, String);

/// The end of what may still take effect.
const OPEN: u64 = u64::MAX;

/// A commit, or with offset -1 something that removes it.
#[derive(Clone, Copy, Debug)]
struct Write {
    offset: i64,
    sent_us: u64,
    /// It has taken effect by then.
    done_us: u64,
    /// It asked for a short retention.
    expires: bool,
}

/// A member was given a partition at `from_us`, and was still a member in good standing, with it, at `to_us`.
#[derive(Clone, Copy, Debug)]
struct Span {
    slot: usize,
    from_us: u64,
    to_us: u64,
}

/// What a member had when it sent a request that the coordinator has accepted.
#[derive(Clone, Debug, Default)]
pub struct Standing {
    /// When that was.
    pub sent_us: u64,
    /// The topics that it subscribes to.
    pub topics: BTreeSet<usize>,
    /// Since when the coordinator knows that, if it does.
    pub subscribed_us: Option<u64>,
    /// Its partitions, and when it was given each.
    pub held: BTreeMap<Feed, u64>,
    /// It was told to give some up or to join again, and has not.
    pub is_asked: bool,
}

/// One group.
#[derive(Clone, Debug, Default)]
pub struct Group {
    writes: BTreeMap<Feed, Vec<Write>>,
    spans: BTreeMap<Feed, Vec<Span>>,
    /// At some time of this interval no member has subscribed to the topic: an answer has said so.
    vacancies: Vec<(usize, u64, u64)>,
    /// The last standing of each member.
    standings: BTreeMap<usize, Standing>,
    /// When each slot has last asked to be a static member, by the instance.
    pub claims: BTreeMap<(usize, usize), u64>,
    /// Slots that nobody takes for now.
    pub absent: BTreeSet<usize>,
    /// The last generation that a classic leader has assigned, and the topics' partition counts that it knew.
    pub(crate) assigned: (i32, Vec<i32>),
}

impl Group {
    /// A commit of an offset that no other has is sent; -1 for a request that would remove it.
    pub fn writes(&mut self, feed: Feed, offset: i64, sent_us: u64, expires: bool) {
        let write = Write {
            offset,
            sent_us,
            done_us: OPEN,
            expires,
        };
        self.register(feed).push(write);
    }

    /// What was sent then was acknowledged at this time, or refused for good.
    pub fn written(&mut self, feed: Feed, (offset, sent_us): (i64, u64), done_us: Option<u64>) {
        self.register(feed).retain_mut(|it| {
            let is_it = (it.offset, it.sent_us) == (offset, sent_us);
            if let (true, Some(done_us)) = (is_it, done_us) {
                it.done_us = it.done_us.min(done_us);
            }
            // What was refused and has been read stays, so that the reader's verdict is not hidden.
            !is_it || done_us.is_some() || (it.done_us != OPEN && offset >= 0)
        });
    }

    /// A refused commit has been read.
    pub fn was_read(&mut self, feed: Feed, offset: i64) -> bool {
        let writes = self.register(feed);
        offset >= 0
            && writes
                .iter()
                .any(|it| it.offset == offset && it.done_us != OPEN)
    }

    /// A commit has been acknowledged or read.
    pub fn has_offsets(&self) -> bool {
        let mut all = self.writes.values().flatten();
        all.any(|it| it.offset >= 0 && it.done_us != OPEN)
    }

    /// This commit was sent, and nobody knows yet that it counts.
    pub fn is_open(&self, feed: Feed, offset: i64) -> bool {
        let mut all = self.writes.get(&feed).into_iter().flatten();
        offset >= 0 && all.any(|it| it.offset == offset && it.done_us == OPEN)
    }

    fn register(&mut self, feed: Feed) -> &mut Vec<Write> {
        let none = Write {
            offset: -1,
            sent_us: 0,
            done_us: 0,
            expires: false,
        };
        self.writes.entry(feed).or_insert_with(|| vec![none])
    }

    /// G2: a committed offset is that of a write which no other was known to have replaced when it was asked for.
    pub fn read(
        &mut self,
        feed: Feed,
        offset: i64,
        (sent_us, now_us): (u64, u64),
    ) -> Result<(), Broken> {
        let writes = self.register(feed);
        let settled = writes.iter().filter(|it| it.done_us < sent_us);
        let replaced_before_us = settled.map(|it| it.sent_us).max().unwrap_or(0);
        let may_be = |it: &&mut Write| it.done_us >= replaced_before_us;
        let mut possible = Vec::from_iter(writes.iter_mut().filter(may_be));
        if let Some(write) = possible.iter_mut().find(|it| it.offset == offset) {
            // Which of several removals it was is not known.
            if offset >= 0 {
                write.done_us = write.done_us.min(now_us);
            }
            return Ok(());
        }
        let expiring = possible.iter().filter(|it| it.expires && offset == -1);
        match expiring.map(|it| it.sent_us).min() {
            Some(from_us) => self.was_vacant(feed.0, (from_us, now_us)),
            None => Err((
                "G2",
                format!("{feed:?} is at {offset}, and not one of {possible:?}"),
            )),
        }
    }

    /// G5: offsets of the topic were deleted or have expired in this interval, which none may while it is read.
    pub fn was_vacant(&mut self, topic: usize, (from_us, to_us): (u64, u64)) -> Result<(), Broken> {
        self.vacancies.push((topic, from_us, to_us));
        self.standings
            .values()
            .try_for_each(|it| self.judge_vacancies(it))
    }

    fn judge_vacancies(&self, standing: &Standing) -> Result<(), Broken> {
        let Some(subscribed_us) = standing.subscribed_us else {
            return Ok(());
        };
        let covers = |(topic, from_us, to_us): &&(usize, u64, u64)| {
            let reads = |(feed, since_us): (&Feed, &u64)| feed.0 == *topic && since_us < from_us;
            let all_along = subscribed_us < *from_us && *to_us < standing.sent_us;
            all_along && standing.topics.contains(topic) && standing.held.iter().any(reads)
        };
        match self.vacancies.iter().find(covers) {
            Some(vacancy) => Err((
                "G5",
                format!("offsets went in {vacancy:?}, under {standing:?}"),
            )),
            None => Ok(()),
        }
    }

    /// G1: the coordinator has accepted a heartbeat or a commit of a member. No other had its partitions meanwhile.
    pub fn stands(&mut self, slot: usize, standing: Standing) -> Result<(), Broken> {
        for (feed, &from_us) in &standing.held {
            let (spans, to_us) = (self.spans.entry(*feed).or_default(), standing.sent_us);
            spans.retain(|it| (it.slot, it.from_us) != (slot, from_us));
            let span = Span {
                slot,
                from_us,
                to_us,
            };
            if let Some(other) = spans
                .iter()
                .find(|it| it.from_us < to_us && from_us < it.to_us)
            {
                return Err((
                    "G1",
                    format!("{feed:?} had two owners: {other:?} and {span:?}"),
                ));
            }
            spans.push(span);
        }
        self.judge_vacancies(&standing)?;
        self.standings.insert(slot, standing);
        Ok(())
    }

    /// A member has given up all that it had.
    pub fn falls(&mut self, slot: usize) {
        self.standings.remove(&slot);
    }

    /// G6: what keeps the group from being stable with so many members, over topics of so many partitions.
    pub fn unstable(&self, members: usize, partitions: &[i32], since_us: u64) -> Option<String> {
        let all = || self.standings.values().filter(|it| it.sent_us >= since_us);
        let topics = BTreeSet::from_iter(all().flat_map(|it| it.topics.iter().copied()));
        let wanted = topics
            .iter()
            .filter_map(|topic| Some((*topic, *partitions.get(*topic)?)))
            .flat_map(|(topic, count)| (0..count).map(move |index| (topic, index)));
        let mut held = Vec::from_iter(all().flat_map(|it| it.held.keys().copied()));
        held.sort_unstable();
        let is_served = |it: &Standing| {
            !it.is_asked
                && !it.held.is_empty()
                && it.held.keys().all(|feed| it.topics.contains(&feed.0))
        };
        let is_stable = all().count() == members && all().all(is_served) && wanted.eq(held);
        (!is_stable).then(|| format!("{:?} of {partitions:?} partitions", self.standings))
    }
}

/// All groups of a run, and the topics that they read.
#[derive(Clone, Debug, Default)]
pub struct Groups {
    /// By number.
    pub all: BTreeMap<usize, Group>,
    /// Partitions of the topics that members read, once those are there.
    pub partitions: Vec<i32>,
    /// A topic may have more by now.
    pub may_have_grown: bool,
    /// Offsets committed so far: each commit has a new one.
    pub commits: i64,
    /// Times that an offset was read before its commit was acknowledged.
    pub early_reads: u64,
    /// The faults are over, and all clients without a script are done.
    pub are_alone: bool,
    /// The drill that is under way.
    pub drill: Option<Drill>,
    /// When a drill has last changed something, microseconds.
    pub changed_us: u64,
    /// The operator is done with members.
    pub are_dismissed: bool,
}

impl Groups {
    /// It is the time of drills: a member is silent only when it is told to be. Never in a run without groups.
    pub fn are_drilled(&self) -> bool {
        self.are_alone && !self.are_dismissed && !self.partitions.is_empty()
    }

    /// G6: what keeps this group of so many slots from being stable, by what its members have sent since then.
    pub fn unstable(&self, number: usize, slots: usize, since_us: u64) -> Option<String> {
        let is_ordered = self.drill.as_ref().is_some_and(|it| !it.orders.is_empty());
        let is_known = !is_ordered && !self.may_have_grown && !self.partitions.is_empty();
        let why = match self.all.get(&number).filter(|_| is_known) {
            Some(group) => {
                group.unstable(slots - group.absent.len(), &self.partitions, since_us)?
            }
            None => "it has not begun, or is being changed".into(),
        };
        Some(format!("group {number}: {why}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FEED: Feed = (0, 1);

    fn committed(group: &mut Group, offset: i64, (sent_us, done_us): (u64, u64)) {
        group.writes(FEED, offset, sent_us, false);
        group.written(FEED, (offset, sent_us), Some(done_us));
    }

    fn holding(from_us: u64, sent_us: u64) -> Standing {
        Standing {
            sent_us,
            topics: [0].into(),
            subscribed_us: Some(1),
            held: [(FEED, from_us)].into(),
            is_asked: false,
        }
    }

    #[test]
    fn an_offset_that_was_replaced_refused_or_never_sent_is_rejected() {
        let mut group = Group::default();
        committed(&mut group, 7, (10, 20));
        committed(&mut group, 8, (30, 40));
        group.writes(FEED, 9, 50, false);
        group.written(FEED, (9, 50), None);
        assert!(group.read(FEED, 7, (35, 45)).is_ok());
        for offset in [-1, 7, 9, 10] {
            assert!(group.read(FEED, offset, (60, 70)).is_err(), "{offset}");
        }
        assert!(group.read(FEED, 8, (60, 70)).is_ok());
    }

    #[test]
    fn a_commit_without_an_answer_may_count_and_does_once_it_was_read() {
        let mut group = Group::default();
        committed(&mut group, 7, (10, 20));
        group.writes(FEED, 8, 30, false);
        assert!(group.read(FEED, 7, (40, 50)).is_ok());
        assert!(group.read(FEED, 8, (60, 70)).is_ok());
        assert!(group.read(FEED, 7, (80, 90)).is_err());
    }

    #[test]
    fn two_owners_at_once_are_rejected_and_one_after_the_other_is_not() {
        let mut group = Group::default();
        assert!(group.stands(0, holding(10, 20)).is_ok());
        assert!(group.stands(1, holding(25, 30)).is_ok());
        assert!(group.stands(0, holding(10, 26)).is_err());
    }

    #[test]
    fn offsets_that_go_under_a_reader_are_rejected() {
        let mut group = Group::default();
        assert!(group.was_vacant(0, (5, 15)).is_ok());
        assert!(group.was_vacant(0, (30, 40)).is_ok());
        assert!(group.stands(0, holding(10, 35)).is_ok());
        assert!(group.stands(0, holding(10, 41)).is_err());
    }

    #[test]
    fn a_group_with_a_partition_that_nobody_has_is_not_stable() {
        let mut group = Group::default();
        let mut standing = holding(10, 20);
        assert!(group.stands(0, standing.clone()).is_ok());
        assert!(group.unstable(1, &[2], 0).is_some());
        standing.held.insert((0, 0), 10);
        assert!(group.stands(0, standing).is_ok());
        assert_eq!(group.unstable(1, &[2], 0), None);
        assert!(group.unstable(2, &[2], 0).is_some() && group.unstable(1, &[2], 21).is_some());
    }
}
