//! The table of Kafka 4.3's topic configs (`LogConfig.java`): each one's type, its default, the broker config that
//! overrides the default, and its effect in Seedlog.

use crate::api::{ConfigSynonym, DescribedConfig, SOURCE_DEFAULT};

/// Kafka's `ConfigType`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Boolean = 1,
    Text = 2,
    Int = 3,
    Long = 5,
    Double = 6,
    List = 7,
}

/// The definition of one config.
#[derive(Clone, Copy, Debug)]
pub struct Key {
    pub name: &'static str,
    pub kind: Kind,
    pub default: &'static str,
    /// The name of the broker config that sets its default; empty if there is none.
    pub on_broker: &'static str,
    pub documentation: &'static str,
}

const NEVER: &str = "9223372036854775807";

macro_rules! keys {
    ($($name:literal $kind:ident $default:tt $on_broker:literal $documentation:expr;)*) => {
        /// All topic configs, sorted by name.
        pub const KEYS: [Key; [$($name),*].len()] = [$(Key {
            name: $name,
            kind: Kind::$kind,
            default: $default,
            on_broker: $on_broker,
            documentation: $documentation,
        }),*];
    };
}

const ONLY_DEFAULT: &str = "Not supported: only the default value is accepted.";
const IGNORED: &str = "No effect: the broker neither preallocates nor staggers segments.";
/// Builds below this feature level refuse metadata in which a config of [`sets_ignored`] differs from its default.
pub(crate) const IGNORED_SINCE: i16 = 4;

keys! {
    "cleanup.policy" List "delete" "log.cleanup.policy"
        "delete removes old segments, and compact keeps the last record of each key. Give both, or an empty value for neither.";
    "compression.gzip.level" Int "-1" "compression.gzip.level" "The level at which the broker itself writes gzip.";
    "compression.lz4.level" Int "9" "compression.lz4.level" "No effect: the broker writes lz4 at one level.";
    "compression.type" Text "producer" "compression.type"
        "producer stores batches as they arrive. uncompressed, gzip, snappy, lz4 and zstd make the broker recompress them.";
    "compression.zstd.level" Int "3" "compression.zstd.level" "The level at which the broker itself writes zstd.";
    "delete.retention.ms" Long "86400000" "log.cleaner.delete.retention.ms"
        "How long a tombstone stays after the first compaction that reaches it.";
    "file.delete.delay.ms" Long "60000" "log.segment.delete.delay.ms"
        "No effect: the broker removes files as soon as recovery no longer needs them.";
    "flush.messages" Long "1" "log.flush.interval.messages"
        "No effect: the broker syncs every record before it acknowledges it.";
    "flush.ms" Long NEVER "log.flush.interval.ms"
        "No effect: no acknowledged record waits for its sync.";
    "follower.replication.throttled.replicas" List "" ""
        "The followers, as * or a list of partition:broker, that catch up at no more than follower.replication.throttled.rate.";
    "index.interval.bytes" Int "4096" "log.index.interval.bytes" "No effect: every batch is in the index.";
    "leader.replication.throttled.replicas" List "" ""
        "The leaders, as * or a list of partition:broker, that serve lagging followers at no more than leader.replication.throttled.rate.";
    "local.retention.bytes" Long "-2" "log.local.retention.bytes"
        "In a tiered topic, retention.bytes for a broker's disk; -2 for the same value.";
    "local.retention.ms" Long "-2" "log.local.retention.ms"
        "In a tiered topic, retention.ms for a broker's disk; -2 for the same value.";
    "max.compaction.lag.ms" Long NEVER "log.cleaner.max.compaction.lag.ms"
        "The longest time from a record's append to its compaction, even in an idle partition.";
    "max.message.bytes" Int "1048588" "message.max.bytes" "The largest batch, after compression.";
    "message.timestamp.after.max.ms" Long "3600000" "log.message.timestamp.after.max.ms"
        "How far a producer's timestamp may be ahead of the broker's clock.";
    "message.timestamp.before.max.ms" Long NEVER "log.message.timestamp.before.max.ms"
        "How far a producer's timestamp may be behind the broker's clock.";
    "message.timestamp.type" Text "CreateTime" "log.message.timestamp.type"
        "CreateTime keeps the producer's timestamps, and LogAppendTime replaces them with the broker's.";
    "min.cleanable.dirty.ratio" Double "0.5" "log.cleaner.min.cleanable.ratio"
        "Compaction starts when this share of the closed segments has not been compacted yet.";
    "min.compaction.lag.ms" Long "0" "log.cleaner.min.compaction.lag.ms"
        "The shortest time from a record's append to its compaction.";
    "min.insync.replicas" Int "1" "min.insync.replicas"
        "The number of in-sync replicas that a write needs, whatever its acks. It never exceeds the replication factor.";
    "preallocate" Boolean "false" "log.preallocate" IGNORED;
    "remote.log.copy.disable" Boolean "false" "" "Stops the uploads of a tiered topic. Its archive stays readable.";
    "remote.log.delete.on.disable" Boolean "false" "" "Allows turning remote.storage.enable off, which deletes the archive.";
    "remote.storage.enable" Boolean "false" "" "Uploads the topic's records to the remote store, so that disks can drop them.";
    "retention.bytes" Long "-1" "log.retention.bytes"
        "Retention deletes old segments while the partition is at least this large without them; -1 for no limit.";
    "retention.ms" Long "604800000" "log.retention.ms" "Retention deletes a segment when its records are this old; -1 for never.";
    "segment.bytes" Int "1073741824" "log.segment.bytes" "The size at which a partition starts a new segment.";
    "segment.index.bytes" Int "10485760" "log.index.size.max.bytes" "No effect: an index is as large as it needs.";
    "segment.jitter.ms" Long "0" "log.roll.jitter.ms" IGNORED;
    "segment.ms" Long "604800000" "log.roll.ms" "The age at which a partition starts a new segment.";
    "unclean.leader.election.enable" Boolean "false" "unclean.leader.election.enable" ONLY_DEFAULT;
}

