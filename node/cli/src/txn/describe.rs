//! `seedlog txn describe`: prints what a coordinator knows of a transactional id.

use seedlog_base::logging::escape;
use seedlog_client::transactions::{age_ms, partitions};
use seedlog_core::api::DescribedTransaction;
use serde_json::{Value, json};

use crate::error::CommandError;
use crate::output::{Output, or_dash, print_json, print_line};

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
            "start_time_ms": Some(transaction.start_time_ms).filter(|it| *it >= 0),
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
