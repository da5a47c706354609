//! The broker settings that `--config` accepts under Kafka's names: their parsing, defaults and help.
//!
//! Settings that concern only the node are defined here. The others come from the core's `Settings`.

use std::ops::RangeInclusive;

use seedlog_core::config::{
    Config, Settings, TRANSACTION_CONNECTION_CHECK, TopicDefaults, boolean, check_batch_size,
    number,
};
use seedlog_core::contract::RemoteConfig;
use seedlog_core::image::{broker_name_of, is_cluster_config};
use seedlog_core::limits::Limits;
use seedlog_core::metadata::ADDED_MAX;

use crate::config::pools;
use crate::config::suggest::closest;
use crate::config::units::{NotNameValue, name_and_value};
use crate::memory;
use crate::security::principal_rules::PrincipalRules;

const AUTO_CREATE: &str = "auto.create.topics.enable";
const PARTITIONS: &str = "num.partitions";
const FETCH_MAX: &str = "fetch.max.bytes";
const REQUEST_MAX: &str = "socket.request.max.bytes";
const IDLE: &str = "connections.max.idle.ms";
const JOURNAL_MEMORY: &str = "journal.memory.bytes";
const JOURNAL_BYPASS: &str = "journal.bypass.bytes";
const JOURNAL_WIPE: &str = "journal.wipe.ms";
const MEMORY_LIMIT: &str = "memory.limit.bytes";
const REMOTE_CACHE: &str = "remote.cache.bytes";
const UPLOAD_INTERVAL: &str = "remote.upload.interval.ms";
const OBJECT_BYTES: &str = "remote.object.bytes";
const PRINCIPAL_RULES: &str = "ssl.principal.mapping.rules";

/// The default of `fetch.max.bytes`. Kafka's is 55 MiB, but librdkafka reads smaller responses faster: it takes one
/// buffer per response, and pauses for a second once it holds 100,000 records. Above 32 MiB, glibc also maps each
/// such buffer afresh.
const FETCH_MAX_DEFAULT: usize = 8 << 20;
/// The default grows to this much per shard, up to twice [`FETCH_MAX_DEFAULT`]. A shard whose share is smaller than a
/// batch would read that batch in vain.
const FETCH_MAX_PER_SHARD: usize = 2 << 20;
/// From Kafka's minimum (`ServerConfigs.java`) to its default, for which the core's pools are sized.
const FETCH_MAX_RANGE: RangeInclusive<u64> = 1024..=Limits::DEFAULT.fetch_max_bytes as u64;

/// A setting is refused.
#[derive(Debug, thiserror::Error)]
pub enum SettingError {
    #[error(transparent)]
    Syntax(#[from] NotNameValue),
    #[error(
        "{name} is not a broker setting{}; `seedlog dev --help` lists all settings",
        suggestion(name)
    )]
    Unknown { name: String },
    #[error("{reason}")]
    Invalid { name: String, reason: String },
}

impl SettingError {
    fn invalid(name: &str, reason: impl Into<String>) -> SettingError {
        SettingError::Invalid {
            name: name.into(),
            reason: reason.into(),
        }
    }

    /// The name of the refused setting, if the text had one.
    pub fn name(&self) -> Option<&str> {
        match self {
            SettingError::Syntax(_) => None,
            SettingError::Unknown { name } | SettingError::Invalid { name, .. } => Some(name),
        }
    }
}

/// A validated set of broker settings.
#[derive(Clone, Debug)]
pub struct BrokerSettings {
    auto_create_topics: bool,
    default_partitions: u32,
    fetch_max_bytes: Option<usize>,
    request_max_bytes: Option<usize>,
    journal_memory_bytes: Option<u64>,
    memory_limit: u64,
    remote_cache_bytes: Option<u64>,
    remote_object_bytes: Option<u64>,
    upload_interval_ms: u64,
    limits: Limits,
    settings: Settings,
    /// `ssl.principal.mapping.rules`.
    pub principal_rules: PrincipalRules,
}

/// The command that changes a default for the topics of a running cluster.
fn alter_command(name: &str, value: &str) -> String {
    format!(
        "`kafka-configs.sh --bootstrap-server HOST:PORT --entity-type brokers --entity-default --alter --add-config \
         {name}={value}`"
    )
}

/// The warning for a setting that differs from the cluster's value.
pub fn overridden(name: &str, wanted: &str, in_force: &str) -> String {
    let command = if wanted.contains(',') {
        alter_command(name, &format!("[{wanted}]"))
    } else {
        alter_command(name, wanted)
    };
    format!(
        "this broker is configured with {name}={wanted}, but the cluster's value {in_force} applies; change it for \
         all brokers with `seedlog cluster config set {name}={wanted}`, or with {command}"
    )
}

