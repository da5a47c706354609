//! Decides the requests that create, delete and grow topics. Each decision is a pure function of the appended metadata.

use std::collections::BTreeSet;

use super::alter::alter;
use super::config_checks::{Set, check_level, check_topic, entries};
use super::describe::of_topic;
use super::placement::{check_placeable, has_leader, is_assignment, place};
use super::space::{
    Budget, PARTITIONS_BYTES, Refusal, Space, check_name, doubled, invalid_config, invalid_request,
    own_record_bytes, split,
};
use super::{archives, mirrors};
use crate::api::*;
use crate::config::Config;
use crate::error_code::ErrorCode;
use crate::ids::{PartitionId, Uuid};
use crate::image::archives::Source;
use crate::image::config_keys::LISTED_CONFIGS;
use crate::image::quote::Quote;
use crate::image::record::GROWTH_SINCE;
use crate::image::{
    ConfigEntry, Image, ProducerIdsRecord, Record, RemoveTopicRecord, SCHEMAS_TOPIC,
    TRANSACTIONS_SINCE, TRANSACTIONS_TOPIC, TopicRecord, TransactionsRecord, fold_name, is_own,
};

/// The most partitions that one request may add: Kafka's `MAX_PARTITIONS_PER_BATCH` (`ReplicationControlManager`). More
/// get POLICY_VIOLATION, as in Kafka.
pub const ADDED_MAX: u64 = 10_000;

/// The end of the error message for a name that collides with another topic, which may be hidden from the client.
pub(crate) const COLLIDES: &str = "('.' and '_' look alike)";

/// Why a cluster below [`TRANSACTIONS_SINCE`] has no transaction coordinators.
pub(crate) const TRANSACTIONS_NEED_UPGRADE: &str =
    "transactions need a higher feature level: run `seedlog cluster upgrade` first";

const ALL_FENCED: &str = "all brokers that are assigned to a partition are fenced";

/// The records to append, and the response to send once they are durable and applied.
#[derive(Clone, Debug, PartialEq)]
pub struct Decision {
    /// The records, which form one atomic batch. There may be none.
    pub records: Vec<Record>,
    /// The response.
    pub response: Response,
}

/// Decides an admin request. `ids` supplies new topic ids. Returns `None` if the request is not for the ledger.
pub fn decide(
    image: &Image,
    space: Space,
    config: &Config,
    request: &Request,
    ids: &mut dyn FnMut() -> Uuid,
) -> Option<Decision> {
    decide_with_store(image, space, config, request, ids, false)
}

/// [`decide`] for a controller that may have a remote store. Only then can a topic be tiered.
pub(super) fn decide_with_store(
    image: &Image,
    space: Space,
    config: &Config,
    request: &Request,
    ids: &mut dyn FnMut() -> Uuid,
    has_store: bool,
) -> Option<Decision> {
    let mut budget = Budget::new(image, space, config).with_store(has_store);
    Some(match request {
        Request::CreateTopics(request) => create_topics(budget, image, config, request, ids),
        Request::DeleteTopics(request) => delete_topics(image, request),
        Request::CreatePartitions(request) => create_partitions(budget, image, config, request),
        Request::AlterConfigs(request) => {
            let resources =
                Vec::from_iter(request.resources.iter().map(ConfigReplacement::as_changes));
            let (mut records, results) = alter(budget, image, config, &resources, true, ids);
            records.retain(|_| !request.validate_only);
            let response = Response::AlterConfigs(AlterConfigsResponse { results });
            Decision { records, response }
        }
        Request::IncrementalAlterConfigs(request) => {
            let (mut records, results) =
                alter(budget, image, config, &request.resources, false, ids);
            records.retain(|_| !request.validate_only);
            let response =
                Response::IncrementalAlterConfigs(IncrementalAlterConfigsResponse { results });
            Decision { records, response }
        }
        Request::InitProducerId(_) => {
            let first = image.next_producer_id();
            let size = config.limits.producer_id_block;
            let next = first + size;
            let next = planted!(config, ProducerIdBlocksOverlap => first + size / 2, else next);
            let response = InitProducerIdResponse {
                error: ErrorCode::None,
                producer_id: first,
                producer_epoch: 0,
            };
            Decision {
                records: vec![Record::ProducerIds(ProducerIdsRecord { next })],
                response: Response::InitProducerId(response),
            }
        }
        _ => {
            let budget = &mut budget;
            let (records, response) = super::security::decide(budget, image, config, request, ids)
                .or_else(|| super::reassign::decide(image, space, config, request))?;
            Decision { records, response }
        }
    })
}

