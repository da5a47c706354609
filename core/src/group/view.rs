//! Joins a group's hard and soft state, and passes each member's request to the protocol that the group uses.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::classic::{ClassicGroup, Phase, check_join, join_error, sync_error};
use super::consumer::{Draft, Refusal, Subscribed, check_heartbeat};
use super::deadlines::GroupTimer;
use super::embedded::{self, CONSUMER, Subscription};
use super::record::ClassicValue;
use super::share::{self, Assignment, Members, ShareGroup};
use super::state::{ConsumerGroup, Group};
use super::step::Step;
use crate::api::*;
use crate::contract::RebalanceCause;
use crate::error_code::ErrorCode;
use crate::image::Image;
use crate::ledger::Ticket;

/// The soft state of one group.
#[derive(Clone, Debug, Default)]
pub struct SoftState {
    pub(super) classic: Option<Box<ClassicGroup>>,
    pub(super) subscribed: Subscribed,
    pub(super) share: Assignment,
}

impl SoftState {
    /// Estimates the bytes of memory that the soft state takes.
    pub fn memory(&self) -> u64 {
        self.classic.as_ref().map_or(0, |it| it.memory())
            + self.subscribed.memory()
            + self.share.memory()
    }

    /// Drops a classic group that is empty. Returns whether any soft state is left.
    pub fn prune(&mut self) -> bool {
        self.classic.take_if(|it| it.is_empty());
        self.is_used()
    }

    /// Whether there is any soft state to keep.
    pub fn is_used(&self) -> bool {
        self.classic.is_some() || self.subscribed.is_used() || self.share.is_used()
    }
}

/// The topics that a group's members subscribe to.
pub enum SubscribedTopics<'a> {
    /// The group has no members.
    Nothing,
    /// The topics in the subscriptions of a classic group.
    Named(BTreeSet<String>),
    /// The topic names and regular expressions of a consumer group.
    Subscribed(&'a Subscribed, &'a ConsumerGroup),
    /// The subscriptions are not settled yet, or cannot be parsed.
    Unknown,
}

impl SubscribedTopics<'_> {
    /// Whether a member subscribes to this topic, or might.
    pub fn includes(&self, image: &Image, topic: &str) -> bool {
        match self {
            SubscribedTopics::Nothing => false,
            SubscribedTopics::Named(topics) => topics.contains(topic),
            SubscribedTopics::Subscribed(subscribed, group) => {
                subscribed.reads(image, group, topic)
            }
            SubscribedTopics::Unknown => true,
        }
    }
}

/// The hard and soft state of one group id. The group may not exist.
pub struct GroupView<'a> {
    pub(super) hard: Option<&'a Group>,
    pub(super) soft: &'a mut SoftState,
}

impl<'a> GroupView<'a> {
    pub fn exists(&self) -> bool {
        self.hard.is_some() || self.soft.classic.is_some()
    }

