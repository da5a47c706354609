//! The broker settings that give topics their defaults, under Kafka's names (`ServerLogConfigs.java`).
//!
//! Shards do not act on these values. The controller writes them into the metadata (`metadata/defaults.rs`), so that
//! all replicas of a partition follow the same rules.

use std::ops::RangeInclusive;

const INT: i64 = i32::MAX as i64;

/// The defaults for topics that a broker was started with. `None` where the operator set nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TopicDefaults {
    retention_ms: Option<i64>,
    retention_minutes: Option<i64>,
    retention_hours: Option<i64>,
    retention_bytes: Option<i64>,
    segment_bytes: Option<i64>,
    cleanup_policy: Option<&'static str>,
    message_max_bytes: Option<i64>,
    min_isr: Option<i64>,
    replication_factor: Option<i64>,
    further_configs: &'static [(String, String)],
    of_variables: &'static [String],
}

impl TopicDefaults {
    /// The defaults with nothing set.
    pub const NONE: TopicDefaults = TopicDefaults {
        retention_ms: None,
        retention_minutes: None,
        retention_hours: None,
        retention_bytes: None,
        segment_bytes: None,
        cleanup_policy: None,
        message_max_bytes: None,
        min_isr: None,
        replication_factor: None,
        further_configs: &[],
        of_variables: &[],
    };

