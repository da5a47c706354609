//! `seedlog txn abort --topic`: aborts a transaction that no coordinator knows.

use seedlog_base::logging::escape;
use seedlog_client::cluster::TopicPartition;
use seedlog_client::error::{check_response, with_retries};
use seedlog_client::hanging::{Verdict, judge};
use seedlog_client::routing::Client;
use seedlog_client::topics::describe_partitions;
use seedlog_client::transactions::{self, abort_marker_request};
use serde_json::json;

use crate::error::CommandError;
use crate::output::Output;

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
            CommandError::from(cause).with_outcome("a coordinator may know the transaction, so nothing was aborted; --force skips this check")
        })?
    };
    match verdict {
        Verdict::Hanging => {
            let response = client.call(&abort_marker_request(key, producer))?;
            check_response(&response, &format!("abort marker for {key}"))?;
        }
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
