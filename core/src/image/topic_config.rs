//! Parses and validates a topic's configs, with Kafka's names, defaults and bounds (`TopicConfig.java`).

use super::config_keys::Key;
use super::internal_topics::OFFSETS_TOPIC;
use super::mirror::{MIRROR_SOURCE, MirrorSource};
use super::quote::Quote;
use super::record::{ConfigEntry, TopicRecord};
use crate::batch::Compression;

/// The values of `compression.type` except `producer`, indexed by codec id.
const CODECS: [&str; 5] = ["uncompressed", "gzip", "snappy", "lz4", "zstd"];

/// A topic's effective configs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TopicConfig {
    /// `retention.ms`; -1 for no limit.
    pub retention_ms: i64,
    /// `retention.bytes` per partition; negative for no limit.
    pub retention_bytes: i64,
    /// `cleanup.policy` lacks `delete`: nothing is removed for its age or for the log's size.
    pub keeps_all: bool,
    /// `cleanup.policy` has `compact`.
    pub compacts: bool,
    /// `delete.retention.ms`.
    pub tombstone_ms: i64,
    /// `min.compaction.lag.ms`.
    pub min_lag_ms: i64,
    /// `max.compaction.lag.ms`.
    pub max_lag_ms: i64,
    /// `min.cleanable.dirty.ratio`, in millionths.
    pub dirty_millionths: u32,
    /// `compression.type` and the levels.
    pub compression: Compression,
    /// `segment.bytes`, or Kafka's `internal.segment.bytes` where that is set.
    pub segment_bytes: i64,
    /// Whether `internal.segment.bytes` is set, which overrides `segment.bytes` and allows tiny segments. It exists for
    /// tests, as in Kafka (`LogConfig.INTERNAL_SEGMENT_BYTES_CONFIG`).
    pub internal_segment: bool,
    /// `segment.ms`. In a compacted topic it is capped at `max.compaction.lag.ms` (KIP-354).
    pub segment_ms: i64,
    /// `max.message.bytes`: the size of the largest batch.
    pub max_message_bytes: i64,
    /// `message.timestamp.type` is LogAppendTime.
    pub log_append_time: bool,
    /// `message.timestamp.before.max.ms`.
    pub before_max_ms: i64,
    /// `message.timestamp.after.max.ms`. The default is an hour, so that a timestamp far in the future cannot keep a
    /// segment from expiring (KIP-937).
    pub after_max_ms: i64,
    /// `min.insync.replicas`.
    pub min_isr: u32,
}

impl Default for TopicConfig {
    fn default() -> TopicConfig {
        TopicConfig {
            retention_ms: 604_800_000,
            retention_bytes: -1,
            keeps_all: false,
            compacts: false,
            tombstone_ms: 86_400_000,
            min_lag_ms: 0,
            max_lag_ms: i64::MAX,
            dirty_millionths: 500_000,
            compression: Compression::DEFAULT,
            segment_bytes: 1 << 30,
            internal_segment: false,
            segment_ms: 604_800_000,
            max_message_bytes: 1_048_588,
            log_append_time: false,
            before_max_ms: i64::MAX,
            after_max_ms: 3_600_000,
            min_isr: 1,
        }
    }
}

impl TopicConfig {
    /// Resolves a topic's configs over the cluster's defaults, `for_all`. Ignores errors, because every value was
    /// validated when it was set, and again at each start ([`super::Image::fault`]).
    pub(crate) fn of(topic: &TopicRecord, for_all: &[ConfigEntry]) -> TopicConfig {
        let defaults = for_all
            .iter()
            .filter_map(|it| Some((Key::of_broker(&it.key)?.name, &it.value)));
        let mut config = TopicConfig::default();
        for (name, value) in defaults.chain(topic.configs.iter().map(|it| (&it.key[..], &it.value)))
        {
            let _ = config.set(name, value);
        }
        // This overrides the defaults, and any configs that an older build let a client set on this topic.
        if topic.name == OFFSETS_TOPIC {
            config.compacts = true;
            config.keeps_all = true;
        }
        // No default of the cluster may lose a change of the registry, or refuse it.
        if topic.name == super::SCHEMAS_TOPIC {
            config = TopicConfig {
                keeps_all: true,
                min_isr: config.min_isr,
                log_append_time: true,
                ..TopicConfig::default()
            };
        }
        if config.compacts {
            config.segment_ms = config.segment_ms.min(config.max_lag_ms);
        }
        config
    }

    /// Whether this broker config is a topic default that this build knows, with a valid value.
    pub(crate) fn is_default(entry: &ConfigEntry) -> bool {
        Key::of_broker(&entry.key)
            .is_some_and(|key| TopicConfig::default().set(key.name, &entry.value).is_ok())
    }