    /// The name, default and meaning of each setting.
    pub const LIST: [(&'static str, &'static str, &'static str); 9] = [
        (
            "log.retention.ms",
            "604800000",
            "How long topics keep records; -1 for ever. Overrides log.retention.minutes and log.retention.hours.",
        ),
        (
            "log.retention.minutes",
            "10080",
            "How long topics keep records; -1 for ever. Overrides log.retention.hours.",
        ),
        (
            "log.retention.hours",
            "168",
            "How long topics keep records; -1 for ever.",
        ),
        (
            "log.retention.bytes",
            "-1",
            "How many bytes each partition keeps; -1 for no limit.",
        ),
        (
            "log.segment.bytes",
            "1073741824",
            "The size at which a partition starts a new segment.",
        ),
        (
            "log.cleanup.policy",
            "delete",
            "How topics drop old records: delete, compact, or both.",
        ),
        (
            "message.max.bytes",
            "1048588",
            "The largest batch that topics accept, after compression.",
        ),
        (
            "min.insync.replicas",
            "2",
            "Replicas that must be in sync for a write, or all where a partition has fewer. If unset, a cluster of fewer than 3 brokers uses 1.",
        ),
        (
            "default.replication.factor",
            "-1",
            "Replicas of a topic that names no number; -1 for one on each broker, up to 3.",
        ),
    ];

    /// Returns these defaults with one setting changed.
    ///
    /// # Errors
    /// A message for the operator, if the name is unknown or the value is invalid.
    pub fn with(mut self, name: &str, value: &str) -> Result<TopicDefaults, String> {
        let within = |range| integer(name, value, range).map(Some);
        let positive = |max| positive_or_minus_one(name, value, max).map(Some);
        match name {
            "log.retention.ms" => self.retention_ms = positive(i64::MAX)?,
            "log.retention.minutes" => self.retention_minutes = positive(INT)?,
            "log.retention.hours" => self.retention_hours = positive(INT)?,
            "log.retention.bytes" => self.retention_bytes = within(-1..=i64::MAX)?,
            "log.segment.bytes" => self.segment_bytes = within(1 << 20..=INT)?,
            "log.cleanup.policy" => self.cleanup_policy = Some(cleanup_policy(value)?),
            "message.max.bytes" => self.message_max_bytes = within(0..=INT)?,
            "min.insync.replicas" => self.min_isr = within(1..=INT)?,
            "default.replication.factor" => self.replication_factor = positive(i16::MAX.into())?,
            _ => {
                return Err(format!(
                    "{} is not a setting of this broker",
                    name.escape_debug()
                ));
            }
        }
        Ok(self)
    }

    /// Returns these defaults with what only Kafka's file and variables give. `further_configs` are configs for all
    /// brokers that [`crate::metadata::check_cluster_configs`] accepts. `of_variables` are the names of the settings that
    /// come from a `KAFKA_*` variable.
    pub fn with_kafka_keys(
        self,
        further_configs: &'static [(String, String)],
        of_variables: &'static [String],
    ) -> TopicDefaults {
        TopicDefaults {
            further_configs,
            of_variables,
            ..self
        }
    }

    /// Whether a single broker of an older build has ignored the source of this config, at least after its first start.
    pub(crate) fn was_ignored(&self, config: &str) -> bool {
        let sets_it = |name: &String| match &name[..] {
            "log.retention.hours" | "log.retention.minutes" => config == "log.retention.ms",
            name => config == name,
        };
        config == "min.insync.replicas"
            || self.further_configs.iter().any(|it| it.0 == config)
            || self.of_variables.iter().any(sets_it)
    }

    /// Returns the retention time in the finest unit that is set, as ms. -1 is for ever.
    pub fn retention_ms(&self) -> Option<i64> {
        let in_ms = |time: Option<i64>, unit: i64| time.map(|it| (it * unit).max(-1));
        self.retention_ms
            .or(in_ms(self.retention_minutes, 60_000))
            .or(in_ms(self.retention_hours, 3_600_000))
    }

    /// Returns the values to write into the metadata, by their config names there.
    pub fn cluster_configs(&self) -> Vec<(&'static str, String)> {
        let text = |number: Option<i64>| number.map(|it| it.to_string());
        let all = [
            ("log.cleanup.policy", self.cleanup_policy.map(String::from)),
            ("log.retention.bytes", text(self.retention_bytes)),
            ("log.retention.ms", text(self.retention_ms())),
            ("log.segment.bytes", text(self.segment_bytes)),
            ("message.max.bytes", text(self.message_max_bytes)),
            ("min.insync.replicas", text(self.min_isr)),
        ];
        let further = self.further_configs.iter();
        all.into_iter()
            .filter_map(|(name, value)| Some((name, value?)))
            .chain(further.map(|(name, value)| (&name[..], value.clone())))
            .collect()
    }

    /// Returns `default.replication.factor`, or `None` if the number of brokers decides.
    pub fn replication_factor(&self) -> Option<usize> {
        usize::try_from(self.replication_factor?).ok()
    }

    /// Returns `message.max.bytes`, if it is set.
    pub fn message_max_bytes(&self) -> Option<u64> {
        self.message_max_bytes.map(i64::unsigned_abs)
    }
}

fn integer(name: &str, value: &str, range: RangeInclusive<i64>) -> Result<i64, String> {
    let number = value.trim().parse().ok().filter(|it| range.contains(it));
    let low = range.start();
    let high = range.end();
    let value = value.escape_debug();
    number.ok_or_else(|| format!("{name} is a number from {low} to {high}, not '{value}'"))
}

fn positive_or_minus_one(name: &str, value: &str, max: i64) -> Result<i64, String> {
    let number = integer(name, value, -1..=max).ok().filter(|it| *it != 0);
    let value = value.escape_debug();
    number.ok_or_else(|| format!("{name} is -1 or a number from 1 to {max}, not '{value}'"))
}

fn cleanup_policy(value: &str) -> Result<&'static str, String> {
    let mut policies = Vec::from_iter(value.split(',').map(str::trim));
    policies.sort_unstable();
    policies.dedup();
    match policies[..] {
        [""] => Ok(""),
        ["delete"] => Ok("delete"),
        ["compact"] => Ok("compact"),
        ["compact", "delete"] => Ok("compact,delete"),
        _ => Err(format!(
            "log.cleanup.policy is 'compact', 'delete' or both, not '{}'",
            value.escape_debug()
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn configs(settings: &str) -> Result<String, String> {
        let mut pairs = settings.split(' ').filter_map(|it| it.split_once('='));
        let defaults = pairs.try_fold(TopicDefaults::NONE, |all, (name, value)| {
            all.with(name, value)
        })?;
        let each = defaults.cluster_configs().into_iter();
        Ok(Vec::from_iter(each.map(|(name, value)| format!("{name}={value}"))).join(" "))
    }

    #[test]
    fn the_finest_unit_of_retention_counts_in_any_order() {
        for (settings, ms) in [
            ("log.retention.hours=24", 86_400_000),
            ("log.retention.hours=-1", -1),
            ("log.retention.minutes=2 log.retention.hours=24", 120_000),
            ("log.retention.hours=24 log.retention.minutes=2", 120_000),
            ("log.retention.ms=5 log.retention.minutes=-1", 5),
        ] {
            assert_eq!(configs(settings), Ok(format!("log.retention.ms={ms}")));
        }
    }

    #[test]
    fn a_value_that_kafka_refuses_is_refused_by_its_name() {
        for setting in [
            "log.retention.hours=0",
            "log.retention.hours=2147483648",
            "log.retention.ms=soon",
            "log.segment.bytes=1048575",
            "log.cleanup.policy=purge",
            "message.max.bytes=-1",
            "min.insync.replicas=0",
            "default.replication.factor=0",
        ] {
            let (name, _) = setting.split_once('=').expect("a pair");
            assert!(
                configs(setting).is_err_and(|why| why.starts_with(name)),
                "{setting}"
            );
        }
    }
}