/// Suggests what to do about an unknown setting name. Returns an empty string if there is no suggestion.
fn suggestion(name: &str) -> String {
    let names = Vec::from_iter(BrokerSettings::list().into_iter().map(|it| it.0));
    let nearest = closest(name.trim(), &names);
    match (broker_name_of(name), nearest) {
        (Some(it), _) if names.contains(&it) => format!("; the default for all topics is {it}"),
        (Some(it), _) => format!(
            "; set it for all topics with {}",
            alter_command(it, "VALUE")
        ),
        _ if is_cluster_config(name) => {
            format!("; set it with `seedlog cluster config set {name}=VALUE`")
        }
        (None, Some(it)) => format!("; the closest match is {it}"),
        (None, None) => String::new(),
    }
}

impl BrokerSettings {
    /// Parses and validates a list of `name=value` strings.
    pub fn parse(texts: &[String]) -> Result<BrokerSettings, SettingError> {
        let mut parsed = BrokerSettings {
            auto_create_topics: true,
            default_partitions: 1,
            fetch_max_bytes: None,
            request_max_bytes: None,
            journal_memory_bytes: None,
            memory_limit: memory::limit(),
            remote_cache_bytes: None,
            remote_object_bytes: None,
            upload_interval_ms: RemoteConfig::default().upload_interval_ms,
            limits: Limits::DEFAULT,
            settings: Settings::DEFAULT,
            principal_rules: PrincipalRules::default(),
        };
        // A later setting may resolve a conflict. One that remains is blamed on the setting that introduced it.
        let mut conflict: Option<(&str, &str)> = None;
        for text in texts {
            let (name, value) = name_and_value(text)?;
            parsed.set(name, &value)?;
            let blamed = conflict.map_or(name, |it| it.0);
            conflict = parsed.settings.fault().map(|reason| (blamed, reason));
        }
        conflict.map_or(Ok(parsed), |(name, reason)| {
            Err(SettingError::invalid(name, reason))
        })
    }

    fn set(&mut self, name: &str, value: &str) -> Result<(), SettingError> {
        let invalid = |reason: String| SettingError::invalid(name, reason);
        let within = |range| number(name, value, range).map_err(invalid);
        match name {
            AUTO_CREATE => self.auto_create_topics = boolean(name, value).map_err(invalid)?,
            PARTITIONS => self.default_partitions = within(1..=ADDED_MAX)? as u32,
            FETCH_MAX => self.fetch_max_bytes = Some(within(FETCH_MAX_RANGE)? as usize),
            REQUEST_MAX => self.request_max_bytes = Some(within(1..=i32::MAX as u64)? as usize),
            IDLE if value.trim() == "-1" => self.limits.idle_ms = u64::MAX,
            IDLE => self.limits.idle_ms = within(1..=i64::MAX as u64)?,
            JOURNAL_MEMORY => self.journal_memory_bytes = Some(within(1 << 20..=1 << 40)?),
            MEMORY_LIMIT if value.trim() == "-1" => self.memory_limit = memory::limit(),
            MEMORY_LIMIT => {
                let why = format!(
                    "{name} is a size from 64MiB on, or -1 for the memory of the machine or container"
                );
                self.memory_limit = within(64 << 20..=i64::MAX as u64).map_err(|_| invalid(why))?
            }
            REMOTE_CACHE => self.remote_cache_bytes = Some(within(1 << 20..=1 << 40)?),
            OBJECT_BYTES => self.remote_object_bytes = Some(within(1 << 10..=1 << 30)?),
            UPLOAD_INTERVAL => self.upload_interval_ms = within(1..=i64::MAX as u64)?,
            JOURNAL_BYPASS => self.limits.through_bytes = within(0..=1 << 30)?,
            JOURNAL_WIPE => self.limits.wipe_ms = within(100..=86_400_000)?,
            PRINCIPAL_RULES => {
                self.principal_rules =
                    PrincipalRules::parse(value).map_err(|why| invalid(format!("{name}: {why}")))?
            }
            _ if Self::list().iter().all(|it| it.0 != name) => {
                return Err(SettingError::Unknown { name: name.into() });
            }
            _ => self.settings = self.settings.with(name, value).map_err(invalid)?,
        }
        Ok(())
    }

    /// Adds the further configs for all brokers, and the names of the settings that come from `KAFKA_*` variables.
    pub fn with_kafka_keys(
        mut self,
        configs: Vec<(String, String)>,
        of_variables: Vec<String>,
    ) -> BrokerSettings {
        // The core's settings are `Copy`, and a process reads its config once.
        let defaults = &mut self.settings.topic_defaults;
        *defaults = defaults.with_kafka_keys(configs.leak(), of_variables.leak());
        self
    }

    /// `max.connections`.
    pub fn max_connections(&self) -> u64 {
        self.settings.max_connections
    }

