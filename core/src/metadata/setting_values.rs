//! Compares two values of a config for all brokers.

use std::collections::BTreeSet;

use crate::image::balancing::{AUTO_REBALANCE, REBALANCE_DELAY_MS, REBALANCE_DELAY_MS_DEFAULT};
use crate::image::cluster_configs::cluster_key;
use crate::image::config_keys::Key;
use crate::image::numeric_configs::NumericConfig;

pub(super) const MIN_ISR: &str = "min.insync.replicas";
const CLEANUP_POLICY: &str = "log.cleanup.policy";

/// Under a lower value of these, the cluster keeps fewer records, or fewer copies of them.
const KEEPING: [&str; 6] = [
    "log.cleaner.delete.retention.ms",
    "log.cleaner.max.compaction.lag.ms",
    "log.cleaner.min.compaction.lag.ms",
    "log.retention.bytes",
    "log.retention.ms",
    MIN_ISR,
];

pub(super) fn default_of(name: &str) -> String {
    let key = Key::of_broker(name).or(cluster_key(name));
    match (name, key, NumericConfig::named(name)) {
        (_, Some(key), _) => key.default.into(),
        (_, _, Some(it)) => it.default.to_string(),
        (AUTO_REBALANCE, ..) => "false".into(),
        (REBALANCE_DELAY_MS, ..) => REBALANCE_DELAY_MS_DEFAULT.to_string(),
        _ => "none".into(),
    }
}

fn items(value: &str) -> BTreeSet<String> {
    let each = value.split(',').map(|it| it.trim().to_lowercase());
    each.filter(|it| !it.is_empty()).collect()
}

pub(super) fn is_same(one: &str, other: &str) -> bool {
    items(one) == items(other)
}

/// Whether a change of this config could lose records that the cluster would have kept.
pub(super) fn keeps_less(name: &str, from: &str, to: &str) -> bool {
    // A negative limit is none.
    let limit = |it: &str| it.trim().parse().unwrap_or(u64::MAX);
    match name {
        CLEANUP_POLICY => !items(to).is_subset(&items(from)),
        _ => KEEPING.contains(&name) && limit(to) < limit(from),
    }
}
