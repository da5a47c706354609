//! The configs of one share group (KIP-932; Kafka's `GroupConfig.java`).

use std::collections::BTreeMap;

use super::cluster_configs::{ISOLATION_OF_ALL, QUEUE_KEYS, START_OF_ALL};
use super::config_keys::{Key, Kind};
use super::dead_letters;
use super::numeric_configs::*;
use super::quote::Quote;
use super::record::{BACKOFF_SINCE, QUEUE_DEFAULTS_SINCE, SHARE_GROUPS_SINCE, value_of};
use super::state::Image;
use crate::api::{SOURCE_CLUSTER, SOURCE_DEFAULT};
use crate::config::{boolean, number};
use crate::ids::PartitionId;

const OFFSET_RESET: &str = "share.auto.offset.reset";
const ISOLATION: &str = "share.isolation.level";
const RENEW: &str = "share.renew.acknowledge.enable";
const ASSIGNMENT_INTERVAL: &str = "share.assignment.interval.ms";
/// The shortest session. franz-go sends at most one heartbeat a second, whatever it is told.
const SESSION_MIN_MS: u64 = 3_000;

/// The cluster configs that a group can override, under their names without `group.`.
pub(crate) static SHARE_NUMBERS: [NumericConfig; 7] = [
    SHARE_BACKOFF,
    SHARE_BACKOFF_MAX,
    SHARE_DELIVERY_LIMIT,
    SHARE_HEARTBEAT,
    SHARE_LOCKS,
    SHARE_LOCK_DURATION,
    SHARE_SESSION,
];

/// The cluster's config that is the default of this config of a group.
fn cluster_key_for(name: &str) -> Option<&'static Key> {
    let is_its = |it: &&Key| it.name.strip_prefix("group.") == Some(name);
    QUEUE_KEYS.iter().find(is_its)
}

/// The synonyms (name, value, source) from which a new group inherits one of [`SHARE_KEYS`], before Kafka's default.
pub(crate) fn inherited<'a>(
    image: &'a Image,
    name: &'a str,
) -> Vec<(&'a str, Option<&'a str>, i8)> {
    match cluster_key_for(name) {
        _ if name == dead_letters::TOPIC => {
            vec![(
                name,
                dead_letters::default_topic(image.level()),
                SOURCE_DEFAULT,
            )]
        }
        Some(key) if image.level() >= QUEUE_DEFAULTS_SINCE => vec![
            (
                key.name,
                value_of(image.cluster_configs(), key.name),
                SOURCE_CLUSTER,
            ),
            (key.name, Some(key.default), SOURCE_DEFAULT),
        ],
        _ => Vec::new(),
    }
}

/// The default of this config for a group that has Kafka's defaults, if other groups have another.
pub fn kafka_default(name: &str) -> Option<&'static str> {
    cluster_key_for(name)?;
    Some(SHARE_KEYS.iter().find(|it| it.name == name)?.default)
}

/// The other configs of a share group, with Kafka's defaults.
pub(crate) const SHARE_KEYS: [Key; 6] = [
    Key::new(
        ASSIGNMENT_INTERVAL,
        Kind::Int,
        "0",
        "No effect: a group assigns its partitions whenever its members change.",
    ),
    Key::new(
        OFFSET_RESET,
        Kind::Text,
        "latest",
        "Where a new queue begins: latest, earliest, or by_duration: and an ISO 8601 duration.",
    ),
    Key::new(
        ISOLATION,
        Kind::Text,
        "read_uncommitted",
        "With read_committed, the group gets the records of a transaction only once it has committed.",
    ),
    Key::new(
        RENEW,
        Kind::Boolean,
        "true",
        "Whether members may renew their locks.",
    ),
    Key::new(
        dead_letters::TOPIC,
        Kind::Text,
        "",
        "The topic for records that are rejected or reach the delivery limit. Its name begins with errors.deadletterqueue.topic.name.prefix. With an empty name they are discarded.",
    ),
    Key::new(
        dead_letters::COPIES_RECORDS,
        Kind::Boolean,
        "false",
        "Whether a dead letter in a named topic has the key, the value and the headers of its record.",
    ),
];

impl NumericConfig {
    /// The name under which a group overrides this config.
    pub(crate) fn name_in_group(&self) -> &'static str {
        self.name.trim_start_matches("group.")
    }
}

