//! Retention by time and bytes, and producers long unseen. Every few seconds those partitions are looked at that have
//! changed or whose time has come, some in each turn; one at rest costs nothing.

use crate::ids::PartitionId;
use crate::log::Ages;
use crate::storage::{Storage, RETENTION_EVERY_MS};
use crate::turn::Turn;

/// Producers unseen for this long are forgotten (`producer.id.expiration.ms`, Kafka's default).
const PRODUCER_EXPIRATION_MS: i64 = 86_400_000;
/// Partitions that a turn looks at.
const LOOKS_IN_TURN: usize = 512;

impl Storage {
    /// Go on with it if it is time. Until metadata is there, no topic's retention is known.
    pub(in crate::storage) fn retain_when_due(&mut self, turn: &mut Turn) {
        if turn.now.mono >= self.retention_at {
            self.retention_at = turn.now.mono.plus_millis(RETENTION_EVERY_MS);
            if turn.has_metadata() {
                self.find_due(turn);
                self.unlink_leftovers(turn);
            }
        }
        let next = self
            .to_retain
            .split_off(self.to_retain.len().saturating_sub(LOOKS_IN_TURN));
        next.into_iter().for_each(|id| self.retain(turn, id));
    }

    /// A log start goes to all replicas once its broker leads. So one with old configs or a wrong clock must not move its own:
    /// it takes its leader's. An only replica with a full disk has no other way out.
    fn may_delete(&self, turn: &Turn, id: PartitionId) -> bool {
        let leads = self.replica(id).is_some_and(|it| it.leader_epoch() >= 0);
        let is_only = turn
            .image
            .partition(id)
            .is_some_and(|it| it.replicas.len() == 1);
        let decides = (leads && turn.has_lease())
            || (is_only && self.disk_full)
            || planted!(turn, RetentionWithoutLeadership);
        // The journal's last pages are for truncations.
        turn.config.is_alone() || (decides && self.admin_space(true).is_some())
    }

    fn find_due(&mut self, turn: &Turn) {
        self.clock
            .read(turn.now, planted!(turn, IgnoreClockSetBack));
        let now_ms = self.clock.earliest_ms();
        if self.clock.is_sure(turn.now) {
            self.journal.end_future(now_ms);
        }
        // When a partition is due was reckoned with a clock that was ahead.
        let went_back = now_ms < std::mem::replace(&mut self.retained_ms, now_ms);
        let all = went_back || planted!(turn, TrustTimestampsWhenClockIsSure);
        self.to_retain = self.replicas.due(if all { i64::MAX } else { now_ms });
    }

    fn retain(&mut self, turn: &mut Turn, id: PartitionId) {
        let (rolls, may_delete) = (self.rolls_left(turn) > 0, self.may_delete(turn, id));
        let (now_ms, latest_ms) = (self.clock.earliest_ms(), self.clock.latest_ms());
        let (ring, sure) = (self.journal.ring(), self.clock.is_sure(turn.now));
        let ages = Ages {
            now_ms,
            written: &|seq| ring.written_ms(seq).unwrap_or(latest_ms),
            trust: planted!(turn, TrustProducerTimestamps)
                || planted!(turn, TrustTimestampsWhenClockIsSure) && sure,
        };
        let expiration = match planted!(turn, ProducersExpireAfterSecond) {
            true => PRODUCER_EXPIRATION_MS / 86_400,
            false if planted!(turn, ProducersExpireAfterWeek) => PRODUCER_EXPIRATION_MS * 7,
            false if planted!(turn, ProducersExpireAfterHour) => PRODUCER_EXPIRATION_MS / 24,
            false => PRODUCER_EXPIRATION_MS,
        };
        let Some(replica) = self.replicas.get_mut(&id) else {
            return;
        };
        let log = replica.log_mut();
        log.allow_rolls(rolls);
        self.owed
            .extend((sure && log.clamp_future_times(now_ms)).then_some(id));
        let oldest = log.expire_producers(now_ms.saturating_sub(expiration));
        let mut due = replica.retention(&ages);
        due.again_by(oldest.map(|seen| seen.saturating_add(expiration)));
        let cleaning = replica.log().compaction_due(now_ms);
        due.again_by(cleaning.again_ms);
        if cleaning.to.is_some() {
            self.cleaner.push(id, turn.now.mono);
        }
        // What cannot begin now is tried next time.
        due.again_by(due.write_behind.then_some(now_ms));
        let withheld = due.start.take_if(|_| !may_delete);
        due.again_by(withheld.and(Some(now_ms)));
        let start = due
            .start
            .filter(|start| *start > replica.log().pending_start());
        self.replicas.look_again(
            id,
            due.again_ms
                .filter(|_| !planted!(turn, RetentionSkipsIdlePartition)),
        );
        if let Some(start) = start {
            self.stage_log_start(id, start, None);
        }
        if due.write_behind && self.may_start_job(turn) {
            self.start_job(turn, id);
        }
    }
}
