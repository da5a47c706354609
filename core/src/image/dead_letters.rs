//! The configs of dead letters (KIP-1191): those of a share group, of its dead letter topic and of the cluster.

use std::collections::BTreeMap;

use super::config_keys::{Key, Kind};
use super::internal_topics::DEAD_LETTERS_TOPIC;
use super::record::{ConfigEntry, QUEUE_DEFAULTS_SINCE, value_of};
use crate::config::boolean;
use crate::principal::{Identity, Principal};

pub(crate) const TOPIC: &str = "errors.deadletterqueue.topic.name";
pub(crate) const COPIES_RECORDS: &str = "errors.deadletterqueue.copy.record.enable";
/// The address and the principal of whoever has last set one of those two, if ACLs were enforced on that client. Only the
/// controller sets it, and no response shows it.
pub(crate) const SETTER: &str = "errors.deadletterqueue.set.by";
/// A config of a topic. Kafka writes letters only to a topic that sets it, and Seedlog to every topic that does not unset it.
pub(crate) const TOPIC_ENABLED: &str = "errors.deadletterqueue.group.enable";

const PREFIX: Key = Key::new(
    "errors.deadletterqueue.topic.name.prefix",
    Kind::Text,
    "dlq.",
    "A share group can name only a dead letter topic that begins with this.",
);
const AUTO_CREATE: Key = Key::new(
    "errors.deadletterqueue.auto.create.topics.enable",
    Kind::Boolean,
    "true",
    "Whether the broker creates a missing dead letter topic.",
);
pub(crate) static CLUSTER_KEYS: [Key; 2] = [AUTO_CREATE, PREFIX];

pub(crate) fn cluster_key(name: &str) -> Option<&'static Key> {
    CLUSTER_KEYS.iter().find(|it| it.name == name)
}

/// Whether this is one of the configs of a topic or of the cluster.
pub(crate) fn is_outside_groups(name: &str) -> bool {
    name == TOPIC_ENABLED || cluster_key(name).is_some()
}

/// Validates the value of such a config.
pub(crate) fn check(name: &str, value: &str) -> Result<(), String> {
    if name == PREFIX.name {
        return Ok(());
    }
    boolean(name, value).map(drop)
}

fn is_off(configs: &[ConfigEntry], name: &str) -> bool {
    value_of(configs, name).is_some_and(|it| boolean(name, it) == Ok(false))
}

pub(crate) fn prefix(cluster: &[ConfigEntry]) -> &str {
    value_of(cluster, PREFIX.name).map_or(PREFIX.default, str::trim)
}

pub(crate) fn creates_topics(cluster: &[ConfigEntry]) -> bool {
    !is_off(cluster, AUTO_CREATE.name)
}

pub(crate) fn takes_letters(topic: &[ConfigEntry]) -> bool {
    !is_off(topic, TOPIC_ENABLED)
}

/// The dead letter topic of the groups that do not set [`TOPIC`], at this feature level.
pub(crate) fn default_topic(level: i16) -> Option<&'static str> {
    (level >= QUEUE_DEFAULTS_SINCE).then_some(DEAD_LETTERS_TOPIC)
}

/// The dead letter topic of the group with these configs. An empty name turns its letters off.
pub(crate) fn topic(level: i16, group: &[ConfigEntry]) -> Option<&str> {
    value_of(group, TOPIC).map_or(default_topic(level), |_| named_topic(group))
}

/// The dead letter topic that the configs of a group name.
pub(crate) fn named_topic(group: &[ConfigEntry]) -> Option<&str> {
    value_of(group, TOPIC)
        .map(str::trim)
        .filter(|it| !it.is_empty())
}

/// Whether the group's letters have copies. All teams share the default topic, so it gets none.
pub(crate) fn copies_records(group: &[ConfigEntry]) -> bool {
    named_topic(group).is_some()
        && value_of(group, COPIES_RECORDS).is_some_and(|it| boolean(COPIES_RECORDS, it) == Ok(true))
}

/// Names a config in a message. No user knows [`SETTER`].
pub(crate) fn in_words(name: &str) -> &str {
    match name {
        SETTER => "errors.deadletterqueue.topic.name of a user who is no superuser",
        name => name,
    }
}

/// The value of [`SETTER`] for this client.
pub(crate) fn setter_value(Identity { principal, address }: &Identity) -> String {
    let address = address.map_or("*".into(), |it| it.to_string());
    format!("{address} {}", principal.as_str())
}

/// The client whose rights bound the dead letters of the group with these configs.
pub(crate) fn setter(group: &[ConfigEntry]) -> Identity {
    let value = value_of(group, SETTER).and_then(|it| it.split_once(' '));
    value.map_or(Identity::BROKER, |(address, principal)| Identity {
        principal: Principal::from_trusted(principal),
        address: address.parse().ok(),
    })
}

/// Where the dead letters of a share group go (KIP-1191).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetterConfig {
    /// `errors.deadletterqueue.topic.name`.
    pub topic: String,
    /// `errors.deadletterqueue.copy.record.enable`.
    pub copies_records: bool,
    /// The number of partitions of that topic; 0 if it does not exist.
    pub partitions: u32,
    /// Why the broker may neither write to that topic nor create it, if that is so.
    pub refusal: Option<String>,
}

/// Where the dead letters of all share groups go.
#[derive(Clone, Debug, Default)]
pub struct DeadLetterConfigs {
    /// The groups that set `errors.deadletterqueue.topic.name`, perhaps to nothing.
    pub(crate) named: BTreeMap<String, Option<DeadLetterConfig>>,
    pub(crate) default: Option<DeadLetterConfig>,
}

impl DeadLetterConfigs {
    /// The config of this group, if it has dead letters.
    pub fn get(&self, group: &str) -> Option<&DeadLetterConfig> {
        self.named.get(group).unwrap_or(&self.default).as_ref()
    }

    /// Whether no group can have a dead letter.
    pub fn is_empty(&self) -> bool {
        self.default.is_none() && self.named.is_empty()
    }
}
