//! Reads `KAFKA_*` variables as keys of `server.properties`, by the naming rule of Kafka's container images.
//!
//! Kafka's scripts, Kubernetes and client programs set such variables too, so only a broker's keys count.

use std::collections::BTreeMap;

use seedlog_base::config::units::plain;
use seedlog_core::config::Settings;

use super::error::ArgumentError;
use super::kafka_cluster_configs::is_for_all_brokers;
use super::kafka_keys::{is_of_kafka, meant_key};
use super::properties::Property;
use super::source::{RETENTION, settings};
use super::variables::{Environment, text};

pub const PREFIX: &str = "KAFKA_";
/// Keys of the authorizer and of older versions, which Kafka's list of broker configs lacks.
const UNLISTED: [&str; 3] = [
    "allow.everyone.if.no.acl.found",
    "super.users",
    "zookeeper.connect",
];
/// `dev` runs in the shell of an application, which may have such variables for its own client.
const OF_APPLICATIONS: [&str; 3] = ["retention.", "sasl.", "ssl."];
/// A consumer's config that differs from one of the broker by two letters, and is no typo.
const FETCH_MIN: &str = "fetch.min.bytes";
const OFFSETS_RETENTION: &str = "offsets.retention.minutes";

/// The `KAFKA_*` variables of a process.
#[derive(Debug, Default)]
pub struct KafkaVariables {
    pub properties: Vec<Property>,
    /// The variable of each of these keys.
    pub names: BTreeMap<String, String>,
    /// The variables that name no key of a broker.
    pub ignored: Vec<String>,
}

fn key_of(name: &str) -> Option<String> {
    let rest = name.strip_prefix(PREFIX)?;
    // Bitnami's image has the longer prefix.
    let rest = rest.strip_prefix("CFG_").unwrap_or(rest).to_lowercase();
    let dotted = rest.replace('_', ".");
    Some(dotted.replace("...", "-").replace("..", "_"))
}

fn is_of_broker(key: &str) -> bool {
    is_of_kafka(key)
        || is_for_all_brokers(key)
        || settings().contains(&key)
        || UNLISTED.contains(&key)
        || key.starts_with("listener.name.")
        || (meant_key(key).is_some() && key != FETCH_MIN)
}

/// The settings that these keys make of one name. An invalid value is reported later, with its origin.
fn settings_with(keys: &[(&str, &str)], name: &str) -> Option<Settings> {
    let (_, value) = keys.iter().rfind(|it| it.0 == name)?;
    Settings::DEFAULT.with(name, &plain(name, value)).ok()
}

/// The index in `RETENTION` of the key that counts among these, and its value in milliseconds.
fn log_retention(keys: &[(&str, &str)]) -> Option<(usize, u64)> {
    RETENTION.iter().enumerate().find_map(|(unit, name)| {
        let ms = settings_with(keys, name)?.topic_defaults.retention_ms()?;
        Some((unit, u64::try_from(ms).unwrap_or(u64::MAX)))
    })
}

impl KafkaVariables {
    pub fn read(environment: &Environment, is_dev: bool) -> Result<KafkaVariables, ArgumentError> {
        let mut read = KafkaVariables::default();
        for (name, value) in environment {
            let Some(key) = key_of(name) else { continue };
            if !is_of_broker(&key)
                || (is_dev && OF_APPLICATIONS.iter().any(|it| key.starts_with(it)))
            {
                read.ignored.push(name.clone());
                continue;
            }
            if let Some(other) = read.names.insert(key.clone(), name.clone()) {
                let why = format!("{other} sets {key} too; unset one of them");
                return Err(ArgumentError::invalid(name, why));
            }
            let value = text(name, value)?.into();
            read.properties.push(Property {
                line: 0,
                key,
                value,
            });
        }
        Ok(read)
    }

    /// Whether a variable replaces this key of a file.
    pub fn overrides(&self, key: &str) -> bool {
        let has = |key: &str| self.names.contains_key(key);
        has(key) || (RETENTION.contains(&key) && RETENTION.into_iter().any(has))
    }

    /// Refuses a variable that would delete data sooner than the keys and values of the file lead one to expect.
    pub fn check(&self, file: &[(&str, &str)]) -> Result<(), ArgumentError> {
        let own = Vec::from_iter(self.properties.iter().map(|it| (&*it.key, &*it.value)));
        // In Kafka the finer unit wins wherever it is set, while a variable overrides a file here.
        if let Some(((unit, own), (finer, other))) = log_retention(&own).zip(log_retention(file))
            && finer < unit
            && own < other
        {
            let why = format!(
                "the file's {} keeps records for longer, and wins in Kafka; remove one of the two",
                RETENTION[finer]
            );
            return Err(ArgumentError::invalid(&self.names[RETENTION[unit]], why));
        }
        // The metadata does not hold this retention, so nothing shows whether the cluster has run with the shorter one.
        let minutes =
            |keys| Some(settings_with(keys, OFFSETS_RETENTION)?.offsets_retention_minutes);
        let other = minutes(file).unwrap_or(Settings::DEFAULT.offsets_retention_minutes);
        if let Some(own) = minutes(&own).filter(|it| *it < other) {
            let why = format!(
                "this would delete committed offsets after {own} minutes instead of {other}; if you want that, \
                 rename the variable to SEEDLOG_OFFSETS_RETENTION_MINUTES"
            );
            return Err(ArgumentError::invalid(&self.names[OFFSETS_RETENTION], why));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn underscores_stand_for_dots_underscores_and_hyphens() {
        let name = "KAFKA_CFG_LISTENER_NAME_SASL__SSL_SCRAM___SHA___256_SASL_JAAS_CONFIG";
        let key = "listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config";
        assert_eq!(super::key_of(name).as_deref(), Some(key));
    }
}
