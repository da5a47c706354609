//! Joins a group's hard and soft state, and passes each member's request to the protocol that the group uses.

use std::collections::BTreeSet;

use super::classic::{check_join, joined_with, synced_with, ClassicGroup, Phase};
use super::consumer::{check_heartbeat, Draft, Refusal, Subscribed};
use super::deadlines::Due;
use super::embedded::{self, Subscription, CONSUMER};
use super::state::{ConsumerGroup, Group};
use super::step::Step;
use crate::api::*;
use crate::error_code::ErrorCode;
use crate::image::Image;
use crate::ledger::Ticket;

/// The soft state of one group.
#[derive(Clone, Debug, Default)]
pub struct Live {
    pub(super) classic: Option<Box<ClassicGroup>>,
    pub(super) subscribed: Subscribed,
}

impl Live {
    /// Estimates the bytes of memory that the soft state takes.
    pub fn memory(&self) -> u64 {
        self.classic.as_ref().map_or(0, |it| it.memory()) + self.subscribed.memory()
    }

    /// Drops a classic group that is empty. Returns whether any soft state is left.
    pub fn prune(&mut self) -> bool {
        self.classic.take_if(|it| it.is_over());
        self.is_used()
    }

    /// Whether there is any soft state to keep.
    pub fn is_used(&self) -> bool {
        self.classic.is_some() || self.subscribed.is_used()
    }
}

/// The topics that a group's members subscribe to.
pub enum Reading<'a> {
    /// The group has no members.
    Nothing,
    /// The topics in the subscriptions of a classic group.
    Named(BTreeSet<String>),
    /// The topic names and regular expressions of a consumer group.
    Subscribed(&'a Subscribed, &'a ConsumerGroup),
    /// The subscriptions are not settled yet, or cannot be parsed.
    Unknown,
}

impl Reading<'_> {
    /// Whether a member subscribes to this topic, or might.
    pub fn includes(&self, image: &Image, topic: &str) -> bool {
        match self {
            Reading::Nothing => false,
            Reading::Named(topics) => topics.contains(topic),
            Reading::Subscribed(subscribed, group) => subscribed.reads(image, group, topic),
            Reading::Unknown => true,
        }
    }
}

/// The hard and soft state of one group id. The group may not exist.
pub struct GroupView<'a> {
    pub(super) hard: Option<&'a Group>,
    pub(super) live: &'a mut Live,
}

impl<'a> GroupView<'a> {
    pub fn exists(&self) -> bool {
        self.hard.is_some() || self.live.classic.is_some()
    }

