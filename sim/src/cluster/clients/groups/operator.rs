//! The operator of the standard groups. During the faults, it deletes their offsets and changes their topics. Then it
//! runs drills: it orders a change of members or topics, and requires the groups to become stable again.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;
use seedlog_net::consumer::topic_ref;

use super::{FEEDS, commit, fetch_offsets};
use crate::choices::Choices;
use crate::cluster::clients::context::{Context, Outgoing, Routes, Script};
use crate::cluster::clients::errors::first_error;
use crate::cluster::history::Phase;
use crate::cluster::history::drills::{Action, Drill, MEMBER_GROUPS, SLOTS};
use crate::cluster::report::excuses::Excuse;
use crate::cluster::report::findings::{Verdict, Violation, require};
use crate::cluster::scenario::plan::Kind;
use crate::cluster::scenario::workload::{SHORT_SESSION_MS, TopicPlan};

/// A group without members. The operator commits offsets of `OWN_TOPIC` to it, and deletes and recreates that topic.
const OWN_GROUP: &str = "g2";
const OWN_TOPIC: &str = "topic-own";
const PARTITIONS_MAX: usize = 6;
/// The time after its last change within which a group must be stable.
const STABLE_WITHIN_US: u64 = 10_000_000;
/// The time until the ids of dead processes are gone. They stay for a session timeout, and then cause a rebalance.
const SETTLES_US: u64 = SHORT_SESSION_MS * 1_500;
/// The deadline for reassigning a member's partitions once the coordinator knows it is gone: less than a session.
const HANDOVER_US: u64 = SHORT_SESSION_MS * 900;

#[derive(Clone, Default)]
pub struct GroupOperator {
    coordinators: BTreeMap<String, NodeId>,
    /// The request that changes a topic, until it is acknowledged.
    change: Option<Request>,
    wakes_us: u64,
    is_done: bool,
}

fn create(name: &str, cx: &Context) -> Request {
    TopicPlan::new(name, 3, cx.plan.holders().min(3), &[]).request()
}

fn grow(cx: &mut Context) -> Option<Request> {
    let name = cx.draw.pick(&FEEDS[..2]);
    let count = cx.history.metadata.partitions_of(name).len();
    let topics = vec![TopicGrowth {
        name: name.into(),
        total: count as i32 + 1,
        assignments: None,
    }];
    (count < PARTITIONS_MAX).then_some(Request::CreatePartitions(CreatePartitionsRequest {
        topics,
        timeout_ms: 1_000,
        validate_only: false,
    }))
}

/// Picks an action for one or two members. At least one member stays in the group.
fn draw_orders(absent: &BTreeSet<usize>, draw: &mut Choices) -> BTreeMap<usize, Action> {
    use Action::*;
    let actions = [
        Leaves,
        Leaves,
        Dies,
        Restarts,
        Restarts,
        Freezes,
        Resubscribes,
        Lingers,
        HoldsOn,
        SkipsSync,
    ];
    let mut staying = SLOTS - absent.len();
    let slots = (draw.below(SLOTS as u64) as usize..).take(draw.between(1, 2) as usize);
    slots
        .map(|it| {
            let action = if absent.contains(&(it % SLOTS)) {
                Joins
            } else {
                draw.pick(&actions[if staying == 1 { 3 } else { 0 }..])
            };
            staying -= usize::from(matches!(action, Leaves | Dies));
            (it % SLOTS, action)
        })
        .collect()
}

