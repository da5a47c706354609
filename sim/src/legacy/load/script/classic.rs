//! A member's side of the classic protocol. It gives up all its partitions before it joins.

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::group::embedded::{self, Assignment, PartitionsByName, Subscription};

use super::member::Member;
use super::process::{Phase, Process};
use super::scene::{Next, REBALANCE_MS, SESSION_MS, Scene, feed_name, feed_named, group_name};
use crate::legacy::check::drill::Deed;

impl Member {
    pub(super) fn classic_request(&mut self, me: &mut Process, scene: &mut Scene) -> Next {
        if me.phase == Phase::Works && me.partitions != scene.history.groups.partitions {
            self.give_up(me, scene);
            me.phase = Phase::Joins;
        }
        let (group_id, member_id, group_instance_id) =
            (group_name(self.group), me.id.clone(), me.instance_id());
        let generation_id = me.epoch;
        let request = match &me.phase {
            Phase::Finds | Phase::Joins => return self.join(me, scene),
            Phase::Syncs(assignments) => Request::SyncGroup(SyncGroupRequest {
                group_id,
                generation_id,
                member_id,
                group_instance_id,
                assignments: assignments.clone(),
                ..Default::default()
            }),
            Phase::Works => Request::Heartbeat(HeartbeatRequest {
                group_id,
                generation_id,
                member_id,
                group_instance_id,
            }),
            Phase::Leaves => Request::LeaveGroup(LeaveGroupRequest {
                group_id,
                members: vec![LeavingMember {
                    member_id,
                    group_instance_id,
                }],
                ..Default::default()
            }),
        };
        Next::Send(request, None)
    }

    fn join(&self, me: &mut Process, scene: &mut Scene) -> Next {
        me.partitions = scene.history.groups.partitions.clone();
        let subscription = Subscription {
            topics: me.topics.iter().copied().map(feed_name).collect(),
            // A join with other bytes than before begins a rebalance.
            user_data: Some(format!("{:?} {}", me.partitions, me.subscriptions).into()),
            generation: me.epoch,
            ..Subscription::default()
        };
        let is_hasty = self.is_hasty() && scene.history.groups.drill.is_some();
        let request = JoinGroupRequest {
            group_id: group_name(self.group),
            session_timeout_ms: SESSION_MS as i32,
            rebalance_timeout_ms: if is_hasty { SESSION_MS } else { REBALANCE_MS } as i32,
            member_id: me.id.clone(),
            group_instance_id: me.instance_id(),
            protocol_type: embedded::CONSUMER.into(),
            protocols: vec![Protocol {
                name: "turns".into(),
                metadata: embedded::write(&subscription, 3),
            }],
            ..Default::default()
        };
        let version = scene
            .choice
            .between(if me.instance.is_some() { 5 } else { 1 }, 9);
        Next::Send(Request::JoinGroup(request), Some((11, version as i16)))
    }

    fn synced(&self, me: &mut Process, told: &SyncGroupResponse, scene: &mut Scene) {
        scene.history.mark("member-synced");
        self.takes_step(scene);
        let is_first = me.synced.0.is_empty();
        me.synced = (me.id.clone(), me.epoch);
        let given = embedded::read::<Assignment>(&told.assignment).unwrap_or_default();
        for row in given.topics {
            let feeds = feed_named(&row.topic).into_iter();
            let feeds = feeds.flat_map(|topic| row.partitions.iter().map(move |it| (topic, *it)));
            me.held.extend(feeds.map(|feed| (feed, scene.at.now_us)));
        }
        (me.phase, me.subscribed_us) = (Phase::Works, Some(scene.at.now_us));
        // A static member that returns gets its old assignment, even if its subscription or a topic has changed since.
        let (generation, partitions) = &self.model(scene).assigned;
        let has_grown = is_first && *generation == me.epoch && *partitions != me.partitions;
        if me.instance.is_some() && (has_grown || (!me.is_as_before && !is_as_subscribed(me))) {
            me.partitions.clear();
        }
        me.is_as_before = true;
    }

