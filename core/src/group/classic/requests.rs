//! Handles the requests of a classic group's members. A request that returns an error has changed nothing.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::members::{
    ClassicGroup, Member, Phase, check_protocol, join_error, pending_bytes, sync_error,
};
use crate::api::*;
use crate::contract::RebalanceCause;
use crate::error_code::ErrorCode;
use crate::group::record::ClassicMember;
use crate::group::step::Step;

/// Builds a member from its JoinGroup. The metadata is copied, because a slice would keep the whole frame in memory.
fn member_of(request: &JoinGroupRequest, member_id: String) -> Member {
    let mut names = BTreeSet::new();
    let protocols = request.protocols.iter().filter(|it| names.insert(&it.name));
    let protocols = protocols.map(|it| Protocol {
        name: it.name.clone(),
        metadata: Bytes::copy_from_slice(&it.metadata),
    });
    let saved = ClassicMember {
        member_id,
        ..ClassicMember::of(request)
    };
    Member {
        saved,
        protocols: protocols.collect(),
        ..Member::default()
    }
}

impl ClassicGroup {
    /// Handles JoinGroup.
    pub fn join(&mut self, step: &mut Step, request: &JoinGroupRequest) -> Result<(), ErrorCode> {
        let id = &request.member_id;
        let instance = request.group_instance_id.as_deref();
        let shares = request.protocols.iter().any(|it| self.all_offer(&it.name));
        if !self.members.is_empty() && (self.protocol_type != request.protocol_type || !shares) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let replaced = instance.and_then(|it| self.instances.get(it)).cloned();
        let is_pending = self.pending.contains(id) && replaced.is_none();
        let before = if id.is_empty() || is_pending {
            replaced.as_ref().and_then(|it| self.members.get(it))
        } else {
            Some(self.check_member(id, instance)?)
        };
        let member_id = if id.is_empty() {
            step.new_member_id(instance.unwrap_or(&request.client.id))
        } else {
            id.clone()
        };
        let member = Member {
            may_lack_id: id.is_empty() && instance.is_none(),
            ..member_of(request, member_id)
        };
        let held = before.map_or(0, Member::bytes);
        let more = member.bytes().saturating_sub(held);
        let is_known = before.is_some();
        let is_full = !is_known && self.members.len() as u64 >= step.settings().max_size;
        if is_full || !self.make_room(step, &member.saved.member_id, more) {
            return Err(ErrorCode::GroupMaxSizeReached);
        }
        match (is_known, replaced) {
            (_, Some(old)) if id.is_empty() => {
                self.replace(step, &old, member, request.may_skip_assignment)
            }
            (true, _) => self.rejoin(step, member),
            _ if id.is_empty() && instance.is_none() && request.takes_member_id => {
                self.require_member_id(step, member)
            }
            _ => {
                self.forget_pending(step, id);
                self.protocol_type.clone_from(&request.protocol_type);
                self.joined_in_delay = self.joined_in_delay.map(|_| true);
                self.park_join(step, member);
            }
        }
        Ok(())
    }

    /// Forgets the ids that perhaps no client knows, until `more` bytes fit for the member `own`. Returns whether they do.
    ///
    /// While the log cannot commit, each retry of a client leaves a pending id, or before JoinGroup version 4 a member,
    /// and none expires. A client whose id is forgotten asks for a new one.
    fn make_room(&mut self, step: &mut Step, own: &str, more: u64) -> bool {
        while !step.has_capacity(self.bytes, more) {
            let Some(id) = self.pending.iter().find(|it| *it != own).cloned() else {
                break;
            };
            self.forget_pending(step, &id);
        }
        let count = self.members.len();
        // Removing a member does not help if it is the shard's memory that is full.
        while !step.has_capacity(self.bytes, more) && step.has_capacity(0, more) {
            let mut others = self.members.iter().filter(|(id, _)| *id != own);
            let Some(id) = others.find_map(|(id, it)| it.may_lack_id.then(|| id.clone())) else {
                break;
            };
            self.remove(step, &id, ErrorCode::UnknownMemberId);
        }
        if self.members.len() < count {
            step.note_cause(RebalanceCause::Joined, own);
            self.rebalance(step);
        }
        step.has_capacity(self.bytes, more)
    }

    /// Responds with MEMBER_ID_REQUIRED, so that a client's retries do not each create a member (KIP-394).
    fn require_member_id(&mut self, step: &mut Step, Member { saved, .. }: Member) {
        step.respond(join_error(ErrorCode::MemberIdRequired, &saved.member_id));
        step.set_session(&saved.member_id, saved.session_ms);
        self.bytes += pending_bytes(&saved.member_id);
        self.pending.insert(saved.member_id);
    }

