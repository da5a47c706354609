//! Retention by time and bytes, looked at every few seconds, and producers long unseen.

use super::{Storage, RETENTION_EVERY_MS};
use crate::log::Ages;
use crate::turn::Turn;

/// Producers unseen for this long are forgotten (`producer.id.expiration.ms`, Kafka's default).
const PRODUCER_EXPIRATION_MS: i64 = 86_400_000;

impl Storage {
    /// Do so if it is time. Until metadata is there, no topic's retention is known.
    pub fn retain_when_due(&mut self, turn: &mut Turn) {
        if self.is_ready() && turn.now.mono >= self.retention_at {
            self.retention_at = turn.now.mono.plus_millis(RETENTION_EVERY_MS);
            if turn.has_metadata() {
                self.retain(turn);
            }
        }
    }

    /// Retention, and producers long unseen.
    fn retain(&mut self, turn: &mut Turn) {
        self.clock.read(turn.now, turn.has_bug(220));
        let (now_ms, latest_ms) = (self.clock.earliest_ms(), self.clock.latest_ms());
        self.bound_manifests(turn);
        let sure = self.clock.is_sure(turn.now);
        if sure {
            self.journal.ring.end_future(now_ms);
        }
        let ring = &self.journal.ring;
        let ages = Ages {
            now_ms,
            written: &|seq| ring.written_ms(seq).unwrap_or(latest_ms),
            trust: turn.config.knobs.trust_producer_timestamps || turn.has_bug(223) && sure,
        };
        let mut starts = Vec::new();
        let mut behind = Vec::new();
        let expiration = match turn.has_bug(103) {
            true => PRODUCER_EXPIRATION_MS / 86_400,
            false if turn.has_bug(243) => PRODUCER_EXPIRATION_MS * 7,
            false if turn.has_bug(244) => PRODUCER_EXPIRATION_MS / 24,
            false => PRODUCER_EXPIRATION_MS,
        };
        for replica in self.replicas.values_mut() {
            let log = replica.log_mut();
            let id = log.id();
            if sure && log.end_future(now_ms) {
                self.owed.insert(id);
            }
            log.expire_producers(now_ms.saturating_sub(expiration));
            let due = replica.retention(&ages);
            let start = due
                .start
                .filter(|start| *start > replica.log().pending_start());
            starts.extend(start.map(|start| (id, start)));
            if due.write_behind && !replica.log().manifest_pending() {
                behind.push(id);
            }
        }
        for (id, start) in starts {
            self.stage_log_start(id, start, None);
        }
        // The rest is looked at again next time.
        for id in behind {
            if self.may_start_job(turn) {
                self.start_job(turn, id);
            }
        }
    }
}
