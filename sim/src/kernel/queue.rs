//! The event queue: a heap of small keys, and a slab in which the events stay in place.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// An event's due time, its insertion number, and its slot.
type Key = (u64, u64, usize);

/// A queue that yields events by time, and events with equal times in insertion order.
#[derive(Clone, Debug)]
pub struct Queue<T> {
    heap: BinaryHeap<Reverse<Key>>,
    slots: Vec<Option<T>>,
    free: Vec<usize>,
    added: u64,
}

impl<T> Default for Queue<T> {
    fn default() -> Queue<T> {
        Queue {
            heap: BinaryHeap::new(),
            slots: Vec::new(),
            free: Vec::new(),
            added: 0,
        }
    }
}

impl<T> Queue<T> {
    /// Adds an event that is due at `at_us`.
    pub fn push(&mut self, at_us: u64, event: T) {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() - 1
        });
        self.slots[slot] = Some(event);
        self.heap.push(Reverse((at_us, self.added, slot)));
        self.added += 1;
    }

    /// Returns the time at which the first event is due.
    pub fn next_us(&self) -> Option<u64> {
        self.heap.peek().map(|Reverse((at_us, ..))| *at_us)
    }

    /// Returns the first event, so that a test can tamper with it.
    #[cfg(test)]
    pub fn first_mut(&mut self) -> Option<&mut T> {
        let Reverse((.., slot)) = self.heap.peek()?;
        self.slots[*slot].as_mut()
    }

    /// Removes the first event, and returns it with its time.
    pub fn pop(&mut self) -> Option<(u64, T)> {
        let Reverse((at_us, _, slot)) = self.heap.pop()?;
        self.free.push(slot);
        Some((at_us, self.slots[slot].take()?))
    }

    /// Returns all events in order.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.keys()
            .filter_map(|(.., slot)| self.slots[slot].as_ref())
    }

    /// Removes the events for which `wanted` holds, given their time, and returns them in order.
    pub fn take(&mut self, wanted: impl Fn(u64, &T) -> bool) -> Vec<T> {
        let mut taken = Vec::new();
        for (at_us, _, slot) in self.keys() {
            if let Some(event) = self.slots[slot].take_if(|event| wanted(at_us, event)) {
                taken.push(event);
                self.free.push(slot);
            }
        }
        self.heap
            .retain(|Reverse((.., slot))| self.slots[*slot].is_some());
        taken
    }

    fn keys(&self) -> std::vec::IntoIter<Key> {
        let mut keys: Vec<Key> = self.heap.iter().map(|key| key.0).collect();
        keys.sort();
        keys.into_iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_come_by_time_and_then_as_they_were_added() {
        let mut queue = Queue::default();
        for (at_us, event) in [(9, 'e'), (5, 'b'), (1, 'a'), (5, 'X'), (2, 'Y'), (8, 'Z')] {
            queue.push(at_us, event);
        }
        assert_eq!(queue.pop(), Some((1, 'a')));
        assert_eq!(
            queue.take(|at_us, event| at_us < 8 && event.is_uppercase()),
            ['Y', 'X']
        );
        // These events reuse freed slots.
        queue.push(5, 'c');
        queue.push(5, 'd');
        assert_eq!((queue.next_us(), queue.slots.len()), (Some(5), 6));
        assert_eq!(queue.iter().collect::<String>(), "bcdZe");
        let rest = std::iter::from_fn(|| queue.pop()).map(|(_, event)| event);
        assert_eq!(rest.collect::<String>(), "bcdZe");
    }
}
