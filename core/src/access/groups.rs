//! The authorization rules of the group and offset APIs.

use std::collections::BTreeSet;

use super::rights::{Guarded, REFUSED, Rights, Verdict, remove};
use crate::api::AclOperation::{Delete, Describe, Read};
use crate::api::AclResourceType::{Group, TransactionalId};
use crate::api::*;
use crate::error_code::ErrorCode;
use crate::group::offset_fetch_error;
use crate::ids::NodeId;

/// Implements `Guarded` for the group membership APIs, which need only READ on the group.
macro_rules! of_members {
    ($($request:ident),*) => {$(
        impl Guarded for $request {
            type Kept = ();

            fn check(&mut self, rights: &mut Rights) -> Verdict<()> {
                Verdict::whole(rights.require(Read, Group, &self.group_id))
            }

            fn filter(_: &mut Self::Response, (): (), _: &Rights) {}
        }
    )*};
}

of_members!(
    JoinGroupRequest,
    SyncGroupRequest,
    HeartbeatRequest,
    LeaveGroupRequest
);

/// A member needs READ on its group, and DESCRIBE on each topic that it subscribes to.
pub(super) fn check_subscription(
    rights: &mut Rights,
    group: &str,
    topics: Option<&[String]>,
) -> Verdict<()> {
    let mut names = topics.into_iter().flatten();
    let outcome = rights.require(Read, Group, group);
    Verdict::whole(
        outcome.and_then(|()| names.try_for_each(|it| rights.require_on_name(Describe, it))),
    )
}

impl Guarded for ConsumerGroupHeartbeatRequest {
    type Kept = ();

    fn check(&mut self, rights: &mut Rights) -> Verdict<()> {
        self.identity = rights.identity().clone();
        check_subscription(rights, &self.group_id, self.topic_names.as_deref())
    }

    fn filter(_: &mut ConsumerGroupHeartbeatResponse, (): (), _: &Rights) {}
}

impl Guarded for FindCoordinatorRequest {
    type Kept = Vec<Coordinator>;

    fn check(&mut self, rights: &mut Rights) -> Verdict<Self::Kept> {
        let resource = match self.key_type {
            0 => Group,
            1 => TransactionalId,
            // Other key types have no coordinator.
            _ => return Verdict::Run(Vec::new()),
        };
        Verdict::each(&mut self.keys, |key| {
            Some(Coordinator {
                error: rights.require(Describe, resource, key).err()?,
                key: key.clone(),
                node: NodeId::NONE,
                port: -1,
                ..Coordinator::default()
            })
        })
    }

    fn filter(response: &mut FindCoordinatorResponse, kept: Self::Kept, _: &Rights) {
        response.coordinators.extend(kept);
    }
}

impl Guarded for OffsetCommitRequest {
    type Kept = Vec<TopicOutcomes>;

    fn check(&mut self, rights: &mut Rights) -> Verdict<Self::Kept> {
        if let Err(error) = rights.require(Read, Group, &self.group_id) {
            return Verdict::Refuse(error);
        }
        Verdict::each(&mut self.topics, |it| {
            let error = rights.require_on_topic(Read, &it.topic, self.by_id).err()?;
            let indexes = it.partitions.iter().map(|it| it.index);
            Some(TopicOutcomes::with_error(it.topic.clone(), indexes, error))
        })
    }

    fn filter(response: &mut OffsetCommitResponse, kept: Self::Kept, _: &Rights) {
        response.topics.extend(kept);
    }
}

impl Guarded for OffsetDeleteRequest {
    type Kept = Vec<TopicOutcomes>;

    fn check(&mut self, rights: &mut Rights) -> Verdict<Self::Kept> {
        if let Err(error) = rights.require(Delete, Group, &self.group_id) {
            return Verdict::Refuse(error);
        }
        // The request runs even if no topic remains, because a group error takes precedence.
        Verdict::Run(remove(&mut self.topics, |it| {
            let error = rights.require_on_name(Read, &it.name).err()?;
            let topic = TopicRef {
                name: it.name.clone(),
                ..TopicRef::default()
            };
            let indexes = it.partitions.iter().map(|it| it.index);
            Some(TopicOutcomes::with_error(topic, indexes, error))
        }))
    }

    fn filter(response: &mut OffsetDeleteResponse, kept: Self::Kept, _: &Rights) {
        if response.error == ErrorCode::None {
            response.topics.extend(kept);
        }
    }
}

/// The state that the check of an OffsetFetch passes to its filter.
#[derive(Clone, Debug, Default)]
pub struct Unfetched {
    /// The refusals of whole groups.
    groups: Vec<GroupOffsets>,
    /// The refusals of named topics, by group.
    topics: Vec<GroupOffsets>,
    /// The groups for which the client requests all offsets.
    listed: BTreeSet<String>,
}

impl Guarded for OffsetFetchRequest {
    type Kept = Box<Unfetched>;

