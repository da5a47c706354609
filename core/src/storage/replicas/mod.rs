//! The replicas that a shard hosts, and the queue of their events.
//!
//! Every mutable access marks its replica, and the next query brings the totals (`totals.rs`) up to date for the marked
//! ones. `hosting.rs` adds and removes replicas as the metadata changes.

mod hosting;
mod planted;
mod totals;

pub use totals::ByBlock;

use std::collections::{BTreeSet, VecDeque};
use std::ops::Bound;

use totals::{Summary, Totals, shift};

use crate::contract::ShardEvent;
use crate::dense::DenseMap;
use crate::format::batch_index::BatchEntry;
use crate::ids::PartitionId;
use crate::log::Log;
use crate::partition::{Replica, Watermark};
use crate::turn::Turn;

/// Identifies the request that waits for a new log start. Storage only passes it back.
pub type Requester = (u64, u32);

/// An event that storage reports to the shard.
#[derive(Clone, Debug)]
pub enum Released {
    /// A partition's high watermark, log start or role may have changed.
    Visible {
        /// The partition.
        id: PartitionId,
        /// Its high watermark, and the epoch in which this broker leads it.
        watermark: Watermark,
        /// The high watermark has advanced.
        moved: bool,
    },
    /// A requested log start is durable.
    Start {
        /// The partition.
        id: PartitionId,
        /// The DeleteRecords request that waits for the new log start.
        ask: Requester,
        /// The log start offset, or `None` if the partition is no longer hosted.
        start: Option<i64>,
    },
    /// The partition is no longer hosted.
    Gone(PartitionId),
}

/// The replicas of one shard.
#[derive(Clone, Debug, Default)]
pub struct Replicas {
    slots: DenseMap<PartitionId, Box<Slot>>,
    /// Replicas whose summary in the totals may be out of date.
    touched: Vec<PartitionId>,
    totals: Totals,
    /// The wall time in ms at which retention must next examine each replica.
    retention_due: BTreeSet<(i64, PartitionId)>,
    /// New replicas whose `Create` frame is not staged yet.
    to_create: BTreeSet<PartitionId>,
    released: VecDeque<Released>,
    /// The producer limit has been exceeded since the start, and that was reported.
    forgot_producers: bool,
}

#[derive(Clone, Debug)]
struct Slot {
    replica: Replica,
    touched: bool,
    summary: Summary,
    due_ms: Option<i64>,
}

impl Slot {
    /// Gives mutable access, and marks the replica's summary as out of date.
    fn touch(&mut self, id: PartitionId, touched: &mut Vec<PartitionId>) -> &mut Replica {
        if !std::mem::replace(&mut self.touched, true) {
            touched.push(id);
        }
        &mut self.replica
    }

    fn check_summary(&self, id: PartitionId) {
        let is_current = self.touched || self.summary == Summary::of(&self.replica);
        assert!(is_current, "{id:?} is misplaced");
    }
}

impl Replicas {
    pub fn log(&self, id: &PartitionId) -> Option<&Log> {
        self.get(id).map(Replica::log)
    }

    pub fn log_mut(&mut self, id: &PartitionId) -> Option<&mut Log> {
        self.get_mut(id).map(Replica::log_mut)
    }

    pub fn logs(&self) -> impl Iterator<Item = &Log> {
        self.values().map(Replica::log)
    }

    pub fn get(&self, id: &PartitionId) -> Option<&Replica> {
        self.slots.get(id).map(|slot| &slot.replica)
    }

    pub fn get_mut(&mut self, id: &PartitionId) -> Option<&mut Replica> {
        let slot = self.slots.get_mut(id)?;
        Some(slot.touch(*id, &mut self.touched))
    }

    /// Adds a replica of this log, replacing any earlier one.
    pub fn insert(&mut self, log: Log) {
        let id = log.id();
        self.remove(&id);
        self.slots.insert(
            id,
            Box::new(Slot {
                replica: Replica::new(log),
                touched: true,
                summary: Summary::default(),
                due_ms: None,
            }),
        );
        self.touched.push(id);
    }

    /// Applies `change`, which returns whether the high watermark has advanced, and queues a [`Released::Visible`].
    /// Returns false if the partition is not hosted.
    pub fn change(&mut self, id: PartitionId, change: impl FnOnce(&mut Replica) -> bool) -> bool {
        let Some(replica) = self.get_mut(&id) else {
            return false;
        };
        let moved = change(replica);
        let watermark = replica.watermark();
        self.release(Released::Visible {
            id,
            watermark,
            moved,
        });
        true
    }

    /// Queues an event for the shard.
    pub fn release(&mut self, event: Released) {
        self.released.push_back(event);
    }

    #[inline]
    pub fn next_released(&mut self) -> Option<Released> {
        self.released.pop_front()
    }

    /// The number of queued events.
    pub fn unreported(&self) -> usize {
        self.released.len()
    }

    /// The number of replicas whose `Create` frame is not staged yet.
    pub fn uncreated(&self) -> usize {
        self.to_create.len()
    }

