//! A copier's side of its group, in either protocol. It heartbeats between transactions only, so a stall makes a zombie.

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::group::embedded::{self, Assignment, PartitionsByName, Subscription};
use seedlog_core::ids::Uuid;

use crate::cluster::clients::scene::unasked;
use crate::cluster::findings::Violation;
use crate::cluster::workload::{COPIER_SESSION_MS, TRANSACTION_GROUPS};

const HEARTBEAT_US: u64 = 200_000;
/// The errors that tell a member where it stands.
pub const OF_MEMBERSHIP: &[ErrorCode] = &[
    ErrorCode::UnknownMemberId,
    ErrorCode::FencedMemberEpoch,
    ErrorCode::IllegalGeneration,
    ErrorCode::RebalanceInProgress,
    ErrorCode::MemberIdRequired,
];

#[derive(Clone, Debug, Default, PartialEq)]
enum State {
    #[default]
    Joining,
    /// With the assignments of all members, if it is the leader of a classic group.
    Syncing(Vec<MemberAssignment>),
    Stable,
}

#[derive(Clone, Default)]
pub struct Member {
    pub group: &'static str,
    is_classic: bool,
    name: String,
    /// The topic that it subscribes to, with its id and its number of partitions.
    pub topic: (String, Uuid, usize),
    state: State,
    /// Empty until it is in the group.
    id: String,
    /// Its generation, or its member epoch.
    epoch: i32,
    pub assigned: Vec<i32>,
    joins: u64,
    heartbeat_due_us: u64,
}

impl Member {
    pub fn new(name: &str, topic: &str, is_classic: bool) -> Member {
        Member {
            group: TRANSACTION_GROUPS[1 + usize::from(is_classic)],
            is_classic,
            name: name.into(),
            topic: (topic.into(), Uuid::default(), 0),
            ..Member::default()
        }
    }

    /// What a TxnOffsetCommit names.
    pub fn identity(&self) -> (String, i32) {
        (self.id.clone(), self.epoch)
    }

    /// Its next request to the coordinator, if one is due.
    pub fn request(&mut self, now_us: u64) -> Option<Request> {
        if self.state == State::Stable && now_us < self.heartbeat_due_us {
            return None;
        }
        let (group_id, member_id) = (self.group.to_string(), self.id.clone());
        Some(match &self.state {
            _ if !self.is_classic => self.heartbeat(),
            State::Joining => self.join(),
            State::Syncing(assignments) => Request::SyncGroup(SyncGroupRequest {
                group_id,
                member_id,
                generation_id: self.epoch,
                assignments: assignments.clone(),
                ..Default::default()
            }),
            State::Stable => Request::Heartbeat(HeartbeatRequest {
                group_id,
                member_id,
                generation_id: self.epoch,
                ..Default::default()
            }),
        })
    }

    fn heartbeat(&mut self) -> Request {
        if self.id.is_empty() {
            self.joins += 1;
            self.id = format!("{}-{}", self.name, self.joins);
        }
        let owned = PartitionsById {
            topic_id: self.topic.1,
            partitions: self.assigned.clone(),
        };
        Request::ConsumerGroupHeartbeat(ConsumerGroupHeartbeatRequest {
            group_id: self.group.into(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            rebalance_timeout_ms: COPIER_SESSION_MS as i32,
            topic_names: Some(vec![self.topic.0.clone()]),
            owned: Some(Vec::from_iter((!self.assigned.is_empty()).then_some(owned))),
            names_itself: true,
            ..Default::default()
        })
    }

    fn join(&self) -> Request {
        let subscription = Subscription {
            topics: vec![self.topic.0.clone()],
            ..Subscription::default()
        };
        Request::JoinGroup(JoinGroupRequest {
            group_id: self.group.into(),
            session_timeout_ms: COPIER_SESSION_MS as i32,
            rebalance_timeout_ms: COPIER_SESSION_MS as i32,
            member_id: self.id.clone(),
            protocol_type: embedded::CONSUMER.into(),
            protocols: vec![Protocol {
                name: "roundrobin".into(),
                metadata: embedded::write(&subscription, 3),
            }],
            ..Default::default()
        })
    }

    /// The partitions go to the members in turn, from one that the generation chooses.
    fn assign(&self, told: &JoinGroupResponse) -> Vec<MemberAssignment> {
        let of_member = |(place, member): (usize, &JoinedMember)| {
            let is_its =
                |it: &i32| (it + told.generation_id) as usize % told.members.len() == place;
            let topics = vec![PartitionsByName {
                topic: self.topic.0.clone(),
                partitions: (0..self.topic.2 as i32).filter(is_its).collect(),
            }];
            let user_data = None;
            MemberAssignment {
                member_id: member.member_id.clone(),
                assignment: embedded::write(&Assignment { topics, user_data }, 3),
            }
        };
        told.members.iter().enumerate().map(of_member).collect()
    }

    /// Takes the coordinator's response, and returns its error.
    pub fn hear(&mut self, response: &Response, now_us: u64) -> Result<ErrorCode, Violation> {
        let error = match response {
            Response::ConsumerGroupHeartbeat(it) => it.error,
            Response::JoinGroup(it) => it.error,
            Response::SyncGroup(it) => it.error,
            Response::Heartbeat(it) => it.error,
            other => return Err(unasked(other)),
        };
        match (response, error) {
            (Response::JoinGroup(told), ErrorCode::MemberIdRequired) => {
                self.id.clone_from(&told.member_id)
            }
            (_, ErrorCode::None) => self.succeeded(response, now_us),
            (_, ErrorCode::RebalanceInProgress) => self.rejoin(),
            _ if OF_MEMBERSHIP.contains(&error) => {
                self.rejoin();
                (self.id, self.epoch) = (String::new(), 0);
            }
            _ => {}
        }
        Ok(error)
    }

    fn rejoin(&mut self) {
        (self.state, self.assigned) = (State::Joining, Vec::new());
    }

    fn succeeded(&mut self, response: &Response, now_us: u64) {
        (self.state, self.heartbeat_due_us) = (State::Stable, now_us + HEARTBEAT_US);
        match response {
            Response::ConsumerGroupHeartbeat(told) => {
                self.epoch = told.member_epoch;
                let Some(assignment) = &told.assignment else {
                    return;
                };
                let topics = assignment.topics.iter();
                let assigned = Vec::from_iter(topics.flat_map(|it| &it.partitions).copied());
                // The coordinator waits to hear that revoked partitions are free.
                if std::mem::replace(&mut self.assigned, assigned) != self.assigned {
                    self.heartbeat_due_us = 0;
                }
            }
            Response::JoinGroup(told) => {
                (self.id, self.epoch) = (told.member_id.clone(), told.generation_id);
                self.state = State::Syncing(self.assign(told));
            }
            Response::SyncGroup(told) => {
                let given = embedded::read::<Assignment>(&told.assignment).unwrap_or_default();
                self.assigned = given
                    .topics
                    .into_iter()
                    .flat_map(|it| it.partitions)
                    .collect();
            }
            _ => {}
        }
    }
}