fn create_topics(
    mut budget: Budget,
    image: &Image,
    config: &Config,
    request: &CreateTopicsRequest,
    ids: &mut dyn FnMut() -> Uuid,
) -> Decision {
    let mut records = Vec::new();
    let mut topics = Vec::new();
    let twice = doubled(request.topics.iter().map(|topic| &topic.name[..]));
    let mut told = BTreeSet::new();
    // The folded names of the topics that this request has accepted so far.
    let mut taken = BTreeSet::new();
    // Duplicate topics are left out before anything is counted (`ControllerApis.createTopics`).
    let single = |topic: &&NewTopic| !twice.contains(&topic.name[..]);
    let wanted = request.topics.iter().filter(single);
    let wanted = wanted.map(|topic| wanted_partitions(config, topic));
    let too_many = wanted.sum::<u64>() > ADDED_MAX;
    for topic in &request.topics {
        let outcome = if too_many {
            let text = format!("a request may create {ADDED_MAX} partitions in all");
            Err((ErrorCode::PolicyViolation, text))
        } else if twice.contains(&topic.name[..]) {
            if !told.insert(&topic.name[..]) {
                continue;
            }
            let text = "the topic is named twice in the request".to_string();
            Err(invalid_request(text))
        } else {
            check_new_topic(image, config, topic, &taken).and_then(|(partitions, checked)| {
                archives::reserve(&mut budget, &[], &checked.configs, partitions)?;
                budget.take(
                    partitions,
                    ConfigEntry::bytes(&topic.name, &checked.configs),
                )?;
                Ok((partitions, checked))
            })
        };
        topics.push(match outcome {
            Ok((partitions, NewConfigs { configs, source })) => {
                let id = ids();
                taken.insert(fold_name(&topic.name));
                if !request.validate_only {
                    if topic.name == TRANSACTIONS_TOPIC {
                        records.push(Record::Transactions(TransactionsRecord { topic: id }));
                    }
                    let record = topic_record(image, config, topic, id, configs.clone());
                    let source = source.map(|it| Source { partitions, ..it });
                    let archive = archives::archive_record(image, &record, source, ids);
                    records.extend(mirrors::first_use(image, &record));
                    records.extend([Record::Topic(record)].into_iter().chain(archive));
                    records.extend(new_partitions(image, config, topic, id, partitions));
                }
                created(image, config, topic, id, partitions, &configs)
            }
            Err((error, text)) => topic.refused(error, &text),
        });
    }
    Decision {
        records,
        response: Response::CreateTopics(CreateTopicsResponse { topics }),
    }
}

fn topic_record(
    image: &Image,
    config: &Config,
    topic: &NewTopic,
    id: Uuid,
    mut configs: Vec<ConfigEntry>,
) -> TopicRecord {
    planted!(config, IgnoreRetentionBytes => configs.retain(|it| it.key != "retention.bytes"));
    TopicRecord {
        id,
        name: topic.name.clone(),
        configs,
        has_default_factor: image.level() >= GROWTH_SINCE
            && chosen_factor(image, config, topic).is_none(),
        is_shrunk: false,
    }
}

/// Returns the replication factor that the request or a setting chooses for a new topic.
fn chosen_factor(image: &Image, config: &Config, topic: &NewTopic) -> Option<usize> {
    let set = config.settings.topic_defaults.replication_factor();
    // As in Kafka, the default for topics does not apply to internal topics, since it may be low.
    let default = set.filter(|_| !image.is_coordinator_topic(&topic.name) && !is_own(&topic.name));
    let assigned = topic.assignments.first().map(|it| it.brokers.len());
    assigned
        .or(usize::try_from(topic.replication_factor).ok())
        .or(default)
}

/// Returns the replication factor of a new topic. The caller validates it.
fn factor_of(image: &Image, config: &Config, topic: &NewTopic) -> usize {
    chosen_factor(image, config, topic).unwrap_or(image.default_replicas(config))
}

