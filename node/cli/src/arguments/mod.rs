//! Merges the command line, the `SEEDLOG_*` and the `KAFKA_*` variables, and the `--config` file, in that order of
//! precedence.
//!
//! Variables and file keys are turned into flags before clap parses them, so each value has one parser and one help
//! text.

pub mod error;
pub mod file;
pub mod jaas;
mod kafka_cluster_configs;
mod kafka_file;
mod kafka_keys;
#[cfg(test)]
mod kafka_keys_tests;
mod kafka_listeners;
mod kafka_security;
mod kafka_unsafe;
mod kafka_variables;
mod paths;
pub mod profiles;
pub mod properties;
mod source;
mod toml_file;
mod variables;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::ops::Range;
use std::path::Path;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, ArgAction, ArgMatches, Command, ValueHint};
use seedlog_base::config::settings::SettingError;
use seedlog_base::logging::escape;
use seedlog_core::secret::Secret;

use error::{ArgumentError, PathError};
pub use kafka_security::TLS_PASSWORDS;
use kafka_variables::KafkaVariables;
use profiles::Profiles;
use source::{CONFIG, Entry, Key, ListenerRule, RETENTION, Source, flag, flags};
use variables::Environment;
pub use variables::{environment, overriding_default_profile};

/// Flags of subcommands that may also stand before them. Each takes a value.
const ANYWHERE: [&str; 7] = [
    "--profile",
    "--command-config",
    "-b",
    "--bootstrap",
    "--bootstrap-server",
    "-o",
    "--format",
];

/// A complete command line.
#[derive(Debug, Default)]
pub struct Arguments {
    /// The program and its subcommands.
    commands: Vec<OsString>,
    /// The flags and values of the last subcommand.
    words: Vec<OsString>,
    /// The variable or file position of each key that did not come from the command line.
    origins: BTreeMap<Key, String>,
    /// Warnings about ignored keys and variables.
    pub warnings: Vec<String>,
    /// The passwords of stores and keys that the config file holds.
    pub tls_passwords: Vec<Secret>,
    /// The configs for all brokers that only Kafka's file and variables can give.
    pub cluster_configs: Vec<(String, String)>,
}

/// Returns the template that `config default` prints.
pub fn documented(mut cli: Command) -> String {
    cli.build();
    toml_file::documented(start(&cli))
}

fn start(cli: &Command) -> &Command {
    cli.find_subcommand("start").expect("it is defined")
}

/// Ends the process with a usage error.
fn refuse(why: &str) -> ! {
    clap::Error::raw(
        ErrorKind::InvalidValue,
        escape::lines(why.trim_end()) + "\n",
    )
    .exit()
}

/// If `word` is the flag `name`, returns the rest of the word: `=value`, or an empty string for the bare flag.
fn after_flag<'a>(word: &'a OsString, name: &str) -> Option<&'a str> {
    let rest = word.to_str()?.strip_prefix(name)?;
    (rest.is_empty() || rest.starts_with('=') || !name.starts_with("--")).then_some(rest)
}

/// Whether a value of `--config` is a file. The name of a setting has no slash.
fn is_file(value: &str) -> bool {
    value.split_once('=').is_none_or(|it| it.0.contains('/'))
}

impl Arguments {
    /// Parses the command line of this process, or ends the process with help or a usage error.
    pub fn parse(cli: fn() -> Command) -> (Arguments, ArgMatches) {
        let (mut built, mut arguments) = (cli(), Arguments::default());
        built.build();
        let command = arguments.split(&built, std::env::args_os());
        let wants_help = arguments
            .words
            .iter()
            .any(|it| it == "-h" || it == "--help");
        if !wants_help {
            let completed = arguments.complete(&built, command, &environment());
            completed.unwrap_or_else(|error| refuse(&error.to_string()));
        }
        match cli().try_get_matches_from(arguments.commands.iter().chain(&arguments.words)) {
            Ok(matches) => (arguments, matches),
            Err(error) => arguments.fail(error),
        }
    }

