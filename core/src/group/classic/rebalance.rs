//! The phase transitions of a classic group, and the timers that drive them.

use super::members::{ClassicGroup, Member, Phase, join_error, pending_bytes, sync_error};
use crate::api::*;
use crate::contract::RebalanceCause;
use crate::error_code::ErrorCode;
use crate::group::deadlines::GroupTimer;
use crate::group::step::Step;

impl ClassicGroup {
    /// Starts a rebalance after members have joined, left or changed, and completes the join phase if it can.
    pub(super) fn rebalance(&mut self, step: &mut Step) {
        match self.phase {
            Phase::Empty if self.members.is_empty() => return,
            Phase::Empty => {
                self.prepare_rebalance(step);
                let delay_ms = step.settings().initial_rebalance_delay_ms;
                if delay_ms > 0 {
                    self.joined_in_delay = Some(false);
                    step.set(GroupTimer::Rebalance, delay_ms);
                }
            }
            Phase::PreparingRebalance => {}
            Phase::CompletingRebalance | Phase::Stable => {
                self.respond_to_syncs(step, |_, _| sync_error(ErrorCode::RebalanceInProgress));
                self.unsynced.clear();
                self.prepare_rebalance(step);
            }
        }
        self.complete_if_joined(step);
    }

    pub(super) fn complete_if_joined(&mut self, step: &mut Step) {
        let all = self.joined == self.members.len()
            || (planted!(step, RebalanceEndsAtTwoMembers) && self.joined > 1);
        let waits = !self.pending.is_empty() || self.joined_in_delay.is_some();
        if self.phase == Phase::PreparingRebalance && all && !waits {
            self.complete_join(step);
        }
    }

    /// Starts a generation with the members that have joined. Absent static members stay until their sessions expire.
    fn complete_join(&mut self, step: &mut Step) {
        assert_eq!(self.phase, Phase::PreparingRebalance);
        let has_syncs = self.members.values().any(|it| it.syncing.is_some());
        assert!(!has_syncs, "a SyncGroup outlives its generation");
        self.joined_in_delay = None;
        let is_late = |it: &&Member| it.joining.is_none() && it.saved.instance_id.is_none();
        let late = self.members.values().filter(is_late);
        for id in Vec::from_iter(late.map(|it| it.saved.member_id.clone())) {
            self.remove(step, &id, ErrorCode::UnknownMemberId);
        }
        let leader = self.leader.iter().filter_map(|id| self.members.get(id));
        let mut candidates = leader.chain(self.members.values());
        let leader = candidates.find(|it| it.joining.is_some());
        self.leader = leader.map(|it| it.saved.member_id.clone());
        if self.leader.is_none() && !self.members.is_empty() {
            // No member has joined, so there is no leader. Keep waiting; a later join ends the wait as usual.
            return step.set(GroupTimer::Rebalance, self.rebalance_ms().max(1_000));
        }
        self.generation = self.generation.checked_add(1).unwrap_or(1);
        self.protocol = self.select_protocol();
        if self.members.is_empty() {
            self.phase = Phase::Empty;
            step.cancel(GroupTimer::Rebalance);
            return self.save(step);
        }
        self.begin_waiting(step, Phase::CompletingRebalance);
        self.unsynced = self.members.keys().cloned().collect();
        // Kafka writes the record only after the leader has synced. A coordinator that loads the old id before then
        // rejects the new id with FENCED_INSTANCE_ID, which is fatal to the client.
        if self.has_unsaved_id && !planted!(step, StaticMemberIdNotStored) {
            self.save(step);
        }
        let members = self.members.iter_mut();
        let joining = members.filter_map(|(id, it)| Some((id.clone(), it.joining.take()?)));
        let joining = Vec::from_iter(joining);
        assert_eq!(joining.len(), self.joined, "joins are miscounted");
        self.joined = 0;
        for (id, ticket) in joining {
            step.reply(ticket, Response::JoinGroup(self.generation_for(&id)));
            self.refresh(step, &id);
        }
    }