    /// Returns the retention limits of a partition, in ms and in bytes. A negative value means no limit.
    pub fn retention(&self) -> (i64, i64) {
        if self.keeps_all {
            (-1, -1)
        } else {
            (self.retention_ms, self.retention_bytes)
        }
    }

    /// Sets one config from a request, by its Kafka name. The bounds are Kafka 4.3's (`LogConfig`). Refuses a value
    /// that this broker would not honour, and returns the reason.
    pub fn set_new(&mut self, name: &str, value: &str) -> Result<(), String> {
        match name {
            "segment.bytes" => drop(number(name, value, SMALLEST_SEGMENT, i32::MAX.into())?),
            // `GzipCompression.LevelValidator`
            "compression.gzip.level" if number(name, value, -1, 9)? == 0 => {
                return Err(one_of(name, "-1 or a number from 1 to 9", value));
            }
            _ => {}
        }
        self.set(name, value)
    }

    /// Validates the constraints between configs (`LogConfig.validateValues`). `get` returns a config's value if set.
    pub fn fit_together<'a>(get: impl Fn(&str) -> Option<&'a str>) -> Result<(), String> {
        let low = "min.compaction.lag.ms";
        let high = "max.compaction.lag.ms";
        let ms = |name: &str| get(name).and_then(|value| value.trim().parse::<i64>().ok());
        if ms(low).unwrap_or(0) > ms(high).unwrap_or(i64::MAX) {
            Err(format!("{low} is above {high}"))
        } else {
            Ok(())
        }
    }

    /// Sets one config by its Kafka name. Also accepts values that only an existing topic can have.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        let long = |low: i64| number(name, value, low, i64::MAX);
        let int = |low: i64| number(name, value, low, i32::MAX.into());
        match name {
            "retention.ms" => self.retention_ms = long(-1)?,
            "retention.bytes" => self.retention_bytes = long(i64::MIN)?,
            "segment.bytes" if self.internal_segment => drop(int(14)?),
            "segment.bytes" => self.segment_bytes = int(14)?,
            "internal.segment.bytes" => {
                (self.segment_bytes, self.internal_segment) = (int(14)?, true)
            }
            "segment.ms" => self.segment_ms = long(1)?,
            "max.message.bytes" => self.max_message_bytes = int(0)?,
            "message.timestamp.before.max.ms" => self.before_max_ms = long(0)?,
            "message.timestamp.after.max.ms" => self.after_max_ms = long(0)?,
            "min.insync.replicas" => self.min_isr = int(1)? as u32,
            "message.timestamp.type" => {
                self.log_append_time = match value.trim() {
                    "CreateTime" => false,
                    "LogAppendTime" => true,
                    _ => return Err(one_of(name, "CreateTime or LogAppendTime", value)),
                }
            }
            "cleanup.policy" => (self.keeps_all, self.compacts) = cleanup_policy(value)?,
            "delete.retention.ms" => self.tombstone_ms = long(0)?,
            "min.compaction.lag.ms" => self.min_lag_ms = long(0)?,
            "max.compaction.lag.ms" => self.max_lag_ms = long(1)?,
            "min.cleanable.dirty.ratio" => {
                let share = millionths(value.trim());
                self.dirty_millionths =
                    share.ok_or_else(|| one_of(name, "a number from 0 to 1", value))?
            }
            "compression.type" => self.compression.codec = codec(name, value)?,
            "compression.gzip.level" => {
                self.compression.gzip_level = number(name, value, -1, 9)? as i8
            }
            "compression.zstd.level" => {
                self.compression.zstd_level = number(name, value, -131_072, 22)? as i32
            }
            // These are validated and ignored, because this broker works differently. Kafka Streams, Connect and
            // Terraform send some of them with every topic.
            "compression.lz4.level" => drop(number(name, value, 1, 17)?),
            "file.delete.delay.ms" | "flush.ms" | "segment.jitter.ms" => drop(long(0)?),
            "flush.messages" => drop(long(1)?),
            "preallocate" => boolean(name, value)?,
            // `tiering_config.rs` reads these.
            "local.retention.ms" | "local.retention.bytes" => drop(long(-2)?),
            "remote.storage.enable"
            | "remote.log.copy.disable"
            | "remote.log.delete.on.disable" => boolean(name, value)?,
            super::dead_letters::TOPIC_ENABLED => boolean(name, value)?,
            MIRROR_SOURCE => drop(MirrorSource::parse(value)?),
            "index.interval.bytes" => drop(int(0)?),
            "segment.index.bytes" => drop(int(4)?),
            _ if super::throttles::is_list(name, value) => {}
            _ => only_default(name, value)?,
        }
        Ok(())
    }
}

/// Kafka 4's lower bound of `segment.bytes` (KIP-1030).
const SMALLEST_SEGMENT: i64 = 1 << 20;

