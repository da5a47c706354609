//! A compacted partition as its one writer knows it, and what a reader may miss of it.

use std::collections::{BTreeMap, BTreeSet};

use super::groups::Broken;
use crate::legacy::plan::{HOUR_US, MISLED_HOURS, PRODUCER_HOURS};

/// The topic's `delete.retention.ms`, microseconds.
pub const TOMBSTONES_US: u64 = 1_500_000;
/// A broker's clock runs this much faster at most, and counts whole milliseconds.
const SLACK_US: u64 = 20_000;

/// A record that was sent. Its place among them is its offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its key.
    pub key: u8,
    /// It is a tombstone.
    pub deletes: bool,
    /// When it was first sent, microseconds.
    pub sent_us: u64,
}

/// What one reading from the beginning has found.
#[derive(Clone, Debug, Default)]
pub struct Scan {
    /// The offset to read next.
    pub next: i64,
    /// When the value of each key that it has was asked for.
    values: BTreeMap<u8, u64>,
    /// It has met a tombstone, or a record that a later one has replaced.
    pub is_dirty: bool,
}

/// The partition.
#[derive(Clone, Debug, Default)]
pub struct Keyed {
    /// All that was sent: the last batch may not be there yet.
    pub log: Vec<Entry>,
    /// So many were acknowledged.
    pub acked: usize,
    /// The last offset of each producer that is done.
    pub last_of_producers: BTreeSet<i64>,
    /// The topic's `min.compaction.lag.ms`, microseconds.
    pub min_lag_us: u64,
    /// The topic is there, and is compacted.
    pub is_ready: bool,
    /// When the writer was done.
    pub done_us: Option<u64>,
}

impl Keyed {
    /// The first offset from this one on at which a batch ends that must stay, even without records: it is the last of a
    /// producer that cannot have expired yet.
    pub fn next_producer_head(&self, from: i64, now_us: u64) -> Option<i64> {
        let known_us = (PRODUCER_HOURS - MISLED_HOURS) * HOUR_US;
        let mut lasts = self.last_of_producers.range(from..).copied();
        lasts.find(|last| now_us < self.log[*last as usize].sent_us + known_us)
    }

    fn is_replaced(&self, offset: usize) -> bool {
        self.log[offset + 1..]
            .iter()
            .any(|it| it.key == self.log[offset].key)
    }

    /// An answer has had this record, as (key, is a tombstone), at the scan's next offset; or with `None` has gone past
    /// it. `is_timed` if the broker's clock was never wrong. True if the record is gone.
    pub fn judge(
        &self,
        scan: &mut Scan,
        found: Option<(u8, bool)>,
        (sent_us, now_us): (u64, u64),
        is_timed: bool,
    ) -> Result<bool, Broken> {
        let offset = scan.next as usize;
        scan.next += 1;
        let broken = |rule, what: &str| {
            Err((
                rule,
                format!("offset {offset}, {:?}: {what}", self.log.get(offset)),
            ))
        };
        let Some(entry) = self.log.get(offset) else {
            return broken("compacted-wrong", "nobody has sent it");
        };
        let is_within = |since_us: u64, span_us| is_timed && now_us - since_us + SLACK_US < span_us;
        let is_replaced = self.is_replaced(offset);
        match found {
            Some(found) if found != (entry.key, entry.deletes) => {
                broken("compacted-wrong", "another stands there")
            }
            Some((key, deletes)) => {
                scan.is_dirty |= deletes || is_replaced;
                match deletes {
                    true => scan.values.remove(&key),
                    false => scan.values.insert(key, sent_us),
                };
                Ok(false)
            }
            None if is_within(entry.sent_us, self.min_lag_us) => {
                broken("compacted-early", "gone before the least lag")
            }
            None if is_replaced => Ok(true),
            None if !entry.deletes => broken("compacted-lost", "the last value of its key is gone"),
            None if is_within(entry.sent_us, TOMBSTONES_US) => {
                broken("tombstone-early", "gone before its time")
            }
            None if scan
                .values
                .get(&entry.key)
                .is_some_and(|at| is_within(*at, TOMBSTONES_US)) =>
            {
                broken(
                    "tombstone-early",
                    "a quick reader has the value, and misses the tombstone",
                )
            }
            None => Ok(true),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The rule that a reading of two values of key 1, one of key 2 and its tombstone breaks.
    fn verdict(found: [Option<(u8, bool)>; 4], now_us: u64) -> Option<&'static str> {
        let log = [(1, false), (1, false), (2, false), (2, true)];
        let log = log
            .map(|(key, deletes)| Entry {
                key,
                deletes,
                sent_us: 0,
            })
            .to_vec();
        let (keyed, mut scan) = (
            Keyed {
                log,
                min_lag_us: 500_000,
                ..Keyed::default()
            },
            Scan::default(),
        );
        let mut verdicts = found
            .into_iter()
            .map(|it| keyed.judge(&mut scan, it, (now_us, now_us), true));
        verdicts.find_map(Result::err).map(|(rule, _)| rule)
    }

    #[test]
    fn the_last_batch_of_a_producer_is_owed_until_that_may_have_expired() {
        let sent = |sent_us| Entry {
            key: 1,
            deletes: false,
            sent_us,
        };
        let keyed = Keyed {
            log: vec![sent(0), sent(0), sent(HOUR_US)],
            last_of_producers: [1, 2].into(),
            ..Keyed::default()
        };
        assert_eq!(keyed.next_producer_head(0, 21 * HOUR_US - 1), Some(1));
        assert_eq!(keyed.next_producer_head(2, HOUR_US), Some(2));
        assert_eq!(keyed.next_producer_head(0, 21 * HOUR_US), Some(2));
        assert_eq!(keyed.next_producer_head(0, 22 * HOUR_US), None);
    }

    #[test]
    fn only_what_was_replaced_or_deleted_long_ago_may_be_gone() {
        let (one, two, gone) = (Some((1, false)), Some((2, false)), Some((2, true)));
        assert_eq!(verdict([one, one, two, gone], 0), None);
        assert_eq!(verdict([None, one, None, None], 2_000_000), None);
        assert_eq!(verdict([one, two, two, gone], 0), Some("compacted-wrong"));
        assert_eq!(
            verdict([one, None, two, gone], 2_000_000),
            Some("compacted-lost")
        );
        assert_eq!(
            verdict([None, one, two, gone], 400_000),
            Some("compacted-early")
        );
        assert_eq!(
            verdict([None, one, None, None], 1_000_000),
            Some("tombstone-early")
        );
        assert_eq!(
            verdict([None, one, two, None], 2_000_000),
            Some("tombstone-early")
        );
    }
}