fn new_partitions(
    image: &Image,
    config: &Config,
    topic: &NewTopic,
    id: Uuid,
    partitions: u32,
) -> Vec<Record> {
    let mut assigned = Vec::from_iter(&topic.assignments);
    assigned.sort_by_key(|it| it.index);
    let assigned = Vec::from_iter(assigned.iter().map(|it| &it.brokers[..]));
    let factor = factor_of(image, config, topic);
    place(image, config, id, partitions, factor, &assigned)
}

/// Returns the replication factor of an existing topic, which is that of its first partition.
fn factor_in(image: &Image, topic: Uuid) -> usize {
    image
        .partition(PartitionId { topic, index: 0 })
        .map_or(1, |it| it.final_replicas().len().max(1))
}

/// Returns about the most journal space that a request needs for new topics and partitions.
pub(crate) fn creation_bytes(image: &Image, config: &Config, request: &Request) -> u64 {
    let (mut partitions, mut bytes) = (0, 0);
    match request {
        Request::CreateTopics(request) => {
            for topic in &request.topics {
                let configs = topic.configs.iter();
                let configs =
                    configs.map(|it| 8 + it.name.len() + it.value.as_ref().map_or(0, String::len));
                partitions += wanted_partitions(config, topic);
                bytes += PARTITIONS_BYTES
                    + ConfigEntry::bytes(&topic.name, &[])
                    + configs.sum::<usize>() as u64;
            }
        }
        Request::CreatePartitions(request) => {
            partitions = request.topics.iter().map(|it| it.total.max(0) as u64).sum();
        }
        _ => {}
    }
    bytes + partitions.min(ADDED_MAX) * own_record_bytes(image, config)
}

/// Returns the number of partitions that a new topic requests, whether the topic is valid or not.
fn wanted_partitions(config: &Config, topic: &NewTopic) -> u64 {
    match topic.partitions {
        _ if !topic.assignments.is_empty() => topic.assignments.len() as u64,
        -1 => config.default_partitions.into(),
        n => u64::try_from(n).unwrap_or(0),
    }
}

fn created(
    image: &Image,
    config: &Config,
    topic: &NewTopic,
    id: Uuid,
    partitions: u32,
    set: &[ConfigEntry],
) -> TopicCreated {
    let factor = factor_of(image, config, topic);
    let configs = of_topic(image, set, factor, |_| true);
    let told = |it: DescribedConfig| EffectiveConfig {
        name: it.name,
        value: it.value,
        source: it.source,
    };
    let mut configs = Vec::from_iter(configs.into_iter().take(LISTED_CONFIGS).map(told));
    configs.shrink_to_fit();
    TopicCreated {
        name: topic.name.clone(),
        id,
        error: ErrorCode::None,
        error_message: None,
        partitions: partitions as i32,
        replication_factor: factor as i16,
        configs: Some(configs),
        config_error: ErrorCode::None,
    }
}

/// Returns a successful response if the topic already exists exactly as `topic` would have created it.
pub(super) fn already_created(
    image: &Image,
    config: &Config,
    topic: &NewTopic,
) -> Option<TopicCreated> {
    let (id, known) = image.named(&topic.name)?;
    let partitions = known.partitions();
    let is_same = known.configs() == check_configs(image, config, topic).ok()?.configs
        && u64::from(partitions) == wanted_partitions(config, topic)
        && factor_in(image, id) == factor_of(image, config, topic);
    is_same.then(|| created(image, config, topic, id, partitions, known.configs()))
}

