//! Fetches that wait for records, and members of groups that wait for others. They are many and may wait long, so they have a pool of their own: what
//! they hold must not keep requests out that could be answered now.

use super::call::Awaited;
use super::connection::Conn;
use super::Gateway;
use crate::turn::Turn;

impl Gateway {
    /// A fetch has too little and waits. Where all that wait hold too much, those that came first answer
    /// with what there is; the last one stays in any case.
    pub fn park(&mut self, turn: &mut Turn, token: u64) {
        let Some(call) = self.calls.get(&token) else {
            return;
        };
        let held = call.held;
        let more = |row: &Conn| row.has_calls() || row.has_whole_request();
        if self.conns.get(&call.conn).is_some_and(more) {
            self.parked.blocking.insert(token);
        }
        if self.parked.waiting.insert(token) {
            self.pools.requests.give(held);
            self.pools.parked.take(held);
        }
        while !self.pools.parked.has_room() && self.parked.waiting.len() > 1 {
            if let Some(first) = self.parked.waiting.first().copied() {
                self.give_way(turn, first);
            }
        }
        // Where many wait, going through all of them each time would take all there is of the turn.
        if self.parked.blocking.contains(&token) && self.is_in_the_way(token) {
            self.give_way(turn, token);
        }
    }

    /// A fetch waits no longer: it is one of the requests again.
    pub fn unpark(&mut self, token: u64) {
        if !self.parked.waiting.remove(&token) {
            return;
        }
        self.parked.blocking.remove(&token);
        if let Some(call) = self.calls.get(&token) {
            self.pools.parked.give(call.held);
            self.pools.requests.take(call.held);
        }
    }

    /// Where a pool of requests is nearly used up, fetches that wait before calls that hold some of it
    /// answer with what there is, also before one that is not decoded. Kafka reads no call behind a fetch that
    /// waits.
    pub fn let_pass(&mut self, turn: &mut Turn) {
        let pools = [
            &self.pools.requests,
            &self.pools.produces,
            &self.pools.frames,
        ];
        if !pools.iter().any(|pool| pool.is_pressed()) {
            return;
        }
        let blocking = self.parked.blocking.iter().copied();
        let blocking: Vec<u64> = blocking
            .filter(|token| self.is_in_the_way(*token))
            .collect();
        for token in blocking {
            self.give_way(turn, token);
        }
    }

    /// What comes behind this fetch on its connection holds some of a pool that is nearly used up.
    fn is_in_the_way(&self, token: u64) -> bool {
        let pools = &self.pools;
        let call = self.calls.get(&token);
        let row = call.and_then(|call| self.conns.get(&call.conn));
        row.is_some_and(|row| {
            pools.requests.is_pressed() && row.has_waiting(false)
                || pools.produces.is_pressed() && row.has_waiting(true)
                || pools.frames.is_pressed() && row.has_whole_request()
        })
    }

    /// A fetch that waits answers with what there is, for the sake of others.
    fn give_way(&mut self, turn: &mut Turn, token: u64) {
        self.unpark(token);
        self.give_up(turn, token);
    }

    /// Parked are fetches, each for a limited time and for somebody, and the pool holds what they hold.
    pub fn check_parked(&self) {
        let parked = self.parked.waiting.iter();
        let held: u64 = parked
            .map(|token| {
                let call = &self.calls[token];
                let fetch = match &call.awaits {
                    Awaited::Fetch(fetch) => fetch,
                    Awaited::Groups(groups) if groups.is_parked && !self.conns[&call.conn].gone => {
                        return call.held
                    }
                    _ => panic!("{call:?} is parked"),
                };
                let is_set = |at| self.call_deadlines.contains(at, *token);
                assert!(
                    fetch.last || call.deadline.is_some_and(is_set),
                    "a fetch waits without a deadline"
                );
                assert!(
                    fetch.gone || !self.conns[&call.conn].gone,
                    "a fetch waits for a connection that is gone"
                );
                call.held
            })
            .sum();
        assert_eq!(
            held,
            self.pools.parked.held(),
            "parked bytes are miscounted"
        );
    }
}
