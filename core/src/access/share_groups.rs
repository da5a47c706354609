//! The authorization rules of the APIs of share groups.

use std::collections::{BTreeMap, BTreeSet};

use super::dead_letters::withhold_copies;
use super::groups::check_subscription;
use super::rights::{Guarded, REFUSED, Rights, Verdict, remove};
use crate::api::AclOperation::{Delete, Describe, Read};
use crate::api::AclResourceType::{Group, Topic};
use crate::api::*;
use crate::error_code::ErrorCode;
use crate::ids::Uuid;
use crate::principal::Principal;

impl Guarded for ShareGroupHeartbeatRequest {
    type Kept = ();

    fn check(&mut self, rights: &mut Rights) -> Verdict<()> {
        check_subscription(rights, &self.group_id, self.topic_names.as_deref())
    }

    fn filter(_: &mut ShareGroupHeartbeatResponse, (): (), _: &Rights) {}
}

impl Guarded for ShareGroupDescribeRequest {
    type Kept = Vec<DescribedShareGroup>;

    fn check(&mut self, rights: &mut Rights) -> Verdict<Self::Kept> {
        Verdict::each(&mut self.groups, |id| {
            let error = rights.require(Describe, Group, id).err()?;
            Some(DescribedShareGroup::failed(id, error, None))
        })
    }

    /// As in Kafka, an assigned hidden topic hides the whole group.
    fn filter(response: &mut ShareGroupDescribeResponse, kept: Self::Kept, rights: &Rights) {
        for group in response
            .groups
            .iter_mut()
            .filter(|_| rights.authorizer().is_enforced())
        {
            rights.restrict(&mut group.operations, Group, &group.group_id);
            let mut assigned = group.members.iter().flat_map(|it| &it.assignment.topics);
            if !assigned.all(|it| rights.sees_topic(&it.topic_name)) {
                *group = DescribedShareGroup::failed(
                    &group.group_id,
                    ErrorCode::TopicAuthorizationFailed,
                    Some(REFUSED.into()),
                );
            }
            for member in &mut group.members {
                member.topic_names.retain(|it| rights.sees_topic(it));
            }
        }
        response.groups.extend(kept);
    }
}

/// Requires READ on the group. Removes the topics without READ, and returns each with its error.
fn check_topics(
    group: &Option<String>,
    topics: &mut Vec<ShareTopic>,
    rights: &mut Rights,
) -> Verdict<Vec<(ShareTopic, ErrorCode)>> {
    if let Err(error) = rights.require(Read, Group, group.as_deref().unwrap_or_default()) {
        return Verdict::Refuse(error);
    }
    Verdict::Run(remove(topics, |it| {
        let topic = TopicRef {
            name: String::new(),
            id: it.topic_id,
        };
        let error = rights.require_on_topic(Read, &topic, true).err()?;
        Some((it.clone(), error))
    }))
}

/// The state that the check of a ShareFetch passes to its filter.
#[derive(Clone, Debug)]
pub struct CheckedFetch {
    group: String,
    takes_dead_letters: bool,
    refused: Vec<(ShareTopic, ErrorCode)>,
}

/// The gateway has added the other partitions of the request's session.
impl Guarded for ShareFetchRequest {
    type Kept = Box<CheckedFetch>;

    fn check(&mut self, rights: &mut Rights) -> Verdict<Self::Kept> {
        if self.takes_dead_letters && rights.identity().principal != Principal::BROKER {
            return Verdict::Refuse(ErrorCode::ClusterAuthorizationFailed);
        }
        let group = self.group_id.clone().unwrap_or_default();
        let is_stale = !rights.is_current() && !planted!(rights, WithheldRecordsSpendAttempts);
        let partitions = self.topics.iter_mut().flat_map(|it| &mut it.partitions);
        partitions.for_each(|it| it.has_stale_rights = is_stale);
        let takes_dead_letters = self.takes_dead_letters;
        check_topics(&self.group_id, &mut self.topics, rights).map(|refused| {
            CheckedFetch {
                group,
                takes_dead_letters,
                refused,
            }
            .into()
        })
    }

    /// Authorizes the records again, because the fetch may have been parked for a long time. Their queues take withheld
    /// records back.
    fn filter(response: &mut ShareFetchResponse, kept: Self::Kept, rights: &Rights) {
        let authorizer = rights.authorizer();
        for topic in response
            .topics
            .iter_mut()
            .filter(|_| authorizer.is_enforcing())
        {
            let error = match rights.image().topics().get(&topic.topic_id) {
                None => ErrorCode::UnknownTopicId,
                Some(it) if !authorizer.permits(Read, Topic, it.name()) => {
                    ErrorCode::TopicAuthorizationFailed
                }
                // The next fetch gets the group's error.
                Some(_) if !authorizer.permits(Read, Group, &kept.group) => ErrorCode::None,
                Some(_) if !rights.is_current() => ErrorCode::NotLeaderOrFollower,
                Some(it) if kept.takes_dead_letters => {
                    withhold_copies(rights, &kept.group, it.name(), &mut topic.partitions);
                    continue;
                }
                Some(_) => continue,
            };
            for it in topic
                .partitions
                .iter_mut()
                .filter(|it| !it.acquired.is_empty())
            {
                (it.error, it.records, it.acquired) = (error, Vec::new(), Vec::new());
            }
        }
        for (topic, error) in kept.refused {
            let partitions = topic
                .partitions
                .iter()
                .map(|it| SharePartitionFetched::failed(it, error));
            response.topics.push(ShareTopicFetched {
                topic_id: topic.topic_id,
                partitions: partitions.collect(),
            });
        }
    }
}

