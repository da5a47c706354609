//! Parses the configs that throttle replicas while they catch up (KIP-73), as `kafka-reassign-partitions` sets them.

use super::record::{ConfigEntry, value_of};
use crate::ids::NodeId;

/// The names of the throttle configs for one direction.
#[derive(Clone, Copy, Debug)]
pub struct ThrottleKeys {
    /// The broker config for the rate, in bytes per second.
    pub rate: &'static str,
    /// The topic config for the throttled replicas: `*`, or a list of `partition:broker`.
    pub replicas: &'static str,
}

impl ThrottleKeys {
    /// The throttle on what a leader sends.
    pub const LEADER: ThrottleKeys = ThrottleKeys {
        rate: "leader.replication.throttled.rate",
        replicas: "leader.replication.throttled.replicas",
    };
    /// The throttle on what a follower fetches.
    pub const FOLLOWER: ThrottleKeys = ThrottleKeys {
        rate: "follower.replication.throttled.rate",
        replicas: "follower.replication.throttled.replicas",
    };
    /// Both directions.
    pub const BOTH: [ThrottleKeys; 2] = [Self::LEADER, Self::FOLLOWER];

    /// The rate that these configs set.
    pub(crate) fn rate_in(&self, configs: &[ConfigEntry]) -> Option<u64> {
        rate_of(value_of(configs, self.rate)?)
    }

    /// Whether these topic configs throttle this broker's replica of the partition.
    pub(crate) fn names(&self, configs: &[ConfigEntry], index: u32, node: NodeId) -> bool {
        value_of(configs, self.replicas)
            .is_some_and(|it| it.trim() == "*" || listed(it).any(|it| it == Some((index, node))))
    }
}

fn listed(list: &str) -> impl Iterator<Item = Option<(u32, NodeId)>> + '_ {
    list.split(',')
        .map(str::trim)
        .filter(|it| !it.is_empty())
        .map(|item| {
            let (index, node) = item.split_once(':')?;
            Some((index.parse().ok()?, NodeId(node.parse().ok()?)))
        })
}

/// Parses a rate in bytes per second.
pub(crate) fn rate_of(value: &str) -> Option<u64> {
    value.trim().parse().ok().filter(|it| *it > 0)
}

/// Whether `key` is the name of a rate.
pub(crate) fn is_rate(key: &str) -> bool {
    ThrottleKeys::BOTH.iter().any(|it| it.rate == key)
}

/// Whether this is a valid list of throttled replicas.
pub(crate) fn is_list(key: &str, value: &str) -> bool {
    ThrottleKeys::BOTH.iter().any(|it| it.replicas == key)
        && (value.trim() == "*" || listed(value).all(|it| it.is_some()))
}

/// Whether this is a throttle rate or a non-empty list of throttled replicas. Both need feature level 2.
pub(crate) fn is_throttle(key: &str, value: &str) -> bool {
    is_rate(key) || (is_list(key, value) && !value.trim().is_empty())
}
