//! Clients that find leaders through Metadata, and judge every answer.

mod admin;
mod committer;
mod consumer;
mod producer;
mod scene;
mod trimmer;

use seedlog_core::api::{MetadataRequest, MetadataResponse, Request, Response};
use seedlog_core::ids::{ConnId, PartitionId};

use super::findings::{require, Verdict, Violation};
use super::history::Phase;
use super::node::Place;
pub use scene::Scene;
use scene::{Call, Route, Routes, Script};

/// A script, what it knows of leaders, and its call.
pub struct Client {
    script: Box<dyn Script>,
    /// It is so many times slower than the plan's pace.
    slowness: u64,
    routes: Routes,
    trusts_routes: bool,
    pub calls: u64,
    pub conn: Option<ConnId>,
    pub place: Option<Place>,
}

impl Client {
    pub fn all() -> Vec<Client> {
        let scripts: [(Box<dyn Script>, u64); 9] = [
            (Box::new(admin::Admin::default()), 2),
            (Box::new(producer::Producer::new(true)), 1),
            (Box::new(producer::Producer::new(true)), 1),
            (Box::new(producer::Producer::new(false)), 1),
            (Box::new(consumer::Consumer::default()), 1),
            (Box::new(consumer::Consumer::default()), 1),
            (Box::new(committer::Committer::new("a")), 2),
            (Box::new(committer::Committer::new("b")), 2),
            (Box::new(trimmer::Trimmer::default()), 6),
        ];
        let client = |(script, slowness)| Client {
            script,
            slowness,
            routes: Routes::new(),
            trusts_routes: false,
            calls: 0,
            conn: None,
            place: None,
        };
        scripts.map(client).into()
    }

    pub fn is_done(&self, phase: Phase) -> bool {
        self.script.is_done(phase)
    }

    pub fn ask(&mut self, scene: &mut Scene) -> Option<Call> {
        if matches!(scene.history.phase, Phase::Healed | Phase::Resting) {
            self.trusts_routes = false;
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

    /// Its call has ended. Returns the microseconds until the next.
    pub fn hear(
        &mut self,
        response: Option<Response>,
        scene: &mut Scene,
    ) -> Result<u64, Violation> {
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
