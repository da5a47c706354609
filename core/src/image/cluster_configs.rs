//! The configs that are set only for the whole cluster.

use super::config_keys::{Key, Kind};
use super::dead_letters;
use super::numeric_configs::NumericConfig;

pub(super) const START_OF_ALL: Key = Key::new(
    "group.share.auto.offset.reset",
    Kind::Text,
    "earliest",
    "Where a new queue of a share group begins. Kafka's default is latest.",
);
pub(super) const ISOLATION_OF_ALL: Key = Key::new(
    "group.share.isolation.level",
    Kind::Text,
    "read_committed",
    "Whether share groups get the records of open and aborted transactions. Kafka's default is read_uncommitted.",
);
/// The cluster's defaults for two configs of share groups. Unless they are set, a group that was created below their feature
/// level keeps Kafka's.
pub(crate) static QUEUE_KEYS: [Key; 2] = [START_OF_ALL, ISOLATION_OF_ALL];

pub(crate) fn queue_key(name: &str) -> Option<&'static Key> {
    QUEUE_KEYS.iter().find(|it| it.name == name)
}

/// The cluster's config of this name, if it is no number.
pub(crate) fn cluster_key(name: &str) -> Option<&'static Key> {
    dead_letters::cluster_key(name).or(queue_key(name))
}

/// Whether this config is set only for the whole cluster, and not at a broker's start.
pub fn is_cluster_config(name: &str) -> bool {
    NumericConfig::named(name).is_some() || cluster_key(name).is_some()
}