    pub(super) fn classic_answered(
        &self,
        me: &mut Process,
        response: &Response,
        scene: &mut Scene,
    ) -> ErrorCode {
        match response {
            Response::JoinGroup(told) => {
                if matches!(told.error, ErrorCode::None | ErrorCode::MemberIdRequired) {
                    me.id = told.member_id.clone();
                }
                if told.error == ErrorCode::None {
                    judge_generation(me, told, scene);
                    // A generation counts once its leader has synced: until then a crash may forget the member.
                    (me.epoch, me.alive_us) = (told.generation_id, None);
                    if !told.members.is_empty() && !told.skip_assignment {
                        self.model(scene).assigned =
                            (me.epoch, scene.history.groups.partitions.clone());
                    }
                    me.phase = match self.does(Deed::SkipsSync, me, scene) {
                        true => Phase::Works,
                        false => Phase::Syncs(assign(told, &scene.history.groups.partitions)),
                    };
                    self.takes_step(scene);
                }
                told.error
            }
            Response::SyncGroup(told) => {
                if told.error == ErrorCode::None {
                    self.synced(me, told, scene);
                }
                told.error
            }
            Response::Heartbeat(told) => {
                if told.error == ErrorCode::None {
                    me.alive_us = (!me.misbehaves).then_some(scene.at.sent_us);
                }
                // Who is told to join again has its partitions until it does.
                if told.error == ErrorCode::RebalanceInProgress {
                    me.revoking = me.held.keys().copied().collect();
                }
                if matches!(told.error, ErrorCode::None | ErrorCode::RebalanceInProgress) {
                    self.stands(me, scene);
                }
                told.error
            }
            Response::LeaveGroup(told) => {
                scene.history.mark("member-left");
                told.members.first().map_or(told.error, |it| it.error)
            }
            _ => ErrorCode::UnknownServerError,
        }
    }
}

/// A member is never told a generation below one that it has synced in.
fn judge_generation(me: &mut Process, told: &JoinGroupResponse, scene: &mut Scene) {
    // A consumer group, which nobody leads, takes in a member whose id it does not know. If this one's
    // session may have ended, the group may be a new one of the same name.
    let is_alive = |at_us| scene.at.now_us - at_us < SESSION_MS * 900;
    if told.leader.is_empty() && !me.alive_us.is_some_and(is_alive) {
        me.synced.1 = 0;
    }
    if me.synced.0 == me.id && told.generation_id < me.synced.1 {
        scene
            .history
            .violate("generation", format!("{told:?} to {me:?}"));
    }
}

/// It has some of each topic that it subscribes to, and nothing else.
fn is_as_subscribed(me: &Process) -> bool {
    std::collections::BTreeSet::from_iter(me.held.keys().map(|it| it.0)) == me.topics
}

/// The leader's decision: each topic's partitions in turn to those who subscribe to it, from one that the generation
/// chooses, so that partitions move at every rebalance.
fn assign(told: &JoinGroupResponse, partitions: &[i32]) -> Vec<MemberAssignment> {
    let members = if told.skip_assignment {
        &[][..]
    } else {
        &told.members
    };
    let subscribes = |member: &JoinedMember, topic| {
        embedded::read::<Subscription>(&member.metadata)
            .is_some_and(|it| it.topics.contains(&feed_name(topic)))
    };
    let decide = |member: &JoinedMember| {
        let rows = partitions.iter().enumerate().filter_map(|(topic, count)| {
            let readers = Vec::from_iter(members.iter().filter(|it| subscribes(it, topic)));
            let place = readers
                .iter()
                .position(|it| it.member_id == member.member_id)?;
            let is_its =
                |index: &i32| (index + told.generation_id) as usize % readers.len() == place;
            Some(PartitionsByName {
                topic: feed_name(topic),
                partitions: (0..*count).filter(is_its).collect(),
            })
        });
        let assignment = Assignment {
            topics: rows.collect(),
            user_data: None,
        };
        MemberAssignment {
            member_id: member.member_id.clone(),
            assignment: embedded::write(&assignment, 3),
        }
    };
    members.iter().map(decide).collect()
}
