//! Posts the requests of all HTTP clients. This client also looks up leaders for the proxy, and restarts the proxy.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::api::{Request, Response};
use seedlog_core::ids::PartitionId;

use super::sequenced::Sequenced;
use crate::cluster::clients::scene::{unasked, Call, Routes, Scene, Script};
use crate::cluster::history::proxy::{HttpRequest, INVALID_TIMESTAMP};
use crate::cluster::history::Phase;
use crate::cluster::report::findings::Violation;
use crate::cluster::scenario::workload::HttpPlan;

/// The interval at which the proxy refreshes its leaders.
const LEADERS_KEPT_US: u64 = 250_000;
/// The timeout of this client's Kafka requests. It is short, because no HTTP request is posted meanwhile.
const TIMEOUT_US: u64 = 150_000;
/// During the faults, one in this many records is invalid. The producer must split the batch, so that only it fails.
const INVALID_ONE_IN: u64 = 60;

#[derive(Clone)]
pub struct Requests {
    plan: HttpPlan,
    /// The partitions of the lasting topics that have had a leader.
    topics: BTreeMap<String, BTreeSet<PartitionId>>,
    /// The first HTTP client's own producer, once that has an id. Some of the client's requests use it.
    sequenced: Option<Sequenced>,
    wakes_us: u64,
    looks_up_us: u64,
    restarts_us: u64,
    is_served: bool,
}

/// Returns a request with one record for each entry of `partitions`.
fn request(
    client: u8,
    topic: &str,
    partitions: &[PartitionId],
    may_be_invalid: bool,
    scene: &mut Scene,
) -> HttpRequest {
    let now_ms = scene.wall_ms();
    let record = |id: &PartitionId| {
        let size = scene.draw.pick(&[20, 20, 20, 100, 600]);
        let time = if may_be_invalid && scene.draw.chance(1, INVALID_ONE_IN) {
            INVALID_TIMESTAMP
        } else {
            now_ms
        };
        (*id, scene.history.record(*id, client, size, time))
    };
    HttpRequest {
        client,
        topic: topic.into(),
        records: partitions.iter().map(record).collect(),
        producer: None,
        is_repeated: false,
    }
}

impl Requests {
    pub fn new(plan: HttpPlan) -> Requests {
        Requests {
            plan,
            topics: BTreeMap::new(),
            sequenced: None,
            wakes_us: 0,
            looks_up_us: 0,
            restarts_us: plan.restart_ms * 1_000,
            is_served: false,
        }
    }

    fn learn_leaders(&mut self, routes: &Routes, scene: &mut Scene) {
        let lasting = scene.plan.workload.topic_names();
        let proxy = &mut scene.history.proxy;
        proxy.leaders.clear();
        for route in routes.values().filter(|it| lasting.contains(&&it.name[..])) {
            let target = (route.name.clone(), route.id.index as i32);
            proxy.leaders.insert(target, (route.id, route.leader));
            let partitions = self.topics.entry(route.name.clone()).or_default();
            partitions.insert(route.id);
        }
    }

    fn restart_if_due(&mut self, scene: &mut Scene) {
        let now_us = scene.findings.now_us;
        if self.plan.restart_ms > 0 && now_us >= self.restarts_us {
            self.restarts_us = now_us + scene.draw.below(self.plan.restart_ms * 2_000);
            scene.findings.count("http-restarted");
            scene.history.proxy.restart();
        }
    }

    /// Posts a few requests to one topic at once, so that some of them share a batch.
    fn post_any(&mut self, scene: &mut Scene) {
        let Some((topic, partitions)) = scene.any_of(self.topics.iter()) else {
            return;
        };
        let now_us = scene.findings.now_us;
        let partitions = Vec::from_iter(partitions.clone());
        for _ in 0..scene.draw.between(1, 4) {
            let client = scene.draw.below(self.plan.clients) as u8;
            let count = scene.draw.between(1, 4);
            let chosen = Vec::from_iter((0..count).map(|_| scene.draw.pick(&partitions)));
            let request = request(client, topic, &chosen, true, scene);
            scene.history.proxy.submit(now_us, request);
        }
        let new_request = |scene: &mut Scene| {
            let chosen = vec![scene.draw.pick(&partitions); scene.draw.between(1, 3) as usize];
            request(0, topic, &chosen, false, scene)
        };
        let sequenced = self.sequenced.as_mut();
        if let Some(request) = sequenced.and_then(|it| it.next_request(scene, new_request)) {
            scene.history.proxy.submit(now_us, request);
        }
    }

    /// Posts a record for each client and partition that has had none acknowledged after the faults.
    fn post_missing(&mut self, scene: &mut Scene) {
        for client in 0..self.plan.clients as u8 {
            for (topic, partitions) in &self.topics {
                let served = &scene.history.proxy.served;
                let is_missing = |id: &PartitionId| !served.contains(&(client, *id));
                let missing = Vec::from_iter(partitions.iter().copied().filter(is_missing));
                if !missing.is_empty() {
                    let request = request(client, topic, &missing, false, scene);
                    scene.history.proxy.submit(scene.findings.now_us, request);
                }
            }
        }
        self.is_served = !self.topics.is_empty() && scene.history.proxy.is_idle();
    }
}

impl Script for Requests {
    fn ask(&mut self, routes: &Routes, scene: &mut Scene) -> Option<Call> {
        let now_us = scene.findings.now_us;
        let phase = scene.history.phase;
        if self.is_served {
            return None;
        }
        if phase == Phase::Chaos {
            self.restart_if_due(scene);
        }
        self.learn_leaders(routes, scene);
        if now_us >= self.wakes_us {
            self.wakes_us = now_us + scene.draw.between(1, scene.plan.pace_ms * 2_000);
            match phase {
                Phase::Chaos => self.post_any(scene),
                Phase::Writing if scene.history.proxy.is_idle() => self.post_missing(scene),
                _ => {}
            }
        }
        if now_us < self.looks_up_us {
            return None;
        }
        self.looks_up_us = now_us + LEADERS_KEPT_US;
        if phase == Phase::Chaos && self.sequenced.is_none() && scene.draw.chance(1, 3) {
            let request = Request::InitProducerId(Default::default());
            return Some((scene.any_node(), request));
        }
        Some(scene.fetch_metadata())
    }

    fn hear(&mut self, response: Response, scene: &mut Scene) -> Result<bool, Violation> {
        let Response::InitProducerId(told) = &response else {
            return Err(unasked(&response));
        };
        self.sequenced = scene.producer_id(told)?.map(Sequenced::new);
        Ok(true)
    }

    fn timeout_us(&self, _: &mut Scene) -> u64 {
        TIMEOUT_US
    }

    fn wakes_us(&self) -> Option<u64> {
        Some(self.wakes_us.min(self.looks_up_us))
    }

    fn is_done(&self, _: Phase) -> bool {
        self.is_served
    }
}