/// Where a new queue begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OffsetReset {
    Latest,
    Earliest,
    /// At the first record that is at most so many ms old.
    ByDuration(i64),
}

/// Parses the ISO 8601 durations that `java.time.Duration` takes, such as `P2DT3H4M0.5S`. Returns ms.
fn duration_ms(text: &str) -> Option<i64> {
    let text = text.to_ascii_uppercase();
    let rest = text
        .strip_prefix('P')
        .filter(|it| it.ends_with(['D', 'H', 'M', 'S']))?;
    let (date, time) = rest.split_once('T').unwrap_or((rest, ""));
    let is_number = |it: &str| it.bytes().all(|it| it.is_ascii_digit());
    let mut total = 0i64;
    for (mut rest, units) in [
        (date, &[('D', 86_400_000)][..]),
        (time, &[('H', 3_600_000), ('M', 60_000), ('S', 1_000)]),
    ] {
        for (unit, unit_ms) in units {
            let Some((number, later)) = rest.split_once(*unit) else {
                continue;
            };
            let (whole, fraction) = number
                .split_once('.')
                .filter(|_| *unit == 'S')
                .unwrap_or((number, ""));
            if !is_number(whole) || !is_number(fraction) {
                return None;
            }
            let fraction_ms: i64 = format!("{fraction:0<3.3}").parse().ok()?;
            let ms = whole.parse::<i64>().ok()?.checked_mul(*unit_ms)?;
            total = total.checked_add(ms)?.checked_add(fraction_ms)?;
            rest = later;
        }
        if !rest.is_empty() {
            return None;
        }
    }
    Some(total)
}

fn offset_reset(value: &str) -> Option<OffsetReset> {
    Some(match value.trim() {
        "latest" => OffsetReset::Latest,
        "earliest" => OffsetReset::Earliest,
        other => OffsetReset::ByDuration(duration_ms(other.strip_prefix("by_duration:")?)?),
    })
}

/// A share group's effective configs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ShareConfig {
    pub session_ms: u64,
    pub heartbeat_ms: u64,
    pub lock_ms: u64,
    pub delivery_limit: i16,
    /// The most open offsets of one queue.
    pub open_max: u64,
    pub offset_reset: OffsetReset,
    pub is_read_committed: bool,
    pub may_renew: bool,
    pub has_dead_letters: bool,
    pub first_backoff_ms: u64,
    pub backoff_max_ms: u64,
}

impl ShareConfig {
    /// Returns the configs of the group with this id, for its members. The group need not exist.
    pub fn of(image: &Image, group_id: &str) -> ShareConfig {
        let set = image.group_configs().get(group_id);
        ShareConfig::with(image, false, |name| value_of(set?, name))
    }

    /// Returns the effective configs of a group's queue on this partition.
    pub fn of_queue(
        image: &Image,
        group_id: &str,
        id: PartitionId,
        has_safe_defaults: bool,
    ) -> ShareConfig {
        let set = image.group_configs().get(group_id).map_or(&[][..], |it| it);
        // A letter about a record of the dead letter topic would be the group's next job, and so on for ever.
        let own = image.topic_of(id).map(|it| it.name());
        ShareConfig {
            has_dead_letters: dead_letters::topic(image.level(), set)
                .is_some_and(|it| Some(it) != own),
            ..ShareConfig::with(image, has_safe_defaults, |name| value_of(set, name))
        }
    }