fn check_new_topic(
    image: &Image,
    config: &Config,
    topic: &NewTopic,
    taken: &BTreeSet<String>,
) -> Result<(u32, NewConfigs), Refusal> {
    check_name(&topic.name).map_err(|text| (ErrorCode::InvalidTopic, text))?;
    if topic.name == CLUSTER_METADATA {
        let text = "this is the name of the cluster's own metadata".to_string();
        return Err(invalid_request(text));
    }
    if image.names().contains_key(&topic.name) {
        let text = format!("topic '{}' already exists", topic.name);
        return Err((ErrorCode::TopicAlreadyExists, text));
    }
    if topic.name == TRANSACTIONS_TOPIC && image.level() < TRANSACTIONS_SINCE {
        return Err(invalid_request(TRANSACTIONS_NEED_UPGRADE));
    }
    let folded = fold_name(&topic.name);
    let twin = image.folded().get(&folded);
    if twin.is_some() || taken.contains(&folded) {
        let text = format!(
            "topic '{}' collides with '{}' {COLLIDES}",
            topic.name,
            twin.unwrap_or(&folded)
        );
        return Err((ErrorCode::InvalidTopic, text));
    }
    // Configs are validated before the counts (`ReplicationControlManager.createTopics`).
    let configs = check_configs(image, config, topic)?;
    let partitions = if topic.assignments.is_empty() {
        check_counts(image, config, topic)?
    } else {
        check_assignments(image, config, topic)?
    };
    Ok((partitions, configs))
}

/// The configs of a new topic, and the archive from which it is restored.
struct NewConfigs {
    configs: Vec<ConfigEntry>,
    source: Option<Source>,
}

/// Validates a new topic's configs. As in Kafka 4.3, the last value of a duplicate key counts, and none may be null.
fn check_configs(image: &Image, config: &Config, topic: &NewTopic) -> Result<NewConfigs, Refusal> {
    if let Some(NewConfig { name, .. }) = topic.configs.iter().find(|it| it.value.is_none()) {
        return Err(invalid_config(format!("{} has no value", Quote(name))));
    }
    let set = topic
        .configs
        .iter()
        .filter_map(|it| Some((&it.name[..], it.value.as_deref()?)));
    let mut set: Set = set.collect();
    mirrors::check_new_topic(&topic.name, &set)?;
    let source = archives::take_source(image, &mut set)?;
    check_topic(image, config, &topic.name, &mut set)?;
    check_level(image, &set)?;
    let configs = entries(&set);
    archives::check_topic(image, &topic.name, &[], &configs)?;
    Ok(NewConfigs { configs, source })
}

/// Returns the partition count. Validates in the order of `ReplicationControlManager.createTopic`: the replication
/// factor's sign, then the partition count, then whether there are enough brokers.
fn check_counts(image: &Image, config: &Config, topic: &NewTopic) -> Result<u32, Refusal> {
    let factor = topic.replication_factor;
    let brokers = match image.placeable_ids(config).len() {
        1 => "one broker".into(),
        count => format!("{count} brokers"),
    };
    let bad_factor = Err((
        ErrorCode::InvalidReplicationFactor,
        match factor {
            -1 => format!(
                "the default replication factor {} with {brokers}",
                factor_of(image, config, topic)
            ),
            _ => format!("replication factor {factor} with {brokers}"),
        },
    ));
    if factor < -1 || factor == 0 {
        return bad_factor;
    }
    let partitions = match topic.partitions {
        -1 => config.default_partitions,
        n if n > 0 => n as u32,
        n => {
            let text = format!("a topic has at least one partition, not {n}");
            return Err((ErrorCode::InvalidPartitions, text));
        }
    };
    if factor_of(image, config, topic) <= image.placeable_ids(config).len() {
        Ok(partitions)
    } else {
        bad_factor
    }
}

fn check_assignments(image: &Image, config: &Config, topic: &NewTopic) -> Result<u32, Refusal> {
    let bad = |text: &str| Err((ErrorCode::InvalidReplicaAssignment, text.to_string()));
    if (topic.partitions, topic.replication_factor) != (-1, -1) {
        let text = "a manual assignment needs a partition count and a replication factor of -1";
        return Err(invalid_request(text));
    }
    let mut indexes: Vec<i32> = topic.assignments.iter().map(|it| it.index).collect();
    indexes.sort();
    if !indexes.iter().copied().eq(0..indexes.len() as i32) {
        return bad("partitions must be numbered from 0 without a gap");
    }
    let factor = factor_of(image, config, topic);
    let lists = || topic.assignments.iter().map(|it| &it.brokers);
    if !lists().all(|it| is_assignment(image, config, it, factor)) {
        return bad(
            "every partition must have the same number of distinct brokers of this cluster",
        );
    }
    if !lists().all(|it| has_leader(image, it)) {
        return bad(ALL_FENCED);
    }
    check_placeable(image, lists().flatten())?;
    Ok(indexes.len() as u32)
}

