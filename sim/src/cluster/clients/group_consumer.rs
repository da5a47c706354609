//! One consumer in a group that a scenario declares (KIP-848). It heartbeats, reads its partitions, and commits.
//!
//! Each consumer is a separate client and finds the coordinator by itself. A fault can crash it, or make it leave.

use std::collections::BTreeMap;

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{NodeId, PartitionId};

use super::context::{unexpected_response, Call, Context, Route, Routes, Script};
use crate::cluster::history::groups::Group;
use crate::cluster::history::metadata::LEASE_US;
use crate::cluster::history::Phase;
use crate::cluster::report::facts::Fact;
use crate::cluster::report::findings::{require, Verdict, Violation};
use crate::cluster::scenario::workload::{GroupPlan, HEARTBEAT_MS, SESSION_MS};

/// How long a member owns its partitions after it sent its last successful heartbeat. This is the session timeout on
/// the fastest clock, less the time for which a former coordinator may still respond.
const OWNS_US: u64 = SESSION_MS * 980 - LEASE_US;
/// The errors after which a member heartbeats to learn its state.
const OUT_OF_DATE: &[ErrorCode] = &[ErrorCode::StaleMemberEpoch, ErrorCode::UnknownMemberId];

/// The state of one consumer process. A restart resets it.
#[derive(Clone, Default)]
struct Session {
    epoch: i32,
    /// The assigned partitions, each with its position once the committed offset is known.
    positions: BTreeMap<PartitionId, Option<i64>>,
    owns_until_us: u64,
    heartbeat_due_us: u64,
    /// The group's coordinator. Each request to it clears the field, and a normal response restores it.
    coordinator: Option<NodeId>,
}

#[derive(Clone, Default)]
pub struct GroupConsumer {
    group: String,
    topic: String,
    index: usize,
    session: Session,
    /// The number of restarts, which is part of the member id.
    life: u64,
    /// The time before which the consumer does not run.
    down_until_us: u64,
    /// The heartbeat that leaves the group, until it is sent.
    farewell: Option<Call>,
    /// The receiver of the last coordinator request, sent at `requested_us`. The next two are the last request's position.
    sent_to: NodeId,
    requested_us: u64,
    partition: PartitionId,
    offset: i64,
    /// Whether the receiver of the last request cannot have been a former coordinator or leader.
    is_current: bool,
    /// Whether the group has committed everything, or this member never returns.
    is_finished: bool,
}

impl GroupConsumer {
    pub fn new(plan: &GroupPlan, index: usize) -> GroupConsumer {
        GroupConsumer {
            group: plan.name.clone(),
            topic: plan.topic.clone(),
            index,
            down_until_us: plan.start_ms * 1_000,
            ..GroupConsumer::default()
        }
    }

    fn member_id(&self) -> String {
        format!("{}-{}-{}", self.group, self.index, self.life)
    }