impl GroupOperator {
    fn change_groups(&mut self, cx: &mut Context) -> Option<Outgoing> {
        let group = cx
            .draw
            .pick(&[MEMBER_GROUPS[0], MEMBER_GROUPS[1], OWN_GROUP, OWN_GROUP]);
        let Some(&node) = self.coordinators.get(group) else {
            return Some(cx.find_coordinator(group));
        };
        let topic = cx.draw.pick(&FEEDS[..2]);
        let index = cx.draw.below(3) as i32;
        let pair = [index, (index + 1) % 3];
        let groups = vec![group.to_string()];
        let request = match cx.draw.below(24) {
            0 if cx.draw.chance(1, 3) => grow(cx)?,
            1 => Request::DeleteTopics(DeleteTopicsRequest {
                topics: vec![topic_ref(OWN_TOPIC).into()],
                timeout_ms: 1_000,
                ..Default::default()
            }),
            2 | 3 | 19 | 20 => Request::DeleteGroups(DeleteGroupsRequest { groups }),
            4 => Request::DescribeGroups(DescribeGroupsRequest {
                groups,
                ..Default::default()
            }),
            5 => Request::ConsumerGroupDescribe(ConsumerGroupDescribeRequest {
                groups,
                ..Default::default()
            }),
            6..=10 => Request::OffsetDelete(OffsetDeleteRequest {
                group_id: group.into(),
                topics: vec![TopicOffsetDelete {
                    name: topic.into(),
                    partitions: pair.map(|index| PartitionIndex { index }).into(),
                }],
            }),
            11..=18 => Request::OffsetCommit(commit(
                group,
                &[
                    (FEEDS[0], 0),
                    (FEEDS[0], 1),
                    (FEEDS[0], 2),
                    (FEEDS[1], pair[0]),
                    (FEEDS[1], pair[1]),
                    (OWN_TOPIC, 0),
                    (OWN_TOPIC, 1),
                    (OWN_TOPIC, 2),
                ],
                cx,
            )),
            _ => fetch_offsets(group, &[FEEDS[0], FEEDS[1], OWN_TOPIC], cx),
        };
        Some((node, request))
    }

    /// Whether all groups are stable. Fails if that is overdue.
    fn are_stable(cx: &mut Context) -> Result<bool, Violation> {
        let history = &*cx.history;
        let drills = &cx.history.drills;
        let now_us = cx.findings.now_us;
        let has_begun = drills.drill.as_ref().is_none_or(|it| it.orders.is_empty());
        let Some(sound_us) = history.sound_us.filter(|_| has_begun) else {
            return Ok(false);
        };
        let homes = MEMBER_GROUPS.iter().map(|it| cx.offsets_partition_of(it));
        let elections = homes.filter_map(|it| history.metadata.partitions.get(&it));
        let settled_us = elections
            .map(|it| it.elected_us)
            .fold(sound_us.max(history.phase_since_us), u64::max)
            + SETTLES_US;
        let since_us = drills.changed_us.max(settled_us);
        let actions = Vec::from_iter(drills.drill.iter().flat_map(|it| it.actions.values()));
        let within_us = match actions[..] {
            [Action::Leaves] if settled_us < drills.changed_us => HANDOVER_US,
            [Action::Dies] if settled_us < drills.changed_us => {
                SHORT_SESSION_MS * 1_000 + HANDOVER_US
            }
            _ => STABLE_WITHIN_US,
        };
        for (name, members) in &drills.groups {
            if let Some(why) = members.unstable(&history.metadata, since_us) {
                let due_us = since_us + within_us;
                let home = history
                    .metadata
                    .partitions
                    .get(&cx.offsets_partition_of(name));
                let held_us = home.map_or(0, |it| drills.congested_us(it.leader, since_us..now_us));
                require!(
                    now_us < due_us
                        || cx
                            .findings
                            .excuses(Excuse::PoolFull, now_us < due_us + held_us),
                    "G6",
                    "{name}: {why}"
                );
                return Ok(false);
            }
        }
        // A dead process's id stays a member for a session timeout, even if all partitions have owners.
        let has_died = actions
            .iter()
            .any(|it| matches!(it, Action::Dies | Action::Restarts));
        // A member that learns of a changed topic late rejoins unasked. If the next drill held it back, no coordinator
        // could know.
        let may_rejoin = cx.plan.stale_metadata > 0 && drills.drill.is_some() && actions.is_empty();
        Ok(now_us
            > since_us
                + if has_died || may_rejoin {
                    SETTLES_US
                } else {
                    0
                })
    }

