//! A table of deadlines. The core has no ticks: whatever waits for a time has an entry in such a table.

use std::collections::BTreeSet;

use crate::time::Instant;

/// Things by when they are due, and by what they are where that is the same.
#[derive(Clone, Debug)]
pub(crate) struct Timers<K>(BTreeSet<(Instant, K)>);

impl<K: Ord> Default for Timers<K> {
    fn default() -> Timers<K> {
        Timers(BTreeSet::new())
    }
}

impl<K: Ord> Timers<K> {
    /// It is due then.
    pub fn set(&mut self, at: Instant, what: K) {
        self.0.insert((at, what));
    }

    /// What was to be due then is not any more.
    pub fn cancel(&mut self, at: Instant, what: K) {
        self.0.remove(&(at, what));
    }

    /// It is due at another time than before, or only one of the two.
    pub fn shift(&mut self, from: Option<Instant>, to: Option<Instant>, what: K) {
        if from == to {
            return;
        }
        // The row keeps its key, and the new one is dropped: its memory is in the cache for whoever allocates next.
        let what = match from {
            Some(at) => {
                let row = (at, what);
                self.0.take(&row).unwrap_or(row).1
            }
            None => what,
        };
        self.0.extend(to.map(|at| (at, what)));
    }

    /// This is set for that time.
    pub fn contains(&self, at: Instant, what: K) -> bool {
        self.0.contains(&(at, what))
    }

    /// The first, and when it is due.
    pub fn first(&self) -> Option<&(Instant, K)> {
        self.0.first()
    }

    /// When the first is due.
    pub fn next(&self) -> Option<Instant> {
        self.0.first().map(|(at, _)| *at)
    }

    /// Something is due.
    pub fn is_due(&self, now: Instant) -> bool {
        self.next().is_some_and(|at| at <= now)
    }

    /// Take the first of those that are due.
    pub fn pop_due(&mut self, now: Instant) -> Option<K> {
        if self.is_due(now) {
            self.0.pop_first().map(|(_, what)| what)
        } else {
            None
        }
    }

    /// Take all, due or not.
    pub fn take(&mut self) -> impl Iterator<Item = K> + use<K> {
        std::mem::take(&mut self.0)
            .into_iter()
            .map(|(_, what)| what)
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.0.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_due_comes_in_order_and_nothing_else() {
        let mut timers = Timers::default();
        for (at, what) in [(5, 'b'), (9, 'd'), (5, 'a'), (7, 'c')] {
            timers.set(Instant(at), what);
        }
        timers.cancel(Instant(7), 'c');
        assert_eq!((timers.next(), timers.len()), (Some(Instant(5)), 3));
        assert!(!timers.is_due(Instant(4)));
        let due: Vec<char> = std::iter::from_fn(|| timers.pop_due(Instant(8))).collect();
        assert_eq!(due, ['a', 'b']);
        assert_eq!(timers.take().collect::<Vec<_>>(), ['d']);
        assert_eq!(timers.len(), 0);
    }
}
