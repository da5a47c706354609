//! The queues of connections that can start a request, or that wait for memory to do so.
//!
//! A *proven reader* is a connection that has read several responses, each before its next request. It may use the part of
//! a pool that is kept from clients which might never read.

use std::collections::VecDeque;

use crate::ids::ConnId;

/// The connections that have queued requests.
#[derive(Clone, Debug, Default)]
pub struct WorkList {
    /// Connections that may start a request now.
    pub(in crate::gateway) ready: VecDeque<ConnId>,
    /// Connections that wait for memory: for a fetch, and for a small response.
    pub(in crate::gateway) fetches: Waiting,
    pub(in crate::gateway) replies: Waiting,
    /// Connections whose next request has a large response.
    pub(in crate::gateway) large: Waiting,
    /// A request with a large response has started in this turn.
    pub(in crate::gateway) began_large: bool,
    /// Bytes reserved for responses that other shards build. Many such requests can start before the first responds,
    /// and a small request can have a large response.
    pub(in crate::gateway) response_reserved: u64,
    /// The congestion that was last reported to all shards.
    pub(in crate::gateway) is_congested: bool,
}

/// The pool that a response is charged to.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum ResponseClass {
    Fetch,
    Small,
    Large,
}

/// Whether a connection's next request starts.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Admission {
    Begins,
    WaitsForMemory,
    WaitsForSocket,
}

/// Whether there is memory for proven readers, and for other connections.
#[derive(Clone, Copy, Debug)]
pub struct Capacity {
    pub proven: bool,
    pub others: bool,
}

impl Capacity {
    pub fn of(self, proven: bool) -> bool {
        if proven { self.proven } else { self.others }
    }
}

/// Connections that wait for memory in one pool.
#[derive(Clone, Debug, Default)]
pub struct Waiting {
    /// Proven readers.
    proven: VecDeque<ConnId>,
    others: VecDeque<ConnId>,
    /// The last connection taken from `others` was the newest.
    newest: bool,
    others_next: bool,
}

impl Waiting {
    pub fn push(&mut self, conn: ConnId, proven: bool) {
        if proven {
            self.proven.push_back(conn)
        } else {
            self.others.push_back(conn)
        }
    }

    /// Takes the next connection that has memory. The two kinds alternate, or busy proven readers would starve the
    /// others.
    pub fn pop(&mut self, capacity: Capacity) -> Option<ConnId> {
        let proven = capacity.proven && !self.proven.is_empty();
        let others = capacity.others && !self.others.is_empty() && (!proven || self.others_next);
        self.others_next = proven && !others;
        if others {
            self.newest = !self.newest;
            return if self.newest {
                self.others.pop_back()
            } else {
                self.others.pop_front()
            };
        }
        if proven {
            self.proven.pop_front()
        } else {
            None
        }
    }

    pub fn any(&self, capacity: Capacity) -> bool {
        (capacity.proven && !self.proven.is_empty()) || (capacity.others && !self.others.is_empty())
    }

    pub fn is_empty(&self) -> bool {
        self.proven.is_empty() && self.others.is_empty()
    }
}

impl WorkList {
    pub fn waiting(&mut self, class: ResponseClass) -> &mut Waiting {
        match class {
            ResponseClass::Fetch => &mut self.fetches,
            ResponseClass::Small => &mut self.replies,
            ResponseClass::Large => &mut self.large,
        }
    }

    pub fn len(&self) -> usize {
        let waiting = [&self.fetches, &self.replies, &self.large].into_iter();
        let waiting = waiting.map(|conns| conns.proven.len() + conns.others.len());
        self.ready.len() + waiting.sum::<usize>()
    }

    pub fn is_empty(&self) -> bool {
        let waiting = [&self.fetches, &self.replies, &self.large];
        self.ready.is_empty() && waiting.into_iter().all(Waiting::is_empty)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn those_that_have_read_much_do_not_keep_others_out() {
        let mut waiting = Waiting::default();
        (0..4).for_each(|conn| waiting.push(ConnId(conn), true));
        (10..13).for_each(|conn| waiting.push(ConnId(conn), false));
        let all = Capacity {
            proven: true,
            others: true,
        };
        let mut order = Vec::new();
        // Every connection that had its turn queues again.
        for _ in 0..4 {
            let next = waiting.pop(all).expect("one waits");
            order.push(next.0);
            waiting.push(next, next.0 < 10);
        }
        assert_eq!(order, [0, 12, 1, 10]);
        let kept_back = Capacity {
            others: false,
            ..all
        };
        let only = |waiting: &mut Waiting, capacity| waiting.pop(capacity).map(|conn| conn.0);
        let order: Vec<_> = (0..5).map(|_| only(&mut waiting, kept_back)).collect();
        assert_eq!(order, [Some(2), Some(3), Some(0), Some(1), None]);
        assert_eq!((0..4).filter(|_| waiting.pop(all).is_some()).count(), 3);
        assert!(waiting.is_empty());
    }
}
