//! The keys of Kafka's `server.properties` while they are translated.

use std::collections::BTreeMap;

use seedlog_base::config::suggest::closest;

use super::error::ArgumentError;
use super::properties::Property;
use super::source::{Key, Source, settings};

/// Each broker config of Kafka: what Seedlog does with it, its name, and a value for tests.
pub fn listed() -> impl Iterator<Item = [&'static str; 3]> {
    let sections = include_str!("kafka_keys.txt").split("\n[").skip(1);
    sections.flat_map(|section| {
        let (fate, lines) = section.split_once("]\n").expect("a heading");
        lines.lines().map(move |line| {
            let (key, value) = line.split_once('=').unwrap_or((line, "2000"));
            [fate, key, value]
        })
    })
}

pub fn is_of_kafka(key: &str) -> bool {
    listed().any(|it| it[1] == key)
}

/// The config that a key was probably meant to be, if neither Kafka nor Seedlog has that key.
pub fn meant_key(key: &str) -> Option<&'static str> {
    let mut known = settings();
    known.extend(listed().filter(|it| it[0] == "cluster").map(|it| it[1]));
    if is_of_kafka(key) || known.contains(&key) {
        return None;
    }
    // The name of a topic's config, or a unit that Kafka lacks.
    let unit = key.trim_start_matches("log.").strip_prefix("retention.");
    let of_unit = unit.map(|it| match it {
        "bytes" => "log.retention.bytes",
        "ms" => "log.retention.ms",
        _ => "log.retention.hours",
    });
    closest(key, known).or(of_unit)
}

/// A file from which the known keys are taken one by one.
pub struct File<'a> {
    pub path: &'a str,
    /// The keys that nothing has taken yet.
    pub rest: Vec<Property>,
    /// The variable of each key that is not from the file.
    pub variables: &'a BTreeMap<String, String>,
    pub source: Source,
}

impl File<'_> {
    pub fn has(&self, key: &str) -> bool {
        self.rest.iter().any(|it| it.key == key)
    }

    pub fn take(&mut self, key: &str) -> Option<Property> {
        let at = self.rest.iter().position(|it| it.key == key)?;
        Some(self.rest.remove(at))
    }

    /// Takes a key for which an empty value means none.
    pub fn take_set(&mut self, key: &str) -> Option<Property> {
        self.take(key).filter(|it| !it.value.is_empty())
    }

    pub fn origin(&self, property: &Property) -> String {
        let variable = self.variables.get(&property.key).cloned();
        variable.unwrap_or_else(|| format!("{}, line {}", self.path, property.line))
    }

    pub fn fault(&self, property: &Property, why: &str) -> ArgumentError {
        ArgumentError::invalid(self.origin(property), format!("{}: {why}", property.key))
    }

    pub fn flag(&mut self, long: &str, value: &str, property: &Property) {
        let origin = format!("{} ({})", self.origin(property), property.key);
        self.source.push(Key::Flag(long.into()), value, origin);
    }
}
