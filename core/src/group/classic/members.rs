//! The state of a classic group and its members, and its conversion to and from the group's record.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

use crate::api::*;
use crate::codec::Wire;
use crate::config::Settings;
use crate::contract::RebalanceCause;
use crate::error_code::ErrorCode;
use crate::group::deadlines::GroupTimer;
use crate::group::record::{Change, ClassicMember, ClassicValue};
use crate::group::state::KEY_BYTES;
use crate::group::step::{Step, millis};
use crate::ledger::Ticket;
use crate::time::Instant;

/// The most protocols that a member may offer. Clients have a handful, and each is compared with the other members'.
const PROTOCOLS_MAX: usize = 64;

/// The bytes of memory charged for a member, apart from its strings: its map entries and its timer.
const MEMBER_BYTES: u64 = 4 * KEY_BYTES;

/// Returns the bytes of memory charged for a pending member id, until a client joins with it.
pub(super) fn pending_bytes(id: &str) -> u64 {
    MEMBER_BYTES + 3 * id.len() as u64
}

/// Kafka's states of a classic group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    #[default]
    Empty,
    PreparingRebalance,
    CompletingRebalance,
    Stable,
}

#[derive(Clone, Debug, Default)]
pub struct Member {
    /// The member's fields in the group's record, without the subscription.
    pub(in crate::group) saved: ClassicMember,
    /// The offered protocols, each name once. After a load only the chosen one is known.
    pub(in crate::group) protocols: Vec<Protocol>,
    /// The member's parked JoinGroup and SyncGroup.
    pub(super) joining: Option<Ticket>,
    pub(super) syncing: Option<Ticket>,
    /// The member has joined without an id, and has since neither synced nor joined a later rebalance.
    pub(super) may_lack_id: bool,
}

impl Member {
    /// Returns the member's metadata for this protocol.
    pub fn metadata(&self, protocol: Option<&str>) -> Bytes {
        let is_named = |it: &&Protocol| Some(&it.name[..]) == protocol;
        let offered = self.protocols.iter().find(is_named);
        offered.map(|it| it.metadata.clone()).unwrap_or_default()
    }

    pub(super) fn bytes(&self) -> u64 {
        MEMBER_BYTES + 2 * self.saved.heap_bytes() + 2 * self.protocols.heap_bytes()
    }
}

/// The soft state of a classic group, which exists while the group has members or pending member ids.
#[derive(Clone, Debug, Default)]
pub struct ClassicGroup {
    pub(in crate::group) phase: Phase,
    pub(in crate::group) generation: i32,
    pub(in crate::group) protocol_type: String,
    pub(in crate::group) protocol: Option<String>,
    pub(in crate::group) members: BTreeMap<String, Member>,
    pub(super) leader: Option<String>,
    /// The time since which the group has waited for members to join or to sync.
    pub(super) since: Instant,
    /// The member ids, by instance id.
    pub(super) instances: BTreeMap<String, String>,
    /// The member ids that were handed out, and with which no client has joined yet (KIP-394).
    pub(super) pending: BTreeSet<String>,
    /// The number of members that offer each protocol, and the number with a parked JoinGroup.
    offered: BTreeMap<String, usize>,
    pub(super) joined: usize,
    /// The members that have not synced in this generation.
    pub(super) unsynced: BTreeSet<String>,
    /// `Some` during the initial rebalance delay: whether a member has joined since the delay last began.
    pub(super) joined_in_delay: Option<bool>,
    /// Whether the record may list a static member under a removed id. If that member has returned, it has a new id.
    pub(super) has_unsaved_id: bool,
    pub(super) bytes: u64,
}

