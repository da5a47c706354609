//! The partitions hosted here, and by what they hold up in the journal: a turn asks who needs the oldest
//! block and whether anything is being written behind, and must not look at every partition for it.

pub(super) mod hosting;

use std::collections::{BTreeMap, BTreeSet};

use std::ops::Bound;

use crate::ids::PartitionId;
use crate::log::{Job, Log};
use crate::partition::Replica;
use crate::time::Instant;

/// Partitions by the oldest block that each needs.
pub type ByBlock = BTreeSet<(u64, PartitionId)>;

/// Replicas of one shard.
#[derive(Clone, Debug, Default)]
pub struct Hosted {
    rows: BTreeMap<PartitionId, Box<Row>>,
    /// Whose place may have changed since the last question.
    touched: Vec<PartitionId>,
    index: Index,
    /// When retention looks at each next, by wall time, ms.
    due: BTreeSet<(i64, PartitionId)>,
}

/// What follows from the places of all.
#[derive(Clone, Debug, Default, PartialEq)]
struct Index {
    needed: ByBlock,
    unlisted: ByBlock,
    unwritten: ByBlock,
    uncommitted: ByBlock,
    suspected: BTreeSet<((), PartitionId)>,
    faulty: BTreeSet<((), PartitionId)>,
    writing: usize,
    closed_segments: usize,
    tail_batches: usize,
    tail_bytes: usize,
    /// Producers that are remembered.
    producers: Counted,
    /// Producers that owe a refused batch.
    refusals: Counted,
    /// Rows of segments that are loaded, and whose they are: those that nobody has read for longest first.
    loaded: usize,
    by_loaded: BTreeSet<(Instant, PartitionId)>,
}

/// How many of something all partitions have, and whose they are: who has most, last.
#[derive(Clone, Debug, Default, PartialEq)]
struct Counted {
    sum: usize,
    by_count: BTreeSet<(usize, PartitionId)>,
}

impl Counted {
    fn shift(&mut self, id: PartitionId, counts @ [from, to]: [usize; 2]) {
        self.sum = self.sum + to - from;
        shift(
            &mut self.by_count,
            id,
            counts.map(|it| (it > 0).then_some(it)),
        );
    }

    /// Who has most, if all together have more than `max`.
    fn most_beyond(&self, max: usize) -> Option<PartitionId> {
        let most = self.by_count.last().filter(|_| self.sum > max);
        most.map(|(_, id)| *id)
    }
}

#[derive(Clone, Debug)]
struct Row {
    replica: Replica,
    touched: bool,
    place: Place,
    due_ms: Option<i64>,
}

/// A partition's key in a set changes, if it has any.
fn shift<K: Ord>(
    set: &mut BTreeSet<(K, PartitionId)>,
    id: PartitionId,
    [from, to]: [Option<K>; 2],
) {
    if from != to {
        from.map(|key| set.remove(&(key, id)));
        set.extend(to.map(|key| (key, id)));
    }
}

impl Index {
    fn shift(&mut self, id: PartitionId, places: [&Place; 2]) {
        let add = |sum: &mut usize, [from, to]: [usize; 2]| *sum = *sum + to - from;
        add(&mut self.writing, places.map(|it| it.writing.into()));
        add(
            &mut self.closed_segments,
            places.map(|it| it.closed_segments),
        );
        add(&mut self.tail_batches, places.map(|it| it.tail_batches));
        add(&mut self.tail_bytes, places.map(|it| it.tail_bytes));
        self.producers.shift(id, places.map(|it| it.producers));
        self.refusals.shift(id, places.map(|it| it.refusals));
        add(&mut self.loaded, places.map(|it| it.loaded.0));
        shift(
            &mut self.suspected,
            id,
            places.map(|it| it.is_suspected.then_some(())),
        );
        shift(
            &mut self.faulty,
            id,
            places.map(|it| it.is_faulty.then_some(())),
        );
        shift(&mut self.needed, id, places.map(|it| it.needed));
        shift(&mut self.unlisted, id, places.map(|it| it.unlisted));
        shift(&mut self.unwritten, id, places.map(|it| it.unwritten));
        shift(
            &mut self.uncommitted,
            id,
            places.map(|it| it.unwritten.filter(|_| it.is_uncommitted)),
        );
        shift(
            &mut self.by_loaded,
            id,
            places.map(|it| (it.loaded.0 > 0).then_some(it.loaded.1)),
        );
    }
}

