//! A queue in which connections take turns by bytes, and each keeps its own order.
//!
//! One request can name 49,000 partitions, and other connections must not wait for all of them.

use std::collections::VecDeque;

use super::pending::Batch;
use crate::contract::PartitionRequest;
use crate::dense::DenseMap;
use crate::ids::{ConnId, PartId, PartitionId};

/// A connection's turn ends after so many bytes.
pub const QUANTUM_BYTES: usize = 64 << 10;

/// The weight of an item in addition to its records.
const OVERHEAD_BYTES: usize = 1 << 10;

/// One part of a request: its id, its partition, and the operation.
pub type Queued = (PartId, PartitionId, PartitionRequest);

/// The weight of an operation in the queue.
pub fn bytes_of(what: &PartitionRequest) -> usize {
    OVERHEAD_BYTES
        + match what {
            PartitionRequest::Produce(records) => records.len(),
            _ => 0,
        }
}

/// An item of a [`FairQueue`].
pub trait Weighted {
    fn bytes(&self) -> usize;
}

impl Weighted for Queued {
    fn bytes(&self) -> usize {
        bytes_of(&self.2)
    }
}

impl Weighted for Batch {
    fn bytes(&self) -> usize {
        OVERHEAD_BYTES + self.records.len()
    }
}

/// The waiting items, by connection.
#[derive(Clone, Debug)]
pub struct FairQueue<T> {
    waiting: DenseMap<ConnId, VecDeque<T>>,
    /// The connections with waiting items, the next one first.
    order: VecDeque<ConnId>,
    /// Bytes that the first connection has taken in its turn.
    begun: usize,
}

impl<T> Default for FairQueue<T> {
    fn default() -> FairQueue<T> {
        FairQueue {
            waiting: DenseMap::default(),
            order: VecDeque::new(),
            begun: 0,
        }
    }
}

impl<T: Weighted> FairQueue<T> {
    pub fn push(&mut self, conn: ConnId, all: impl IntoIterator<Item = T>) {
        let mut all = all.into_iter().peekable();
        if all.peek().is_some() {
            let order = &mut self.order;
            let waiting = self.waiting.get_or_insert_with(conn, || {
                order.push_back(conn);
                VecDeque::with_capacity(all.size_hint().0)
            });
            waiting.extend(all);
        }
    }

    /// Whether this connection has waiting items.
    pub fn has(&self, conn: ConnId) -> bool {
        self.waiting.contains_key(&conn)
    }

    /// Removes all items of this connection.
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

    pub fn front(&self) -> Option<&T> {
        let first = self.order.front()?;
        self.waiting.get(first)?.front()
    }

    pub fn pop(&mut self) -> Option<T> {
        let conn = *self.order.front()?;
        let waiting = self.waiting.get_mut(&conn)?;
        let next = waiting.pop_front();
        self.begun += next.as_ref().map_or(0, T::bytes);
        if waiting.is_empty() {
            self.waiting.remove(&conn);
            self.order.pop_front();
            self.begun = 0;
        } else if self.begun >= QUANTUM_BYTES {
            self.order.rotate_left(1);
            self.begun = 0;
        }
        next
    }

    pub fn len(&self) -> usize {
        self.waiting.values().map(VecDeque::len).sum()
    }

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
        let mut queue = FairQueue::default();
        let parts = |request: u64, count: u32| {
            (0..count).map(move |slot| {
                let topic = Uuid([1; 16]);
                let id = PartitionId { topic, index: slot };
                (PartId { request, slot }, id, PartitionRequest::Delete(0))
            })
        };
        queue.push(ConnId(1), parts(0, 200));
        queue.push(ConnId(2), parts(1, 1));
        queue.push(ConnId(1), parts(2, 1));
        queue.push(ConnId(3), parts(3, 0));
        assert_eq!(queue.len(), 202);
        let order: Vec<(u64, u32)> = std::iter::from_fn(|| queue.pop())
            .map(|(at, ..)| (at.request, at.slot))
            .collect();
        let place = |part| order.iter().position(|it| *it == part);
        assert_eq!(place((1, 0)), Some(QUANTUM_BYTES / OVERHEAD_BYTES));
        assert_eq!(place((0, 199)), Some(200));
        assert_eq!(place((2, 0)), Some(201), "behind what was asked before");
        assert!(queue.is_empty());
    }

    #[test]
    fn a_large_batch_is_a_turn() {
        let mut queue = FairQueue::default();
        queue.push(
            ConnId(1),
            [Batch::sized(0, 1 << 20), Batch::sized(1, 1 << 20)],
        );
        queue.push(ConnId(2), [Batch::sized(2, 100), Batch::sized(3, 100)]);
        assert_eq!(queue.front().map(|batch| batch.at.slot), Some(0));
        let order = std::iter::from_fn(|| queue.pop()).map(|batch| batch.at.slot);
        assert_eq!(order.collect::<Vec<u32>>(), [0, 2, 3, 1]);
    }
}
