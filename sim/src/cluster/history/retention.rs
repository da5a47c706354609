//! How far retention may have moved a log start, by what clients know of the records.

use seedlog_core::batch::HEADER_LEN;

use super::{History, Known, Sent};
use crate::cluster::workload::{TopicPlan, RETENTION_BYTES, RETENTION_MS};
use crate::plan::Clock;

/// A record takes at most so many bytes of a segment beside its value: a batch header of its own, its key and its lengths.
const OVERHEAD: u64 = HEADER_LEN as u64 + 32;
/// A marker takes at most so many bytes of a segment.
const MARKER_BYTES: u64 = OVERHEAD + 32;

impl Known {
    /// The highest log start that leaves every record with a timestamp from `kept_ms` on.
    fn start_by_time(&self, sent: &[Sent], kept_ms: i64) -> i64 {
        let is_kept = |number: &usize| sent[*number].record.timestamp >= kept_ms;
        let first_kept = self.numbers.iter().find(|it| is_kept(it.1));
        let expired = || self.unplaced.iter().filter(|it| !is_kept(it)).count() as i64;
        let end = || self.appended_to.max(self.end() + expired());
        first_kept.map_or_else(end, |it| *it.0)
    }

    /// The highest log start that can leave `kept_bytes`.
    fn start_by_size(&self, sent: &[Sent], kept_bytes: u64) -> i64 {
        let size = |number: &usize| {
            let value = sent[*number].record.value.as_ref();
            OVERHEAD + value.map_or(0, |it| it.len() as u64)
        };
        let mut bytes: u64 = self.unplaced.iter().map(size).sum();
        // With transactions, each offset without a known record may hold a marker.
        let mut above = self
            .appended_to
            .max(self.end() + self.unplaced.len() as i64);
        let marker_bytes = MARKER_BYTES * u64::from(self.appended_to > 0);
        for (offset, number) in self.numbers.iter().rev() {
            bytes += marker_bytes * (above - offset - 1) as u64;
            if bytes >= kept_bytes {
                return above;
            }
            bytes += size(number);
            if bytes >= kept_bytes {
                return *offset;
            }
            above = *offset;
        }
        match bytes + marker_bytes * above as u64 >= kept_bytes {
            true => above,
            false => 0,
        }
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