/// The number of configs that a topic lists, including those without effect.
pub const LISTED_CONFIGS: usize = KEYS.len();

/// The name of the broker config that gives all topics a default for this topic or broker config, if there is one.
pub fn broker_name_of(name: &str) -> Option<&'static str> {
    let key = Key::of_topic(name).or(Key::of_broker(name))?;
    Some(key.on_broker).filter(|it| !it.is_empty())
}

/// Whether `name` is a config that older builds ignore, and `value` differs from its default. See [`IGNORED_SINCE`].
pub(crate) fn sets_ignored(name: &str, value: &str) -> bool {
    let key = Key::of_topic(name).or(Key::of_broker(name));
    key.is_some_and(|it| {
        let is_of_tiering =
            it.name.starts_with("local.retention.") || it.name.starts_with("remote.log.");
        (it.documentation == IGNORED || is_of_tiering)
            && !value.trim().eq_ignore_ascii_case(it.default)
    })
}

impl Key {
    /// A config whose default no broker config overrides.
    pub(crate) const fn new(
        name: &'static str,
        kind: Kind,
        default: &'static str,
        documentation: &'static str,
    ) -> Key {
        Key {
            name,
            kind,
            default,
            on_broker: "",
            documentation,
        }
    }

    /// The topic config of this name.
    pub fn of_topic(name: &str) -> Option<&'static Key> {
        KEYS.iter().find(|key| key.name == name)
    }

    /// Returns the topic config whose default this broker config sets.
    pub fn of_broker(name: &str) -> Option<&'static Key> {
        KEYS.iter()
            .find(|key| key.on_broker == name && !name.is_empty())
    }

    /// Builds the DescribeConfigs entry `name`. `set` has the synonyms (name, value, source), highest precedence first.
    pub fn described<'a>(
        &self,
        name: &str,
        set: impl IntoIterator<Item = (&'a str, Option<&'a str>, i8)>,
    ) -> DescribedConfig {
        let synonym = |name: &str, value: &str, source| ConfigSynonym {
            name: name.into(),
            value: Some(value.into()),
            source,
        };
        let set = set
            .into_iter()
            .filter_map(|(name, value, source)| Some(synonym(name, value?, source)));
        let default = (!self.on_broker.is_empty())
            .then(|| synonym(self.on_broker, self.default, SOURCE_DEFAULT));
        let synonyms = Vec::from_iter(set.chain(default));
        DescribedConfig {
            name: name.into(),
            value: synonyms
                .first()
                .map_or(Some(self.default.into()), |it| it.value.clone()),
            source: synonyms.first().map_or(SOURCE_DEFAULT, |it| it.source),
            synonyms,
            config_type: self.kind as i8,
            documentation: Some(self.documentation.into()),
            ..DescribedConfig::default()
        }
    }
}
