//! `seedlog group reset`: sets the committed offsets, or the queues, of a group that has no members.

use std::collections::{BTreeMap, BTreeSet};
use std::io::stderr;

use clap::{ArgGroup, Args};
use seedlog_base::logging::escape;
use seedlog_base::logging::writer::report_error;
use seedlog_client::error::ClientError;
use seedlog_client::position::Position;
use seedlog_client::progress::{self, GroupProgress, Move};
use seedlog_client::routing::Client;
use seedlog_client::topics::{EARLIEST, LATEST, describe_partitions, is_denied, offsets};
use seedlog_client::{groups, queues};
use seedlog_core::api::AclOperation;
use seedlog_core::error_code::ErrorCode;
use seedlog_net::consumer::{Consumer, Offsets, TopicPartition};
use serde_json::{Value, json};

use crate::error::CommandError;
use crate::group::name::find_group;
use crate::output::{Output, counted, or_dash, print_json, print_line, print_table};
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

type Moves = BTreeMap<TopicPartition, Move>;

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
        progress::of_queues(&queues::queues_of(client, name)?)
    } else {
        progress::of_commits(&groups::committed_by(client, name)?)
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
    let mut moves = Moves::new();
    for topic in topics {
        moves.extend(plan(client, options, topic, &committed)?);
    }
    if moves.is_empty() {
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
        let planned = Offsets::from_iter(moves.iter().map(|(key, it)| (key.clone(), it.after)));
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
    print_plan(name, &moves, options.execute, output)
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
    moves: &Moves,
    is_executed: bool,
    output: Output,
) -> Result<(), CommandError> {
    let bound = |is_exact| if is_exact { "" } else { "at most " };
    match output {
        Output::Json => {
            let rows = (moves.iter())
                .map(|(key, it)| it.add_to(json!({"topic": key.topic, "partition": key.index})));
            let offsets = Value::from_iter(rows);
            return print_json(
                &json!({"group": name, "executed": is_executed, "offsets": offsets}),
            );
        }
        Output::Terminal => {
            let rows = moves.iter().map(|(key, it)| {
                [
                    key.topic.clone(),
                    key.index.to_string(),
                    or_dash(it.before),
                    it.after.to_string(),
                    format!("{}{}", bound(it.is_exact), it.skipped),
                    format!("{}{}", bound(it.is_exact), it.read_again),
                ]
            });
            let headings = [
                "TOPIC",
                "PARTITION",
                "BEFORE",
                "AFTER",
                "SKIPPED",
                "READ AGAIN",
            ];
            print_table(headings, rows)?;
        }
        Output::Piped => {
            for (key, it) in moves {
                print_line(&format!("{key}  {} -> {}", or_dash(it.before), it.after))?;
            }
            // Scripts parse standard output.
            let bound = bound(moves.values().all(|it| it.is_exact));
            let sum = |count: fn(&Move) -> i64| {
                let total = moves.values().map(count).fold(0, i64::saturating_add);
                counted(total, "record", stderr())
            };
            report_error(&format!(
                "the reset skips {bound}{}, and the group reads {bound}{} again",
                sum(|it| it.skipped),
                sum(|it| it.read_again)
            ));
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
    committed: &GroupProgress,
) -> Result<Moves, ClientError> {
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
    let starts = offsets(client, &topic, EARLIEST)?;
    let ends = offsets(client, &topic, LATEST)?;
    let found = options
        .to
        .map(|it| it.offsets(client, &topic, &ends))
        .transpose()?;
    let moves = starts.into_iter().filter_map(|(index, start)| {
        let key = TopicPartition::new(name, index);
        let log = start..*ends.get(&index)?;
        let before = committed.get(&key);
        let after = match &found {
            Some(found) => *found.get(&index)?,
            None => (before?.start.saturating_add(options.shift?))
                .min(log.end)
                .max(log.start),
        };
        Some((key, Move::new(before, after, &log)))
    });
    Ok(moves.collect())
}
