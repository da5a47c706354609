//! Runs retention and producer expiry. Every few seconds a scan examines the partitions that have changed or whose time
//! has come, a limited number per turn. An idle partition costs nothing.

use super::SCAN_EVERY_MS;
use super::planted::planted_expiration;
use crate::ids::PartitionId;
use crate::log::Ages;
use crate::storage::Storage;
use crate::turn::Turn;

/// A producer that is idle for this long is forgotten. This is Kafka's default for `producer.id.expiration.ms`.
const PRODUCER_EXPIRATION_MS: i64 = 86_400_000;
const PARTITIONS_PER_TURN: usize = 512;

impl Storage {
    /// Begins a scan when one is due, and continues the current one. No topic's retention is known before the metadata
    /// arrives.
    pub(in crate::storage) fn run_retention(&mut self, turn: &mut Turn) {
        if turn.now.mono >= self.cleanup.next_scan_at {
            self.cleanup.next_scan_at = turn.after_ms(SCAN_EVERY_MS);
            if turn.has_metadata() {
                self.begin_retention_scan(turn);
                self.unlink_leftovers(turn);
            }
        }
        let to_scan = &mut self.cleanup.to_scan;
        let next = to_scan.split_off(to_scan.len().saturating_sub(PARTITIONS_PER_TURN));
        next.into_iter().for_each(|id| self.retain(turn, id));
    }

    /// Whether this replica may move its own log start. Its log start reaches all replicas once it leads, so a follower
    /// with stale configs or a wrong clock must take its leader's instead. The exception is a sole replica on a full
    /// disk, which has no other way out.
    fn may_delete(&self, turn: &Turn, id: PartitionId) -> bool {
        let leads = self.replica(id).is_some_and(|it| it.leader_epoch() >= 0);
        let is_only = turn
            .image
            .partition(id)
            .is_some_and(|it| it.replicas.len() == 1);
        let decides = (leads && turn.has_lease())
            || (is_only && self.write_behind.is_disk_full())
            || planted!(turn, RetentionWithoutLeadership);
        // The journal's last pages are for truncations, which a cluster's only node never has.
        decides && (self.admin_space(true).is_some() || turn.is_only_node())
    }

    fn begin_retention_scan(&mut self, turn: &Turn) {
        self.clock.read(turn.now, turn.knobs());
        let now_ms = self.clock.earliest_ms();
        if self.clock.is_trusted(turn.now) {
            self.journal.clamp_future_times(now_ms);
        }
        // If the clock went back, the due times were computed with a clock that was ahead.
        let went_back = now_ms < std::mem::replace(&mut self.cleanup.scanned_ms, now_ms);
        let all = went_back || planted!(turn, TrustTimestampsWhenClockIsSure);
        self.cleanup.to_scan = self
            .replicas
            .retention_due(if all { i64::MAX } else { now_ms });
    }

    fn retain(&mut self, turn: &mut Turn, id: PartitionId) {
        let rolls = self.write_behind.rolls_left(turn, &mut self.replicas) > 0;
        let may_delete = self.may_delete(turn, id);
        let now_ms = self.clock.earliest_ms();
        let is_trusted = self.clock.is_trusted(turn.now);
        let written = self.journal.write_times(self.clock.latest_ms());
        let ages = Ages {
            now_ms,
            written: &written,
            trust: planted!(turn, TrustProducerTimestamps)
                || planted!(turn, TrustTimestampsWhenClockIsSure) && is_trusted,
        };
        let expiration = PRODUCER_EXPIRATION_MS;
        let expiration = planted_expiration(turn, expiration);
        let Some(replica) = self.replicas.get_mut(&id) else {
            return;
        };
        let log = replica.log_mut();
        log.allow_rolls(rolls);
        if is_trusted && log.clamp_future_times(now_ms) {
            self.checkpoints.owe_manifest(id);
        }
        let oldest = log.expire_producers(now_ms.saturating_sub(expiration));
        let mut due = replica.retention(&ages);
        if replica.tiering().is_some() {
            due = replica.tiered_retention(&ages, due, may_delete);
            let pointer = turn
                .image
                .archives()
                .pointer(id)
                .filter(|it| !it.is_empty());
            let (most_ms, _) = replica.log().config().retention();
            let expires = pointer.filter(|_| most_ms >= 0 && replica.leader_epoch() >= 0);
            due.again_by(expires.map(|it| it.oldest_ms.saturating_add(most_ms)));
            self.tiered.news.insert(id);
        }
        drop(written);
        due.again_by(oldest.map(|seen| seen.saturating_add(expiration)));
        let cleaning = replica.log().compaction_due(now_ms);
        due.again_by(cleaning.again_ms);
        // A crash may have left the output of a pass, and an idle log may never have another.
        let log = replica.log();
        let may_have_output = log.config().compacts && log.tail_start() > 0;
        let must_scan = may_have_output && !log.orphans_scanned() && !replica.is_quarantined();
        due.again_by(must_scan.then_some(now_ms));
        if cleaning.to.is_some() || must_scan {
            self.cleaner.push(id, turn.now.mono);
        }
        // What cannot begin now is retried at the next scan.
        due.again_by(due.write_behind.then_some(now_ms));
        let withheld = due.start.take_if(|_| !may_delete);
        due.again_by(withheld.and(Some(now_ms)));
        let start = due
            .start
            .filter(|start| *start > replica.log().pending_start());
        self.replicas.schedule_retention(
            id,
            due.again_ms
                .filter(|_| !planted!(turn, RetentionSkipsIdlePartition)),
        );
        if let Some(start) = start {
            self.stage_log_start(id, start, None);
        }
        if due.write_behind && self.write_behind.may_start_job(turn) {
            self.start_job(turn, id);
        }
    }
}
