//! `seedlog acl mode`, `enforce` and `super-users`: show and change the authorizer's configs.

use seedlog_base::logging::escape;
use seedlog_client::access::lockout::{Login, check_super_users};
use seedlog_client::access::names::{Advice, principal_warning};
use seedlog_client::access::{Authorizer, acls, acls_json, authorizer, users};
use seedlog_client::routing::Client;
use seedlog_client::topics::{alter_configs, set_config};
use seedlog_core::api::DescribedUser;
use seedlog_core::image::{AUTHORIZER_MODE, AuthorizerMode, SUPER_USERS};
use serde_json::json;

use super::flags::{ADVICE, principal, warn};
use super::rows::print_acls;
use crate::error::CommandError;
use crate::output::{Output, print_json, print_line};
use crate::user::{print_users, users_json};

/// Parses the argument of `acl mode`.
pub fn open_mode(text: &str) -> Result<AuthorizerMode, &'static str> {
    match AuthorizerMode::named(text) {
        Some(AuthorizerMode::Enforce) => {
            Err("use `seedlog acl enforce`, which first shows who will have access")
        }
        mode => mode.ok_or("expected off or log"),
    }
}

/// Parses a superuser's name.
pub fn super_user(text: &str) -> Result<String, &'static str> {
    if text.contains(';') {
        Err("give each superuser as an argument of its own, without ';'")
    } else {
        principal(text)
    }
}

/// Every command reads first, because Kafka would store an unknown config and ignore it.
fn current(client: &mut Client) -> Result<Authorizer, CommandError> {
    authorizer(client)?.ok_or_else(|| {
        CommandError::failed(
            "the broker is not Seedlog; Kafka takes authorizer.class.name and super.users from server.properties",
        )
    })
}

/// Sets the mode if one is given, and prints the mode.
pub fn mode(
    client: &mut Client,
    wanted: Option<AuthorizerMode>,
    output: Output,
) -> Result<(), CommandError> {
    let before = current(client)?.mode;
    let mode = wanted.map_or(&before[..], |it| it.name());
    if wanted.is_some() {
        alter_configs(client, &[None], &[set_config(AUTHORIZER_MODE, mode)])?;
    }
    output.print_line(mode, json!({"mode": mode}))
}

fn print_names(names: &[String]) -> Result<(), CommandError> {
    names
        .iter()
        .try_for_each(|it| print_line(&escape::line(it)))
}

/// Warns of new superusers that are probably mistyped, and refuses a list that may lock everybody out.
fn check_replacement(
    client: &Client,
    before: &Authorizer,
    after: &[String],
    users: &[DescribedUser],
    force: bool,
) -> Result<(), CommandError> {
    let advice = Advice {
        for_a_comma: "a comma does not separate names, so give each as an argument of its own",
        ..ADVICE
    };
    let added = after.iter().filter(|it| !before.super_users.contains(it));
    warn(added.filter_map(|it| principal_warning(it, users, advice)));
    // The broker refuses an empty list, and a first `enforce` by anybody but one of the new superusers.
    if force || after.is_empty() || before.mode != AuthorizerMode::Enforce.name() {
        return Ok(());
    }
    check_super_users(&before.super_users, after, users, Login::of(client)).map_err(|why| {
        CommandError::failed(format!("{why}; keep your own user in the list, or run `seedlog acl super-users` with --force if one of them has a certificate or a token"))
    })
}

/// The checks of [`super_users`], for a new value of the config that lists them.
pub fn check_super_users_config(client: &mut Client, value: &str) -> Result<(), CommandError> {
    let names = value.split(';').map(str::trim).filter(|it| !it.is_empty());
    let after = Vec::from_iter(names.map(String::from));
    // Kafka has no such config, and a client without these rights is no superuser. The broker refuses both.
    match (authorizer(client), users(client, None)) {
        (Ok(Some(before)), Ok(users)) => check_replacement(client, &before, &after, &users, false),
        (Err(error), _) | (_, Err(error)) if error.is_unreachable() => Err(error.into()),
        _ => Ok(()),
    }
}

/// Replaces the superusers if a list is given, and prints them.
pub fn super_users(
    client: &mut Client,
    wanted: Option<&[String]>,
    force: bool,
    output: Output,
) -> Result<(), CommandError> {
    let before = current(client)?;
    let names = wanted.unwrap_or(&before.super_users);
    if wanted.is_some() {
        let users = users(client, None)?;
        check_replacement(client, &before, names, &users, force)?;
        alter_configs(client, &[None], &[set_config(SUPER_USERS, names.join(";"))])?;
    }
    match output {
        Output::Json => print_json(&json!(names)),
        _ => print_names(names),
    }
}

/// Shows who will have access. With `execute`, then sets the superusers and the mode in one request.
pub fn enforce(
    client: &mut Client,
    named: &[String],
    execute: bool,
    force: bool,
    output: Output,
) -> Result<(), CommandError> {
    let before = current(client)?;
    // With the mode off this fails, so nobody enforces ACLs that they could not see.
    let (acls, users) = (acls(client)?, users(client, None)?);
    let after = if named.is_empty() {
        &before.super_users
    } else {
        named
    };
    if after.is_empty() {
        return Err(CommandError::failed(
            "the cluster has no superuser; name one with --super-user NAME",
        ));
    }
    if !named.is_empty() {
        check_replacement(client, &before, after, &users, force || !execute)?;
    }
    if output != Output::Json {
        print_line(
            "Until ACLs are enforced, any client can add users, superusers and ACLs. Check each of these.\n\nUsers:",
        )?;
        print_users(&users, output)?;
        print_line("\nSuperusers now:")?;
        print_names(&before.super_users)?;
        print_line("\nSuperusers afterwards:")?;
        print_names(after)?;
        print_line("\nACLs:")?;
        print_acls(&acls, output)?;
        print_line("")?;
    }
    if execute {
        let changes = [
            set_config(SUPER_USERS, after.join(";")),
            set_config(AUTHORIZER_MODE, AuthorizerMode::Enforce.name()),
        ];
        alter_configs(client, &[None], &changes)?;
    }
    let text = if execute {
        "The brokers now enforce ACLs."
    } else {
        "Nothing was changed. To enforce these ACLs, log in as one of the superusers and add --execute."
    };
    let json = json!({
        "users": users_json(&users),
        "super_users_before": before.super_users,
        "super_users": after,
        "acls": acls_json(&acls),
        "executed": execute,
    });
    output.print_line(text, json)
}
