//! Decides when to wake a fetch that waits for `min_bytes`.
//!
//! A fetch is woken only when enough bytes have been committed that it may be complete. Waking it after every batch
//! would read the same records again and again.
//!
//! A fetch can wait on several shards, and none knows what the others have. Each waits for its share of the missing
//! bytes: when all together have enough, at least one has its share.
//!
//! While an open transaction holds a partition's last stable offset, only a marker wakes its read_committed fetches.

use std::collections::BTreeSet;

use crate::dense::DenseMap;
use crate::ids::{Caller, PartitionId};
use crate::requests::isolation::Isolation;

/// One waiting fetch.
#[derive(Clone, Debug)]
struct Waiter {
    partitions: Vec<PartitionId>,
    isolation: Isolation,
    /// The bytes that wake the fetch, less those that were read or have been committed since.
    missing: i64,
    /// The current round has read what there was.
    read: bool,
    /// The high watermark moved before the round had read.
    moved: bool,
}

/// A partition that some fetches wait for.
#[derive(Clone, Debug, Default)]
struct Watched {
    fetches: BTreeSet<Caller>,
    /// Bytes appended since the high watermark last moved. They count for all of these fetches.
    appended: u64,
    /// The last stable offset cannot move before a marker is appended.
    is_held: bool,
}

/// Fetches that wait for partitions of this shard.
#[derive(Clone, Debug, Default)]
pub struct FetchWaiters {
    of_partition: DenseMap<PartitionId, Watched>,
    of_fetch: DenseMap<Caller, Waiter>,
}

impl FetchWaiters {
    /// Counts the entries of both tables.
    pub fn len(&self) -> usize {
        self.of_partition.len() + self.of_fetch.len()
    }

    pub fn forget(&mut self, fetch: Caller) {
        let interest = self.of_fetch.remove(&fetch);
        for id in interest.map_or(Vec::new(), |interest| interest.partitions) {
            if let Some(watched) = self.of_partition.get_mut(&id) {
                watched.fetches.remove(&fetch);
                if watched.fetches.is_empty() {
                    self.of_partition.remove(&id);
                }
            }
        }
    }

    /// Counts appended bytes, which take effect when the high watermark moves.
    pub fn appended(&mut self, id: PartitionId, bytes: u64) {
        if let Some(watched) = self.of_partition.get_mut(&id) {
            watched.appended += bytes;
        }
    }

    /// Records that the last stable offsets of these watched partitions wait for a marker that is not appended yet.
    pub fn hold(&mut self, ids: &[PartitionId]) {
        for id in ids {
            if let Some(watched) = self.of_partition.get_mut(id) {
                watched.is_held = true;
            }
        }
    }

    /// Like [`FetchWaiters::appended`], for a marker.
    pub fn marker_appended(&mut self, id: PartitionId, bytes: u64) {
        if let Some(watched) = self.of_partition.get_mut(&id) {
            watched.appended += bytes;
            watched.is_held = false;
        }
    }

    /// The high watermark has moved. Returns the fetches that may now have enough.
    pub fn moved(&mut self, id: PartitionId) -> Vec<Caller> {
        let mut due = Vec::new();
        let Some(watched) = self.of_partition.get_mut(&id) else {
            return due;
        };
        let appended = std::mem::take(&mut watched.appended);
        for fetch in &watched.fetches {
            let Some(interest) = self.of_fetch.get_mut(fetch) else {
                continue;
            };
            interest.missing = interest.missing.saturating_sub_unsigned(appended);
            if watched.is_held && interest.isolation == Isolation::ReadCommitted {
                continue;
            }
            if interest.missing <= 0 {
                due.push(*fetch)
            } else {
                interest.moved |= !interest.read
            }
        }
        due
    }

    /// Records what a round has read. Returns true if the fetch may already have enough, because the round found more
    /// than expected or the high watermark moved meanwhile.
    pub fn read(&mut self, fetch: Caller, enough: u64, bytes: u64) -> bool {
        let Some(interest) = self.of_fetch.get_mut(&fetch) else {
            return false;
        };
        interest.read = true;
        interest.missing = interest.missing.saturating_sub_unsigned(bytes);
        let appended = appended_to(&self.of_partition, &interest.partitions);
        let missing = interest.missing.saturating_sub_unsigned(appended);
        bytes >= enough || (interest.moved && missing <= 0)
    }

