//! One consumer in a group that a scenario declares. It drives the consumer of the command line and the HTTP API.
//!
//! Each consumer is a separate client and finds the coordinator by itself. A fault can crash it, or make it leave.

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{NodeId, PartitionId};
use seedlog_core::time::Instant;
use seedlog_core::work::plain;
use seedlog_net::consumer::{
    self, Consumer, Member, Offsets, ReadLimits, Subscription, TopicPartition,
};

use super::context::{Context, Outgoing, Route, Routes, Script, unexpected_response};
use crate::cluster::history::Phase;
use crate::cluster::history::groups::Group;
use crate::cluster::history::metadata::LEASE_US;
use crate::cluster::history::metadata::partition_id;
use crate::cluster::report::facts::Fact;
use crate::cluster::report::findings::{Verdict, Violation, require};
use crate::cluster::scenario::workload::{GroupPlan, SESSION_MS};

/// How long a member owns its partitions after it sent its last successful heartbeat. This is the session timeout on
/// the fastest clock, less the time for which a former coordinator may still respond.
const OWNS_US: u64 = SESSION_MS * 980 - LEASE_US;
/// The errors after which a member heartbeats to learn its state.
const OUT_OF_DATE: &[ErrorCode] = &[ErrorCode::StaleMemberEpoch, ErrorCode::UnknownMemberId];

const READ_LIMITS: ReadLimits = ReadLimits {
    decompress: |attributes, records| plain(attributes, records, 1 << 20).ok(),
    headers_max: usize::MAX,
    header_name_bytes_max: usize::MAX,
};

#[derive(Clone, Default)]
pub struct GroupConsumer {
    group: String,
    topic: String,
    index: usize,
    consumer: Consumer,
    owns_until_us: u64,
    /// The group's coordinator. Each request to it clears the field, and a normal response restores it.
    coordinator: Option<NodeId>,
    /// The number of restarts, which is part of the member id.
    life: u64,
    /// The time before which the consumer does not run.
    down_until_us: u64,
    /// The heartbeat that leaves the group, until it is sent.
    farewell: Option<Outgoing>,
    /// The receiver of the last coordinator request, and the time at which it was sent.
    sent_to: NodeId,
    requested_us: u64,
    /// The partition and the offset of the last request.
    partition: PartitionId,
    offset: i64,
    /// Whether the receiver of the last request cannot have been a former coordinator or leader.
    is_current: bool,
    /// Whether the group has committed everything, or this member never returns.
    is_finished: bool,
}

impl GroupConsumer {
    pub fn new(plan: &GroupPlan, index: usize) -> GroupConsumer {
        let mut client = GroupConsumer {
            group: plan.name.clone(),
            topic: plan.topic.clone(),
            index,
            down_until_us: plan.start_ms * 1_000,
            ..GroupConsumer::default()
        };
        client.start_session();
        client
    }

    /// Forgets the partitions and the coordinator, and joins with the next heartbeat.
    fn start_session(&mut self) {
        let subscription = Subscription::Topics(vec![self.topic.clone()]);
        let member = Member::new(self.member_id(), subscription, 300_000);
        self.consumer = Consumer::new(&self.group, Some(member));
        self.owns_until_us = 0;
        self.coordinator = None;
    }

    fn epoch(&self) -> i32 {
        self.consumer.member.as_ref().map_or(0, |it| it.epoch)
    }

    fn owned(&self) -> Vec<PartitionId> {
        let id = |(it, &topic): (&TopicPartition, _)| partition_id(topic, it.index);
        self.consumer.assignment().iter().map(id).collect()
    }

    /// Returns this offset in the partition of the last request.
    fn at(&self, offset: i64) -> Offsets {
        let partition = TopicPartition::new(&self.topic, self.partition.index as i32);
        Offsets::from([(partition, offset)])
    }

    fn member_id(&self) -> String {
        format!("{}-{}-{}", self.group, self.index, self.life)
    }

