//! `seedlog user`: sets, lists and deletes SCRAM credentials.

pub mod password;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use seedlog_base::config::bootstrap_user::user_name;
use seedlog_base::logging::writer::report_error;
use seedlog_client::access::lockout::{Login, check_deletions};
use seedlog_client::access::names::check_new_user;
use seedlog_client::access::{alter_credentials, authorizer, mechanism_name, upsertion, users};
use seedlog_client::error::ClientErrorKind;
use seedlog_client::routing::Client;
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::sasl::{ITERATIONS, Mechanism, ScramHash};
use serde_json::{Value, json};

use crate::error::CommandError;
use crate::output::{Output, print_json, print_rows};
use crate::target::Target;

#[derive(Debug, Subcommand)]
pub enum User {
    /// Create a user, or change a password. Reads the password from standard input, unless a file is given.
    Set(Set),
    /// List users and their mechanisms.
    #[command(visible_alias = "list")]
    Ls,
    /// Delete a user's credentials. The user's ACLs and quotas stay.
    #[command(visible_alias = "rm")]
    Delete(Delete),
}

#[derive(Args, Debug)]
pub struct Delete {
    /// User name.
    name: String,
    /// Delete only the credential of SCRAM-SHA-256 or of SCRAM-SHA-512.
    #[arg(long, value_parser = scram_hash)]
    mechanism: Option<ScramHash>,
    /// Delete even the last password with which a superuser can log in.
    #[arg(long)]
    force: bool,
}

#[derive(Args, Debug)]
pub struct Set {
    /// User name.
    name: String,
    /// File whose only line is the password.
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Set only SCRAM-SHA-256 or SCRAM-SHA-512. The other mechanism keeps its password. The default is both.
    #[arg(long, value_parser = scram_hash)]
    mechanism: Option<ScramHash>,
    /// Iterations of PBKDF2, from 4096 to 16384.
    #[arg(long, default_value_t = *ITERATIONS.start(), value_parser = iterations)]
    iterations: i32,
}

fn scram_hash(text: &str) -> Result<ScramHash, &'static str> {
    match Mechanism::named(&text.to_uppercase()) {
        Some(Mechanism::Scram(hash)) => Ok(hash),
        _ => Err("expected SCRAM-SHA-256 or SCRAM-SHA-512; on Seedlog, either also serves PLAIN"),
    }
}

fn iterations(text: &str) -> Result<i32, String> {
    let count = text.parse().ok().filter(|it| ITERATIONS.contains(it));
    count.ok_or_else(|| format!("expected {} to {}", ITERATIONS.start(), ITERATIONS.end()))
}

/// Runs a `user` subcommand.
pub fn run(command: &User, target: &Target, output: Output) -> Result<(), CommandError> {
    match command {
        User::Set(options) => set(options, target, output),
        User::Ls => print_users(&users(&mut target.connect()?, None)?, output),
        User::Delete(options) => delete(options, target, output),
    }
}

fn check_lockout(
    client: &mut Client,
    deletions: &[CredentialDeletion],
) -> Result<(), CommandError> {
    let super_users = match authorizer(client) {
        Ok(Some(it)) => it.super_users,
        // Kafka has its superusers in a file.
        Ok(None) => return Ok(()),
        // The broker refuses the deletion too, unless it is an older build.
        Err(error) if error.code() == ErrorCode::ClusterAuthorizationFailed => {
            report_error(
                "warning: without DESCRIBE_CONFIGS on the cluster, this command cannot tell whether the user is the last superuser",
            );
            return Ok(());
        }
        Err(error) => return Err(error.into()),
    };
    let users = users(client, None)?;
    check_deletions(deletions, &super_users, &users, Login::of(client)).map_err(|why| {
        CommandError::failed(format!(
            "{why}; first give another superuser a password, or add --force"
        ))
    })
}

/// Whether the command has logged in as this user, and the broker now refuses that login.
fn has_lost_login(name: &str, target: &Target) -> bool {
    let is_own = target.security().login.is_some_and(|it| it.user == name);
    is_own && (target.connect()).is_err_and(|it| matches!(it.kind, ClientErrorKind::Login(_)))
}

fn delete(options: &Delete, target: &Target, output: Output) -> Result<(), CommandError> {
    let (client, name) = (&mut target.connect()?, &options.name);
    let codes = match options.mechanism {
        Some(hash) => vec![hash.code()],
        None => (users(client, Some(name))?.iter())
            .flat_map(|it| &it.credentials)
            .map(|it| it.mechanism)
            .collect(),
    };
    let deletion = |&mechanism| CredentialDeletion {
        name: name.clone(),
        mechanism,
    };
    let deletions = Vec::from_iter(codes.iter().map(deletion));
    if !options.force {
        check_lockout(client, &deletions)?;
    }
    match alter_credentials(client, &deletions, &[]) {
        // The broker closes a deleted user's connections before it responds.
        Err(error) if error.is_unreachable() && has_lost_login(name, target) => {}
        outcome => outcome?,
    }
    print_change("deleted", name, codes, output)
}

fn set(options: &Set, target: &Target, output: Output) -> Result<(), CommandError> {
    user_name(&options.name).map_err(CommandError::Failed)?;
    // A user who has such a name already can still get a new password.
    if let Err(why) = check_new_user(&options.name)
        && users(&mut target.connect()?, Some(&options.name)).is_err()
    {
        return Err(CommandError::Failed(why));
    }
    let password = password::read(options.password_file.as_deref())?;
    let hashes = options
        .mechanism
        .map_or(ScramHash::ALL.into(), |it| vec![it]);
    let each = hashes
        .into_iter()
        .map(|it| upsertion(&options.name, &password, it, options.iterations));
    let upsertions = each.collect::<Result<Vec<_>, _>>()?;
    alter_credentials(&mut target.connect()?, &[], &upsertions)?;
    print_change(
        "set",
        &options.name,
        upsertions.iter().map(|it| it.mechanism).collect(),
        output,
    )
}

fn print_change(
    verb: &str,
    name: &str,
    codes: Vec<i8>,
    output: Output,
) -> Result<(), CommandError> {
    let mechanisms = Vec::from_iter(codes.into_iter().map(mechanism_name));
    let text = format!(
        "{verb} the password of {name} for {}",
        mechanisms.join(" and ")
    );
    output.print_line(&text, json!({verb: name, "mechanisms": mechanisms}))
}

/// The users as a JSON array.
pub fn users_json(users: &[DescribedUser]) -> Value {
    let credential = |it: &Credential| json!({"mechanism": mechanism_name(it.mechanism), "iterations": it.iterations});
    let user = |it: &DescribedUser| json!({"name": it.user, "credentials": Value::from_iter(it.credentials.iter().map(credential))});
    users.iter().map(user).collect()
}

/// Prints one row for each credential.
pub fn print_users(users: &[DescribedUser], output: Output) -> Result<(), CommandError> {
    if output == Output::Json {
        return print_json(&users_json(users));
    }
    let rows = users.iter().flat_map(|user| {
        user.credentials.iter().map(|it| {
            [
                user.user.clone(),
                mechanism_name(it.mechanism).into(),
                it.iterations.to_string(),
            ]
        })
    });
    print_rows(output, ["NAME", "MECHANISM", "ITERATIONS"], rows)
}
