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
    /// Bytes of memory, near enough.
    pub fn memory(&self) -> u64 {
        self.classic.as_ref().map_or(0, |it| it.memory()) + self.subscribed.memory()
    }

    /// Drop what is over. False if nothing is left.
    pub fn prune(&mut self) -> bool {
        self.classic.take_if(|it| it.is_over());
        self.is_used()
    }

    /// It holds something.
    pub fn is_used(&self) -> bool {
        self.classic.is_some() || self.subscribed.is_used()
    }
}

/// What the members of a group read.
pub enum Reading<'a> {
    /// It has none.
    Nothing,
    /// These topics.
    Named(BTreeSet<String>),
    /// What their subscriptions say.
    Subscribed(&'a Subscribed, &'a ConsumerGroup),
    /// That cannot be told now, or not from their bytes.
    Unknown,
}

impl Reading<'_> {
    /// They read this topic, or may.
    pub fn includes(&self, image: &Image, topic: &str) -> bool {
        match self {
            Reading::Nothing => false,
            Reading::Named(topics) => topics.contains(topic),
            Reading::Subscribed(subscribed, group) => subscribed.reads(image, group, topic),
            Reading::Unknown => true,
        }
    }
}

/// A group, or the place of one.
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

    /// Empty for a group that has only ever committed offsets.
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

    /// It is a classic group whose members are joining or syncing.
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

    /// Make the soft state anew from the hard one, with full timeouts. Returns what was parked.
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

    /// Have the consumer group do something. It is a classic one afterwards if only such members are left.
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

    /// One of its timers is due.
    pub fn due(&mut self, step: &mut Step, due: Due) {
        match &mut self.live.classic {
            Some(classic) => classic.due(step, due),
            None if self.hard.and_then(Group::as_consumer).is_some() => {
                self.as_consumer(step, |it, step| it.due(step, due))
            }
            None => {}
        }
    }

    /// JoinGroup.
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

    /// SyncGroup.
    pub fn sync(&mut self, step: &mut Step, request: &SyncGroupRequest) -> Result<(), ErrorCode> {
        match &mut self.live.classic {
            Some(classic) => classic.sync(step, request),
            None => self.draft().sync(step, request),
        }
    }

    /// Heartbeat.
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

    /// LeaveGroup.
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

    /// ConsumerGroupHeartbeat.
    pub fn consumer_heartbeat(
        &mut self,
        step: &mut Step,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<(), Refusal> {
        check_heartbeat(request)?;
        // Kafka says GROUP_ID_NOT_FOUND where there is no consumer group, which ends a Java client for good.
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
