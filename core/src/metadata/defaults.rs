//! Turns the configs for all brokers that a node was started with into the cluster's configs.
//!
//! All replicas must follow the same rules, so the metadata holds one value of each config. It also remembers each
//! node's settings, and only a setting that has changed since the node's last start changes the cluster. In a rolling
//! restart the first node thus brings the new value, and a node that still has the old one does not undo it. As in
//! Kafka, a value from AlterConfigs overrides the settings.
//!
//! A controller stores its own settings when its epoch begins. Any other node sends [`settings_request`].

use super::config_checks::{
    Set, check_cluster, check_level, defaults_for_topics, entries, parse_topic,
};
use super::setting_values::{MIN_ISR, default_of, is_same, keeps_less};
use super::space::{Budget, Refusal, invalid_config};
use crate::api::{
    AlterConfigsRequest, ConfigChanges, ConfigReplacement, NewConfig, OPERATION_SET,
    RESOURCE_BROKER, Request,
};
use crate::config::Config;
use crate::contract::ShardEvent;
use crate::ids::NodeId;
use crate::image::Image;
use crate::image::record::{ConfigEntry, ConfigsRecord, LEVEL, LevelRecord, Record, value_of};

// These are pseudo broker resources. Older builds keep the first three without acting on them.
/// The latest value of each config in any node's settings. A config of the cluster that differs came from a request.
const STATED: &str = "settings";
/// The configs of [`STATED`] that a request has set. They override the settings even while both have the same value.
const REQUESTED: &str = "requested";
/// With a node's id: the settings of that node's last start.
const OF_NODE: &str = "settings-";
/// Older builds store the settings of a single broker here.
const OF_SINGLE: &str = "static";

fn resource_of(node: NodeId) -> String {
    format!("{OF_NODE}{}", node.0)
}

fn set_of(configs: &[ConfigEntry]) -> Set<'_> {
    configs.iter().map(|it| (&*it.key, &*it.value)).collect()
}

/// The configs that the metadata holds for settings, as one node sees and changes them.
#[derive(Clone)]
struct Stored<'a> {
    image: &'a Image,
    resource: String,
    cluster: Set<'a>,
    stated: Set<'a>,
    own: Set<'a>,
    /// The configs for which older builds have followed this node's settings at each start.
    followed: Vec<&'a str>,
}

