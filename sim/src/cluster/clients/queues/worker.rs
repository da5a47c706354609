//! A worker of a share group. During the faults it accepts, releases, rejects, renews, stalls, vanishes and repeats
//! acknowledgements. Afterwards it accepts everything. A proxy fetches any partition, and gives some records back unseen.
//! While the cluster is idle, one worker of each group takes records and renews them for a long time, without a fetch.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::api::AcknowledgeType::{Accept, Gap, Reject, Release, Renew};
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{NodeId, PartitionId};
use seedlog_core::message;

use crate::cluster::clients::context::{
    Context, Outgoing, Route, Routes, Script, unexpected_response, usual_timeout_us,
};
use crate::cluster::history::metadata::partition_id;
use crate::cluster::history::queues::{Held, Member};
use crate::cluster::history::{Phase, records_of};
use crate::cluster::report::findings::Violation;
use crate::cluster::scenario::workload::{PROXY_PREFIX, QueuesPlan, UNCLEAN};

/// The length of the job that a worker takes while the cluster is idle. The job outlasts the minute after which a broker
/// unloads a queue that nobody fetches.
const LONG_JOB_US: u64 = 70_000_000;

/// Returns the time at which the long job ends, if the cluster is idle.
fn long_job_end_us(cx: &Context) -> Option<u64> {
    (cx.history.phase == Phase::Idle).then_some(cx.history.phase_since_us + LONG_JOB_US)
}

/// The acknowledgements of each partition in a request.
type Partitions = BTreeMap<PartitionId, Vec<AcknowledgementBatch>>;

fn topics_of(partitions: Partitions) -> Vec<ShareTopic> {
    let each = partitions.into_iter().map(|(id, acknowledgements)| {
        let partitions = vec![message!(SharePartition {
            index: id.index as i32,
            acknowledgements
        })];
        message!(ShareTopic {
            topic_id: id.topic,
            partitions
        })
    });
    each.collect()
}

#[derive(Clone)]
pub struct Worker {
    plan: QueuesPlan,
    group: &'static str,
    /// The key of this worker's member in its group.
    slot: u64,
    is_first: bool,
    is_proxy: bool,
    /// The topics that the shared routes leave out.
    private_routes: Routes,
    member_id: String,
    epoch: i32,
    coordinator: Option<NodeId>,
    heartbeat_us: u64,
    assigned: Vec<PartitionId>,
    /// The brokers at which the worker believes that it has a share session.
    sessions: BTreeSet<NodeId>,
    stalls_until_us: u64,
    reconnects: bool,
    wait_ms: i32,
    last_acknowledge: Option<Outgoing>,
}

impl Worker {
    /// The first two workers of a group are one member.
    pub fn new(plan: QueuesPlan, group: &'static str, nth: u64) -> Worker {
        Worker {
            plan,
            group,
            slot: nth.max(1),
            is_first: nth == 0,
            is_proxy: nth > 1 && nth + plan.proxies >= plan.workers,
            private_routes: Routes::new(),
            member_id: String::new(),
            epoch: 0,
            coordinator: None,
            heartbeat_us: 0,
            assigned: Vec::new(),
            sessions: BTreeSet::new(),
            stalls_until_us: 0,
            reconnects: false,
            wait_ms: 0,
            last_acknowledge: None,
        }
    }

