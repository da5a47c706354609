//! The partitions hosted here, and by what they hold up in the journal: a turn asks who needs the oldest
//! block and whether anything is being written behind, and must not look at every partition for it.

use std::collections::{BTreeMap, BTreeSet};

use crate::ids::PartitionId;
use crate::log::{Job, Log};
use crate::partition::Replica;
use crate::time::Instant;

/// Partitions by the oldest block that each needs.
pub type ByBlock = BTreeSet<(u64, PartitionId)>;

/// Replicas of one shard.
#[derive(Clone, Debug, Default)]
pub struct Hosted {
    rows: BTreeMap<PartitionId, Row>,
    /// Whose place may have changed since the last question.
    touched: Vec<PartitionId>,
    /// How many partitions need each block, and none before it.
    needed: BTreeMap<u64, usize>,
    /// With nothing on its way: those that a manifest alone moves on, and those with batches to be written.
    listed: ByBlock,
    unwritten: ByBlock,
    writing: usize,
    at_work: usize,
    /// Rows of segments that are loaded, and whose they are: those that nobody has read for longest first.
    loaded: usize,
    by_loaded: BTreeSet<(Instant, PartitionId)>,
}

#[derive(Clone, Debug)]
struct Row {
    replica: Replica,
    touched: bool,
    place: Place,
}

impl Row {
    /// The replica, to be changed: its place may change with it.
    fn touch(&mut self, id: PartitionId, touched: &mut Vec<PartitionId>) -> &mut Replica {
        if !std::mem::replace(&mut self.touched, true) {
            touched.push(id);
        }
        &mut self.replica
    }
}

/// What a partition counts as.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Place {
    /// The oldest block that it needs; 0 if none.
    block: u64,
    idle: bool,
    unwritten: bool,
    writing: bool,
    at_work: bool,
    /// Rows of its segments that are loaded, and when some were last read.
    loaded: (usize, Instant),
}

impl Place {
    fn of(replica: &Replica) -> Place {
        let log = replica.log();
        Place {
            block: log.oldest_seq(),
            idle: log.is_idle(),
            unwritten: log.tail().len() > log.passed(),
            writing: matches!(log.job(), Some(Job::Looking(_) | Job::Writing { .. })),
            at_work: log.is_writing(),
            loaded: (log.loaded_rows(), log.rows_read_at()),
        }
    }
}

impl Hosted {
    /// A partition's log.
    pub fn log(&self, id: &PartitionId) -> Option<&Log> {
        self.get(id).map(Replica::log)
    }

    /// The same, to be changed.
    pub fn log_mut(&mut self, id: &PartitionId) -> Option<&mut Log> {
        self.get_mut(id).map(Replica::log_mut)
    }

    pub fn logs(&self) -> impl Iterator<Item = &Log> {
        self.values().map(Replica::log)
    }

    /// A partition's replica.
    pub fn get(&self, id: &PartitionId) -> Option<&Replica> {
        self.rows.get(id).map(|row| &row.replica)
    }

    /// The same, to be changed.
    pub fn get_mut(&mut self, id: &PartitionId) -> Option<&mut Replica> {
        let row = self.rows.get_mut(id)?;
        Some(row.touch(*id, &mut self.touched))
    }

    /// Host a partition, in place of what was there of it.
    pub fn insert(&mut self, id: PartitionId, replica: Replica) {
        self.remove(&id);
        self.get_or_insert(id, || replica);
    }

    /// A partition's replica, this one if there is none.
    pub fn get_or_insert(
        &mut self,
        id: PartitionId,
        new: impl FnOnce() -> Replica,
    ) -> &mut Replica {
        let row = self.rows.entry(id).or_insert_with(|| Row {
            replica: new(),
            touched: false,
            place: Place::default(),
        });
        row.touch(id, &mut self.touched)
    }

    /// Host it no more.
    pub fn remove(&mut self, id: &PartitionId) -> Option<Replica> {
        let row = self.rows.remove(id)?;
        self.count(*id, row.place, false);
        Some(row.replica)
    }

    pub fn values(&self) -> impl Iterator<Item = &Replica> {
        self.rows.values().map(|row| &row.replica)
    }

    /// All of them, to be changed: only for what is done once in a while.
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut Replica> {
        let touched = &mut self.touched;
        let rows = self.rows.iter_mut();
        rows.map(|(id, row)| row.touch(*id, touched))
    }