/// Accepts only the config's default, because any other value needs a feature that this broker lacks.
fn only_default(name: &str, value: &str) -> Result<(), String> {
    let default = Key::of_topic(name)
        .ok_or_else(|| format!("{} is not a topic config", Quote(name)))?
        .default;
    if value.trim().eq_ignore_ascii_case(default) {
        Ok(())
    } else {
        Err(format!(
            "{name} can only be '{default}' on this broker, not '{}'",
            Quote(value)
        ))
    }
}

/// Parses `compression.type`. `producer` is `None`.
fn codec(name: &str, value: &str) -> Result<Option<i16>, String> {
    let all = "producer, uncompressed, gzip, snappy, lz4 or zstd";
    match CODECS.iter().position(|it| *it == value.trim()) {
        None if value.trim().eq_ignore_ascii_case("producer") => Ok(None),
        None => Err(one_of(name, all, value)),
        Some(codec) => Ok(Some(codec as i16)),
    }
}

/// Returns whether the policy lacks `delete`, and whether it has `compact`. Kafka 4.3 accepts an empty list.
fn cleanup_policy(value: &str) -> Result<(bool, bool), String> {
    let policies = Vec::from_iter(
        value
            .split(',')
            .map(str::trim)
            .filter(|_| !value.trim().is_empty()),
    );
    if policies
        .iter()
        .all(|policy| ["compact", "delete"].contains(policy))
    {
        Ok((!policies.contains(&"delete"), policies.contains(&"compact")))
    } else {
        Err(one_of(
            "cleanup.policy",
            "'compact', 'delete' or both",
            value,
        ))
    }
}

fn boolean(name: &str, value: &str) -> Result<(), String> {
    let is_valid = ["true", "false"]
        .iter()
        .any(|it| value.trim().eq_ignore_ascii_case(it));
    is_valid
        .then_some(())
        .ok_or_else(|| one_of(name, "true or false", value))
}

fn number(name: &str, value: &str, low: i64, high: i64) -> Result<i64, String> {
    match value.trim().parse::<i64>() {
        Ok(number) if (low..=high).contains(&number) => Ok(number),
        Ok(number) => Err(format!("{name} is from {low} to {high}, not {number}")),
        Err(_) => Err(one_of(name, "a number", value)),
    }
}

/// Parses a ratio from 0 to 1 into millionths, in the decimal syntax of `Double.parseDouble`: a point anywhere, an
/// exponent, a float suffix. It works on the digits, because no decision may depend on a float. Java's hexadecimal
/// numbers are refused, and so is NaN, which passes any of Kafka's bounds.
fn millionths(value: &str) -> Option<u32> {
    let value = value.strip_suffix(['f', 'F', 'd', 'D']).unwrap_or(value);
    let (mantissa, exponent) = value.split_once(['e', 'E']).unwrap_or((value, "0"));
    let exponent = exponent_of(exponent)?;
    let negative = mantissa.starts_with('-');
    let digits = mantissa.strip_prefix(['+', '-']).unwrap_or(mantissa);
    let (whole, rest) = digits.split_once('.').unwrap_or((digits, ""));
    let digits = || whole.bytes().chain(rest.bytes());
    if digits().next().is_none() || !digits().all(|digit| digit.is_ascii_digit()) {
        return None;
    }
    let Some(first) = digits().position(|digit| digit != b'0') else {
        return Some(0);
    };
    // The number is 0.d1d2... times ten to this power, d1 not being 0.
    let power = exponent.saturating_add(whole.len() as i64 - first as i64);
    let mut rest = digits().skip(first);
    let is_one = rest.next() == Some(b'1') && rest.all(|digit| digit == b'0');
    let places = digits()
        .skip(first)
        .chain([b'0'; 7])
        .take((power.clamp(-6, 1) + 6) as usize);
    let is_share = !negative && (power < 1 || power == 1 && is_one);
    is_share.then(|| places.fold(0, |number, digit| number * 10 + u32::from(digit - b'0')))
}

/// Parses the number after the `e`: an optional sign and at least one digit. A huge value saturates.
fn exponent_of(text: &str) -> Option<i64> {
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    if digits.is_empty() || !digits.bytes().all(|digit| digit.is_ascii_digit()) {
        return None;
    }
    let digits = digits.bytes().map(|digit| i64::from(digit - b'0'));
    let value = digits.fold(0i64, |value, digit| {
        value.saturating_mul(10).saturating_add(digit)
    });
    Some(if text.starts_with('-') { -value } else { value })
}

