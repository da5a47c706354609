//! Finds the outcome of a request whose controller was replaced before it responded.
//!
//! Once the metadata holds a record of a later controller, the request has either taken effect or never will. If none
//! of the resources that it names has changed since it was sent, it is safe to send again. Kafka sends it again in any
//! case, and may then apply it twice.
//!
//! Equal states before and after do not prove that: another client may have undone the request, for example by deleting
//! the topic that it created. So the sender also watches the records in between for [`Changes`].

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash, Hasher};

use siphasher::sip::SipHasher13;

use super::Space;
use super::alter::configs_of;
use super::decide::{already_created, decide_with_store};
use crate::api::*;
use crate::config::Config;
use crate::error_code::ErrorCode;
use crate::ids::{NodeId, PartitionId, Uuid};
use crate::image::{Image, PartitionsRecord, Record};

/// The state of one resource that a request would change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Subject {
    /// The topic's id; zero unless the resource is a topic that exists.
    topic: Uuid,
    /// The topic's partition count, or a hash of the other state that the request sets.
    state: u64,
}

impl Subject {
    /// Whether `name` now stands for another topic. A sender that lagged may have seen one that was already deleted.
    fn is_replaced(&self, image: &Image, name: &str) -> bool {
        self.topic != id_of(image, name)
    }
}

/// The states of all resources that a request would change, in the order of the request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Subjects(Vec<Subject>);

/// The outcome of a request whose response was lost.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Fate {
    NotApplied,
    /// The metadata has changed to the requested state, and this is the response.
    Applied(Response),
    Unknown,
}

/// The changes in a run of records that a later record can undo without a trace.
#[derive(Debug, Default)]
pub(crate) struct Changes<'a> {
    created_names: BTreeSet<&'a str>,
    created_ids: BTreeSet<Uuid>,
    /// The resources whose configs have changed, by type and name.
    configured: BTreeSet<(i8, &'a str)>,
    /// The topics in which a partition's replicas have changed.
    reassigned: BTreeSet<&'a str>,
    unregistered: BTreeSet<NodeId>,
    has_other_level: bool,
}

fn moves_replicas(image: &Image, range: &PartitionsRecord) -> bool {
    let topic = range.topic;
    let new = &range.state;
    let mut states =
        (range.first..range.end()).map_while(|index| image.partition(PartitionId { topic, index }));
    states.any(|old| old.replicas != new.replicas || old.target != new.target)
}

impl<'a> Changes<'a> {
    /// Collects the changes that `records` make to `image`. A snapshot restates the image, and so changes nothing.
    pub fn of(image: &'a Image, records: &'a [Record]) -> Changes<'a> {
        let mut changes = Changes::default();
        for record in records {
            match record {
                Record::Topic(it) => match image.topics().get(&it.id) {
                    Some(old) if old.configs() == it.configs => {}
                    Some(_) => changes.configured.extend([(RESOURCE_TOPIC, &*it.name)]),
                    None => {
                        changes.created_names.insert(&it.name);
                        changes.created_ids.insert(it.id);
                    }
                },
                Record::Configs(it) if !it.is_of_archives() => {
                    let old = match it.resource_type {
                        RESOURCE_GROUP => {
                            image.group_configs().get(&it.name).map_or(&[][..], |it| it)
                        }
                        _ if it.name.is_empty() => image.cluster_configs(),
                        _ => image.broker_configs(&it.name),
                    };
                    let resource = (it.resource_type, &*it.name);
                    changes
                        .configured
                        .extend((old != it.configs).then_some(resource));
                }
                Record::Partitions(it) if moves_replicas(image, it) => {
                    let topic = image.topics().get(&it.topic);
                    changes.reassigned.extend(topic.map(|it| it.name()));
                }
                Record::Authorizer(it) if it != image.security().authorizer() => {
                    changes.configured.insert((RESOURCE_BROKER, ""));
                }
                Record::Unregister(it) => changes.unregistered.extend([it.node]),
                Record::Level(it) => changes.has_other_level |= it.level != image.level(),
                _ => {}
            }
        }
        changes
    }

    /// Whether one of the changes may be the effect of `request`.
    pub fn may_stem_from(&self, request: &Request) -> bool {
        let created = |name: &str| self.created_names.contains(name);
        let configured = |kind: i8, name: &str| {
            self.configured.contains(&(kind, name)) || (kind == RESOURCE_TOPIC && created(name))
        };
        match request {
            Request::CreateTopics(it) => it.topics.iter().any(|it| created(&it.name)),
            Request::CreatePartitions(it) => it.topics.iter().any(|it| created(&it.name)),
            Request::DeleteTopics(it) => it.topics.iter().any(|it| {
                it.name.as_deref().is_some_and(created) || self.created_ids.contains(&it.id)
            }),
            Request::AlterConfigs(it) => {
                let mut resources = it.resources.iter();
                resources.any(|it| configured(it.resource_type, &it.resource_name))
            }
            Request::IncrementalAlterConfigs(it) => {
                let mut resources = it.resources.iter();
                resources.any(|it| configured(it.resource_type, &it.resource_name))
            }
            Request::AlterPartitionReassignments(it) => {
                let mut names = it.topics.iter().map(|it| &*it.name);
                names.any(|name| self.reassigned.contains(name) || created(name))
            }
            Request::UpdateFeatures(_) => self.has_other_level,
            Request::UnregisterBroker(it) => self.unregistered.contains(&it.node),
            _ => false,
        }
    }
}