    pub fn keys(&self) -> impl Iterator<Item = PartitionId> + '_ {
        self.rows.keys().copied()
    }

    /// Those between these two, both included.
    pub fn between(
        &self,
        from: PartitionId,
        to: PartitionId,
    ) -> impl Iterator<Item = PartitionId> + '_ {
        self.rows.range(from..=to).map(|(id, _)| *id)
    }

    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// The oldest block that any of them needs.
    pub fn oldest_block(&mut self) -> Option<u64> {
        self.place();
        self.needed.first_key_value().map(|(block, _)| *block)
    }

    /// Partitions with nothing on its way that a manifest alone moves on from their blocks.
    pub fn listed(&mut self) -> &ByBlock {
        self.place();
        &self.listed
    }

    /// Partitions with nothing on its way whose batches must be written behind first.
    pub fn unwritten(&mut self) -> &ByBlock {
        self.place();
        &self.unwritten
    }

    /// Some write-behind has writes on their way, or looks through its folder first.
    pub fn any_writing(&mut self) -> bool {
        self.place();
        self.writing > 0
    }

    /// Some write-behind has not come to its manifest yet.
    pub fn any_at_work(&mut self) -> bool {
        self.place();
        self.at_work > 0
    }

    /// Keep no more rows of segments in memory than this. Where there are, an eighth goes.
    pub fn bound_rows(&mut self, most: usize) {
        self.place();
        let most = if self.loaded > most {
            most / 8 * 7
        } else {
            most
        };
        while self.loaded > most {
            let Some((_, id)) = self.by_loaded.first().copied() else {
                return;
            };
            if let Some(replica) = self.get_mut(&id) {
                replica.log_mut().forget_rows();
            }
            self.place();
        }
    }

    /// Put those that may have changed where they belong.
    fn place(&mut self) {
        while let Some(id) = self.touched.pop() {
            let Some(row) = self.rows.get_mut(&id) else {
                continue;
            };
            row.touched = false;
            let now = Place::of(&row.replica);
            let before = std::mem::replace(&mut row.place, now);
            if before != now {
                self.count(id, before, false);
                self.count(id, now, true);
            }
        }
    }

    fn count(&mut self, id: PartitionId, place: Place, here: bool) {
        let count = |of: &mut usize, counts: bool| match here {
            true => *of += usize::from(counts),
            false => *of -= usize::from(counts),
        };
        count(&mut self.writing, place.writing);
        count(&mut self.at_work, place.at_work);
        let (loaded, read_at) = place.loaded;
        if loaded > 0 {
            let row = (read_at, id);
            match here {
                true => (self.loaded, _) = (self.loaded + loaded, self.by_loaded.insert(row)),
                false => (self.loaded, _) = (self.loaded - loaded, self.by_loaded.remove(&row)),
            }
        }
        if place.block == 0 {
            return;
        }
        let needed = self.needed.entry(place.block).or_default();
        count(needed, true);
        if *needed == 0 {
            self.needed.remove(&place.block);
        }
        let set = match place.unwritten {
            true => &mut self.unwritten,
            false => &mut self.listed,
        };
        match here && place.idle {
            true => set.insert((place.block, id)),
            false => set.remove(&(place.block, id)),
        };
    }

    /// Panics if a partition is not where it belongs.
    pub fn check(&self) {
        let mut again = Hosted::default();
        for (id, row) in &self.rows {
            assert!(
                row.touched || row.place == Place::of(&row.replica),
                "{id:?} is misplaced"
            );
            again.count(*id, row.place, true);
        }
        let all = |it: &Hosted| (it.writing, it.at_work, it.loaded, it.needed.clone());
        assert_eq!(all(self), all(&again), "partitions are miscounted");
        assert_eq!(self.by_loaded, again.by_loaded, "rows are miscounted");
        assert_eq!(self.listed, again.listed, "idle ones are misplaced");
        assert_eq!(self.unwritten, again.unwritten, "idle ones are misplaced");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Uuid;

    fn id(index: u32) -> PartitionId {
        let topic = Uuid([1; 16]);
        PartitionId { topic, index }
    }

    /// Partition 0 needs block 5, and partition 1 needs block 3.
    fn two() -> Hosted {
        let mut hosted = Hosted::default();
        for (index, block) in [(0, 5), (1, 3)] {
            let log = Log::empty(id(index), Uuid([2; 16]), String::new());
            hosted.insert(id(index), Replica::new(log.created(block, 0)));
        }
        assert_eq!(hosted.oldest_block(), Some(3));
        hosted
    }

    #[test]
    fn a_partition_counts_by_what_it_needs_now() {
        let mut hosted = two();
        if let Some(log) = hosted.log_mut(&id(1)) {
            log.begins_in(9);
            log.manifest_staged();
        }
        assert_eq!(hosted.oldest_block(), Some(5));
        assert_eq!(*hosted.listed(), ByBlock::from([(5, id(0))]));
        hosted.remove(&id(0));
        assert_eq!(hosted.oldest_block(), Some(9));
        assert!(hosted.listed().is_empty());
        hosted.check();
    }

    #[test]
    #[should_panic(expected = "is misplaced")]
    fn a_change_that_was_not_noted_is_seen() {
        let mut hosted = two();
        if let Some(row) = hosted.rows.get_mut(&id(1)) {
            row.replica.log_mut().begins_in(9);
        }
        hosted.check();
    }
}
