//! Changes the authorizer's mode and its superusers.
//!
//! Clients see both as configs of all brokers. They have a record of their own, because AlterConfigs replaces all
//! configs, and would open the cluster for a tool that does not know these two.

use std::collections::BTreeSet;

use crate::api::*;
use crate::config::Config;
use crate::image::quote::Quote;
use crate::image::security::authorizer_bytes;
use crate::image::{
    AUTHORIZER_MODE, AuthorizerMode, AuthorizerRecord, Image, Record, SECURITY_SINCE, SUPER_USERS,
};
use crate::metadata::space::{Budget, Refusal, doubled, invalid_config, invalid_request};
use crate::principal::Principal;

/// The most bytes of [`SUPER_USERS`], which must fit a string of DescribeConfigs.
const SUPER_USERS_BYTES_MAX: u64 = 32_000;

/// Whether `config` is the authorizer's mode or its superusers, and the resource is the one for all brokers.
pub fn is_own(resource_type: i8, resource_name: &str, config: &str) -> bool {
    resource_type == RESOURCE_BROKER
        && resource_name.is_empty()
        && [AUTHORIZER_MODE, SUPER_USERS].contains(&config)
}

fn parse_super_users(list: &str) -> Result<Vec<String>, Refusal> {
    let users = BTreeSet::from_iter(list.split(';').map(str::trim).filter(|it| !it.is_empty()));
    let is_valid =
        |it: &str| it == Principal::ANONYMOUS.as_str() || Principal::from_trusted(it).is_user();
    match users.iter().find(|it| !is_valid(it)) {
        Some(user) => Err(invalid_config(format!(
            "'{}' cannot be a superuser: write User:NAME",
            Quote(user)
        ))),
        None => Ok(users.into_iter().map(String::from).collect()),
    }
}

/// Returns the record after the changes of one resource. A config that they do not name keeps its value.
fn changed(before: &AuthorizerRecord, asked: &ConfigChanges) -> Result<AuthorizerRecord, Refusal> {
    let own = asked
        .configs
        .iter()
        .filter(|it| is_own(asked.resource_type, &asked.resource_name, &it.name));
    if !doubled(own.clone().map(|it| &it.name)).is_empty() {
        return Err(invalid_request("a config is named twice"));
    }
    let mut record = before.clone();
    for change in own {
        let name = &change.name[..];
        match (name, change.operation, &change.value) {
            (AUTHORIZER_MODE, OPERATION_DELETE, _) => record.mode = AuthorizerMode::Off as i8,
            (AUTHORIZER_MODE, OPERATION_SET, Some(value)) => {
                let mode = AuthorizerMode::named(&value.trim().to_ascii_lowercase());
                let unknown = || invalid_config(format!("{name} is off, log or enforce"));
                record.mode = mode.ok_or_else(unknown)? as i8;
            }
            (_, OPERATION_DELETE, _) => record.super_users.clear(),
            (_, OPERATION_SET, Some(value)) => record.super_users = parse_super_users(value)?,
            _ => {
                return Err(invalid_config(format!(
                    "{name} can only be set to a value, or deleted"
                )));
            }
        }
    }
    Ok(record)
}

fn validate(image: &Image, config: &Config, record: &AuthorizerRecord) -> Result<(), Refusal> {
    let enforces = AuthorizerMode::of(record) == AuthorizerMode::Enforce;
    let is_user = |it: &String| Principal::from_trusted(it).is_user();
    let why = if image.level() < SECURITY_SINCE {
        format!(
            "{AUTHORIZER_MODE} and {SUPER_USERS} need a higher feature level: run `seedlog cluster upgrade` first"
        )
    } else if authorizer_bytes(record) > SUPER_USERS_BYTES_MAX {
        format!("{SUPER_USERS} has at most {SUPER_USERS_BYTES_MAX} bytes")
    } else if enforces && config.settings.has_keyless_peer_port {
        "anybody who reaches a peer port could act as a broker: give every node the same --cluster-key-file first".into()
    } else if enforces && !record.super_users.iter().any(is_user) {
        format!("the mode enforce needs a user in {SUPER_USERS}")
    } else {
        return Ok(());
    };
    Err(invalid_config(why))
}

/// Returns the record for one resource's changes, or `None` if they change neither config.
pub fn alter(
    budget: &mut Budget,
    image: &Image,
    config: &Config,
    asked: &ConfigChanges,
) -> Result<Option<Record>, Refusal> {
    let before = image.security().authorizer();
    let after = changed(before, asked)?;
    if after == *before {
        return Ok(None);
    }
    validate(image, config, &after)?;
    budget.change(authorizer_bytes(before), authorizer_bytes(&after))?;
    Ok(Some(Record::Authorizer(after)))
}

/// Returns the record that makes these users superusers. A cluster that had no such record starts to enforce ACLs.
pub fn bootstrapped(
    image: &Image,
    config: &Config,
    users: BTreeSet<&str>,
) -> Result<Record, Refusal> {
    let mut record = image.security().authorizer().clone();
    if record == AuthorizerRecord::default() {
        record.mode = AuthorizerMode::Enforce as i8;
    }
    let users = users.into_iter().filter_map(Principal::user);
    record
        .super_users
        .extend(users.map(|it| it.as_str().into()));
    record.super_users.sort();
    record.super_users.dedup();
    validate(image, config, &record)?;
    Ok(Record::Authorizer(record))
}

/// Checks that only a logged-in superuser turns `enforce` on or off, or changes the superusers while it is on. A caller
/// who turns it on has thus shown that somebody can still administer the cluster.
pub fn check_caller(
    image: &Image,
    caller: &Principal,
    resources: &[ConfigChanges],
) -> Result<(), &'static str> {
    let before = image.security().authorizer();
    for after in resources.iter().filter_map(|it| changed(before, it).ok()) {
        let mut both = [before, &after].into_iter();
        let deciding = both.find(|it| AuthorizerMode::of(it) == AuthorizerMode::Enforce);
        let is_listed =
            |it: &AuthorizerRecord| it.super_users.iter().any(|it| it == caller.as_str());
        let may = deciding.is_none_or(|it| caller.is_user() && is_listed(it));
        if after != *before && !may && *caller != Principal::BROKER {
            return Err(
                "only a superuser who has logged in may enter or leave the mode enforce, or change super.users under it",
            );
        }
    }
    Ok(())
}