    /// Makes a fetch wait for `enough` bytes in these partitions. `hidden` bytes are appended but not yet visible.
    pub fn register(
        &mut self,
        fetch: Caller,
        partitions: Vec<PartitionId>,
        enough: u64,
        hidden: u64,
        isolation: Isolation,
    ) {
        // The previous round may have waited for other partitions.
        self.forget(fetch);
        // Earlier appends are part of `hidden`, and would count twice when the high watermark moves.
        let appended = appended_to(&self.of_partition, &partitions);
        for id in &partitions {
            let watched = self.of_partition.get_or_default(*id);
            watched.fetches.insert(fetch);
        }
        let missing = i64::try_from(enough).unwrap_or(i64::MAX);
        let missing = missing.saturating_sub_unsigned(hidden);
        let interest = Waiter {
            partitions,
            isolation,
            missing: missing.saturating_add_unsigned(appended),
            read: false,
            moved: false,
        };
        self.of_fetch.insert(fetch, interest);
    }

    /// Makes a fetch, if it still waits, wait for one more partition, all of whose batches were visible until now.
    pub fn watch(&mut self, fetch: Caller, id: PartitionId) {
        if let Some(waiter) = self.of_fetch.get_mut(&fetch)
            && self.of_partition.get_or_default(id).fetches.insert(fetch)
        {
            waiter.partitions.push(id);
        }
    }

    /// Whether this fetch waits, and not for this partition.
    pub fn ignores(&self, fetch: Caller, id: PartitionId) -> bool {
        let waiter = self.of_fetch.get(&fetch);
        waiter.is_some_and(|it| !it.partitions.contains(&id))
    }

    /// Fetches that wait for this partition.
    pub fn of(&self, id: PartitionId) -> Vec<Caller> {
        let watched = self.of_partition.get(&id);
        watched.map_or(Vec::new(), |it| it.fetches.iter().copied().collect())
    }
}

/// Bytes appended to these partitions that their waiting fetches have not counted yet.
fn appended_to(of: &DenseMap<PartitionId, Watched>, partitions: &[PartitionId]) -> u64 {
    let watched = partitions.iter().filter_map(|id| of.get(id));
    watched.map(|watched| watched.appended).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{ShardId, Uuid};

    /// One fetch that waits for 100 bytes of two partitions.
    fn waiting(missing: i64) -> (FetchWaiters, [PartitionId; 2]) {
        let ids = [0, 1].map(|index| PartitionId {
            topic: Uuid([1; 16]),
            index,
        });
        let mut fetch_waiters = FetchWaiters::default();
        for id in ids {
            let watched = Watched {
                fetches: BTreeSet::from([FETCH]),
                ..Watched::default()
            };
            fetch_waiters.of_partition.insert(id, watched);
        }
        let interest = Waiter {
            partitions: ids.to_vec(),
            isolation: Isolation::ReadCommitted,
            missing,
            read: false,
            moved: false,
        };
        fetch_waiters.of_fetch.insert(FETCH, interest);
        (fetch_waiters, ids)
    }

    const FETCH: Caller = Caller {
        shard: ShardId(1),
        token: 7,
    };

    #[test]
    fn a_fetch_is_due_once_enough_can_be_seen() {
        let (mut fetch_waiters, [first, second]) = waiting(100);
        assert!(!fetch_waiters.read(FETCH, 100, 40));
        fetch_waiters.appended(first, 30);
        assert_eq!(fetch_waiters.moved(first), []);
        fetch_waiters.appended(second, 30);
        assert_eq!(fetch_waiters.moved(second), [FETCH], "40, 30 and 30");
        fetch_waiters.forget(FETCH);
        assert_eq!(
            (fetch_waiters.len(), fetch_waiters.moved(second)),
            (0, vec![])
        );
    }

    #[test]
    fn only_a_marker_wakes_a_fetch_that_an_open_transaction_holds() {
        let (mut fetch_waiters, [first, _]) = waiting(100);
        fetch_waiters.hold(&[first]);
        fetch_waiters.appended(first, 500);
        assert_eq!(fetch_waiters.moved(first), []);
        assert!(!fetch_waiters.read(FETCH, 100, 0));
        fetch_waiters.marker_appended(first, 1);
        assert_eq!(fetch_waiters.moved(first), [FETCH]);
    }

    #[test]
    fn what_moved_while_there_was_something_to_read_is_not_missed() {
        let (mut fetch_waiters, [first, _]) = waiting(100);
        fetch_waiters.appended(first, 60);
        assert_eq!(
            fetch_waiters.moved(first),
            [],
            "it is not known what was read"
        );
        assert!(fetch_waiters.read(FETCH, 100, 40));
        // The high watermark has not moved, so the appended bytes are not visible.
        let (mut fetch_waiters, [first, _]) = waiting(100);
        fetch_waiters.appended(first, 60);
        assert!(!fetch_waiters.read(FETCH, 100, 40));
        assert_eq!(fetch_waiters.moved(first), [FETCH]);
        // The round finds more than the previous one.
        let (mut fetch_waiters, _) = waiting(100);
        assert!(fetch_waiters.read(FETCH, 100, 100));
    }
}
