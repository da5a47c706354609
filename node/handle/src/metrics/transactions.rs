//! Counts the events of transactions, and measures the open ones in the partitions that this broker leads.

use std::fmt;

use seedlog_core::contract::TransactionEvent;
use seedlog_core::partition::Replica;

use crate::metrics::page::Page;

const OUTCOMES: [&str; 4] = ["committed", "aborted", "timed_out", "fenced"];
const EVENTS: [&str; 5] = [
    "new_producer_id",
    "late_end_txn",
    "late_marker",
    "void_grant",
    "hanging_aborted",
];

/// The events of one shard, or of the broker.
#[derive(Clone, Copy, Debug, Default)]
pub struct TransactionCounts {
    outcomes: [u64; OUTCOMES.len()],
    events: [u64; EVENTS.len()],
}

impl TransactionCounts {
    pub fn count(&mut self, event: &TransactionEvent) {
        let [committed, aborted, timed_out, fenced] = &mut self.outcomes;
        let [
            new_producer_id,
            late_end_txn,
            late_marker,
            void_grant,
            hanging_aborted,
        ] = &mut self.events;
        *match event {
            TransactionEvent::Committed => committed,
            TransactionEvent::Aborted => aborted,
            TransactionEvent::TimedOut { .. } => timed_out,
            TransactionEvent::Fenced { .. } => fenced,
            TransactionEvent::NewProducerId => new_producer_id,
            TransactionEvent::LateEndTxn { .. } => late_end_txn,
            TransactionEvent::LateMarker => late_marker,
            TransactionEvent::VoidGrant => void_grant,
            TransactionEvent::HangingAborted { .. } => hanging_aborted,
        } += 1;
    }

    /// Writes the sums over all shards.
    pub fn write(shards: &[TransactionCounts], page: &mut Page) -> fmt::Result {
        let outcomes = OUTCOMES.iter().enumerate().map(|(at, name)| {
            (
                [("outcome", *name)],
                shards.iter().map(|it| it.outcomes[at]).sum(),
            )
        });
        page.counters(
            "seedlog_transactions",
            "Transactions that this broker has ended as their coordinator",
            outcomes,
        )?;
        let events = EVENTS.iter().enumerate().map(|(at, name)| {
            (
                [("event", *name)],
                shards.iter().map(|it| it.events[at]).sum(),
            )
        });
        page.counters(
            "seedlog_transaction_events",
            "Rare events of transactions, such as late requests",
            events,
        )
    }
}

/// The open transactions of some partitions. One that spans several counts in each.
#[derive(Clone, Copy, Debug, Default)]
pub struct OpenTransactions {
    pub count: usize,
    oldest_ms: i64,
}

impl OpenTransactions {
    /// Those of a replica. A follower reports none, so that the brokers' counts add up.
    pub fn of(replica: &Replica, wall_ms: i64) -> OpenTransactions {
        let mut all = OpenTransactions::default();
        if replica.leader_epoch() >= 0 {
            for open in replica.log().open_transactions() {
                let oldest_ms = wall_ms.saturating_sub(open.started_ms);
                all.add(OpenTransactions {
                    count: 1,
                    oldest_ms,
                });
            }
        }
        all
    }

    pub fn add(&mut self, more: OpenTransactions) {
        self.count += more.count;
        self.oldest_ms = self.oldest_ms.max(more.oldest_ms);
    }

    /// The age of the oldest, or 0.
    pub fn oldest_seconds(self) -> f64 {
        self.oldest_ms as f64 / 1e3
    }
}
