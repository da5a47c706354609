//! Clients that find leaders through Metadata, and judge every answer.

mod abuser;
mod admin;
mod answers;
mod auditor;
mod balancer;
mod committer;
mod consumer;
mod creator;
mod group_consumer;
mod http;
mod librdkafka;
mod mixed;
mod mover;
mod operator;
mod pipeliner;
pub mod probes;
mod producer;
mod sasl;
mod scene;
mod scripted;
mod security_admin;
mod tenant;
mod timeouts;
mod transactional;
mod trimmer;
mod unclean;

use seedlog_core::api::{MetadataResponse, Request, Response};
use seedlog_core::ids::PartitionId;

use super::findings::{require, Verdict, Violation};
use super::history::Phase;
use super::plan::Plan;
use super::tenancy::{Peer, TENANTS};
use super::workload::{HttpPlan, COMMITTER_GROUPS};
use answers::Subject;
pub use scene::Scene;
use scene::{Call, LastCall, Route, Routes, Script};

/// A client that waits so long has waited for longer than a healthy broker takes.
const PATIENT_US: u64 = 1_500_000;
/// A client with nothing to do looks again after this time.
const POLL_US: u64 = 50_000;

/// A script, what it knows of leaders, and its call.
#[derive(Clone)]
pub struct Client {
    /// What a timeline calls it, such as `producer 1` or `billing/2`.
    pub name: String,
    script: Box<dyn Script>,
    /// It is so many times slower than the plan's pace.
    slowness: u64,
    routes: Routes,
    trusts_routes: bool,
    /// Its last call fetches metadata, and so many in a row have.
    metadata_calls: u64,
    /// Its last call is a Produce.
    is_producing: bool,
    /// It does nothing before then, unless the faults end.
    naps_until_us: u64,
    /// The responses to that call that have not come.
    expected: usize,
    pub call: LastCall,
    /// How many connections it has opened.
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
            expected: 0,
            call: LastCall::default(),
            connections: 0,
        }
    }

    /// The clients of a plan. A client's place among them keys its random draws.
    pub fn all(plan: &Plan) -> Vec<Client> {
        let (workload, is_standard) = (&plan.workload, plan.workload.is_standard());
        let mut all = vec![match is_standard {
            true => Client::new("admin".into(), admin::Admin::default(), 2),
            false => Client::new("admin".into(), creator::Creator::new(&workload.topics), 1),
        }];
        // The standard workload has one more producer, which is not idempotent.
        for nth in 0..workload.producers + u64::from(is_standard) {
            let script = producer::Producer::new(nth < workload.producers);
            all.push(Client::new(format!("producer {nth}"), script, 1));
        }
        for nth in 0..workload.consumers {
            all.push(Client::new(
                format!("consumer {nth}"),
                consumer::Consumer::default(),
                1,
            ));
        }
        if is_standard {
            for group in COMMITTER_GROUPS {
                all.push(Client::new(
                    format!("committer {group}"),
                    committer::Committer::new(group),
                    2,
                ));
            }
            all.push(Client::new(
                "trimmer".into(),
                trimmer::Trimmer::default(),
                6,
            ));
        }
        all.extend(Client::of_header(plan));
        for group in &workload.groups {
            for index in 0..group.members {
                let script = group_consumer::GroupConsumer::new(group, index);
                all.push(Client::new(format!("{}/{index}", group.name), script, 1));
            }
        }
        if plan.security > 0 {
            let script = security_admin::SecurityAdmin::default();
            all.push(Client::new("security admin".into(), script, 1));
            for (nth, peer) in TENANTS.into_iter().enumerate() {
                all.push(Client::new(
                    format!("tenant {nth}"),
                    tenant::Tenant::new(peer),
                    1,
                ));
            }
        }
        all.extend(Client::of_transactions(plan));
        all.extend(plan.workload.http.into_iter().flat_map(Client::of_http));
        for nth in 0..plan.librdkafka {
            all.push(Client::new(
                format!("librdkafka {nth}"),
                librdkafka::Librdkafka::default(),
                1,
            ));
        }
        if plan.timeouts > 0 {
            all.push(Client::new(
                "timeouts operator".into(),
                timeouts::Timeouts,
                10,
            ));
        }
        all
    }

    /// The clients that the line `with http` adds.
    fn of_http(plan: HttpPlan) -> Vec<Client> {
        let requests = Client::new("http clients".into(), http::Requests::new(plan), 1);
        let connections = (0..plan.connections).map(|nth| {
            let script = http::ProxyConnection::default();
            Client::new(format!("http connection {nth}"), script, 1)
        });
        std::iter::once(requests).chain(connections).collect()
    }

    /// The clients that the line `with transactions` adds.
    fn of_transactions(plan: &Plan) -> Vec<Client> {
        let (Some(counts), mut all) = (plan.workload.transactions, Vec::new()) else {
            return Vec::new();
        };
        for nth in 0..counts.writers {
            let script = transactional::Writer::new(nth, plan.seed);
            all.push(Client::new(format!("writer {nth}"), script, 2));
        }
        for nth in 0..counts.copiers + counts.classic_copiers {
            let name = format!("copier {nth}");
            let script = transactional::Copier::new(nth, nth >= counts.copiers, plan);
            all.push(Client::new(name, script, 1));
        }
        for nth in 0..counts.readers {
            let script = transactional::Reader::new(nth == 0);
            all.push(Client::new(format!("reader {nth}"), script, 1));
        }
        all
    }

    /// The clients that the plan's header keys add.
    fn of_header(plan: &Plan) -> Vec<Client> {
        let mut all = Vec::new();
        for nth in 0..plan.pipeliners {
            all.push(Client::new(
                format!("pipeliner {nth}"),
                pipeliner::Pipeliner::default(),
                1,
            ));
        }
        if plan.operator > 0 {
            all.push(Client::new(
                "operator".into(),
                operator::Operator::default(),
                1,
            ));
        }
        if plan.mover > 0 {
            all.push(Client::new(
                "mover".into(),
                mover::Mover::default(),
                plan.mover,
            ));
        }
        if plan.abuser > 0 {
            all.push(Client::new("abuser".into(), abuser::Abuser::default(), 1));
        }
        if plan.unclean > 0 {
            all.push(Client::new(
                "unclean operator".into(),
                unclean::Unclean::default(),
                1,
            ));
        }
        if plan.balancer > 0 {
            let script = balancer::Balancer::default();
            all.push(Client::new("balancer".into(), script, plan.balancer));
        }
        for (nth, script) in mixed::Mixed::all(plan).into_iter().enumerate() {
            all.push(Client::new(format!("mixed {nth}"), script, 2));
        }
        if plan.mixed_clients > 0 {
            all.push(Client::new(
                "last reader".into(),
                auditor::Auditor::new(plan),
                1,
            ));
        }
        for (name, script) in scripted::Scripted::all(plan) {
            all.push(Client::new(name, script, 1));
        }
        all
    }

    /// Ends its process until `until_us`. The caller ends its connection.
    pub fn end_process(&mut self, is_clean: bool, until_us: u64) {
        self.script.end_process(is_clean, until_us);
    }

    pub fn is_done(&self, phase: Phase) -> bool {
        // A write that is still open could be acknowledged after its partition has been read.
        let is_writing = phase == Phase::Writing && self.call.is_open && self.is_producing;
        self.script.is_done(phase) && !is_writing
    }

    pub fn ask(&mut self, scene: &mut Scene) -> Option<Call> {
        if matches!(
            scene.history.phase,
            Phase::Healed | Phase::Idle | Phase::Resting
        ) {
            self.trusts_routes = false;
            return None;
        }
        if !self.script.is_running(scene.findings.now_us) || self.naps(scene) {
            return None;
        }
        if self.script.wakes_us().is_none() && (!self.trusts_routes || scene.draw.chance(1, 12)) {
            return Some(scene.fetch_metadata());
        }
        self.script.ask(&self.routes, scene)
    }

    fn naps(&mut self, scene: &mut Scene) -> bool {
        let (plan, now_us) = (scene.plan, scene.findings.now_us);
        if plan.nap_ms == 0 || now_us >= plan.chaos_ms * 1_000 {
            return false;
        }
        if now_us >= self.naps_until_us && scene.draw.chance(1, 50) {
            scene.findings.count("nap");
            self.naps_until_us = now_us + scene.draw.below(plan.nap_ms * 1_000);
        }
        now_us < self.naps_until_us
    }

    /// How long it waits after it has had nothing to ask.
    pub fn idle_us(&self, scene: &Scene) -> u64 {
        let now_us = scene.findings.now_us;
        let wakes_us = self.script.wakes_us().filter(|it| *it > now_us);
        let wakes_us = wakes_us.unwrap_or(now_us + POLL_US);
        wakes_us.max(scene.history.idle_until_us) - now_us
    }

    pub fn peer(&self) -> Option<Peer> {
        self.script.peer()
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

    /// The requests of the call that begins with `first`, and how long it waits after the last. Each comes with the
    /// microseconds since the one before, and its version.
    pub fn requests(
        &mut self,
        first: Request,
        scene: &mut Scene,
    ) -> (Vec<(u64, Request, Option<i16>)>, u64) {
        let first = self.script.instead(scene).unwrap_or(first);
        let is_metadata =
            matches!(&first, Request::Metadata(it) if it.topics.is_none()) && self.peer().is_none();
        self.metadata_calls = if is_metadata {
            self.metadata_calls + 1
        } else {
            0
        };
        self.is_producing = matches!(first, Request::Produce(_)) && !self.script.is_numbered();
        let version = self.script.version();
        let mut requests = vec![(0, first, version)];
        if !is_metadata {
            let behind = self.script.behind(scene).into_iter();
            requests.extend(behind.map(|(after_us, request)| (after_us, request, version)));
        }
        let is_answered =
            |request: &Request| !matches!(request, Request::Produce(it) if it.acks == 0);
        self.expected = requests.iter().filter(|it| is_answered(&it.1)).count();
        let timeout_us = self.script.timeout_us(scene);
        self.call.is_patient = timeout_us >= PATIENT_US;
        (requests, timeout_us)
    }

    pub fn expects_response(&self) -> bool {
        self.expected > 0
    }

    /// A response has come, or no more will. Once its call is over, returns the microseconds until the next.
    pub fn take(
        &mut self,
        response: Option<Response>,
        scene: &mut Scene,
    ) -> Result<Option<u64>, Violation> {
        self.expected = response.as_ref().map_or(0, |_| self.expected - 1);
        let partitions = &scene.history.troubles.partitions;
        let is_old = |it: &&Route| {
            partitions
                .get(&it.id)
                .is_none_or(|now| now.leader_epoch != it.epoch)
        };
        scene.old_routes = self
            .routes
            .values()
            .filter(is_old)
            .map(|it| it.id)
            .collect();
        match response {
            Some(Response::Metadata(told)) if self.metadata_calls > 0 => {
                self.learn(&told, scene)?;
                return Ok(Some(if self.metadata_calls > 1 {
                    POLL_US
                } else {
                    100
                }));
            }
            Some(response) => self.trusts_routes = self.script.hear(response, scene)?,
            None => {
                self.trusts_routes = false;
                self.script.missed(scene);
            }
        }
        Ok((self.expected == 0).then(|| self.pause_us(scene)))
    }

    fn pause_us(&self, scene: &mut Scene) -> u64 {
        let (plan, now_us) = (scene.plan, scene.findings.now_us);
        if let Some(wakes_us) = self.script.wakes_us() {
            return wakes_us.saturating_sub(now_us);
        }
        let pace_ms = match scene.history.phase {
            Phase::Chaos if self.script.is_done(Phase::Chaos) && scene.draw.chance(3, 4) => {
                plan.pace_ms * self.slowness
            }
            _ if self.trusts_routes => 2,
            _ => 50,
        };
        scene.draw.below(pace_ms * 2_000)
    }

    fn learn(&mut self, told: &MetadataResponse, scene: &Scene) -> Verdict {
        self.routes.clear();
        self.trusts_routes = true;
        self.script.learn(told);
        let is_numbered = self.script.is_numbered();
        let topics = told.topics.iter();
        let topics = topics.filter(|it| !it.is_internal && !scene.plan.is_of_tenants(it.name()));
        for topic in topics.filter(|it| scene.plan.is_numbered(it.name()) == is_numbered) {
            scene.allows("Metadata", Subject::Controller, topic.error, &[])?;
            for partition in topic.partitions.iter().filter(|it| it.leader.0 >= 0) {
                let (leader, epoch) = (partition.leader, partition.leader_epoch);
                let host = told
                    .brokers
                    .iter()
                    .find(|it| it.node == leader)
                    .and_then(|it| it.host.clone());
                let is_usable =
                    host == Some(format!("n{}", leader.0)) && partition.isr.contains(&leader);
                require!(
                    is_usable,
                    "implausible",
                    "{partition:?} among {:?}",
                    told.brokers
                );
                let id = PartitionId {
                    topic: topic.id,
                    index: partition.index as u32,
                };
                let name = topic.name().to_string();
                self.routes.insert(
                    id,
                    Route {
                        id,
                        name,
                        leader,
                        epoch,
                    },
                );
            }
        }
        Ok(())
    }
}