    /// The settings that the core knows by name.
    pub fn core(&self) -> &Settings {
        &self.settings
    }

    /// Checks that a journal of this largest size holds the batches that `message.max.bytes` allows.
    pub fn check_journal(&self, max_bytes: u64) -> Result<(), SettingError> {
        let bytes = self.settings.topic_defaults.message_max_bytes();
        bytes.map_or(Ok(()), |it| {
            let name = "message.max.bytes";
            check_batch_size(name, it, max_bytes)
                .map_err(|reason| SettingError::invalid(name, reason))
        })
    }

    /// The bytes of memory that the broker plans with.
    pub fn memory_limit(&self) -> u64 {
        self.memory_limit
    }

    /// The bounds of each shard, in a broker with so many.
    pub fn shard_limits(&self, shards: u16) -> Limits {
        let sized = pools::within(self.memory_limit, self.limits);
        let by_shards = (FETCH_MAX_PER_SHARD * usize::from(shards))
            .clamp(FETCH_MAX_DEFAULT, 2 * FETCH_MAX_DEFAULT);
        // One response must fit into the smallest share that a shard gets of the pool.
        let fetch_default = by_shards.min(sized.fetch_bytes as usize / 8);
        // A response gets at most half of its shard's pool, and a setting wins over the memory.
        let for_setting = 2 * u64::from(shards) * self.fetch_max_bytes.unwrap_or(0) as u64;
        let limits = Limits {
            fetch_bytes: for_setting.clamp(sized.fetch_bytes, self.limits.fetch_bytes),
            fetch_max_bytes: self.fetch_max_bytes.unwrap_or(fetch_default),
            request_max_bytes: self.request_max_bytes.unwrap_or(sized.request_max_bytes),
            tail_bytes: self.journal_memory_bytes.unwrap_or(sized.tail_bytes),
            ..sized
        };
        limits.for_shards(shards)
    }

    /// The sizes and intervals of tiered storage on each shard.
    pub fn remote_config(&self, shards: u16) -> RemoteConfig {
        let mut config = RemoteConfig::default();
        // The caches of all shards take at most an eighth of the memory, and so do the three objects that each uploads.
        let share = self.memory_limit / 8 / u64::from(shards.max(1));
        let size =
            |full, most: u64| pools::size_within(self.memory_limit, full).min(most.max(1 << 20));
        config.cache_bytes = self
            .remote_cache_bytes
            .unwrap_or(size(config.cache_bytes, share));
        config.object_bytes = self
            .remote_object_bytes
            .unwrap_or(size(config.object_bytes, share / 3));
        config.upload_interval_ms = self.upload_interval_ms;
        config
    }

    /// Applies the settings to a shard's config.
    pub fn applied_to(&self, config: Config) -> Config {
        Config {
            auto_create_topics: self.auto_create_topics,
            default_partitions: self.default_partitions,
            settings: self.settings,
            limits: self.shard_limits(config.shards),
            ..config
        }
    }

    /// The name, default and description of every setting.
    pub fn list() -> Vec<(&'static str, String, &'static str)> {
        let own = [
            (
                AUTO_CREATE,
                "true".into(),
                "Create a topic automatically when a client first requests its metadata.",
            ),
            (
                PARTITIONS,
                "1".into(),
                "Number of partitions of a topic that is created without one.",
            ),
            (
                FETCH_MAX,
                FETCH_MAX_DEFAULT.to_string(),
                "Maximum size of a Fetch response, except for its first batch. With more than 4 shards the default \
                 grows, up to twice this value.",
            ),
            (
                REQUEST_MAX,
                Limits::DEFAULT.request_max_bytes.to_string(),
                "Maximum size of a request. The broker closes a connection that sends a larger one.",
            ),
            (
                IDLE,
                Limits::DEFAULT.idle_ms.to_string(),
                "The broker closes a connection that has been idle for this long; -1 means never.",
            ),
            (
                JOURNAL_MEMORY,
                Limits::DEFAULT.tail_bytes.to_string(),
                "Memory for the newest batches, which are in the journal and not yet in segments.",
            ),
            (
                JOURNAL_BYPASS,
                Limits::DEFAULT.through_bytes.to_string(),
                "When this many bytes of one partition wait for the disk, they are synced directly in the segment \
                 and bypass the journal; 0 disables this.",
            ),
            (
                JOURNAL_WIPE,
                Limits::DEFAULT.wipe_ms.to_string(),
                "The interval at which old records are moved from the journal into segments, and erased there.",
            ),
            (
                MEMORY_LIMIT,
                "-1".into(),
                "The memory that the broker plans with, from 64 MiB on; -1 for that of its machine or container. Below \
                 1 GiB, its pools and the defaults of fetch.max.bytes, socket.request.max.bytes and \
                 journal.memory.bytes shrink.",
            ),
            (
                PRINCIPAL_RULES,
                "DEFAULT".into(),
                "Rules that turn the subject of a client's certificate into a user's name. DEFAULT keeps the subject.",
            ),
            (
                TRANSACTION_CONNECTION_CHECK.0,
                Settings::DEFAULT.checks_transaction_connections.to_string(),
                TRANSACTION_CONNECTION_CHECK.1,
            ),
        ];
        let settings = Settings::DEFAULT
            .list()
            .into_iter()
            .map(|it| (it.name, it.default.to_string(), it.documentation));
        let of_topics =
            TopicDefaults::LIST.map(|(name, default, meaning)| (name, default.into(), meaning));
        let own = own.into_iter().chain(BrokerSettings::of_tiering());
        of_topics.into_iter().chain(own).chain(settings).collect()
    }

