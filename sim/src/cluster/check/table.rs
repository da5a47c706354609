//! A model of a compacted partition, which decides the records that compaction may remove.

use std::collections::BTreeMap;

use bytes::Bytes;
use seedlog_net::records::Record;

use super::commits::Commits;
use super::transactions::LogTransactions;
use crate::cluster::history::records_in;
use crate::cluster::report::findings::Verdict;

/// The committed records of a compacted partition, without its markers.
#[derive(Clone, Debug, Default)]
pub struct Table {
    pub end: i64,
    pub records: BTreeMap<i64, Record>,
    pub offsets_by_key: BTreeMap<Option<Bytes>, Vec<i64>>,
    /// The start time of the last fetch that returned each record, by node, incarnation and offset.
    pub served_us: BTreeMap<(usize, u64, i64), u64>,
}

impl Table {
    /// Whether this record is aborted, or a later committed record has its key. `fold` has the log's transactions.
    pub fn is_obsolete(&self, record: &Record, fold: Option<&LogTransactions>) -> bool {
        let outcome = |offset| fold.map_or(Some(true), |it| it.outcome_of(offset));
        let same_key = self.offsets_by_key[&record.key].iter().rev();
        let mut later = same_key.take_while(|it| **it > record.offset);
        later.any(|it| outcome(*it) == Some(true)) || outcome(record.offset) == Some(false)
    }

    pub fn catch_up(&mut self, commits: &Commits) -> Verdict {
        let batches = commits.overlapping(self.end..commits.end);
        for (header, body) in batches.filter(|(header, _)| !header.is_control()) {
            for record in records_in(header, body)? {
                let offsets = self.offsets_by_key.entry(record.key.clone()).or_default();
                offsets.push(record.offset);
                self.records.insert(record.offset, record);
            }
        }
        self.end = commits.end;
        Ok(())
    }
}
