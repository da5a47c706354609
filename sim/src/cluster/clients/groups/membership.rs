//! The member's side of the group protocols, as in a client library. The application decides when to revoke partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::group::embedded::{self, Assignment, Subscription};
use seedlog_core::ids::PartitionId;

use super::assignor::{Known, assign, by_id, by_name, named_ids};
use crate::cluster::clients::context::Context;
use crate::cluster::clients::errors::first_error;
use crate::cluster::history::metadata::partition_id;
use crate::cluster::report::findings::Verdict;
use crate::cluster::scenario::workload::SHORT_SESSION_MS;

const HEARTBEAT_US: u64 = 150_000;

/// The errors that report a change in a member's state.
pub const OF_MEMBERSHIP: &[ErrorCode] = &[
    ErrorCode::UnknownMemberId,
    ErrorCode::FencedMemberEpoch,
    ErrorCode::StaleMemberEpoch,
    ErrorCode::IllegalGeneration,
    ErrorCode::RebalanceInProgress,
    ErrorCode::MemberIdRequired,
    ErrorCode::GroupIdNotFound,
];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum GroupProtocol {
    /// The classic protocol, in which a member revokes all partitions before it joins.
    #[default]
    Eager,
    /// The classic protocol, in which a member revokes only what it is no longer assigned (KIP-429).
    Cooperative,
    /// The consumer protocol (KIP-848).
    Consumer,
}

#[derive(Clone, Debug, Default)]
pub struct MemberConfig {
    pub group: &'static str,
    pub name: String,
    pub protocol: GroupProtocol,
    pub instance: Option<String>,
    pub topics: Vec<String>,
    /// The regular expression to subscribe with. It matches `topics`.
    pub regex: Option<&'static str>,
    pub assignor: Option<&'static str>,
    pub rebalance_ms: u64,
}

