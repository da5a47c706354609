//! Queues the batches that wait for journal space, in two classes: those of small requests and those of large ones.
//!
//! The classes take turns by bytes. Large requests must leave some journal space to small ones, so one class can
//! proceed while the other is still blocked. A stream of small requests could keep it so for ever. Once they have
//! written as many bytes as the next large batch has, that batch may use their space, and they wait for it.

use crate::ids::ConnId;
use crate::requests::fair_queue::{FairQueue, QUANTUM_BYTES, Weighted};
use crate::requests::pending::Batch;

/// The blocked batches of both classes, by connection.
#[derive(Clone, Debug, Default)]
pub struct BlockedBatches {
    small_requests: FairQueue<Batch>,
    large_requests: FairQueue<Batch>,
    large_is_next: bool,
    /// Bytes that the current class has taken in its turn.
    begun: usize,
    /// The bytes that small requests have written while large ones waited, less those that the large ones have written.
    lead: usize,
}

impl BlockedBatches {
    fn of(&mut self, large: bool) -> &mut FairQueue<Batch> {
        if large {
            &mut self.large_requests
        } else {
            &mut self.small_requests
        }
    }

    /// Queues a batch. A `large` one moves its connection's earlier batches to the large class, to keep their order.
    pub fn push(&mut self, conn: ConnId, large: bool, batch: Batch) {
        if large {
            let before = self.small_requests.take(conn);
            self.large_requests.push(conn, before);
        }
        self.of(large).push(conn, [batch]);
    }

    /// Whether this connection has a batch in the large class.
    pub fn holds_large(&self, conn: ConnId) -> bool {
        self.large_requests.has(conn)
    }

    /// Whether a new batch of this class must queue behind waiting ones.
    pub fn has_precedence(&self, large: bool) -> bool {
        !self.small_requests.is_empty()
            || (large && !self.large_requests.is_empty())
            || self.is_large_due()
    }

    /// Whether the next large batch goes before all small ones.
    pub fn is_large_due(&self) -> bool {
        self.large_requests
            .front()
            .is_some_and(|it| QUANTUM_BYTES + it.bytes() <= self.lead)
    }

    /// Counts a batch of a small request that is written.
    pub fn passed(&mut self, batch: &Batch) {
        if !self.large_requests.is_empty() {
            self.lead += batch.bytes();
        }
    }

    /// The next batch of each class, with the class whose turn it is first.
    pub fn fronts(&self) -> impl Iterator<Item = (bool, &Batch)> {
        let kinds = [self.large_is_next, !self.large_is_next].into_iter();
        kinds
            .filter(|large| *large || !self.is_large_due())
            .filter_map(|large| {
                let of = if large {
                    &self.large_requests
                } else {
                    &self.small_requests
                };
                Some((large, of.front()?))
            })
    }

    /// Takes the next batch of this class.
    pub fn pop(&mut self, large: bool) -> Option<Batch> {
        let batch = self.of(large).pop()?;
        if self.large_requests.is_empty() {
            self.lead = 0;
        } else if large {
            self.lead = self.lead.saturating_sub(batch.bytes());
        } else {
            self.passed(&batch);
        }
        if large == self.large_is_next {
            self.begun += batch.bytes();
            if self.begun >= QUANTUM_BYTES || self.of(large).is_empty() {
                (self.large_is_next, self.begun) = (!large, 0);
            }
        }
        Some(batch)
    }

    pub fn len(&self) -> usize {
        self.small_requests.len() + self.large_requests.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_kinds_go_on_though_one_always_has_more() {
        let mut blocked = BlockedBatches::default();
        // The first batch was already blocked when its connection sent a large request.
        (0..3).for_each(|slot| blocked.push(ConnId(1), slot > 0, Batch::sized(slot, 1 << 20)));
        assert!(blocked.small_requests.is_empty());
        let mut order = Vec::new();
        for _ in 0..9 {
            blocked.push(ConnId(2), false, Batch::sized(9, QUANTUM_BYTES));
            let (large, _) = blocked.fronts().next().expect("two wait");
            order.extend(blocked.pop(large).map(|batch| batch.at.slot));
        }
        assert_eq!(order, [9, 0, 9, 1, 9, 2, 9, 9, 9]);
        // The large batch does not fit. Small ones proceed, and it keeps its turn.
        blocked.push(ConnId(1), true, Batch::sized(3, 1 << 20));
        let first = |blocked: &BlockedBatches| blocked.fronts().next().map(|(large, _)| large);
        assert_eq!(first(&blocked), Some(true));
        assert!(blocked.pop(false).is_some());
        assert_eq!(first(&blocked), Some(true));
        assert_eq!(blocked.len(), 3);
    }
}
