//! Decides whether a group coordinator's response fits a committed state of the group.

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::PartitionId;
use seedlog_core::metadata::Image;

use crate::cluster::check::groups::{OffsetKey, StoredGroup, StoredMember};
use crate::cluster::clients::groups::membership::partition_ids;
use crate::cluster::history::metadata::partition_id;
use crate::cluster::scenario::workload::QUEUE_GROUPS;

/// Returns the group of a request. Simulated clients name one group at a time.
pub fn group_of(request: &Request) -> Option<&str> {
    Some(match request {
        Request::JoinGroup(it) => &it.group_id,
        Request::SyncGroup(it) => &it.group_id,
        Request::Heartbeat(it) => &it.group_id,
        Request::LeaveGroup(it) => &it.group_id,
        Request::ConsumerGroupHeartbeat(it) => &it.group_id,
        Request::OffsetCommit(it) => &it.group_id,
        Request::TxnOffsetCommit(it) => &it.group_id,
        Request::OffsetDelete(it) => &it.group_id,
        Request::OffsetFetch(it) => &it.groups.first()?.group_id,
        Request::DeleteGroups(it) => it.groups.first()?,
        Request::DescribeGroups(it) => it.groups.first()?,
        Request::ConsumerGroupDescribe(it) => it.groups.first()?,
        _ => return share_group_of(request),
    })
}

/// Returns the group of a request to the coordinator of a share group.
pub fn share_group_of(request: &Request) -> Option<&str> {
    Some(match request {
        Request::ShareGroupHeartbeat(it) => &it.group_id,
        Request::ShareGroupDescribe(it) => it.groups.first()?,
        Request::DescribeShareGroupOffsets(it) => &it.groups.first()?.group_id,
        Request::AlterShareGroupOffsets(it) => &it.group_id,
        Request::DeleteShareGroupOffsets(it) => &it.group_id,
        Request::DeleteGroups(it) => it
            .groups
            .first()
            .filter(|it| QUEUE_GROUPS.contains(&&it[..]))?,
        _ => return None,
    })
}

pub fn deletes_offsets_of(request: &Request) -> Option<&str> {
    group_of(request)
        .filter(|_| matches!(request, Request::OffsetDelete(_) | Request::DeleteGroups(_)))
}

/// Whether a coordinator in this state may send this response. `images` are the oldest and newest it can have had.
///
/// A classic group stores a generation only after its leader's SyncGroup, so a response may be ahead of the log.
pub fn fits(
    group: &StoredGroup,
    request: &Request,
    response: &Response,
    error: ErrorCode,
    images: [&Image; 2],
) -> bool {
    match (request, response) {
        (Request::OffsetFetch(request), Response::OffsetFetch(response)) => {
            fits_fetched(group, request, &response.groups[0], images)
        }
        (Request::OffsetCommit(request), Response::OffsetCommit(response))
            if response
                .topics
                .iter()
                .flat_map(|it| &it.partitions)
                .any(|it| it.error == ErrorCode::None) =>
        {
            fits_committed(group, request, response)
        }
        _ if error != ErrorCode::None => fits_refusal(group, request, error),
        (Request::TxnOffsetCommit(it), _) => it.topics.iter().all(|topic| {
            topic.partitions.iter().all(|row| {
                let key = ((topic.name[..].into(), row.index), it.producer_id);
                group.pending.get(&key).is_some_and(|stored| {
                    let id = partition_id(stored.topic_id, row.index);
                    stored.offset == row.offset
                        && (it.epoch < 0 || may_commit(group, &it.member_id, it.epoch, id))
                })
            })
        }),
        (Request::OffsetDelete(it), _) => it.topics.iter().all(|it| {
            it.partitions
                .iter()
                .all(|row| !group.offsets.contains_key(&(it.name[..].into(), row.index)))
        }),
        (Request::DeleteGroups(_), _) => !exists(group) && group.pending.is_empty(),
        (Request::ConsumerGroupHeartbeat(request), Response::ConsumerGroupHeartbeat(response)) => {
            fits_heartbeat(group, request, response)
        }
        (_, Response::JoinGroup(response)) => {
            is_current(group, &response.member_id, response.generation_id)
        }
        (Request::Heartbeat(it), _) => is_current(group, &it.member_id, it.generation_id),
        (Request::SyncGroup(it), Response::SyncGroup(response)) => match &group.generation {
            Some(stored) => {
                stored.number == it.generation_id
                    && stored.assignments.get(&it.member_id) == Some(&response.assignment)
            }
            None => group.is_consumer_group && is_current(group, &it.member_id, it.generation_id),
        },
        (Request::LeaveGroup(it), _) => it
            .members
            .iter()
            .all(|it| !group.members.contains_key(&it.member_id)),
        (_, Response::ConsumerGroupDescribe(response)) => {
            group.is_consumer_group && response.groups[0].members.len() == group.members.len()
        }
        (Request::DescribeGroups(_), _) => !group.is_consumer_group,
        _ => true,
    }
}

