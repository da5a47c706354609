//! A client that is no superuser. It uses every API whatever its rights, and ignores `throttle_time_ms`.
//!
//! The security checker judges its responses, because the right one depends on the metadata that the broker had.

use seedlog_core::api::table::CORE_APIS;
use std::collections::{BTreeMap, VecDeque};

use seedlog_core::api::table::ApiRequest;
use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{NodeId, PartitionId};
use seedlog_net::consumer::topic_ref;

use super::context::{Context, Outgoing, Routes, Script};
use super::probes::{fetch, probe, produce};
use super::sasl::{Sasl, makes_mistake};
use crate::cluster::history::Phase;
use crate::cluster::history::tenancy::*;
use crate::cluster::report::findings::Violation;

/// The number of responses that a tenant must get after the faults.
const SERVED_LEAST: u64 = 5;

#[derive(Clone, Copy)]
enum Step {
    /// An API's key, a topic and a group.
    Probe(i16, &'static str, &'static str),
    Produce(&'static str),
    /// A fetch from the start of the log, or one that waits at its end.
    Fetch(&'static str, bool),
    /// A fetch in a session. The first one opens the session, and later ones name no partition.
    FetchInSession(&'static str),
    Heartbeat,
}

#[derive(Clone, Default)]
pub struct Tenant {
    peer: Peer,
    /// The steps whose requests go to `node` next.
    steps: VecDeque<Step>,
    node: NodeId,
    leaders: BTreeMap<PartitionId, NodeId>,
    logins: BTreeMap<NodeId, Sasl>,
    /// The last high watermark of each topic. `fetched` is the topic of the last fetch.
    ends: BTreeMap<&'static str, i64>,
    fetched: &'static str,
    /// The id and the next epoch of the fetch session.
    session: (i32, i32),
    /// The member epoch and the assigned partitions in the consumer group.
    member: (i32, Vec<PartitionsById>),
    /// The throttle time in each broker's last response.
    throttle_us: BTreeMap<NodeId, u64>,
    wakes_us: u64,
    served: u64,
}

/// Refers to a topic by its id or by its name, at random.
fn refer_to(topic: &str, cx: &mut Context) -> TopicRef {
    let id = cx.history.metadata.partition(topic, 0).topic;
    if id.is_zero() || cx.draw.chance(1, 2) {
        topic_ref(topic)
    } else {
        TopicRef {
            id,
            ..TopicRef::default()
        }
    }
}

impl Tenant {
    pub fn new(peer: Peer) -> Tenant {
        Tenant {
            peer,
            ..Tenant::default()
        }
    }

    /// With `stale_metadata`, a tenant keeps using a leader until a request fails, or until it happens to look again.
    fn leader_of(&mut self, id: PartitionId, cx: &mut Context) -> NodeId {
        if let Some(known) = self
            .leaders
            .get(&id)
            .filter(|_| cx.plan.stale_metadata > 0 && cx.draw.chance(2, 3))
        {
            return *known;
        }
        let leader = cx.history.metadata.partitions.get(&id).map(|it| it.leader);
        let leader = leader.filter(|it| it.0 >= 0 && cx.history.frozen & 1 << it.0 == 0);
        self.leaders.extend(leader.map(|it| (id, it)));
        leader.unwrap_or_else(|| cx.any_node())
    }

    fn plan_steps(&mut self, cx: &mut Context) {
        let topic = cx.draw.pick(&TOPICS[..3]);
        let group = cx.draw.pick(&GROUPS);
        let count = cx.draw.between(2, 10) as usize;
        let leader = self.leader_of(cx.history.metadata.partition(topic, 0), cx);
        let coordinator = self.leader_of(cx.offsets_partition_of(group), cx);
        let any_api = |cx: &mut Context| cx.any_of(CORE_APIS.iter()).map_or(0, |it| it.key);
        let steps;
        (self.node, steps) = match cx.draw.below(18) {
            0..=2 => (leader, vec![Step::Produce(topic); count]),
            3 => (leader, vec![Step::Fetch(topic, false); count]),
            4 => (leader, vec![Step::Fetch(topic, true); 2]),
            5 => (leader, vec![Step::FetchInSession(topic); count]),
            6 | 7 if cx.history.tenancy.is_set_up => {
                let coordinator = self.leader_of(cx.offsets_partition_of(GROUPS[1]), cx);
                (coordinator, vec![Step::Heartbeat; 2])
            }
            8 | 9 => {
                let keys = Vec::from_iter((0..count).map(|_| any_api(cx)));
                let twins = |key| [HIDDEN, ABSENT].map(|it| Step::Probe(key, it, group));
                (cx.any_node(), keys.into_iter().flat_map(twins).collect())
            }
            // The controller authorizes these requests a second time.
            10 | 11 => {
                let key = IncrementalAlterConfigsRequest::API.key;
                let steps = TOPICS[..3].iter().map(|it| Step::Probe(key, it, group));
                (cx.any_node(), steps.collect())
            }
            _ => {
                let any = cx.any_node();
                let topic = cx.draw.pick(&[topic, topic, PASSING]);
                let probes = (0..count).map(|_| Step::Probe(any_api(cx), topic, group));
                let probes = probes.collect();
                (cx.draw.pick(&[any, leader, coordinator]), probes)
            }
        };
        (self.steps, self.session) = (steps.into(), (0, 0));
    }

    fn request(&mut self, step: Step, cx: &mut Context) -> Option<Request> {
        Some(match step {
            Step::Probe(key, topic, group) => {
                self.fetched = topic;
                probe(key, topic, group, cx)?
            }
            Step::Produce(topic) => produce(refer_to(topic, cx), cx),
            Step::Fetch(topic, waits) => {
                self.fetched = topic;
                let end = self.ends.get(topic).filter(|_| waits).copied();
                Request::Fetch(fetch(refer_to(topic, cx), end.unwrap_or(0), 400))
            }
            Step::FetchInSession(topic) => {
                self.fetched = topic;
                let mut request = fetch(topic_ref(topic), 0, 50);
                (request.session_id, request.session_epoch) = self.session;
                request.topics.retain(|_| self.session.1 == 0);
                Request::Fetch(request)
            }
            Step::Heartbeat => Request::ConsumerGroupHeartbeat(ConsumerGroupHeartbeatRequest {
                group_id: GROUPS[1].into(),
                member_id: self.peer.ip().to_string(),
                member_epoch: self.member.0,
                rebalance_timeout_ms: 1_000,
                topic_regex: Some("acl-.*".into()),
                owned: Some(self.member.1.clone()),
                ..ConsumerGroupHeartbeatRequest::default()
            }),
        })
    }

    fn on_fetch(&mut self, response: &FetchResponse) {
        let partition = response.topics.first().map(|it| &it.partitions[0]);
        if let Some(partition) = partition.filter(|it| it.error == ErrorCode::None) {
            self.ends.insert(self.fetched, partition.high_watermark);
        }
        self.session = match response.session_id {
            0 => (0, 0),
            id => (id, self.session.1 + 1),
        };
    }

    fn on_heartbeat(&mut self, response: ConsumerGroupHeartbeatResponse) {
        match response.error {
            ErrorCode::None => {
                self.member.0 = response.member_epoch;
                if let Some(assigned) = response.assignment {
                    self.member.1 = assigned.topics;
                }
            }
            _ => self.member = (0, Vec::new()),
        }
    }
}

impl Script for Tenant {
    fn next_request(&mut self, _: &Routes, cx: &mut Context) -> Option<Outgoing> {
        let phase = cx.history.phase;
        if !matches!(phase, Phase::Chaos | Phase::Minority) && self.is_done(phase) {
            return None;
        }
        loop {
            let Some(step) = self.steps.front().copied() else {
                self.plan_steps(cx);
                continue;
            };
            match self.request(step, cx) {
                Some(request) => return Some((self.node, request)),
                None => self.steps.pop_front(),
            };
        }
    }

    fn peer(&self) -> Option<Peer> {
        Some(self.peer)
    }

    fn login_request(&mut self, cx: &mut Context) -> Option<Request> {
        if let (Login::Sasl(user), Some(conn)) = (self.peer.login, cx.call.conn) {
            if self.logins.get(&self.node).is_none_or(|it| it.conn != conn) {
                self.logins.insert(self.node, Sasl::new(conn, user, cx));
            }
            if let Some(request) = self.logins.get_mut(&self.node)?.next_request(cx) {
                return Some(request);
            }
        }
        self.steps.pop_front();
        None
    }

    /// Mostly waits out the throttle time, which proves that a throttled connection resumes.
    fn timeout_us(&self, cx: &mut Context) -> u64 {
        if makes_mistake(cx, 2) {
            700_000
        } else {
            2_000_000 + self.throttle_us.get(&self.node).copied().unwrap_or(0)
        }
    }

    fn on_no_response(&mut self, cx: &mut Context) {
        self.steps.clear();
        self.leaders.clear();
        self.wakes_us = cx.findings.now_us + cx.draw.below(50_000);
    }

    fn wakes_us(&self) -> Option<u64> {
        Some(self.wakes_us)
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        self.wakes_us = cx.findings.now_us + cx.draw.between(500, 20_000);
        let mut throttle_ms = 0;
        match response {
            Response::SaslHandshake(_) | Response::SaslAuthenticate(_) => {
                if let Some(sasl) = self.logins.get_mut(&self.node) {
                    sasl.on_response(&response, cx)?;
                }
                self.wakes_us += u64::from(makes_mistake(cx, 80)) * LOGIN_TIMEOUT_MS * 1_100;
                return Ok(true);
            }
            Response::Produce(response) => throttle_ms = response.throttle_time_ms,
            Response::Fetch(response) => {
                throttle_ms = response.throttle_time_ms;
                self.on_fetch(&response);
            }
            Response::ConsumerGroupHeartbeat(response) => self.on_heartbeat(response),
            _ => {}
        }
        self.throttle_us
            .insert(self.node, throttle_ms as u64 * 1_000);
        self.served += u64::from(cx.history.phase == Phase::Writing);
        Ok(true)
    }

    fn is_done(&self, phase: Phase) -> bool {
        phase != Phase::Writing || self.served >= SERVED_LEAST
    }
}
