//! Reads configs without the core's code.

use seedlog_core::image::ConfigEntry;
use seedlog_core::metadata::Topic;

use crate::cluster::scenario::workload::{
    LOCAL_RETENTION_BYTES, LOCAL_RETENTION_MS, RETENTION_BYTES, RETENTION_MS,
};

pub const WEEK_MS: u64 = 7 * 86_400_000;

/// Returns a numeric topic config, if the topic sets it.
pub fn setting(topic: &Topic, key: &str) -> Option<u64> {
    number_in(topic.configs(), key)
}

pub fn number_in(configs: &[ConfigEntry], key: &str) -> Option<u64> {
    configs.iter().find(|it| it.key == key)?.value.parse().ok()
}

pub fn has_setting(topic: &Topic, key: &str, value: &str) -> bool {
    topic
        .configs()
        .iter()
        .any(|it| it.key == key && it.value == value)
}

/// The limits of retention.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    pub ms: u64,
    pub bytes: u64,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            ms: WEEK_MS,
            bytes: u64::MAX,
        }
    }
}

impl Limits {
    pub fn of(topic: &Topic) -> Limits {
        Limits {
            ms: setting(topic, RETENTION_MS).unwrap_or(WEEK_MS),
            bytes: setting(topic, RETENTION_BYTES).unwrap_or(u64::MAX),
        }
    }

    /// Lowers these limits to the topic's limits for a disk. A replica may still go by earlier ones.
    pub fn lower_to_local(&mut self, topic: &Topic) {
        let whole = Limits::of(topic);
        self.ms = self
            .ms
            .min(setting(topic, LOCAL_RETENTION_MS).unwrap_or(whole.ms));
        self.bytes = self
            .bytes
            .min(setting(topic, LOCAL_RETENTION_BYTES).unwrap_or(whole.bytes));
    }
}
