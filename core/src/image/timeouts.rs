//! The configs of the cluster that say when a broker is fenced, and when a follower leaves the ISR.

use super::balancing::number;
use super::record::ConfigEntry;
use super::throttles::rate_of;

/// The longest value of either config. Writes can wait that long for a broker that has failed.
const MAX_MS: u64 = 600_000;

/// The definition of one of these configs.
pub(crate) struct Timeout {
    pub name: &'static str,
    pub default_ms: u64,
    pub min_ms: u64,
    pub documentation: &'static str,
}

/// The session timeout. Its minimum is the length of a lease, so no change can make a lease outlast its session.
pub(crate) const BROKER_SESSION: Timeout = Timeout {
    name: "broker.session.timeout.ms",
    default_ms: 1_500,
    min_ms: 1_500,
    documentation: "The controller fences a broker that is silent for so long.",
};

pub(crate) const REPLICA_LAG: Timeout = Timeout {
    name: "replica.lag.time.max.ms",
    default_ms: 5_000,
    min_ms: 1_000,
    documentation: "A follower that holds back a commit for so long leaves the ISR.",
};

impl Timeout {
    /// The feature level from which the metadata may hold these configs.
    pub const SINCE: i16 = 6;
    pub const ALL: [Timeout; 2] = [BROKER_SESSION, REPLICA_LAG];

    pub fn named(name: &str) -> Option<Timeout> {
        Timeout::ALL.into_iter().find(|it| it.name == name)
    }

    /// Returns the effective value under these cluster configs, in ms.
    pub fn millis(&self, configs: &[ConfigEntry]) -> u64 {
        number(configs, self.name).map_or(self.default_ms, |it| it.clamp(self.min_ms, MAX_MS))
    }

    pub fn check(&self, value: &str) -> Result<(), String> {
        match rate_of(value) {
            Some(ms) if (self.min_ms..=MAX_MS).contains(&ms) => Ok(()),
            _ => Err(format!(
                "{} must be a number from {} to {MAX_MS}",
                self.name, self.min_ms
            )),
        }
    }
}
