//! The authorization rules of the APIs that describe, create, change and delete topics, and of the config APIs.

use std::collections::BTreeSet;

use super::dead_letters::check_dead_letter_topic;
use super::rights::{Guarded, REFUSED, Rights, Verdict, remove};
use crate::api::AclOperation::{
    self, Alter, AlterConfigs, ClusterAction, Delete, Describe, DescribeConfigs,
};
use crate::api::*;
use crate::error_code::ErrorCode;
use crate::image::{
    AUTHORIZER_MODE, MIRROR_SOURCE, RESTORE_FROM, SCHEMAS_TOPIC, SUPER_USERS, fold_name,
    is_reserved,
};
use crate::metadata::{COLLIDES, decide_name};
use crate::principal::Principal;

/// The state that the check of a Metadata request passes to its filter.
#[derive(Clone, Debug)]
pub enum Described {
    /// The request lists all topics.
    All,
    /// The refusals of named topics.
    Named(Vec<TopicMetadata>),
}

impl Guarded for MetadataRequest {
    type Kept = Described;

    fn check(&mut self, rights: &mut Rights) -> Verdict<Described> {
        let by_id = self.is_by_id();
        let image = rights.image();
        let creates = self.allow_auto_topic_creation && rights.auto_creates_topics();
        let Some(topics) = &mut self.topics else {
            return Verdict::Run(Described::All);
        };
        // A request with a null name or an id that its version does not allow gets INVALID_REQUEST for every topic.
        if rights.authorizer().is_open() || self.badly_named {
            return Verdict::Run(Described::Named(Vec::new()));
        }
        // A request with ids ignores names. Drop them now, or they would count once the refused ids are removed.
        topics.retain(|it| !by_id || !it.id.is_zero());
        let mut refused = remove(topics, |topic| {
            let name = if by_id {
                image.topics().get(&topic.id)?.name()
            } else {
                topic.name()
            };
            let mut outcome = rights.require_on_name(Describe, name);
            if outcome.is_ok()
                && creates
                && image.named(name).is_none()
                && decide_name(name).is_ok()
            {
                outcome = rights.require_creation(name);
            }
            Some(TopicMetadata {
                error: outcome.err()?,
                name: (!by_id).then(|| name.into()),
                id: topic.id,
                ..TopicMetadata::default()
            })
        });
        let mut seen = BTreeSet::new();
        refused.retain(|it| seen.insert((it.name.clone(), it.id)));
        Verdict::Run(Described::Named(refused))
    }

    fn filter(response: &mut MetadataResponse, kept: Described, rights: &Rights) {
        rights.restrict(
            &mut response.operations,
            AclResourceType::Cluster,
            CLUSTER_RESOURCE,
        );
        for it in &mut response.topics {
            let name = it.name.as_deref().unwrap_or_default();
            rights.restrict(&mut it.operations, AclResourceType::Topic, name);
        }
        match kept {
            Described::All => response.topics.retain(|it| rights.sees_topic(it.name())),
            Described::Named(refused) => response.topics.extend(refused),
        }
    }
}

/// The request is rewritten to name only visible topics, so that its next cursor cannot name a hidden one.
impl Guarded for DescribeTopicPartitionsRequest {
    type Kept = Vec<DescribedTopic>;

    fn check(&mut self, rights: &mut Rights) -> Verdict<Self::Kept> {
        let lists = self.topics.is_empty();
        // Such a request gets INVALID_REQUEST for every name, or an empty list.
        if !self.has_valid_cursor() || (lists && !rights.authorizer().is_enforced()) {
            return Verdict::Run(Vec::new());
        }
        let first = self.cursor.clone().unwrap_or_default().topic_name;
        if lists {
            let names = rights.image().names().range(first.clone()..).map(|it| it.0);
            // Each topic has a partition, so one name more than a page's partitions decides the next cursor.
            let page = names
                .filter(|it| rights.sees_topic(it))
                .take(self.page_size() + 1);
            self.topics = page.map(|it| Named { name: it.clone() }).collect();
        }
        self.topics.retain(|it| it.name >= first);
        self.topics.sort_by(|one, other| one.name.cmp(&other.name));
        self.topics.dedup();
        let refused = remove(&mut self.topics, |it| {
            Some(DescribedTopic {
                error: rights.require_on_name(Describe, &it.name).err()?,
                name: Some(it.name.clone()),
                ..DescribedTopic::default()
            })
        });
        let Some(visible) = self.topics.first() else {
            return Verdict::Answer(refused);
        };
        self.cursor.take_if(|it| it.topic_name != visible.name);
        Verdict::Run(refused)
    }

