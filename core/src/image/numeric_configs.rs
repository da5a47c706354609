//! The numeric configs of the whole cluster: its timeouts, and the defaults and bounds of share groups.

use std::ops::RangeInclusive;

use super::record::{BACKOFF_SINCE, ConfigEntry, SHARE_GROUPS_SINCE, value_of};
use crate::config::number;

/// The feature level from which the metadata may hold the two timeouts.
const TIMEOUTS_SINCE: i16 = 6;
/// The longest value of either timeout. Writes can wait that long for a broker that has failed.
const TIMEOUT_MAX_MS: u64 = 600_000;
const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;

/// The definition of one of these configs.
#[derive(Debug)]
pub(crate) struct NumericConfig {
    pub name: &'static str,
    pub default: u64,
    pub range: RangeInclusive<u64>,
    /// The feature level from which the metadata may hold it.
    pub since: i16,
    pub documentation: &'static str,
}

macro_rules! configs {
    ($($constant:ident = $name:literal, $default:expr, $range:expr, $since:expr, $documentation:literal;)*) => {
        $(pub(crate) const $constant: NumericConfig = NumericConfig {
            name: $name,
            default: $default,
            range: $range,
            since: $since,
            documentation: $documentation,
        };)*

        pub(crate) static ALL: &[NumericConfig] = &[$($constant),*];
    };
}

configs! {
    // The minimum is the length of a lease, so no change can make a lease outlast its session.
    BROKER_SESSION = "broker.session.timeout.ms", 1_500, 1_500..=TIMEOUT_MAX_MS, TIMEOUTS_SINCE,
        "The controller fences a broker that is silent for so long.";
    REPLICA_LAG = "replica.lag.time.max.ms", 5_000, 1_000..=TIMEOUT_MAX_MS, TIMEOUTS_SINCE,
        "A follower that holds back a commit for so long leaves the ISR.";
    SHARE_DELIVERY_LIMIT = "group.share.delivery.count.limit", 5, 1..=25, SHARE_GROUPS_SINCE,
        "A share group gives a record up after so many deliveries.";
    SHARE_HEARTBEAT = "group.share.heartbeat.interval.ms", 5_000, 100..=HOUR_MS, SHARE_GROUPS_SINCE,
        "How often the members of a share group are told to send a heartbeat.";
    SHARE_LOCKS = "group.share.partition.max.record.locks", 2_000, 1..=10_000, SHARE_GROUPS_SINCE,
        "The most offsets of a partition that a share group has been delivered, and is not done with.";
    SHARE_LOCK_DURATION = "group.share.record.lock.duration.ms", 30_000, 1_000..=HOUR_MS, SHARE_GROUPS_SINCE,
        "How long a member of a share group has to acknowledge a record.";
    SHARE_SESSION = "group.share.session.timeout.ms", 45_000, 1_000..=HOUR_MS, SHARE_GROUPS_SINCE,
        "A member of a share group is removed after so long without a heartbeat.";
    SHARE_BACKOFF = "group.share.retry.backoff.ms", 0, 0..=DAY_MS, BACKOFF_SINCE,
        "A record of a share group comes again so long after its first failed attempt. Each further one doubles the time.";
    SHARE_BACKOFF_MAX = "group.share.retry.backoff.max.ms", HOUR_MS, 0..=DAY_MS, BACKOFF_SINCE,
        "The bound up to which the backoff of a share group's record doubles.";
    SHARE_MAX_SIZE = "group.share.max.size", 200, 1..=1_000, SHARE_GROUPS_SINCE,
        "The most members of a share group.";
    QUEUE_BYTES = "max.queue.bytes", 128 << 20, 1 << 10..=1 << 40, SHARE_GROUPS_SINCE,
        "The memory of a broker for the queues of share groups.";
}

impl NumericConfig {
    pub fn named(name: &str) -> Option<&'static NumericConfig> {
        ALL.iter().find(|it| it.name == name)
    }

    /// Parses a value that is set under `name`.
    pub fn parse(&self, name: &str, value: &str) -> Result<u64, String> {
        number(name, value, self.range.clone())
    }

    /// Returns the effective value under these cluster configs.
    pub fn value(&self, configs: &[ConfigEntry]) -> u64 {
        let set = value_of(configs, self.name).and_then(|it| self.parse(self.name, it).ok());
        set.unwrap_or(self.default)
    }
}
