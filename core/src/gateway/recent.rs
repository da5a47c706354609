//! A set that forgets its oldest entries.

use std::collections::BTreeSet;

/// The set keeps at least this many of the newest entries, and at most twice as many.
const KEPT: usize = 32_768;

#[derive(Clone, Debug)]
pub struct RecentSet<T> {
    newer: BTreeSet<T>,
    older: BTreeSet<T>,
}

impl<T: Ord> RecentSet<T> {
    pub fn new() -> Self {
        RecentSet {
            newer: BTreeSet::new(),
            older: BTreeSet::new(),
        }
    }

    pub fn insert(&mut self, entry: T) {
        if self.newer.len() == KEPT {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(entry);
    }

    /// Returns whether the set had the entry.
    pub fn remove(&mut self, entry: &T) -> bool {
        self.newer.remove(entry) | self.older.remove(entry)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_newest_entries_stay() {
        let mut set = RecentSet::new();
        (0..=2 * KEPT).for_each(|it| set.insert(it));
        assert_eq!(
            [KEPT - 1, KEPT, KEPT, 2 * KEPT].map(|it| set.remove(&it)),
            [false, true, false, true]
        );
    }
}