fn one_of(name: &str, what: &str, value: &str) -> String {
    format!("{name} is {what}, not '{}'", Quote(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn configs_are_taken_and_refused_as_kafka_does() {
        let taken = |name: &str, value: &str| TopicConfig::default().set_new(name, value).is_ok();
        for key in crate::image::config_keys::KEYS {
            let mut config = TopicConfig::default();
            assert_eq!(config.set_new(key.name, key.default), Ok(()));
            assert_eq!(
                config,
                TopicConfig::default(),
                "{} is told with another default",
                key.name
            );
        }
        assert_eq!(
            crate::image::config_keys::LISTED_CONFIGS,
            33,
            "as in Kafka 4.3"
        );
        for (name, value) in [
            ("segment.bytes", "1048576"),
            ("internal.segment.bytes", "1000"),
            ("retention.ms", " 5 "),
            ("cleanup.policy", "delete,delete"),
            ("cleanup.policy", ""),
            ("cleanup.policy", "compact, delete"),
            ("min.cleanable.dirty.ratio", "0.01"),
            ("retention.bytes", "-2"),
            ("compression.gzip.level", "-1"),
            ("compression.gzip.level", "1"),
            ("compression.gzip.level", "9"),
            ("segment.index.bytes", "4"),
            ("segment.jitter.ms", "1000"),
            ("preallocate", "TRUE"),
            ("local.retention.ms", "3600000"),
            ("unclean.leader.election.enable", "FALSE"),
        ] {
            assert!(taken(name, value), "{name}={value}");
        }
        for (name, value) in [
            ("segment.bytes", "1048575"),
            ("segment.bytes", "2147483648"),
            ("retention.ms", "abc"),
            ("retention.ms", "-2"),
            ("retention.ms", ""),
            ("cleanup.policy", "purge"),
            ("compression.type", "none"),
            ("min.cleanable.dirty.ratio", "1.01"),
            ("compression.gzip.level", "0"),
            ("compression.gzip.level", "00"),
            ("compression.gzip.level", "10"),
            ("compression.gzip.level", "-2"),
            ("min.insync.replicas", "0"),
            ("unclean.leader.election.enable", "true"),
            ("message.format.version", "3.0"),
            ("message.timestamp.difference.max.ms", "1"),
            ("message.downconversion.enable", "false"),
            ("preallocate", "yes"),
            ("local.retention.bytes", "-3"),
            ("remote.storage.enable", "yes"),
            ("no.such.key", "1"),
        ] {
            assert!(!taken(name, value), "{name}={value}");
        }
    }

    #[test]
    fn a_share_is_written_as_java_reads_it() {
        for (taken, wanted) in [
            (".5", 500_000),
            ("0.", 0),
            ("1.", 1_000_000),
            ("00.5", 500_000),
            ("1e-1", 100_000),
            ("5E-1", 500_000),
            ("0.05e1", 500_000),
            ("10e-1", 1_000_000),
            ("1e0", 1_000_000),
            ("+.5", 500_000),
            ("-0.0", 0),
            ("0e99", 0),
            ("0.5f", 500_000),
            (".5D", 500_000),
            ("1e-99999999999999999999", 0),
            ("100e-2", 1_000_000),
            ("1.00", 1_000_000),
        ] {
            assert_eq!(millionths(taken), Some(wanted), "{taken}");
        }
        for refused in [
            "",
            ".",
            "e1",
            "1e",
            "1e+",
            "-.5",
            "1.1",
            "2",
            "1e1",
            "11e-1",
            "0.1e2",
            ".5.",
            "0.5g",
            "f",
            "+",
            "--1",
            "1 e0",
            "1e99999999999999999999",
            "0x1p-1",
            "NaN",
            "Infinity",
        ] {
            assert_eq!(millionths(refused), None, "{refused}");
        }
    }

    #[test]
    fn a_gzip_level_that_an_older_topic_has_is_still_read() {
        let mut config = TopicConfig::default();
        assert!(config.set_new("compression.gzip.level", "0").is_err());
        assert!(config.set("compression.gzip.level", "0").is_ok());
    }

    #[test]
    fn without_a_policy_nothing_is_removed() {
        let mut config = TopicConfig::default();
        for (name, value) in [("retention.ms", "5"), ("retention.bytes", "7")] {
            config.set(name, value).expect("taken");
        }
        assert_eq!(config.retention(), (5, 7));
        config.set("cleanup.policy", " ").expect("taken");
        assert_eq!(config.retention(), (-1, -1));
        config.set("cleanup.policy", "compact").expect("taken");
        assert_eq!((config.retention(), config.compacts), ((-1, -1), true));
        config.set("cleanup.policy", "delete").expect("taken");
        assert_eq!(config.retention(), (5, 7));
    }

    #[test]
    fn the_internal_segment_size_goes_first_whatever_the_order() {
        let mut config = TopicConfig::default();
        for (name, value) in [
            ("internal.segment.bytes", "1000"),
            ("segment.bytes", "1048576"),
        ] {
            config.set(name, value).expect("taken");
        }
        assert_eq!(config.segment_bytes, 1000);
    }
}