impl Row {
    /// The replica, to be changed: its place may change with it.
    fn touch(&mut self, id: PartitionId, touched: &mut Vec<PartitionId>) -> &mut Replica {
        if !std::mem::replace(&mut self.touched, true) {
            touched.push(id);
        }
        &mut self.replica
    }

    fn check_place(&self, id: PartitionId) {
        let placed = self.touched || self.place == Place::of(&self.replica);
        assert!(placed, "{id:?} is misplaced");
    }
}

/// What a partition counts as.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Place {
    /// The oldest block that it needs: at all, until its next manifest, and for a tail that nothing is done about.
    needed: Option<u64>,
    unlisted: Option<u64>,
    unwritten: Option<u64>,
    /// Not even the first batch of its tail may be written behind.
    is_uncommitted: bool,
    is_suspected: bool,
    is_faulty: bool,
    writing: bool,
    closed_segments: usize,
    tail_batches: usize,
    tail_bytes: usize,
    producers: usize,
    refusals: usize,
    /// Rows of its segments that are loaded, and when some were last read.
    loaded: (usize, Instant),
}

impl Place {
    fn of(replica: &Replica) -> Place {
        let log = replica.log();
        Place {
            needed: log.oldest_seq(),
            unlisted: log.uncheckpointed_seq(),
            unwritten: log.tail_seq().filter(|_| log.is_idle()),
            is_uncommitted: (log.tail().front()).is_some_and(|it| it.row.next > log.committed()),
            is_suspected: log.suspected().is_some(),
            is_faulty: !log.faulty().is_empty(),
            writing: matches!(log.job(), Some(Job::Looking(_) | Job::Writing { .. })),
            closed_segments: log.segments().len().saturating_sub(1),
            tail_batches: log.tail().len(),
            tail_bytes: log.tail_bytes() as usize,
            producers: log.producers().stored(),
            refusals: log.refusals(),
            loaded: (
                log.cached_index_pages().map(<[_]>::len).sum(),
                log.index_read_at(),
            ),
        }
    }
}

impl Hosted {
    /// A partition's log.
    pub(super) fn log(&self, id: &PartitionId) -> Option<&Log> {
        self.get(id).map(Replica::log)
    }

    /// The same, to be changed.
    pub(super) fn log_mut(&mut self, id: &PartitionId) -> Option<&mut Log> {
        self.get_mut(id).map(Replica::log_mut)
    }

    pub(super) fn logs(&self) -> impl Iterator<Item = &Log> {
        self.values().map(Replica::log)
    }

    /// A partition's replica.
    pub(super) fn get(&self, id: &PartitionId) -> Option<&Replica> {
        self.rows.get(id).map(|row| &row.replica)
    }

    /// The same, to be changed.
    pub(super) fn get_mut(&mut self, id: &PartitionId) -> Option<&mut Replica> {
        let row = self.rows.get_mut(id)?;
        Some(row.touch(*id, &mut self.touched))
    }

    /// Host a partition, in place of what was there of it.
    pub(super) fn insert(&mut self, log: Log) {
        let id = log.id();
        self.remove(&id);
        self.rows.insert(
            id,
            Box::new(Row {
                replica: Replica::new(log),
                touched: true,
                place: Place::default(),
                due_ms: None,
            }),
        );
        self.touched.push(id);
    }

    /// The logs from there on.
    pub(super) fn logs_from(&self, from: Bound<PartitionId>) -> impl Iterator<Item = &Log> {
        self.rows
            .range((from, Bound::Unbounded))
            .map(|(_, row)| row.replica.log())
    }

