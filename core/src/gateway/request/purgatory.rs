//! Fetches that wait for records, and members of groups that wait for others. They are many and may wait long, so they have a pool of their own: what
//! they hold must not keep requests out that could be answered now.

use std::collections::BTreeSet;

use super::in_flight::Awaited;
use crate::gateway::connection::state::Connection;
use crate::gateway::Gateway;
use crate::turn::Turn;

/// Fetches that wait, by the tokens of their calls: the one that came first is the first.
#[derive(Clone, Debug, Default)]
pub struct Purgatory {
    waiting: BTreeSet<u64>,
    /// Those of them with other calls behind them on their connections.
    blocking: BTreeSet<u64>,
}

impl Purgatory {
    /// Rows, for reports.
    pub fn len(&self) -> usize {
        self.waiting.len() + self.blocking.len()
    }

    pub fn contains(&self, token: u64) -> bool {
        self.waiting.contains(&token)
    }

    /// A call was heard on a connection with these open ones.
    pub fn queued_behind(&mut self, open: &BTreeSet<u64>) {
        let purgatory = open.iter().filter(|token| self.waiting.contains(token));
        self.blocking.extend(purgatory);
    }
}

impl Gateway {
    /// A fetch has too little and waits. Where all that wait hold too much, those that came first answer
    /// with what there is; the last one stays in any case.
    pub fn park(&mut self, turn: &mut Turn, token: u64) {
        let Some(in_flight) = self.in_flight.get(&token) else {
            return;
        };
        let held = in_flight.held;
        let more =
            |connection: &Connection| connection.has_queued() || connection.has_whole_request();
        if self.conns.get(&in_flight.conn).is_some_and(more) {
            self.purgatory.blocking.insert(token);
        }
        if self.purgatory.waiting.insert(token) {
            self.pools.requests.give(held);
            self.pools.parked.take(held);
        }
        while !self.pools.parked.has_room() && self.purgatory.waiting.len() > 1 {
            if let Some(first) = self.purgatory.waiting.first().copied() {
                self.evict(turn, first);
            }
        }
        // Where many wait, going through all of them each time would take all there is of the turn.
        if self.purgatory.blocking.contains(&token) && self.blocks_scarce_memory(token) {
            self.evict(turn, token);
        }
    }

    /// A fetch waits no longer: it is one of the requests again.
    pub fn unpark(&mut self, token: u64) {
        if !self.purgatory.waiting.remove(&token) {
            return;
        }
        self.purgatory.blocking.remove(&token);
        if let Some(in_flight) = self.in_flight.get(&token) {
            self.pools.parked.give(in_flight.held);
            self.pools.requests.take(in_flight.held);
        }
    }

    /// Where a pool of requests is nearly used up, fetches that wait before calls that hold some of it
    /// answer with what there is, also before one that is not decoded. Kafka reads no call behind a fetch that
    /// waits.
    pub fn evict_blocking(&mut self, turn: &mut Turn) {
        let pools = [
            &self.pools.requests,
            &self.pools.produces,
            &self.pools.frames,
        ];
        if !pools.iter().any(|pool| pool.is_pressed()) {
            return;
        }
        let blocking = self.purgatory.blocking.iter().copied();
        let blocking: Vec<u64> = blocking
            .filter(|token| self.blocks_scarce_memory(*token))
            .collect();
        for token in blocking {
            self.evict(turn, token);
        }
    }

    /// What comes behind this fetch on its connection holds some of a pool that is nearly used up.
    fn blocks_scarce_memory(&self, token: u64) -> bool {
        let pools = &self.pools;
        let in_flight = self.in_flight.get(&token);
        let connection = in_flight.and_then(|in_flight| self.conns.get(&in_flight.conn));
        connection.is_some_and(|connection| {
            pools.requests.is_pressed() && connection.has_waiting(false)
                || pools.produces.is_pressed() && connection.has_waiting(true)
                || pools.frames.is_pressed() && connection.has_whole_request()
        })
    }

    /// A fetch that waits answers with what there is, for the sake of others.
    fn evict(&mut self, turn: &mut Turn, token: u64) {
        self.unpark(token);
        self.respond_now(turn, token);
    }

    /// Parked are fetches, each for a limited time and for somebody, and the pool holds what they hold.
    pub fn check_parked(&self) {
        let purgatory = self.purgatory.waiting.iter();
        let held: u64 = purgatory
            .map(|token| {
                let in_flight = &self.in_flight[token];
                let fetch = match &in_flight.awaits {
                    Awaited::Fetch(fetch) => fetch,
                    Awaited::Groups(groups)
                        if groups.is_parked && !self.conns[&in_flight.conn].gone =>
                    {
                        return in_flight.held
                    }
                    _ => panic!("{in_flight:?} is parked"),
                };
                let is_set = |at| self.request_deadlines.contains(at, *token);
                assert!(
                    fetch.last || in_flight.deadline.is_some_and(is_set),
                    "a fetch waits without a deadline"
                );
                assert!(
                    fetch.gone || !self.conns[&in_flight.conn].gone,
                    "a fetch waits for a connection that is gone"
                );
                in_flight.held
            })
            .sum();
        assert_eq!(
            held,
            self.pools.parked.held(),
            "parked bytes are miscounted"
        );
    }
}