impl<'a> Stored<'a> {
    fn of(image: &'a Image, node: NodeId) -> Stored<'a> {
        let resource = resource_of(node);
        let mut stated = set_of(image.broker_configs(STATED));
        stated.extend(set_of(image.broker_configs(OF_SINGLE)));
        Stored {
            image,
            cluster: set_of(image.cluster_configs()),
            stated,
            own: set_of(image.broker_configs(&resource)),
            resource,
            followed: Vec::new(),
        }
    }

    /// Returns what this node's own settings make of the metadata.
    fn after_start(
        image: &'a Image,
        config: &Config,
        settings: &'a [(&'static str, String)],
    ) -> Result<Stored<'a>, Refusal> {
        let mut stored = Stored::of(image, config.node);
        let mut wanted = Set::from_iter(settings.iter().map(|(name, value)| (*name, &**value)));
        // A later start stores what needs a higher feature level.
        wanted.retain(|name, value| check_level(image, &Set::from([(*name, *value)])).is_ok());
        if image.is_only_node(config) {
            let defaults = &config.settings.topic_defaults;
            let mut last = set_of(image.broker_configs(OF_SINGLE));
            last.retain(|name, _| !wanted.contains_key(name) || !defaults.was_ignored(name));
            stored.own.extend(last);
            stored.followed = wanted.keys().copied().collect();
            stored.followed.retain(|it| !defaults.was_ignored(it));
        }
        stored.follow(config, wanted)
    }

    fn follow(mut self, config: &Config, wanted: Set<'a>) -> Result<Stored<'a>, Refusal> {
        let before = self.clone();
        for (name, value) in &before.own {
            if !wanted.contains_key(name) {
                self.withdraw(name, value);
            }
        }
        for (name, value) in &wanted {
            if before.own.get(name) != Some(value) {
                self.state(name, value)?;
            }
        }
        if self.cluster != before.cluster {
            check_cluster(self.image, config, &self.cluster)?;
            super::archives::check_defaults(self.image, &entries(&self.cluster))?;
        }
        self.own = wanted;
        Ok(self)
    }

    fn is_requested(&self, name: &str) -> bool {
        let requested = value_of(self.image.broker_configs(REQUESTED), name);
        requested.is_some() && requested == self.cluster.get(name).copied()
    }

    /// Takes a setting that is new on this node, or has changed.
    fn state(&mut self, name: &'a str, value: &'a str) -> Result<(), Refusal> {
        let stated = self.stated.insert(name, value);
        let stored = self.cluster.get(name).copied();
        let in_force = stored.map_or_else(|| default_of(name), String::from);
        let takes_data = keeps_less(name, &in_force, value);
        // An older build may have ignored the setting for years.
        let is_first = !self.own.contains_key(name) && !self.followed.contains(&name);
        let follows = stored.is_none() || (stored == stated && !self.is_requested(name));
        // The value may stem from a request or from earlier settings. An older build has not recorded which.
        let is_in_doubt = is_first && stated.is_none();
        let is_new_cluster = stated.is_none() && self.image.topics().is_empty();
        if takes_data && is_first && (follows || is_in_doubt) && !is_new_cluster {
            return Err(refusal(name, value, &in_force));
        }
        if follows || (is_in_doubt && !takes_data && keeps_less(name, value, &in_force)) {
            self.cluster.insert(name, value);
        }
        Ok(())
    }

    /// Drops a setting that this node has no more. A node that lacks its file must not delete records.
    fn withdraw(&mut self, name: &str, value: &str) {
        if self.stated.get(name) != Some(&value) {
            return;
        }
        self.stated.remove(name);
        let may_reset = !keeps_less(name, value, &default_of(name)) && !self.is_requested(name);
        if may_reset && name != MIN_ISR && self.cluster.get(name) == Some(&value) {
            self.cluster.remove(name);
        }
    }

    fn records(&self) -> Vec<ConfigsRecord> {
        let none = Set::new();
        let all = [
            (OF_SINGLE, &none),
            (STATED, &self.stated),
            (&*self.resource, &self.own),
            ("", &self.cluster),
        ];
        let changed = all.into_iter().filter(|(name, set)| {
            let before = match *name {
                "" => self.image.cluster_configs(),
                name => self.image.broker_configs(name),
            };
            set_of(before) != **set
        });
        changed
            .map(|(name, set)| ConfigsRecord::of_broker(name, entries(set)))
            .collect()
    }
}

fn refusal(name: &str, value: &str, in_force: &str) -> Refusal {
    invalid_config(format!(
        "this node is configured with {name}={value}, but the cluster has run with {in_force}, and could lose \
         records under the new value. To keep the cluster's value, remove the setting. To change it, run \
         `seedlog cluster config set {name}={value}`, and then start this node again. If no other node runs, start \
         this one without the setting for that command"
    ))
}

/// Returns the records that a controller appends for its settings, after the `first` records of its epoch.
///
/// Those of a new cluster are part of its first batch, so no client sees the cluster without them.
pub(crate) fn store_settings(config: &Config, image: &Image, first: &[Record]) -> Vec<Record> {
    let settings = config.settings.topic_defaults.cluster_configs();
    let own = image.broker_configs(&resource_of(config.node));
    let is_taken = own.len() == settings.len()
        && (settings.iter()).all(|(name, value)| value_of(own, name) == Some(value))
        && image.broker_configs(OF_SINGLE).is_empty();
    let needs_min_isr =
        value_of(image.cluster_configs(), MIN_ISR).is_none() && image.default_replicas(config) >= 3;
    // A controller comes here in every turn.
    if is_taken && !needs_min_isr {
        return Vec::new();
    }
    let founded = (image.controller().is_none() && !settings.is_empty()).then(|| {
        let mut founded = image.clone();
        founded.apply(first, image.offset());
        founded
    });
    let latest = founded.as_ref().unwrap_or(image);
    // The node reports a refusal when it calls `settings_request`.
    let mut stored = Stored::after_start(latest, config, &settings)
        .unwrap_or_else(|_| Stored::of(latest, config.node));
    if needs_min_isr {
        stored.cluster.entry(MIN_ISR).or_insert("2");
    }
    stored.records().into_iter().map(Record::Configs).collect()
}