/// The outcome for one entry of a DeleteTopics request.
enum Deletion {
    /// The topic is deleted.
    Topic(Uuid),
    /// The response to another entry covers this one.
    Told,
    /// Nothing is deleted, and the entry gets this response.
    Refused(TopicDeleted),
}

/// Finds the duplicates in a DeleteTopics request. Kafka 4.3 deletes no topic that is named twice, whether by name, by
/// id or once by each, and responds with one INVALID_REQUEST for it (`ControllerApis.deleteTopics`).
struct Deletions<'a> {
    image: &'a Image,
    names_twice: BTreeSet<&'a str>,
    ids_twice: BTreeSet<Uuid>,
    /// The ids in the request, including those that occur twice.
    ids: BTreeSet<Uuid>,
    /// The ids of the topics whose name occurs exactly once in the request.
    named: BTreeSet<Uuid>,
    told: BTreeSet<&'a TopicToDelete>,
}

const NAMED_TWICE: &str = "the topic is named twice";

impl<'a> Deletions<'a> {
    fn of(image: &'a Image, request: &'a DeleteTopicsRequest) -> Deletions<'a> {
        let all = request.topics.iter();
        let by_name = all.clone().filter(|topic| topic.id.is_zero());
        let names = by_name.filter_map(|topic| topic.name.as_deref());
        let by_id = all.filter(|topic| topic.name.is_none() && !topic.id.is_zero());
        let names_twice = doubled(names.clone());
        let once = names.filter(|name| !names_twice.contains(name));
        let named = once.filter_map(|name| image.names().get(name).copied());
        Deletions {
            image,
            ids_twice: doubled(by_id.clone().map(|topic| topic.id)),
            ids: by_id.map(|topic| topic.id).collect(),
            named: named.collect(),
            names_twice,
            told: BTreeSet::new(),
        }
    }

    fn judge(&mut self, wanted: &'a TopicToDelete) -> Deletion {
        let refused = |code, text| Deletion::Refused(wanted.refused(code, text));
        let invalid = |text| refused(ErrorCode::InvalidRequest, text);
        let twice = match (wanted.name.as_deref(), wanted.id.is_zero()) {
            (None, true) => return invalid("neither a name nor an id is given"),
            (Some(_), false) => return invalid("both a name and an id are given"),
            (Some(name), true) => self.names_twice.contains(name),
            (None, false) => self.ids_twice.contains(&wanted.id),
        };
        if twice {
            return if self.told.insert(wanted) {
                invalid(NAMED_TWICE)
            } else {
                Deletion::Told
            };
        }
        let Some(name) = &wanted.name else {
            return match self.image.topics().contains_key(&wanted.id) {
                // The response to the entry with the name covers both entries.
                true if self.named.contains(&wanted.id) => Deletion::Told,
                true => Deletion::Topic(wanted.id),
                false => refused(ErrorCode::UnknownTopicId, "no such topic"),
            };
        };
        match self.image.names().get(name).copied() {
            None => refused(ErrorCode::UnknownTopicOrPartition, "no such topic"),
            Some(id) if self.ids.contains(&id) => Deletion::Refused(TopicDeleted {
                id,
                ..wanted.refused(ErrorCode::InvalidRequest, NAMED_TWICE)
            }),
            Some(id) => Deletion::Topic(id),
        }
    }
}

fn delete_topics(image: &Image, request: &DeleteTopicsRequest) -> Decision {
    let mut records: Vec<Record> = Vec::new();
    let mut topics = Vec::new();
    let mut deletions = Deletions::of(image, request);
    for wanted in &request.topics {
        topics.push(match deletions.judge(wanted) {
            Deletion::Told => continue,
            // A commit whose markers are half written would stay torn, and open transactions would never end.
            Deletion::Topic(id) if image.transactions_topic().is_some_and(|it| it.0 == id) => {
                let why =
                    "this topic cannot be deleted, because it holds the outcomes of transactions";
                wanted.refused(ErrorCode::InvalidRequest, why)
            }
            Deletion::Topic(id) => {
                records.push(Record::RemoveTopic(RemoveTopicRecord { id }));
                let known = image.topics().get(&id);
                let name = known.map(|topic| topic.name().to_string());
                TopicDeleted {
                    name,
                    id,
                    ..TopicDeleted::default()
                }
            }
            Deletion::Refused(answer) => answer,
        });
    }
    Decision {
        records,
        response: Response::DeleteTopics(DeleteTopicsResponse { topics }),
    }
}

