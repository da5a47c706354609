//! Batches that wait for room in the journal: those of connections that ask for little, and of others.
//!
//! The two kinds take turns, by bytes. Those that ask for much leave some room to the others, so where there is
//! too little for one kind the other goes on meanwhile.

use crate::ids::ConnId;
use crate::requests::fair_queue::{FairQueue, Weighted, QUANTUM_BYTES};
use crate::requests::pending::Batch;

/// Both kinds, by connection.
#[derive(Clone, Debug, Default)]
pub struct BlockedBatches {
    small_requests: FairQueue<Batch>,
    large_requests: FairQueue<Batch>,
    /// It is the turn of those that ask for much.
    large_is_next: bool,
    /// Bytes that have gone on in this turn.
    begun: usize,
}

impl BlockedBatches {
    fn of(&mut self, large: bool) -> &mut FairQueue<Batch> {
        match large {
            true => &mut self.large_requests,
            false => &mut self.small_requests,
        }
    }

    /// One more; `large` if its connection asks for much. What it asked for before goes with it, in its order.
    pub fn push(&mut self, conn: ConnId, large: bool, batch: Batch) {
        if large {
            let before = self.small_requests.take(conn);
            self.large_requests.push(conn, before);
        }
        self.of(large).push(conn, [batch]);
    }

    /// A batch of this connection waits among those of large asks.
    pub fn holds_large(&self, conn: ConnId) -> bool {
        self.large_requests.has(conn)
    }

    /// Others of its kind wait, or such as go before it.
    pub fn has_precedence(&self, large: bool) -> bool {
        !self.small_requests.is_empty() || (large && !self.large_requests.is_empty())
    }

    /// The next of each kind, in the order of their turns.
    pub fn fronts(&self) -> impl Iterator<Item = (bool, &Batch)> {
        let kinds = [self.large_is_next, !self.large_is_next].into_iter();
        kinds.filter_map(|large| {
            let of = if large {
                &self.large_requests
            } else {
                &self.small_requests
            };
            Some((large, of.front()?))
        })
    }

    /// The next of this kind goes on.
    pub fn pop(&mut self, large: bool) -> Option<Batch> {
        let batch = self.of(large).pop();
        if large == self.large_is_next {
            self.begun += batch.as_ref().map_or(0, Batch::bytes);
            if self.begun >= QUANTUM_BYTES || self.of(large).is_empty() {
                (self.large_is_next, self.begun) = (!large, 0);
            }
        }
        batch
    }

    /// How many there are.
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
        // The first of them waited already when its connection asked for much.
        (0..3).for_each(|slot| blocked.push(ConnId(1), slot > 0, Batch::sized(slot, 1 << 20)));
        assert!(blocked.small_requests.is_empty());
        let mut order = Vec::new();
        for _ in 0..9 {
            blocked.push(ConnId(2), false, Batch::sized(9, QUANTUM_BYTES));
            let (large, _) = blocked.fronts().next().expect("two wait");
            order.extend(blocked.pop(large).map(|batch| batch.at.slot));
        }
        assert_eq!(order, [9, 0, 9, 1, 9, 2, 9, 9, 9]);
        // There is no room for it: the others go on, and it is still its turn.
        blocked.push(ConnId(1), true, Batch::sized(3, 1 << 20));
        let first = |blocked: &BlockedBatches| blocked.fronts().next().map(|(large, _)| large);
        assert_eq!(first(&blocked), Some(true));
        assert!(blocked.pop(false).is_some());
        assert_eq!(first(&blocked), Some(true));
        assert_eq!(blocked.len(), 3);
    }
}