impl Guarded for ShareAcknowledgeRequest {
    type Kept = Vec<(ShareTopic, ErrorCode)>;

    fn check(&mut self, rights: &mut Rights) -> Verdict<Self::Kept> {
        check_topics(&self.group_id, &mut self.topics, rights)
    }

    fn filter(response: &mut ShareAcknowledgeResponse, kept: Self::Kept, _: &Rights) {
        for (topic, error) in kept {
            let partitions = topic
                .partitions
                .iter()
                .map(|it| SharePartitionAcknowledged::new(it.index, error));
            response.topics.push(ShareTopicAcknowledged {
                topic_id: topic.topic_id,
                partitions: partitions.collect(),
            });
        }
    }
}

/// The state that the check of a DescribeShareGroupOffsets passes to its filter.
#[derive(Clone, Debug, Default)]
pub struct Undescribed {
    /// The refusals of whole groups.
    groups: Vec<ShareGroupOffsets>,
    /// The refusals of named topics, by group.
    topics: BTreeMap<String, Vec<ShareTopicOffsets>>,
    /// The groups for which the client requests all queues.
    listed: BTreeSet<String>,
}

impl Guarded for DescribeShareGroupOffsetsRequest {
    type Kept = Box<Undescribed>;

    fn check(&mut self, rights: &mut Rights) -> Verdict<Self::Kept> {
        self.wants_dead_letters &= rights.identity().principal == Principal::BROKER;
        let mut kept = Box::new(Undescribed::default());
        kept.groups = remove(&mut self.groups, |it| {
            let error = rights.require(Describe, Group, &it.group_id).err()?;
            Some(ShareGroupOffsets::failed(&it.group_id, error, None))
        });
        for query in &mut self.groups {
            let Some(topics) = &mut query.topics else {
                kept.listed.insert(query.group_id.clone());
                continue;
            };
            let refused = remove(topics, |it| {
                let error = rights.require_on_name(Describe, &it.name).err()?;
                let failed = |&index: &i32| SharePartitionOffset {
                    index,
                    error,
                    ..Default::default()
                };
                Some(ShareTopicOffsets {
                    name: it.name.clone(),
                    topic_id: Uuid::ZERO,
                    partitions: it.partitions.iter().map(failed).collect(),
                })
            });
            kept.topics
                .entry(query.group_id.clone())
                .or_default()
                .extend(refused);
        }
        Verdict::Run(kept)
    }

    fn filter(
        response: &mut DescribeShareGroupOffsetsResponse,
        mut kept: Self::Kept,
        rights: &Rights,
    ) {
        for group in &mut response.groups {
            if kept.listed.contains(&group.group_id) {
                group.topics.retain(|it| rights.sees_topic(&it.name));
            }
            group
                .topics
                .extend(kept.topics.remove(&group.group_id).into_iter().flatten());
        }
        response.groups.extend(kept.groups);
    }
}

impl Guarded for AlterShareGroupOffsetsRequest {
    type Kept = Vec<ShareTopicAltered>;

    fn check(&mut self, rights: &mut Rights) -> Verdict<Self::Kept> {
        if let Err(error) = rights.require(Read, Group, &self.group_id) {
            return Verdict::Refuse(error);
        }
        Verdict::each(&mut self.topics, |it| {
            let error = rights.require_on_name(Read, &it.name).err()?;
            Some(it.answer(Uuid::ZERO, |_| error))
        })
    }

    fn filter(response: &mut AlterShareGroupOffsetsResponse, kept: Self::Kept, _: &Rights) {
        if response.error == ErrorCode::None {
            response.topics.extend(kept);
        }
    }
}

impl Guarded for DeleteShareGroupOffsetsRequest {
    type Kept = Vec<ShareTopicDeleted>;

    fn check(&mut self, rights: &mut Rights) -> Verdict<Self::Kept> {
        if let Err(error) = rights.require(Delete, Group, &self.group_id) {
            return Verdict::Refuse(error);
        }
        Verdict::each(&mut self.topics, |it| {
            Some(ShareTopicDeleted {
                error: rights.require_on_name(Read, &it.name).err()?,
                name: it.name.clone(),
                ..Default::default()
            })
        })
    }

    fn filter(response: &mut DeleteShareGroupOffsetsResponse, kept: Self::Kept, _: &Rights) {
        if response.error == ErrorCode::None {
            response.topics.extend(kept);
        }
    }
}
