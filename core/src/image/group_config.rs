//! The configs of one consumer group (KIP-848; Kafka's `GroupConfig.java`).

use super::config_keys::{Key, Kind};
use super::quote::Quote;
use super::record::value_of;
use super::share_config::ShareConfig;
use super::state::Image;
use crate::config::Settings;

const SESSION: &str = "consumer.session.timeout.ms";
const HEARTBEAT: &str = "consumer.heartbeat.interval.ms";

/// The configs of a consumer group. Their defaults are the broker's settings.
pub(crate) const GROUP_KEYS: [Key; 2] = [
    Key {
        name: HEARTBEAT,
        kind: Kind::Int,
        default: "5000",
        on_broker: "group.consumer.heartbeat.interval.ms",
        documentation: "How often members are told to send a heartbeat.",
    },
    Key {
        name: SESSION,
        kind: Kind::Int,
        default: "45000",
        on_broker: "group.consumer.session.timeout.ms",
        documentation: "A member is removed after so long without a heartbeat.",
    },
];

/// A group's effective configs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupConfig {
    /// `consumer.session.timeout.ms`.
    pub session_ms: u64,
    /// `consumer.heartbeat.interval.ms`.
    pub heartbeat_ms: u64,
}

impl GroupConfig {
    /// Returns the effective configs of the group with this id. The group need not exist.
    pub fn of(image: &Image, settings: &Settings, group_id: &str) -> GroupConfig {
        let set = image.group_configs().get(group_id);
        GroupConfig::with(settings, |name| value_of(set?, name))
    }

    fn with<'a>(settings: &Settings, get: impl Fn(&str) -> Option<&'a str>) -> GroupConfig {
        let number = |name| get(name).and_then(|it| it.trim().parse().ok());
        GroupConfig {
            session_ms: number(SESSION).unwrap_or(settings.consumer_session_ms),
            heartbeat_ms: number(HEARTBEAT).unwrap_or(settings.consumer_heartbeat_ms),
        }
    }

    /// Validates the complete set of configs of a group, apart from the values of its share configs.
    pub(crate) fn validate(
        settings: &Settings,
        set: &std::collections::BTreeMap<&str, &str>,
    ) -> Result<(), String> {
        for (name, value) in set {
            let (low, high) = match *name {
                SESSION => (
                    settings.consumer_min_session_ms,
                    settings.consumer_max_session_ms,
                ),
                HEARTBEAT => (
                    settings.consumer_min_heartbeat_ms,
                    settings.consumer_max_heartbeat_ms,
                ),
                _ if ShareConfig::has(name) => continue,
                _ => return Err(format!("{} is not a group config", Quote(name))),
            };
            let number = value.trim().parse();
            if !number.is_ok_and(|it| (low..=high).contains(&it)) {
                return Err(format!(
                    "{name} is a number from {low} to {high}, not '{}'",
                    Quote(value)
                ));
            }
        }
        let config = GroupConfig::with(settings, |name| set.get(name).copied());
        if config.heartbeat_ms >= config.session_ms {
            return Err(format!("{HEARTBEAT} must be below {SESSION}"));
        }
        Ok(())
    }
}