    fn begin_drill(&mut self, cx: &mut Context) {
        let is_alone = cx.plan.brokers == 1;
        let now_us = cx.findings.now_us;
        cx.findings
            .count_if("drill", cx.history.drills.drill.take().is_some());
        // A run with one broker is cheap, so it has more drills.
        self.is_done =
            now_us > cx.history.phase_since_us + if is_alone { 20_000_000 } else { 6_000_000 };
        if self.is_done {
            return;
        }
        let mut drill = Drill {
            group: cx.draw.pick(&MEMBER_GROUPS),
            ..Drill::default()
        };
        self.change = match cx.draw.below(10) {
            0 => grow(cx),
            1 if !cx.history.metadata.topics.contains_key(FEEDS[2]) => Some(create(FEEDS[2], cx)),
            _ => None,
        };
        if self.change.is_none() {
            let members = cx.history.drills.groups.entry(drill.group).or_default();
            drill.orders = draw_orders(&members.absent, &mut cx.draw);
        }
        if !cx.plan.faults.is_empty() && cx.draw.chance(1, 3) {
            // In a cluster, a paused coordinator would hold the members' requests while its successor lets them expire.
            let interruption = if is_alone {
                Kind::Pause
            } else {
                Kind::HandOver
            };
            let kinds = [Kind::Crash, Kind::PowerLoss, interruption];
            drill.due_fault = Some((cx.draw.pick(&kinds), cx.draw.between(1, 12)));
        }
        cx.history.drills.drill = Some(drill);
        cx.history.drills.changed_us = now_us;
    }
}

impl Script for GroupOperator {
    fn check(&mut self, cx: &mut Context) -> Verdict {
        if cx.history.phase != Phase::Reading || self.is_done {
            return Ok(());
        }
        self.is_done = cx.history.is_fork;
        if self.change.is_some() {
            cx.history.drills.changed_us = cx.findings.now_us;
        } else if !self.is_done && GroupOperator::are_stable(cx)? {
            self.begin_drill(cx);
        }
        cx.history.drills.are_over = self.is_done;
        Ok(())
    }

    fn next_request(&mut self, _: &Routes, cx: &mut Context) -> Option<Outgoing> {
        let missing = [FEEDS[0], FEEDS[1], OWN_TOPIC]
            .into_iter()
            .find(|it| !cx.history.metadata.topics.contains_key(*it));
        match self.change.clone().or(missing.map(|it| create(it, cx))) {
            Some(request) => Some((cx.any_node(), request)),
            None if cx.history.phase == Phase::Chaos => self.change_groups(cx),
            None => None,
        }
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        use ErrorCode::*;
        let refusals: &[ErrorCode] = match &response {
            Response::FindCoordinator(response) => {
                if let Some(node) = cx.coordinator(response)? {
                    let group = response.coordinators[0].key.clone();
                    self.coordinators.insert(group, node);
                }
                &[]
            }
            Response::CreateTopics(_) => &[TopicAlreadyExists],
            Response::CreatePartitions(_) => &[InvalidPartitions],
            Response::DeleteTopics(_) => &[UnknownTopicOrPartition],
            Response::OffsetCommit(_) => &[UnknownMemberId],
            Response::OffsetDelete(_) => &[GroupSubscribedToTopic, GroupIdNotFound],
            Response::DeleteGroups(_) => &[NonEmptyGroup, GroupIdNotFound],
            Response::DescribeGroups(_) | Response::ConsumerGroupDescribe(_) => &[GroupIdNotFound],
            _ => &[],
        };
        let error = first_error(&response);
        cx.allows(error, refusals)?;
        if cx.may_retry(error) {
            self.coordinators.clear();
        } else {
            self.change.take();
        }
        self.wakes_us = cx.findings.now_us + cx.draw.between(20_000, 120_000);
        Ok(true)
    }

    fn on_no_response(&mut self, cx: &mut Context) {
        self.coordinators.clear();
        self.wakes_us = cx.findings.now_us + 50_000;
    }

    fn wakes_us(&self) -> Option<u64> {
        Some(self.wakes_us)
    }

    fn is_done(&self, phase: Phase) -> bool {
        phase != Phase::Reading || self.is_done
    }
}
