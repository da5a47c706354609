//! Decides AlterConfigs and IncrementalAlterConfigs (Kafka's `ConfigurationControlManager.java`).
//!
//! Topics and groups have their own configs. Of the broker configs, only the defaults for topics can change, and only
//! for all brokers, because the replicas of a partition must follow the same rules. Throttles can be set for one broker
//! or for all. The configs of `image/balancing.rs` make the controller move replicas. Those of
//! `image/numeric_configs.rs` are for all brokers.

use std::collections::{BTreeMap, BTreeSet};

use super::config_checks::{
    Set, check_cluster, check_dead_letter_name, check_level, check_topic, entries,
};
use super::defaults::{note_request, sender_of, take_settings, with_fallbacks};
use super::removal::check_decommission;
use super::security::authorizer;
use super::setting_values::MIN_ISR;
use super::space::{Budget, Refusal, doubled, invalid_config, invalid_request, split};
use super::{archives, mirrors};
use crate::api::*;
use crate::config::Config;
use crate::error_code::ErrorCode;
use crate::ids::{NodeId, Uuid};
use crate::image::ShareConfig;
use crate::image::balancing::{self, DECOMMISSIONING};
use crate::image::config_keys::{Key, Kind};
use crate::image::data_loss::{self, DATA_LOSS};
use crate::image::group_config::GroupConfig;
use crate::image::quote::Quote;
use crate::image::record::{ConfigEntry, ConfigsRecord, Record, TopicRecord, value_of};
use crate::image::state::Image;
use crate::image::throttles::is_rate;
use crate::principal::Principal;

const FOR_ALL: &str = "this config can only be changed for all brokers: use an empty resource name (--entity-default)";

/// Validates the complete configs for one broker.
fn check_broker(image: &Image, config: &Config, node: NodeId, set: &Set) -> Result<(), Refusal> {
    if !set.keys().all(|it| is_rate(it) || *it == DECOMMISSIONING) {
        return Err(invalid_request(FOR_ALL));
    }
    if balancing::is_on(&entries(set), DECOMMISSIONING) && !image.is_decommissioning(node) {
        check_decommission(image, config, node)?;
    }
    Ok(())
}

/// Returns the configs after these changes. APPEND and SUBTRACT on a list that is not set start from its default.
fn changed(
    image: &Image,
    before: &[ConfigEntry],
    changes: &[ConfigChange],
) -> Result<BTreeMap<String, String>, Refusal> {
    let malformed = |text: &str| Err(invalid_request(text));
    if !doubled(changes.iter().map(|it| &it.name)).is_empty() {
        return malformed("a config is named twice");
    }
    let mut set = BTreeMap::from_iter(before.iter().map(|it| (it.key.clone(), it.value.clone())));
    for change in changes {
        let name = &change.name;
        match (change.operation, &change.value) {
            (OPERATION_DELETE, _) => set.remove(name),
            (_, None) => return malformed("a config has no value"),
            (OPERATION_SET, Some(value)) => set.insert(name.clone(), value.clone()),
            (OPERATION_APPEND | OPERATION_SUBTRACT, Some(value)) => {
                let key = Key::of_topic(name)
                    .or(Key::of_broker(name))
                    .filter(|it| it.kind == Kind::List);
                let key =
                    key.ok_or_else(|| invalid_config(format!("{} is not a list", Quote(name))))?;
                let list =
                    value_of(before, name).or(value_of(image.cluster_configs(), key.on_broker));
                let appends = change.operation == OPERATION_APPEND;
                let list = edited(list.unwrap_or(key.default), value, appends);
                set.insert(name.clone(), list)
            }
            _ => return malformed("no such operation"),
        };
    }
    Ok(set)
}