    fn check(&mut self, rights: &mut Rights) -> Verdict<Self::Kept> {
        let mut kept = Box::new(Unfetched::default());
        kept.groups = remove(&mut self.groups, |it| {
            let error = rights.require(Describe, Group, &it.group_id).err()?;
            Some(offset_fetch_error(it, error))
        });
        for query in &mut self.groups {
            let Some(topics) = &mut query.topics else {
                kept.listed.insert(query.group_id.clone());
                continue;
            };
            let topics = remove(topics, |it| {
                let error = rights
                    .require_on_topic(Describe, &it.topic, self.by_id)
                    .err()?;
                let failed = |&index: &i32| PartitionCommitted {
                    index,
                    error,
                    ..PartitionCommitted::default()
                };
                Some(TopicCommitted {
                    topic: it.topic.clone(),
                    partitions: it.partitions.iter().map(failed).collect(),
                })
            });
            kept.topics
                .extend((!topics.is_empty()).then(|| GroupOffsets {
                    group_id: query.group_id.clone(),
                    topics,
                    error: ErrorCode::None,
                }));
        }
        Verdict::Run(kept)
    }

    fn filter(response: &mut OffsetFetchResponse, kept: Self::Kept, rights: &Rights) {
        let mut refused = std::collections::BTreeMap::<_, Vec<_>>::new();
        for it in kept.topics {
            refused.entry(it.group_id).or_default().extend(it.topics);
        }
        for group in &mut response.groups {
            if kept.listed.contains(&group.group_id) && !planted!(rights, AllOffsetsUnfiltered) {
                group.topics.retain(|it| rights.sees_topic(&it.topic.name));
            }
            group
                .topics
                .extend(refused.remove(&group.group_id).into_iter().flatten());
        }
        response.groups.extend(kept.groups);
    }
}

impl Guarded for DescribeGroupsRequest {
    type Kept = Vec<DescribedGroup>;

    fn check(&mut self, rights: &mut Rights) -> Verdict<Self::Kept> {
        Verdict::each(&mut self.groups, |id| {
            Some(DescribedGroup {
                error: rights.require(Describe, Group, id).err()?,
                group_id: id.clone(),
                ..DescribedGroup::default()
            })
        })
    }

    fn filter(response: &mut DescribeGroupsResponse, kept: Self::Kept, rights: &Rights) {
        for it in &mut response.groups {
            rights.restrict(&mut it.operations, Group, &it.group_id);
        }
        response.groups.extend(kept);
    }
}

/// Removes hidden topics from a group's description. As in Kafka, an assigned hidden topic hides the whole group.
fn hide_topics(group: &mut DescribedConsumerGroup, rights: &Rights) {
    let members = group.members.iter();
    let assignments = members.flat_map(|it| [&it.assignment, &it.target_assignment]);
    let topics = assignments.flat_map(|it| &it.topics);
    let names = BTreeSet::from_iter(topics.map(|it| &it.topic_name));
    if !names.into_iter().all(|it| rights.sees_topic(it)) {
        *group = DescribedConsumerGroup {
            error: ErrorCode::TopicAuthorizationFailed,
            error_message: Some(REFUSED.into()),
            group_id: std::mem::take(&mut group.group_id),
            ..DescribedConsumerGroup::default()
        };
    }
    for member in &mut group.members {
        member.topic_names.retain(|it| rights.sees_topic(it));
        // This text may name a topic that the member has yet to revoke.
        member.why.clear();
    }
}

impl Guarded for ConsumerGroupDescribeRequest {
    type Kept = Vec<DescribedConsumerGroup>;

    fn check(&mut self, rights: &mut Rights) -> Verdict<Self::Kept> {
        Verdict::each(&mut self.groups, |id| {
            Some(DescribedConsumerGroup {
                error: rights.require(Describe, Group, id).err()?,
                group_id: id.clone(),
                ..DescribedConsumerGroup::default()
            })
        })
    }

    fn filter(response: &mut ConsumerGroupDescribeResponse, kept: Self::Kept, rights: &Rights) {
        if rights.authorizer().is_enforced() {
            for it in &mut response.groups {
                rights.restrict(&mut it.operations, Group, &it.group_id);
                hide_topics(it, rights);
            }
        }
        response.groups.extend(kept);
    }
}

impl Guarded for DeleteGroupsRequest {
    type Kept = Vec<GroupDeleted>;

    fn check(&mut self, rights: &mut Rights) -> Verdict<Self::Kept> {
        Verdict::each(&mut self.groups, |id| {
            Some(GroupDeleted {
                error: rights.require(Delete, Group, id).err()?,
                group_id: id.clone(),
            })
        })
    }

    fn filter(response: &mut DeleteGroupsResponse, kept: Self::Kept, _: &Rights) {
        response.groups.extend(kept);
    }
}

impl Guarded for ListGroupsRequest {
    type Kept = ();

    fn check(&mut self, _: &mut Rights) -> Verdict<()> {
        Verdict::Run(())
    }

    fn filter(response: &mut ListGroupsResponse, (): (), rights: &Rights) {
        if !rights.has_on_cluster(Describe) {
            let authorizer = rights.authorizer();
            response
                .groups
                .retain(|it| authorizer.permits(Describe, Group, &it.group_id));
        }
    }
}
