//! `seedlog group`: lists, describes, configures, resets and deletes consumer groups and share groups, and resends dead
//! letters.

mod config;
mod describe;
pub mod name;
mod queues;
mod resend;
mod reset;

use clap::Subcommand;
use seedlog_base::logging::escape;
use seedlog_client::error::{check_code, with_retries};
use seedlog_client::groups;
use seedlog_client::response;
use seedlog_client::routing::Client;
use seedlog_core::api::{DeleteGroupsRequest, Request};
use seedlog_core::error_code::ErrorCode;
use serde_json::json;

use crate::error::CommandError;
use crate::group::name::find_group;
use crate::output::{Output, print_json, print_line, print_table};
use crate::target::Target;

#[derive(Debug, Subcommand)]
pub enum Group {
    /// List groups.
    #[command(visible_alias = "list")]
    Ls {
        #[command(flatten)]
        target: Target,
    },
    /// Show a group's members, its committed offsets or queues, and its lag. A share group also shows its open
    /// jobs and its configs.
    Describe {
        /// Group id.
        name: String,
        /// Show which members have not joined, synced or revoked, and for how long.
        #[arg(long)]
        why: bool,
        #[command(flatten)]
        target: Target,
    },
    /// Show or change a group's configs.
    Config(config::Config),
    /// Reset the offsets of a group that has no members. This is a dry run unless --execute is given.
    Reset(reset::Reset),
    /// Send a share group's dead letters back to their topics, each once. This is a dry run unless --execute is given.
    Resend(resend::Resend),
    /// Delete a group that has no members, and its offsets.
    #[command(visible_alias = "delete")]
    Rm {
        /// Group id.
        name: String,
        #[command(flatten)]
        target: Target,
    },
}

/// Runs a `group` subcommand.
pub fn run(command: &Group, output: Output) -> Result<(), CommandError> {
    match command {
        Group::Ls { target } => list(target, output),
        Group::Describe { name, why, target } => describe::describe(target, name, *why, output),
        Group::Config(options) => config::config(options, output),
        Group::Reset(options) => reset::reset(options, output),
        Group::Resend(options) => resend::resend(options, output),
        Group::Rm { name, target } => remove(target, name, output),
    }
}

fn list(target: &Target, output: Output) -> Result<(), CommandError> {
    let client = &mut target.connect()?;
    let mut groups = groups::list(client)?;
    for broker in client.brokers()? {
        groups.extend(groups::list(&mut Client::connect(
            &broker,
            client.security(),
        )?)?);
    }
    groups.sort_by(|a, b| a.group_id.cmp(&b.group_id));
    groups.dedup_by(|a, b| a.group_id == b.group_id);
    if output == Output::Json {
        let each = (groups.iter())
            .map(|it| json!({"name": it.group_id, "protocol": it.group_type, "state": it.state}));
        return print_json(&each.collect());
    }
    let mut rows =
        (groups.into_iter()).map(|it| [escape::name(&it.group_id), it.group_type, it.state]);
    match output {
        Output::Terminal => print_table(["GROUP", "PROTOCOL", "STATE"], rows),
        _ => rows.try_for_each(|it| print_line(&it.join("\t"))),
    }
}

fn remove(target: &Target, typed: &str, output: Output) -> Result<(), CommandError> {
    let client = &mut target.connect()?;
    let name = &find_group(client, typed)?;
    let request = Request::DeleteGroups(DeleteGroupsRequest {
        groups: vec![name.to_string()],
    });
    let subject = format!("group {name}");
    let mut attempt = || {
        let groups = response!(DeleteGroups, client.call(&request)?).groups;
        (groups.iter()).try_for_each(|it| check_code(it.error, &subject, None))
    };
    let mut may_be_deleted = false;
    let deleted = with_retries(|| match attempt() {
        Err(error) if may_be_deleted && error.code() == ErrorCode::GroupIdNotFound => Ok(()),
        Err(error) => {
            // The coordinator may have applied an attempt whose response is lost.
            may_be_deleted |= error.is_unreachable() || error.code() == ErrorCode::RequestTimedOut;
            Err(error)
        }
        Ok(()) => Ok(()),
    });
    deleted.map_err(|error| match error.code() {
        ErrorCode::GroupIdNotFound => describe::not_found(name),
        ErrorCode::NonEmptyGroup => reset::has_members(name),
        _ => error.into(),
    })?;
    output.print_line(
        &format!("deleted {}", escape::name(name)),
        json!({"deleted": name}),
    )
}