    fn member<'a>(&self, cx: &'a mut Context) -> &'a mut Member {
        cx.history
            .queues
            .members
            .entry((self.group, self.slot))
            .or_default()
    }

    fn misbehaves(&self, cx: &mut Context, one_in: u64) -> bool {
        self.plan.misbehaves > 0 && cx.history.phase == Phase::Chaos && cx.draw.chance(1, one_in)
    }

    /// Ends the member's process, which forgets its records. The next one has another member id.
    fn restart(&self, cx: &mut Context) {
        let member = self.member(cx);
        (member.starts, member.held) = (member.starts + 1, BTreeMap::new());
    }

    fn heartbeat(&mut self, leaves: bool, cx: &mut Context) -> Outgoing {
        let Some(coordinator) = self.coordinator else {
            return cx.find_coordinator(self.group);
        };
        let topics = cx.plan.queue_topics().into_iter().map(String::from);
        let request = message!(ShareGroupHeartbeatRequest {
            group_id: self.group.into(),
            member_id: self.member_id.clone(),
            member_epoch: if leaves { LEAVES } else { self.epoch },
            topic_names: (self.epoch == 0).then(|| topics.collect()),
            is_proxy: self.is_proxy,
        });
        (coordinator, Request::ShareGroupHeartbeat(request))
    }

    /// Acknowledges the records that this broker has delivered, apart from some that the member keeps.
    fn outcomes(&self, node: NodeId, may_renew: bool, cx: &mut Context) -> Partitions {
        let mut kinds = vec![Some(Accept)];
        if self.misbehaves(cx, 2) {
            let others = [
                Some(Release),
                Some(Release),
                Some(Reject),
                may_renew.then_some(Renew),
                None,
            ];
            kinds = Vec::from_iter((0..3).map(|_| cx.draw.pick(&others)).chain(kinds));
        }
        let (mut held, mut all) = (std::mem::take(&mut self.member(cx).held), Partitions::new());
        held.retain(|&(id, offset), it| {
            let kind = if it.is_gap {
                Some(Gap)
            } else if matches!(cx.history.phase, Phase::Chaos | Phase::Idle)
                && cx.findings.now_us < it.busy_until_us
            {
                may_renew.then_some(Renew)
            } else {
                cx.draw.pick(&kinds)
            };
            let Some(kind) = kind.filter(|_| it.node == node) else {
                return true;
            };
            let batches = all.entry(id).or_default();
            match batches.last_mut().filter(|it| it.last_offset + 1 == offset) {
                Some(last) => {
                    last.last_offset = offset;
                    last.types.push(kind as i8);
                }
                None => batches.push(message!(AcknowledgementBatch {
                    first_offset: offset,
                    last_offset: offset,
                    types: vec![kind as i8]
                })),
            }
            kind == Renew
        });
        self.member(cx).held = held;
        all
    }

    fn acknowledge(&mut self, node: NodeId, cx: &mut Context) -> Outgoing {
        let closes = self.misbehaves(cx, 25);
        let request = message!(ShareAcknowledgeRequest {
            group_id: Some(self.group.into()),
            member_id: Some(self.member_id.clone()),
            session_epoch: if closes { -1 } else { 1 },
            is_renew_ack: true,
            topics: topics_of(self.outcomes(node, true, cx)),
            undelivered_delay_ms: if self.is_proxy && !closes {
                cx.draw.pick(&[-1, 0, 0, 300])
            } else {
                -1
            },
        });
        if closes {
            self.restart(cx);
        }
        self.last_acknowledge
            .insert((node, Request::ShareAcknowledge(request)))
            .clone()
    }

    fn fetch(&mut self, node: NodeId, routes: &Routes, cx: &mut Context) -> Outgoing {
        let has_session = !self.sessions.insert(node);
        let mut partitions = if has_session {
            self.outcomes(node, false, cx)
        } else {
            Partitions::new()
        };
        let is_led = |id: &&PartitionId| routes.get(id).is_some_and(|it| it.leader == node);
        for id in self.assigned.iter().filter(is_led) {
            partitions.entry(*id).or_default();
        }
        let is_chaos = cx.history.phase == Phase::Chaos;
        self.wait_ms = cx.draw.pick(&[0, 20, 20, 100, 100, 900]);
        let request = message!(ShareFetchRequest {
            group_id: Some(self.group.into()),
            member_id: Some(self.member_id.clone()),
            session_epoch: has_session.into(),
            max_wait_ms: self.wait_ms,
            max_bytes: if is_chaos {
                cx.draw.pick(&[1, 2_000, 50_000])
            } else {
                50_000
            },
            max_records: if is_chaos {
                cx.draw.pick(&[1, 3, 10, 500])
            } else {
                500
            },
            acquire_mode: cx.draw.below(2) as i8,
            topics: topics_of(partitions),
        });
        (node, Request::ShareFetch(request))
    }

    fn work(&mut self, routes: &Routes, cx: &mut Context) -> Option<Outgoing> {
        if self.misbehaves(cx, 40) {
            self.stalls_until_us = cx.findings.now_us + cx.draw.below(2_000 * self.plan.lock_ms);
        } else if self.misbehaves(cx, 60) {
            self.restart(cx);
            self.reconnects = true;
            return None;
        } else if self.misbehaves(cx, 20) {
            return self.last_acknowledge.take();
        }
        let held = Vec::from_iter(self.member(cx).held.values().map(|it| it.node));
        let holder = cx
            .any_of(held.into_iter())
            .filter(|_| !self.misbehaves(cx, 4));
        let is_idle = cx.history.phase == Phase::Idle;
        if let Some(node) =
            holder.filter(|it| is_idle || !self.sessions.contains(it) || cx.draw.chance(1, 2))
        {
            return Some(self.acknowledge(node, cx));
        }
        let leaders = self
            .assigned
            .iter()
            .filter_map(|it| Some(routes.get(it)?.leader));
        let node = holder.or(cx.any_of(leaders))?;
        Some(self.fetch(node, routes, cx))
    }

    fn on_heartbeat(
        &mut self,
        response: ShareGroupHeartbeatResponse,
        cx: &mut Context,
    ) -> Result<(), Violation> {
        use ErrorCode::{FencedMemberEpoch, UnknownMemberId};
        cx.allows(response.error, &[UnknownMemberId, FencedMemberEpoch])?;
        match response.error {
            ErrorCode::None => {
                cx.history.queues.has_joined = true;
                self.epoch = response.member_epoch.max(0);
                self.heartbeat_us =
                    cx.findings.now_us + 1_000 * response.heartbeat_interval_ms as u64;
            }
            UnknownMemberId | FencedMemberEpoch => self.epoch = 0,
            _ => self.coordinator = None,
        }
        if let Some(Assigned { topics }) = response.assignment {
            let each = topics.iter().flat_map(|it| {
                it.partitions
                    .iter()
                    .map(|index| partition_id(it.topic_id, *index))
            });
            self.assigned = each.collect();
        }
        Ok(())
    }

    /// Returns whether the worker's metadata may still be right.
    fn on_fetched(
        &mut self,
        response: ShareFetchResponse,
        cx: &mut Context,
    ) -> Result<bool, Violation> {
        let node = cx.call.node;
        cx.allows(
            response.error,
            &[
                ErrorCode::ShareSessionNotFound,
                ErrorCode::ShareSessionLimitReached,
            ],
        )?;
        let mut is_current = true;
        for topic in &response.topics {
            for it in &topic.partitions {
                cx.allows(it.error, &[])?;
                cx.allows(it.acknowledge_error, &[ErrorCode::InvalidRecordState])?;
                is_current &= it.error == ErrorCode::None;
                let (records, _) = records_of(&it.records)?;
                for offset in it
                    .acquired
                    .iter()
                    .flat_map(|it| it.first_offset..=it.last_offset)
                {
                    let is_gap = records
                        .binary_search_by_key(&offset, |it| it.offset)
                        .is_err();
                    let key = (partition_id(topic.topic_id, it.index), offset);
                    // A long job needs its lock renewed.
                    let busy_us = u64::from(self.misbehaves(cx, 30)) * 2_500 * self.plan.lock_ms;
                    let busy_until_us = long_job_end_us(cx).unwrap_or(cx.findings.now_us + busy_us);
                    self.member(cx).held.insert(
                        key,
                        Held {
                            node,
                            is_gap,
                            busy_until_us,
                        },
                    );
                }
            }
        }
        // A new session drops the partitions that have moved.
        if response.error != ErrorCode::None || !is_current {
            self.sessions.remove(&node);
        }
        Ok(is_current)
    }
}

