//! `seedlog acl`: adds, lists and deletes ACLs.

pub mod authorizer;
mod flags;
mod rows;

use std::collections::BTreeSet;

use clap::{Args, Subcommand};
use seedlog_client::access::names::{acl_warnings, check_acls};
use seedlog_client::access::{self, acls, acls_json, create_acls, delete_acls, users};
use seedlog_client::error::ClientError;
use seedlog_core::api::{ACL_MATCH, AclBinding, AclFilter, AclPatternType};
use seedlog_core::image::AuthorizerMode;
use serde_json::json;

use crate::error::CommandError;
use crate::output::{Output, print_json, print_line};
use crate::target::Target;
use flags::{ADVICE, AclFlags, principal, warn};
use rows::print_acls;

#[derive(Debug, Subcommand)]
pub enum Acl {
    /// Add an ACL for each combination of principal, resource, operation and host.
    Add(AclFlags),
    /// List all ACLs, or those that match the flags. A resource also matches the prefixes and '*' that apply to it.
    #[command(visible_alias = "list")]
    Ls(Filter),
    /// Delete the ACLs that match the flags. A flag that is left out matches everything.
    #[command(visible_alias = "rm")]
    Delete(Filter),
    /// Show or set what the brokers do with ACLs.
    Mode {
        /// off, or log to allow everything and log what ACLs would deny.
        #[arg(value_parser = authorizer::open_mode)]
        mode: Option<AuthorizerMode>,
    },
    /// Show all users, superusers and ACLs, and with --execute start to enforce the ACLs.
    Enforce {
        /// Replace the superusers with this one; may be repeated. You must log in as one of them.
        #[arg(long, value_name = "NAME", value_parser = authorizer::super_user)]
        super_user: Vec<String>,
        /// Make the change.
        #[arg(long)]
        execute: bool,
        /// Replace the superusers even if none of the new ones has a password.
        #[arg(long)]
        force: bool,
    },
    /// Show or replace the superusers, who have every right.
    SuperUsers {
        /// The complete new list.
        #[arg(value_parser = authorizer::super_user)]
        names: Vec<String>,
        /// Remove all superusers.
        #[arg(long, conflicts_with = "names")]
        clear: bool,
        /// Replace the superusers even if none of the new ones has a password.
        #[arg(long)]
        force: bool,
    },
}

#[derive(Args, Debug)]
pub struct Filter {
    /// Principal that is allowed or denied; may be repeated.
    #[arg(long, value_parser = principal)]
    principal: Vec<String>,
    #[command(flatten)]
    flags: AclFlags,
}

impl Filter {
    fn filters(&self) -> Result<Vec<AclFilter>, CommandError> {
        self.flags
            .filters(&self.principal)
            .map_err(CommandError::Flags)
    }
}

/// Runs an `acl` subcommand.
pub fn run(command: &Acl, target: &Target, output: Output) -> Result<(), CommandError> {
    match command {
        Acl::Add(flags) => add(flags, target, output),
        Acl::Ls(filter) => {
            let mut filters = filter.filters()?;
            for it in filters
                .iter_mut()
                .filter(|it| it.pattern_type == AclPatternType::Literal.code())
            {
                it.pattern_type = ACL_MATCH;
            }
            let mut acls = acls(&mut target.connect()?)?;
            acls.retain(|acl| filters.iter().any(|it| it.matches(acl)));
            print_acls(&acls, output)
        }
        Acl::Delete(filter) => delete(filter, target, output),
        Acl::Mode { mode } => authorizer::mode(&mut target.connect()?, *mode, output),
        Acl::Enforce {
            super_user,
            execute,
            force,
        } => authorizer::enforce(&mut target.connect()?, super_user, *execute, *force, output),
        Acl::SuperUsers {
            names,
            clear,
            force,
        } => {
            let wanted = (*clear || !names.is_empty()).then_some(&names[..]);
            authorizer::super_users(&mut target.connect()?, wanted, *force, output)
        }
    }
}

fn add(flags: &AclFlags, target: &Target, output: Output) -> Result<(), CommandError> {
    let acls = flags.bindings().map_err(CommandError::Flags)?;
    check_acls(&acls, ADVICE).map_err(CommandError::Failed)?;
    let client = &mut target.connect()?;
    let outcomes = create_acls(client, &acls)?;
    if outcomes.iter().any(Result::is_ok) {
        // The ACLs exist now, so a list that cannot be read only costs its warnings.
        let users = users(client, None).unwrap_or_default();
        let authorizer = access::authorizer(client).ok().flatten();
        let super_users = authorizer.unwrap_or_default().super_users;
        warn(acl_warnings(&acls, &users, &super_users, ADVICE));
    }
    let outcomes = outcomes
        .into_iter()
        .zip(acls)
        .map(|(outcome, acl)| outcome.map(|()| acl));
    report("added", outcomes.collect(), output)
}

/// The principals, resources and hosts in these filters.
fn names_in<'a>(filters: impl Iterator<Item = &'a AclFilter>) -> BTreeSet<&'a String> {
    let names = filters.flat_map(|it| [&it.principal, &it.resource_name, &it.host]);
    names.flatten().collect()
}

fn delete(filter: &Filter, target: &Target, output: Output) -> Result<(), CommandError> {
    let filters = filter.filters()?;
    if filters.contains(&AclFilter::default()) {
        return Err(CommandError::Flags(
            "this would delete every ACL; select some with a flag such as --principal or --topic",
        ));
    }
    let outcomes = delete_acls(&mut target.connect()?, filters.clone())?;
    // A mistyped name among right ones would leave its rights in place, although the command succeeds.
    if !outcomes.is_empty() && outcomes.iter().all(Result::is_ok) {
        let has_matched = |it: &&AclFilter| outcomes.iter().flatten().any(|acl| it.matches(acl));
        let idle = &names_in(filters.iter()) - &names_in(filters.iter().filter(has_matched));
        warn(idle.iter().map(|it| format!("'{it}': no ACL matches")));
    }
    report("deleted", outcomes, output)
}

/// Prints the ACLs that were added or deleted, and then fails with the first refusal.
fn report(
    verb: &str,
    outcomes: Vec<Result<AclBinding, ClientError>>,
    output: Output,
) -> Result<(), CommandError> {
    if outcomes.is_empty() {
        return Err(CommandError::failed(
            "no ACL matches; list the ACLs with `seedlog acl ls`",
        ));
    }
    let mut done = Vec::from_iter(outcomes.iter().flatten().cloned());
    done.sort();
    done.dedup();
    let printed = match output {
        _ if done.is_empty() => Ok(()),
        Output::Json => print_json(&json!({verb: acls_json(&done)})),
        _ => print_line(&format!("{verb}:")).and_then(|()| print_acls(&done, output)),
    };
    outcomes.into_iter().try_for_each(|it| it.map(drop))?;
    printed
}
