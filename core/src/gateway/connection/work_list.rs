//! Connections with something to do, and those that wait for room.

use std::collections::VecDeque;

use crate::ids::ConnId;

/// Connections with something to do.
#[derive(Clone, Debug, Default)]
pub struct WorkList {
    /// These may begin a call now.
    pub(in crate::gateway) ready: VecDeque<ConnId>,
    /// The next call of these waits for room: for fetched records, for other answers.
    pub(in crate::gateway) fetches: Waiting,
    pub(in crate::gateway) replies: Waiting,
    /// The next call of these has a large answer.
    pub(in crate::gateway) large: Waiting,
    /// One with a large answer has begun in this turn.
    pub(in crate::gateway) began_large: bool,
    /// Bytes that the answers of calls which the ledger works on may hold: many can begin before one is
    /// answered, and what they answer is no matter of what they hold.
    pub(in crate::gateway) response_reserved: u64,
    /// All shards were last told that heartbeats cannot pass here.
    pub(in crate::gateway) is_congested: bool,
}

/// What a call's answer needs.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum ResponseClass {
    Fetch,
    Small,
    Large,
}

/// How a connection's next call goes on.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Admission {
    Begins,
    /// It stands among those that wait for room.
    WaitsForMemory,
    /// It is looked at again when the socket has taken something.
    WaitsForSocket,
}

/// For whom there is room.
#[derive(Clone, Copy, Debug)]
pub struct Capacity {
    pub proven: bool,
    pub others: bool,
}

impl Capacity {
    /// There is some for a connection that has shown that it reads, or for one that has not.
    pub fn of(self, proven: bool) -> bool {
        match proven {
            true => self.proven,
            false => self.others,
        }
    }
}

/// Connections that wait for the same room.
#[derive(Clone, Debug, Default)]
pub struct Waiting {
    /// Those that have shown that they read.
    proven: VecDeque<ConnId>,
    others: VecDeque<ConnId>,
    /// The newest of the others was the last.
    newest: bool,
    /// One of the others is next.
    others_next: bool,
}

impl Waiting {
    pub fn push(&mut self, conn: ConnId, proven: bool) {
        match proven {
            true => self.proven.push_back(conn),
            false => self.others.push_back(conn),
        }
    }

    /// The next, where there is room for these kinds: they take turns, or those that always have another call
    /// to make would keep all others out.
    pub fn pop(&mut self, capacity: Capacity) -> Option<ConnId> {
        let proven = capacity.proven && !self.proven.is_empty();
        let others = capacity.others && !self.others.is_empty() && (!proven || self.others_next);
        self.others_next = proven && !others;
        if others {
            self.newest = !self.newest;
            return match self.newest {
                true => self.others.pop_back(),
                false => self.others.pop_front(),
            };
        }
        match proven {
            true => self.proven.pop_front(),
            false => None,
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

    /// Rows, for reports.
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
        // Whoever had a turn has another call to make.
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
