//! `seedlog topic trim`: deletes a topic's records before a position.

use clap::Args;
use seedlog_client::error::{check_response, with_retries};
use seedlog_client::position::Position;
use seedlog_client::routing::Client;
use seedlog_client::topics::{
    EARLIEST, LATEST, check_trimmable, delete_records_requests, describe_partitions,
    describe_topic, offsets,
};
use serde_json::{Value, json};

use super::names;
use crate::error::CommandError;
use crate::output::{Output, or_dash, print_json, print_line, print_rows};
use crate::target::Target;

#[derive(Args, Debug)]
pub struct Trim {
    /// Topic names, or patterns such as 'logs-*'.
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
    /// The first record to keep: an offset, -10 for the last ten, an age (10m, 2h), a time (2026-12-19T18:00:00Z), or end
    /// to keep none.
    #[arg(long, allow_negative_numbers = true, value_parser = Position::typed)]
    to: Position,
    /// Trim only this partition.
    #[arg(long, short = 'p')]
    partition: Option<i32>,
    /// Delete the records instead of only printing the new start offsets.
    #[arg(long)]
    execute: bool,
    #[command(flatten)]
    target: Target,
}

/// Runs `topic trim`.
pub fn trim(options: &Trim, output: Output) -> Result<(), CommandError> {
    let client = &mut options.target.connect()?;
    let all = names::expand(client, &options.names)?;
    names::for_each(&all, |name| trim_one(client, options, name, output))?;
    if !options.execute && output != Output::Json {
        print_line("nothing was changed; --execute does it")?;
    }
    Ok(())
}

fn trim_one(
    client: &mut Client,
    options: &Trim,
    name: &str,
    output: Output,
) -> Result<(), CommandError> {
    let topic = describe_partitions(client, name, options.partition)?;
    check_trimmable(&topic).map_err(CommandError::Failed)?;
    let before = offsets(client, &topic, EARLIEST)?;
    let ends = offsets(client, &topic, LATEST)?;
    let after = options.to.offsets(client, &topic, &ends)?;
    if options.execute {
        with_retries(|| {
            let now = describe_topic(client, name)?;
            for (leader, request) in delete_records_requests(&now, topic.id, &after, 30_000)? {
                check_response(&client.call_at(leader, &request)?, &format!("topic {name}"))?;
            }
            Ok(())
        })?;
    }
    if output == Output::Json {
        let each = after.iter().map(|(index, after)| {
            json!({"partition": index, "before": before.get(index), "after": after, "end": ends.get(index)})
        });
        return print_json(
            &json!({"topic": name, "executed": options.execute, "starts": Value::from_iter(each)}),
        );
    }
    let rows = after.iter().map(|(index, after)| {
        [
            name.into(),
            index.to_string(),
            or_dash(before.get(index)),
            after.to_string(),
            or_dash(ends.get(index)),
        ]
    });
    print_rows(
        output,
        ["TOPIC", "PARTITION", "START", "NEW START", "END"],
        rows,
    )?;
    if options.execute {
        print_line(&format!("trimmed {name}"))?;
    }
    Ok(())
}
