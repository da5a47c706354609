//! What no job has begun with, for calls that hold others up.
//!
//! Compressed batches and lookups by time wait for CPU jobs, and their requests hold room in a pool
//! meanwhile. 12 KB can keep a job busy for a second: 128 such batches, and plain ones behind them, kept every
//! other client from producing for minutes. So where a pool is nearly used up, whoever has waited long for a
//! heavy job is told to try again later (REQUEST_TIMED_OUT), and who is gone waits for nothing. Light jobs are
//! in proportion to what was sent: those who wait for them wait for their turn.

use super::call::Awaited;
use super::Gateway;
use crate::contract::NeighbourMessage;
use crate::turn::Turn;

impl Gateway {
    /// What no job has begun with for this call is left, on all shards.
    pub fn leave_unbegun(&mut self, turn: &mut Turn, token: u64) {
        turn.tell_all(&NeighbourMessage::Cancel { token });
    }

    /// Where a pool of requests is nearly used up, or the shard is to stop, calls that have waited long do not
    /// wait for heavy jobs.
    pub fn hurry_calls(&mut self, turn: &mut Turn, stopping: bool) {
        self.hurried.again_at = None;
        let pools = [self.pools.requests, self.pools.produces];
        for (nth, pool) in pools.into_iter().enumerate() {
            if !pool.is_pressed() && !stopping {
                continue;
            }
            let mut late = Vec::new();
            for (token, call) in self.calls.range(self.hurried.before[nth]..) {
                let at = call.begun.plus_millis(turn.config.limits.pressed_stall_ms);
                if at > turn.now.mono {
                    let again = self.hurried.again_at.get_or_insert(at);
                    *again = at.min(*again);
                    break;
                }
                self.hurried.before[nth] = token + 1;
                if usize::from(call.produce) == nth
                    && matches!(call.awaits, Awaited::Partitions { .. })
                {
                    late.push(*token);
                }
            }
            for token in late {
                turn.tell_all(&NeighbourMessage::Hurry { token });
            }
            self.hurry_blocking(turn, nth == 1);
        }
    }

    /// Calls of the other kind hold some of the pool up as well: what was sent behind them.
    fn hurry_blocking(&mut self, turn: &mut Turn, produce: bool) {
        let most_ms = turn.config.limits.pressed_stall_ms;
        if self.hurried.blocking_at <= turn.now.mono {
            let blocked = self.conns.values().filter(|row| {
                row.running > 0 && row.running_produce != produce && row.has_waiting(produce)
            });
            let late = |token: &&u64| {
                let call = self.calls.get(token);
                call.is_some_and(|call| {
                    let parts = matches!(call.awaits, Awaited::Partitions { .. });
                    parts && call.begun.plus_millis(most_ms) <= turn.now.mono
                })
            };
            let blocking = blocked.flat_map(|row| &row.open).filter(late);
            let blocking: Vec<u64> = blocking.copied().collect();
            for token in blocking {
                turn.tell_all(&NeighbourMessage::Hurry { token });
            }
            self.hurried.blocking_at = turn.now.mono.plus_millis(most_ms);
        }
        let again = self
            .hurried
            .again_at
            .get_or_insert(self.hurried.blocking_at);
        *again = self.hurried.blocking_at.min(*again);
    }
}
