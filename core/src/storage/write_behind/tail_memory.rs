//! Bounds the memory of tails (`Limits::tail_bytes`). Tails are written behind before the ring needs it, and producers
//! wait if that does not keep up. A tail is never evicted and read back from the journal, because it has to be written
//! behind anyway.
//!
//! A round leaves out tails that are small, uncommitted or unwritable, and they do not count until the next round. They
//! therefore delay no producer and start no round, and only the ring bounds them.
//!
//! Where memory is too small for full rings, the driver sets a second limit. It counts small tails too, and it also
//! holds back followers.

use crate::config::Config;
use crate::log::Log;
use crate::storage::Storage;
use crate::turn::Turn;

/// A tail smaller than the limit divided by this is left out. Otherwise thousands of partitions would be written a few
/// pages at a time.
const SMALLEST_PART: u64 = 256;

impl Storage {
    pub(crate) fn limit_all_tails(&mut self, bytes: u64) {
        self.write_behind.all_tails_max = Some(bytes);
    }

    /// Starts a round of write-behind once tails take half of their limit. The other half fills meanwhile. If the turn
    /// began `between_rounds`, this joins the jobs that the checkpoint has just started.
    pub(in crate::storage) fn free_memory(&mut self, turn: &mut Turn, between_rounds: bool) {
        let all = self.replicas.tail_bytes();
        let most = turn.config.limits.tail_bytes;
        (
            self.write_behind.tail_bytes,
            self.write_behind.left_out_bytes,
        ) = (all, self.write_behind.left_out_bytes.min(all));
        self.write_behind.unwritable_bytes = self.write_behind.unwritable_bytes.min(all);
        let takes_all = self.write_behind.all_tails_exceed(2);
        let is_able = between_rounds
            && self.write_behind.may_start_job(turn)
            && turn.has_metadata()
            && !self.lifecycle.is_stopping();
        if !is_able || (self.write_behind.counted_bytes() < most / 2 && !takes_all) {
            return;
        }
        self.start_round(turn, if takes_all { 1 } else { most / SMALLEST_PART });
    }

    /// Starts a job for each tail that has at least `smallest` bytes to write.
    fn start_round(&mut self, turn: &mut Turn, smallest: u64) {
        self.write_behind.left_out_bytes = self.write_behind.failing_bytes(&self.replicas);
        let mut writable = 0;
        for (_, id) in self.replicas.unwritten().clone() {
            let Some(log) = self
                .replicas
                .log(&id)
                .filter(|_| !self.write_behind.is_failing(id))
            else {
                continue;
            };
            // Listing extents needs no disk operation, so the newer half can stay in memory for consumers that lag a
            // little.
            if log.can_list_extents() {
                self.list_extents(turn, id, log.tail_middle());
                let kept = self.replicas.log(&id).map_or(0, Log::tail_bytes);
                self.write_behind.left_out_bytes += kept;
                writable += kept;
                self.write_behind.tail_bytes = self.replicas.tail_bytes();
                continue;
            }
            let bytes = log.tail_bytes();
            let jobs = self.write_behind.jobs;
            let [stable, durable] = [log.stable_end(), log.durable_end()]
                .map(|end| bytes - log.below(end).hidden_bytes());
            writable += stable;
            if stable >= smallest && self.write_behind.may_start_job(turn) {
                self.start_job(turn, id);
            }
            self.write_behind.left_out_bytes += if self.write_behind.jobs > jobs {
                durable - stable
            } else {
                bytes
            };
        }
        self.write_behind.unwritable_bytes = self.write_behind.tail_bytes.saturating_sub(writable);
    }

    /// Whether a client's batch should wait, for journal space or for a round of write-behind to free memory. A
    /// connection that sends much (`large`) waits sooner. On a full disk the batch is refused at once instead.
    pub fn batch_must_wait(&self, config: &Config, bytes: usize, large: bool) -> bool {
        let most = config.limits.tail_bytes * if large { 1 } else { 2 };
        (self.write_behind.jobs > 0
            && self.write_behind.counted_bytes() >= most
            && !self.write_behind.is_disk_full())
            || self.write_behind.is_out_of_memory()
            || self.must_wait(config, bytes, large)
    }
}