    fn park_join(&mut self, step: &mut Step, mut member: Member) {
        let id = member.saved.member_id.clone();
        if let Some(earlier) = member.joining.replace(step.context.ticket) {
            step.reply(earlier, join_error(ErrorCode::RebalanceInProgress, &id));
        }
        self.insert(member);
        self.refresh(step, &id);
        step.note_cause(RebalanceCause::Joined, &id);
        self.rebalance(step);
    }

    /// Handles JoinGroup from a known member. A member that has lost its response gets it again. The leader of a stable
    /// group rejoins to force a rebalance, for example when a topic has gained partitions.
    fn rejoin(&mut self, step: &mut Step, mut member: Member) {
        let id = member.saved.member_id.clone();
        let known = self.members.get(&id);
        let is_same = known.is_some_and(|it| it.protocols == member.protocols);
        let keeps_generation = match self.phase {
            Phase::CompletingRebalance => is_same,
            Phase::Stable => is_same && self.leader.as_ref() != Some(&id),
            Phase::Empty | Phase::PreparingRebalance => false,
        };
        if keeps_generation {
            self.refresh(step, &id);
            return step.respond(Response::JoinGroup(self.generation_for(&id)));
        }
        let cause = if is_same {
            RebalanceCause::LeaderRejoined
        } else {
            RebalanceCause::Resubscribed
        };
        step.note_cause(cause, &id);
        if let Some(before) = self.take(&id) {
            (member.joining, member.syncing) = (before.joining, before.syncing);
            (member.saved.assignment, member.saved.instance_id) =
                (before.saved.assignment, before.saved.instance_id);
        }
        self.park_join(step, member);
    }

    /// Gives a returning static member a new member id, which fences the old one. A stable group that would choose the
    /// same protocol does not rebalance (KIP-345).
    fn replace(&mut self, step: &mut Step, old: &str, mut member: Member, may_skip: bool) {
        let id = member.saved.member_id.clone();
        let before = self.remove(step, old, ErrorCode::FencedInstanceId);
        let before = before.filter(|_| !planted!(step, ReturningStaticMemberGetsNothing));
        member.saved.assignment = before.unwrap_or_default().saved.assignment;
        let leads = self.leader.as_deref() == Some(old);
        if leads {
            self.leader = Some(id.clone());
        }
        self.insert(member);
        if self.phase != Phase::Stable || self.select_protocol() != self.protocol {
            return self
                .take(&id)
                .into_iter()
                .for_each(|member| self.park_join(step, member));
        }
        self.save(step);
        self.refresh(step, &id);
        let mut response = self.generation_for(&id);
        match (leads, may_skip) {
            (true, true) => response.skip_assignment = true,
            // The group would ignore a new assignment, so the response hides that this member is the leader.
            (true, false) => (response.leader, response.members) = (old.into(), Vec::new()),
            (false, _) => {}
        }
        step.respond(Response::JoinGroup(response));
    }

    fn check_generation(
        &self,
        id: &str,
        instance_id: Option<&str>,
        generation: i32,
    ) -> Result<(), ErrorCode> {
        self.check_member(id, instance_id)?;
        if generation != self.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        Ok(())
    }

    /// Handles SyncGroup.
    pub fn sync(&mut self, step: &mut Step, request: &SyncGroupRequest) -> Result<(), ErrorCode> {
        let id = &request.member_id;
        let instance = request.group_instance_id.as_deref();
        self.check_generation(id, instance, request.generation_id)?;
        if let Some(member) = self.members.get_mut(id) {
            member.may_lack_id = false;
        }
        check_protocol(request, &self.protocol_type, self.protocol.as_deref())?;
        if self.phase == Phase::PreparingRebalance {
            return Err(ErrorCode::RebalanceInProgress);
        }
        if self.phase == Phase::CompletingRebalance && self.leader.as_ref() == Some(id) {
            self.assign(step, &request.assignments)?;
        }
        self.unsynced.remove(id);
        self.refresh(step, id);
        if self.phase == Phase::Stable {
            step.respond(self.assignment_for(id));
        } else if let Some(member) = self.members.get_mut(id)
            && let Some(earlier) = member.syncing.replace(step.context.ticket)
        {
            step.reply(earlier, sync_error(ErrorCode::RebalanceInProgress));
        }
        Ok(())
    }