/// Returns the request that makes the controller take this node's settings, or `None` if it has taken them.
///
/// # Errors
/// A text for the operator, with the remedy, if the node must not start with these settings.
pub fn settings_request(config: &Config, image: &Image) -> Result<Option<Request>, String> {
    let settings = config.settings.topic_defaults.cluster_configs();
    let stored = Stored::after_start(image, config, &settings).map_err(|(_, why)| why)?;
    let configs = stored.own.iter().map(|it| NewConfig::new(it.0, it.1));
    let resource = ConfigReplacement {
        resource_type: RESOURCE_BROKER,
        resource_name: stored.resource.clone(),
        configs: configs.collect(),
    };
    let request = Request::AlterConfigs(AlterConfigsRequest {
        resources: vec![resource],
        validate_only: false,
    });
    Ok((!stored.records().is_empty()).then_some(request))
}

/// Returns the member whose settings these changes are, if they stem from [`settings_request`].
pub(super) fn sender_of(image: &Image, asked: &ConfigChanges) -> Option<NodeId> {
    let node = NodeId(asked.resource_name.strip_prefix(OF_NODE)?.parse().ok()?);
    (asked.resource_type == RESOURCE_BROKER && image.members().contains_key(&node)).then_some(node)
}

/// Decides a [`settings_request`] of `node`.
pub(super) fn take_settings(
    budget: &mut Budget,
    image: &Image,
    config: &Config,
    node: NodeId,
    asked: &ConfigChanges,
) -> Result<Vec<Record>, Refusal> {
    let each = asked.configs.iter();
    let wanted = Set::from_iter(each.filter_map(|it| Some((&*it.name, it.value.as_deref()?))));
    check_cluster(image, config, &wanted)?;
    check_level(image, &wanted)?;
    let records = Stored::of(image, node).follow(config, wanted)?.records();
    for it in &records {
        budget.change(0, ConfigEntry::bytes(&it.name, &it.configs))?;
    }
    Ok(records.into_iter().map(Record::Configs).collect())
}

/// Completes the cluster's `configs` after a request has changed them. `min.insync.replicas` is never removed, and any
/// other config falls back to the nodes' settings.
pub(super) fn with_fallbacks(image: &Image, configs: &Set) -> Vec<ConfigEntry> {
    let mut all = set_of(image.broker_configs(STATED));
    all.extend(value_of(image.cluster_configs(), MIN_ISR).map(|it| (MIN_ISR, it)));
    all.extend(configs);
    entries(&all)
}

/// Returns the record that remembers which settings these changes of the cluster's configs override.
pub(super) fn note_request(image: &Image, asked: &ConfigChanges, replaces: bool) -> Option<Record> {
    let before = image.broker_configs(REQUESTED);
    let mut requested = set_of(if replaces { &[] } else { before });
    for change in &asked.configs {
        requested.remove(&*change.name);
        let is_stated = value_of(image.broker_configs(STATED), &change.name).is_some();
        let value = change
            .value
            .as_deref()
            .filter(|_| is_stated && change.operation == OPERATION_SET);
        requested.extend(value.map(|it| (&*change.name, it)));
    }
    let is_of_cluster = asked.resource_type == RESOURCE_BROKER && asked.resource_name.is_empty();
    (is_of_cluster && requested != set_of(before))
        .then(|| Record::Configs(ConfigsRecord::of_broker(REQUESTED, entries(&requested))))
}

/// Returns one warning for each setting of this node that another value overrides.
pub(crate) fn overridden_settings(config: &Config, image: &Image) -> Vec<ShardEvent> {
    let settings = config.settings.topic_defaults.cluster_configs();
    let Ok(stored) = Stored::after_start(image, config, &settings) else {
        return Vec::new();
    };
    let each = settings.iter().filter_map(|(name, wanted)| {
        let stored = stored.cluster.get(name);
        let in_force = stored.map_or_else(|| default_of(name), |it| it.trim().into());
        (!is_same(&in_force, wanted)).then(|| ShardEvent::SettingOverridden {
            name,
            wanted: wanted.clone(),
            in_force,
        })
    });
    each.collect()
}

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

#[cfg(test)]
#[path = "defaults_tests.rs"]
mod tests;
