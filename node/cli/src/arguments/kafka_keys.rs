//! The keys of Kafka's `server.properties` while they are translated.

use super::error::ArgumentError;
use super::properties::Property;
use super::source::{Key, Source};

/// A file from which the known keys are taken one by one.
pub struct File<'a> {
    pub path: &'a str,
    /// The keys that nothing has taken yet.
    pub rest: Vec<Property>,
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
        format!("{}, line {}", self.path, property.line)
    }

    pub fn fault(&self, property: &Property, why: &str) -> ArgumentError {
        ArgumentError::invalid(self.origin(property), format!("{}: {why}", property.key))
    }

    pub fn flag(&mut self, long: &str, value: &str, property: &Property) {
        let origin = format!("{} ({})", self.origin(property), property.key);
        self.source.push(Key::Flag(long.into()), value, origin);
    }
}