    fn group<'s>(&self, cx: &'s mut Context) -> &'s mut Group {
        cx.history.groups.entry(self.group.clone()).or_default()
    }

    fn heartbeat(&self, member_epoch: i32) -> Request {
        let ids = self.session.positions.keys();
        let owned = ids.clone().next().map(|first| PartitionsById {
            topic_id: first.topic,
            partitions: ids.map(|it| it.index as i32).collect(),
        });
        Request::ConsumerGroupHeartbeat(ConsumerGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.member_id(),
            member_epoch,
            rebalance_timeout_ms: 300_000,
            topic_names: Some(vec![self.topic.clone()]),
            owned: Some(Vec::from_iter(owned)),
            names_itself: true,
            ..Default::default()
        })
    }

    fn fetch_offset(&self, route: &Route) -> Request {
        let topic = TopicIndexes {
            topic: route.by_name(),
            partitions: vec![route.id.index as i32],
        };
        let group = GroupOffsetQuery {
            group_id: self.group.clone(),
            member_id: Some(self.member_id()),
            member_epoch: self.session.epoch,
            topics: Some(vec![topic]),
        };
        Request::OffsetFetch(OffsetFetchRequest {
            groups: vec![group],
            ..Default::default()
        })
    }

    fn commit(&self, route: &Route) -> Request {
        let partition = PartitionCommit {
            index: route.id.index as i32,
            offset: self.offset,
            ..Default::default()
        };
        let topic = TopicCommit {
            topic: route.by_name(),
            partitions: vec![partition],
        };
        Request::OffsetCommit(OffsetCommitRequest {
            group_id: self.group.clone(),
            member_id: self.member_id(),
            epoch: self.session.epoch,
            knows_epochs: true,
            topics: vec![topic],
            ..Default::default()
        })
    }

    fn fetch(&self, route: &Route) -> Request {
        let partition = PartitionFetch {
            index: route.id.index as i32,
            current_leader_epoch: route.epoch,
            fetch_offset: self.offset,
            max_bytes: 20_000,
            ..Default::default()
        };
        let topic = TopicFetch {
            topic: route.by_id(),
            partitions: vec![partition],
        };
        Request::Fetch(FetchRequest {
            max_wait_ms: 100,
            min_bytes: 1,
            max_bytes: 20_000,
            by_id: true,
            topics: vec![topic],
            ..Default::default()
        })
    }

    /// Sends a request to the coordinator, or looks for the coordinator first.
    fn coordinator_request(&mut self, request: Request, cx: &mut Context) -> Call {
        let Some(node) = self.session.coordinator.take() else {
            return cx.find_coordinator(&self.group);
        };
        (self.sent_to, self.requested_us) = (node, cx.findings.now_us);
        self.is_current = cx.must_be_current(cx.offsets_partition_of(&self.group), node);
        (node, request)
    }

    /// Returns the next request for one assigned partition: an OffsetFetch, a commit of what was read, or a Fetch.
    fn consume(&mut self, routes: &Routes, cx: &mut Context) -> Option<Call> {
        let positions = &self.session.positions;
        let route = cx.any_of(routes.values().filter(|it| positions.contains_key(&it.id)))?;
        self.partition = route.id;
        let Some(position) = positions[&route.id] else {
            return Some(self.coordinator_request(self.fetch_offset(route), cx));
        };
        self.offset = position;
        let progress = self.group(cx).partitions.entry(route.id).or_default();
        if position <= progress.committed {
            return Some((route.leader, self.fetch(route)));
        }
        progress.sent = progress.sent.max(position);
        Some(self.coordinator_request(self.commit(route), cx))
    }

    /// Gives up all partitions, and joins again with the next heartbeat.
    fn rejoin(&mut self, cx: &mut Context) {
        self.group(cx).revoke(self.index);
        self.session = Session::default();
    }

    fn on_heartbeat(
        &mut self,
        response: ConsumerGroupHeartbeatResponse,
        cx: &mut Context,
    ) -> Verdict {
        let now_us = cx.findings.now_us;
        let until_us = self.requested_us + OWNS_US;
        match response.error {
            // This is the response to the heartbeat that left the group.
            _ if response.member_epoch < 0 => return Ok(()),
            ErrorCode::None => {}
            error => {
                let is_forgotten = error == ErrorCode::UnknownMemberId && self.is_current;
                require!(
                    !is_forgotten || now_us >= self.session.owns_until_us,
                    "member-lost",
                    "group {} has forgotten member {} within its session",
                    self.group,
                    self.index
                );
                self.rejoin(cx);
                return Ok(());
            }
        }
        let session = &mut self.session;
        (session.epoch, session.owns_until_us) = (response.member_epoch, until_us);
        session.heartbeat_due_us = self.requested_us + HEARTBEAT_MS * 1_000;
        if let Some(assignment) = response.assignment {
            let before = std::mem::take(&mut session.positions);
            for assigned in assignment.topics {
                for index in assigned.partitions {
                    let topic = assigned.topic_id;
                    let index = index as u32;
                    let id = PartitionId { topic, index };
                    let position = before.get(&id).copied().flatten();
                    session.positions.insert(id, position);
                }
            }
            // The coordinator waits for a heartbeat that confirms the revocation.
            if !before.keys().eq(session.positions.keys()) {
                session.heartbeat_due_us = 0;
            }
        }
        // A member acts on the response of a former coordinator too, but that proves no ownership.
        if self.is_current {
            return self.claim_partitions(cx);
        }
        self.group(cx).revoke(self.index);
        Ok(())
    }

    fn claim_partitions(&self, cx: &mut Context) -> Verdict {
        let owned = Vec::from_iter(self.session.positions.keys().copied());
        let group = &self.group;
        let member = self.index;
        let now_us = cx.findings.now_us;
        if let Some((id, owner)) = self.group(cx).contested(member, &owned, now_us) {
            cx.history.contradicted.0 = Some(Fact::Assignment(group.clone(), id));
            let text = format!(
                "{id:?} is assigned to {group}/{member}, and {group}/{owner} still owns it"
            );
            return Err(("two-owners", text));
        }
        let taken_over = self
            .group(cx)
            .assign(member, &owned, self.session.owns_until_us);
        cx.findings.count_many("taken-over", taken_over);
        Ok(())
    }

    fn on_fetch(&mut self, returned: &PartitionFetched, cx: &mut Context) -> Verdict {
        let id = self.partition;
        let from = self.offset;
        let next = match returned.error {
            ErrorCode::None => {
                let compacts = cx.plan.workload.is_compacted(&self.topic);
                cx.history.read(id, from, &returned.records, compacts)?
            }
            // The position was committed, so only a deletion can have put it out of range.
            ErrorCode::OffsetOutOfRange => {
                let start = cx.history.log(id).requested_start;
                let may_be = from < start || !self.is_current;
                require!(may_be, "lost", "{id:?}: {from} is out of range");
                let next = from.max(start.min(cx.history.log(id).end()));
                self.session.positions.insert(id, Some(next));
                return Ok(());
            }
            error => return cx.allows(error, &[]),
        };
        cx.findings.count_many("consumed", (next - from) as u64);
        self.session.positions.insert(id, Some(next));
        Ok(())
    }

    /// Handles a response of the coordinator. Returns its error, unless that is already handled.
    fn on_coordinator_response(
        &mut self,
        response: Response,
        cx: &mut Context,
    ) -> Result<ErrorCode, Violation> {
        let id = self.partition;
        Ok(match response {
            Response::FindCoordinator(returned) => {
                (self.sent_to, self.is_current) = (returned.coordinators[0].node, true);
                returned.coordinators[0].error
            }
            Response::ConsumerGroupHeartbeat(returned) => match returned.error {
                ErrorCode::None | ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch => {
                    self.on_heartbeat(returned, cx).map(|()| ErrorCode::None)?
                }
                error => error,
            },
            Response::OffsetFetch(returned) => {
                let group = &returned.groups[0];
                if group.error == ErrorCode::None {
                    let offset = group.topics[0].partitions[0].offset;
                    let verdict = if self.is_current {
                        self.group(cx).fetched(id, offset)
                    } else {
                        Ok(())
                    };
                    let fact = || Fact::GroupOffset(self.group.clone(), id);
                    cx.history.contradicted.unless(verdict.is_ok(), fact);
                    verdict?;
                    self.session.positions.insert(id, Some(offset.max(0)));
                }
                group.error
            }
            Response::OffsetCommit(returned) => {
                let error = returned.topics[0].partitions[0].error;
                if error == ErrorCode::None {
                    let progress = self.group(cx).partitions.entry(id).or_default();
                    progress.committed = progress.committed.max(self.offset);
                }
                error
            }
            other => return Err(unexpected_response(&other)),
        })
    }

    fn has_group_finished(&self, routes: &Routes, cx: &mut Context) -> bool {
        let mut ids = routes
            .values()
            .filter(|it| it.name == self.topic)
            .peekable();
        ids.peek().is_some()
            && ids.all(|route| {
                let end = cx.history.log(route.id).end();
                let progress = self.group(cx).partitions.get(&route.id);
                progress.is_some_and(|it| it.committed >= end)
            })
    }
}

