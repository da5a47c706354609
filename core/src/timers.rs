//! A table of deadlines. The core has no ticks: whatever waits for a time has an entry in such a table.

use std::collections::BTreeSet;

use crate::time::Instant;

/// Timers ordered by deadline, and then by key.
#[derive(Clone, Debug)]
pub(crate) struct Timers<K>(BTreeSet<(Instant, K)>);

impl<K: Ord> Default for Timers<K> {
    fn default() -> Timers<K> {
        Timers(BTreeSet::new())
    }
}

impl<K: Ord> Timers<K> {
    /// Sets a timer for this key.
    pub fn set(&mut self, at: Instant, what: K) {
        self.0.insert((at, what));
    }

    /// Cancels the timer with this deadline and key.
    pub fn cancel(&mut self, at: Instant, what: K) {
        self.0.remove(&(at, what));
    }

    /// Moves a timer from one deadline to another. `None` means that the timer is not set.
    pub fn shift(&mut self, from: Option<Instant>, to: Option<Instant>, what: K) {
        if from == to {
            return;
        }
        // Keeps the stored key and drops the new one, whose memory is still in the CPU cache for the next allocation.
        let what = match from {
            Some(at) => {
                let row = (at, what);
                self.0.take(&row).unwrap_or(row).1
            }
            None => what,
        };
        self.0.extend(to.map(|at| (at, what)));
    }

    /// Whether a timer has this deadline and key.
    pub fn contains(&self, at: Instant, what: K) -> bool {
        self.0.contains(&(at, what))
    }

    /// Returns the earliest timer.
    pub fn first(&self) -> Option<&(Instant, K)> {
        self.0.first()
    }

    /// Returns the earliest deadline.
    pub fn next(&self) -> Option<Instant> {
        self.0.first().map(|(at, _)| *at)
    }

    /// Whether any timer is due.
    pub fn is_due(&self, now: Instant) -> bool {
        self.next().is_some_and(|at| at <= now)
    }

    /// Removes the earliest timer if it is due, and returns its key.
    pub fn pop_due(&mut self, now: Instant) -> Option<K> {
        if self.is_due(now) {
            self.0.pop_first().map(|(_, what)| what)
        } else {
            None
        }
    }

    /// Removes all timers, and returns their keys.
    pub fn take(&mut self) -> impl Iterator<Item = K> + use<K> {
        std::mem::take(&mut self.0)
            .into_iter()
            .map(|(_, what)| what)
    }

    /// Returns the number of timers.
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