fn exists(group: &StoredGroup) -> bool {
    !group.offsets.is_empty() || group.generation.is_some() || group.is_consumer_group
}

fn is_current(group: &StoredGroup, member: &str, epoch: i32) -> bool {
    if group.is_consumer_group && group.has_members() {
        return group.members.get(member).map(|it| it.epoch) == Some(epoch);
    }
    group.generation.as_ref().is_none_or(|it| {
        epoch > it.number || (epoch == it.number && it.assignments.contains_key(member))
    })
}

/// Whether the member may commit in this epoch. An older epoch is valid for a partition that it had then (KIP-1251).
fn may_commit(group: &StoredGroup, member: &str, epoch: i32, id: PartitionId) -> bool {
    let has_had = |it: &StoredMember| {
        it.holds()
            .any(|(held, since)| *held == id && (*since..=it.epoch).contains(&epoch))
    };
    is_current(group, member, epoch) || group.members.get(member).is_some_and(has_had)
}

fn fits_committed(
    group: &StoredGroup,
    request: &OffsetCommitRequest,
    response: &OffsetCommitResponse,
) -> bool {
    let mut topics = request.topics.iter().zip(&response.topics);
    topics.all(|(topic, results)| {
        let rows = topic.partitions.iter().zip(&results.partitions);
        let mut accepted = rows.filter(|(_, it)| it.error == ErrorCode::None);
        accepted.all(|(row, _)| {
            let key = (topic.topic.name[..].into(), row.index);
            group.offsets.get(&key).is_some_and(|it| {
                let id = partition_id(it.topic_id, row.index);
                let is_allowed = if request.epoch < 0 {
                    !group.has_members()
                } else {
                    may_commit(group, &request.member_id, request.epoch, id)
                };
                is_allowed
                    && it.offset == row.offset
                    && *it.metadata == *row.metadata.as_deref().unwrap_or_default()
            })
        })
    })
}

fn fits_fetched(
    group: &StoredGroup,
    request: &OffsetFetchRequest,
    response: &GroupOffsets,
    images: [&Image; 2],
) -> bool {
    response.topics.iter().all(|topic| {
        topic.partitions.iter().all(|row| {
            let key: OffsetKey = (topic.topic.name[..].into(), row.index);
            let is_unstable =
                request.require_stable && group.pending.keys().any(|(it, _)| *it == key);
            let stored = group.offsets.get(&key);
            // The offset of a deleted topic does not count.
            let counts = images
                .map(|image| stored.is_some_and(|it| image.topics().contains_key(&it.topic_id)));
            let is_recreated = images[0].names().get(&*key.0) != images[1].names().get(&*key.0);
            match row.error {
                ErrorCode::UnstableOffsetCommit => is_unstable,
                ErrorCode::None if is_unstable => false,
                ErrorCode::None if row.offset < 0 => counts.contains(&false),
                ErrorCode::None => {
                    (counts.contains(&true) || is_recreated)
                        && stored.is_some_and(|it| {
                            it.offset == row.offset && row.metadata.as_deref() == Some(&it.metadata)
                        })
                }
                _ => true,
            }
        })
    })
}