    fn with<'a>(
        image: &'a Image,
        has_safe_defaults: bool,
        get: impl Fn(&str) -> Option<&'a str>,
    ) -> ShareConfig {
        let text = |name: &str, of_all: Key| {
            let set = get(name).or(value_of(image.cluster_configs(), of_all.name));
            set.or(has_safe_defaults.then_some(of_all.default))
        };
        let number = |it: NumericConfig| {
            let own = get(it.name_in_group()).and_then(|value| it.parse("", value).ok());
            own.unwrap_or_else(|| it.value(image.cluster_configs()))
        };
        ShareConfig {
            session_ms: number(SHARE_SESSION),
            heartbeat_ms: number(SHARE_HEARTBEAT),
            lock_ms: number(SHARE_LOCK_DURATION),
            delivery_limit: number(SHARE_DELIVERY_LIMIT) as i16,
            open_max: number(SHARE_LOCKS),
            offset_reset: text(OFFSET_RESET, START_OF_ALL)
                .and_then(offset_reset)
                .unwrap_or(OffsetReset::Latest),
            is_read_committed: text(ISOLATION, ISOLATION_OF_ALL)
                .is_some_and(|it| it.trim() == "read_committed"),
            may_renew: get(RENEW).is_none_or(|it| boolean(RENEW, it) != Ok(false)),
            has_dead_letters: false,
            first_backoff_ms: number(SHARE_BACKOFF),
            backoff_max_ms: number(SHARE_BACKOFF_MAX),
        }
    }

    /// The time for which a record stays away after so many failed attempts.
    pub fn backoff_ms(&self, attempts: i16) -> u64 {
        let doubled = self.first_backoff_ms << (attempts.clamp(1, 32) - 1);
        doubled.min(self.backoff_max_ms.max(self.first_backoff_ms))
    }

    /// The silence after which a member is removed.
    pub fn session_timeout_ms(&self) -> u64 {
        self.session_ms.max(SESSION_MIN_MS)
    }

    /// The interval that members are told. The cluster's default may be too long for a group's own session.
    pub fn heartbeat_interval_ms(&self) -> i32 {
        let is_in_time = self.heartbeat_ms < self.session_ms;
        (if is_in_time {
            self.heartbeat_ms
        } else {
            self.session_ms / 3
        }) as i32
    }

    /// Whether a group's config of this name is one of share groups.
    pub fn has(name: &str) -> bool {
        SHARE_KEYS.iter().any(|it| it.name == name)
            || SHARE_NUMBERS.iter().any(|it| it.name_in_group() == name)
            || name == dead_letters::SETTER
    }

    /// The feature level from which the metadata may hold this config of a share group.
    pub fn since(name: &str) -> i16 {
        match SHARE_NUMBERS.iter().find(|it| it.name_in_group() == name) {
            Some(it) => it.since,
            None if [ASSIGNMENT_INTERVAL, dead_letters::SETTER].contains(&name) => BACKOFF_SINCE,
            None => SHARE_GROUPS_SINCE,
        }
    }

    /// Validates the value of a config of a group, or of one of [`QUEUE_KEYS`].
    pub fn validate_one(name: &str, value: &str) -> Result<(), String> {
        let expected = match (name.trim_start_matches("group."), value.trim()) {
            (OFFSET_RESET, it) if offset_reset(it).is_none() => {
                "latest, earliest, or by_duration: and a duration such as PT1H"
            }
            (ISOLATION, it) if !["read_committed", "read_uncommitted"].contains(&it) => {
                "read_committed or read_uncommitted"
            }
            (RENEW | dead_letters::COPIES_RECORDS, it) if boolean(name, it).is_err() => {
                "true or false"
            }
            (ASSIGNMENT_INTERVAL, it) if it != "-1" && number(name, it, 0..=15_000).is_err() => {
                "a number from -1 to 15000"
            }
            _ => {
                let known = SHARE_NUMBERS.iter().find(|it| it.name_in_group() == name);
                return known.map_or(Ok(()), |it| it.parse(name, value).map(drop));
            }
        };
        Err(format!("{name} must be {expected}, not '{}'", Quote(value)))
    }

    /// Validates the share configs among the complete configs of a group.
    pub fn validate(image: &Image, set: &BTreeMap<&str, &str>) -> Result<(), String> {
        for (name, value) in set {
            ShareConfig::validate_one(name, value)?;
        }
        let config = ShareConfig::with(image, false, |name| set.get(name).copied());
        let [heartbeat, session] = [SHARE_HEARTBEAT, SHARE_SESSION].map(|it| it.name_in_group());
        if set.contains_key(heartbeat) && config.heartbeat_ms >= config.session_ms {
            return Err(format!("{heartbeat} must be below {session}"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::duration_ms;

    #[test]
    fn durations_are_those_of_java() {
        for (text, ms) in [
            ("PT0S", 0),
            ("pt1h", 3_600_000),
            ("P1D", 86_400_000),
            ("P1DT1M0.25S", 86_460_250),
            ("PT1.23456S", 1_234),
        ] {
            assert_eq!(duration_ms(text), Some(ms), "{text}");
        }
        for text in [
            "",
            "P",
            "PT",
            "P1DT",
            "1H",
            "P1H",
            "PT1D",
            "PT-1S",
            "PT1.5H",
            "PT1S1M",
            "PTS",
            "P99999999999999D",
        ] {
            assert_eq!(duration_ms(text), None, "{text}");
        }
    }
}