    fn group<'s>(&self, cx: &'s mut Context) -> &'s mut Group {
        cx.history.groups.entry(self.group.clone()).or_default()
    }

    fn fetch_offset(&self, route: &Route) -> Request {
        let mut request = route.fetch_offset(&self.group, false);
        // As in the Java client, the coordinator is to validate the member.
        if let Request::OffsetFetch(it) = &mut request {
            it.groups[0].member_id = Some(self.member_id());
            it.groups[0].member_epoch = self.epoch();
        }
        request
    }

    fn fetch(&self, route: &Route) -> Request {
        let mut request = route.fetch(self.offset, 20_000);
        request.max_wait_ms = 100;
        request.topics[0].partitions[0].current_leader_epoch = route.epoch;
        Request::Fetch(request)
    }

    /// Sends a request to the coordinator, or looks for the coordinator first.
    fn coordinator_request(&mut self, request: Request, cx: &mut Context) -> Outgoing {
        let Some(node) = self.coordinator.take() else {
            return cx.find_coordinator(&self.group);
        };
        (self.sent_to, self.requested_us) = (node, cx.findings.now_us);
        self.is_current = cx.must_be_current(cx.offsets_partition_of(&self.group), node);
        (node, request)
    }

    /// Returns the next request for one assigned partition: an OffsetFetch, a commit of what was read, or a Fetch.
    fn consume(&mut self, routes: &Routes, cx: &mut Context) -> Option<Outgoing> {
        let owned = self.owned();
        let route = cx.any_of(routes.values().filter(|it| owned.contains(&it.id)))?;
        self.partition = route.id;
        let partition = TopicPartition::new(&self.topic, route.id.index as i32);
        let Some(&position) = self.consumer.positions.get(&partition) else {
            return Some(self.coordinator_request(self.fetch_offset(route), cx));
        };
        self.offset = position;
        let progress = self.group(cx).partitions.entry(route.id).or_default();
        if position <= progress.committed {
            return Some((route.leader, self.fetch(route)));
        }
        progress.sent = progress.sent.max(position);
        let commit = self.consumer.commit_request(&self.at(position), |_| None);
        Some(self.coordinator_request(Request::OffsetCommit(commit), cx))
    }

    fn on_heartbeat(
        &mut self,
        response: ConsumerGroupHeartbeatResponse,
        cx: &mut Context,
    ) -> Verdict {
        let now_us = cx.findings.now_us;
        match response.error {
            // This is the response to the heartbeat that left the group.
            _ if response.member_epoch < 0 => return Ok(()),
            ErrorCode::None => {}
            error => {
                let is_forgotten = error == ErrorCode::UnknownMemberId && self.is_current;
                require!(
                    !is_forgotten || now_us >= self.owns_until_us,
                    "member-lost",
                    "group {} has forgotten member {} within its session",
                    self.group,
                    self.index
                );
                self.consumer.rejoin_if_fenced(error);
                self.group(cx).revoke(self.index);
                self.owns_until_us = 0;
                return Ok(());
            }
        }
        self.owns_until_us = self.requested_us + OWNS_US;
        let sent_at = Instant(self.requested_us * 1_000);
        let offered = self.consumer.heartbeat_succeeded(sent_at, response);
        let named = |id| TopicRef {
            name: self.topic.clone(),
            id,
        };
        let topics = Vec::from_iter(offered.into_iter().map(named));
        self.consumer.accept_offer(&topics);
        // A member acts on the response of a former coordinator too, but that proves no ownership.
        if self.is_current {
            return self.claim_partitions(cx);
        }
        self.group(cx).revoke(self.index);
        Ok(())
    }

    fn claim_partitions(&self, cx: &mut Context) -> Verdict {
        let owned = self.owned();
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
        let taken_over = self.group(cx).assign(member, &owned, self.owns_until_us);
        cx.findings.count_many("taken-over", taken_over);
        Ok(())
    }

    fn on_fetch(&mut self, returned: &PartitionFetched, cx: &mut Context) -> Verdict {
        let id = self.partition;
        let from = self.offset;
        let next = match returned.error {
            ErrorCode::None => {
                let compacts = cx.plan.workload.is_compacted(&self.topic);
                let end = cx.history.read(id, from, &returned.records, compacts)?;
                let mut next = from;
                let mut records = Vec::new();
                let read =
                    consumer::read_partition(returned, &mut next, READ_LIMITS, |record, plain| {
                        records.push(record.into_record(plain));
                        true
                    });
                require!(
                    read.is_ok() && next == end,
                    "garbled",
                    "{id:?}: a consumer reads up to {next} instead of {end}"
                );
                cx.history.polled(id, from..next, &records, compacts)?;
                next
            }
            // The position was committed, so only a deletion can have put it out of range.
            ErrorCode::OffsetOutOfRange => {
                let start = cx.history.log(id).requested_start;
                let may_be = from < start || !self.is_current;
                require!(may_be, "lost", "{id:?}: {from} is out of range");
                let next = from.max(start.min(cx.history.log(id).end()));
                self.consumer.positions.extend(self.at(next));
                return Ok(());
            }
            error => return cx.allows(error, &[]),
        };
        cx.findings.count_many("consumed", (next - from) as u64);
        self.consumer.positions.extend(self.at(next));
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
                    self.consumer.resume_from(&self.at(offset.max(0)));
                }
                group.error
            }
            Response::OffsetCommit(returned) => {
                let error = returned.topics[0].partitions[0].error;
                if error == ErrorCode::None {
                    let progress = self.group(cx).partitions.entry(id).or_default();
                    progress.committed = progress.committed.max(self.offset);
                    self.consumer.commit_succeeded(self.at(self.offset));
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
    fn next_request(&mut self, routes: &Routes, cx: &mut Context) -> Option<Outgoing> {
        let now_us = cx.findings.now_us;
        if let Some(call) = self.farewell.take() {
            self.group(cx).revoke(self.index);
            self.is_current = false;
            return Some(call);
        }
        self.is_finished =
            cx.history.phase == Phase::Reading && self.has_group_finished(routes, cx);
        if self.epoch() > 0 && now_us >= self.owns_until_us {
            self.group(cx).revoke(self.index);
            self.start_session();
        }
        if let Some(heartbeat) = self.consumer.due_heartbeat(Instant(now_us * 1_000)) {
            return Some(self.coordinator_request(heartbeat, cx));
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
        if let Some(member) = self.consumer.member.as_mut().filter(|_| is_out_of_date) {
            member.heartbeat_at_once();
        }
        let is_there = error == ErrorCode::None || is_out_of_date;
        self.coordinator = is_there.then_some(self.sent_to);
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
        let coordinator = self.coordinator.unwrap_or(self.sent_to);
        if let Some(heartbeat) = self.consumer.leave().filter(|_| is_clean) {
            self.farewell = Some((coordinator, heartbeat));
        }
        self.life += 1;
        self.start_session();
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