    /// Builds this member's JoinGroup response for the current generation. Only the leader gets the member list.
    pub(super) fn generation_for(&self, id: &str) -> JoinGroupResponse {
        let leads = self.leader.as_deref() == Some(id);
        let listed = self.members.values().take_while(|_| leads);
        let members = listed.map(|it| JoinedMember {
            member_id: it.saved.member_id.clone(),
            group_instance_id: it.saved.instance_id.clone(),
            metadata: it.metadata(self.protocol.as_deref()),
        });
        JoinGroupResponse {
            generation_id: self.generation,
            protocol_type: Some(self.protocol_type.clone()),
            protocol_name: self.protocol.clone(),
            leader: self.leader.clone().unwrap_or_default(),
            member_id: id.into(),
            members: members.collect(),
            ..JoinGroupResponse::default()
        }
    }

    pub(super) fn respond_to_syncs(
        &mut self,
        step: &mut Step,
        response: impl Fn(&ClassicGroup, &str) -> Response,
    ) {
        let members = self.members.iter_mut();
        let syncing = members.filter_map(|(id, it)| Some((id.clone(), it.syncing.take()?)));
        for (id, ticket) in Vec::from_iter(syncing) {
            step.reply(ticket, response(self, &id));
            self.refresh(step, &id);
        }
    }

    /// Removes a member, and fails its parked requests with this error.
    pub(super) fn remove(&mut self, step: &mut Step, id: &str, error: ErrorCode) -> Option<Member> {
        let mut member = self.take(id)?;
        if let Some(ticket) = member.joining.take() {
            step.reply(ticket, join_error(error, id));
        }
        if let Some(ticket) = member.syncing.take() {
            step.reply(ticket, sync_error(error));
        }
        self.has_unsaved_id |= member.saved.instance_id.is_some();
        self.unsynced.remove(id);
        step.cancel(GroupTimer::Session(id.into()));
        Some(member)
    }

    /// Removes a pending member id. Returns false if the id was not pending.
    pub(super) fn forget_pending(&mut self, step: &mut Step, id: &str) -> bool {
        let was = self.pending.remove(id);
        if was {
            self.bytes -= pending_bytes(id);
            step.cancel(GroupTimer::Session(id.into()));
        }
        was
    }

    /// Handles a timer that is due.
    pub fn on_timer(&mut self, step: &mut Step, timer: GroupTimer) {
        match timer {
            GroupTimer::Session(id) if self.forget_pending(step, &id) => {
                self.complete_if_joined(step)
            }
            GroupTimer::Session(id) => {
                // A member cannot send heartbeats while its JoinGroup or SyncGroup is parked.
                let waits = |it: &Member| {
                    it.joining.or(it.syncing).is_some() && !planted!(step, SessionExpiresDuringJoin)
                };
                if self.members.get(&id).is_some_and(waits) {
                    self.refresh(step, &id);
                } else if self.remove(step, &id, ErrorCode::UnknownMemberId).is_some() {
                    step.note_cause(RebalanceCause::SessionTimeout, &id);
                    self.rebalance(step);
                }
            }
            GroupTimer::Rebalance if self.phase == Phase::PreparingRebalance => {
                self.stop_waiting(step)
            }
            GroupTimer::Rebalance
                if !self.unsynced.is_empty() && !planted!(step, NoSyncGroupTimeout) =>
            {
                for id in std::mem::take(&mut self.unsynced) {
                    step.note_cause(RebalanceCause::RebalanceTimeout, &id);
                    self.remove(step, &id, ErrorCode::UnknownMemberId);
                }
                self.rebalance(step);
            }
            GroupTimer::Rebalance | GroupTimer::Revocation(_) | GroupTimer::Patterns => {}
        }
    }

    /// Ends the join phase, or restarts the initial delay while members keep joining, up to the timeout (KIP-134).
    fn stop_waiting(&mut self, step: &mut Step) {
        let waited_ms = step.context.now.millis_since(self.since);
        let left_ms = self.rebalance_ms().saturating_sub(waited_ms);
        if self.joined_in_delay != Some(true) || left_ms == 0 {
            return self.complete_join(step);
        }
        self.joined_in_delay = Some(false);
        let delay_ms = step.settings().initial_rebalance_delay_ms;
        step.set(GroupTimer::Rebalance, left_ms.min(delay_ms));
    }
}