    pub fn logs_from(&self, from: Bound<PartitionId>) -> impl Iterator<Item = &Log> {
        self.slots
            .iter_from(from)
            .map(|(_, slot)| slot.replica.log())
    }

    pub fn remove(&mut self, id: &PartitionId) -> Option<Replica> {
        let slot = self.slots.remove(id)?;
        self.totals.shift(*id, [&slot.summary, &Summary::default()]);
        shift(&mut self.retention_due, *id, [slot.due_ms, None]);
        Some(slot.replica)
    }

    pub fn values(&self) -> impl Iterator<Item = &Replica> {
        self.slots.values().map(|slot| &slot.replica)
    }

    pub fn keys(&self) -> impl Iterator<Item = PartitionId> + '_ {
        self.slots.keys().copied()
    }

    /// The hosted partitions from `from` to `to`, inclusive.
    pub fn between(
        &self,
        from: PartitionId,
        to: PartitionId,
    ) -> impl Iterator<Item = PartitionId> + '_ {
        let later = self.slots.iter_from(Bound::Included(from));
        later.map(|(id, _)| *id).take_while(move |id| *id <= to)
    }

    pub fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// The oldest journal block that any replica needs.
    pub fn oldest_block(&mut self) -> Option<u64> {
        self.totals().needed.first().map(|(block, _)| *block)
    }

    /// Partitions by the oldest block that their next manifest would free.
    pub fn uncheckpointed(&mut self) -> &ByBlock {
        &self.totals().uncheckpointed
    }

    /// The partitions whose tail is neither being written behind nor carried forward, by the tail's first block.
    pub fn unwritten(&mut self) -> &ByBlock {
        &self.totals().unwritten
    }

    /// Those of [`Replicas::unwritten`] whose tail has no committed batch.
    pub fn uncommitted(&mut self) -> &ByBlock {
        &self.totals().uncommitted
    }

    /// Returns the oldest journal block that is still needed once `tails` and the staged tails have been carried
    /// forward, with its partition.
    pub fn first_kept(&mut self, tails: &ByBlock) -> Option<(u64, PartitionId)> {
        self.totals();
        let is_carried = |id| self.log(id).is_some_and(Log::is_carrying);
        let mut needed = self.totals.needed.iter();
        needed
            .find(|it @ (_, id)| !tails.contains(it) && !is_carried(id))
            .copied()
    }

    /// A partition in which a read has failed.
    pub fn first_suspected(&mut self) -> Option<PartitionId> {
        self.totals().suspected.first().copied()
    }

    pub fn any_faulty(&mut self) -> bool {
        !self.totals().faulty.is_empty()
    }

    /// Partitions that have a faulty range.
    pub fn faulty(&mut self) -> Vec<PartitionId> {
        self.totals().faulty.iter().copied().collect()
    }

    /// The first partition at or after `id` that has a faulty range.
    pub fn faulty_from(&mut self, id: PartitionId) -> Option<PartitionId> {
        self.totals().faulty.range(id..).next().copied()
    }

    /// Whether a write-behind has writes in flight or is scanning for orphan files.
    pub fn any_writing(&mut self) -> bool {
        self.totals().writing > 0
    }

    /// The number of segments, not counting the last one of each log.
    pub fn closed_segments(&mut self) -> u64 {
        self.totals().closed_segments as u64
    }

    /// The number of batches in all tails.
    pub fn tail_batches(&mut self) -> u64 {
        self.totals().tail_batches as u64
    }

    /// The bytes of all tails.
    pub fn tail_bytes(&mut self) -> u64 {
        self.totals().tail_bytes as u64
    }

    /// Evicts cached index entries, producers and awaited retries that exceed the shard's limits.
    pub fn enforce_limits(&mut self, turn: &mut Turn) {
        let limits = &turn.config.limits;
        let entries = limits.row_bytes as usize / size_of::<BatchEntry>();
        let forgot = self.bound(entries, limits.producers as usize);
        if forgot && !std::mem::replace(&mut self.forgot_producers, true) {
            turn.note(ShardEvent::ProducersForgotten);
        }
    }

    /// Returns true if it had to forget producers.
    fn bound(&mut self, entries: usize, producers: usize) -> bool {
        while self.totals().cached > entries {
            let unread = self.totals.by_last_read.first().copied();
            unread
                .and_then(|(_, id)| self.log_mut(&id))
                .into_iter()
                .for_each(Log::clear_index_cache);
        }
        while let Some(id) = self.totals().retries.most_beyond(producers) {
            self.log_mut(&id).into_iter().for_each(Log::forget_retries);
        }
        let too_many = self.totals.producers.sum > producers;
        while let Some(id) = self.totals().producers.most_beyond(producers) {
            self.log_mut(&id)
                .into_iter()
                .for_each(Log::forget_producers);
        }
        too_many
    }

    /// The partitions that retention must examine by this wall time, including all that have changed.
    pub fn retention_due(&mut self, now_ms: i64) -> Vec<PartitionId> {
        self.totals();
        let retention_due = self
            .retention_due
            .iter()
            .take_while(|(at, _)| *at <= now_ms);
        retention_due.map(|(_, id)| *id).collect()
    }

    /// Sets when retention next examines this partition, unless it changes earlier.
    pub fn schedule_retention(&mut self, id: PartitionId, at_ms: Option<i64>) {
        self.totals();
        if let Some(slot) = self.slots.get_mut(&id) {
            shift(
                &mut self.retention_due,
                id,
                [std::mem::replace(&mut slot.due_ms, at_ms), at_ms],
            );
        }
    }

    #[inline]
    fn totals(&mut self) -> &Totals {
        if !self.touched.is_empty() {
            self.update_index();
        }
        &self.totals
    }

    /// Brings the totals up to date, and makes every touched replica due for retention.
    fn update_index(&mut self) {
        while let Some(id) = self.touched.pop() {
            let Some(slot) = self.slots.get_mut(&id) else {
                continue;
            };
            slot.touched = false;
            let before = std::mem::replace(&mut slot.summary, Summary::of(&slot.replica));
            self.totals.shift(id, [&before, &slot.summary]);
            if !slot.replica.log().is_unused() {
                shift(
                    &mut self.retention_due,
                    id,
                    [slot.due_ms.replace(i64::MIN), Some(i64::MIN)],
                );
            }
        }
    }

    /// Checks `count` replicas from `from` on. Returns the last one checked, or `None` at the end of the table.
    pub fn check_from(&self, from: Bound<PartitionId>, count: usize) -> Option<PartitionId> {
        let slots = self.slots.iter_from(from).take(count);
        let checked = slots.inspect(|(id, slot)| {
            slot.replica.check();
            slot.check_summary(**id);
        });
        let (last, _) = checked.last()?;
        let mut later = self.slots.iter_from(Bound::Excluded(*last));
        later.next().map(|_| *last)
    }

    /// Panics if the totals disagree with the replicas.
    pub fn check(&self) {
        let mut again = Totals::default();
        for (id, slot) in self.slots.iter() {
            slot.check_summary(*id);
            again.shift(*id, [&Summary::default(), &slot.summary]);
        }
        assert_eq!(self.totals, again, "partitions are miscounted");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{BatchSpec, build_batch, parse_header};
    use crate::ids::Uuid;

    fn id(index: u32) -> PartitionId {
        let topic = Uuid([1; 16]);
        PartitionId { topic, index }
    }

    /// Partition 0 needs block 5, and partition 1 needs block 3.
    fn two() -> Replicas {
        let mut replicas = Replicas::default();
        for (index, block) in [(0, 5), (1, 3)] {
            let mut log = Log::empty(id(index), Uuid([2; 16]), String::new());
            log.begins_in(block);
            replicas.insert(log);
        }
        assert_eq!(replicas.oldest_block(), Some(3));
        replicas
    }

    #[test]
    fn a_partition_counts_by_what_it_needs_now() {
        let mut replicas = two();
        if let Some(log) = replicas.log_mut(&id(1)) {
            log.checkpoint(1);
            log.needs_block(9);
        }
        assert_eq!(replicas.oldest_block(), Some(5));
        assert_eq!(
            *replicas.uncheckpointed(),
            ByBlock::from([(5, id(0)), (9, id(1))])
        );
        replicas.remove(&id(0));
        assert_eq!(replicas.oldest_block(), Some(9));
        assert!(replicas.unwritten().is_empty());
        replicas.check();
    }

    /// Any client can have batches refused under ids of its own making while the disk is full.
    #[test]
    fn refusals_are_bounded_over_all_partitions_and_the_latest_stay() {
        let mut replicas = two();
        for producer_id in 0..1_000 {
            let spec = BatchSpec {
                timestamp: 0,
                producer_id,
                producer_epoch: 0,
                base_sequence: 0,
            };
            let head = parse_header(&build_batch(spec, &[(None, b"x")])).expect("a batch");
            let log = replicas.log_mut(&id(producer_id as u32 % 2));
            log.expect("hosted").refuse(&head);
            assert!(!replicas.bound(0, 100), "no producer is forgotten for them");
        }
        let kept: Vec<usize> = replicas.logs().map(Log::refusals).collect();
        assert!(matches!(kept[..], [45..=50, 45..=51]), "{kept:?}");
        replicas.check();
    }

    #[test]
    #[should_panic(expected = "is misplaced")]
    fn checks_of_a_few_come_to_each_in_turn() {
        let mut replicas = two();
        assert_eq!(replicas.check_from(Bound::Excluded(id(0)), 1), None);
        if let Some(slot) = replicas.slots.get_mut(&id(1)) {
            slot.replica.log_mut().needs_block(1);
        }
        assert_eq!(replicas.check_from(Bound::Unbounded, 1), Some(id(0)));
        replicas.check_from(Bound::Excluded(id(0)), 1);
    }

    #[test]
    #[should_panic(expected = "is misplaced")]
    fn a_change_that_was_not_noted_is_seen() {
        let mut replicas = two();
        if let Some(slot) = replicas.slots.get_mut(&id(1)) {
            slot.replica.log_mut().needs_block(1);
        }
        replicas.check();
    }
}
