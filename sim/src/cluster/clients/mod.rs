//! Simulated clients. They find leaders through Metadata, and check every response.

mod abuser;
mod admin;
mod balancer;
mod committer;
mod consumer;
mod context;
mod creator;
mod early;
pub mod errors;
mod fetch_session;
mod group_consumer;
pub mod groups;
mod http;
mod librdkafka;
mod mirror;
mod mixed;
mod mover;
mod operator;
mod pipeliner;
pub mod probes;
mod produce_command;
mod producer;
mod queues;
mod rescuer;
mod restored_again;
mod restored_searches;
pub mod restorer;
mod roster;
mod sasl;
mod security_admin;
mod tenant;
mod tiering;
mod timeouts;
mod transactional;
mod trimmer;
mod truncating;
mod unclean;
mod upgrader;

use std::collections::VecDeque;

use seedlog_core::api::table::{Api, ApiRequest};
use seedlog_core::api::*;

use super::history::Phase;
use super::history::tenancy::{Peer, TENANTS};
use super::report::findings::{Verdict, Violation, require};
use super::scenario::plan::Plan;
use super::scenario::workload::COMMITTER_GROUPS;
use context::{LastRequest, Outgoing, Routes, Script};

pub use context::{Context, Route};

/// The shortest timeout that a healthy broker never reaches.
pub const PATIENT_US: u64 = 1_500_000;
/// The interval at which an idle client polls for work.
const POLL_US: u64 = 50_000;

/// A simulated client: its script, its cached leaders, and its requests in flight.
#[derive(Clone)]
pub struct Client {
    /// The client's name in a timeline, such as `producer 1` or `billing/2`.
    pub name: String,
    script: Box<dyn Script>,
    /// The factor by which the client is slower than the plan's pace.
    slowness: u64,
    routes: Routes,
    trusts_routes: bool,
    /// The number of consecutive metadata refreshes, or 0 if the last request was something else.
    metadata_calls: u64,
    /// Whether the last request is a Produce to shared topics.
    is_producing: bool,
    /// The time until which the client sleeps, unless the faults end first.
    naps_until_us: u64,
    /// The APIs of the outstanding responses, in order.
    expected: VecDeque<&'static Api>,
    pub call: LastRequest,
    /// The number of connections that the client has opened.
    pub connections: u64,
}

impl Client {
    fn new(name: String, script: impl Script + 'static, slowness: u64) -> Client {
        Client {
            name,
            script: Box::new(script),
            slowness,
            routes: Routes::new(),
            trusts_routes: false,
            metadata_calls: 0,
            is_producing: false,
            naps_until_us: 0,
            expected: VecDeque::new(),
            call: LastRequest::default(),
            connections: 0,
        }
    }

    /// Ends the client's process until `until_us`. The caller closes its connections.
    pub fn end_process(&mut self, is_clean: bool, until_us: u64) {
        self.script.end_process(is_clean, until_us);
    }

    pub fn is_done(&self, phase: Phase) -> bool {
        // A write that is still in flight could be acknowledged after its partition has been read.
        let is_writing = phase == Phase::Writing && self.call.is_open && self.is_producing;
        self.script.is_done(phase) && !is_writing
    }

    pub fn next_request(&mut self, cx: &mut Context) -> Option<Outgoing> {
        if matches!(
            cx.history.phase,
            Phase::Healed | Phase::Idle | Phase::Resting | Phase::Expiring
        ) && !self.script.works_while_idle(cx)
        {
            self.trusts_routes = false;
            return None;
        }
        if !self.script.is_running(cx.findings.now_us) || self.sleeps(cx) {
            return None;
        }
        if self.script.wakes_us().is_none() && (!self.trusts_routes || cx.draw.chance(1, 12)) {
            return Some(cx.fetch_metadata());
        }
        self.script.next_request(&self.routes, cx)
    }

    fn sleeps(&mut self, cx: &mut Context) -> bool {
        let plan = cx.plan;
        let now_us = cx.findings.now_us;
        if plan.nap_ms == 0 || now_us >= plan.chaos_ms * 1_000 {
            return false;
        }
        if now_us >= self.naps_until_us && cx.draw.chance(1, 50) {
            cx.findings.count("nap");
            self.naps_until_us = now_us + cx.draw.below(plan.nap_ms * 1_000);
        }
        now_us < self.naps_until_us
    }

    /// Returns how long the client waits after a step in which it had nothing to send.
    pub fn idle_us(&self, cx: &Context) -> u64 {
        if self.script.works_while_idle(cx) {
            return POLL_US;
        }
        let now_us = cx.findings.now_us;
        let wakes_us = self.script.wakes_us().filter(|it| *it > now_us);
        let wakes_us = wakes_us.unwrap_or(now_us + POLL_US);
        wakes_us.max(cx.history.idle_until_us) - now_us
    }

    pub fn peer(&self) -> Option<Peer> {
        self.script.peer()
    }

    pub fn is_broker(&self) -> bool {
        self.script.is_broker()
    }

