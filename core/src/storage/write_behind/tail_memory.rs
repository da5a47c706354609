//! The memory of tails (`Limits::tail_bytes`): they are written behind before the ring needs it, and producers wait when that does
//! not keep up.
//!
//! Tails that a round leaves out do not count until the next: those that are small, not committed, or cannot be written. So they hold
//! up nobody and begin no rounds, and only the ring bounds them.
//!
//! Departure from the issue that asked for it: no tail is evicted and read back from the ring. It has to be written behind anyway.

use crate::config::Config;
use crate::log::Log;
use crate::storage::Storage;
use crate::turn::Turn;

/// A tail of less than this part of the memory is left out: thousands of partitions would be written a few pages at a time.
const SMALLEST_PART: u64 = 256;

impl Storage {
    fn counted_bytes(&self) -> u64 {
        self.tail_bytes - self.left_out_bytes
    }

    /// Begin a round of write-behind once half of the memory is taken; the other half fills meanwhile. If this turn began
    /// `between_rounds`, it joins what the ring has begun since.
    pub(in crate::storage) fn free_memory(&mut self, turn: &mut Turn, between_rounds: bool) {
        let (all, most) = (self.replicas.tails().1, turn.config.limits.tail_bytes);
        (self.tail_bytes, self.left_out_bytes) = (all, self.left_out_bytes.min(all));
        let is_able =
            between_rounds && self.may_start_job(turn) && turn.has_metadata() && !self.stopping;
        if self.counted_bytes() < most / 2 || !is_able {
            return;
        }
        if !self.unsynced.is_empty() {
            // Only what is durable is written behind.
            self.flush_at = Some(turn.now.mono);
        }
        let failing = self.failing.iter().filter_map(|id| self.replicas.log(id));
        self.left_out_bytes = failing.map(Log::tail_bytes).sum();
        for (_, id) in self.replicas.unwritten().clone() {
            let Some(log) = self
                .replicas
                .log(&id)
                .filter(|_| !self.failing.contains(&id))
            else {
                continue;
            };
            // That takes no time, so the younger half stays for consumers that are a little behind.
            if log.can_list_extents() {
                self.list_through(turn, id, log.tail_middle());
                self.left_out_bytes += self.replicas.log(&id).map_or(0, Log::tail_bytes);
                self.tail_bytes = self.replicas.tails().1;
                continue;
            }
            let (bytes, jobs) = (log.tail_bytes(), self.jobs);
            let [stable, durable] = [log.stable_end(), log.durable_end()]
                .map(|end| bytes - log.below(end).hidden_bytes());
            if stable >= most / SMALLEST_PART && self.may_start_job(turn) {
                self.start_job(turn, id);
            }
            self.left_out_bytes += if self.jobs > jobs {
                durable - stable
            } else {
                bytes
            };
        }
    }

    /// A client's batch is to wait: for the ring, or for the end of a round of write-behind. Connections that ask for much leave
    /// memory to the others. A full disk is told at once.
    pub fn batch_must_wait(&self, config: &Config, bytes: usize, large: bool) -> bool {
        let most = config.limits.tail_bytes * if large { 1 } else { 2 };
        (self.jobs > 0 && self.counted_bytes() >= most && !self.disk_full)
            || self.must_wait(config, bytes, large)
    }
}
