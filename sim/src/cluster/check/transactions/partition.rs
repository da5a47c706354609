//! The transactions of one log, computed from its batches without the broker's code.

use std::collections::BTreeMap;
use std::ops::Range;

use seedlog_core::api::AbortedTransaction;
use seedlog_core::batch::BatchHeader;
use seedlog_core::ids::PartitionId;

use crate::cluster::report::findings::{Verdict, require};
use crate::cluster::report::words::InWords;

/// The marker that has ended a batch's transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct End {
    pub offset: i64,
    pub is_commit: bool,
}

#[derive(Clone, Debug, Default)]
pub struct LogTransactions {
    /// The offset after the last batch.
    pub end: i64,
    /// The base offsets of the batches of each open transaction, by producer id.
    pub open: BTreeMap<i64, Vec<i64>>,
    /// The base offset of each transactional batch and its marker, if there is one yet, by the batch's last offset.
    batches: BTreeMap<i64, (i64, Option<End>)>,
    /// The last stable offset for each high watermark at which a transaction is open.
    held: BTreeMap<i64, i64>,
    /// The aborted transactions by their markers' offsets.
    aborted: BTreeMap<i64, AbortedTransaction>,
}

impl LogTransactions {
    /// Applies the next batch. `marker` is `Some(is_commit)` for a marker. Returns the ended batches' base offsets.
    pub fn take(&mut self, header: &BatchHeader, marker: Option<bool>) -> Vec<i64> {
        let offset = header.base_offset;
        let mut ended = Vec::new();
        if let Some(is_commit) = marker {
            ended = self.open.remove(&header.producer_id).unwrap_or_default();
            if let (Some(&first_offset), false) = (ended.first(), is_commit) {
                let aborted = AbortedTransaction {
                    producer_id: header.producer_id,
                    first_offset,
                };
                self.aborted.insert(offset, aborted);
            }
            for base in &ended {
                if let Some((_, (_, end))) = self.batches.range_mut(base..).next() {
                    *end = Some(End { offset, is_commit });
                }
            }
        } else if header.is_transactional() {
            let bases = self.open.entry(header.producer_id).or_default();
            bases.push(offset);
            self.batches.insert(header.last_offset(), (offset, None));
        }
        self.end = header.next_offset();
        let first_open = self.open.values().map(|it| it[0]).min();
        self.held.extend(first_open.map(|it| (self.end, it)));
        ended
    }

    /// Returns the last stable offset of a log that has all batches below this high watermark.
    pub fn stable_at(&self, watermark: i64) -> i64 {
        self.held.get(&watermark).copied().unwrap_or(watermark)
    }

    /// Returns the last stable offset of a log that knows nothing of the batches below `start`.
    pub fn stable_from(&self, start: i64, watermark: i64) -> i64 {
        let mut batches = self.batches.range(start.min(watermark)..watermark);
        let first = batches.find(|(_, (_, end))| end.is_none_or(|it| it.offset >= watermark));
        first.map_or(watermark, |(_, (base, _))| start.max(*base))
    }

    /// Checks that a fetch lists the same aborted transactions as Kafka. A follower may miss those below its log start.
    pub fn check_aborted(
        &self,
        id: PartitionId,
        log_start: i64,
        offsets: Range<i64>,
        mut listed: Vec<AbortedTransaction>,
    ) -> Verdict {
        listed.retain(|it| it.first_offset >= log_start);
        let ended_later = self.aborted.range(offsets.start..).map(|(_, it)| it);
        let wanted = ended_later.filter(|it| (log_start..offsets.end).contains(&it.first_offset));
        let wanted = Vec::from_iter(wanted.cloned());
        require!(
            listed == wanted,
            "answer-shape",
            "{id:?}: a fetch of {offsets:?} lists the aborts of {}, and not of {}",
            listed.words(),
            wanted.words()
        );
        Ok(())
    }

    /// Returns the marker that has ended the transaction of this batch.
    pub fn marker_of(&self, header: &BatchHeader) -> Option<End> {
        self.batches.get(&header.last_offset())?.1
    }

    /// Whether the record at this offset is committed; `None` while its transaction is open.
    pub fn outcome_of(&self, offset: i64) -> Option<bool> {
        match self.batches.range(offset..).next() {
            Some((_, (base, end))) if *base <= offset => end.map(|it| it.is_commit),
            _ => Some(true),
        }
    }
}

#[cfg(test)]
mod tests {
    use seedlog_core::batch::{into_transactional, parse_header};
    use seedlog_net::records::{self, Record};

    use super::*;

    /// Producer 1 writes at 0 and 4 and aborts at 6. Producer 2 writes at 2 and commits at 7. Producer 1 writes at 8.
    fn fold() -> LogTransactions {
        let mut fold = LogTransactions::default();
        let markers = [(1, Some(false)), (2, Some(true))];
        for (producer, marker) in [
            (1, None),
            (2, None),
            (1, None),
            markers[0],
            markers[1],
            (1, None),
        ] {
            let records = vec![Record::default(); if marker.is_some() { 1 } else { 2 }];
            let batch = into_transactional(&records::build(&records, None), producer, 0);
            let header = BatchHeader {
                base_offset: fold.end,
                ..parse_header(&batch).expect("a batch")
            };
            fold.take(&header, marker);
        }
        fold
    }

    #[test]
    fn the_first_open_transaction_holds_the_last_stable_offset() {
        let fold = fold();
        let stable = [0, 2, 6, 7, 8, 10].map(|it| fold.stable_at(it));
        assert_eq!(stable, [0, 0, 0, 2, 8, 8]);
        let from = [0, 3, 4, 6].map(|it| fold.stable_from(it, 6));
        assert_eq!(from, [0, 3, 4, 6]);
    }

    #[test]
    fn a_marker_decides_the_batches_of_its_producer() {
        let fates = [1, 2, 5, 9].map(|it| fold().outcome_of(it));
        assert_eq!(fates, [Some(false), Some(true), Some(false), None]);
    }
}