    fn of_tiering() -> [(&'static str, String, &'static str); 3] {
        let config = RemoteConfig::default();
        [
            (
                OBJECT_BYTES,
                config.object_bytes.to_string(),
                "A partition of a tiered topic uploads an object once it has this many new bytes. Less with little memory.",
            ),
            (
                UPLOAD_INTERVAL,
                config.upload_interval_ms.to_string(),
                "After this time it uploads its new records at any size. A restore lacks at most that much.",
            ),
            (
                REMOTE_CACHE,
                config.cache_bytes.to_string(),
                "Each shard's memory for what it reads from the remote store. Less with little memory.",
            ),
        ]
    }

    /// Formats [`BrokerSettings::list`] for `--help`.
    pub fn help() -> String {
        let lines = Self::list()
            .into_iter()
            .map(|(name, default, meaning)| format!("  {name}={default}\n      {meaning}\n"));
        format!(
            "Settings for --config, with their defaults:\n{}",
            String::from_iter(lines)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<BrokerSettings, SettingError> {
        BrokerSettings::parse(&[text.into()])
    }

    #[test]
    fn every_setting_takes_its_default_and_is_documented() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/configuration.md");
        let page = std::fs::read_to_string(path).expect("the page");
        for (name, default, _) in BrokerSettings::list() {
            parse(&format!("{name}={default}")).expect(name);
            assert!(
                page.contains(&format!("| `{name}` | {default} |")),
                "{name}"
            );
        }
    }

    #[test]
    fn a_memory_limit_shrinks_defaults_and_leaves_settings() {
        let limits = |texts: &[&str]| {
            let texts = Vec::from_iter(texts.iter().map(|it| it.to_string()));
            let it = BrokerSettings::parse(&texts)
                .expect("taken")
                .shard_limits(8);
            let sizes = [it.fetch_max_bytes, it.request_max_bytes].map(|it| it as u64);
            [
                it.produce_bytes,
                it.tail_bytes,
                it.fetch_bytes,
                sizes[0],
                sizes[1],
            ]
            .map(|it| it >> 20)
        };
        let small = "memory.limit.bytes=576MiB";
        assert_eq!(limits(&["memory.limit.bytes=1GiB"]), [16, 12, 20, 16, 100]);
        assert_eq!(limits(&[small]), [8, 6, 10, 10, 50]);
        let set = [
            "journal.memory.bytes=48MiB",
            "fetch.max.bytes=50MiB",
            "socket.request.max.bytes=90MiB",
            small,
        ];
        assert_eq!(limits(&set), [8, 12, 20, 50, 90]);
    }

    #[test]
    fn a_boolean_is_read_in_any_case() {
        let parsed = parse("auto.create.topics.enable=FALSE").expect("taken");
        assert!(!parsed.auto_create_topics);
    }

    #[test]
    fn only_a_close_name_is_suggested() {
        for (name, hint) in [
            (
                "log.retention.hour",
                "setting; the closest match is log.retention.hours;",
            ),
            (
                "LOG_RETENTION_MS",
                "setting; the closest match is log.retention.ms;",
            ),
            (
                "retention.ms",
                "setting; the default for all topics is log.retention.ms;",
            ),
            (
                "log.roll.ms",
                "--entity-default --alter --add-config log.roll.ms=VALUE",
            ),
            (
                "log.retention.check.interval.ms",
                "setting; `seedlog dev --help`",
            ),
            ("metrics-port", "setting; `seedlog dev --help`"),
        ] {
            let why = parse(&format!("{name}=1")).expect_err(name).to_string();
            assert!(why.contains(hint), "{why}");
        }
    }

    #[test]
    fn a_batch_limit_beyond_the_journal_names_the_flag() {
        let parsed = parse("message.max.bytes=25MiB").expect("taken");
        let why = parsed
            .check_journal(128 << 20)
            .expect_err("too small")
            .to_string();
        assert!(why.contains("`--journal-max-bytes 200MiB`"), "{why}");
        parsed.check_journal(200 << 20).expect("large enough");
    }
}