    /// Stores the leader's assignment. Members that it omits get no partitions, and unknown member ids are ignored.
    fn assign(
        &mut self,
        step: &mut Step,
        assignments: &[MemberAssignment],
    ) -> Result<(), ErrorCode> {
        let given: BTreeMap<&String, &Bytes> = assignments
            .iter()
            .map(|it| (&it.member_id, &it.assignment))
            .collect();
        let of = |id: &String| given.get(id).map_or(&[][..], |it| &it[..]);
        let assigned = self.members.values().map(|it| &it.saved.assignment);
        let before: usize = assigned.map(Bytes::len).sum();
        let after: usize = self.members.keys().map(|id| of(id).len()).sum();
        if !step.has_capacity(self.bytes, 2 * after.saturating_sub(before) as u64) {
            // Kafka returns this error for an assignment that is too large for a batch.
            return Err(ErrorCode::UnknownServerError);
        }
        self.bytes = self.bytes + 2 * after as u64 - 2 * before as u64;
        for (id, member) in &mut self.members {
            member.saved.assignment = Bytes::copy_from_slice(of(id));
        }
        assert_eq!(self.joined, 0, "a stable group has a parked JoinGroup");
        self.phase = Phase::Stable;
        if !planted!(step, AssignmentNotStored) {
            self.save(step);
        }
        self.respond_to_syncs(step, ClassicGroup::assignment_for);
        Ok(())
    }

    fn assignment_for(&self, id: &str) -> Response {
        let assignment = self.members.get(id).map(|it| &it.saved.assignment);
        Response::SyncGroup(SyncGroupResponse {
            error: ErrorCode::None,
            protocol_type: Some(self.protocol_type.clone()),
            protocol_name: self.protocol.clone(),
            assignment: assignment.cloned().unwrap_or_default(),
        })
    }

    /// Handles Heartbeat. The session is renewed even if the response is REBALANCE_IN_PROGRESS.
    pub fn heartbeat(&self, step: &mut Step, request: &HeartbeatRequest) -> Result<(), ErrorCode> {
        let instance = request.group_instance_id.as_deref();
        self.check_generation(&request.member_id, instance, request.generation_id)?;
        if !planted!(step, HeartbeatDoesNotRenewSession) {
            self.refresh(step, &request.member_id);
        }
        let error = match self.phase {
            Phase::PreparingRebalance => ErrorCode::RebalanceInProgress,
            _ => ErrorCode::None,
        };
        step.respond(Response::Heartbeat(HeartbeatResponse { error }));
        Ok(())
    }

    /// Handles LeaveGroup, and returns an error code for each member.
    pub fn leave(&mut self, step: &mut Step, members: &[LeavingMember]) -> Vec<ErrorCode> {
        let before = self.members.len();
        let outcomes = members
            .iter()
            .map(|it| self.leave_one(step, it).err().unwrap_or_default())
            .collect();
        if self.members.len() < before && !planted!(step, LeaveStartsNoRebalance) {
            self.rebalance(step)
        } else {
            self.complete_if_joined(step)
        }
        outcomes
    }

    fn leave_one(&mut self, step: &mut Step, leaving: &LeavingMember) -> Result<(), ErrorCode> {
        let instance = leaving.group_instance_id.as_deref();
        let id = match instance.and_then(|it| self.instances.get(it)) {
            Some(known) if leaving.member_id.is_empty() => known.clone(),
            _ => leaving.member_id.clone(),
        };
        if !self.forget_pending(step, &id) {
            self.check_member(&id, instance)?;
            step.note_cause(RebalanceCause::Left, &id);
            self.remove(step, &id, ErrorCode::UnknownMemberId);
        }
        Ok(())
    }

    /// Validates an OffsetCommit. Accepts a member of the current generation, also during PreparingRebalance, and a
    /// commit without a generation while the group is empty.
    pub fn check_commit(
        &self,
        step: &mut Step,
        request: &OffsetCommitRequest,
    ) -> Result<(), ErrorCode> {
        if (request.epoch < 0 && self.phase == Phase::Empty)
            || planted!(step, AcceptCommitOfAnyMember)
        {
            return Ok(());
        }
        let instance = request.group_instance_id.as_deref();
        self.check_generation(&request.member_id, instance, request.epoch)?;
        if self.phase == Phase::CompletingRebalance {
            return Err(ErrorCode::RebalanceInProgress);
        }
        self.refresh(step, &request.member_id);
        Ok(())
    }
}
