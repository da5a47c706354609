//! Holds produce responses and ledger responses until a partition's high watermark reaches them.
//!
//! An offset identifies a record only within one leadership, so each response waits for a leader epoch and an offset.

use std::collections::VecDeque;

use crate::dense::DenseMap;
use crate::ids::PartitionId;

/// How far a partition is committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Watermark {
    /// The epoch in which this broker leads the partition; -1 if it does not.
    pub epoch: i32,
    /// The high watermark.
    pub offset: i64,
}

impl Watermark {
    /// The watermark of a partition that no longer exists on this shard.
    pub const NONE: Watermark = Watermark {
        epoch: -1,
        offset: -1,
    };
}

/// How a wait ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The awaited records are committed.
    Definite,
    /// The leadership ended first. The next leader may commit the records or truncate them.
    Maybe,
}

/// The parked responses, ordered by partition, leader epoch, offset and arrival.
#[derive(Clone, Debug)]
pub struct Waiters<T> {
    waiting: DenseMap<PartitionId, VecDeque<(Watermark, T)>>,
}

impl<T> Default for Waiters<T> {
    fn default() -> Self {
        Waiters {
            waiting: DenseMap::default(),
        }
    }
}

impl<T> Waiters<T> {
    /// Parks `what` until the partition is committed up to `until`, or that leader epoch ends.
    pub fn park(&mut self, id: PartitionId, until: Watermark, what: T) {
        let waiting = self.waiting.get_or_default(id);
        // Only a duplicate batch or a ledger's read goes before the end.
        let at =
            waiting.partition_point(|(it, _)| (it.epoch, it.offset) <= (until.epoch, until.offset));
        waiting.insert(at, (until, what));
    }

    /// Removes and returns the partition's next waiter, if its wait is over at the watermark `now`.
    pub fn release(&mut self, id: PartitionId, now: Watermark) -> Option<(T, Outcome)> {
        let waiting = self.waiting.get_mut(&id)?;
        let outcome = match waiting.front()? {
            (until, _) if until.epoch != now.epoch => Outcome::Maybe,
            (until, _) if until.offset <= now.offset => Outcome::Definite,
            _ => return None,
        };
        let (_, what) = waiting.pop_front()?;
        if waiting.is_empty() {
            self.waiting.remove(&id);
        }
        Some((what, outcome))
    }

    /// Removes and returns the partition's waiters that `is_over` selects.
    pub(crate) fn withdraw(&mut self, id: PartitionId, is_over: impl Fn(&T) -> bool) -> Vec<T> {
        let waiting = self.waiting.remove(&id).into_iter().flatten();
        let (over, left): (VecDeque<_>, _) = waiting.partition(|(_, it)| is_over(it));
        if !left.is_empty() {
            self.waiting.insert(id, left);
        }
        over.into_iter().map(|(_, it)| it).collect()
    }

    /// Returns the partitions that have waiters.
    pub fn partitions(&self) -> impl Iterator<Item = PartitionId> + '_ {
        self.waiting.keys().copied()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Returns the number of waiters.
    pub fn count(&self) -> usize {
        self.waiting.values().map(VecDeque::len).sum()
    }
}
