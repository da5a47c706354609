//! `--config FILE`: the flags of `start` in TOML, and Kafka's settings under `[settings]`.
//!
//! The file becomes arguments, so there is one parser of values and one text for each key.

use std::ffi::OsString;

use clap::{Arg, Command};
use toml::{Table, Value};

use crate::chosen::Chosen;

const FLAG: &str = "--config";
const SETTINGS: &str = "settings";

/// The keys of a file, as this command has them.
fn keys(command: &Command) -> impl Iterator<Item = (&str, &Arg)> {
    let named = command
        .get_arguments()
        .filter_map(|it| Some((it.get_long()?, it)));
    named.filter(|(key, it)| !it.is_hide_set() && !["config", "help"].contains(key))
}

fn subcommand(mut cli: Command, name: &str) -> Command {
    cli.build();
    cli.find_subcommand(name).cloned().unwrap_or_default()
}

/// The process' arguments, with what a file says in place of its name. A flag goes before the file's key.
pub fn arguments(cli: fn() -> Command) -> Result<Vec<OsString>, String> {
    let mut given = Vec::from_iter(std::env::args_os());
    let Some(name) = ["start", "format"]
        .into_iter()
        .find(|it| given.get(1).is_some_and(|first| first == it))
    else {
        return Ok(given);
    };
    let Some(path) = take_path(&mut given) else {
        return Ok(given);
    };
    let text = std::fs::read_to_string(&path).map_err(|e| format!("{path}: {e}"))?;
    let mut table: Table = text.parse().map_err(|e| format!("{path}: {e}"))?;
    let (start, own, mut read) = (
        subcommand(cli(), "start"),
        subcommand(cli(), name),
        Vec::new(),
    );
    if let Some(settings) = table.remove(SETTINGS).filter(|_| name == "start") {
        flatten("", &settings, &mut read);
    }
    for (key, value) in &table {
        let nearest = keys(&start)
            .map(|it| it.0)
            .min_by_key(|it| strsim::levenshtein(it, key));
        if let Some(nearest) = nearest.filter(|it| it != key) {
            return Err(format!("{path}: there is no key '{key}'; the nearest is '{nearest}', and `seedlog config default` lists all"));
        }
        let flag = format!("--{key}");
        let is_given = given
            .iter()
            .any(|it| it.to_string_lossy().split('=').next() == Some(&flag));
        match (keys(&own).find(|it| it.0 == key && !is_given), value) {
            (None, _) => {}
            (Some((_, it)), Value::Boolean(is_set)) if !it.get_action().takes_values() => {
                read.extend(is_set.then_some(flag))
            }
            (Some(_), value) => read.push(format!("{flag}={}", text_of(value))),
        }
    }
    given.splice(2..2, read.into_iter().map(OsString::from));
    Ok(given)
}

/// Take the first `--config` out that is no `name=value`.
fn take_path(given: &mut Vec<OsString>) -> Option<String> {
    let (range, path) = (0..given.len()).find_map(|at| {
        let found = match given[at].to_str()?.strip_prefix(FLAG)? {
            "" => (at..at + 2, given.get(at + 1)?.to_str()?),
            rest => (at..at + 1, rest.strip_prefix('=')?),
        };
        (!found.1.contains('=')).then(|| (found.0, found.1.to_string()))
    })?;
    given.drain(range);
    Some(path)
}

/// TOML takes the dots in Kafka's names for tables, unless they are in quotes.
fn flatten(name: &str, value: &Value, arguments: &mut Vec<String>) {
    match value {
        Value::Table(table) => table
            .iter()
            .for_each(|(key, it)| flatten(&format!("{name}.{key}"), it, arguments)),
        value => arguments.push(format!(
            "{FLAG}={}={}",
            name.trim_start_matches('.'),
            text_of(value)
        )),
    }
}

fn text_of(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(values) => Vec::from_iter(values.iter().map(text_of)).join(","),
        other => other.to_string(),
    }
}

/// A file with every key as a comment: its meaning, and its default or the form of its value.
pub fn documented(cli: Command) -> String {
    let entry = |meaning: &str, key: &str, value: &str| match value.parse::<i64>().is_ok()
        || value.parse::<bool>().is_ok()
    {
        true => format!("\n# {meaning}\n#{key} = {value}\n"),
        false => format!("\n# {meaning}\n#{key} = {value:?}\n"),
    };
    let mut text = "# For `seedlog format --config FILE` and `seedlog start --config FILE`. Each key is a flag too, which goes before it.\n".to_string();
    for (key, it) in keys(&subcommand(cli, "start")) {
        let default = it
            .get_default_values()
            .first()
            .map(|it| it.to_string_lossy().into_owned());
        let value = default
            .or(it.get_value_names().map(|it| it.join(" ")))
            .unwrap_or_default();
        let need = if it.is_required_set() {
            " Required."
        } else {
            ""
        };
        text += &entry(
            &format!("{}.{need}", it.get_help().cloned().unwrap_or_default()),
            key,
            &value,
        );
    }
    let settings = Chosen::list()
        .into_iter()
        .map(|(name, default, meaning)| entry(meaning, &format!("{name:?}"), &default));
    format!(
        "{text}\n[{SETTINGS}]\n{}",
        String::from_iter(settings).trim_end()
    )
}
