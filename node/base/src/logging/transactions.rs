//! Words the events of transactions that an operator should know of.

use seedlog_core::contract::TransactionEvent;
use tracing::Level;

use crate::logging::line::{Line, shortened};

fn about(id: &str, level: Level, event: &str, text: &str) -> Line {
    let id = shortened(id);
    Line::event(level, event, format!("transactional id {id}: {text}")).with("transactional_id", id)
}

/// The log line for an event, or `None` for a routine event, which only the metrics count.
pub fn line(event: &TransactionEvent) -> Option<Line> {
    Some(match event {
        TransactionEvent::Committed
        | TransactionEvent::Aborted
        | TransactionEvent::NewProducerId
        | TransactionEvent::LateMarker
        | TransactionEvent::VoidGrant => return None,
        TransactionEvent::TimedOut { id } => about(
            id,
            Level::WARN,
            "transaction_timed_out",
            "aborted a transaction that was open for longer than its producer's transaction.timeout.ms",
        ),
        TransactionEvent::Fenced { id } => about(
            id,
            Level::INFO,
            "transaction_fenced",
            "aborted the open transaction, because a producer has asked for a new epoch",
        ),
        TransactionEvent::LateEndTxn { id } => about(
            id,
            Level::WARN,
            "late_end_txn",
            "refused an EndTxn from a connection that the producer has replaced; it may be meant for an earlier \
             transaction (transaction.connection.check)",
        ),
        TransactionEvent::HangingAborted { dir, producer_id } => {
            let text = format!(
                "{dir}: aborted a transaction of producer id {producer_id} that its coordinator no longer knows; if \
                 it was committed elsewhere, this partition has lost its records"
            );
            Line::event(Level::WARN, "hanging_transaction_aborted", text)
                .with("dir", dir.as_str())
                .with("producer_id", *producer_id)
        }
    })
}