fn id_of(image: &Image, name: &str) -> Uuid {
    image.names().get(name).copied().unwrap_or_default()
}

fn topic(image: &Image, id: Uuid) -> Subject {
    let known = image.topics().get(&id);
    known.map_or(Subject::default(), |it| Subject {
        topic: id,
        state: it.partitions().into(),
    })
}

fn hashed(topic: Uuid, state: impl Hash) -> Subject {
    let mut hasher = SipHasher13::new();
    state.hash(&mut hasher);
    Subject {
        topic,
        state: hasher.finish(),
    }
}

fn configs(image: &Image, asked: &ConfigChanges) -> Subject {
    let id = match asked.resource_type {
        RESOURCE_TOPIC => id_of(image, &asked.resource_name),
        _ => Uuid::ZERO,
    };
    let authorizer =
        (asked.resource_type == RESOURCE_BROKER).then(|| image.security().authorizer());
    hashed(id, (configs_of(image, asked).ok(), authorizer))
}

fn replicas(image: &Image, asked: &TopicTargets) -> Subject {
    let topic = id_of(image, &asked.name);
    let each = asked.partitions.iter().map(|it| {
        let state = image.partition_at(topic, it.index)?;
        Some((&state.replicas, &state.target))
    });
    hashed(topic, Vec::from_iter(each))
}

impl Subjects {
    /// Captures the resources of `request`. Returns `None` for a request whose effect is not tracked: a change of
    /// voters, users, ACLs or quotas, or an unclean election.
    pub fn of(image: &Image, request: &Request) -> Option<Subjects> {
        let named = |name: &str| topic(image, id_of(image, name));
        Some(Subjects(match request {
            // These are harmless to repeat.
            Request::CreateTopics(CreateTopicsRequest {
                validate_only: true,
                ..
            })
            | Request::CreatePartitions(CreatePartitionsRequest {
                validate_only: true,
                ..
            })
            | Request::ElectLeaders(ElectLeadersRequest {
                election_type: ELECTION_PREFERRED,
                ..
            })
            | Request::InitProducerId(_)
            | Request::DescribeQuorum(_)
            | Request::ListPartitionReassignments(_) => Vec::new(),
            Request::CreateTopics(it) => it.topics.iter().map(|it| named(&it.name)).collect(),
            Request::CreatePartitions(it) => it.topics.iter().map(|it| named(&it.name)).collect(),
            Request::DeleteTopics(it) => {
                let each = it.topics.iter();
                each.map(|it| it.name.as_deref().map_or(topic(image, it.id), named))
                    .collect()
            }
            Request::AlterConfigs(it) => it
                .resources
                .iter()
                .map(|it| configs(image, &it.as_changes()))
                .collect(),
            Request::IncrementalAlterConfigs(it) => {
                it.resources.iter().map(|it| configs(image, it)).collect()
            }
            Request::AlterPartitionReassignments(it) => {
                it.topics.iter().map(|it| replicas(image, it)).collect()
            }
            Request::UpdateFeatures(_) => vec![hashed(Uuid::ZERO, image.level())],
            Request::UnregisterBroker(it) => {
                vec![hashed(Uuid::ZERO, image.members().contains_key(&it.node))]
            }
            _ => return None,
        }))
    }