impl Script for Worker {
    fn next_request(&mut self, routes: &Routes, cx: &mut Context) -> Option<Outgoing> {
        let (now_us, is_chaos) = (cx.findings.now_us, cx.history.phase == Phase::Chaos);
        if !cx.history.queues.is_set_up || (is_chaos && now_us < self.stalls_until_us) {
            return None;
        }
        let prefix = if self.is_proxy { PROXY_PREFIX } else { "m" };
        let member_id = format!("{prefix}{}.{}", self.slot, self.member(cx).starts);
        if member_id != self.member_id {
            (self.member_id, self.epoch, self.sessions) = (member_id, 0, BTreeSet::new());
        }
        self.wait_ms = 0;
        let mut routes = routes.clone();
        routes.extend(self.private_routes.clone());
        if self.is_proxy {
            let topics = cx.plan.queue_topics();
            self.assigned = routes
                .values()
                .filter(|it| topics.contains(&&it.name[..]))
                .map(|it| it.id)
                .collect();
        }
        let is_paused = !self.is_proxy && cx.history.queues.paused == Some(self.group);
        match (is_paused, self.epoch) {
            (true, 1..) | (false, 0) => Some(self.heartbeat(is_paused, cx)),
            (false, _) if now_us >= self.heartbeat_us => Some(self.heartbeat(false, cx)),
            // A member that has left may go on, so that its saves race with the operator's change.
            _ => self.work(&routes, cx),
        }
    }

    fn on_metadata(&mut self, response: &MetadataResponse) {
        let topics = response.topics.iter().filter(|it| it.name() == UNCLEAN);
        let routes =
            topics.flat_map(|topic| topic.partitions.iter().map(|it| Route::of(topic, it)));
        self.private_routes = routes
            .filter(|it| it.leader.0 >= 0)
            .map(|it| (it.id, it))
            .collect();
    }

    fn works_while_idle(&self, cx: &Context) -> bool {
        self.is_first && long_job_end_us(cx).is_some_and(|it| cx.findings.now_us < it)
    }

    fn takes_new_connection(&mut self) -> bool {
        std::mem::take(&mut self.reconnects)
    }

    fn timeout_us(&self, cx: &mut Context) -> u64 {
        // A fetch that its client abandons during its save must take its delivery back.
        if self.misbehaves(cx, 12) {
            return cx.draw.below(4 * cx.plan.latency_us + 4_000);
        }
        usual_timeout_us(cx) + 1_000 * self.wait_ms as u64
    }

    fn on_no_response(&mut self, cx: &mut Context) {
        self.sessions.remove(&cx.call.node);
        self.coordinator.take_if(|it| *it == cx.call.node);
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        match response {
            Response::FindCoordinator(it) => self.coordinator = cx.coordinator(&it)?,
            Response::ShareGroupHeartbeat(it) => self.on_heartbeat(it, cx)?,
            Response::ShareFetch(it) => return self.on_fetched(it, cx),
            Response::ShareAcknowledge(it) => {
                cx.allows(it.error, &[])?;
                let mut partitions = it.topics.iter().flat_map(|it| &it.partitions);
                partitions
                    .try_for_each(|it| cx.allows(it.error, &[ErrorCode::InvalidRecordState]))?;
            }
            other => return Err(unexpected_response(&other)),
        }
        Ok(true)
    }
}
