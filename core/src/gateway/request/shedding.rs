//! Cancels the queued CPU jobs of requests that hold scarce request memory.
//!
//! Compressed batches and timestamp lookups wait for CPU jobs, and their requests hold pool memory meanwhile. A batch
//! of 12 KB can take a second, so 128 of them could block every other producer for minutes. When a pool is nearly full,
//! a request that has waited long for a heavy job gets REQUEST_TIMED_OUT. Light jobs cost in proportion to their bytes,
//! and are not shed. A batch that waits for a partition below its min ISR gets the same error.

use std::ops::Bound;

use super::in_flight::Awaited;
use crate::contract::ShardMessage;
use crate::gateway::Gateway;
use crate::turn::Turn;

impl Gateway {
    /// Cancels the request's queued jobs on all shards.
    pub fn cancel_queued_jobs(&mut self, turn: &mut Turn, token: u64) {
        turn.broadcast(&ShardMessage::Cancel { token });
    }

    /// Sheds the requests that have waited too long, if their pool is nearly full or the shard is stopping.
    pub fn shed_requests(&mut self, turn: &mut Turn, stopping: bool) {
        self.shedding.again_at = None;
        let pools = [self.pools.requests, self.pools.produces];
        for (nth, pool) in pools.into_iter().enumerate() {
            if !pool.is_nearly_full() && !stopping {
                continue;
            }
            let mut late = Vec::new();
            let from = Bound::Included(self.shedding.before[nth]);
            for (token, in_flight) in self.in_flight.iter_from(from) {
                let at = in_flight
                    .begun
                    .plus_millis(turn.config.limits.pressed_stall_ms);
                if at > turn.now.mono {
                    let again = self.shedding.again_at.get_or_insert(at);
                    *again = at.min(*again);
                    break;
                }
                self.shedding.before[nth] = token + 1;
                if usize::from(in_flight.produce) == nth
                    && matches!(in_flight.awaits, Awaited::Partitions { .. })
                {
                    late.push(*token);
                }
            }
            for token in late {
                turn.broadcast(&ShardMessage::Hurry { token });
            }
            self.shed_blocking(turn, nth == 1);
        }
    }

    /// Also sheds slow requests of the other kind, if requests queued behind them hold the scarce memory.
    fn shed_blocking(&mut self, turn: &mut Turn, produce: bool) {
        let most_ms = turn.config.limits.pressed_stall_ms;
        if self.shedding.blocking_at <= turn.now.mono {
            let blocked = self.conns.values().filter(|connection| {
                connection.running > 0
                    && connection.running_produce != produce
                    && connection.has_waiting(produce)
            });
            let late = |token: &&u64| {
                let in_flight = self.in_flight.get(token);
                in_flight.is_some_and(|in_flight| {
                    let parts = matches!(in_flight.awaits, Awaited::Partitions { .. });
                    parts && in_flight.begun.plus_millis(most_ms) <= turn.now.mono
                })
            };
            let blocking = blocked.flat_map(|connection| &connection.open).filter(late);
            let blocking: Vec<u64> = blocking.copied().collect();
            for token in blocking {
                turn.broadcast(&ShardMessage::Hurry { token });
            }
            self.shedding.blocking_at = turn.after_ms(most_ms);
        }
        let again = self
            .shedding
            .again_at
            .get_or_insert(self.shedding.blocking_at);
        *again = self.shedding.blocking_at.min(*again);
    }
}
