//! Converts a live group between the classic and the consumer protocol (KIP-848, "Supporting Online Consumer Group
//! Upgrade").
//!
//! A classic group becomes a consumer group when the first member of that protocol joins, and converts back when the
//! last one leaves. Meanwhile its classic members see their member epoch as the generation, have no leader, and get
//! REBALANCE_IN_PROGRESS whenever their assignment must change.

use std::sync::Arc;

use super::draft::{Draft, FIRST_EPOCH, key_bytes};
use super::heartbeat::{Refusal, sorted_unique};
use crate::api::*;
use crate::error_code::ErrorCode;
use crate::group::assignment::{Current, Partitions, Progress, target_change};
use crate::group::classic::{ClassicGroup, check_protocol, join_error};
use crate::group::deadlines::GroupTimer;
use crate::group::embedded::{self, Assignment, CONSUMER, Subscription, by_id};
use crate::group::record::*;
use crate::group::step::Step;
use crate::image::Image;

/// Converts a classic member, and parses the subscription of its first protocol. Returns `None` if that is malformed.
fn convert_member(
    saved: &ClassicMember,
    protocols: &[Protocol],
) -> Option<(MemberValue, Subscription)> {
    let subscription: Subscription = embedded::read(&protocols.first()?.metadata)?;
    let protocols = protocols.iter().map(|it| Protocol {
        name: it.name.clone(),
        metadata: it.metadata.to_vec().into(),
    });
    let member = MemberValue {
        instance_id: saved.instance_id.clone(),
        rack_id: subscription.rack_id.clone().filter(|it| !it.is_empty()),
        client_id: saved.client_id.clone(),
        client_host: saved.client_host.clone(),
        topic_names: sorted_unique(&subscription.topics),
        rebalance_ms: saved.rebalance_ms,
        classic: Some(ClassicSpeaker {
            session_ms: saved.session_ms,
            protocols: protocols.collect(),
        }),
        ..MemberValue::default()
    };
    Some((member, subscription))
}

fn offers(member: &MemberValue, protocol: &str) -> Option<bytes::Bytes> {
    let protocols = &member.classic.as_ref()?.protocols;
    let offered = protocols.iter().find(|it| it.name == protocol);
    offered.map(|it| it.metadata.clone())
}

/// Returns the partitions that the last generation has assigned to any member.
fn assigned_in(classic: &ClassicGroup, image: &Image) -> Partitions {
    let encoded = classic.members.values().map(|it| &it.saved.assignment);
    let decoded = encoded.filter_map(embedded::read::<Assignment>);
    decoded.flat_map(|it| by_id(image, &it.topics)).collect()
}

