//! Finds out whether a partition's open transaction hangs, and aborts one that does.
//!
//! A transaction hangs if no coordinator knows it, so that nothing will ever end it. An abort marker for any other
//! transaction can tear a commit, so every doubt counts against the abort.

use seedlog_base::logging::escape;
use seedlog_client::cluster::TopicPartition;
use seedlog_client::error::{check_code, with_retries};
use seedlog_client::routing::Client;
use seedlog_client::topics::describe_partitions;
use seedlog_client::transactions::{self, OPEN_STATES, offline_coordinator, partitions};
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::image::TRANSACTIONS_TOPIC;
use serde_json::json;

use crate::error::CommandError;
use crate::output::Output;

/// What the coordinators say about a transaction that was open in a partition.
#[derive(Debug)]
pub enum Verdict {
    /// This coordinator's transaction has the partition.
    Coordinated(DescribedTransaction),
    /// No coordinator knows it, and it is still open.
    Hanging,
    /// It has ended meanwhile.
    Ended,
}

/// Asks all coordinators about the open transaction of `producer`. Fails unless the verdict is sure.
pub fn judge(
    client: &mut Client,
    key: &TopicPartition,
    producer: &ActiveProducer,
) -> Result<Verdict, CommandError> {
    let before = transactions::state_topic(client)?;
    let filters = ListTransactionsRequest {
        states: OPEN_STATES.map(String::from).into(),
        producer_ids: vec![producer.producer_id],
        ..Default::default()
    };
    for listed in transactions::list(client, filters)? {
        let transaction = transactions::describe(client, &listed.transactional_id)?;
        if partitions(&transaction).contains(key) {
            return Ok(Verdict::Coordinated(transaction));
        }
    }
    // A coordinator forgets a partition only after its marker, so a sound transaction is no longer open by now.
    let open = transactions::open_in(client, key)?;
    let first_offset = producer.current_txn_start_offset;
    if open
        .iter()
        .all(|it| it.current_txn_start_offset != first_offset)
    {
        return Ok(Verdict::Ended);
    }
    check_all_answered(client, &before).map(|()| Verdict::Hanging)
}

/// Fails if a list of transactions may have lacked some. `before` is the coordinators' topic before that list.
fn check_all_answered(client: &mut Client, before: &TopicMetadata) -> Result<(), CommandError> {
    transactions::check_sees_all(client)?;
    if before.error != ErrorCode::UnknownTopicOrPartition {
        check_code(before.error, &format!("topic {TRANSACTIONS_TOPIC}"), None)?;
    }
    if let Some(why) = offline_coordinator(before) {
        return Err(CommandError::failed(why));
    }
    let epochs =
        |topic: &TopicMetadata| Vec::from_iter(topic.partitions.iter().map(|it| it.leader_epoch));
    if epochs(before) == epochs(&transactions::state_topic(client)?) {
        Ok(())
    } else {
        Err(CommandError::failed("a coordinator has just moved"))
    }
}

/// Runs `txn abort --topic`.
pub fn abort(
    client: &mut Client,
    key: &TopicPartition,
    producer_id: i64,
    force: bool,
    output: Output,
) -> Result<(), CommandError> {
    describe_partitions(client, &key.topic, Some(key.index))?;
    let not_open = || {
        CommandError::failed(format!(
            "{key} has no open transaction of producer id {producer_id}; see `seedlog cluster status --why {key}`"
        ))
    };
    let open = with_retries(|| transactions::open_in(client, key))?;
    let producer = open
        .iter()
        .find(|it| it.producer_id == producer_id)
        .ok_or_else(not_open)?;
    let verdict = if force {
        Verdict::Hanging
    } else {
        judge(client, key, producer).map_err(|cause| {
            cause.with_outcome("a coordinator may know the transaction, so nothing was aborted; --force skips this check")
        })?
    };
    match verdict {
        Verdict::Hanging => transactions::write_abort_marker(client, key, producer)?,
        Verdict::Ended => return Err(not_open()),
        Verdict::Coordinated(it) => {
            // Any client may choose an id, so it must not be part of a command that the user pastes into a shell.
            let id = escape::name(&it.transactional_id);
            return Err(CommandError::failed(format!(
                "the transaction does not hang: it has the transactional id {id} and the state {}; abort it in all \
                 its partitions with `seedlog txn abort ID`",
                it.state
            )));
        }
    }
    let first_offset = producer.current_txn_start_offset;
    output.print_line(
        &format!("aborted the transaction of producer id {producer_id} in {key}, from offset {first_offset} on"),
        json!({"topic": key.topic, "partition": key.index, "producer_id": producer_id, "first_offset": first_offset}),
    )
}
