//! `seedlog acl`: adds, lists and deletes ACLs.

mod authorizer;
mod flags;
mod names;
mod rows;

use clap::{Args, Subcommand};
use seedlog_base::logging::writer::report_error;
use seedlog_client::access::{acls, acls_json, create_acls, delete_acls, users};
use seedlog_client::error::ClientError;
use seedlog_core::api::{AclBinding, AclFilter, AclPatternType, ACL_MATCH};
use seedlog_core::image::AuthorizerMode;
use serde_json::json;

use crate::error::CommandError;
use crate::output::{print_json, print_line, Output};
use crate::target::Target;
use flags::{principal, AclFlags};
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
    },
    /// Show or replace the superusers, who have every right.
    SuperUsers {
        /// The complete new list.
        #[arg(value_parser = authorizer::super_user)]
        names: Vec<String>,
        /// Remove all superusers.
        #[arg(long, conflicts_with = "names")]
        clear: bool,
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
        Acl::Add(flags) => {
            let acls = flags.bindings().map_err(CommandError::Flags)?;
            acls.iter()
                .try_for_each(names::check)
                .map_err(CommandError::Failed)?;
            let client = &mut target.connect()?;
            let outcomes = create_acls(client, &acls)?;
            if outcomes.iter().any(Result::is_ok) {
                let doubts = names::doubts(&acls, &users(client, None).unwrap_or_default());
                doubts.iter().for_each(|it| report_error(it));
            }
            let outcomes = outcomes
                .into_iter()
                .zip(acls)
                .map(|(outcome, acl)| outcome.map(|()| acl));
            report("added", outcomes.collect(), output)
        }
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
        Acl::Delete(filter) => {
            let filters = filter.filters()?;
            if filters.contains(&AclFilter::default()) {
                return Err(CommandError::Flags("this would delete every ACL; select some with a flag such as --principal or --topic"));
            }
            report(
                "deleted",
                delete_acls(&mut target.connect()?, filters)?,
                output,
            )
        }
        Acl::Mode { mode } => authorizer::mode(&mut target.connect()?, *mode, output),
        Acl::Enforce {
            super_user,
            execute,
        } => authorizer::enforce(&mut target.connect()?, super_user, *execute, output),
        Acl::SuperUsers { names, clear } => {
            let wanted = (*clear || !names.is_empty()).then_some(&names[..]);
            authorizer::super_users(&mut target.connect()?, wanted, output)
        }
    }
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