impl Draft<'_> {
    /// Writes the records that turn this classic group into a consumer group. The caller resets the timers.
    pub fn upgrade(&mut self, step: &mut Step, classic: &ClassicGroup) -> Result<(), Refusal> {
        let unconvertible = (
            ErrorCode::GroupIdNotFound,
            "the broker cannot parse this classic group's assignment, so it cannot convert the group",
        );
        let keys = classic.members.keys().map(|id| key_bytes(step, id));
        if !step.has_capacity(step.stored, keys.sum()) {
            return Err((
                ErrorCode::GroupMaxSizeReached,
                "this classic group is too large to become a consumer group",
            ));
        }
        let epoch = classic.generation;
        let mut changes = vec![Change::Classic(None)];
        let mut taken = assigned_in(classic, step.image());
        for (id, member) in &classic.members {
            let assignment = if member.saved.assignment.is_empty() {
                Some(Assignment::default())
            } else {
                embedded::read(&member.saved.assignment)
            };
            // Refuse an assignment with user data, because the client's assignor would not get that data back.
            let assignment = assignment
                .filter(|it: &Assignment| it.user_data.as_ref().is_none_or(|it| it.is_empty()));
            let both = convert_member(&member.saved, &member.protocols).zip(assignment);
            let ((member, subscription), assignment) = both
                .filter(|_| classic.protocol_type == CONSUMER)
                .ok_or(unconvertible)?;
            let partitions = by_id(
                step.image(),
                planted!(step, MigrationForgetsAssignment => &[], else &assignment.topics),
            );
            // A cooperative member still owns the partitions that it must revoke, until it rejoins.
            let revoking = by_id(step.image(), &subscription.owned)
                .into_iter()
                .filter(|it| taken.insert(*it));
            let assigned = revoking
                .chain(partitions.iter().copied())
                .map(|it| (it, epoch))
                .collect();
            let current = Current {
                epoch,
                previous_epoch: epoch,
                assigned,
                ..Current::default()
            };
            changes.push(Change::Member(id.clone(), Some(Arc::new(member))));
            changes.push(target_change(id, &partitions));
            changes.push(Change::Current(id.clone(), Some(current.value())));
        }
        changes.push(Change::Epoch(Some(EpochValue {
            epoch,
            topics_hash: 0,
        })));
        changes.push(Change::TargetEpoch(Some(TargetEpochValue {
            epoch,
            made_ms: step.wall_ms(),
        })));
        for change in changes {
            self.write(step, change);
        }
        Ok(())
    }

    /// Whether the group has members, and all of them use the classic protocol.
    pub fn is_all_classic(&self) -> bool {
        self.group.classic_members > 0 && self.group.classic_members == self.group.members.len()
    }

    /// Writes the records that make this a classic group, which then rebalances. All members, if any, must be classic.
    pub fn downgrade(&mut self, step: &mut Step) -> Arc<ClassicValue> {
        let group = &self.group;
        let first = group.members.values().take(1).flat_map(|it| &it.classic);
        let mut names = first.flat_map(|it| &it.protocols).map(|it| &it.name);
        let protocol = names
            .find(|name| group.members.values().all(|it| offers(it, name).is_some()))
            .cloned();
        let members = group.members.iter().map(|(id, member)| ClassicMember {
            member_id: id.clone(),
            instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            rebalance_ms: member.rebalance_ms,
            session_ms: member.classic.as_ref().map_or(0, |it| it.session_ms),
            subscription: protocol
                .as_ref()
                .and_then(|name| offers(member, name))
                .unwrap_or_default(),
            // Include unrevoked partitions. Otherwise an immediate upgrade would give them to another member.
            assignment: embedded::assignment(
                step.image(),
                &Partitions::from_iter(group.current_of(id).owned().copied()),
            ),
        });
        let epochs = group.current.values().map(|it| it.epoch);
        let newest = epochs.filter(|epoch| *epoch >= FIRST_EPOCH).max();
        let value = Arc::new(ClassicValue {
            protocol_type: CONSUMER.into(),
            // Most members are at the highest member epoch, so they can commit before they rejoin. A static member
            // that has just returned has no epoch yet.
            generation: newest.unwrap_or(group.epoch()),
            members: members.collect(),
            protocol,
            leader: None,
            since_ms: step.wall_ms(),
        });
        for member in &value.members {
            self.forget(step, &member.member_id);
        }
        self.write(step, Change::TargetEpoch(None));
        self.write(step, Change::Epoch(None));
        self.write(step, Change::Classic(Some(value.clone())));
        value
    }

    /// Handles a classic member's JoinGroup like a full heartbeat. The member must send SyncGroup next.
    pub fn join(&mut self, step: &mut Step, request: &JoinGroupRequest) -> Result<(), ErrorCode> {
        let saved = ClassicMember::of(request);
        let members = &self.group.members;
        let classic = || members.values().filter(|it| it.classic.is_some());
        let all_offer = |name| classic().all(|it| offers(it, name).is_some());
        let shares = request.protocols.iter().any(|it| all_offer(&it.name));
        let converted = convert_member(&saved, &request.protocols)
            .filter(|_| shares && request.protocol_type == CONSUMER);
        let (member, subscription) = converted.ok_or(ErrorCode::InconsistentGroupProtocol)?;
        let mut id = request.member_id.clone();
        let instance = saved.instance_id.as_deref();
        let mut old = None;
        // An evicted cooperative member must learn that it has lost its partitions. Nothing records the ids of
        // MEMBER_ID_REQUIRED, so a new member that claims partitions skips that round.
        let owned = &subscription.owned;
        let claims_partitions = owned.iter().any(|it| !it.partitions.is_empty());
        if id.is_empty() {
            id = step.new_member_id(instance.unwrap_or(&saved.client_id));
            old = instance
                .and_then(|it| self.group.instance(it))
                .map(str::to_string);
            if instance.is_none() && request.takes_member_id && !claims_partitions {
                step.respond(join_error(ErrorCode::MemberIdRequired, &id));
                return Ok(());
            }
        } else if instance.is_some() || claims_partitions {
            self.check_member(&id, instance).map_err(|(code, _)| code)?;
        }
        if !self.has_capacity(step, &id, &member, Some(old.as_deref().unwrap_or(&id))) {
            return Err(ErrorCode::GroupMaxSizeReached);
        }
        old.iter().for_each(|old| self.replace(step, old, &id));
        self.set_member(step, &id, member);
        self.update(step);
        let current = self.reconcile(step, &id, Some(&by_id(step.image(), owned)));
        self.refresh(step, &id);
        step.set_revocation(&id, saved.rebalance_ms);
        step.respond(Response::JoinGroup(JoinGroupResponse {
            generation_id: current.epoch,
            protocol_type: Some(CONSUMER.into()),
            protocol_name: request.protocols.first().map(|it| it.name.clone()),
            member_id: id,
            ..JoinGroupResponse::default()
        }));
        Ok(())
    }

    /// Validates that this is a classic member, and that its epoch is this generation.
    fn check_classic_member(
        &self,
        id: &str,
        instance_id: Option<&str>,
        generation: i32,
    ) -> Result<&MemberValue, ErrorCode> {
        let member = self.check_member(id, instance_id);
        match member.map_err(|(code, _)| code)? {
            MemberValue { classic: None, .. } => Err(ErrorCode::UnknownMemberId),
            _ if self.group.current_of(id).epoch != generation => Err(ErrorCode::IllegalGeneration),
            member => Ok(member),
        }
    }

    /// Handles a classic member's SyncGroup, and responds with its currently assigned partitions.
    pub fn sync(&self, step: &mut Step, request: &SyncGroupRequest) -> Result<(), ErrorCode> {
        let id = &request.member_id;
        let instance = request.group_instance_id.as_deref();
        let member = self.check_classic_member(id, instance, request.generation_id)?;
        let mut protocols = member.classic.iter().flat_map(|it| &it.protocols);
        let protocol_name = protocols.next().map(|it| it.name.clone());
        check_protocol(request, CONSUMER, protocol_name.as_deref())?;
        step.cancel(GroupTimer::Revocation(id.clone()));
        self.refresh(step, id);
        let current = self.group.current_of(id);
        step.respond(Response::SyncGroup(SyncGroupResponse {
            error: ErrorCode::None,
            protocol_type: Some(CONSUMER.into()),
            protocol_name,
            assignment: embedded::assignment(step.image(), current.assigned.keys()),
        }));
        Ok(())
    }

    /// Handles a classic member's Heartbeat.
    pub fn classic_heartbeat(
        &mut self,
        step: &mut Step,
        request: &HeartbeatRequest,
    ) -> Result<(), ErrorCode> {
        let id = &request.member_id;
        let instance = request.group_instance_id.as_deref();
        let member = self.check_classic_member(id, instance, request.generation_id)?;
        let rebalance_ms = member.rebalance_ms;
        self.update(step);
        self.refresh(step, id);
        let current = self.group.current_of(id);
        let target = self.group.target_of(id);
        let must_rejoin = match current.progress {
            _ if current.epoch < self.group.target_epoch() => true,
            Progress::Stable => false,
            Progress::Unrevoked => true,
            Progress::Unreleased => target.iter().any(|it| !self.group.owners.contains_key(it)),
        };
        if must_rejoin && step.left_ms(GroupTimer::Revocation(id.clone())).is_none() {
            step.set_revocation(id, rebalance_ms);
        }
        let error = if must_rejoin {
            ErrorCode::RebalanceInProgress
        } else {
            ErrorCode::None
        };
        step.respond(Response::Heartbeat(HeartbeatResponse { error }));
        Ok(())
    }

    /// Handles LeaveGroup, and returns an error code for each member. Admin clients use it for both protocols.
    pub fn classic_leave(&mut self, step: &mut Step, members: &[LeavingMember]) -> Vec<ErrorCode> {
        let outcomes = members.iter().map(|leaving| {
            let instance = leaving.group_instance_id.as_deref();
            let known = instance
                .and_then(|it| self.group.instance(it))
                .filter(|_| leaving.member_id.is_empty());
            let id = known.unwrap_or(&leaving.member_id).to_string();
            if let Err((code, _)) = self.check_member(&id, instance) {
                return code;
            }
            self.remove(step, &id);
            ErrorCode::None
        });
        let outcomes = outcomes.collect();
        self.update(step);
        outcomes
    }
}
