//! Turns the defaults for topics that a broker was started with into the cluster's configs.
//!
//! The first controller of a cluster stores its settings. Later only AlterConfigs changes the values, and a broker
//! whose settings differ warns. A broker that is the whole cluster has nobody to disagree with, so it follows its
//! settings at each start. As in Kafka, a value from AlterConfigs overrides them. `min.insync.replicas` is the
//! exception: it is stored once, because it decides what is committed after the cluster has grown.

use crate::config::Config;
use crate::contract::ShardEvent;
use crate::image::config_keys::Key;
use crate::image::record::{ConfigEntry, ConfigsRecord, Record, TopicRecord, value_of};
use crate::image::{Image, TopicConfig};

pub(super) const MIN_ISR: &str = "min.insync.replicas";

/// The name of a pseudo broker resource that remembers which of the cluster's configs came from settings. No request
/// can name it, and builds of every feature level keep it without acting on it.
const FROM_SETTINGS: &str = "static";

/// The settings that a single broker follows at each start.
fn followed(config: &Config) -> Vec<ConfigEntry> {
    let all = config.settings.topic_defaults.cluster_configs().into_iter();
    all.filter(|(key, _)| *key != MIN_ISR)
        .map(|(key, value)| ConfigEntry {
            key: key.into(),
            value,
        })
        .collect()
}

fn configs_record(name: &str, configs: Vec<ConfigEntry>) -> Record {
    Record::Configs(ConfigsRecord::of_broker(name, configs))
}

/// Returns the records that this node appends for its settings when it becomes the controller.
pub(crate) fn store_settings(config: &Config, image: &Image) -> Vec<Record> {
    let is_founding = image.controller().is_none();
    let before = image.cluster_configs();
    let stored = image.broker_configs(FROM_SETTINGS);
    let mut configs = before.to_vec();
    let mut records = Vec::new();
    let is_only = image.is_only_node(config);
    // A cluster that has grown owns its values: a node that later becomes the only one again must not drop them.
    let wanted = if is_only {
        followed(config)
    } else {
        Vec::new()
    };
    let has_changed = wanted != stored;
    if is_only && has_changed {
        configs.retain(|it| !stored.contains(it));
    }
    if is_founding || (is_only && has_changed) {
        add_missing(&mut configs, followed(config).into_iter());
    }
    records.extend(has_changed.then(|| configs_record(FROM_SETTINGS, wanted)));
    let all = config.settings.topic_defaults.cluster_configs().into_iter();
    let seeded = all
        .filter(|(key, _)| is_founding && *key == MIN_ISR)
        .map(|it| it.1);
    let usual = (image.default_replicas(config) >= 3).then(|| "2".to_string());
    let min_isr = seeded.chain(usual).map(|value| ConfigEntry {
        key: MIN_ISR.into(),
        value,
    });
    add_missing(&mut configs, min_isr);
    records.extend((configs != before).then(|| configs_record("", configs)));
    records
}

fn add_missing(configs: &mut Vec<ConfigEntry>, more: impl Iterator<Item = ConfigEntry>) {
    for entry in more {
        if value_of(configs, &entry.key).is_none() {
            configs.push(entry);
        }
    }
}

/// Completes the cluster's `configs` after a request has changed them. `min.insync.replicas` is never removed, and a
/// single broker falls back to its settings.
pub(super) fn with_fallbacks(
    config: &Config,
    image: &Image,
    mut configs: Vec<ConfigEntry>,
) -> Vec<ConfigEntry> {
    let stored = image.cluster_configs();
    let min_isr = stored.iter().filter(|it| it.key == MIN_ISR);
    let settings = followed(config)
        .into_iter()
        .filter(|_| image.is_only_node(config));
    add_missing(&mut configs, min_isr.cloned().chain(settings));
    configs.sort_by(|one, other| one.key.cmp(&other.key));
    configs
}

/// Returns one warning for each setting of this broker that differs from the cluster's value.
pub(crate) fn overridden_settings(config: &Config, image: &Image) -> Vec<ShardEvent> {
    let in_force = TopicConfig::of(&TopicRecord::default(), image.cluster_configs());
    let all = config.settings.topic_defaults.cluster_configs().into_iter();
    all.filter_map(|(name, wanted)| {
        let key = Key::of_broker(name)?;
        let mut changed = in_force;
        changed.set(key.name, &wanted).ok()?;
        let value = value_of(image.cluster_configs(), name).unwrap_or(key.default);
        (changed != in_force).then(|| ShardEvent::SettingOverridden {
            name,
            wanted,
            in_force: value.trim().into(),
        })
    })
    .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::NodeId;
    use crate::metadata::brokers::begin_epoch;

    /// Elects node 0 of these voters with these settings. Returns the cluster's configs and the names that it warns of.
    fn elect(image: &mut Image, voters: i32, settings: &str) -> (String, Vec<&'static str>) {
        let mut config = Config {
            voters: (0..voters).map(NodeId).collect(),
            ..Config::of_tests()
        };
        for (name, value) in settings.split(' ').filter_map(|it| it.split_once('=')) {
            config.settings = config.settings.with(name, value).expect("a setting");
        }
        let epoch = image.controller().map_or(1, |it| it.epoch + 1);
        image.apply(&begin_epoch(&config, image, epoch, [].into_iter()), 1);
        assert_eq!(begin_epoch(&config, image, epoch, [].into_iter()), []);
        let each = image.cluster_configs().iter();
        let mut configs = Vec::from_iter(each.map(|it| format!("{}={}", it.key, it.value)));
        configs.sort();
        let warned = overridden_settings(&config, image)
            .into_iter()
            .map(|it| match it {
                ShardEvent::SettingOverridden { name, .. } => name,
                other => panic!("{other:?}"),
            });
        (configs.join(" "), warned.collect())
    }

    #[test]
    fn a_cluster_keeps_the_settings_of_its_first_controller() {
        let image = &mut Image::default();
        let first = "log.retention.ms=5 min.insync.replicas=3";
        assert_eq!(elect(image, 3, first), (first.into(), vec![]));
        assert_eq!(elect(image, 3, ""), (first.into(), vec![]));
        assert_eq!(
            elect(
                image,
                3,
                "log.retention.hours=1 min.insync.replicas=1 log.retention.bytes=-1"
            ),
            (first.into(), vec!["log.retention.ms", MIN_ISR])
        );
        assert_eq!(
            elect(&mut Image::default(), 3, "").0,
            "min.insync.replicas=2"
        );
    }

    #[test]
    fn a_value_stays_when_a_cluster_grows_and_shrinks_to_a_node_without_that_setting() {
        let image = &mut Image::default();
        elect(image, 1, "log.retention.ms=-1");
        elect(image, 2, "");
        assert_eq!(elect(image, 1, "").0, "log.retention.ms=-1");
    }

    #[test]
    fn a_single_voter_follows_its_settings_except_for_the_min_isr() {
        let image = &mut Image::default();
        elect(
            image,
            1,
            "log.retention.ms=5 message.max.bytes=9 min.insync.replicas=2",
        );
        assert_eq!(
            elect(image, 1, "log.retention.ms=6 min.insync.replicas=3"),
            (
                "log.retention.ms=6 min.insync.replicas=2".into(),
                vec![MIN_ISR]
            )
        );
    }
}