impl ClassicGroup {
    /// Rebuilds the group from its record, with full timeouts.
    pub fn load(step: &mut Step, value: &ClassicValue) -> ClassicGroup {
        let mut group = ClassicGroup {
            generation: planted!(step, LoadForgetsGeneration => 0, else value.generation),
            protocol_type: value.protocol_type.clone(),
            protocol: value.protocol.clone(),
            leader: value.leader.clone(),
            ..ClassicGroup::default()
        };
        for saved in &value.members {
            let chosen = Protocol {
                name: value.protocol.clone().unwrap_or_default(),
                metadata: saved.subscription.clone(),
            };
            let saved = ClassicMember {
                subscription: Bytes::new(),
                ..saved.clone()
            };
            if !planted!(step, LoadedMembersHaveNoSession) {
                step.set_session(&saved.member_id, saved.session_ms);
            }
            group.insert(Member {
                saved,
                protocols: vec![chosen],
                ..Member::default()
            });
            group.phase = Phase::Stable;
        }
        if group.phase == Phase::Stable && group.leader.is_none() {
            step.note_cause(RebalanceCause::Loaded, "");
            group.prepare_rebalance(step);
        }
        group
    }

    /// Writes the group's record. Unless the group is stable the record has no leader, so a load starts a rebalance.
    pub(super) fn save(&mut self, step: &mut Step) {
        let members = self.members.values().map(|member| ClassicMember {
            subscription: member.metadata(self.protocol.as_deref()),
            ..member.saved.clone()
        });
        let is_stable =
            self.phase == Phase::Stable || planted!(step, UnsyncedGenerationLoadsStable);
        step.write(Change::Classic(Some(Arc::new(ClassicValue {
            protocol_type: self.protocol_type.clone(),
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.clone().filter(|_| is_stable),
            since_ms: step.wall_ms(),
            members: members.collect(),
        }))));
        self.has_unsaved_id = false;
    }

    /// Begins a rebalance, and reports it.
    pub(super) fn prepare_rebalance(&mut self, step: &mut Step) {
        step.report_rebalance(self.generation.checked_add(1).unwrap_or(1));
        self.begin_waiting(step, Phase::PreparingRebalance);
    }

    /// Enters a phase that waits for members to join or to sync, for the longest of their rebalance timeouts.
    pub(super) fn begin_waiting(&mut self, step: &mut Step, phase: Phase) {
        (self.phase, self.since) = (phase, step.context.now);
        step.set(GroupTimer::Rebalance, self.rebalance_ms());
    }

    pub(super) fn rebalance_ms(&self) -> u64 {
        let timeouts = self.members.values().map(|it| it.saved.rebalance_ms);
        timeouts.max().map_or(0, millis)
    }

    pub(super) fn insert(&mut self, member: Member) {
        let id = member.saved.member_id.clone();
        for protocol in &member.protocols {
            *self.offered.entry(protocol.name.clone()).or_default() += 1;
        }
        self.instances
            .extend(member.saved.instance_id.clone().map(|it| (it, id.clone())));
        self.joined += usize::from(member.joining.is_some());
        self.bytes += member.bytes();
        self.members.insert(id, member);
    }

    pub(super) fn take(&mut self, id: &str) -> Option<Member> {
        let member = self.members.remove(id)?;
        for protocol in &member.protocols {
            match self.offered.get_mut(&protocol.name) {
                Some(count @ 2..) => *count -= 1,
                _ => drop(self.offered.remove(&protocol.name)),
            }
        }
        if let Some(instance_id) = &member.saved.instance_id {
            self.instances.remove(instance_id);
        }
        self.joined -= usize::from(member.joining.is_some());
        self.bytes -= member.bytes();
        Some(member)
    }

    /// Whether all members offer this protocol.
    pub(super) fn all_offer(&self, protocol: &str) -> bool {
        self.offered.get(protocol).copied().unwrap_or(0) == self.members.len()
    }

    /// Selects the protocol that most members prefer, among those that all members offer.
    pub(super) fn select_protocol(&self) -> Option<String> {
        let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
        for member in self.members.values() {
            if let Some(first) = member.protocols.iter().find(|it| self.all_offer(&it.name)) {
                *votes.entry(&first.name).or_default() += 1;
            }
        }
        let (winner, _) = votes.into_iter().max_by_key(|(_, votes)| *votes)?;
        Some(winner.into())
    }

