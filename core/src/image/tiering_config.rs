//! The topic configs of tiered storage (KIP-405, KIP-950).

use super::record::{ConfigEntry, value_of};
use super::topic_config::TopicConfig;
use crate::config::boolean;

pub(crate) const ENABLE: &str = "remote.storage.enable";
pub(crate) const COPY_DISABLE: &str = "remote.log.copy.disable";
pub(crate) const DELETE_ON_DISABLE: &str = "remote.log.delete.on.disable";
/// In CreateTopics: the archive from which the topic is restored. It never becomes a config, so no mirror copies it.
pub const RESTORE_FROM: &str = "seedlog.restore.from";
/// Beside [`RESTORE_FROM`]: a time in ms since 1970. Forks that began later are ignored.
pub const RESTORE_BEFORE: &str = "seedlog.restore.before.ms";
/// In DescribeConfigs, only for a client that names it: a tiered topic's archive, as `CLUSTER/ARCHIVE`.
pub const ARCHIVE_NAME: &str = "seedlog.archive";
/// Likewise: `partition:end:bytes` for each partition of that archive.
pub const ARCHIVE_PARTITIONS: &str = "seedlog.archive.partitions";
/// Likewise: the partitions that [await their adoption](super::Pointer::awaits_adoption).
pub const ARCHIVE_ADOPTING: &str = "seedlog.archive.adopting";

/// In place of a local limit: the same as for the whole log.
const AS_WHOLE: i64 = -2;

pub(crate) fn is_set(configs: &[ConfigEntry], name: &str) -> bool {
    value_of(configs, name).is_some_and(|it| boolean(name, it) == Ok(true))
}

/// The configs that only a tiered topic uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TieringConfig {
    local_retention: (i64, i64),
    uploads: bool,
}

impl TieringConfig {
    /// Resolves the configs that are set on a topic over the cluster's defaults.
    pub fn of(own: &[ConfigEntry], for_all: &[ConfigEntry], whole: &TopicConfig) -> TieringConfig {
        let local = |name: &str, whole: i64| {
            let set = value_of(own, name).or_else(|| value_of(for_all, &format!("log.{name}")));
            let limit = set.and_then(|it| it.trim().parse().ok());
            limit.filter(|it| *it != AS_WHOLE).unwrap_or(whole)
        };
        let (ms, bytes) = whole.retention();
        TieringConfig {
            local_retention: (
                local("local.retention.ms", ms),
                local("local.retention.bytes", bytes),
            ),
            uploads: !is_set(own, COPY_DISABLE),
        }
    }

    /// The limits of a replica's disk, in the form of [`TopicConfig::retention`].
    pub fn local_retention(&self) -> (i64, i64) {
        self.local_retention
    }

    /// Whether `remote.log.copy.disable` is not set.
    pub fn uploads(&self) -> bool {
        self.uploads
    }

    /// Validates the configs of a tiered topic, as Kafka's `LogConfig` does.
    pub fn check(&self, whole: &TopicConfig) -> Result<(), String> {
        if whole.compacts {
            return Err(format!("a compacted topic cannot have {ENABLE}=true"));
        }
        let ((ms, bytes), (local_ms, local_bytes)) = (whole.retention(), self.local_retention);
        for (unit, local, whole) in [("ms", local_ms, ms), ("bytes", local_bytes, bytes)] {
            if whole >= 0 && !(0..=whole).contains(&local) {
                return Err(format!(
                    "local.retention.{unit} is {local}, which keeps more than retention.{unit}={whole}; either may be the cluster's default"
                ));
            }
            if !self.uploads && local.max(-1) != whole.max(-1) {
                return Err(format!(
                    "with {COPY_DISABLE}=true, local.retention.{unit} must be -2 or equal retention.{unit}"
                ));
            }
        }
        Ok(())
    }
}