/// Returns the comma-separated `list` with `items` added if `with` is true, and else with `items` removed.
fn edited(list: &str, items: &str, with: bool) -> String {
    fn items_of(list: &str) -> impl Iterator<Item = &str> {
        list.split(',').map(str::trim).filter(|it| !it.is_empty())
    }
    let mut seen = BTreeSet::from_iter(items_of(items).filter(|_| !with));
    let all = items_of(list).chain(items_of(items));
    Vec::from_iter(all.filter(|it| seen.insert(it))).join(",")
}

fn deletes_min_isr(change: &ConfigChange) -> bool {
    change.operation == OPERATION_DELETE && change.name == MIN_ISR
}

/// Returns the current configs of the resource that `asked` names.
pub(super) fn configs_of<'a>(
    image: &'a Image,
    asked: &ConfigChanges,
) -> Result<&'a [ConfigEntry], Refusal> {
    let name = &asked.resource_name;
    let refused = |text: &str| Err(invalid_request(text));
    match asked.resource_type {
        RESOURCE_TOPIC => match image.named(name) {
            Some((_, topic)) => Ok(topic.configs()),
            None => Err((ErrorCode::UnknownTopicOrPartition, "no such topic".into())),
        },
        RESOURCE_BROKER if name.is_empty() => Ok(image.cluster_configs()),
        RESOURCE_BROKER if image.members().keys().any(|it| it.0.to_string() == *name) => {
            Ok(image.broker_configs(name))
        }
        RESOURCE_BROKER => refused(FOR_ALL),
        RESOURCE_GROUP if !name.is_empty() => {
            Ok(image.group_configs().get(name).map_or(&[][..], |it| it))
        }
        _ => refused("only the configs of topics, of named groups and of brokers can be changed"),
    }
}

/// Returns the record for one resource's changes, if any. With `replaces`, the configs that they omit are deleted.
fn alter_one(
    budget: &mut Budget,
    image: &Image,
    config: &Config,
    asked: &ConfigChanges,
    replaces: bool,
) -> Result<Option<Record>, Refusal> {
    let name = &asked.resource_name;
    let topic = image
        .named(name)
        .filter(|_| asked.resource_type == RESOURCE_TOPIC);
    let before = configs_of(image, asked)?;
    let after = changed(image, if replaces { &[] } else { before }, &asked.configs)?;
    let mut set = Set::from_iter(after.iter().map(|(key, value)| (&key[..], &value[..])));
    match asked.resource_type {
        RESOURCE_TOPIC => {
            mirrors::check_change(before, &mut set, replaces)?;
            check_topic(image, config, name, &mut set)?
        }
        RESOURCE_BROKER if !name.is_empty() => {
            check_broker(image, config, NodeId(name.parse().unwrap_or(-1)), &set)?
        }
        RESOURCE_BROKER if asked.configs.iter().any(deletes_min_isr) => {
            return Err(invalid_config(format!(
                "the cluster's {MIN_ISR} can be changed, but not deleted"
            )));
        }
        RESOURCE_BROKER => check_cluster(image, config, &set)?,
        _ => GroupConfig::validate(&config.settings, &set)
            .and_then(|()| ShareConfig::validate(image, &set))
            .and_then(|()| check_dead_letter_name(image, before, &set))
            .map_err(invalid_config)?,
    }
    check_level(image, &set)?;
    let configs = match asked.resource_type {
        RESOURCE_BROKER if name.is_empty() => with_fallbacks(image, &set),
        _ => entries(&set),
    };
    if configs == before {
        return Ok(None);
    }
    if let Some((_, topic)) = topic {
        archives::check_topic(image, name, before, &configs)?;
        archives::reserve(budget, before, &configs, topic.partitions())?;
    } else if asked.resource_type == RESOURCE_BROKER && name.is_empty() {
        archives::check_defaults(image, &configs)?;
    }
    let held = if topic.is_none() && before.is_empty() {
        0
    } else {
        ConfigEntry::bytes(name, before)
    };
    budget.change(held, ConfigEntry::bytes(name, &configs))?;
    Ok(Some(match topic {
        Some((_, topic)) => Record::Topic(TopicRecord {
            configs,
            ..topic.record().clone()
        }),
        None => Record::Configs(ConfigsRecord {
            resource_type: asked.resource_type,
            name: name.clone(),
            configs,
        }),
    }))
}