    pub fn is_early(&self) -> bool {
        self.script.is_early()
    }

    pub fn takes_new_connection(&mut self) -> bool {
        self.script.takes_new_connection()
    }

    pub fn may_be_held(&self) -> bool {
        self.script.may_be_held()
    }

    pub fn keeps_order(&self) -> bool {
        self.script.keeps_order()
    }

    /// Returns `first` and the requests pipelined behind it, and the timeout after the last. Each request comes with
    /// its delay in microseconds after the previous one, and its version.
    pub fn requests(
        &mut self,
        first: Request,
        cx: &mut Context,
    ) -> (Vec<(u64, Request, Option<i16>)>, u64) {
        let first = self.script.login_request(cx).unwrap_or(first);
        let is_metadata =
            matches!(&first, Request::Metadata(it) if it.topics.is_none()) && self.peer().is_none();
        self.metadata_calls = if is_metadata {
            self.metadata_calls + 1
        } else {
            0
        };
        self.is_producing = matches!(first, Request::Produce(_)) && !self.script.is_private();
        let version = self.script.version();
        let mut requests = vec![(0, first, version)];
        if !is_metadata {
            let behind = self.script.pipelined(cx).into_iter();
            requests.extend(behind.map(|(after_us, request)| (after_us, request, version)));
        }
        let is_answered =
            |request: &Request| !matches!(request, Request::Produce(it) if it.acks == 0);
        self.expected = requests
            .iter()
            .filter(|it| is_answered(&it.1))
            .map(|it| it.1.api())
            .collect();
        let timeout_us = self.script.timeout_us(cx);
        self.call.is_patient = timeout_us >= PATIENT_US;
        (requests, timeout_us)
    }

    pub fn expects_response(&self) -> bool {
        !self.expected.is_empty()
    }

    pub fn awaited_api(&self) -> &'static Api {
        self.expected
            .front()
            .copied()
            .unwrap_or(&MetadataRequest::API)
    }

    pub fn check(&mut self, cx: &mut Context) -> Verdict {
        self.script.check(cx)
    }

    /// Handles a response, or `None` if no more will come. After the last, returns the microseconds to the next step.
    pub fn take(
        &mut self,
        response: Option<Response>,
        cx: &mut Context,
    ) -> Result<Option<u64>, Violation> {
        self.expected.drain(
            ..if response.is_some() {
                1
            } else {
                self.expected.len()
            },
        );
        match response {
            Some(Response::Metadata(response)) if self.metadata_calls > 0 => {
                self.on_metadata(&response, cx)?;
                return Ok(Some(if self.metadata_calls > 1 {
                    POLL_US
                } else {
                    100
                }));
            }
            Some(response) => self.trusts_routes = self.script.on_response(response, cx)?,
            None => {
                self.trusts_routes = false;
                self.script.on_no_response(cx);
            }
        }
        Ok(self.expected.is_empty().then(|| self.pause_us(cx)))
    }

    fn pause_us(&self, cx: &mut Context) -> u64 {
        let plan = cx.plan;
        let now_us = cx.findings.now_us;
        if let Some(wakes_us) = self.script.wakes_us() {
            return wakes_us.saturating_sub(now_us);
        }
        let pace_ms = match cx.history.phase {
            Phase::Chaos if self.script.is_done(Phase::Chaos) && cx.draw.chance(3, 4) => {
                // The fastest clients ignore the pace.
                (plan.pace_ms * self.slowness).max(plan.pace_ms.min(20))
            }
            Phase::Writing if self.script.is_done(Phase::Writing) && plan.has_mixed_load() => 20,
            Phase::Idle => 100,
            _ if self.trusts_routes => 2,
            _ => 50,
        };
        cx.draw.below(pace_ms * 2_000)
    }

    fn on_metadata(&mut self, response: &MetadataResponse, cx: &Context) -> Verdict {
        self.routes.clear();
        self.trusts_routes = true;
        self.script.on_metadata(response);
        let is_private = self.script.is_private();
        let topics = response.topics.iter();
        let topics = topics.filter(|it| !it.is_internal && !cx.plan.is_of_tenants(it.name()));
        for topic in topics.filter(|it| cx.plan.is_private(it.name()) == is_private) {
            cx.allows(topic.error, &[])?;
            let used = topic
                .partitions
                .iter()
                .filter(|it| cx.plan.is_used(topic.name(), it.index as u32));
            for partition in used.filter(|it| it.leader.0 >= 0) {
                let leader = partition.leader;
                let host = response
                    .brokers
                    .iter()
                    .find(|it| it.node == leader)
                    .and_then(|it| it.host.clone());
                let is_usable =
                    host == Some(format!("n{}", leader.0)) && partition.isr.contains(&leader);
                require!(
                    is_usable,
                    "implausible",
                    "Metadata names {leader:?} as a leader of {}, without its address or outside the ISR",
                    topic.name()
                );
                let route = Route::of(topic, partition);
                self.routes.insert(route.id, route);
            }
        }
        Ok(())
    }
}
