//! Schedules the timestamp lookups of ListOffsets. The wanted record may be in a compressed batch, so each search is a
//! CPU job.

use std::collections::{BTreeMap, VecDeque};

use crate::ids::{PartId, PartitionId};
use crate::work::Weight;

/// A search for the first record at or after a timestamp.
#[derive(Clone, Copy, Debug)]
pub struct Lookup {
    pub at: PartId,
    pub id: PartitionId,
    pub timestamp: i64,
    /// Records below this offset are deleted or already searched.
    pub from: i64,
    /// The search is for the record with the max timestamp, and `timestamp` is a lower bound of that.
    pub max_timestamp: bool,
    /// Becomes heavy when a batch expands beyond the bound of a light job.
    pub weight: Weight,
    /// The batch that is being searched comes from the archive.
    pub is_remote: bool,
    /// The archive's record with the largest timestamp so far. The log may have a larger one.
    pub best: Option<FoundRecord>,
}

/// The result of a lookup.
#[derive(Clone, Copy, Debug)]
pub struct FoundRecord {
    pub offset: i64,
    pub timestamp: i64,
    pub leader_epoch: i32,
}

/// A running search of one batch.
#[derive(Clone, Copy, Debug)]
pub struct SearchJob {
    pub lookup: Lookup,
    pub leader_epoch: i32,
    /// Offset of the batch.
    pub base: i64,
    /// Offset after the batch.
    pub next: i64,
}

/// The waiting and the running lookups of a shard.
#[derive(Clone, Debug, Default)]
pub struct Lookups {
    /// The lookups that have not started, light and heavy.
    waiting: [RoundRobin; 2],
    /// The numbers of running lookups, light and heavy.
    running: [usize; 2],
}

impl Lookups {
    pub fn push(&mut self, lookup: Lookup) {
        self.waiting[lookup.weight as usize].push(lookup);
    }

    /// The lane that may start a lookup. `light_max` light lookups run at once, and one heavy one.
    fn next(&self, light_max: usize) -> Option<usize> {
        let most = [light_max, 1];
        let may = |lane: &usize| self.running[*lane] < most[*lane] && self.waiting[*lane].len() > 0;
        (0..most.len()).find(may)
    }

    pub fn may_begin(&self, light_max: usize) -> bool {
        self.next(light_max).is_some()
    }

    /// Takes the next lookup that may start.
    pub fn begin(&mut self, light_max: usize) -> Option<Lookup> {
        let lane = self.next(light_max)?;
        self.running[lane] += 1;
        self.waiting[lane].pop()
    }

    pub fn ended(&mut self, lookup: &Lookup) {
        self.running[lookup.weight as usize] -= 1;
    }

    /// Removes the request's waiting heavy lookups, and its light ones too if `all`.
    pub fn take(&mut self, request: u64, all: bool) -> Vec<Lookup> {
        let [light, heavy] = &mut self.waiting;
        let light = all.then(|| light.waiting.remove(&request)).flatten();
        let all = light.into_iter().chain(heavy.waiting.remove(&request));
        all.flatten().collect()
    }

    pub fn running(&self) -> usize {
        self.running.iter().sum()
    }

    pub fn len(&self) -> usize {
        self.running() + self.waiting.iter().map(RoundRobin::len).sum::<usize>()
    }
}

/// Waiting lookups. Requests take turns, because one request can hold thousands of lookups.
#[derive(Clone, Debug, Default)]
pub struct RoundRobin {
    /// By request. No queue is empty.
    waiting: BTreeMap<u64, VecDeque<Lookup>>,
    /// The request that was served last.
    last: u64,
}

impl RoundRobin {
    fn push(&mut self, lookup: Lookup) {
        let by_request = self.waiting.entry(lookup.at.request);
        by_request.or_default().push_back(lookup);
    }

    fn pop(&mut self) -> Option<Lookup> {
        let mut later = self.waiting.range(self.last + 1..);
        let next = later.next().or_else(|| self.waiting.first_key_value());
        let request = *next?.0;
        self.last = request;
        let by_request = self.waiting.get_mut(&request)?;
        let lookup = by_request.pop_front();
        if by_request.is_empty() {
            self.waiting.remove(&request);
        }
        lookup
    }

    fn len(&self) -> usize {
        self.waiting.values().map(VecDeque::len).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Uuid;

    #[test]
    fn requests_take_turns() {
        let mut lookups = Lookups::default();
        let topic = Uuid([1; 16]);
        for (request, count) in [(3, 4), (5, 1), (9, 2)] {
            for slot in 0..count {
                lookups.push(Lookup {
                    at: PartId { request, slot },
                    id: PartitionId { topic, index: 0 },
                    timestamp: 0,
                    from: 0,
                    max_timestamp: false,
                    weight: Weight::Light,
                    is_remote: false,
                    best: None,
                });
            }
        }
        assert_eq!(lookups.len(), 7);
        assert_eq!((lookups.may_begin(1), lookups.may_begin(0)), (true, false));
        let order = std::iter::from_fn(|| {
            let next = lookups.begin(8)?;
            lookups.ended(&next);
            Some(next)
        });
        let order: Vec<(u64, u32)> = order.map(|it| (it.at.request, it.at.slot)).collect();
        assert_eq!(
            order,
            [(3, 0), (5, 0), (9, 0), (3, 1), (9, 1), (3, 2), (3, 3)]
        );
        assert_eq!((lookups.len(), lookups.may_begin(8)), (0, false));
    }
}
