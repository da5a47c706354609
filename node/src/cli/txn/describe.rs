//! `seedlog txn describe`: prints what a coordinator knows of a transactional id.

use std::time::UNIX_EPOCH;

use seedlog_core::api::DescribedTransaction;
use serde_json::{json, Value};

use crate::cli::error::CommandError;
use crate::cli::output::{or_dash, print_json, print_line, Output};
use crate::client::cluster::TopicPartition;
use crate::client::transactions::OPEN_STATES;
use crate::logging::escape;

/// For how long the transaction has been open, by this machine's clock; `None` if it is complete.
pub fn age_ms(transaction: &DescribedTransaction) -> Option<u64> {
    let is_open = OPEN_STATES.contains(&&*transaction.state);
    let started_ms = u64::try_from(transaction.start_time_ms)
        .ok()
        .filter(|_| is_open)?;
    let now_ms = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
    Some(now_ms.saturating_sub(started_ms))
}

/// The partitions of the transaction, by topic and index.
pub fn partitions(transaction: &DescribedTransaction) -> Vec<TopicPartition> {
    let each = transaction.topics.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|index| TopicPartition::new(&topic.name, *index))
    });
    let mut all = Vec::from_iter(each);
    all.sort();
    all
}

/// The state, the age and the timeout, as `name=value`.
pub fn progress(transaction: &DescribedTransaction) -> String {
    let seconds = |ms: u64| format!("{}s", ms as f64 / 1e3);
    format!(
        "state={} age={} timeout={}",
        transaction.state,
        or_dash(age_ms(transaction).map(|ms| seconds(ms - ms % 1_000))),
        seconds(transaction.timeout_ms.unsigned_abs().into())
    )
}

/// Prints the description.
pub fn print(transaction: &DescribedTransaction, output: Output) -> Result<(), CommandError> {
    let partitions = partitions(transaction);
    if output == Output::Json {
        let each = partitions
            .iter()
            .map(|it| json!({"topic": it.topic, "partition": it.index}));
        return print_json(&json!({
            "transactional_id": transaction.transactional_id,
            "state": transaction.state,
            "producer_id": transaction.producer_id,
            "producer_epoch": transaction.producer_epoch,
            "timeout_ms": transaction.timeout_ms,
            "age_ms": age_ms(transaction),
            "partitions": Value::from_iter(each),
        }));
    }
    print_line(&format!(
        "{}  {} producer-id={} epoch={}",
        escape::name(&transaction.transactional_id),
        progress(transaction),
        transaction.producer_id,
        transaction.producer_epoch
    ))?;
    partitions
        .iter()
        .try_for_each(|it| print_line(&format!("  {it}")))
}