    fn filter(response: &mut DescribeTopicPartitionsResponse, kept: Self::Kept, rights: &Rights) {
        for it in &mut response.topics {
            let name = it.name.as_deref().unwrap_or_default();
            rights.restrict(&mut it.operations, AclResourceType::Topic, name);
        }
        response.topics.extend(kept);
    }
}

impl Guarded for CreateTopicsRequest {
    type Kept = Vec<TopicCreated>;

    fn check(&mut self, rights: &mut Rights) -> Verdict<Self::Kept> {
        Verdict::each(&mut self.topics, |it| {
            if is_reserved(&it.name) && rights.identity().principal != Principal::BROKER {
                let why = "this name is reserved for the broker";
                return Some(it.refused(ErrorCode::InvalidTopic, why));
            }
            // A restore can read any archive in the store, whatever the ACLs of its topic say.
            if it.configs.iter().any(|it| it.name == RESTORE_FROM)
                && let Err(error) = rights.require_on_cluster(AclOperation::Alter)
            {
                return Some(it.refused(error, REFUSED));
            }
            if it.configs.iter().any(|it| it.name == MIRROR_SOURCE)
                && let Err(error) = rights.require_on_cluster(ClusterAction)
            {
                return Some(it.refused(error, REFUSED));
            }
            Some(it.refused(rights.require_creation(&it.name).err()?, REFUSED))
        })
    }

    fn filter(response: &mut CreateTopicsResponse, kept: Self::Kept, rights: &Rights) {
        let authorizer = rights.authorizer();
        let is_enforced = authorizer.is_enforced();
        for it in response.topics.iter_mut().filter(|_| is_enforced) {
            let twin = rights.image().folded().get(&fold_name(&it.name));
            let message = it.error_message.as_ref();
            let collides = message.is_some_and(|it| it.contains(COLLIDES));
            if collides && !twin.is_some_and(|it| rights.sees_topic(it)) {
                it.error_message =
                    Some(format!("the name collides with another topic's {COLLIDES}"));
            }
            if it.error == ErrorCode::None
                && !authorizer.permits(DescribeConfigs, AclResourceType::Topic, &it.name)
            {
                *it = TopicCreated {
                    name: std::mem::take(&mut it.name),
                    id: it.id,
                    config_error: ErrorCode::TopicAuthorizationFailed,
                    ..TopicCreated::default()
                };
            }
        }
        response.topics.extend(kept);
    }
}

/// Returns the refusal of one deletion, if the client lacks a right (`ControllerApis.deleteTopics`).
fn refuse_deletion(rights: &mut Rights, topic: &TopicToDelete) -> Option<TopicDeleted> {
    let image = rights.image();
    match (&topic.name, topic.id.is_zero()) {
        (Some(name), true) => {
            if let Err(error) = rights.require_on_name(Describe, name) {
                return Some(topic.refused(error, REFUSED));
            }
            let error = rights.require_on_name(Delete, name).err()?;
            Some(match image.named(name) {
                Some(_) => topic.refused(error, REFUSED),
                None => topic.refused(ErrorCode::UnknownTopicOrPartition, "no such topic"),
            })
        }
        // If this broker does not know the id, the controller authorizes the deletion.
        (None, false) => {
            let name = image.topics().get(&topic.id)?.name();
            let error = rights.require_on_name(Delete, name).err()?;
            Some(TopicDeleted {
                name: rights.sees_topic(name).then(|| name.into()),
                ..topic.refused(error, REFUSED)
            })
        }
        // The controller refuses an entry with both a name and an id, or neither, without looking up a topic.
        _ => None,
    }
}

/// The registry's topic holds the schemas of all teams, so no right on topics is enough to delete it.
fn refuse_emptying_registry(rights: &mut Rights, topic: &TopicToDelete) -> Option<TopicDeleted> {
    let by_id = || Some(rights.image().topics().get(&topic.id)?.name());
    if topic.name.as_deref().or_else(by_id) != Some(SCHEMAS_TOPIC) {
        return None;
    }
    Some(topic.refused(rights.require_on_cluster(Alter).err()?, REFUSED))
}

impl Guarded for DeleteTopicsRequest {
    type Kept = Vec<TopicDeleted>;

    fn check(&mut self, rights: &mut Rights) -> Verdict<Self::Kept> {
        let may_delete_all = rights.has_on_cluster(Delete);
        Verdict::each(&mut self.topics, |it| {
            if !may_delete_all && let Some(refusal) = refuse_deletion(rights, it) {
                return Some(refusal);
            }
            refuse_emptying_registry(rights, it)
        })
    }