impl Script for GroupConsumer {
    fn next_request(&mut self, routes: &Routes, cx: &mut Context) -> Option<Call> {
        let now_us = cx.findings.now_us;
        if let Some(call) = self.farewell.take() {
            self.group(cx).revoke(self.index);
            self.is_current = false;
            return Some(call);
        }
        self.is_finished =
            cx.history.phase == Phase::Reading && self.has_group_finished(routes, cx);
        if self.session.epoch > 0 && now_us >= self.session.owns_until_us {
            self.rejoin(cx);
        }
        if now_us >= self.session.heartbeat_due_us {
            return Some(self.coordinator_request(self.heartbeat(self.session.epoch), cx));
        }
        let call = self.consume(routes, cx)?;
        if matches!(call.1, Request::Fetch(_)) {
            self.is_current = cx.must_be_current(self.partition, call.0);
        }
        Some(call)
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        if let Response::Fetch(returned) = &response {
            cx.allows(returned.error, &[])?;
            let returned = &returned.topics[0].partitions[0];
            return self
                .on_fetch(returned, cx)
                .map(|()| returned.error == ErrorCode::None);
        }
        let error = self.on_coordinator_response(response, cx)?;
        let is_out_of_date = OUT_OF_DATE.contains(&error);
        if is_out_of_date {
            self.session.heartbeat_due_us = 0;
        }
        let is_there = error == ErrorCode::None || is_out_of_date;
        self.session.coordinator = is_there.then_some(self.sent_to);
        cx.allows(error, OUT_OF_DATE)?;
        Ok(is_there)
    }

    fn keeps_order(&self) -> bool {
        true
    }

    fn is_running(&self, now_us: u64) -> bool {
        now_us >= self.down_until_us || self.farewell.is_some()
    }

    fn end_process(&mut self, is_clean: bool, until_us: u64) {
        let coordinator = self.session.coordinator.unwrap_or(self.sent_to);
        if is_clean && self.session.epoch > 0 {
            self.farewell = Some((coordinator, self.heartbeat(-1)));
        }
        self.session = Session::default();
        self.life += 1;
        self.down_until_us = self.down_until_us.max(until_us);
        self.is_finished = self.down_until_us == u64::MAX;
    }

    fn is_done(&self, phase: Phase) -> bool {
        match phase {
            // A consumer polls without a pause.
            Phase::Chaos => false,
            Phase::Reading => self.is_finished,
            _ => true,
        }
    }
}
