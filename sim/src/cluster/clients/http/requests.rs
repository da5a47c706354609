//! Posts the requests of all HTTP clients. This client also looks up leaders for the proxy, and restarts the proxy.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::api::Response;
use seedlog_core::ids::PartitionId;

use super::sequenced::Sequenced;
use crate::cluster::clients::context::{Context, Outgoing, Routes, Script, unexpected_response};
use crate::cluster::history::Phase;
use crate::cluster::history::proxy::{HttpRequest, INVALID_TIMESTAMP};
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
    cx: &mut Context,
) -> HttpRequest {
    let now_ms = cx.wall_ms();
    let record = |id: &PartitionId| {
        let size = cx.draw.pick(&[20, 20, 20, 100, 600]);
        let time = if may_be_invalid && cx.draw.chance(1, INVALID_ONE_IN) {
            INVALID_TIMESTAMP
        } else {
            now_ms
        };
        (*id, cx.history.record(*id, client, size, time))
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

    fn learn_leaders(&mut self, routes: &Routes, cx: &mut Context) {
        let lasting = cx.plan.workload.topic_names();
        let proxy = &mut cx.history.proxy;
        proxy.leaders.clear();
        for route in routes.values().filter(|it| lasting.contains(&&it.name[..])) {
            let target = (route.name.clone(), route.id.index as i32);
            proxy.leaders.insert(target, (route.id, route.leader));
            let partitions = self.topics.entry(route.name.clone()).or_default();
            partitions.insert(route.id);
        }
    }

    fn restart_if_due(&mut self, cx: &mut Context) {
        let now_us = cx.findings.now_us;
        if self.plan.restart_ms > 0 && now_us >= self.restarts_us {
            self.restarts_us = now_us + cx.draw.below(self.plan.restart_ms * 2_000);
            cx.findings.count("http-restarted");
            cx.history.proxy.restart();
        }
    }

    /// Posts a few requests to one topic at once, so that some of them share a batch.
    fn post_any(&mut self, cx: &mut Context) {
        let Some((topic, partitions)) = cx.any_of(self.topics.iter()) else {
            return;
        };
        let now_us = cx.findings.now_us;
        let partitions = Vec::from_iter(partitions.clone());
        for _ in 0..cx.draw.between(1, 4) {
            let client = cx.draw.below(self.plan.clients) as u8;
            let count = cx.draw.between(1, 4);
            let chosen = Vec::from_iter((0..count).map(|_| cx.draw.pick(&partitions)));
            let request = request(client, topic, &chosen, true, cx);
            cx.history.proxy.submit(now_us, request);
        }
        let new_request = |cx: &mut Context| {
            let chosen = vec![cx.draw.pick(&partitions); cx.draw.between(1, 3) as usize];
            request(0, topic, &chosen, false, cx)
        };
        let sequenced = self.sequenced.as_mut();
        if let Some(request) = sequenced.and_then(|it| it.next_request(cx, new_request)) {
            cx.history.proxy.submit(now_us, request);
        }
    }

    /// Posts a record for each client and partition that has had none acknowledged after the faults.
    fn post_missing(&mut self, cx: &mut Context) {
        for client in 0..self.plan.clients as u8 {
            for (topic, partitions) in &self.topics {
                let served = &cx.history.proxy.served;
                let is_missing = |id: &PartitionId| !served.contains(&(client, *id));
                let missing = Vec::from_iter(partitions.iter().copied().filter(is_missing));
                if !missing.is_empty() {
                    let request = request(client, topic, &missing, false, cx);
                    cx.history.proxy.submit(cx.findings.now_us, request);
                }
            }
        }
        self.is_served = !self.topics.is_empty() && cx.history.proxy.is_idle();
    }
}

impl Script for Requests {
    fn next_request(&mut self, routes: &Routes, cx: &mut Context) -> Option<Outgoing> {
        let now_us = cx.findings.now_us;
        let phase = cx.history.phase;
        if self.is_served {
            return None;
        }
        if phase == Phase::Chaos {
            self.restart_if_due(cx);
        }
        self.learn_leaders(routes, cx);
        if now_us >= self.wakes_us {
            self.wakes_us = now_us + cx.draw.between(1, cx.plan.pace_ms * 2_000);
            match phase {
                Phase::Chaos => self.post_any(cx),
                Phase::Writing if cx.history.proxy.is_idle() => self.post_missing(cx),
                _ => {}
            }
        }
        if now_us < self.looks_up_us {
            return None;
        }
        self.looks_up_us = now_us + LEADERS_KEPT_US;
        if phase == Phase::Chaos && self.sequenced.is_none() && cx.draw.chance(1, 3) {
            return Some(cx.producer_id_request());
        }
        Some(cx.fetch_metadata())
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        let Response::InitProducerId(response) = &response else {
            return Err(unexpected_response(&response));
        };
        self.sequenced = cx.producer_id(response)?.map(Sequenced::new);
        Ok(true)
    }

    fn timeout_us(&self, _: &mut Context) -> u64 {
        TIMEOUT_US
    }

    fn wakes_us(&self) -> Option<u64> {
        Some(self.wakes_us.min(self.looks_up_us))
    }

    fn is_done(&self, _: Phase) -> bool {
        self.is_served
    }
}