    pub fn consumer(&self) -> Option<&'a ConsumerGroup> {
        self.hard?.as_consumer()
    }

    pub fn has_members(&self) -> bool {
        let classic = self
            .live
            .classic
            .as_ref()
            .is_some_and(|it| it.phase != Phase::Empty);
        classic || self.consumer().is_some_and(|it| !it.members.is_empty())
    }

    /// Returns the protocol type, which is empty for a group that has only ever committed offsets.
    pub fn protocol_type(&self) -> &str {
        match (
            &self.live.classic,
            self.hard.and_then(|it| it.classic.as_ref()),
        ) {
            _ if self.consumer().is_some() => CONSUMER,
            (Some(live), _) => &live.protocol_type,
            (None, saved) => saved.map_or("", |it| &it.protocol_type),
        }
    }

    /// Whether this is a classic group whose members are joining or syncing.
    pub fn is_rebalancing(&self) -> bool {
        let classic = self.live.classic.as_ref();
        classic.is_some_and(|it| !matches!(it.phase, Phase::Empty | Phase::Stable))
    }

    pub fn reading(&self) -> Reading<'_> {
        match (self.consumer(), &self.live.classic) {
            _ if !self.has_members() => Reading::Nothing,
            (Some(group), _) => Reading::Subscribed(&self.live.subscribed, group),
            (None, Some(group)) if group.protocol.is_some() && group.protocol_type == CONSUMER => {
                let offered = group
                    .members
                    .values()
                    .map(|it| it.metadata(group.protocol.as_deref()));
                let all: Option<Vec<Subscription>> =
                    offered.map(|it| embedded::read(&it)).collect();
                all.map_or(Reading::Unknown, |all| {
                    Reading::Named(all.into_iter().flat_map(|it| it.topics).collect())
                })
            }
            (None, _) => Reading::Unknown,
        }
    }

    pub fn draft(&mut self) -> Draft<'_> {
        Draft::new(self.consumer(), &mut self.live.subscribed)
    }

    /// Rebuilds the soft state from the hard state, with full timeouts. Returns the requests that were parked.
    pub fn load(&mut self, step: &mut Step) -> Vec<Ticket> {
        let before = std::mem::take(self.live).classic;
        step.cancel_all();
        self.draft().load(step);
        let saved = self.hard.and_then(|it| it.classic.as_ref());
        self.live.classic = saved.map(|it| ClassicGroup::load(step, it).into());
        before
            .iter()
            .flat_map(|it| it.parked())
            .map(|(ticket, _)| ticket)
            .collect()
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
            let classic = Some(ClassicGroup::load(step, &value).into());
            *self.live = Live {
                classic,
                ..Live::default()
            };
        }
        outcome
    }

    /// Handles a timer that is due.
    pub fn due(&mut self, step: &mut Step, due: Due) {
        match &mut self.live.classic {
            Some(classic) => classic.due(step, due),
            None if self.hard.and_then(Group::as_consumer).is_some() => {
                self.as_consumer(step, |it, step| it.due(step, due))
            }
            None => {}
        }
    }

    /// Handles JoinGroup.
    pub fn join(&mut self, step: &mut Step, request: &JoinGroupRequest) -> Result<(), ErrorCode> {
        check_join(step.settings(), request)?;
        if self.consumer().is_some() && self.has_members() {
            return self.as_consumer(step, |it, step| it.join(step, request));
        }
        if let Some(classic) = &mut self.live.classic {
            return classic.join(step, request);
        }
        let saved = match self.consumer() {
            _ if !request.member_id.is_empty() => return Err(ErrorCode::UnknownMemberId),
            Some(_) => Some(self.draft().downgrade(step)),
            None => self.hard.and_then(|it| it.classic.clone()),
        };
        let classic = ClassicGroup::load(step, &saved.unwrap_or_default());
        *self.live = Live::default();
        self.live.classic.insert(classic.into()).join(step, request)
    }

    /// Handles SyncGroup.
    pub fn sync(&mut self, step: &mut Step, request: &SyncGroupRequest) -> Result<(), ErrorCode> {
        match &mut self.live.classic {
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
        match &self.live.classic {
            Some(classic) => classic.heartbeat(step, request),
            None => self.draft().classic_heartbeat(step, request),
        }
    }

    /// Handles LeaveGroup.
    pub fn leave(&mut self, step: &mut Step, request: &LeaveGroupRequest) -> Result<(), ErrorCode> {
        let is_consumer = self.consumer().is_some();
        let outcomes = match &mut self.live.classic {
            Some(classic) => classic.leave(step, &request.members),
            None if is_consumer => {
                self.as_consumer(step, |it, step| it.classic_leave(step, &request.members))
            }
            None => vec![ErrorCode::UnknownMemberId; request.members.len()],
        };
        let members = request
            .members
            .iter()
            .zip(outcomes)
            .map(|(asked, error)| MemberLeft {
                member_id: asked.member_id.clone(),
                group_instance_id: asked.group_instance_id.clone(),
                error,
            });
        step.answer(Response::LeaveGroup(LeaveGroupResponse {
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
        // Without a consumer group this yields UNKNOWN_MEMBER_ID. Kafka's GROUP_ID_NOT_FOUND is fatal to a Java client.
        if self.consumer().is_some() || request.member_epoch != 0 {
            return self.as_consumer(step, |it, step| it.heartbeat(step, request));
        }
        let saved = self
            .hard
            .and_then(|it| it.classic.as_ref())
            .filter(|_| self.live.classic.is_none());
        let idle = saved.map(|it| ClassicGroup::load(step, it));
        let Some(classic) = self.live.classic.as_deref().or(idle.as_ref()) else {
            return self.draft().heartbeat(step, request);
        };
        let mut draft = Draft::new(None, &mut self.live.subscribed);
        let joined = draft
            .upgrade(step, classic)
            .and_then(|()| draft.heartbeat(step, request));
        joined.inspect_err(|_| step.records.clear())?;
        step.cancel_all();
        draft.load(step);
        for (ticket, joins) in classic.parked() {
            let error = ErrorCode::RebalanceInProgress;
            step.reply(
                ticket,
                if joins {
                    joined_with(error, "")
                } else {
                    synced_with(error)
                },
            );
        }
        self.live.classic = None;
        Ok(())
    }
}
