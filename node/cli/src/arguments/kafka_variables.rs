//! Reads `KAFKA_*` variables as keys of `server.properties`, by the naming rule of Kafka's container images.
//!
//! Kafka's scripts, Kubernetes and client programs set such variables too, so only a broker's keys count.

use std::collections::BTreeMap;

use seedlog_base::config::settings::BrokerSettings;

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
        // A consumer's config that resembles a broker's.
        || (meant_key(key).is_some() && key != "fetch.min.bytes")
}

/// The index in `RETENTION` of the key that counts among these, and its value in milliseconds.
fn log_retention(keys: &[(&str, &str)]) -> Option<(usize, u64)> {
    let find = |name: &str| keys.iter().rfind(|it| it.0 == name);
    let unit = RETENTION.iter().position(|it| find(it).is_some())?;
    let value: i64 = find(RETENTION[unit])?.1.parse().ok()?;
    let count = u64::try_from(value).unwrap_or(u64::MAX);
    Some((unit, count.saturating_mul([1, 60_000, 3_600_000][unit])))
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
        self.check_log_retention(file)?;
        self.check_offsets_retention(file)
    }

    /// In Kafka the finer unit wins wherever it is set, while a variable overrides a file here.
    fn check_log_retention(&self, file: &[(&str, &str)]) -> Result<(), ArgumentError> {
        let own: Vec<_> = (self.properties.iter())
            .map(|it| (&it.key[..], &it.value[..]))
            .collect();
        match log_retention(&own).zip(log_retention(file)) {
            Some(((unit, own), (finer, other))) if finer < unit && own < other => {
                let why = format!(
                    "the file's {} keeps records for longer, and wins in Kafka; remove one of the two",
                    RETENTION[finer]
                );
                Err(ArgumentError::invalid(&self.names[RETENTION[unit]], why))
            }
            _ => Ok(()),
        }
    }

    /// Older builds have ignored the variable. The metadata shows that for the retention of records, but not for this one.
    fn check_offsets_retention(&self, file: &[(&str, &str)]) -> Result<(), ArgumentError> {
        let Some(own) = self
            .properties
            .iter()
            .find(|it| it.key == OFFSETS_RETENTION)
        else {
            return Ok(());
        };
        let mut all = BrokerSettings::list().into_iter();
        let default = all.find(|it| it.0 == OFFSETS_RETENTION).map(|it| it.1);
        let of_file = file
            .iter()
            .find(|it| it.0 == OFFSETS_RETENTION)
            .map(|it| it.1);
        let minutes = |text: &str| text.parse::<u64>().ok();
        let other = of_file.or(default.as_deref()).and_then(minutes);
        match minutes(&own.value).zip(other) {
            Some((own, other)) if own < other => Err(ArgumentError::invalid(
                &self.names[OFFSETS_RETENTION],
                format!(
                    "this would delete committed offsets after {own} minutes instead of {other}; if you want that, \
                     rename the variable to SEEDLOG_OFFSETS_RETENTION_MINUTES"
                ),
            )),
            _ => Ok(()),
        }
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
