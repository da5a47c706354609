//! `seedlog group reset`: sets the committed offsets, or the queues, of a group that has no members.

use std::collections::{BTreeMap, BTreeSet};

use clap::{ArgGroup, Args};
use seedlog_base::logging::escape;
use seedlog_base::logging::writer::report_error;
use seedlog_client::error::ClientError;
use seedlog_client::position::Position;
use seedlog_client::routing::Client;
use seedlog_client::topics::{EARLIEST, LATEST, describe_partitions, is_denied, offsets};
use seedlog_client::{groups, queues};
use seedlog_core::api::AclOperation;
use seedlog_core::error_code::ErrorCode;
use seedlog_net::consumer::{Consumer, Offsets, TopicPartition};
use serde_json::{Value, json};

use crate::error::CommandError;
use crate::group::name::find_group;
use crate::output::{Output, or_dash, print_json, print_line, print_table};
use crate::target::Target;

#[derive(Args, Debug)]
#[command(group(ArgGroup::new("where").required(true).args(["to", "shift"])))]
pub struct Reset {
    /// Group id.
    name: String,
    /// New position: earliest, latest, an offset, -10 for ten before the end, an age (10m, 2h), or a time
    /// (2026-12-19T18:00:00Z).
    #[arg(long, allow_negative_numbers = true, value_parser = Position::typed)]
    to: Option<Position>,
    /// Move the committed offsets by this amount; a negative number moves them back.
    #[arg(long, allow_negative_numbers = true)]
    shift: Option<i64>,
    /// Reset this topic; may be repeated. The default is every topic with a committed offset.
    #[arg(long = "topic")]
    topics: Vec<String>,
    /// Reset only this partition.
    #[arg(long, short = 'p', requires = "topics")]
    partition: Option<i32>,
    /// If the group does not exist, create a share group and not a consumer group.
    #[arg(long)]
    share: bool,
    /// Apply the reset instead of only printing it.
    #[arg(long)]
    execute: bool,
    #[command(flatten)]
    target: Target,
}

/// The error for a group with members, which would overwrite the new offsets.
pub fn has_members(name: &str) -> CommandError {
    let name = escape::name(name);
    CommandError::failed(format!(
        "group {name} has members; stop them first. `seedlog group describe {name}` lists them"
    ))
}

/// Runs `group reset`.
pub fn reset(options: &Reset, output: Output) -> Result<(), CommandError> {
    let client = &mut options.target.connect()?;
    let name = &find_group(client, &options.name)?;
    let is_share = is_share_group(client, name, options.share)?;
    let committed = if is_share {
        queues::starts(&queues::queues_of(client, name)?)
    } else {
        groups::committed_by(client, name)?
    };
    // Old clients may commit without a group id. Otherwise an empty one is an unset variable of a script.
    if name.is_empty() && committed.is_empty() {
        return Err(CommandError::Flags("the group id is empty"));
    }
    let topics: BTreeSet<&String> = if options.topics.is_empty() {
        committed.keys().map(|it| &it.topic).collect()
    } else {
        options.topics.iter().collect()
    };
    let mut planned = Offsets::new();
    for topic in topics {
        let plan = plan(client, options, topic, &committed)?.into_iter();
        planned.extend(plan.map(|(index, offset)| (TopicPartition::new(topic, index), offset)));
    }
    if planned.is_empty() {
        return Err(CommandError::failed(format!(
            "group {name} has no committed offsets; set some with --topic NAME --to earliest|latest|OFFSET"
        )));
    }
    if committed.is_empty() {
        let name = escape::name(name);
        report_error(&format!(
            "warning: group {name} has no offsets yet; `seedlog group ls` shows whether its id is mistyped"
        ));
    }
    if options.execute {
        let outcome = if is_share {
            queues::reset(client, name, &planned)
        } else {
            groups::commit(
                client,
                Consumer::new(name, None).commit_request(&planned, |_| None),
                None,
            )
        };
        outcome.map_err(|failure| match failure.code() {
            // A member has joined since the check above.
            ErrorCode::UnknownMemberId | ErrorCode::NonEmptyGroup => has_members(name),
            _ => failure.into(),
        })?;
    }
    print_plan(name, &committed, &planned, options.execute, output)
}

/// Whether the reset is that of a share group. Fails if the group has members.
fn is_share_group(
    client: &mut Client,
    name: &str,
    wants_share: bool,
) -> Result<bool, CommandError> {
    match groups::describe_one(client, name, false)? {
        Some(group) if !group.members.is_empty() => Err(has_members(name)),
        Some(group) if group.protocol == queues::SHARE => Ok(true),
        Some(_) if wants_share => Err(CommandError::failed(format!(
            "{} is a consumer group, and not a share group",
            escape::name(name)
        ))),
        _ => Ok(wants_share),
    }
}

fn print_plan(
    name: &str,
    committed: &Offsets,
    planned: &Offsets,
    is_executed: bool,
    output: Output,
) -> Result<(), CommandError> {
    let rows = (planned.iter()).map(|(it, after)| (&it.topic, it.index, committed.get(it), after));
    match output {
        Output::Json => {
            let rows = rows.map(|(topic, index, before, after)| {
                json!({"topic": topic, "partition": index, "before": before, "after": after})
            });
            let offsets = Value::from_iter(rows);
            return print_json(
                &json!({"group": name, "executed": is_executed, "offsets": offsets}),
            );
        }
        Output::Terminal => {
            let rows = rows.map(|(topic, index, before, after)| {
                [
                    topic.clone(),
                    index.to_string(),
                    or_dash(before),
                    after.to_string(),
                ]
            });
            print_table(["TOPIC", "PARTITION", "BEFORE", "AFTER"], rows)?;
        }
        Output::Piped => {
            for (topic, index, before, after) in rows {
                print_line(&format!("{topic}/{index}  {} -> {after}", or_dash(before)))?;
            }
        }
    }
    if is_executed {
        print_line(&format!("reset {}", escape::name(name)))
    } else {
        print_line("nothing was changed; --execute does it")
    }
}

/// Computes a topic's new offsets, clamped to its logs. A shift skips partitions without a committed offset.
fn plan(
    client: &mut Client,
    options: &Reset,
    name: &str,
    committed: &Offsets,
) -> Result<BTreeMap<i32, i64>, ClientError> {
    let topic = describe_partitions(client, name, options.partition)?;
    // A coordinator that denies one of several topics still resets the others.
    if options.execute && is_denied(&topic, AclOperation::Read) {
        let why = Some("not authorized: this needs the right READ on the topic");
        return Err(ClientError::broker(
            ErrorCode::TopicAuthorizationFailed,
            &format!("topic {name}"),
            why,
        ));
    }
    let ends = offsets(client, &topic, LATEST)?;
    if let Some(position) = options.to {
        return position.offsets(client, &topic, &ends);
    }
    let starts = offsets(client, &topic, EARLIEST)?.into_iter();
    let shifted = starts.filter_map(|(index, start)| {
        let before = committed.get(&TopicPartition::new(name, index))?;
        let after = before.saturating_add(options.shift?);
        Some((index, after.min(*ends.get(&index)?).max(start)))
    });
    Ok(shifted.collect())
}
