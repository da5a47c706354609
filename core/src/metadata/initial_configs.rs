//! Gives a new cluster the configs for all brokers that its first controller was started with.
//!
//! They are part of that controller's first batch, so a crash leaves all of them or no cluster, and no client sees the
//! cluster without them. From then on only AlterConfigs changes them. A broker whose values differ warns at its start.

use super::config_checks::{
    Set, check_cluster, check_level, defaults_for_topics, entries, parse_topic,
};
use crate::config::Config;
use crate::contract::ShardEvent;
use crate::image::balancing::{AUTO_REBALANCE, REBALANCE_DELAY_MS, REBALANCE_DELAY_MS_DEFAULT};
use crate::image::config_keys::Key;
use crate::image::numeric_configs::NumericConfig;
use crate::image::record::{ConfigsRecord, LEVEL, LevelRecord, Record, value_of};
use crate::image::{Image, dead_letters};

/// Checks that a cluster at this build's feature level takes these configs for all brokers together.
///
/// # Errors
/// A text for the operator that names the config. The size of the journal is not checked.
pub fn check_cluster_configs(configs: &[(String, String)]) -> Result<(), String> {
    let set = Set::from_iter(configs.iter().map(|(name, value)| (&name[..], &value[..])));
    let mut image = Image::default();
    image.apply(&[Record::Level(LevelRecord { level: LEVEL })], 0);
    let parsed = defaults_for_topics(&set).and_then(|it| parse_topic(&it));
    let checked = parsed.and_then(|_| check_level(&image, &set));
    checked.map_err(|(_, why)| why)
}

/// Returns the record that follows the `first` records of a controller's epoch, if the cluster is new.
///
/// It leaves out what AlterConfigs would refuse, for example because a voter's build is too old to read it.
pub(super) fn store(config: &Config, image: &Image, first: &[Record]) -> Option<Record> {
    let initial = config.settings.topic_defaults.initial_configs();
    // A standalone directory has had no controller either, but it may hold topics.
    if initial.is_empty() || image.controller().is_some() || !image.topics().is_empty() {
        return None;
    }
    let mut image = image.clone();
    image.apply(first, image.offset());
    let stored = image.cluster_configs().iter();
    let mut set = Set::from_iter(stored.map(|it| (&it.key[..], &it.value[..])));
    for (name, value) in initial {
        let mut with = set.clone();
        with.entry(name).or_insert(value);
        if check_cluster(&image, config, &with).is_ok() && check_level(&image, &with).is_ok() {
            set = with;
        }
    }
    Some(Record::Configs(ConfigsRecord::of_broker("", entries(&set))))
}

fn default_of(name: &str) -> String {
    let key = Key::of_broker(name).or(dead_letters::cluster_key(name));
    match (name, key, NumericConfig::named(name)) {
        (_, Some(key), _) => key.default.into(),
        (_, _, Some(it)) => it.default.to_string(),
        (AUTO_REBALANCE, ..) => "false".into(),
        (REBALANCE_DELAY_MS, ..) => REBALANCE_DELAY_MS_DEFAULT.to_string(),
        _ => "none".into(),
    }
}

/// Returns one warning for each of this broker's initial configs that differs from the cluster's value.
pub(crate) fn overridden_configs(config: &Config, image: &Image) -> Vec<ShardEvent> {
    let initial = config.settings.topic_defaults.initial_configs().iter();
    let each = initial.filter_map(|(name, wanted)| {
        let stored = value_of(image.cluster_configs(), name);
        let in_force = stored.map_or_else(|| default_of(name), |it| it.trim().into());
        (!in_force.eq_ignore_ascii_case(wanted.trim())).then(|| ShardEvent::SettingOverridden {
            name,
            wanted: wanted.clone(),
            in_force,
        })
    });
    each.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::contract::peer::Registration;
    use crate::ids::{NodeId, Uuid};
    use crate::metadata::brokers::begin_epoch;

    const LIMIT: &str = "group.share.delivery.count.limit";

    /// Elects a controller with these configs, among voters of this level. Returns the configs that it warns of.
    fn elect(image: &mut Image, level: i16, configs: &[(&str, &str)]) -> Vec<String> {
        let owned = configs.iter().map(|it| (it.0.into(), it.1.into()));
        let mut config = Config::of_tests();
        let defaults = &mut config.settings.topic_defaults;
        *defaults = defaults.with_initial_configs(Vec::from_iter(owned).leak());
        let voter = Registration {
            level,
            ..Registration::default()
        };
        let epoch = image.controller().map_or(1, |it| it.epoch + 1);
        let voters = [(NodeId(1), &voter)].into_iter();
        image.apply(&begin_epoch(&config, image, epoch, voters), 1);
        let warnings = overridden_configs(&config, image)
            .into_iter()
            .map(|it| match it {
                ShardEvent::SettingOverridden { name, in_force, .. } => {
                    format!("{name}={in_force}")
                }
                other => panic!("{other:?}"),
            });
        warnings.collect()
    }

    #[test]
    fn only_the_first_controller_stores_its_configs() {
        let image = &mut Image::default();
        assert_eq!(elect(image, LEVEL, &[(LIMIT, "8")]), [""; 0]);
        assert_eq!(
            elect(image, LEVEL, &[(LIMIT, "9"), ("compression.type", "lz4")]),
            [&format!("{LIMIT}=8"), "compression.type=producer"]
        );
    }

    #[test]
    fn a_standalone_directory_with_topics_is_no_new_cluster() {
        let image = &mut Image::default();
        image.add_topic(Uuid([3; 16]), "old", 1);
        assert_eq!(elect(image, LEVEL, &[(LIMIT, "8")]), [format!("{LIMIT}=5")]);
    }

    #[test]
    fn a_config_that_a_voter_could_not_read_is_left_out() {
        let configs = [
            (LIMIT, "8"),
            ("log.roll.ms", "0"),
            ("compression.type", "lz4"),
        ];
        assert_eq!(
            elect(&mut Image::default(), 6, &configs),
            [&format!("{LIMIT}=5"), "log.roll.ms=604800000"]
        );
    }
}
