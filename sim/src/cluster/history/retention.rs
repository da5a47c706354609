//! How far retention may have moved a log start, by what clients know of the records.

use seedlog_core::batch::HEADER_LEN;

use super::{History, Known, Sent};
use crate::cluster::workload::{TopicPlan, RETENTION_BYTES, RETENTION_MS};
use crate::plan::Clock;

/// A record takes at most so many bytes of a segment beside its value: a batch header of its own, its key and its lengths.
const OVERHEAD: u64 = HEADER_LEN as u64 + 32;

impl Known {
    /// The highest log start that leaves every record with a timestamp from `kept_ms` on.
    fn start_by_time(&self, sent: &[Sent], kept_ms: i64) -> i64 {
        let is_kept = |number: &usize| sent[*number].record.timestamp >= kept_ms;
        let first_kept = self.numbers.iter().find(|it| is_kept(it.1));
        let expired = || self.unplaced.iter().filter(|it| !is_kept(it)).count() as i64;
        first_kept.map_or_else(|| self.end() + expired(), |it| *it.0)
    }

    /// The highest log start that can leave `kept_bytes`.
    fn start_by_size(&self, sent: &[Sent], kept_bytes: u64) -> i64 {
        let size = |number: &usize| {
            let value = sent[*number].record.value.as_ref();
            OVERHEAD + value.map_or(0, |it| it.len() as u64)
        };
        let mut bytes: u64 = self.unplaced.iter().map(size).sum();
        if bytes >= kept_bytes {
            return self.end() + self.unplaced.len() as i64;
        }
        let first_kept = self.numbers.iter().rev().find(|it| {
            bytes += size(it.1);
            bytes >= kept_bytes
        });
        first_kept.map_or(0, |it| *it.0)
    }
}

impl History {
    /// Sets each log start that the retention of these topics allows now. The brokers' clocks must be right.
    pub fn allow_retention(&mut self, topics: &[TopicPlan], now_us: u64) {
        let now_ms = Clock::default().wall_ms(now_us);
        for topic in topics.iter().filter(|it| it.has_retention()) {
            for index in 0..topic.partitions {
                let id = self.troubles.partition(&topic.name, index);
                let Some(log) = self.logs.get_mut(&id) else {
                    continue;
                };
                let by_time = topic
                    .number(RETENTION_MS)
                    .map(|ms| log.start_by_time(&self.sent, now_ms - ms as i64));
                let by_size = topic
                    .number(RETENTION_BYTES)
                    .map(|bytes| log.start_by_size(&self.sent, bytes));
                log.start_asked = by_time.max(by_size).unwrap_or(0);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use seedlog_core::ids::PartitionId;
    use seedlog_net::records::Record;

    use super::*;

    /// Ten records of 100 bytes with the timestamps 0 to 9. Nobody knows the offset of the last.
    fn history() -> History {
        let (mut history, id) = (History::default(), PartitionId::default());
        for offset in 0..10 {
            let record = history.record(id, 0, 100, offset);
            if offset < 9 {
                assert_eq!(history.stands(id, &Record { offset, ..record }), Ok(()));
            }
        }
        history
    }

    #[test]
    fn only_expired_records_may_go() {
        let history = history();
        let log = &history.logs[&PartitionId::default()];
        let starts = [0, 4, 9, 10].map(|it| log.start_by_time(&history.sent, it));
        assert_eq!(starts, [0, 4, 9, 10]);
    }

    #[test]
    fn only_records_beyond_the_size_may_go() {
        let history = history();
        let log = &history.logs[&PartitionId::default()];
        let starts =
            [1, 2, 4, 11].map(|it| log.start_by_size(&history.sent, it * (100 + OVERHEAD)));
        assert_eq!(starts, [10, 8, 6, 0]);
    }
}
