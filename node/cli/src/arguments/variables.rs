//! Reads flags and settings from `SEEDLOG_*` environment variables.
//!
//! The variable names are derived from the names of the flags and settings, so a new flag needs no entry here.

use std::collections::BTreeMap;
use std::ffi::OsString;

use clap::Command;
use seedlog_base::config::suggest::closest;

use super::error::ArgumentError;
use super::kafka_cluster_configs::is_for_all_brokers;
use super::kafka_keys::meant_key;
use super::source::{CONFIG, Key, Source, flags, settings};

const PREFIX: &str = "SEEDLOG_";
/// The variables of clients, each with its flag. The last one that is set for a flag counts.
const OF_CLIENT: [(&str, &str); 4] = [
    ("SEEDLOG_BOOTSTRAP_SERVER", "bootstrap"),
    ("SEEDLOG_BOOTSTRAP", "bootstrap"),
    ("SEEDLOG_COMMAND_CONFIG", "command-config"),
    ("SEEDLOG_REGISTRY", "registry"),
];
pub const PROFILE: &str = "SEEDLOG_PROFILE";

/// Variables by name.
pub type Environment = BTreeMap<String, OsString>;

/// The variables of this process. An empty one counts as unset, as Compose and systemd files expect.
pub fn environment() -> Environment {
    let set = std::env::vars_os().filter(|it| !it.1.is_empty());
    set.filter_map(|(name, value)| Some((name.into_string().ok()?, value)))
        .collect()
}

fn variable(name: &str) -> String {
    format!("{PREFIX}{}", name.to_uppercase().replace(['-', '.'], "_"))
}

pub fn text<'a>(name: &str, value: &'a OsString) -> Result<&'a str, ArgumentError> {
    // A file of variables that was saved on Windows leaves a CR at each end.
    let text = value.to_str().map(str::trim);
    text.ok_or_else(|| ArgumentError::invalid(name, "the value is not UTF-8"))
}

/// The file that `SEEDLOG_CONFIG` names.
pub fn config_file(environment: &Environment) -> Result<Option<&str>, ArgumentError> {
    let found = environment.get_key_value(&variable(CONFIG));
    found.map(|(name, value)| text(name, value)).transpose()
}

/// The profile that `SEEDLOG_PROFILE` names.
pub fn profile(environment: &Environment) -> Result<Option<&str>, ArgumentError> {
    environment
        .get(PROFILE)
        .map(|it| text(PROFILE, it))
        .transpose()
}

/// A variable that is set, and that makes commands ignore the default profile.
pub fn overriding_default_profile(environment: &Environment) -> Option<&'static str> {
    let mut names = OF_CLIENT.iter().map(|it| it.0).chain([PROFILE]);
    names.find(|it| environment.contains_key(*it))
}

/// Reads the variables for `-b` and `--command-config`.
pub fn for_client(environment: &Environment) -> Result<Source, ArgumentError> {
    let mut source = Source::default();
    for (name, flag) in OF_CLIENT {
        if let Some(value) = environment.get(name) {
            source.push(Key::Flag(flag.into()), text(name, value)?, name);
        }
    }
    Ok(source)
}

/// Reads a broker's variables for the remote store, for a command that opens the same.
pub fn for_store(environment: &Environment, command: &Command) -> Result<Source, ArgumentError> {
    let mut source = Source::default();
    for (long, _) in flags(command).filter(|it| it.0.starts_with("remote-")) {
        if let Some((name, value)) = environment.get_key_value(&variable(long)) {
            source.push(Key::Flag(long.into()), text(name, value)?, name);
        }
    }
    Ok(source)
}

/// Says what to do about a variable that matches nothing, if it is probably meant for the broker.
fn remedy<'a>(name: &str, known: impl Iterator<Item = &'a String>) -> Option<String> {
    let key = name[PREFIX.len()..].to_lowercase().replace('_', ".");
    if is_for_all_brokers(&key) || key == "log.roll.hours" {
        let name = name.replacen(PREFIX, "KAFKA_", 1);
        return Some(format!(
            "Seedlog takes this config of the cluster only as {name}"
        ));
    }
    // The common prefix would make short names look alike.
    let close = closest(&key, known.map(|it| &it[PREFIX.len()..]));
    let meant = close.or(meant_key(&key).filter(|it| settings().contains(it)))?;
    Some(format!(
        "this variable matches no flag or setting; did you mean {}?",
        variable(meant)
    ))
}

/// Reads the variables for these commands' flags and for the settings. Refuses a misspelt one, and warns about others.
pub fn for_broker(
    environment: &Environment,
    commands: [&Command; 2],
) -> Result<Source, ArgumentError> {
    let longs = commands.into_iter().flat_map(flags).map(|it| it.0);
    let mut known = BTreeMap::from_iter(longs.map(|it| (variable(it), Key::Flag(it.into()))));
    known.extend((settings().into_iter()).map(|it| (variable(it), Key::Setting(it.into()))));
    let (mut source, mut unknown) = (Source::default(), Vec::new());
    let config = variable(CONFIG);
    for (name, value) in environment {
        let is_of_client = name == PROFILE || OF_CLIENT.iter().any(|(it, _)| it == name);
        if !name.starts_with(PREFIX) || is_of_client || *name == config {
            continue;
        }
        // Kubernetes sets NAME_PORT=tcp://... for each service, which may be called seedlog or seedlog-metrics.
        if name.ends_with("_PORT") && value.as_encoded_bytes().starts_with(b"tcp://") {
            unknown.push(format!("{name} (a link to a Kubernetes service)"));
        } else if let Some(key) = known.get(name) {
            source.push(key.clone(), text(name, value)?, name);
        } else if let Some(remedy) = remedy(name, known.keys().chain([&config])) {
            return Err(ArgumentError::invalid(name, remedy));
        } else {
            unknown.push(name.clone());
        }
    }
    let names = unknown.join(", ");
    let warning = format!("these variables match no flag or setting; ignored: {names}");
    source
        .warnings
        .extend((!names.is_empty()).then_some(warning));
    Ok(source)
}