    /// Validates that the member exists, and that the instance id, if any, belongs to it.
    pub fn check_member(&self, id: &str, instance_id: Option<&str>) -> Result<&Member, ErrorCode> {
        match instance_id.map(|it| self.instances.get(it)) {
            Some(None) => Err(ErrorCode::UnknownMemberId),
            Some(Some(known)) if known != id => Err(ErrorCode::FencedInstanceId),
            _ => self.members.get(id).ok_or(ErrorCode::UnknownMemberId),
        }
    }

    /// Restarts the member's session timeout, after a request from the member or a response to it.
    pub fn refresh(&self, step: &mut Step, id: &str) {
        if let Some(member) = self.members.get(id) {
            step.set_session(id, member.saved.session_ms);
        }
    }

    /// Whether the soft state can be dropped, because it holds nothing that the record lacks.
    pub fn is_empty(&self) -> bool {
        self.phase == Phase::Empty && self.pending.is_empty()
    }

    /// Estimates the bytes of memory that the group takes.
    pub fn memory(&self) -> u64 {
        let names = self.protocol_type.len() + self.protocol.as_ref().map_or(0, String::len);
        4 * MEMBER_BYTES + self.bytes + names as u64
    }

    /// Returns the parked requests, and for each whether it is a JoinGroup.
    pub fn parked(&self) -> impl Iterator<Item = (Ticket, bool)> + '_ {
        let each = self
            .members
            .values()
            .flat_map(|it| [it.joining.zip(Some(true)), it.syncing.zip(Some(false))]);
        each.flatten()
    }

    /// Explains why this member delays the rebalance. Returns an empty string if it does not.
    pub fn delay_reason(&self, member: &Member, now: Instant) -> String {
        let what = match self.phase {
            Phase::PreparingRebalance if member.joining.is_none() => "joined",
            _ if self.unsynced.contains(&member.saved.member_id) => "synced",
            _ => return String::new(),
        };
        format!("has not {what} for {} ms", now.millis_since(self.since))
    }
}

/// Validates the fields of a JoinGroup that do not depend on its group.
pub fn check_join(settings: &Settings, request: &JoinGroupRequest) -> Result<(), ErrorCode> {
    let session_ms = millis(request.session_timeout_ms);
    if !(settings.min_session_ms..=settings.max_session_ms).contains(&session_ms) {
        return Err(ErrorCode::InvalidSessionTimeout);
    }
    if request.protocol_type.is_empty() || !(1..=PROTOCOLS_MAX).contains(&request.protocols.len()) {
        return Err(ErrorCode::InconsistentGroupProtocol);
    }
    Ok(())
}

/// Checks the protocol type and name of a SyncGroup, where it has them, against the group's.
pub fn check_protocol(
    request: &SyncGroupRequest,
    protocol_type: &str,
    protocol: Option<&str>,
) -> Result<(), ErrorCode> {
    match (&request.protocol_type, request.protocol_name.as_deref()) {
        (Some(it), _) if it != protocol_type => Err(ErrorCode::InconsistentGroupProtocol),
        (_, name @ Some(_)) if name != protocol => Err(ErrorCode::InconsistentGroupProtocol),
        _ => Ok(()),
    }
}

/// Builds a JoinGroup response with this error.
pub fn join_error(error: ErrorCode, member_id: &str) -> Response {
    Response::JoinGroup(JoinGroupResponse {
        error,
        member_id: member_id.into(),
        ..JoinGroupResponse::default()
    })
}

/// Builds a SyncGroup response with this error.
pub fn sync_error(error: ErrorCode) -> Response {
    Response::SyncGroup(SyncGroupResponse {
        error,
        ..SyncGroupResponse::default()
    })
}
