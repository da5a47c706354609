//! Takes the keys of `server.properties` that Seedlog has as configs of the whole cluster.

use seedlog_base::config::units::plain;
use seedlog_core::image::balancing::{AUTO_REBALANCE, REBALANCE_DELAY_MS, REBALANCE_RATE};
use seedlog_core::image::{ThrottleKeys, broker_name_of, is_cluster_config};
use seedlog_core::metadata::check_cluster_configs;

use super::error::ArgumentError;
use super::kafka_keys::File;
use super::properties::Property;

const HOUR_MS: i64 = 3_600_000;

/// Kafka's other names for configs, each with the name that overrides it, and its unit in ms.
const SYNONYMS: [(&str, &str, i64); 3] = [
    ("log.roll.hours", "log.roll.ms", HOUR_MS),
    ("log.roll.jitter.hours", "log.roll.jitter.ms", HOUR_MS),
    (
        "log.flush.scheduler.interval.ms",
        "log.flush.interval.ms",
        1,
    ),
];

/// Whether `seedlog cluster config set` takes this name. The configs of the authorizer do not count: a warning in place
/// of their effect would leave a cluster open.
pub fn is_for_all_brokers(name: &str) -> bool {
    broker_name_of(name) == Some(name)
        || is_cluster_config(name)
        || [AUTO_REBALANCE, REBALANCE_DELAY_MS, REBALANCE_RATE].contains(&name)
        || ThrottleKeys::BOTH.iter().any(|it| it.rate == name)
}

/// The cluster config that a key sets, and its value there.
fn translated(Property { key, value, .. }: &Property) -> Option<(String, String)> {
    let value = plain(key, value.trim());
    let Some((_, name, unit_ms)) = SYNONYMS.iter().find(|it| it.0 == key) else {
        return is_for_all_brokers(key).then(|| (key.clone(), value));
    };
    let ms = value.parse().map(|it: i64| it.saturating_mul(*unit_ms));
    Some((name.to_string(), ms.map_or(value, |it| it.to_string())))
}

/// Moves the cluster's configs from the file's remaining keys to its source.
pub fn take(file: &mut File) -> Result<(), ArgumentError> {
    let each = file
        .rest
        .iter()
        .filter_map(|it| Some((it.key.clone(), translated(it)?)));
    let mut found = Vec::from_iter(each);
    found.sort_by_key(|(key, (name, _))| key != name);
    for (key, (name, value)) in found {
        let Some(property) = file.take_set(&key) else {
            continue;
        };
        let configs = &file.source.cluster_configs;
        if configs.iter().all(|it| it.0 != name) {
            add(file, &property, name, value)?;
        }
    }
    Ok(())
}

fn add(
    file: &mut File,
    property: &Property,
    name: String,
    value: String,
) -> Result<(), ArgumentError> {
    let origin = format!("{}: {}", file.origin(property), property.key);
    let config = [(name.clone(), value.clone())];
    if let Err(why) = check_cluster_configs(&config) {
        // The default might delete what the operator means to keep.
        if name.starts_with("log.cleaner.") || name.contains(".retention.") {
            return Err(file.fault(property, &why));
        }
        let command = format!("`seedlog cluster config set {name}=VALUE`");
        let warning = format!("{origin} is ignored: {why}; set a valid value with {command}");
        file.source.warnings.push(warning);
        return Ok(());
    }
    file.source.cluster_configs.extend(config);
    // Only the two compaction lags can contradict each other. Without the minimum, compaction would remove records early.
    check_cluster_configs(&file.source.cluster_configs)
        .map_err(|why| file.fault(property, &why))?;
    Ok(())
}