    /// Exits with a usage error for an invalid setting, and names the variable or file that set it.
    pub fn refuse_setting(&self, error: &SettingError) -> ! {
        let key = error.name().map(|name| Key::Setting(name.into()));
        match key.and_then(|key| self.origins.get(&key)) {
            Some(origin) => refuse(&format!("{origin}: {error}")),
            None => refuse(&error.to_string()),
        }
    }

    /// Where the value of a flag comes from, unless it was typed.
    pub fn origin_of(&self, long: &str) -> Option<&String> {
        self.origins.get(&Key::Flag(long.into()))
    }

    /// The settings whose values come from `KAFKA_*` variables.
    pub fn of_kafka_variables(&self) -> Vec<String> {
        let names = self.origins.iter().filter_map(|(key, origin)| match key {
            Key::Setting(name) if origin.starts_with(kafka_variables::PREFIX) => Some(name.clone()),
            _ => None,
        });
        names.collect()
    }

    fn fail(&self, mut error: clap::Error) -> ! {
        let texts = error.context().filter_map(|(kind, value)| match value {
            ContextValue::String(text) => Some((kind, ContextValue::String(escape::line(text)))),
            _ => None,
        });
        for (kind, value) in Vec::from_iter(texts) {
            error.insert(kind, value);
        }
        let named = error.get(ContextKind::InvalidArg).map(ToString::to_string);
        let long = (named.as_deref()).and_then(|it| it.strip_prefix("--")?.split(' ').next());
        let origin = long.and_then(|it| self.origins.get(&Key::Flag(it.into())));
        // An ignored variable or key may be why a flag is missing.
        let mut tips = self.warnings.clone();
        tips.extend(origin.map(|it| format!("the value comes from {it}")));
        if !tips.is_empty() {
            let tips = tips.iter().map(|it| escape::line(it).into()).collect();
            error.insert(ContextKind::Suggested, ContextValue::StyledStrs(tips));
        }
        error.exit()
    }

