//! Decides the configs of a copy.
//!
//! It gets the source's effective values, or a source's default of 30 days would become the target's 7. It gets nothing
//! about replicas or tiering, and no `flush.*`, which have no effect here.

use std::collections::BTreeMap;

use seedlog_client::topics::set_config;
use seedlog_core::api::{ConfigChange, DescribedConfig};

use super::cluster::value_of;

pub const CLEANUP_POLICY: &str = "cleanup.policy";
pub const DELETE_RETENTION_MS: &str = "delete.retention.ms";
/// Before 3.6, Kafka has this one bound in place of two.
const TIMESTAMP_DIFFERENCE: &str = "message.timestamp.difference.max.ms";
const TIMESTAMP_BOUNDS: [&str; 2] = [
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
];

const COPIED: [&str; 17] = [
    CLEANUP_POLICY,
    "compression.gzip.level",
    "compression.lz4.level",
    "compression.type",
    "compression.zstd.level",
    DELETE_RETENTION_MS,
    "max.compaction.lag.ms",
    "max.message.bytes",
    TIMESTAMP_BOUNDS[0],
    TIMESTAMP_BOUNDS[1],
    "message.timestamp.type",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
    "segment.bytes",
    "segment.ms",
];

/// The lowest values that Seedlog takes. Older Kafka releases take lower ones.
const LOWEST: [(&str, i64); 2] = [("segment.bytes", 1 << 20), ("retention.ms", -1)];

/// Configs by name.
pub type Wanted = BTreeMap<String, String>;

/// The names to ask both sides for. `own` has the values of `--config`.
pub fn keys(own: &[(String, String)]) -> Vec<String> {
    let copied = COPIED
        .into_iter()
        .chain([TIMESTAMP_DIFFERENCE])
        .map(String::from);
    Vec::from_iter(copied.chain(own.iter().map(|it| it.0.clone())))
}

pub fn compacts(policy: Option<&str>) -> bool {
    policy.is_some_and(|it| it.contains("compact"))
}

/// The configs of a copy whose source has these.
pub fn wanted(source: &[DescribedConfig], own: &[(String, String)]) -> Wanted {
    let mut wanted = Wanted::new();
    for name in COPIED {
        let older =
            value_of(source, TIMESTAMP_DIFFERENCE).filter(|_| TIMESTAMP_BOUNDS.contains(&name));
        let value = value_of(source, name).or(older);
        wanted.extend(value.map(|it| (name.into(), it.trim().into())));
    }
    for (name, lowest) in LOWEST {
        if let Some(value) = wanted
            .get_mut(name)
            .filter(|it| it.parse().is_ok_and(|it: i64| it < lowest))
        {
            *value = lowest.to_string();
        }
    }
    wanted.extend(own.iter().cloned());
    // One flag thus tiers all copies that can be tiered.
    if compacts(wanted.get(CLEANUP_POLICY).map(String::as_str)) {
        wanted.retain(|name, _| {
            !name.starts_with("remote.") && !name.starts_with("local.retention.")
        });
    }
    wanted
}

/// The changes that give a resource with the `current` configs the wanted ones.
pub fn changes(wanted: &Wanted, current: &[DescribedConfig]) -> Vec<ConfigChange> {
    let differing = wanted
        .iter()
        .filter(|(name, value)| value_of(current, name) != Some(value));
    Vec::from_iter(differing.map(|(name, value)| set_config(name, value)))
}

/// Lists changes as `NAME=VALUE`.
pub fn in_words(changes: &[ConfigChange]) -> String {
    let each = changes.iter().map(|it| match &it.value {
        Some(value) => format!("{}={value}", it.name),
        None => format!("no {}", it.name),
    });
    Vec::from_iter(each).join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wanted_for(source: &[(&str, &str)], own: &[(&str, &str)]) -> String {
        let described = source.iter().map(|(name, value)| DescribedConfig {
            name: name.to_string(),
            value: Some(value.to_string()),
            ..DescribedConfig::default()
        });
        let own = Vec::from_iter(own.iter().map(|it| (it.0.into(), it.1.into())));
        in_words(&changes(&wanted(&Vec::from_iter(described), &own), &[]))
    }

    #[test]
    fn an_old_kafkas_configs_become_ones_that_seedlog_takes() {
        let source = [
            ("flush.messages", "9223372036854775807"),
            ("min.insync.replicas", "2"),
            ("segment.bytes", "1024"),
            ("retention.ms", "-5"),
            (TIMESTAMP_DIFFERENCE, "7"),
        ];
        assert_eq!(
            wanted_for(&source, &[]),
            "message.timestamp.after.max.ms=7, message.timestamp.before.max.ms=7, retention.ms=-1, segment.bytes=1048576"
        );
    }

    #[test]
    fn a_flag_overrides_the_source_and_tiers_no_compacted_topic() {
        let own = [("remote.storage.enable", "true"), ("retention.ms", "9")];
        assert_eq!(
            wanted_for(&[("retention.ms", "5")], &own),
            "remote.storage.enable=true, retention.ms=9"
        );
        assert_eq!(
            wanted_for(&[(CLEANUP_POLICY, "compact,delete")], &own),
            "cleanup.policy=compact,delete, retention.ms=9"
        );
    }
}
