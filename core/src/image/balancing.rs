//! The configs by which the controller moves replicas itself: decommissioning and automatic rebalancing.

use super::record::{ConfigEntry, value_of};
use super::throttles::rate_of;

/// The feature level from which the metadata may hold these configs.
pub(crate) const BALANCING_SINCE: i16 = 4;

/// A config of one broker. While it is `true`, the controller drains the broker and then removes it.
pub const DECOMMISSIONING: &str = "broker.decommissioning";
/// A read-only cluster config that lists the brokers with [`DECOMMISSIONING`], since a stopped broker cannot be asked.
pub const DECOMMISSIONING_BROKERS: &str = "decommissioning.brokers";
/// A config of the cluster. While it is `true`, the controller keeps the brokers balanced.
pub const AUTO_REBALANCE: &str = "auto.replica.rebalance.enable";
/// A config of the cluster: how long a broker must be fenced before [`AUTO_REBALANCE`] replaces its replicas.
pub const REBALANCE_DELAY_MS: &str = "auto.replica.rebalance.delay.ms";
/// A config of the cluster: the bytes per second that a broker sends or fetches for the replicas that reassignments add.
pub const REBALANCE_RATE: &str = "replica.rebalance.throttled.rate";

/// The default of [`REBALANCE_DELAY_MS`]. It is longer than the reboot of a host.
pub const REBALANCE_DELAY_MS_DEFAULT: u64 = 15 * 60_000;
/// The default of [`REBALANCE_RATE`], during a decommissioning, with [`AUTO_REBALANCE`] and for a topic that grows.
/// Otherwise there is none.
pub const REBALANCE_RATE_DEFAULT: u64 = 100 << 20;
/// A decommissioning leaves this many voters if it can promote others, because fewer survive no failure.
pub const VOTERS_KEPT: usize = 3;

/// The name of a pseudo broker resource whose configs list the removed data directories, as node id and directory id.
/// No request can name it, and builds of every feature level keep it.
pub(crate) const REMOVED: &str = "removed";

/// Whether `key` is one of the cluster's configs of this module.
pub(crate) fn is_of_cluster(key: &str) -> bool {
    [AUTO_REBALANCE, REBALANCE_DELAY_MS, REBALANCE_RATE].contains(&key)
}

/// Whether `key` is any config of this module that can be set.
pub(crate) fn is_balancing(key: &str) -> bool {
    key == DECOMMISSIONING || is_of_cluster(key)
}

fn boolean(value: &str) -> Option<bool> {
    value.trim().to_ascii_lowercase().parse().ok()
}

/// Validates the value of a config of this module.
pub(crate) fn check(key: &str, value: &str) -> Result<(), String> {
    match key {
        DECOMMISSIONING | AUTO_REBALANCE if boolean(value).is_none() => {
            Err(format!("{key} must be true or false"))
        }
        REBALANCE_DELAY_MS | REBALANCE_RATE if rate_of(value).is_none() => {
            Err(format!("{key} must be a number above 0"))
        }
        _ => Ok(()),
    }
}

/// Whether these configs set `key` to `true`.
pub(crate) fn is_on(configs: &[ConfigEntry], key: &str) -> bool {
    value_of(configs, key).and_then(boolean) == Some(true)
}

/// Returns the value of `key` in these configs, if it is a number above 0.
pub(crate) fn number(configs: &[ConfigEntry], key: &str) -> Option<u64> {
    rate_of(value_of(configs, key)?)
}
