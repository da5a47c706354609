//! The purgatory: fetches that wait for records, and group requests that wait for other members.
//!
//! Parked requests are many and may wait long, so they have their own pool and cannot keep out requests that could be
//! served now. A parked request responds early when that pool is full, or when it blocks scarce memory.

use std::collections::BTreeSet;

use super::in_flight::Awaited;
use crate::gateway::connection::state::Connection;
use crate::gateway::{Gateway, Purgatory};
use crate::pools::Pools;
use crate::time::Instant;
use crate::turn::Turn;

/// The most group requests that an eviction skips, which bounds its time.
const SPARED_MAX: usize = 64;

impl Purgatory {
    pub fn len(&self) -> usize {
        self.waiting.len() + self.blocking.len()
    }

    pub fn contains(&self, token: u64) -> bool {
        self.waiting.contains(&token)
    }

    /// Notes that a request has arrived on a connection with these in-flight requests.
    pub fn queued_behind(&mut self, open: &BTreeSet<u64>) {
        let purgatory = open.iter().filter(|token| self.waiting.contains(token));
        self.blocking.extend(purgatory);
    }
}

impl Gateway {
    /// Parks a request. If the pool is full, the oldest ones respond with what there is. One always stays.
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
        while !self.pools.parked.has_space() && self.purgatory.waiting.len() > 1 {
            if let Some(first) = self.first_to_evict(turn) {
                self.evict(turn, first);
            }
        }
        // Only this request is checked, because scanning all of them each time would take the whole turn.
        if self.purgatory.blocking.contains(&token) && self.blocks_scarce_memory(token) {
            self.evict(turn, token);
        }
    }

    /// Returns the oldest parked request, but skips group requests that hold up to half of the pool. An early response to
    /// a JoinGroup or a SyncGroup restarts its rebalance, so under steady fetches the rebalance would never end.
    fn first_to_evict(&self, turn: &Turn) -> Option<u64> {
        let (waiting, mut spared_bytes) = (&self.purgatory.waiting, 0);
        let mut is_spared = |token: &u64| {
            let in_flight = &self.in_flight[token];
            spared_bytes += in_flight.held;
            matches!(in_flight.awaits, Awaited::Groups(_))
                && spared_bytes <= turn.config.limits.parked_bytes / 2
        };
        let unspared = waiting.iter().take(SPARED_MAX).find(|it| !is_spared(it));
        unspared.or(waiting.first()).copied()
    }

    /// Moves a request's bytes back to the pool of running requests.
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

    /// Under memory pressure, makes parked requests respond if requests behind them hold the scarce memory. Kafka does
    /// not need this, as it reads nothing behind a waiting fetch.
    pub fn evict_blocking(&mut self, turn: &mut Turn) {
        let pools = [
            &self.pools.requests,
            &self.pools.produces,
            &self.pools.frames,
        ];
        if self.purgatory.blocking.is_empty() || !pools.iter().any(|pool| pool.is_nearly_full()) {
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

    /// Whether requests behind this one hold memory of a nearly full pool.
    fn blocks_scarce_memory(&self, token: u64) -> bool {
        let pools = &self.pools;
        let in_flight = self.in_flight.get(&token);
        let connection = in_flight.and_then(|in_flight| self.conns.get(&in_flight.conn));
        connection.is_some_and(|connection| {
            pools.requests.is_nearly_full() && connection.has_waiting(false)
                || pools.produces.is_nearly_full() && connection.has_waiting(true)
                || pools.frames.is_nearly_full() && connection.has_whole_request()
        })
    }

    /// Makes a parked request respond early.
    fn evict(&mut self, turn: &mut Turn, token: u64) {
        self.purgatory.last_eviction = Some((turn.now.mono, self.pools));
        self.unpark(token);
        self.respond_now(turn, token);
    }

    pub fn last_eviction(&self) -> Option<(Instant, Pools)> {
        self.purgatory.last_eviction
    }

    /// Panics unless every parked request has a live connection, every parked fetch has a deadline, and the pool counts
    /// their bytes.
    pub fn check_parked(&self) {
        let purgatory = self.purgatory.waiting.iter();
        let held: u64 = purgatory
            .map(|token| {
                let in_flight = &self.in_flight[token];
                let (last, gone) = match &in_flight.awaits {
                    Awaited::Fetch(it) => (it.last, it.gone),
                    Awaited::Share(it) => (it.last, it.gone),
                    Awaited::Groups(groups)
                        if groups.is_parked && !self.conns[&in_flight.conn].gone =>
                    {
                        return in_flight.held;
                    }
                    _ => panic!("{in_flight:?} is parked"),
                };
                let is_set = |at| self.request_deadlines.contains(at, *token);
                assert!(
                    last || in_flight.deadline.is_some_and(is_set),
                    "a fetch waits without a deadline"
                );
                assert!(
                    gone || !self.conns[&in_flight.conn].gone,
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
