//! Keeps dead letters from giving anybody a right, although the broker writes them with its own.
//!
//! Whoever names a dead letter topic must be able to write to it, and to create it if it is missing. A group may read
//! other topics later, so the controller stores who that client is. A letter has a copy only of a record that this client
//! may read. The default topic is the broker's own, and its letters have no copies.

use super::rights::Rights;
use crate::api::AclOperation::{Create, Read, Write};
use crate::api::AclResourceType::{Cluster, Topic};
use crate::api::*;
use crate::authorizer::Authorizer;
use crate::error_code::ErrorCode;
use crate::image::dead_letters::{self, COPIES_RECORDS, SETTER, TOPIC, TOPIC_ENABLED};
use crate::image::quote::Quote;
use crate::image::record::value_of;
use crate::image::{ConfigEntry, DEAD_LETTERS_TOPIC, DeadLetterConfig, DeadLetterConfigs, Image};
use crate::planted::Knobs;

fn configs_of<'a>(image: &'a Image, group: &str) -> &'a [ConfigEntry] {
    image.group_configs().get(group).map_or(&[], |it| it)
}

fn touches_dead_letters(changes: &ConfigChanges) -> bool {
    let mut names = changes.configs.iter().map(|it| &it.name[..]);
    changes.resource_type == RESOURCE_GROUP && names.any(|it| [TOPIC, COPIES_RECORDS].contains(&it))
}

/// The dead letter topic that a group has after changes which touch its dead letters.
fn topic_after<'a>(image: &'a Image, changes: &'a ConfigChanges) -> Option<&'a str> {
    match changes.configs.iter().find(|it| it.name == TOPIC) {
        _ if !touches_dead_letters(changes) => None,
        Some(it) if it.operation == OPERATION_DELETE => None,
        Some(it) => it
            .value
            .as_deref()
            .map(str::trim)
            .filter(|it| !it.is_empty()),
        None => dead_letters::named_topic(configs_of(image, &changes.resource_name)),
    }
}

/// Checks the rights that a change of a group's dead letters needs on their topic.
pub fn check_dead_letter_topic(
    rights: &mut Rights,
    changes: &ConfigChanges,
) -> Result<(), (ErrorCode, String)> {
    let image = rights.image();
    let Some(topic) = topic_after(image, changes) else {
        return Ok(());
    };
    let refusal = |right, error| {
        let topic = Quote(topic);
        (
            error,
            format!("Authorization failed: the dead letter topic '{topic}' needs {right}."),
        )
    };
    let written = rights.require_on_name(Write, topic);
    written.map_err(|it| refusal("WRITE", it))?;
    if image.named(topic).is_some() || !dead_letters::creates_topics(image.cluster_configs()) {
        return Ok(());
    }
    let created = rights.require_creation(topic);
    created.map_err(|it| refusal("CREATE, because it does not exist", it))
}

/// The value of [`SETTER`] after these changes. A client that has every right leaves none.
fn setter_after(rights: &Rights, changes: &ConfigChanges) -> Option<String> {
    let is_bound =
        rights.authorizer().is_enforced() && topic_after(rights.image(), changes).is_some();
    is_bound.then(|| dead_letters::setter_value(rights.identity()))
}

/// Returns the request that the controller decides. A change of dead letters also stores its client.
pub fn with_setter(request: &Request, rights: &Rights) -> Request {
    let mut request = request.clone();
    match &mut request {
        Request::AlterConfigs(request) => {
            for it in request
                .resources
                .iter_mut()
                .filter(|it| it.resource_type == RESOURCE_GROUP)
            {
                it.configs.retain(|it| it.name != SETTER);
                let setter = setter_after(rights, &it.as_changes());
                it.configs
                    .extend(setter.map(|it| NewConfig::new(SETTER, &it)));
            }
        }
        Request::IncrementalAlterConfigs(request) => {
            for it in request
                .resources
                .iter_mut()
                .filter(|it| it.resource_type == RESOURCE_GROUP)
            {
                it.configs.retain(|it| it.name != SETTER);
                let value = setter_after(rights, it);
                let change = ConfigChange {
                    name: SETTER.into(),
                    operation: value.as_ref().map_or(OPERATION_DELETE, |_| OPERATION_SET),
                    value,
                };
                let change = touches_dead_letters(it).then_some(change);
                it.configs.extend(change);
            }
        }
        _ => {}
    }
    request
}

/// Removes the records from a fetch of dead letters, unless whoever has asked for copies may read them.
pub fn withhold_copies(
    rights: &Rights,
    group: &str,
    topic: &str,
    partitions: &mut [SharePartitionFetched],
) {
    let image = rights.image();
    let configs = configs_of(image, group);
    // The writer may still have older configs, whose setter is no longer stored.
    if !dead_letters::copies_records(configs) {
        return partitions.iter_mut().for_each(|it| it.records.clear());
    }
    let setter = dead_letters::setter(configs);
    if Authorizer::new(image.security(), &setter, rights.knobs()).permits(Read, Topic, topic) {
        return;
    }
    let why = format!(
        "{}, who has set the config, may not read {topic}",
        setter.principal.as_str()
    );
    for it in partitions.iter_mut().filter(|it| !it.acquired.is_empty()) {
        (it.records, it.error_message) = (Vec::new(), Some(why.clone()));
    }
}

/// Returns why no letter can go to this topic of the group with these configs.
fn refusal(image: &Image, group: &[ConfigEntry], topic: &str) -> Option<String> {
    if let Some((_, known)) = image.named(topic) {
        let is_refused = !dead_letters::takes_letters(known.configs());
        return is_refused.then(|| format!("the topic has {TOPIC_ENABLED}=false"));
    }
    if topic == DEAD_LETTERS_TOPIC {
        return None;
    }
    let (setter, knobs) = (dead_letters::setter(group), Knobs::default());
    let authorizer = Authorizer::new(image.security(), &setter, &knobs);
    let why = if !dead_letters::creates_topics(image.cluster_configs()) {
        "errors.deadletterqueue.auto.create.topics.enable is false".into()
    } else if authorizer.permits(Create, Cluster, CLUSTER_RESOURCE)
        || authorizer.permits(Create, Topic, topic)
    {
        return None;
    } else {
        format!(
            "{}, who has set the config, may not create it",
            setter.principal.as_str()
        )
    };
    Some(format!("the topic does not exist, and {why}"))
}

impl DeadLetterConfigs {
    /// Returns the configs in this metadata.
    pub fn of(image: &Image) -> DeadLetterConfigs {
        let config_of = |set: &[ConfigEntry]| {
            dead_letters::topic(image.level(), set).map(|topic| DeadLetterConfig {
                topic: topic.into(),
                copies_records: dead_letters::copies_records(set),
                partitions: image.named(topic).map_or(0, |(_, it)| it.partitions()),
                refusal: refusal(image, set, topic),
            })
        };
        let groups = image.group_configs().iter();
        let named = groups.filter(|(_, set)| value_of(set, TOPIC).is_some());
        DeadLetterConfigs {
            named: named
                .map(|(id, set)| (id.clone(), config_of(set)))
                .collect(),
            // A broker that has had no share group need not look for letters.
            default: config_of(&[]).filter(|_| image.has_share_groups()),
        }
    }
}
