//! Clients that find leaders through Metadata, and judge every answer.

mod abuser;
mod admin;
mod classic;
mod committer;
mod consumer;
mod creator;
mod group_consumer;
mod members;
mod mover;
mod operator;
mod pipeliner;
mod producer;
mod scene;
mod trimmer;

use std::collections::BTreeMap;

use seedlog_core::api::{MetadataRequest, MetadataResponse, Request, Response};
use seedlog_core::ids::{CallId, ConnId, PartitionId};

use super::findings::{require, Verdict, Violation};
use super::history::Phase;
use super::node::Place;
use super::plan::Plan;
pub use scene::Scene;
use scene::{Call, Route, Routes, Script};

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
    /// The calls of its connection that it has not heard of, with the answers that have overtaken others.
    open: BTreeMap<CallId, Option<Response>>,
    pub calls: u64,
    pub conn: Option<ConnId>,
    pub place: Option<Place>,
}

impl Client {
    fn new(name: String, script: impl Script + 'static, slowness: u64) -> Client {
        Client {
            name,
            script: Box::new(script),
            slowness,
            routes: Routes::new(),
            trusts_routes: false,
            open: BTreeMap::new(),
            calls: 0,
            conn: None,
            place: None,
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
            for group in ["a", "b"] {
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
        for nth in 0..plan.classic_members {
            all.push(Client::new(
                format!("classic {nth}"),
                classic::Member::default(),
                2,
            ));
        }
        if plan.operator > 0 {
            all.push(Client::new(
                "operator".into(),
                operator::Operator::default(),
                1,
            ));
        }
        if plan.members > 0 {
            all.push(Client::new(
                "members".into(),
                members::Members::new(plan.members),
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
        all
    }

    /// Ends its process until `until_us`. The caller ends its connection.
    pub fn end_process(&mut self, is_clean: bool, until_us: u64) {
        self.script.end_process(is_clean, until_us);
    }

    pub fn is_done(&self, phase: Phase) -> bool {
        self.script.is_done(phase)
    }

    pub fn ask(&mut self, scene: &mut Scene) -> Option<Call> {
        if matches!(scene.history.phase, Phase::Healed | Phase::Resting) {
            self.trusts_routes = false;
            return None;
        }
        if !self.script.is_running(scene.findings.now_us) {
            return None;
        }
        if !self.trusts_routes || scene.draw.chance(1, 12) {
            let request = MetadataRequest {
                topics: None,
                ..MetadataRequest::default()
            };
            return Some((scene.any_node(), Request::Metadata(request)));
        }
        self.script.ask(&self.routes, scene)
    }

    pub fn keeps_order(&self) -> bool {
        self.script.keeps_order()
    }

    /// See [`Script::behind`].
    pub fn behind(&mut self, scene: &mut Scene) -> Vec<(u64, Request)> {
        let behind = self.script.behind(scene);
        self.open = (0..)
            .map(|call| (CallId(call), None))
            .take(1 + behind.len())
            .collect();
        behind
    }

    /// An answer has come, or none will. Once no call is open, returns the microseconds until the next.
    pub fn take(
        &mut self,
        answer: Option<(CallId, Response)>,
        scene: &mut Scene,
    ) -> Result<Option<u64>, Violation> {
        let Some((call, response)) = answer else {
            return self.hear(None, scene).map(Some);
        };
        self.open.insert(call, Some(response));
        let mut pause_us = 0;
        while let Some(first) = self.open.first_entry().filter(|it| it.get().is_some()) {
            let response = first.remove();
            pause_us = self.hear(response, scene)?;
        }
        Ok(self.open.is_empty().then_some(pause_us))
    }

    fn hear(&mut self, response: Option<Response>, scene: &mut Scene) -> Result<u64, Violation> {
        match response {
            Some(Response::Metadata(told)) => return self.learn(&told, scene).map(|()| 100),
            Some(response) => self.trusts_routes = self.script.hear(response, scene)?,
            None => self.trusts_routes = false,
        }
        let pace_ms = match scene.history.phase {
            Phase::Chaos if self.script.is_done(Phase::Chaos) && scene.draw.chance(3, 4) => {
                scene.plan.pace_ms * self.slowness
            }
            _ if self.trusts_routes => 2,
            _ => 50,
        };
        Ok(scene.draw.below(pace_ms * 2_000))
    }

    fn learn(&mut self, told: &MetadataResponse, scene: &Scene) -> Verdict {
        self.routes.clear();
        self.trusts_routes = true;
        for topic in told.topics.iter().filter(|it| !it.is_internal) {
            scene.allows("Metadata", topic.error, &[])?;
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