    /// Host it no more.
    pub(super) fn remove(&mut self, id: &PartitionId) -> Option<Replica> {
        let row = self.rows.remove(id)?;
        self.index.shift(*id, [&row.place, &Place::default()]);
        shift(&mut self.due, *id, [row.due_ms, None]);
        Some(row.replica)
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &Replica> {
        self.rows.values().map(|row| &row.replica)
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = PartitionId> + '_ {
        self.rows.keys().copied()
    }

    /// Those between these two, both included.
    pub(super) fn between(
        &self,
        from: PartitionId,
        to: PartitionId,
    ) -> impl Iterator<Item = PartitionId> + '_ {
        self.rows.range(from..=to).map(|(id, _)| *id)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// The oldest block that any of them needs.
    pub(super) fn oldest_block(&mut self) -> Option<u64> {
        self.index().needed.first().map(|(block, _)| *block)
    }

    /// Partitions by the block that they need until their next manifest.
    pub(super) fn unlisted(&mut self) -> &ByBlock {
        &self.index().unlisted
    }

    /// Partitions with a tail that nothing is done about, by its first block.
    pub(super) fn unwritten(&mut self) -> &ByBlock {
        &self.index().unwritten
    }

    /// Those of them of whose tail nothing is committed.
    pub(super) fn uncommitted(&mut self) -> &ByBlock {
        &self.index().uncommitted
    }

    /// The oldest block that is still needed, and by whom, once these tails are carried forward and those that are staged for it.
    pub(super) fn first_kept(&mut self, tails: &ByBlock) -> Option<(u64, PartitionId)> {
        self.index();
        let is_carried = |id| self.log(id).is_some_and(Log::is_carrying);
        let mut needed = self.index.needed.iter();
        needed
            .find(|it| !tails.contains(it) && !is_carried(&it.1))
            .copied()
    }

    /// A partition of which a reader suspects something.
    pub(super) fn first_suspected(&mut self) -> Option<PartitionId> {
        self.index().suspected.first().map(|it| it.1)
    }

    /// Partitions that have a faulty range.
    pub(super) fn faulty(&mut self) -> Vec<PartitionId> {
        self.index().faulty.iter().map(|it| it.1).collect()
    }

    /// The first partition from this one on that has a faulty range.
    pub(super) fn faulty_from(&mut self, id: PartitionId) -> Option<PartitionId> {
        self.index().faulty.range(((), id)..).next().map(|it| it.1)
    }

    /// Some write-behind has writes on their way, or looks through its folder first.
    pub(super) fn any_writing(&mut self) -> bool {
        self.index().writing > 0
    }

    /// Segments beside the last of each log.
    pub(super) fn closed_segments(&mut self) -> u64 {
        self.index().closed_segments as u64
    }

    /// Batches in all tails, and their bytes.
    pub(super) fn tails(&mut self) -> (u64, u64) {
        let index = self.index();
        (index.tail_batches as u64, index.tail_bytes as u64)
    }

    /// Keep no more rows of segments in memory than this, and no more producers or refusals. True if producers were
    /// forgotten.
    pub(super) fn bound(&mut self, rows: usize, producers: usize) -> bool {
        while self.index().loaded > rows {
            let unread = self.index.by_loaded.first().copied();
            unread
                .and_then(|(_, id)| self.log_mut(&id))
                .into_iter()
                .for_each(Log::clear_index_cache);
        }
        while let Some(id) = self.index().refusals.most_beyond(producers) {
            self.log_mut(&id).into_iter().for_each(Log::forget_refusals);
        }
        let too_many = self.index.producers.sum > producers;
        while let Some(id) = self.index().producers.most_beyond(producers) {
            self.log_mut(&id)
                .into_iter()
                .for_each(Log::forget_producers);
        }
        too_many
    }

    /// Those that retention is to look at by this wall time: each that has changed, too.
    pub(super) fn due(&mut self, now_ms: i64) -> Vec<PartitionId> {
        self.index();
        let due = self.due.iter().take_while(|(at, _)| *at <= now_ms);
        due.map(|(_, id)| *id).collect()
    }

    /// Retention has looked at it, and does so again then, unless it changes.
    pub(super) fn look_again(&mut self, id: PartitionId, at_ms: Option<i64>) {
        self.index();
        if let Some(row) = self.rows.get_mut(&id) {
            shift(
                &mut self.due,
                id,
                [std::mem::replace(&mut row.due_ms, at_ms), at_ms],
            );
        }
    }

    /// The index, once those that may have changed are where they belong.
    fn index(&mut self) -> &Index {
        while let Some(id) = self.touched.pop() {
            let Some(row) = self.rows.get_mut(&id) else {
                continue;
            };
            row.touched = false;
            let before = std::mem::replace(&mut row.place, Place::of(&row.replica));
            self.index.shift(id, [&before, &row.place]);
            if !row.replica.log().is_unused() {
                shift(
                    &mut self.due,
                    id,
                    [row.due_ms.replace(i64::MIN), Some(i64::MIN)],
                );
            }
        }
        &self.index
    }

    /// Panics if an invariant is broken of one of so many replicas from there on. Returns the last of them, unless the
    /// last of all was reached.
    pub(super) fn check_from(&self, from: Bound<PartitionId>, count: usize) -> Option<PartitionId> {
        let rows = self.rows.range((from, Bound::Unbounded)).take(count);
        let checked = rows.inspect(|(id, row)| {
            row.replica.check();
            row.check_place(**id);
        });
        let (last, _) = checked.last()?;
        (Some(last) != self.rows.keys().next_back()).then_some(*last)
    }

    /// Panics if a partition is not where it belongs.
    pub(super) fn check(&self) {
        let mut again = Index::default();
        for (id, row) in &self.rows {
            row.check_place(*id);
            again.shift(*id, [&Place::default(), &row.place]);
        }
        assert_eq!(self.index, again, "partitions are miscounted");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{build_batch, parse_header, BatchSpec};
    use crate::ids::Uuid;

    fn id(index: u32) -> PartitionId {
        let topic = Uuid([1; 16]);
        PartitionId { topic, index }
    }

    /// Partition 0 needs block 5, and partition 1 needs block 3.
    fn two() -> Hosted {
        let mut hosted = Hosted::default();
        for (index, block) in [(0, 5), (1, 3)] {
            let mut log = Log::empty(id(index), Uuid([2; 16]), String::new());
            log.begins_in(block);
            hosted.insert(log);
        }
        assert_eq!(hosted.oldest_block(), Some(3));
        hosted
    }

    #[test]
    fn a_partition_counts_by_what_it_needs_now() {
        let mut hosted = two();
        if let Some(log) = hosted.log_mut(&id(1)) {
            log.checkpoint(1);
            log.needs_block(9);
        }
        assert_eq!(hosted.oldest_block(), Some(5));
        assert_eq!(*hosted.unlisted(), ByBlock::from([(5, id(0)), (9, id(1))]));
        hosted.remove(&id(0));
        assert_eq!(hosted.oldest_block(), Some(9));
        assert!(hosted.unwritten().is_empty());
        hosted.check();
    }

    /// Any client can have batches refused under ids of its own making while the disk is full.
    #[test]
    fn refusals_are_bounded_over_all_partitions_and_the_latest_stay() {
        let mut hosted = two();
        for producer_id in 0..1_000 {
            let spec = BatchSpec {
                timestamp: 0,
                producer_id,
                producer_epoch: 0,
                base_sequence: 0,
            };
            let head = parse_header(&build_batch(spec, &[(None, b"x")])).expect("a batch");
            let log = hosted.log_mut(&id(producer_id as u32 % 2));
            log.expect("hosted").refuse(&head);
            assert!(!hosted.bound(0, 100), "no producer is forgotten for them");
        }
        let kept: Vec<usize> = hosted.logs().map(Log::refusals).collect();
        assert!(matches!(kept[..], [45..=50, 45..=51]), "{kept:?}");
        hosted.check();
    }

    #[test]
    #[should_panic(expected = "is misplaced")]
    fn checks_of_a_few_come_to_each_in_turn() {
        let mut hosted = two();
        assert_eq!(hosted.check_from(Bound::Excluded(id(0)), 1), None);
        if let Some(row) = hosted.rows.get_mut(&id(1)) {
            row.replica.log_mut().needs_block(1);
        }
        assert_eq!(hosted.check_from(Bound::Unbounded, 1), Some(id(0)));
        hosted.check_from(Bound::Excluded(id(0)), 1);
    }

    #[test]
    #[should_panic(expected = "is misplaced")]
    fn a_change_that_was_not_noted_is_seen() {
        let mut hosted = two();
        if let Some(row) = hosted.rows.get_mut(&id(1)) {
            row.replica.log_mut().needs_block(1);
        }
        hosted.check();
    }
}