    /// Separates the subcommands from their flags, and returns the last subcommand.
    fn split<'a>(
        &mut self,
        cli: &'a Command,
        mut typed: impl Iterator<Item = OsString>,
    ) -> &'a Command {
        let mut command = cli;
        self.commands.extend(typed.next());
        while let Some(word) = command.has_subcommands().then(|| typed.next()).flatten() {
            if word == "--plaintext" {
                self.words.push(word);
                continue;
            }
            if let Some(rest) = ANYWHERE.iter().find_map(|it| after_flag(&word, it)) {
                let value = rest.is_empty().then(|| typed.next()).flatten();
                self.words.extend([word].into_iter().chain(value));
                continue;
            }
            let next = command.find_subcommand(&word);
            self.commands.push(word);
            match next {
                Some(next) => command = next,
                None => break,
            }
        }
        self.words.extend(typed);
        command
    }

    /// Adds the values from the environment and the config file.
    fn complete(
        &mut self,
        cli: &Command,
        command: &Command,
        environment: &Environment,
    ) -> Result<(), ArgumentError> {
        if self.commands.len() > 2 && flag(command, "remote-store").is_some_and(|it| !self.has(it))
        {
            self.add(command, variables::for_store(environment, command)?)?;
        }
        if flag(command, "profile").is_some() && !command.has_subcommands() {
            return self.complete_client(command, environment);
        }
        if self.commands.len() != 2 || !["start", "dev", "format"].contains(&command.get_name()) {
            return Ok(());
        }
        // One file and one environment serve all three commands.
        let commands = [command, start(cli)];
        let path = self.take_file()?;
        for (_, setting) in self.values(CONFIG) {
            let name = setting.split('=').next().unwrap_or_default();
            self.origins
                .insert(Key::Setting(name.into()), format!("--{CONFIG}"));
        }
        let typed = self.origins.clone();
        self.add(command, variables::for_broker(environment, commands)?)?;
        let of_kafka = KafkaVariables::read(environment, command.get_name() == "dev")?;
        let source = match path.as_deref().or(variables::config_file(environment)?) {
            Some(path) => file::read(&self.expanded(path, environment)?, commands, &of_kafka)?,
            None => kafka_file::read("", "", &of_kafka)?,
        };
        self.add(command, source)?;
        self.origins.retain(|key, _| !typed.contains_key(key));
        self.expand_paths(command, environment)
    }

    /// Adds the address and the login of a profile, or else those of the variables.
    ///
    /// Only a typed `--profile` combines with another address, so that no saved password reaches a cluster by accident.
    fn complete_client(
        &mut self,
        command: &Command,
        environment: &Environment,
    ) -> Result<(), ArgumentError> {
        let mut variables = variables::for_client(environment)?;
        let is_typed = |long| flag(command, long).is_some_and(|it| self.has(it));
        if is_typed("plaintext") {
            let login = Key::Flag("command-config".into());
            variables.entries.retain(|it| it.key != login);
        }
        let profiles = Profiles::of_user(environment);
        // `cluster health --metrics` names its broker too.
        let naming = ["bootstrap", "command-config", "plaintext", "metrics"];
        let names = |long| is_typed(long) && (long != "metrics" || command.get_name() == "health");
        let is_named = naming.into_iter().any(names);
        let name = match (
            self.values("profile").pop(),
            variables::profile(environment)?,
        ) {
            (Some((_, typed)), _) => Some(typed),
            _ if is_named => None,
            (None, Some(name)) => match variables.entries.first() {
                Some(other) => {
                    return Err(ArgumentError::invalid(
                        &other.origin,
                        "SEEDLOG_PROFILE is set too; unset one of them",
                    ));
                }
                None => Some(name.into()),
            },
            (None, None) if !variables.entries.is_empty() => None,
            (None, None) => profiles.as_ref().map_or(Ok(None), Profiles::default_name)?,
        };
        let Some(name) = name else {
            return self.add(command, variables);
        };
        let homeless = || {
            ArgumentError::invalid(
                format!("profile {name}"),
                "profiles need HOME or XDG_CONFIG_HOME",
            )
        };
        let mut source = profiles.ok_or_else(homeless)?.source(&name)?;
        let origin =
            variables::profile(environment)?.map_or("the default profile", |_| variables::PROFILE);
        source.push(Key::Flag("profile".into()), name, origin);
        self.add(command, source)
    }

    /// Finds each occurrence of a flag. Returns the range of its words, and its value.
    fn values(&self, long: &str) -> Vec<(Range<usize>, String)> {
        let name = format!("--{long}");
        let found =
            (0..self.words.len()).filter_map(|at| match after_flag(&self.words[at], &name)? {
                "" => Some((at..at + 2, self.words.get(at + 1)?.to_str()?.into())),
                rest => Some((at..at + 1, rest[1..].into())),
            });
        found.collect()
    }

    fn take_file(&mut self) -> Result<Option<String>, ArgumentError> {
        let mut files = self.values(CONFIG).into_iter().filter(|it| is_file(&it.1));
        match (files.next(), files.next()) {
            (Some((_, first)), Some((_, second))) => Err(ArgumentError::TwoFiles(first, second)),
            (first, _) => Ok(first.map(|(words, path)| {
                self.words.drain(words);
                path
            })),
        }
    }

    fn has(&self, flag: &Arg) -> bool {
        let longs = flag
            .get_long()
            .into_iter()
            .chain(flag.get_all_aliases().unwrap_or_default());
        let names =
            (longs.map(|it| format!("--{it}"))).chain(flag.get_short().map(|it| format!("-{it}")));
        let is_typed = |name: String| self.words.iter().any(|it| after_flag(it, &name).is_some());
        names.into_iter().any(is_typed)
    }

    /// Adds the entries of a source whose keys are not set yet.
    fn add(&mut self, command: &Command, source: Source) -> Result<(), ArgumentError> {
        let takes_settings = command
            .get_arguments()
            .any(|it| it.get_long() == Some(CONFIG));
        let mut foreign = Vec::new();
        let is_retention =
            |key: &Key| matches!(key, Key::Setting(name) if RETENTION.contains(&&name[..]));
        let has_retention = self.origins.keys().any(is_retention);
        for Entry { key, value, origin } in source.entries.into_iter().rev() {
            let words = match &key {
                _ if self.origins.contains_key(&key) || (has_retention && is_retention(&key)) => {
                    continue;
                }
                Key::Setting(name) if takes_settings => vec![format!("--{CONFIG}={name}={value}")],
                Key::Setting(_) => continue,
                Key::Flag(long) => match flag(command, long) {
                    Some(it) if self.has(it) => continue,
                    Some(it) => words_for(it, &value, &origin)?,
                    None => {
                        foreign.insert(0, long.clone());
                        continue;
                    }
                },
            };
            self.words
                .splice(0..0, words.into_iter().map(OsString::from));
            self.origins.insert(key, origin);
        }
        // `format` takes only the node's identity, so the rest does not concern it.
        if takes_settings {
            self.warnings.extend(source.warnings);
            self.tls_passwords.extend(source.tls_passwords);
            self.cluster_configs.extend(source.cluster_configs);
            let (name, list) = (command.get_name(), foreign.join(", "));
            let warning =
                format!("`seedlog {name}` does not have these flags of `start`; ignored: {list}");
            self.warnings
                .extend((!foreign.is_empty()).then_some(warning));
        }
        let is_missing = |long| flag(command, long).is_some_and(|it| !self.has(it));
        let missing = source.needs.into_iter().find(|it| is_missing(it.0));
        missing.map_or(Ok(()), |it| Err(it.1))?;
        self.check_listeners(command, source.listener_rule)
    }

    fn check_listeners(
        &self,
        command: &Command,
        rule: Option<ListenerRule>,
    ) -> Result<(), ArgumentError> {
        let [listen, advertise, listener] = ["listen", "advertise", "listener"]
            .map(|long| flag(command, long).is_some_and(|it| self.has(it)));
        // `dev` always has its plain port, and `format` has none.
        match rule.filter(|_| command.get_name() == "start") {
            Some(ListenerRule::NoUnnamed(error)) if listen || advertise => Err(error),
            // `--advertise` alone also opens the default listener.
            Some(ListenerRule::NoDefault(error)) if !listen && (advertise || !listener) => {
                Err(error)
            }
            _ => Ok(()),
        }
    }

    fn expand_paths(
        &mut self,
        command: &Command,
        environment: &Environment,
    ) -> Result<(), ArgumentError> {
        for (long, _) in flags(command).filter(|it| it.1.get_value_hint() == ValueHint::AnyPath) {
            for (words, path) in self.values(long).into_iter().rev() {
                let origin = self.origins.get(&Key::Flag(long.into())).cloned();
                let origin = origin.unwrap_or_else(|| format!("--{long}"));
                let expanded = self.expanded(&path, environment);
                let expanded =
                    expanded.map_err(|source| ArgumentError::PathOf { origin, source })?;
                if expanded != path {
                    self.words
                        .splice(words, [format!("--{long}={expanded}").into()]);
                }
            }
        }
        Ok(())
    }

    fn expanded(&mut self, path: &str, environment: &Environment) -> Result<String, PathError> {
        let expanded = paths::expanded(path, environment);
        // Earlier builds expanded nothing, so a broker's data may be in a directory that is named `~`.
        if expanded.as_deref().ok() != Some(path) && Path::new(path).exists() {
            self.warnings.push(format!(
                "{path} exists under this literal name, so it is used and not expanded"
            ));
            return Ok(path.into());
        }
        expanded
    }
}

/// The words that give a flag this value.
fn words_for(flag: &Arg, value: &str, origin: &str) -> Result<Vec<String>, ArgumentError> {
    let long = flag.get_long().unwrap_or_default();
    let with = |value| format!("--{long}={value}");
    match flag.get_action() {
        ArgAction::Append => Ok(kafka_listeners::items(value).map(with).collect()),
        ArgAction::SetTrue => match &value.to_lowercase()[..] {
            "true" | "yes" | "on" | "1" => Ok(vec![format!("--{long}")]),
            "false" | "no" | "off" | "0" => Ok(Vec::new()),
            _ => Err(ArgumentError::invalid(
                origin,
                format!("{long} must be true or false, not '{value}'"),
            )),
        },
        _ => Ok(vec![with(value)]),
    }
}
