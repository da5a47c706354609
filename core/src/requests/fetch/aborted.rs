//! Adds the aborted transactions to the result of a read_committed fetch. The consumer drops their batches itself.
//!
//! As in Kafka, the list has every aborted transaction that overlaps the records. librdkafka before 1.7 drops an entry
//! at each abort marker, so it needs even those without a batch among them. An index page that cannot be read fails the
//! fetch: a list that lacked an entry would show aborted records.

use crate::api::{AbortedTransaction, PartitionFetched};
use crate::batch::headers_in;
use crate::contract::PartitionResult;
use crate::log::{AbortSearch, Log, OffsetRange};
use crate::requests::disk_reads::{AwaitsAborted, DiskRead, FetchRead, ReadFor};
use crate::requests::{Isolation, Requests};
use crate::turn::Turn;

/// The offsets of a result. `None` if it needs no search.
pub fn transactional_range(
    log: &Log,
    isolation: Isolation,
    records: &[bytes::Bytes],
) -> Option<OffsetRange> {
    if isolation == Isolation::ReadUncommitted || !log.has_transactions() {
        return None;
    }
    let mut headers = headers_in(records);
    let first = headers.next()?;
    Some(OffsetRange {
        from: first.base_offset,
        to: headers.last().unwrap_or(first).next_offset(),
    })
}

impl Requests {
    /// Responds with a result, once it has the aborted transactions that its consumer needs.
    pub(super) fn finish_fetch(
        &mut self,
        turn: &mut Turn,
        fetch: FetchRead,
        log: &Log,
        part: PartitionFetched,
    ) {
        let Some(range) = transactional_range(log, fetch.isolation, &part.records) else {
            return self.done(turn, fetch.at, PartitionResult::Fetched(part));
        };
        let awaiting = AwaitsAborted {
            part,
            search: AbortSearch::new(range),
            swaps: log.swaps(),
        };
        self.search_aborted(turn, fetch, log, awaiting);
    }

    /// Continues the search, and responds at its end.
    pub(super) fn search_aborted(
        &mut self,
        turn: &mut Turn,
        fetch: FetchRead,
        log: &Log,
        mut awaiting: AwaitsAborted,
    ) {
        if let Some(read) = awaiting.search.advance(log) {
            let id = log.id();
            let purpose = ReadFor::Aborted(fetch, Box::new(awaiting));
            return self.start_read(turn, DiskRead { id, purpose, read });
        }
        let AwaitsAborted {
            mut part, search, ..
        } = awaiting;
        let mut ranges = search.into_found();
        if planted!(turn, AbortsOfDataBatchesOnly) {
            ranges.retain(|range| headers_in(&part.records).any(|it| range.covers(&it)));
        }
        let aborted = Vec::from_iter(ranges.iter().map(|it| AbortedTransaction {
            producer_id: it.producer_id,
            first_offset: it.first_offset,
        }));
        part.aborted = Some(aborted);
        self.done(turn, fetch.at, PartitionResult::Fetched(part));
    }
}
