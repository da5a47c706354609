//! What connections wait for in turns: that what they ask of partitions begins, and that the journal has room
//! for their batches. One request may name 49,000 partitions: nobody waits for all of another's, and what one
//! connection asks is done in its order.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

use super::ask::Batch;
use crate::contract::PartitionRequest;
use crate::ids::{ConnId, PartitionId};

/// A connection's turn ends after so many bytes.
pub const BYTES_IN_TURN: usize = 64 << 10;

/// What each thing counts as beside its records.
const BYTES_EACH: usize = 1 << 10;

/// One partition of an ask: ask and slot, which partition, and what.
pub type Queued = ((u64, u32), PartitionId, PartitionRequest);

/// Bytes that something asked of a partition counts as.
pub fn bytes_of(what: &PartitionRequest) -> usize {
    BYTES_EACH
        + match what {
            PartitionRequest::Produce(records) => records.len(),
            _ => 0,
        }
}

/// Something that one waits for.
pub trait Waiting {
    /// Bytes that it counts as.
    fn bytes(&self) -> usize;
}

impl Waiting for Queued {
    fn bytes(&self) -> usize {
        bytes_of(&self.2)
    }
}

impl Waiting for Batch {
    fn bytes(&self) -> usize {
        BYTES_EACH + self.records.len()
    }
}

/// What has not begun, by connection.
#[derive(Clone, Debug)]
pub struct Turns<T> {
    waiting: BTreeMap<ConnId, VecDeque<T>>,
    /// The connections among them, the next one first.
    order: VecDeque<ConnId>,
    /// Bytes of the first one that have begun in this turn of it.
    begun: usize,
}

impl<T> Default for Turns<T> {
    fn default() -> Turns<T> {
        Turns {
            waiting: BTreeMap::new(),
            order: VecDeque::new(),
            begun: 0,
        }
    }
}

impl<T: Waiting> Turns<T> {
    /// More is asked for this connection.
    pub fn push(&mut self, conn: ConnId, all: impl IntoIterator<Item = T>) {
        let mut all = all.into_iter().peekable();
        if all.peek().is_some() {
            let order = &mut self.order;
            let waiting = self.waiting.entry(conn).or_insert_with(|| {
                order.push_back(conn);
                VecDeque::new()
            });
            waiting.extend(all);
        }
    }

    /// Something of this connection waits.
    pub fn has(&self, conn: ConnId) -> bool {
        self.waiting.contains_key(&conn)
    }

    /// Take all that waits for this connection.
    pub fn take(&mut self, conn: ConnId) -> VecDeque<T> {
        let Some(all) = self.waiting.remove(&conn) else {
            return VecDeque::new();
        };
        if self.order.front() == Some(&conn) {
            self.begun = 0;
        }
        self.order.retain(|other| *other != conn);
        all
    }

    /// What is next.
    pub fn front(&self) -> Option<&T> {
        let first = self.order.front()?;
        self.waiting.get(first)?.front()
    }

    /// Take what is next.
    pub fn pop(&mut self) -> Option<T> {
        let conn = *self.order.front()?;
        let Entry::Occupied(mut waiting) = self.waiting.entry(conn) else {
            return None;
        };
        let next = waiting.get_mut().pop_front();
        self.begun += next.as_ref().map_or(0, T::bytes);
        if waiting.get().is_empty() {
            waiting.remove();
            self.order.pop_front();
            self.begun = 0;
        } else if self.begun >= BYTES_IN_TURN {
            self.order.rotate_left(1);
            self.begun = 0;
        }
        next
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.waiting.values().map(VecDeque::len).sum()
    }

    /// None is left.
    pub fn is_empty(&self) -> bool {
        self.order.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Uuid;

    #[test]
    fn connections_take_turns_and_each_keeps_its_order() {
        let mut turns = Turns::default();
        let parts = |ask: u64, count: u32| {
            (0..count).map(move |slot| {
                let topic = Uuid([1; 16]);
                let id = PartitionId { topic, index: slot };
                ((ask, slot), id, PartitionRequest::Delete(0))
            })
        };
        turns.push(ConnId(1), parts(0, 200));
        turns.push(ConnId(2), parts(1, 1));
        turns.push(ConnId(1), parts(2, 1));
        turns.push(ConnId(3), parts(3, 0));
        assert_eq!(turns.len(), 202);
        let order: Vec<(u64, u32)> = std::iter::from_fn(|| turns.pop())
            .map(|part| part.0)
            .collect();
        let place = |part| order.iter().position(|it| *it == part);
        assert_eq!(place((1, 0)), Some(BYTES_IN_TURN / BYTES_EACH));
        assert_eq!(place((0, 199)), Some(200));
        assert_eq!(place((2, 0)), Some(201), "behind what was asked before");
        assert!(turns.is_empty());
    }

    #[test]
    fn a_large_batch_is_a_turn() {
        let mut turns = Turns::default();
        turns.push(
            ConnId(1),
            [Batch::sized(0, 1 << 20), Batch::sized(1, 1 << 20)],
        );
        turns.push(ConnId(2), [Batch::sized(2, 100), Batch::sized(3, 100)]);
        assert_eq!(turns.front().map(|batch| batch.slot), Some(0));
        let order = std::iter::from_fn(|| turns.pop()).map(|batch| batch.slot);
        assert_eq!(order.collect::<Vec<u32>>(), [0, 2, 3, 1]);
    }
}
