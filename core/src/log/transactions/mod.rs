//! The transactions of one partition (KIP-98): which are open, the last stable offset, and what was aborted.
//!
//! - `table.rs`: the open transactions, and the markers of the tail
//! - `aborted.rs`: the search for the aborted transactions that a reader must know
//!
//! Leaders and followers derive this state from their batches in the same way. A manifest holds the transactions that
//! are open at the start of the tail, so a start and a truncation need only the tail.

mod aborted;
mod table;

pub use aborted::AbortSearch;
pub(super) use table::Transactions;

use super::validate::refused_by_log;
use super::{AppendError, Log, OpenTransaction};
use crate::api::ActiveProducer;
use crate::batch::{BatchHeader, Marker};
use crate::error_code::ErrorCode;
use crate::limits::OPEN_TRANSACTIONS_MAX;

impl Log {
    /// Whether the log has ever had a transactional batch or a marker.
    pub fn has_transactions(&self) -> bool {
        self.transactions.is_seen()
    }

    /// The producer's open transaction at the log end. A marker closes it as soon as it is appended.
    pub fn open_transaction(&self, producer_id: i64) -> Option<OpenTransaction> {
        self.transactions.of(producer_id)
    }

    /// All transactions that are open at the log end, by producer id.
    pub fn open_transactions(&self) -> impl Iterator<Item = OpenTransaction> + '_ {
        self.transactions.open()
    }

    /// The producer's newest epoch, from a batch or a marker, unless the log has forgotten the producer.
    pub fn producer_epoch(&self, producer_id: i64) -> Option<i16> {
        self.producers.epoch(producer_id)
    }

    /// The last stable offset under this high watermark. Every transaction that begins below it has its marker below
    /// the high watermark.
    pub fn last_stable_offset(&self, high_watermark: i64) -> i64 {
        match self.transactions.first_undecided(high_watermark) {
            // A follower may learn of a log start before it has the markers that allowed it.
            Some(first) => first.max(self.log_start).min(high_watermark),
            None => high_watermark,
        }
    }

    /// Whether the tail has a marker at or after this offset that ends a transaction.
    pub(crate) fn has_marker_from(&self, offset: i64) -> bool {
        self.transactions.has_marker_from(offset)
    }

    /// The producers as DescribeProducers lists them.
    pub(crate) fn described_producers(&self) -> Vec<ActiveProducer> {
        let mut all = self.producers().described();
        for producer in &mut all {
            let open = self.open_transaction(producer.producer_id);
            producer.current_txn_start_offset = open.map_or(-1, |it| it.first_offset);
        }
        all
    }

    /// Whether this batch would open one transaction more than [`OPEN_TRANSACTIONS_MAX`].
    pub(crate) fn opens_too_many(&self, header: &BatchHeader) -> bool {
        header.is_transactional()
            && !header.is_control()
            && self.transactions.count() >= OPEN_TRANSACTIONS_MAX
            && self.open_transaction(header.producer_id).is_none()
    }

    /// Refuses a leader's new batch that does not fit the open transactions.
    pub(super) fn check_transaction(&mut self, header: &BatchHeader) -> Result<(), AppendError> {
        if self.opens_too_many(header) {
            self.refuse(header);
            // Every client retries after this code, and knows that nothing was appended.
            let text = "the partition has too many open transactions: retry";
            return refused_by_log(ErrorCode::NotEnoughReplicas, text);
        }
        if !header.is_transactional() && self.open_transaction(header.producer_id).is_some() {
            let text = "the producer has an open transaction, and the batch is not part of it";
            return refused_by_log(ErrorCode::InvalidTxnState, text);
        }
        Ok(())
    }

    /// Builds the batch of a marker for the log end.
    pub(crate) fn marker_batch(&self, marker: Marker, now_ms: i64) -> bytes::Bytes {
        let open = self.open_transaction(marker.producer_id);
        marker.to_batch(now_ms, open.map(|it| it.first_offset))
    }

    /// Records the transactional batch at this index of the tail, after the producer table has.
    pub(super) fn record_transactional(&mut self, at: usize, header: &BatchHeader, now_ms: i64) {
        let records = &self.tail[at].pieces[1];
        if let Some(marker) = Marker::of(header, records) {
            let table = self.producers.table_mut();
            table.record_coordinator(marker.producer_id, marker.coordinator_epoch);
        }
        self.transactions.record(header, records, now_ms);
    }

    /// Derives the transactions again from those at the start of the tail, and from the tail. One that was not known
    /// before counts as started at `now_ms`.
    ///
    /// Batches below the log start are left out. A follower that restarted at its leader's log start may never get
    /// their marker, because it may lie in the gap.
    pub(super) fn rebuild_transactions(&mut self, now_ms: i64) {
        let tail_start = self.tail_start();
        let kept_below = if tail_start > self.log_start {
            tail_start
        } else {
            0
        };
        let started = self.transactions.rewind(kept_below);
        for at in 0..self.tail.len() {
            let header = self.tail[at].producer_header();
            let Some(header) = header.filter(BatchHeader::is_transactional) else {
                continue;
            };
            if header.is_control() || header.next_offset() > self.log_start {
                let started_ms = started.get(&header.base_offset).copied();
                self.record_transactional(at, &header, started_ms.unwrap_or(now_ms));
            } else {
                self.transactions.set_seen();
            }
        }
    }

    /// Forgets the transactions whose batches all lie below the log start.
    pub(super) fn forget_deleted_transactions(&mut self) {
        if let Some(started_ms) = self.transactions.last_started_below(self.log_start) {
            self.rebuild_transactions(started_ms);
        }
    }
}