/// Calls [`alter_one`], and also changes the configs of the authorizer, which have a record of their own.
fn alter_resource(
    budget: &mut Budget,
    image: &Image,
    config: &Config,
    asked: &ConfigChanges,
    replaces: bool,
) -> Result<Vec<Record>, Refusal> {
    if let Some(node) = sender_of(image, asked).filter(|_| replaces) {
        return take_settings(budget, image, config, node, asked);
    }
    let of_authorizer = authorizer::alter(budget, image, config, asked)?;
    let mut others = asked.clone();
    others
        .configs
        .retain(|it| !authorizer::is_own(asked.resource_type, &asked.resource_name, &it.name));
    let of_others = alter_one(budget, image, config, &others, replaces)?;
    let all = [
        of_others,
        of_authorizer,
        note_request(image, &others, replaces),
    ];
    Ok(all.into_iter().flatten().collect())
}

/// Returns the topic whose data loss these changes acknowledge, if any.
fn acknowledged_topic(image: &Image, asked: &ConfigChanges) -> Option<Uuid> {
    let deletes = |it: &ConfigChange| it.operation == OPERATION_DELETE && it.name == DATA_LOSS;
    if asked.resource_type != RESOURCE_TOPIC || !asked.configs.iter().any(deletes) {
        return None;
    }
    let (id, _) = image.named(&asked.resource_name)?;
    image.data_losses(id).next().map(|_| id)
}

/// Returns the refusal if the request makes a change to the authorizer that `caller` may not make.
pub(crate) fn check_caller(
    image: &Image,
    caller: &Principal,
    request: &Request,
) -> Option<Response> {
    let checked = match request {
        Request::AlterConfigs(it) => {
            let resources = Vec::from_iter(it.resources.iter().map(ConfigReplacement::as_changes));
            authorizer::check_caller(image, caller, &resources)
        }
        Request::IncrementalAlterConfigs(it) => {
            authorizer::check_caller(image, caller, &it.resources)
        }
        _ => Ok(()),
    };
    Some(request.refusal(ErrorCode::ClusterAuthorizationFailed, checked.err()?))
}

/// Returns the records of a request, and the outcome for each of its resources.
pub(super) fn alter(
    mut budget: Budget,
    image: &Image,
    config: &Config,
    resources: &[ConfigChanges],
    replaces: bool,
    ids: &mut dyn FnMut() -> Uuid,
) -> (Vec<Record>, Vec<ResourceAltered>) {
    let all = resources.iter();
    let twice = doubled(all.map(|it| (it.resource_type, &it.resource_name)));
    let mut records = Vec::new();
    let mut acknowledged = BTreeSet::new();
    let results = resources.iter().map(|asked| {
        let outcome = if twice.contains(&(asked.resource_type, &asked.resource_name)) {
            Err(invalid_request("the resource is named twice"))
        } else {
            alter_resource(&mut budget, image, config, asked, replaces)
        };
        let outcome = outcome.and_then(|records| {
            if let Some(topic) = acknowledged_topic(image, asked) {
                budget.change(0, data_loss::ENTRY_BYTES)?;
                acknowledged.insert(topic);
            }
            Ok(records)
        });
        let (error, error_message) = split(outcome.map(|it| records.extend(it)));
        ResourceAltered {
            error,
            error_message,
            resource_type: asked.resource_type,
            resource_name: asked.resource_name.clone(),
        }
    });
    let results = results.collect();
    let of_archives = records.iter().filter_map(|record| match record {
        Record::Topic(topic) => archives::archive_record(image, topic, None, ids),
        _ => None,
    });
    records.extend(Vec::from_iter(of_archives));
    records.extend(data_loss::acknowledge(image, &acknowledged));
    (records, results)
}
