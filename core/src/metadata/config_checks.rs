//! Validates the complete configs of a topic and those for all brokers, and the dead letter topic of a group.

use std::collections::BTreeMap;

use super::space::{Refusal, check_name, invalid_config, invalid_request};
use crate::config::{Config, check_batch_size};
use crate::error_code::ErrorCode;
use crate::image::balancing::{self, BALANCING_SINCE, DECOMMISSIONING};
use crate::image::cluster_configs::is_cluster_config;
use crate::image::config_keys::{IGNORED_SINCE, Key, sets_ignored};
use crate::image::numeric_configs::NumericConfig;
use crate::image::quote::Quote;
use crate::image::record::{BACKOFF_SINCE, ConfigEntry, QUEUE_DEFAULTS_SINCE, value_of};
use crate::image::state::Image;
use crate::image::throttles::{is_rate, is_throttle, rate_of};
use crate::image::topic_config::TopicConfig;
use crate::image::{MIRROR_SINCE, MIRROR_SOURCE, ShareConfig, cluster_configs, dead_letters};

/// The configs that are set on a resource, by name.
pub(super) type Set<'a> = BTreeMap<&'a str, &'a str>;

/// Converts the configs to the entries of a record.
pub(super) fn entries(set: &Set) -> Vec<ConfigEntry> {
    set.iter()
        .map(|(key, value)| ConfigEntry {
            key: key.to_string(),
            value: value.to_string(),
        })
        .collect()
}

/// Validates the configs of a topic as far as they do not depend on the cluster.
pub(super) fn parse_topic(set: &Set) -> Result<TopicConfig, Refusal> {
    let mut effective = TopicConfig::default();
    for (name, value) in set {
        effective.set_new(name, value).map_err(invalid_config)?;
    }
    TopicConfig::fit_together(|name| set.get(name).copied()).map_err(invalid_config)?;
    Ok(effective)
}

/// Validates the complete configs of a topic. Adds `cleanup.policy=compact` for a coordinator's topic, which needs it.
pub(super) fn check_topic(
    image: &Image,
    config: &Config,
    name: &str,
    set: &mut Set,
) -> Result<(), Refusal> {
    if image.is_coordinator_topic(name) {
        let policy = *set.entry("cleanup.policy").or_insert("compact");
        if policy.trim() != "compact" {
            return Err(invalid_config(format!("{name} must stay compacted")));
        }
    }
    let effective = parse_topic(set)?;
    if set.contains_key("max.message.bytes") {
        let bytes = effective.max_message_bytes.unsigned_abs();
        check_batch_size("max.message.bytes", bytes, config.journal_max_bytes)
            .map_err(invalid_config)?;
    }
    Ok(())
}

/// Validates a group's new dead letter topic. One that the group has had `before` stays valid under another prefix.
pub(super) fn check_dead_letter_name(
    image: &Image,
    before: &[ConfigEntry],
    set: &Set,
) -> Result<(), String> {
    const KEY: &str = dead_letters::TOPIC;
    let name = set.get(KEY).map_or("", |it| it.trim());
    if name.is_empty() || value_of(before, KEY).map(str::trim) == Some(name) {
        return Ok(());
    }
    let prefix = dead_letters::prefix(image.cluster_configs());
    if !name.starts_with(prefix) || name.starts_with("__") {
        let (prefix, name) = (Quote(prefix), Quote(name));
        return Err(format!(
            "{KEY} must be a topic whose name begins with `{prefix}`, and not with `__`, not '{name}'"
        ));
    }
    check_name(name)
}

/// Validates the configs that depend on the feature level: throttles, and others that older builds refuse.
pub(super) fn check_level(image: &Image, set: &Set) -> Result<(), Refusal> {
    for (name, value) in set {
        let (since, checked) = match NumericConfig::named(name) {
            Some(it) => (it.since, it.parse(name, value).map(drop)),
            None if ShareConfig::has(name) => (ShareConfig::since(name), Ok(())),
            None if cluster_configs::queue_key(name).is_some() => {
                (QUEUE_DEFAULTS_SINCE, ShareConfig::validate_one(name, value))
            }
            None if dead_letters::is_outside_groups(name) => {
                (BACKOFF_SINCE, dead_letters::check(name, value))
            }
            None if balancing::is_balancing(name) => {
                (BALANCING_SINCE, balancing::check(name, value))
            }
            None if *name == MIRROR_SOURCE => (MIRROR_SINCE, Ok(())),
            None if sets_ignored(name, value) => (IGNORED_SINCE, Ok(())),
            None => continue,
        };
        if image.level() < since {
            let name = dead_letters::in_words(name);
            return Err(invalid_config(format!(
                "{name} needs a higher feature level: run `seedlog cluster upgrade` first"
            )));
        }
        checked.map_err(invalid_config)?;
    }
    let mut throttles = set.iter().filter(|(name, value)| is_throttle(name, value));
    throttles.try_for_each(|(name, value)| match image.level() {
        ..2 => Err((
            ErrorCode::UnsupportedVersion,
            format!("{name} needs a higher feature level: run `seedlog cluster upgrade` first"),
        )),
        _ if is_rate(name) && rate_of(value).is_none() => {
            Err(invalid_config(format!("{name} must be a number above 0")))
        }
        _ => Ok(()),
    })
}

/// Returns the defaults for topics among the configs for all brokers, under the names that topics have for them.
pub(super) fn defaults_for_topics<'a>(set: &Set<'a>) -> Result<Set<'a>, Refusal> {
    let is_of_topics =
        |name| !is_rate(name) && !balancing::is_of_cluster(name) && !is_cluster_config(name);
    let of_topics = set.iter().filter(|(name, _)| is_of_topics(name));
    let of_topics = of_topics.map(|(name, value)| {
        let why = match Key::of_broker(name) {
            Some(key) => return Ok((key.name, *value)),
            None if *name == DECOMMISSIONING => format!("{name} can only be set for one broker"),
            None if is_cluster_config(&format!("group.{name}")) => {
                format!("the default of all groups is group.{name}")
            }
            None => format!("{} cannot be changed while the broker runs", Quote(name)),
        };
        Err(invalid_request(why))
    });
    of_topics.collect()
}

/// Validates the complete configs for all brokers.
pub(super) fn check_cluster(image: &Image, config: &Config, set: &Set) -> Result<(), Refusal> {
    check_topic(image, config, "", &mut defaults_for_topics(set)?)
}
