//! `seedlog txn`: lists, describes and aborts transactions.

pub mod describe;
mod hanging;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use seedlog_base::logging::escape;
use seedlog_base::logging::writer::report_error;
use seedlog_client::cluster::TopicPartition;
use seedlog_client::error::ClientError;
use seedlog_client::records::init_producer;
use seedlog_client::routing::Client;
use seedlog_client::transactions::{self, OPEN_STATES, abort_request};
use seedlog_core::api::{DescribedTransaction, ListTransactionsRequest};
use seedlog_core::error_code::ErrorCode;
use serde_json::json;

use crate::error::CommandError;
use crate::output::{Output, print_json, print_rows};
use crate::target::Target;

#[derive(Debug, Subcommand)]
pub enum Txn {
    /// List transactional ids, with the state of their last transaction.
    #[command(visible_alias = "list")]
    Ls {
        /// List only the ids whose transaction is not complete.
        #[arg(long)]
        open: bool,
    },
    /// Show the producer, the age and the partitions of an id's transaction.
    Describe {
        /// Transactional id.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        id: String,
    },
    /// Abort the open transaction of an id, or a hanging one in a partition.
    Abort(Abort),
}

#[derive(Args, Debug)]
pub struct Abort {
    /// Transactional id. Its producer is fenced, and the coordinator aborts the transaction in all partitions.
    #[arg(
        required_unless_present = "topic",
        conflicts_with_all = ["topic", "partition", "producer_id", "force"],
        value_parser = NonEmptyStringValueParser::new()
    )]
    id: Option<String>,
    /// The topic of a hanging transaction, which no coordinator knows. `cluster status --why TOPIC` finds those.
    #[arg(long, requires_all = ["partition", "producer_id"])]
    topic: Option<String>,
    /// Its partition.
    #[arg(long, short = 'p', requires = "topic", value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// Its producer id.
    #[arg(long, requires = "topic", value_parser = clap::value_parser!(i64).range(0..))]
    producer_id: Option<i64>,
    /// Abort it even if a coordinator may know it. If its producer then commits, this partition loses its records.
    #[arg(long, requires = "topic")]
    force: bool,
}

/// Runs a `txn` subcommand.
pub fn run(command: &Txn, target: &Target, output: Output) -> Result<(), CommandError> {
    let client = &mut target.connect()?;
    match command {
        Txn::Ls { open } => list(client, *open, output),
        Txn::Describe { id } => describe::print(&find(client, id)?, output),
        Txn::Abort(Abort { id: Some(id), .. }) => fence(client, id, output),
        Txn::Abort(Abort {
            topic: Some(topic),
            partition: Some(index),
            producer_id: Some(producer_id),
            force,
            ..
        }) => hanging::abort(
            client,
            &TopicPartition::new(topic, *index),
            *producer_id,
            *force,
            output,
        ),
        Txn::Abort(_) => Err(CommandError::Flags(
            "give an id, or --topic, --partition and --producer-id",
        )),
    }
}

fn list(client: &mut Client, only_open: bool, output: Output) -> Result<(), CommandError> {
    let filters = ListTransactionsRequest {
        states: OPEN_STATES
            .iter()
            .filter(|_| only_open)
            .map(|it| it.to_string())
            .collect(),
        ..Default::default()
    };
    let all = transactions::list(client, filters)?;
    if let Some(why) = transactions::offline_coordinator(&transactions::state_topic(client)?) {
        report_error(&format!("warning: {why}, so its ids are missing"));
    }
    if output == Output::Json {
        let each = all.iter().map(|it| {
            json!({"transactional_id": it.transactional_id, "producer_id": it.producer_id, "state": it.state})
        });
        return print_json(&each.collect());
    }
    let rows = all.into_iter().map(|it| {
        [
            escape::name(&it.transactional_id),
            it.producer_id.to_string(),
            it.state,
        ]
    });
    print_rows(output, ["TRANSACTIONAL ID", "PRODUCER ID", "STATE"], rows)
}

/// Describes the id that the user means. `typed` may be as `txn ls` prints it, but an id that is exactly `typed` comes
/// first.
fn find(client: &mut Client, typed: &str) -> Result<DescribedTransaction, ClientError> {
    transactions::describe(client, typed).or_else(|error| {
        match escape::unescaped_name(typed).filter(|it| it != typed) {
            Some(id) if error.code() == ErrorCode::TransactionalIdNotFound => {
                transactions::describe(client, &id)
            }
            _ => Err(error),
        }
    })
}

/// Aborts an id's transaction as a new producer would.
fn fence(client: &mut Client, typed: &str, output: Output) -> Result<(), CommandError> {
    let found = find(client, typed)?;
    let (id, name) = (
        &found.transactional_id,
        escape::name(&found.transactional_id),
    );
    if found.state != "Ongoing" {
        return Err(CommandError::failed(format!(
            "transactional id {name} has no transaction to abort: its state is {}",
            found.state
        )));
    }
    let subject = format!("transactional id {name}");
    init_producer(client, abort_request(&found), &subject).map_err(|error| match error.code() {
        ErrorCode::InvalidTxnState => CommandError::failed(format!(
            "the transaction of {name} has just ended, so nothing was aborted"
        )),
        _ => error.into(),
    })?;
    output.print_line(
        &format!("fenced the producer of {name}; what it had not committed is aborted"),
        json!({"fenced": id}),
    )
}