    pub fn consumer(&self) -> Option<&'a ConsumerGroup> {
        self.hard?.as_consumer()
    }

    pub fn share(&self) -> Option<&'a ShareGroup> {
        self.hard.map(|it| &it.share).filter(|it| it.exists())
    }

    /// The share group of this id, which is empty if there is none.
    pub fn share_or_new(&self) -> &'a ShareGroup {
        static NEW: ShareGroup = ShareGroup::NEW;
        self.share().unwrap_or(&NEW)
    }

    pub fn share_members(&mut self) -> Members<'_> {
        Members {
            group: self.share_or_new(),
            assignment: &mut self.soft.share,
        }
    }

    /// Checks that this id is a share group's, or may become one.
    fn check_share(&self, step: &Step) -> Result<(), Refusal> {
        if self.exists() && self.share().is_none() {
            Err((ErrorCode::GroupIdNotFound, "a consumer group has this id"))
        } else if !step.image().has_share_groups() {
            Err((
                ErrorCode::CoordinatorNotAvailable,
                "the controller has not enabled share groups yet",
            ))
        } else {
            Ok(())
        }
    }

    /// Handles a request about one share group. Returns `None` for a request of another API.
    pub fn handle_share(&mut self, step: &mut Step, request: &Request) -> Option<Response> {
        let group = self.share_or_new();
        let outcome = match request {
            Request::ShareGroupHeartbeat(it) => share::check_heartbeat(it)
                .and_then(|()| {
                    if it.member_epoch == 0 {
                        self.check_share(step)
                    } else {
                        Ok(())
                    }
                })
                .and_then(|()| self.share_members().heartbeat(step, it))
                .map(Response::ShareGroupHeartbeat),
            Request::AlterShareGroupOffsets(_) | Request::DeleteShareGroupOffsets(_)
                if step.group.is_empty() =>
            {
                Err((ErrorCode::InvalidGroupId, "the group id is empty"))
            }
            Request::AlterShareGroupOffsets(it) => {
                self.check_share(step).and_then(|()| group.reset(step, it))
            }
            Request::DeleteShareGroupOffsets(it) => group.delete_queues(step, it),
            _ => return None,
        };
        Some(outcome.unwrap_or_else(|(error, why)| request.refusal(error, why)))
    }

    fn saved_classic(&self) -> Option<&'a Arc<ClassicValue>> {
        self.hard?.classic.as_ref()
    }

    pub fn has_members(&self) -> bool {
        self.phase() != Phase::Empty
            || self.consumer().is_some_and(|it| !it.members.is_empty())
            || self.share_or_new().has_members()
    }

    /// Returns the protocol type, which is empty for a group that has only ever committed offsets.
    pub fn protocol_type(&self) -> &str {
        match (&self.soft.classic, self.saved_classic()) {
            _ if self.consumer().is_some() => CONSUMER,
            _ if self.share().is_some() => "share",
            (Some(soft), _) => &soft.protocol_type,
            (None, saved) => saved.map_or("", |it| &it.protocol_type),
        }
    }

    /// Whether this is a classic group whose members are joining or syncing.
    pub fn is_rebalancing(&self) -> bool {
        !matches!(self.phase(), Phase::Empty | Phase::Stable)
    }

    pub fn subscribed_topics(&self) -> SubscribedTopics<'_> {
        match (self.consumer(), &self.soft.classic) {
            _ if !self.has_members() => SubscribedTopics::Nothing,
            (Some(group), _) => SubscribedTopics::Subscribed(&self.soft.subscribed, group),
            (None, Some(group)) if group.protocol.is_some() && group.protocol_type == CONSUMER => {
                let protocol = group.protocol.as_deref();
                let offered = group.members.values().map(|it| it.metadata(protocol));
                let all: Option<Vec<Subscription>> =
                    offered.map(|it| embedded::read(&it)).collect();
                all.map_or(SubscribedTopics::Unknown, |all| {
                    SubscribedTopics::Named(all.into_iter().flat_map(|it| it.topics).collect())
                })
            }
            (None, _) => SubscribedTopics::Unknown,
        }
    }

    pub fn draft(&mut self) -> Draft<'_> {
        Draft::new(self.consumer(), &mut self.soft.subscribed)
    }

    /// Rebuilds the soft state from the hard state, with full timeouts. Returns the requests that were parked.
    pub fn load(&mut self, step: &mut Step) -> Vec<Ticket> {
        let before = std::mem::take(self.soft).classic;
        step.cancel_all();
        self.draft().load(step);
        self.share_or_new().load(step);
        let saved = self.saved_classic();
        self.soft.classic = saved.map(|it| ClassicGroup::load(step, it).into());
        let parked = before.iter().flat_map(|it| it.parked());
        parked.map(|(ticket, _)| ticket).collect()
    }

    /// Runs `act` on the consumer group, and then downgrades the group if only classic members are left.
    fn as_consumer<T>(
        &mut self,
        step: &mut Step,
        act: impl FnOnce(&mut Draft, &mut Step) -> T,
    ) -> T {
        let mut draft = self.draft();
        let outcome = act(&mut draft, step);
        if draft.is_all_classic() {
            let value = draft.downgrade(step);
            step.cancel_all();
            *self.soft = SoftState::default();
            self.soft.classic = Some(ClassicGroup::load(step, &value).into());
        }
        outcome
    }

    /// Handles a timer that is due.
    pub fn on_timer(&mut self, step: &mut Step, timer: GroupTimer) {
        if let (Some(_), GroupTimer::Session(id)) = (self.share(), &timer) {
            return self
                .share_members()
                .remove(step, id, RebalanceCause::SessionTimeout);
        }
        match &mut self.soft.classic {
            Some(classic) => classic.on_timer(step, timer),
            None if self.hard.and_then(Group::as_consumer).is_some() => {
                self.as_consumer(step, |it, step| it.on_timer(step, timer))
            }
            None => {}
        }
    }

    /// Handles JoinGroup.
    pub fn join(&mut self, step: &mut Step, request: &JoinGroupRequest) -> Result<(), ErrorCode> {
        check_join(step.settings(), request)?;
        if self.share().is_some() {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        if self.consumer().is_some() && self.has_members() {
            return self.as_consumer(step, |it, step| it.join(step, request));
        }
        if let Some(classic) = &mut self.soft.classic {
            return classic.join(step, request);
        }
        let saved = match self.consumer() {
            _ if !request.member_id.is_empty() => return Err(ErrorCode::UnknownMemberId),
            Some(_) => Some(self.draft().downgrade(step)),
            None => self.saved_classic().cloned(),
        };
        let classic = ClassicGroup::load(step, &saved.unwrap_or_default());
        *self.soft = SoftState::default();
        self.soft.classic.insert(classic.into()).join(step, request)
    }

    /// Handles SyncGroup.
    pub fn sync(&mut self, step: &mut Step, request: &SyncGroupRequest) -> Result<(), ErrorCode> {
        match &mut self.soft.classic {
            Some(classic) => classic.sync(step, request),
            None => self.draft().sync(step, request),
        }
    }

    /// Handles Heartbeat.
    pub fn heartbeat(
        &mut self,
        step: &mut Step,
        request: &HeartbeatRequest,
    ) -> Result<(), ErrorCode> {
        match &self.soft.classic {
            Some(classic) => classic.heartbeat(step, request),
            None => self.draft().classic_heartbeat(step, request),
        }
    }

    /// Handles LeaveGroup.
    pub fn leave(&mut self, step: &mut Step, request: &LeaveGroupRequest) -> Result<(), ErrorCode> {
        let is_consumer = self.consumer().is_some();
        let outcomes = match &mut self.soft.classic {
            Some(classic) => classic.leave(step, &request.members),
            None if is_consumer => {
                self.as_consumer(step, |it, step| it.classic_leave(step, &request.members))
            }
            None => vec![ErrorCode::UnknownMemberId; request.members.len()],
        };
        let outcomes = request.members.iter().zip(outcomes);
        let members = outcomes.map(|(requested, error)| MemberLeft {
            member_id: requested.member_id.clone(),
            group_instance_id: requested.group_instance_id.clone(),
            error,
        });
        step.respond(Response::LeaveGroup(LeaveGroupResponse {
            error: ErrorCode::None,
            members: members.collect(),
        }));
        Ok(())
    }

    /// Handles ConsumerGroupHeartbeat. A member that joins a classic group upgrades it.
    pub fn consumer_heartbeat(
        &mut self,
        step: &mut Step,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<(), Refusal> {
        check_heartbeat(request)?;
        if self.share().is_some() {
            return Err((ErrorCode::GroupIdNotFound, "a share group has this id"));
        }
        // Without a consumer group this yields UNKNOWN_MEMBER_ID. Kafka's GROUP_ID_NOT_FOUND is fatal to a Java client.
        if self.consumer().is_some() || request.member_epoch != 0 {
            return self.as_consumer(step, |it, step| it.heartbeat(step, request));
        }
        let saved = self.saved_classic().filter(|_| self.soft.classic.is_none());
        let idle = saved.map(|it| ClassicGroup::load(step, it));
        let Some(classic) = self.soft.classic.as_deref().or(idle.as_ref()) else {
            return self.draft().heartbeat(step, request);
        };
        let mut draft = Draft::new(None, &mut self.soft.subscribed);
        let joined = draft
            .upgrade(step, classic)
            .and_then(|()| draft.heartbeat(step, request));
        joined.inspect_err(|_| step.records.clear())?;
        step.cancel_all();
        draft.load(step);
        for (ticket, joins) in classic.parked() {
            let error = ErrorCode::RebalanceInProgress;
            let response = if joins {
                join_error(error, "")
            } else {
                sync_error(error)
            };
            step.reply(ticket, response);
        }
        self.soft.classic = None;
        Ok(())
    }
}