fn create_partitions(
    mut budget: Budget,
    image: &Image,
    config: &Config,
    request: &CreatePartitionsRequest,
) -> Decision {
    let mut records = Vec::new();
    let mut topics = Vec::new();
    let twice = doubled(request.topics.iter().map(|it| &it.name[..]));
    let mut told = BTreeSet::new();
    for topic in &request.topics {
        let name = &topic.name;
        let is_twice = twice.contains(&name[..]);
        if is_twice && !told.insert(name) {
            continue;
        }
        let mut grow = || {
            if is_twice {
                return Err(invalid_request(NAMED_TWICE));
            }
            let assignment = topic.assignments.as_deref();
            let (id, added) = check_growth(image, config, name, topic.total, assignment)?;
            if budget.partitions() + u64::from(added) > ADDED_MAX {
                let text = format!("a request may add {ADDED_MAX} partitions in all");
                return Err((ErrorCode::PolicyViolation, text));
            }
            if image.archives().of_topic(id).is_some() {
                budget.take_pointers(added)?;
            }
            budget.take(added, 0)?;
            if !request.validate_only {
                let rows = assignment.unwrap_or_default();
                let assigned = Vec::from_iter(rows.iter().map(|it| &it.brokers[..]));
                let total = topic.total as u32;
                let factor = factor_in(image, id);
                records.extend(place(image, config, id, total, factor, &assigned));
            }
            Ok(())
        };
        let (error, error_message) = split(grow());
        topics.push(TopicGrown {
            name: name.clone(),
            error,
            error_message,
        });
    }
    let response = CreatePartitionsResponse { topics };
    Decision {
        records,
        response: Response::CreatePartitions(response),
    }
}

/// Validates one topic of CreatePartitions. Returns the topic's id and the number of added partitions.
fn check_growth(
    image: &Image,
    config: &Config,
    name: &str,
    total: i32,
    assignment: Option<&[AddedPartition]>,
) -> Result<(Uuid, u32), Refusal> {
    let Some((id, topic)) = image.named(name) else {
        let text = "no such topic".to_string();
        return Err((ErrorCode::UnknownTopicOrPartition, text));
    };
    // Kafka lets such a topic grow, and then cannot find the committed offsets after its next start.
    if image.is_coordinator_topic(name) {
        let keys = match name {
            TRANSACTIONS_TOPIC => "transactional ids",
            _ => "groups",
        };
        let text = format!(
            "this topic cannot grow, because its partition count assigns {keys} to coordinators"
        );
        return Err((ErrorCode::InvalidPartitions, text));
    }
    if name == SCHEMAS_TOPIC {
        let text = "this topic cannot grow, because the schema registry uses one partition";
        return Err((ErrorCode::InvalidPartitions, text.into()));
    }
    let now = topic.partitions();
    let added = u32::try_from(total).unwrap_or(0).saturating_sub(now);
    if added == 0 {
        let text = format!("the topic has {now} partitions already");
        return Err((ErrorCode::InvalidPartitions, text));
    }
    let factor = factor_in(image, id);
    let lists = || assignment.into_iter().flatten().map(|it| &it.brokers);
    if assignment.is_some_and(|rows| rows.len() != added as usize)
        || !lists().all(|it| is_assignment(image, config, it, factor))
    {
        let text = "every added partition must have as many distinct brokers as the existing ones"
            .to_string();
        return Err((ErrorCode::InvalidReplicaAssignment, text));
    }
    if !lists().all(|it| has_leader(image, it)) {
        return Err((ErrorCode::InvalidReplicaAssignment, ALL_FENCED.into()));
    }
    let brokers = image.placeable_ids(config).len();
    if factor > brokers {
        let text =
            format!("replication factor {factor}, and only {brokers} brokers take new replicas");
        return Err((ErrorCode::InvalidReplicationFactor, text));
    }
    check_placeable(image, lists().flatten())?;
    Ok((id, added))
}

#[cfg(test)]
mod tests;
