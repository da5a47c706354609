//! Counts what a group has done in a partition, and what a reset changes. The command line and the HTTP API count here.

use std::collections::BTreeMap;
use std::ops::Range;

use seedlog_core::api::SharePartitionOffset;
use seedlog_net::consumer::{Offsets, TopicPartition};
use serde_json::Value;

use crate::queues::Queues;

/// The progress of a group in each partition that it has begun.
pub type GroupProgress = BTreeMap<TopicPartition, Progress>;

pub fn of_commits(committed: &Offsets) -> GroupProgress {
    let each = committed.iter();
    each.map(|(key, it)| (key.clone(), Progress::committed(*it)))
        .collect()
}

pub fn of_queues(queues: &Queues) -> GroupProgress {
    let each = queues.iter();
    each.map(|(key, it)| (key.clone(), Progress::of_queue(it)))
        .collect()
}

fn overlap(one: &Range<i64>, other: &Range<i64>) -> i64 {
    (one.end.min(other.end) - one.start.max(other.start)).max(0)
}

/// Which offsets of a partition a group is done with. By default that is none.
#[derive(Clone, Debug, Default)]
pub struct Progress {
    /// The lowest offset that is not done: the committed one, or the start of a queue.
    pub start: i64,
    /// The open offsets that the coordinator has listed. It lists only the lowest.
    listed: Vec<Range<i64>>,
    /// The delivered offsets after those.
    rest: Range<i64>,
    open_in_rest: i64,
}

impl Progress {
    pub fn committed(offset: i64) -> Progress {
        Progress {
            start: offset,
            rest: offset..offset,
            ..Progress::default()
        }
    }

    fn of_queue(queue: &SharePartitionOffset) -> Progress {
        let open = queue.open_offsets.iter();
        let listed = Vec::from_iter(open.map(|it| it.first_offset..it.last_offset + 1));
        let rest_start = listed.last().map_or(queue.start_offset, |it| it.end);
        Progress {
            start: queue.start_offset,
            // Kafka tells only the start.
            rest: rest_start..queue.end_offset.max(rest_start),
            open_in_rest: queue.open - listed.iter().map(|it| it.end - it.start).sum::<i64>(),
            listed,
        }
    }

    fn listed_in(&self, offsets: &Range<i64>) -> i64 {
        self.listed.iter().map(|it| overlap(it, offsets)).sum()
    }

    /// The number of these offsets that are not done. It is an upper bound if they end within `rest`.
    pub fn pending_in(&self, offsets: &Range<i64>) -> i64 {
        self.listed_in(offsets)
            + self.open_in_rest.min(overlap(&self.rest, offsets))
            + overlap(&(self.rest.end..i64::MAX), offsets)
    }

    /// The number of these offsets that are done, with the same bound.
    fn done_in(&self, offsets: &Range<i64>) -> i64 {
        let done_in_rest = self.rest.end - self.rest.start - self.open_in_rest;
        overlap(&(0..self.rest.start), offsets) - self.listed_in(offsets)
            + done_in_rest.min(overlap(&self.rest, offsets))
    }

    /// The number of offsets that retention or a trim has deleted before the group was done with them.
    pub fn deleted(&self, log: &Range<i64>) -> i64 {
        self.pending_in(&(0..log.start))
    }
}

/// What a reset does in one partition.
#[derive(Debug, PartialEq, Eq)]
pub struct Move {
    pub before: Option<i64>,
    pub after: i64,
    /// The offsets that are not done, and that the group will not get.
    pub skipped: i64,
    /// The offsets that are done, and that the group will get again.
    pub read_again: i64,
    /// If false, both numbers are upper bounds.
    pub is_exact: bool,
}

impl Move {
    /// `log` is the range of offsets that the partition has.
    pub fn new(progress: Option<&Progress>, after: i64, log: &Range<i64>) -> Move {
        let known = progress.cloned().unwrap_or_default();
        let is_in_rest = |it: i64| known.rest.start < it && it < known.rest.end;
        Move {
            before: progress.map(|it| it.start),
            after,
            skipped: known.pending_in(&(log.start..after)),
            read_again: known.done_in(&(after..log.end)),
            is_exact: known.open_in_rest == 0 || !(is_in_rest(after) || is_in_rest(log.start)),
        }
    }

    /// Adds its fields to an object.
    pub fn add_to(&self, mut object: Value) -> Value {
        object["before"] = self.before.into();
        object["after"] = self.after.into();
        object["skipped"] = self.skipped.into();
        object["read_again"] = self.read_again.into();
        object["is_exact"] = self.is_exact.into();
        object
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each bit of `open` says whether one of the delivered offsets 0 to 7 is open. The first `listed` of those are listed.
    fn queue(open: u8, listed: usize) -> Progress {
        let all = Vec::from_iter((0..8).filter(|it| open >> it & 1 == 1));
        let (start, shown) = (*all.first().unwrap_or(&8), &all[..listed.min(all.len())]);
        Progress {
            start,
            listed: shown.iter().map(|it| *it..it + 1).collect(),
            rest: shown.last().map_or(start, |it| it + 1)..8,
            open_in_rest: (all.len() - shown.len()) as i64,
        }
    }

    #[test]
    fn the_counts_of_a_queue_are_exact_or_say_that_they_are_bounds() {
        for (open, listed) in (0..=255).flat_map(|it| [(it, 0), (it, 2), (it, 8)]) {
            let is_pending = |it: &i64| *it >= 8 || open >> it & 1 == 1;
            for (start, after) in (0..=10).flat_map(|it| (it..=10).map(move |to| (it, to))) {
                let counted = Move::new(Some(&queue(open, listed)), after, &(start..10));
                let skipped = (start..after).filter(is_pending).count() as i64;
                let again = (after..10).filter(|it| !is_pending(it)).count() as i64;
                assert!(counted.skipped >= skipped && counted.read_again >= again);
                assert!(counted.is_exact || listed < 8);
                if counted.is_exact {
                    assert_eq!((counted.skipped, counted.read_again), (skipped, again));
                }
            }
        }
    }

    #[test]
    fn only_offsets_within_the_log_are_skipped_or_read_again() {
        let counts = |committed: Option<i64>, after| {
            let progress = committed.map(Progress::committed);
            let counted = Move::new(progress.as_ref(), after, &(10..20));
            (counted.skipped, counted.read_again)
        };
        assert_eq!(counts(None, 15), (5, 0));
        assert_eq!(counts(Some(3), 15), (5, 0));
        assert_eq!(counts(Some(i64::MAX), 15), (0, 5));
        assert_eq!(Progress::committed(3).deleted(&(10..20)), 7);
    }
}