    fn filter(response: &mut DeleteTopicsResponse, kept: Self::Kept, _: &Rights) {
        response.topics.extend(kept);
    }
}

impl Guarded for CreatePartitionsRequest {
    type Kept = Vec<TopicGrown>;

    fn check(&mut self, rights: &mut Rights) -> Verdict<Self::Kept> {
        Verdict::each(&mut self.topics, |it| {
            Some(it.refused(rights.require_on_name(Alter, &it.name).err()?, REFUSED))
        })
    }

    fn filter(response: &mut CreatePartitionsResponse, kept: Self::Kept, _: &Rights) {
        response.topics.extend(kept);
    }
}

/// Returns the error if the client lacks `operation` on the resource's configs.
fn config_error(
    rights: &mut Rights,
    operation: AclOperation,
    kind: i8,
    name: &str,
) -> Option<ErrorCode> {
    let outcome = match kind {
        RESOURCE_TOPIC if name == SCHEMAS_TOPIC && operation == AlterConfigs => {
            rights.require_on_cluster(operation)
        }
        RESOURCE_TOPIC => rights.require_on_name(operation, name),
        RESOURCE_GROUP => rights.require(operation, AclResourceType::Group, name),
        _ => rights.require_on_cluster(operation),
    };
    outcome.err()
}

fn unaltered(rights: &mut Rights, changes: &ConfigChanges) -> Option<ResourceAltered> {
    let (resource_type, name) = (changes.resource_type, &changes.resource_name);
    let refused = config_error(rights, AlterConfigs, resource_type, name);
    // Copied ACLs may let an application change its topic's configs. That must not end the mirror.
    let promotes = changes.configs.iter().any(|it| it.name == MIRROR_SOURCE);
    let refused = refused.or_else(|| {
        promotes
            .then(|| rights.require_on_cluster(ClusterAction))?
            .err()
    });
    let refused = refused.map(|error| (error, REFUSED.into()));
    let (error, why) = refused.or_else(|| check_dead_letter_topic(rights, changes).err())?;
    Some(ResourceAltered {
        error,
        error_message: Some(why),
        resource_type,
        resource_name: name.clone(),
    })
}

/// Whether a query names only the configs of the authorizer. An empty list of keys stands for all.
fn is_about_authorizer(query: &ConfigQuery) -> bool {
    let keys = query.keys.as_deref().unwrap_or_default();
    let is_of_authorizer = |key: &String| [AUTHORIZER_MODE, SUPER_USERS].contains(&&key[..]);
    query.resource_type == RESOURCE_BROKER && !keys.is_empty() && keys.iter().all(is_of_authorizer)
}

impl Guarded for DescribeConfigsRequest {
    type Kept = Vec<ResourceConfigs>;

    fn check(&mut self, rights: &mut Rights) -> Verdict<Self::Kept> {
        Verdict::each(&mut self.resources, |it| {
            // Whoever may delete a user must be able to see whether that is the last superuser.
            if is_about_authorizer(it) && rights.has_on_cluster(Alter) {
                return None;
            }
            Some(ResourceConfigs {
                error: config_error(rights, DescribeConfigs, it.resource_type, &it.resource_name)?,
                error_message: Some(REFUSED.into()),
                resource_type: it.resource_type,
                resource_name: it.resource_name.clone(),
                ..ResourceConfigs::default()
            })
        })
    }

    fn filter(response: &mut DescribeConfigsResponse, kept: Self::Kept, _: &Rights) {
        response.results.extend(kept);
    }
}

impl Guarded for AlterConfigsRequest {
    type Kept = Vec<ResourceAltered>;

    fn check(&mut self, rights: &mut Rights) -> Verdict<Self::Kept> {
        Verdict::each(&mut self.resources, |it| {
            unaltered(rights, &it.as_changes())
        })
    }

    fn filter(response: &mut AlterConfigsResponse, kept: Self::Kept, _: &Rights) {
        response.results.extend(kept);
    }
}

impl Guarded for IncrementalAlterConfigsRequest {
    type Kept = Vec<ResourceAltered>;

    fn check(&mut self, rights: &mut Rights) -> Verdict<Self::Kept> {
        Verdict::each(&mut self.resources, |it| unaltered(rights, it))
    }

    fn filter(response: &mut IncrementalAlterConfigsResponse, kept: Self::Kept, _: &Rights) {
        response.results.extend(kept);
    }
}
