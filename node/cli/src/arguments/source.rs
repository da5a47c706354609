//! The flags and settings that one source, a config file or the environment, adds to the command line.

use clap::{Arg, Command};
use seedlog_base::config::settings::BrokerSettings;
use seedlog_core::secret::Secret;

use super::error::ArgumentError;

/// The flag that takes a file, or a setting as `name=value`.
pub const CONFIG: &str = "config";

/// Retention time in three units. Any one of them overrides all three from a source of lower precedence.
pub const RETENTION: [&str; 3] = [
    "log.retention.ms",
    "log.retention.minutes",
    "log.retention.hours",
];

/// What an entry sets.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Key {
    /// A flag, by its long name.
    Flag(String),
    /// A setting, by Kafka's name.
    Setting(String),
}

/// One key and its value. Commas separate the values of a flag that may be repeated.
#[derive(Debug)]
pub struct Entry {
    pub key: Key,
    pub value: String,
    /// The variable or file position that set the value, for error messages.
    pub origin: String,
}

/// Keeps `start` from opening a listener without security for a file that has only secured ones. Each variant has the
/// error for a breach.
#[derive(Debug)]
pub enum ListenerRule {
    /// The file has client listeners, so no source may give `--listen` or `--advertise`.
    NoUnnamed(ArgumentError),
    /// The file has no client listener, so another source must give one in place of the default.
    NoDefault(ArgumentError),
}

/// The content of a file or of the environment.
#[derive(Debug, Default)]
pub struct Source {
    /// Of two entries with the same key, the later one counts.
    pub entries: Vec<Entry>,
    /// Further configs for all brokers, by name and value.
    pub cluster_configs: Vec<(String, String)>,
    /// Warnings about ignored keys and variables.
    pub warnings: Vec<String>,
    /// The passwords of stores and keys. No flag takes one, because other users can read a command line.
    pub tls_passwords: Vec<Secret>,
    /// Flags that another source must give, each with the error for its absence.
    pub needs: Vec<(&'static str, ArgumentError)>,
    pub listener_rule: Option<ListenerRule>,
}

impl Source {
    /// Adds an entry.
    pub fn push(&mut self, key: Key, value: impl Into<String>, origin: impl Into<String>) {
        let (value, origin) = (value.into(), origin.into());
        self.entries.push(Entry { key, value, origin });
    }
}

/// The flags of a command that a file or a variable can set, by their long names.
pub fn flags(command: &Command) -> impl Iterator<Item = (&str, &Arg)> {
    let named = (command.get_arguments()).filter_map(|it| Some((it.get_long()?, it)));
    named.filter(|(long, it)| !it.is_hide_set() && ![CONFIG, "help"].contains(long))
}

/// One of [`flags`].
pub fn flag<'a>(command: &'a Command, long: &str) -> Option<&'a Arg> {
    flags(command).find(|it| it.0 == long).map(|it| it.1)
}

/// The names of the broker's settings.
pub fn settings() -> Vec<&'static str> {
    BrokerSettings::list().into_iter().map(|it| it.0).collect()
}