impl MemberConfig {
    pub fn new(
        group: &'static str,
        name: &str,
        protocol: GroupProtocol,
        topic: &str,
    ) -> MemberConfig {
        MemberConfig {
            group,
            name: name.into(),
            protocol,
            topics: vec![topic.into()],
            rebalance_ms: SHORT_SESSION_MS,
            ..MemberConfig::default()
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub enum MemberState {
    #[default]
    Joining,
    /// The member must send SyncGroup. The leader of a classic group holds the assignments of all members here.
    Syncing(Vec<MemberAssignment>),
    Stable,
    /// The member is leaving. The epoch of its last heartbeat is -1, or -2 if a static member will return.
    Leaving(i32),
}

#[derive(Clone, Debug, Default)]
pub struct Membership {
    pub config: MemberConfig,
    pub state: MemberState,
    /// The member id, which is empty until the member joins.
    pub id: String,
    /// The generation, or the member epoch.
    pub epoch: i32,
    /// The owned partitions, each with the time at which the member got it.
    pub owned: BTreeMap<PartitionId, u64>,
    revoking: BTreeSet<PartitionId>,
    must_rejoin: bool,
    /// The number of partitions in the subscribed topics at the last JoinGroup.
    partitions: usize,
    /// A counter in the subscription's user data. A classic rejoin begins a rebalance only if its bytes have changed.
    subscriptions: u64,
    /// The partitions that the last heartbeat has listed. With `None`, the next heartbeat has all fields.
    listed: Option<BTreeSet<PartitionId>>,
    /// Whether a heartbeat that timed out may still arrive, and undo a later one.
    has_missed: bool,
    pub heartbeat_due_us: u64,
    /// What the member knows of the topics, if it does not read the committed metadata.
    pub known: Option<Arc<Known>>,
}

pub fn partition_ids(topics: &[PartitionsById]) -> BTreeSet<PartitionId> {
    let ids = topics.iter().flat_map(|it| {
        let indexes = it.partitions.iter();
        indexes.map(|index| partition_id(it.topic_id, *index))
    });
    ids.collect()
}

impl Membership {
    pub fn new(config: MemberConfig) -> Membership {
        Membership {
            config,
            ..Membership::default()
        }
    }

    /// Returns the member id and the epoch for an offset commit.
    pub fn identity(&self) -> (String, i32) {
        (self.id.clone(), self.epoch)
    }

    pub fn is_classic(&self) -> bool {
        self.config.protocol != GroupProtocol::Consumer
    }

    /// Whether the member must revoke partitions or rejoin.
    pub fn must_rebalance(&self) -> bool {
        self.must_rejoin || !self.revoking.is_empty()
    }

    pub fn revoke_and_rejoin(&mut self) {
        if !self.must_rebalance() {
            return;
        }
        self.owned.retain(|id, _| {
            !self.revoking.contains(id) && self.config.protocol != GroupProtocol::Eager
        });
        self.revoking.clear();
        self.must_rejoin = false;
        self.heartbeat_due_us = 0;
        if self.is_classic() {
            self.state = MemberState::Joining;
        }
    }

    /// Makes the member send the subscription in its config again.
    pub fn resubscribe(&mut self) {
        self.subscriptions += 1;
        self.listed = None;
        self.must_rejoin = self.is_classic();
    }

    pub fn leave(&mut self, will_return: bool) {
        self.lose_partitions();
        let keeps_place = will_return && self.config.instance.is_some();
        self.state = MemberState::Leaving(if keeps_place { -2 } else { -1 });
    }

    fn lose_partitions(&mut self) {
        self.owned.clear();
        self.revoking.clear();
        self.must_rejoin = false;
        self.listed = None;
        self.state = MemberState::Joining;
    }

    fn subscribed(&self, cx: &Context) -> usize {
        let count = |topic: &String| cx.history.metadata.partitions_of(topic).len();
        // A leader assigns the topics of the other members too.
        let known = self.known.as_ref().map(|it| it.values().sum());
        known.unwrap_or_else(|| self.config.topics.iter().map(count).sum())
    }

    /// Returns the next request to the coordinator, if one is due.
    pub fn request(&mut self, cx: &mut Context) -> Option<Request> {
        if self.state == MemberState::Stable && cx.findings.now_us < self.heartbeat_due_us {
            return None;
        }
        self.heartbeat_due_us = cx.findings.now_us + HEARTBEAT_US;
        let group_id = self.config.group.to_string();
        let member_id = self.id.clone();
        let generation_id = self.epoch;
        let group_instance_id = self.config.instance.clone();
        Some(match &self.state {
            _ if !self.is_classic() => self.heartbeat(cx),
            MemberState::Joining => self.join(cx),
            MemberState::Syncing(assignments) => Request::SyncGroup(SyncGroupRequest {
                group_id,
                member_id,
                generation_id,
                group_instance_id,
                assignments: assignments.clone(),
                ..Default::default()
            }),
            MemberState::Stable => Request::Heartbeat(HeartbeatRequest {
                group_id,
                member_id,
                generation_id,
                group_instance_id,
            }),
            MemberState::Leaving(_) => Request::LeaveGroup(LeaveGroupRequest {
                group_id,
                members: vec![LeavingMember {
                    member_id,
                    group_instance_id,
                }],
                ..Default::default()
            }),
        })
    }

    fn heartbeat(&mut self, cx: &mut Context) -> Request {
        let config = &self.config;
        if self.id.is_empty() {
            self.id = format!("{}-{}", config.name, cx.call.number);
        }
        let owned = BTreeSet::from_iter(self.owned.keys().copied());
        let listed = self
            .listed
            .replace(owned.clone())
            .filter(|_| !self.has_missed || cx.draw.chance(2, 3));
        let mut request = ConsumerGroupHeartbeatRequest {
            group_id: config.group.into(),
            member_id: self.id.clone(),
            member_epoch: match self.state {
                MemberState::Leaving(epoch) => epoch,
                _ => self.epoch,
            },
            instance_id: config.instance.clone(),
            owned: (listed.as_ref() != Some(&owned)).then(|| by_id(&owned)),
            names_itself: true,
            ..Default::default()
        };
        if listed.is_none() {
            request.rebalance_timeout_ms = config.rebalance_ms as i32;
            request.topic_names = Some(if config.regex.is_some() {
                Vec::new()
            } else {
                config.topics.clone()
            });
            request.topic_regex = Some(config.regex.unwrap_or_default().into());
            request.server_assignor = config.assignor.map(String::from);
        }
        Request::ConsumerGroupHeartbeat(request)
    }

    fn join(&mut self, cx: &Context) -> Request {
        self.partitions = self.subscribed(cx);
        let subscription = Subscription {
            topics: self.config.topics.clone(),
            user_data: Some(format!("{} {}", self.partitions, self.subscriptions).into()),
            owned: by_name(&self.owned.keys().copied().collect(), &cx.history.metadata),
            generation: self.epoch,
            rack_id: None,
        };
        Request::JoinGroup(JoinGroupRequest {
            group_id: self.config.group.into(),
            session_timeout_ms: SHORT_SESSION_MS as i32,
            rebalance_timeout_ms: self.config.rebalance_ms as i32,
            member_id: self.id.clone(),
            group_instance_id: self.config.instance.clone(),
            protocol_type: embedded::CONSUMER.into(),
            protocols: vec![Protocol {
                name: "roundrobin".into(),
                metadata: embedded::write(&subscription, 3),
            }],
            ..Default::default()
        })
    }

    /// Handles a request whose outcome is unknown.
    pub fn on_no_response(&mut self) {
        self.listed = None;
        self.has_missed = true;
        match self.state {
            MemberState::Joining if !self.is_classic() => self.id.clear(),
            MemberState::Syncing(_) => self.state = MemberState::Joining,
            _ => {}
        }
    }

    /// Handles the coordinator's response to the member's last request, or to a commit.
    pub fn on_response(&mut self, response: &Response, cx: &mut Context) -> Verdict {
        match (response, first_error(response)) {
            (Response::JoinGroup(response), ErrorCode::MemberIdRequired) => {
                self.id.clone_from(&response.member_id)
            }
            (_, ErrorCode::None) => self.succeeded(response, cx),
            (_, ErrorCode::StaleMemberEpoch) => {}
            (Response::JoinGroup(_) | Response::SyncGroup(_), ErrorCode::RebalanceInProgress) => {
                self.state = MemberState::Joining
            }
            (_, ErrorCode::RebalanceInProgress) => self.must_rejoin = true,
            (_, ErrorCode::IllegalGeneration) if self.is_classic() => self.lose_partitions(),
            (_, error) if OF_MEMBERSHIP.contains(&error) => {
                self.lose_partitions();
                self.id.clear();
                self.epoch = 0;
            }
            (_, error) => {
                self.on_no_response();
                cx.allows(error, &[])?;
            }
        }
        Ok(())
    }

    fn succeeded(&mut self, response: &Response, cx: &mut Context) {
        let given = match response {
            Response::ConsumerGroupHeartbeat(response) => {
                self.epoch = response.member_epoch;
                self.state = MemberState::Stable;
                let assignment = response.assignment.as_ref();
                assignment.map(|it| partition_ids(&it.topics))
            }
            Response::JoinGroup(response) => {
                self.id.clone_from(&response.member_id);
                self.epoch = response.generation_id;
                self.state = MemberState::Syncing(assign(
                    response,
                    &cx.history.metadata,
                    self.known.as_deref(),
                ));
                None
            }
            Response::SyncGroup(response) => {
                self.state = MemberState::Stable;
                cx.findings.count("member-synced");
                cx.findings
                    .count_if("cooperative-kept", !self.owned.is_empty());
                let assignment: Assignment =
                    embedded::read(&response.assignment).unwrap_or_default();
                Some(named_ids(&assignment.topics, &cx.history.metadata))
            }
            Response::Heartbeat(_) => {
                self.must_rejoin |= self.partitions != self.subscribed(cx);
                None
            }
            _ => None,
        };
        let Some(given) = given else {
            return;
        };
        let owned = self.owned.keys().copied();
        self.revoking = owned.filter(|it| !given.contains(it)).collect();
        cx.findings
            .count_if("member-revokes", !self.revoking.is_empty());
        for id in given {
            self.owned.entry(id).or_insert(cx.findings.now_us);
        }
    }
}
