//! `group`: consumer groups of both protocols, for who looks after them.

pub mod asking;
pub mod member;
mod reset;

use std::collections::{BTreeMap, BTreeSet};

use clap::Subcommand;
use seedlog_core::api::{DeleteGroupsRequest, Request, Response};
use seedlog_core::error_code::ErrorCode;

use crate::blocking::{ok, patiently, unexpected, Failure, Target};
use crate::commands::say;
use crate::routing::Client;
use asking::Described;

/// What can be done with groups.
#[derive(Debug, Subcommand)]
pub enum Group {
    /// List groups.
    Ls {
        #[command(flatten)]
        target: Target,
    },
    /// Show a group's members, and how far it has read.
    Describe {
        /// The group.
        name: String,
        /// Tell who has not joined, synced or revoked, and for how long.
        #[arg(long)]
        why: bool,
        #[command(flatten)]
        target: Target,
    },
    /// Set where a group without members goes on. Nothing is changed without --execute.
    Reset(reset::Reset),
    /// Delete a group without members, and its offsets.
    Rm {
        /// The group.
        name: String,
        #[command(flatten)]
        target: Target,
    },
}

/// `group`
pub fn run(command: &Group) -> Result<(), Failure> {
    match command {
        Group::Ls { target } => list(target),
        Group::Describe { name, why, target } => describe(target, name, *why),
        Group::Reset(options) => reset::reset(options),
        Group::Rm { name, target } => remove(target, name),
    }
}

fn list(target: &Target) -> Result<(), Failure> {
    let client = &mut Client::connect(&target.bootstrap)?;
    let mut groups = asking::list(client)?;
    for broker in client.brokers()? {
        groups.extend(asking::list(&mut Client::connect(&broker)?)?);
    }
    groups.sort_by(|a, b| a.group_id.cmp(&b.group_id));
    groups.dedup_by(|a, b| a.group_id == b.group_id);
    for group in groups {
        let (id, kind, state) = (group.group_id.escape_debug(), group.group_type, group.state);
        say(&format!("{id}\t{kind}\t{state}"))?;
    }
    Ok(())
}

fn not_found(name: &str) -> Failure {
    Failure::failed(format!(
        "group {name}: there is no such group; `seedlog group ls` lists those there are"
    ))
}

fn describe(target: &Target, name: &str, why: bool) -> Result<(), Failure> {
    let client = &mut Client::connect(&target.bootstrap)?;
    client.find_coordinator(name)?;
    let group = asking::describe_one(client, name, why)?.ok_or_else(|| not_found(name))?;
    let committed = asking::committed_by(client, name)?;
    let owners: BTreeMap<_, _> = (group.members.iter())
        .flat_map(|member| member.owned.iter().map(|it| (it, member.id.as_str())))
        .collect();
    let partitions: BTreeSet<_> = committed.keys().chain(owners.keys().copied()).collect();
    // Asked after the commits, so that no commit is past its end.
    let ends = asking::ends(client, partitions.iter().map(|(topic, _)| topic.as_str()))?;
    tell_members(&group, why)?;
    let shown = |number: Option<i64>| number.map_or("-".into(), |it| it.to_string());
    for partition in partitions {
        let (at, end) = (
            committed.get(partition).copied(),
            ends.get(partition).copied(),
        );
        let lag = shown(at.zip(end).map(|(at, end)| asking::lag(at, end)));
        let (at, end) = (shown(at), shown(end));
        let owner = owners.get(partition).unwrap_or(&"-").escape_debug();
        let (topic, index) = (partition.0.escape_debug(), partition.1);
        say(&format!(
            "  {topic}/{index}  committed={at} end={end} lag={lag} owner={owner}"
        ))?;
    }
    Ok(())
}

/// Clients choose their names: none of them gets a control character to the terminal.
fn tell_members(group: &Described, why: bool) -> Result<(), Failure> {
    let Described {
        id,
        protocol,
        state,
        members,
    } = group;
    let count = members.len();
    say(&format!(
        "{id}  protocol={protocol} state={state} members={count}"
    ))?;
    for member in members {
        let (id, client) = (member.id.escape_debug(), member.client.escape_debug());
        let (host, count) = (&member.host, member.owned.len());
        say(&format!(
            "  member {id}  client={client} host={host} partitions={count}"
        ))?;
        if !member.why.is_empty() {
            say(&format!("    {}", member.why))?;
        }
    }
    if why && members.iter().all(|member| member.why.is_empty()) {
        say("  no member keeps it waiting")?;
    }
    Ok(())
}

fn remove(target: &Target, name: &str) -> Result<(), Failure> {
    let client = &mut Client::connect(&target.bootstrap)?;
    client.find_coordinator(name)?;
    let request = Request::DeleteGroups(DeleteGroupsRequest {
        groups: vec![name.to_string()],
    });
    patiently(|| match client.call(&request)? {
        Response::DeleteGroups(response) => {
            response.groups.iter().try_for_each(|it| match it.error {
                ErrorCode::GroupIdNotFound => Err(not_found(name)),
                ErrorCode::NonEmptyGroup => Err(reset::has_members(name)),
                error => ok(error, &format!("group {name}"), None),
            })
        }
        other => unexpected(&other),
    })?;
    say(&format!("deleted {name}"))
}