    /// Whether the request changes nothing, or is harmless to repeat.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the outcome of the request that was sent when `self` was captured. `image` must have a later controller.
    pub fn fate(&self, image: &Image, config: &Config, request: &Request) -> Fate {
        if Subjects::of(image, request).as_ref() == Some(self) {
            Fate::NotApplied
        } else {
            self.answer(image, config, request)
                .map_or(Fate::Unknown, Fate::Applied)
        }
    }

    /// Decides the request again. If nothing is left to do, the refusals that its own effect causes become successes.
    fn answer(&self, image: &Image, config: &Config, request: &Request) -> Option<Response> {
        let space = Space {
            removing: 0,
            journal_bytes: u64::MAX,
        };
        let decision = decide_with_store(image, space, config, request, &mut || Uuid::ZERO, true)?;
        let mut response = decision.records.is_empty().then_some(decision.response)?;
        match (request, &mut response) {
            (Request::CreateTopics(asked), Response::CreateTopics(told)) => {
                let each = asked.topics.iter().zip(&self.0);
                let new = each.filter(|(it, was)| was.is_replaced(image, &it.name));
                let new = BTreeMap::from_iter(new.map(|(it, _)| (&it.name, it)));
                let topics = told.topics.iter_mut();
                for told in topics.filter(|it| it.error == ErrorCode::TopicAlreadyExists) {
                    if let Some(asked) = new.get(&told.name) {
                        *told = already_created(image, config, asked)?;
                    }
                }
            }
            (Request::DeleteTopics(asked), Response::DeleteTopics(told)) => {
                let each = asked.topics.iter().zip(&self.0);
                let before = BTreeMap::from_iter(
                    each.map(|(it, was)| ((it.name.clone(), it.id), was.topic)),
                );
                let gone = [
                    ErrorCode::UnknownTopicId,
                    ErrorCode::UnknownTopicOrPartition,
                ];
                for told in told.topics.iter_mut().filter(|it| gone.contains(&it.error)) {
                    let id = before.get(&(told.name.clone(), told.id));
                    if let Some(id) = id.filter(|it| !it.is_zero()) {
                        (told.id, told.error, told.error_message) = (*id, ErrorCode::None, None);
                    }
                }
            }
            (Request::CreatePartitions(asked), Response::CreatePartitions(told)) => {
                let each = asked.topics.iter().zip(&self.0);
                let smaller = each.filter(|(it, was)| {
                    (was.state as i64) < it.total.into() || was.is_replaced(image, &it.name)
                });
                let totals =
                    BTreeMap::from_iter(smaller.map(|(it, _)| (&it.name, it.total as u64)));
                let topics = told.topics.iter_mut();
                for told in topics.filter(|it| it.error == ErrorCode::InvalidPartitions) {
                    if let Some(total) = totals.get(&told.name) {
                        (topic(image, id_of(image, &told.name)).state == *total).then_some(())?;
                        (told.error, told.error_message) = (ErrorCode::None, None);
                    }
                }
            }
            (Request::AlterConfigs(_) | Request::IncrementalAlterConfigs(_), _) => {}
            _ => return None,
        }
        Some(response)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::decide;

    const SPACE: Space = Space {
        removing: 0,
        journal_bytes: u64::MAX,
    };

    fn create(name: &str, partitions: i32) -> Request {
        let topic = NewTopic {
            name: name.into(),
            partitions,
            replication_factor: 1,
            ..Default::default()
        };
        Request::CreateTopics(CreateTopicsRequest {
            topics: vec![topic],
            ..Default::default()
        })
    }

    fn grow(total: i32) -> Request {
        let topics = vec![TopicGrowth {
            name: "a".into(),
            total,
            assignments: None,
        }];
        Request::CreatePartitions(CreatePartitionsRequest {
            topics,
            ..Default::default()
        })
    }

    fn retain(ms: &str) -> Request {
        let resources = vec![ConfigReplacement {
            resource_type: RESOURCE_TOPIC,
            resource_name: "a".into(),
            configs: vec![NewConfig::new("retention.ms", ms)],
        }];
        Request::AlterConfigs(AlterConfigsRequest {
            resources,
            validate_only: false,
        })
    }

    /// Returns the outcome of `sent` if `applied` was decided meanwhile, and the response to `applied`.
    fn fate(sent: &Request, applied: &Request) -> (Fate, Response) {
        let mut image = Image::default();
        let config = Config::of_tests();
        image.add_topic(Uuid([1; 16]), "a", 1);
        let before = Subjects::of(&image, sent).expect("it shows in the metadata");
        let decision =
            decide(&image, SPACE, &config, applied, &mut || Uuid([2; 16])).expect("decided");
        assert!(!decision.records.is_empty(), "{decision:?}");
        image.apply(&decision.records, 1);
        (before.fate(&image, &config, sent), decision.response)
    }

    #[test]
    fn an_effect_is_seen_although_it_is_undone_and_a_snapshot_is_none() {
        let mut image = Image::default();
        let config = Config::of_tests();
        image.add_topic(Uuid([1; 16]), "a", 1);
        let snapshot = image.records();
        let requests = [create("b", 2), retain("5")];
        for request in &requests {
            let decision = decide(&image, SPACE, &config, request, &mut || Uuid([2; 16]));
            let mut records = decision.expect("decided").records;
            let id = Uuid([2; 16]);
            records.push(Record::RemoveTopic(crate::image::RemoveTopicRecord { id }));
            records.extend(snapshot.clone());
            let changes = Changes::of(&image, &records);
            for other in &requests {
                assert_eq!(changes.may_stem_from(other), other == request, "{other:?}");
            }
            assert!(!Changes::of(&image, &snapshot).may_stem_from(request));
        }
    }

    #[test]
    fn a_request_that_took_effect_gets_the_answer_that_was_lost_and_another_is_sent_again() {
        let topics = vec![TopicToDelete {
            name: Some("a".into()),
            id: Uuid::ZERO,
        }];
        let delete = Request::DeleteTopics(DeleteTopicsRequest {
            topics,
            ..Default::default()
        });
        for request in [create("b", 2), grow(3), retain("5"), delete] {
            let (found, lost) = fate(&request, &request);
            assert_eq!(found, Fate::Applied(lost));
            assert_eq!(fate(&request, &create("c", 1)).0, Fate::NotApplied);
        }
    }

    #[test]
    fn a_request_that_took_effect_is_not_refused_because_its_sender_saw_a_deleted_topic() {
        let mut stale = Image::default();
        let config = Config::of_tests();
        stale.add_topic(Uuid([1; 16]), "a", 5);
        let mut image = Image::default();
        for request in [create("a", 2), grow(3)] {
            let before = Subjects::of(&stale, &request).expect("it shows in the metadata");
            let lost =
                decide(&image, SPACE, &config, &request, &mut || Uuid([2; 16])).expect("decided");
            image.apply(&lost.records, image.offset() + 1);
            assert_eq!(
                before.fate(&image, &config, &request),
                Fate::Applied(lost.response)
            );
        }
    }

    #[test]
    fn a_request_is_neither_repeated_nor_confirmed_after_another_change_of_its_subject() {
        for (sent, applied) in [
            (create("b", 2), create("b", 3)),
            (grow(3), grow(4)),
            (retain("5"), retain("6")),
        ] {
            assert_eq!(fate(&sent, &applied).0, Fate::Unknown, "{sent:?}");
        }
    }
}
