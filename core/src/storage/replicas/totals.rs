//! Sums and orderings over all replicas of a shard. Every turn asks which replica needs the oldest journal block and
//! whether a write-behind is running, and must not visit every replica to find out.

use std::collections::BTreeSet;

use crate::ids::PartitionId;
use crate::log::Job;
use crate::partition::Replica;
use crate::time::Instant;

/// Partitions in the order of a journal block that each one needs.
pub type ByBlock = BTreeSet<(u64, PartitionId)>;

/// The aggregate of every replica's [`Summary`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Totals {
    pub(super) needed: ByBlock,
    pub(super) uncheckpointed: ByBlock,
    pub(super) unwritten: ByBlock,
    pub(super) uncommitted: ByBlock,
    pub(super) suspected: BTreeSet<PartitionId>,
    pub(super) faulty: BTreeSet<PartitionId>,
    /// The write-behind jobs that the round's sync waits for.
    pub(super) writing: usize,
    pub(super) closed_segments: usize,
    pub(super) tail_batches: usize,
    pub(super) tail_bytes: usize,
    /// Entries of the producer tables.
    pub(super) producers: Counted,
    /// See [`Log::awaited_retries`].
    pub(super) retries: Counted,
    /// Batch index entries in memory.
    pub(super) cached: usize,
    /// The partitions that cache index entries, least recently read first.
    pub(super) by_last_read: BTreeSet<(Instant, PartitionId)>,
}

/// A count per partition, with the sum.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Counted {
    pub(super) sum: usize,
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

    /// The partition with the highest count, if the sum exceeds `max`.
    pub fn most_beyond(&self, max: usize) -> Option<PartitionId> {
        let most = (self.sum > max).then(|| self.by_count.last())?;
        most.map(|(_, id)| *id)
    }
}

/// Moves a partition from one key of a set to another. `None` means that it is not in the set.
#[inline]
pub fn shift<K: Ord>(
    set: &mut BTreeSet<(K, PartitionId)>,
    id: PartitionId,
    [from, to]: [Option<K>; 2],
) {
    // Few changes of a replica move it, so only the comparison is inlined.
    #[cold]
    fn replace<T: Ord>(set: &mut BTreeSet<T>, old: Option<T>, new: Option<T>) {
        old.map(|it| set.remove(&it));
        set.extend(new);
    }
    if from != to {
        replace(set, from.map(|key| (key, id)), to.map(|key| (key, id)));
    }
}

impl Totals {
    pub fn shift(&mut self, id: PartitionId, summaries: [&Summary; 2]) {
        let add = |sum: &mut usize, [from, to]: [usize; 2]| *sum = *sum + to - from;
        add(&mut self.writing, summaries.map(|it| it.writing.into()));
        add(
            &mut self.closed_segments,
            summaries.map(|it| it.closed_segments),
        );
        add(&mut self.tail_batches, summaries.map(|it| it.tail_batches));
        add(&mut self.tail_bytes, summaries.map(|it| it.tail_bytes));
        self.producers.shift(id, summaries.map(|it| it.producers));
        self.retries.shift(id, summaries.map(|it| it.retries));
        add(&mut self.cached, summaries.map(|it| it.cached));
        let flag = |set: &mut BTreeSet<_>, flags: [bool; 2]| match flags {
            [false, true] => drop(set.insert(id)),
            [true, false] => drop(set.remove(&id)),
            _ => {}
        };
        flag(&mut self.suspected, summaries.map(|it| it.is_suspected));
        flag(&mut self.faulty, summaries.map(|it| it.is_faulty));
        shift(&mut self.needed, id, summaries.map(|it| it.needed));
        shift(
            &mut self.uncheckpointed,
            id,
            summaries.map(|it| it.uncheckpointed),
        );
        shift(&mut self.unwritten, id, summaries.map(|it| it.unwritten));
        shift(
            &mut self.uncommitted,
            id,
            summaries.map(|it| it.unwritten.filter(|_| it.is_uncommitted)),
        );
        shift(
            &mut self.by_last_read,
            id,
            summaries.map(|it| (it.cached > 0).then_some(it.last_read)),
        );
    }
}

/// What one replica contributes to the [`Totals`].
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Summary {
    /// The oldest block that the log needs.
    needed: Option<u64>,
    /// The oldest block that its next manifest would free.
    uncheckpointed: Option<u64>,
    /// The journal block with the first batch of its tail, unless that tail is being written behind or carried forward.
    unwritten: Option<u64>,
    /// The first batch of the tail is not committed, so nothing can be written behind.
    is_uncommitted: bool,
    is_suspected: bool,
    is_faulty: bool,
    /// Its job is not ready for the round's sync: it still scans for orphan files, or writes segments.
    writing: bool,
    closed_segments: usize,
    tail_batches: usize,
    tail_bytes: usize,
    producers: usize,
    retries: usize,
    /// Batch index entries in memory.
    cached: usize,
    last_read: Instant,
}

impl Summary {
    pub fn of(replica: &Replica) -> Summary {
        let log = replica.log();
        Summary {
            needed: log.oldest_seq(),
            uncheckpointed: log.uncheckpointed_seq(),
            unwritten: log.tail_seq().filter(|_| log.is_idle()),
            is_uncommitted: (log.tail().front()).is_some_and(|it| it.row.next > log.committed()),
            is_suspected: log.suspected().is_some(),
            is_faulty: !log.faulty().is_empty(),
            writing: matches!(log.job(), Some(Job::Looking(_) | Job::Writing { .. })),
            closed_segments: log.segments().len().saturating_sub(1),
            tail_batches: log.tail().len(),
            tail_bytes: log.tail_bytes() as usize,
            producers: log.evictable_producers(),
            retries: log.awaited_retries(),
            cached: log.cached_index_pages().map(<[_]>::len).sum(),
            last_read: log.index_read_at(),
        }
    }
}
