//! Handles ConsumerGroupHeartbeat, by which a member joins, stays or leaves. A refused heartbeat has changed nothing.

use super::assignor::ASSIGNORS;
use super::draft::Draft;
use super::topics::compile;
use crate::api::*;
use crate::error_code::ErrorCode;
use crate::group::assignment::{
    Current, PartitionEpochs, Partitions, Progress, by_topic, partitions_of,
};
use crate::group::deadlines::GroupTimer;
use crate::group::record::{Change, MemberValue};
use crate::group::step::Step;
use crate::image::{GroupConfig, SECURITY_SINCE};

/// An error code and its message.
pub type Refusal = (ErrorCode, &'static str);

const UNKNOWN: Refusal = (ErrorCode::UnknownMemberId, "the group has no such member");

/// Validates the fields of a heartbeat that do not depend on its group (`GroupCoordinatorService.java`).
pub fn check_heartbeat(request: &ConsumerGroupHeartbeatRequest) -> Result<(), Refusal> {
    let is_blank = |text: &Option<String>| text.as_ref().is_some_and(|it| it.trim().is_empty());
    let epoch = request.member_epoch;
    let joins = request.member_epoch == 0;
    let faults = [
        (request.group_id.trim().is_empty(), "the group id is empty"),
        (
            request.member_id.trim().is_empty() && (request.names_itself || !joins),
            "the member id is empty",
        ),
        (
            is_blank(&request.instance_id) || is_blank(&request.rack_id),
            "the instance id or the rack is empty",
        ),
        (epoch < LEAVES_FOR_NOW, "the member epoch is invalid"),
        (
            epoch == LEAVES_FOR_NOW && request.instance_id.is_none(),
            "only a static member can leave temporarily",
        ),
        (
            joins && request.rebalance_timeout_ms < 0,
            "a joining member must set a rebalance timeout",
        ),
        (
            joins && request.owned.as_ref().is_none_or(|it| !it.is_empty()),
            "a joining member must send an empty list of partitions",
        ),
        (
            joins && request.topic_names.is_none() && request.topic_regex.is_none(),
            "a joining member must subscribe to topics or to a regular expression",
        ),
    ];
    if let Some((_, why)) = faults.into_iter().find(|(applies, _)| *applies) {
        return Err((ErrorCode::InvalidRequest, why));
    }
    let assignor = request.server_assignor.as_deref();
    if assignor.is_some_and(|it| !ASSIGNORS.contains(&it)) {
        return Err((
            ErrorCode::UnsupportedAssignor,
            "the server assignor must be uniform or range",
        ));
    }
    let regex = request.topic_regex.as_deref();
    if regex.is_some_and(|it| !it.is_empty() && compile(it).is_none()) {
        return Err((
            ErrorCode::InvalidRegularExpression,
            "the regular expression is invalid or too large",
        ));
    }
    Ok(())
}

/// Sorts and deduplicates topic names, as a record stores them.
pub fn sorted_unique(names: &[String]) -> Vec<String> {
    let mut names = names.to_vec();
    names.sort();
    names.dedup();
    names
}

/// Merges a heartbeat's fields into the member's metadata. Returns `None` if the heartbeat carries no update.
fn updated_member(
    before: Option<&MemberValue>,
    request: &ConsumerGroupHeartbeatRequest,
    level: i16,
) -> Option<MemberValue> {
    let stored_regex = before.and_then(|it| it.topic_regex.as_ref());
    let regex = request.topic_regex.as_ref().or(stored_regex);
    let regex = regex.filter(|it| !it.is_empty());
    let identity = regex
        .filter(|_| level >= SECURITY_SINCE)
        .map(|_| request.identity.to_texts());
    let (principal, address) = identity.unwrap_or_default();
    let is_same = |it: &MemberValue| {
        it.classic.is_none() && it.principal == principal && it.address == address
    };
    let texts = [
        &request.rack_id,
        &request.topic_regex,
        &request.server_assignor,
    ];
    let is_plain = texts.iter().all(|it| it.is_none()) && request.topic_names.is_none();
    if is_plain && request.rebalance_timeout_ms < 0 && before.is_some_and(is_same) {
        return None;
    }
    let before = before.cloned().unwrap_or_default();
    let topic_names = request.topic_names.as_deref();
    Some(MemberValue {
        instance_id: request.instance_id.clone().or(before.instance_id),
        rack_id: request.rack_id.clone().or(before.rack_id),
        client_id: request.client.id.clone(),
        client_host: request.client.host.clone(),
        topic_names: topic_names.map_or(before.topic_names, sorted_unique),
        topic_regex: regex.cloned(),
        rebalance_ms: Some(request.rebalance_timeout_ms)
            .filter(|it| *it >= 0)
            .unwrap_or(before.rebalance_ms),
        assignor: request.server_assignor.clone().or(before.assignor),
        classic: None,
        principal,
        address,
    })
}

/// Accepts the current epoch, or, after a lost response, the previous one if the member owns only assigned partitions.
fn check_epoch(current: &Current, epoch: i32, owned: Option<&Partitions>) -> Result<(), Refusal> {
    let owns_only_assigned =
        || owned.is_some_and(|it| it.iter().all(|one| current.assigned.contains_key(one)));
    if epoch == current.epoch
        || (epoch == current.previous_epoch && epoch < current.epoch && owns_only_assigned())
    {
        Ok(())
    } else {
        Err((
            ErrorCode::FencedMemberEpoch,
            "the member must give up its partitions and rejoin",
        ))
    }
}

impl Draft<'_> {
    /// Validates that the member exists, and that the instance id, if any, belongs to it.
    pub(super) fn check_member(
        &self,
        id: &str,
        instance_id: Option<&str>,
    ) -> Result<&MemberValue, Refusal> {
        match instance_id.map(|it| self.group.instance(it)) {
            Some(None) => Err(UNKNOWN),
            Some(Some(known)) if known != id => Err((
                ErrorCode::FencedInstanceId,
                "another member has this instance id",
            )),
            _ => self.group.members.get(id).map(|it| &**it).ok_or(UNKNOWN),
        }
    }

    /// Returns the id of the static member that a joining member replaces, if any.
    fn predecessor(&self, id: &str, instance_id: Option<&str>) -> Result<Option<String>, Refusal> {
        let Some(known) = instance_id.and_then(|it| self.group.instance(it)) else {
            return Ok(None);
        };
        let has_left = self.group.current_of(known).epoch == LEAVES_FOR_NOW;
        // A static member of the classic protocol does not announce that it leaves.
        if has_left || known == id || self.group.members[known].classic.is_some() {
            Ok(Some(known.into()))
        } else {
            Err((
                ErrorCode::UnreleasedInstanceId,
                "the member that has this instance id has not left",
            ))
        }
    }

    /// Handles a heartbeat that has passed [`check_heartbeat`].
    pub fn heartbeat(
        &mut self,
        step: &mut Step,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<(), Refusal> {
        if request.member_epoch < 0 {
            return self.leave(step, request);
        }
        let instance_id = request.instance_id.as_deref();
        let owned = request.owned.as_deref().map(partitions_of);
        let id = if request.member_id.is_empty() {
            step.draws.uuid().to_base64()
        } else {
            request.member_id.clone()
        };
        let mut old = None;
        if request.member_epoch == 0 {
            old = self.predecessor(&id, instance_id)?;
        } else {
            self.check_member(&id, instance_id)?;
            let current = self.group.current_of(&id);
            check_epoch(&current, request.member_epoch, owned.as_ref())?;
        }
        let was = old.as_deref().unwrap_or(&id);
        let stored = self.group.members.get(was).map(|it| &**it);
        let member = updated_member(stored, request, step.image().level());
        let fits = |it| self.has_capacity(step, &id, it, Some(was));
        if !member.as_ref().is_none_or(fits) {
            return Err((
                ErrorCode::GroupMaxSizeReached,
                "the group is full, or the broker has no more memory for groups",
            ));
        }
        old.iter().for_each(|old| self.replace(step, old, &id));
        if let Some(member) = member {
            self.set_member(step, &id, member);
        }
        self.update(step);
        let before = self.group.current_of(&id);
        let current = self.reconcile(step, &id, owned.as_ref());
        self.refresh(step, &id);
        // After an error a client sends a full heartbeat, and gets its full assignment.
        let names_topics = request.topic_names.is_some() || request.topic_regex.is_some();
        let is_full = request.rebalance_timeout_ms >= 0
            && names_topics
            && owned.is_some()
            && !planted!(step, AssignmentNotResent);
        let sends_assignment =
            is_full || request.member_epoch != current.epoch || before.assigned != current.assigned;
        step.respond(Response::ConsumerGroupHeartbeat(
            ConsumerGroupHeartbeatResponse {
                member_id: Some(id),
                member_epoch: current.epoch,
                heartbeat_interval_ms: GroupConfig::of(step.image(), step.settings(), &step.group)
                    .heartbeat_ms as i32,
                assignment: sends_assignment.then(|| Assigned {
                    topics: by_topic(current.assigned.keys()),
                }),
                ..ConsumerGroupHeartbeatResponse::default()
            },
        ));
        Ok(())
    }

    /// Handles a leave. A static member that leaves temporarily keeps its partitions until its session expires.
    fn leave(
        &mut self,
        step: &mut Step,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<(), Refusal> {
        let id = &request.member_id;
        self.check_member(id, request.instance_id.as_deref())?;
        if request.member_epoch == LEAVES {
            self.remove(step, id);
            self.update(step);
        } else {
            let current = Current {
                epoch: LEAVES_FOR_NOW,
                progress: Progress::Stable,
                revoking: PartitionEpochs::new(),
                ..Current::clone(&self.group.current_of(id))
            };
            step.write(Change::Current(id.clone(), Some(current.value())));
            step.cancel(GroupTimer::Revocation(id.clone()));
        }
        step.respond(Response::ConsumerGroupHeartbeat(
            ConsumerGroupHeartbeatResponse {
                member_id: Some(id.clone()),
                member_epoch: request.member_epoch,
                ..ConsumerGroupHeartbeatResponse::default()
            },
        ));
        Ok(())
    }

    /// Validates an OffsetCommit. Accepts the member's current epoch, an earlier epoch for partitions that the member
    /// has owned ever since (KIP-1251), and a commit without an epoch while the group is empty.
    pub fn check_commit(
        &self,
        step: &Step,
        request: &OffsetCommitRequest,
    ) -> Result<(), ErrorCode> {
        if request.epoch < 0 && self.group.members.is_empty() {
            return Ok(());
        }
        let member = self.group.members.get(&request.member_id);
        let member = member.ok_or(ErrorCode::UnknownMemberId)?;
        if member.classic.is_none() && !request.knows_epochs {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let current = self.group.current_of(&request.member_id);
        let has_owned_since = |it: &TopicCommit| {
            let named = step.image().names().get(&it.topic.name);
            let id = *named.unwrap_or(&it.topic.id);
            it.partitions.iter().all(|part| {
                let key = (id, part.index);
                let since = current.assigned.get(&key).or(current.revoking.get(&key));
                since.is_some_and(|since| *since <= request.epoch)
                    || planted!(step, AcceptCommitFromBeforeAssignment)
            })
        };
        match &member.classic {
            _ if request.epoch == current.epoch => Ok(()),
            _ if request.epoch < current.epoch && request.topics.iter().all(has_owned_since) => {
                Ok(())
            }
            Some(_) => Err(ErrorCode::IllegalGeneration),
            None => Err(ErrorCode::StaleMemberEpoch),
        }
    }

    /// Validates the member id and epoch of an OffsetFetch.
    pub fn check_fetch(&self, query: &GroupOffsetQuery) -> Result<(), ErrorCode> {
        let id = query.member_id.as_deref().unwrap_or_default();
        if id.is_empty() && query.member_epoch < 0 {
            return Ok(());
        }
        let member = self.check_member(id, None).map_err(|(code, _)| code)?;
        match &member.classic {
            _ if query.member_epoch == self.group.current_of(id).epoch => Ok(()),
            Some(_) => Err(ErrorCode::IllegalGeneration),
            None => Err(ErrorCode::StaleMemberEpoch),
        }
    }
}
