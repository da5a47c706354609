//! Keeps track of when batches were appended, for retention, segment rolls and compaction lags.
//!
//! A batch has the time of its journal block. On a follower that catches up, that is the time of the copy, and the
//! records would live a whole `retention.ms` longer. The leader therefore sends the ages of old batches, and the
//! follower backdates them. These times are only in memory until the batches are written behind, which retention
//! requests at its next scan. A crash before that keeps the batches longer, never shorter.

use super::Log;
use crate::contract::peer::AppendAge;

impl Log {
    /// Records that the leader had appended everything in this log by this wall time.
    pub(crate) fn backdate(&mut self, at_ms: i64) {
        self.tail.backdate(self.log_end, at_ms);
    }

    /// A hundredth of the shortest duration in the topic's config, between a second and an hour. Newer batches are not
    /// backdated, so a follower that was away for a moment need not write all its partitions behind.
    fn negligible_age_ms(&self) -> i64 {
        let config = &self.config;
        let (retention_ms, _) = config.retention();
        let times = [retention_ms, config.segment_ms, config.min_lag_ms];
        let shortest = times.into_iter().filter(|it| *it > 0).min();
        (shortest.unwrap_or(i64::MAX) / 100).clamp(1_000, 3_600_000)
    }

    /// The ages of the batches in one read of `bytes` from offset `from`. No age is overstated.
    pub(crate) fn append_ages(
        &self,
        from: i64,
        bytes: u64,
        now_ms: i64,
        written: &dyn Fn(u64) -> i64,
    ) -> Vec<AppendAge> {
        let negligible = self.negligible_age_ms();
        let age = |end, at_ms| AppendAge {
            end,
            age_ms: now_ms.saturating_sub(at_ms),
        };
        if from < self.tail_start() {
            // A read stays within one segment, which knows only the times of its first and last batch.
            let ages = self.segment_at(from).map(|it| {
                [
                    age(it.base + 1, it.begun_ms),
                    age(it.end, it.last_ms.max(it.begun_ms)),
                ]
            });
            return ages
                .into_iter()
                .flatten()
                .filter(|it| it.age_ms >= negligible)
                .collect();
        }
        let mut ages = Vec::new();
        let mut read = 0;
        let mut oldest_ms = i64::MAX;
        let first = self.tail.count_up_to(from);
        for batch in self.tail.range(first..) {
            let next = age(
                batch.row.next,
                self.tail.appended_ms(batch, written(batch.seq)),
            );
            if read >= bytes || next.age_ms < negligible {
                break;
            }
            read += u64::from(batch.row.size);
            // Batches of nearly the same age share the age of the newest.
            if oldest_ms - next.age_ms < negligible {
                ages.pop();
            } else {
                oldest_ms = next.age_ms;
            }
            ages.push(next);
        }
        ages
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{BatchSpec, HEADER_LEN, build_batch, parse_header};
    use crate::log::Segment;

    const HOUR: i64 = 3_600_000;

    /// Appends a durable, committed batch of one record, in journal block `seq`.
    fn push(log: &mut Log, seq: u64) {
        let batch = build_batch(BatchSpec::plain(0), &[(None, b"a")]);
        let mut header = parse_header(&batch).expect("a head");
        header.base_offset = log.log_end;
        log.push_tail(
            &header,
            0,
            0,
            [batch.slice(..HEADER_LEN), batch.slice(HEADER_LEN..)],
            seq,
        );
        (log.durable_end, log.committed) = (log.log_end, log.log_end);
    }

    fn empty() -> Log {
        Log::empty(Default::default(), Default::default(), "a".into())
    }

    fn pairs(ages: Vec<AppendAge>) -> Vec<(i64, i64)> {
        Vec::from_iter(ages.iter().map(|it| (it.end, it.age_ms / HOUR)))
    }

    #[test]
    fn a_leader_tells_the_ages_of_old_batches_and_overstates_none() {
        let mut log = empty();
        log.segments.push(Segment {
            end: 10,
            size: 1,
            last_ms: 20 * HOUR,
            ..Segment::empty(0, 10 * HOUR)
        });
        log.log_end = 10;
        [30 * HOUR, 30 * HOUR + 5, 50 * HOUR, 100 * HOUR]
            .into_iter()
            .for_each(|it| push(&mut log, it as u64));
        let ages = |from, bytes| pairs(log.append_ages(from, bytes, 100 * HOUR, &|seq| seq as i64));
        assert_eq!(ages(3, 1), [(1, 90), (10, 80)]);
        assert_eq!(ages(10, 1 << 20), [(12, 69), (13, 50)]);
        assert_eq!(ages(10, 1), [(11, 70)]);
        assert_eq!(ages(13, 1 << 20), []);
    }

    #[test]
    fn a_follower_rolls_and_dates_segments_by_its_leaders_times() {
        let mut log = empty();
        log.config.segment_ms = 24 * HOUR;
        for hour in [10, 20, 40, 40] {
            push(&mut log, 1);
            log.backdate(hour * HOUR);
        }
        // A batch that replaces a truncated one does not inherit its append time.
        push(&mut log, 1);
        log.backdate(41 * HOUR);
        log.cut_tail(4);
        push(&mut log, 1);
        log.begin_write_behind(&|_| 60 * HOUR, (9, 9), false, &mut 0);
        let times = log
            .segments
            .iter()
            .map(|it| (it.base, it.begun_ms / HOUR, it.last_ms / HOUR));
        assert_eq!(Vec::from_iter(times), [(0, 10, 20), (2, 40, 60)]);
        log.job_done(5);
        assert!(!log.tail.is_backdated());
    }
}