fn fits_heartbeat(
    group: &StoredGroup,
    request: &ConsumerGroupHeartbeatRequest,
    response: &ConsumerGroupHeartbeatResponse,
) -> bool {
    let Some(member) = group.members.get(&request.member_id) else {
        return response.member_epoch < 0;
    };
    let is_assigned = match &response.assignment {
        Some(it) => partition_ids(&it.topics).iter().eq(member.assigned.keys()),
        // The response to a full heartbeat must have the assignment.
        None => request.rebalance_timeout_ms < 0 || response.member_epoch < 0,
    };
    member.epoch == response.member_epoch && is_assigned
}

/// Returns the member id, the epoch and the instance id that a member's request names.
fn sender_of(request: &Request) -> Option<(&String, i32, Option<&String>)> {
    Some(match request {
        Request::ConsumerGroupHeartbeat(it) => {
            (&it.member_id, it.member_epoch, it.instance_id.as_ref())
        }
        Request::OffsetCommit(it) => (&it.member_id, it.epoch, it.group_instance_id.as_ref()),
        Request::TxnOffsetCommit(it) => (&it.member_id, it.epoch, None),
        Request::Heartbeat(it) => (
            &it.member_id,
            it.generation_id,
            it.group_instance_id.as_ref(),
        ),
        Request::SyncGroup(it) => (
            &it.member_id,
            it.generation_id,
            it.group_instance_id.as_ref(),
        ),
        _ => return None,
    })
}

/// Whether a coordinator in this state may tell a static member that another has its instance id. `has_rival` says
/// whether a JoinGroup, which the log may not show yet, can have taken an instance id from a member.
pub fn fits_instance(
    group: &StoredGroup,
    request: &Request,
    error: ErrorCode,
    has_rival: &dyn Fn(&str, &str) -> bool,
) -> bool {
    let Some((member, _, Some(instance))) = sender_of(request) else {
        return true;
    };
    let holder = group.holder_of(instance).filter(|it| *it != member);
    match error {
        ErrorCode::FencedInstanceId => {
            holder.is_some() || (!group.is_consumer_group && has_rival(instance, member))
        }
        ErrorCode::UnreleasedInstanceId => {
            holder.is_some_and(|it| group.members.get(it).is_none_or(|it| !it.has_left()))
        }
        _ => true,
    }
}

fn fits_refusal(group: &StoredGroup, request: &Request, error: ErrorCode) -> bool {
    let is_holder =
        |id, instance: Option<&String>| instance.is_none_or(|it| group.holder_of(it) == Some(id));
    let sender = sender_of(request).filter(|(id, _, instance)| is_holder(*id, *instance));
    let member = sender
        .filter(|_| !matches!(request, Request::SyncGroup(_)))
        .map(|(id, epoch, _)| (id, epoch));
    let epochs = member.and_then(|(id, epoch)| Some((group.members.get(id)?.epoch, epoch)));
    match error {
        ErrorCode::UnknownMemberId => epochs.is_none(),
        ErrorCode::FencedMemberEpoch
        | ErrorCode::StaleMemberEpoch
        | ErrorCode::IllegalGeneration => epochs.is_none_or(|(stored, named)| stored != named),
        ErrorCode::GroupIdNotFound if deletes_offsets_of(request).is_some() => !exists(group),
        ErrorCode::GroupIdNotFound => epochs.is_none(),
        ErrorCode::NonEmptyGroup | ErrorCode::GroupSubscribedToTopic => {
            !group.is_consumer_group || group.has_members()
        }
        _ => true,
    }
}
