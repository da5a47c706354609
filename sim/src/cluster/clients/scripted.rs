//! Takes a script of `load/` to a cluster: a group's member or operator, the compacted topic's writer or reader, or a
//! consumer with a fetch session.
//!
//! This layer does what a client library does. It finds leaders and coordinators, and hides from the script the
//! responses that only say to try again. To the script those look like lost responses.

use std::collections::BTreeMap;

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{ConnId, NodeId};

use super::answers::Subject;
use super::scene::{Call, Routes, Scene, Script};
use crate::check::history::Lag;
use crate::cluster::findings::Violation;
use crate::cluster::history::Phase;
use crate::cluster::numbered::{load_plan, topic_number};
use crate::cluster::plan::Plan;
use crate::load::moment::Moment;
use crate::load::ops::topic_name;
use crate::load::script::{self, waits_us, Next, KEYED};
use crate::plan::{Clock, Feature};

/// Until the cluster has converged, scripts expect the faults to end at this time.
const NEVER_US: u64 = 1 << 50;
/// Drills begin for so long after the faults.
const DRILLS_FOR_US: u64 = 7_000_000;
/// A healthy broker answers within this time, unless the request tells it to wait.
const ANSWERS_WITHIN_US: u64 = 1_500_000;

/// A request that the script has made.
#[derive(Clone)]
struct Pending {
    request: Request,
    version: Option<i16>,
    made_us: u64,
    /// It has been sent. Otherwise the last call looks for its broker.
    is_sent: bool,
    /// That broker may be a former leader whose lease still runs.
    may_be_stale: bool,
}

#[derive(Clone)]
pub struct Scripted {
    script: script::Script,
    pending: Option<Pending>,
    coordinators: BTreeMap<String, NodeId>,
    trusts_routes: bool,
    /// The broker and the connection of its fetch session.
    session: Option<(NodeId, Option<ConnId>)>,
    wakes_us: u64,
    is_done: bool,
}

fn group_of(request: &Request) -> Option<&str> {
    Some(match request {
        Request::JoinGroup(it) => &it.group_id,
        Request::SyncGroup(it) => &it.group_id,
        Request::Heartbeat(it) => &it.group_id,
        Request::LeaveGroup(it) => &it.group_id,
        Request::ConsumerGroupHeartbeat(it) => &it.group_id,
        Request::OffsetCommit(it) => &it.group_id,
        Request::OffsetFetch(it) => &it.groups[0].group_id,
        Request::OffsetDelete(it) => &it.group_id,
        Request::DeleteGroups(it) => &it.groups[0],
        _ => return None,
    })
}

/// The errors of a response. Those of a fetch session's partitions are not among them.
fn errors_of(response: &Response) -> Vec<ErrorCode> {
    match response {
        Response::JoinGroup(it) => vec![it.error],
        Response::SyncGroup(it) => vec![it.error],
        Response::Heartbeat(it) => vec![it.error],
        Response::LeaveGroup(it) => vec![it.error],
        Response::ConsumerGroupHeartbeat(it) => vec![it.error],
        Response::OffsetCommit(it) => it
            .topics
            .iter()
            .flat_map(|it| &it.partitions)
            .map(|it| it.error)
            .collect(),
        Response::OffsetFetch(it) => vec![it.groups[0].error],
        Response::OffsetDelete(it) => it
            .topics
            .iter()
            .flat_map(|it| &it.partitions)
            .map(|it| it.error)
            .chain([it.error])
            .collect(),
        Response::DeleteGroups(it) => vec![it.groups[0].error],
        Response::FindCoordinator(it) => vec![it.coordinators[0].error],
        Response::Produce(it) => vec![it.topics[0].partitions[0].error],
        Response::Fetch(it) => vec![it.topics[0].partitions[0].error],
        Response::InitProducerId(it) => vec![it.error],
        Response::CreateTopics(it) => vec![it.topics[0].error],
        Response::CreatePartitions(it) => vec![it.topics[0].error],
        Response::DeleteTopics(it) => vec![it.topics[0].error],
        Response::IncrementalAlterConfigs(it) => vec![it.results[0].error],
        Response::Metadata(it) => it.topics.iter().map(|it| it.error).collect(),
        _ => Vec::new(),
    }
}

/// The request goes to the leader of the compacted topic.
fn is_keyed(request: &Request) -> bool {
    match request {
        Request::Produce(_) => true,
        Request::Fetch(it) => it
            .topics
            .first()
            .is_some_and(|it| it.topic.name == topic_name(KEYED)),
        _ => false,
    }
}

/// Gives the topics of a CreateTopics as many replicas as the other clients' topics have.
pub fn replicate(request: &mut Request, plan: &Plan) {
    if let Request::CreateTopics(request) = request {
        for topic in &mut request.topics {
            topic.replication_factor = plan.holders().min(3) as i16;
            // Its writer sets this afterwards too, but cannot tell when the leader has heard of that.
            if topic.name == topic_name(KEYED) {
                topic
                    .configs
                    .push(NewConfig::new("cleanup.policy", "compact"));
            }
        }
    }
}

impl Scene<'_> {
    /// Tells the judges of the numbered topics what time it is.
    pub fn set_load_time(&mut self) {
        let (load, now_us) = (&mut self.history.load, self.findings.now_us);
        (load.now_us, load.now_ms) = (now_us, Clock::default().wall_ms(now_us));
    }

    /// Tells them in which partitions the broker of the last call may be behind.
    pub fn set_lag(&mut self) {
        let lag_of = |part| {
            let id = self.history.id_of(part);
            match (self.has_led(id), self.is_steady(id)) {
                (false, _) => Some((part, Lag::Everything)),
                (_, is_steady) => (!is_steady).then_some((part, Lag::Watermark)),
            }
        };
        let parts = self.history.load.partitions.keys().copied();
        self.history.load.lagging = parts.filter_map(lag_of).collect();
    }
}

impl Scripted {
    /// The scripts of a plan, with their names.
    pub fn all(plan: &Plan) -> Vec<(String, Scripted)> {
        let mut load = load_plan(plan);
        let features = [
            (Feature::Groups, plan.has_members()),
            (Feature::Compaction, plan.tombstones > 0),
            (Feature::Sessions, plan.sessions > 0),
        ];
        load.features = features.iter().filter(|it| it.1).map(|it| it.0).collect();
        let classic_of_two = u64::from(plan.classic_members > 0) + u64::from(plan.members == 0);
        let named = |mut script: script::Script| {
            script.set_classic_of_two(classic_of_two);
            let name = script.name();
            let scripted = Scripted {
                script,
                pending: None,
                coordinators: BTreeMap::new(),
                trusts_routes: false,
                session: None,
                wakes_us: 0,
                is_done: false,
            };
            (name, scripted)
        };
        script::Script::all_of(&load)
            .into_iter()
            .map(named)
            .collect()
    }

    fn step<T>(
        &mut self,
        sent_us: u64,
        scene: &mut Scene,
        step: impl FnOnce(&mut script::Script, &mut script::Scene) -> T,
    ) -> T {
        scene.set_load_time();
        let history = &mut *scene.history;
        let calm_us = history.calm_us.unwrap_or(NEVER_US);
        history.load.groups.are_alone = history.calm_us.is_some();
        history.load.drills_until_us =
            Some(calm_us + u64::from(history.has_drills) * DRILLS_FOR_US);
        let mut inner = script::Scene {
            history: &mut history.load,
            at: Moment {
                sent_us,
                now_us: scene.findings.now_us,
                troubles: &history.load_troubles,
            },
            choice: crate::choices::Choices::new(scene.draw.below(u64::MAX), "script", 0),
            calm_us,
            is_quiet: scene.plan.faults.is_empty(),
        };
        step(&mut self.script, &mut inner)
    }

    /// Asks the script for its next request.
    fn next(&mut self, scene: &mut Scene) -> Option<Pending> {
        let now_us = scene.findings.now_us;
        if self.is_done || now_us < self.wakes_us {
            return None;
        }
        match self.step(now_us, scene, |script, scene| script.next(scene)) {
            Next::Send(mut request, version) => {
                replicate(&mut request, scene.plan);
                return Some(Pending {
                    request,
                    version: version.map(|it| it.1),
                    made_us: now_us,
                    is_sent: false,
                    may_be_stale: false,
                });
            }
            Next::Wait(until_us) if until_us >= NEVER_US => self.wakes_us = now_us + 100_000,
            Next::Wait(until_us) => self.wakes_us = until_us,
            Next::Done => (self.is_done, self.wakes_us) = (true, NEVER_US),
        }
        None
    }

    /// The broker for this request, or the call that finds it.
    fn route(
        &mut self,
        request: &Request,
        routes: &Routes,
        scene: &mut Scene,
    ) -> Result<NodeId, Box<Call>> {
        if let Some(group) = group_of(request) {
            let known = self.coordinators.get(group).copied();
            return known.ok_or_else(|| scene.find_coordinator(group).into());
        }
        let is_session = !is_keyed(request);
        if !matches!(request, Request::Produce(_) | Request::Fetch(_)) {
            return Ok(scene.any_node());
        }
        if is_session {
            return Ok(self
                .session
                .get_or_insert_with(|| (scene.any_node(), None))
                .0);
        }
        let route = routes
            .values()
            .find(|it| topic_number(&it.name) == Some(KEYED));
        let route = route.filter(|_| self.trusts_routes);
        route
            .map(|it| it.leader)
            .ok_or_else(|| scene.fetch_metadata().into())
    }

    fn subject(request: &Request, scene: &Scene) -> Subject {
        match (group_of(request), request) {
            (Some(group), _) => Subject::Group(scene.home_of(group)),
            (_, Request::FindCoordinator(it)) => Subject::Coordinator(scene.home_of(&it.keys[0])),
            _ if is_keyed(request) => Subject::Partition(scene.history.id_of((KEYED, 0))),
            _ => Subject::Controller,
        }
    }

    /// The script is not to see this response. Fails if a coordinator is away without a reason.
    fn is_hidden(
        pending: &Pending,
        response: &Response,
        scene: &mut Scene,
    ) -> Result<bool, Violation> {
        use ErrorCode::*;
        let (request, subject) = (&pending.request, Scripted::subject(&pending.request, scene));
        let mut is_hidden = pending.may_be_stale;
        for error in errors_of(response) {
            // Where waiting requests hold too much memory, the oldest is sent away.
            let is_shed = error == CoordinatorNotAvailable
                && scene.plan.small_pools > 0
                && waits_us(request) > 0;
            let is_misled = matches!(subject, Subject::Partition(id) if scene.has_forgotten_producer(id, error)
                || (error == OutOfOrderSequenceNumber && scene.may_be_deposed(id)));
            let is_unheard = matches!(request, Request::Metadata(_))
                && scene.explains(Subject::Group(Default::default()), error);
            if matches!(
                error,
                NotCoordinator | CoordinatorNotAvailable | CoordinatorLoadInProgress
            ) && !is_shed
            {
                scene.allows(request.api().name, subject, error, &[])?;
                scene.findings.count("coordinator-away");
            }
            is_hidden |= is_shed || is_misled || is_unheard || scene.explains(subject, error);
        }
        Ok(is_hidden
            || match (subject, response) {
                // The coordinator removes the topic's offsets once it hears of the deletion, which may be much later.
                (_, Response::DeleteTopics(_)) => true,
                (Subject::Partition(id), Response::Fetch(told)) => {
                    let told = &told.topics[0].partitions[0];
                    let is_behind = told.high_watermark < scene.history.load.keyed.acked as i64;
                    !scene.has_led(id) || (is_behind && !scene.is_steady(id))
                }
                _ => false,
            })
    }

    /// Judges the errors in a response to the fetch session, and notes a new connection.
    fn session_answered(
        &mut self,
        told: &FetchResponse,
        scene: &mut Scene,
    ) -> Result<(), Violation> {
        let last = self.session.replace((scene.call.node, scene.call.conn));
        if last != self.session {
            self.script.disconnected(false);
        }
        for topic in &told.topics {
            for row in &topic.partitions {
                let id = scene
                    .history
                    .troubles
                    .partition(&topic.topic.name, row.index as u32);
                scene.allows(
                    "Fetch",
                    Subject::Partition(id),
                    row.error,
                    &[ErrorCode::OffsetOutOfRange],
                )?;
            }
        }
        scene.set_lag();
        self.wakes_us += scene.draw.below(scene.plan.pace_ms * 1_000);
        Ok(())
    }

    fn try_again(&mut self, request: &Request, scene: &mut Scene) {
        self.script.disconnected(true);
        group_of(request).map(|it| self.coordinators.remove(it));
        (self.trusts_routes, self.session) = (false, None);
        self.wakes_us = scene.findings.now_us + scene.draw.between(5_000, 50_000);
    }
}

impl Script for Scripted {
    fn ask(&mut self, routes: &Routes, scene: &mut Scene) -> Option<Call> {
        let mut pending = self.pending.take().or_else(|| self.next(scene))?;
        let call = match self.route(&pending.request, routes, scene) {
            Ok(node) => {
                if let Subject::Group(id) = Scripted::subject(&pending.request, scene) {
                    pending.may_be_stale = !scene.must_be_current(id, node);
                }
                pending.is_sent = true;
                (node, pending.request.clone())
            }
            Err(call) => *call,
        };
        self.pending = Some(pending);
        Some(call)
    }

    fn version(&self) -> Option<i16> {
        self.pending.as_ref().filter(|it| it.is_sent)?.version
    }

    fn timeout_us(&self, _: &mut Scene) -> u64 {
        let sent = self.pending.as_ref().filter(|it| it.is_sent);
        sent.map_or(300_000, |it| ANSWERS_WITHIN_US + waits_us(&it.request))
    }

    fn hear(&mut self, response: Response, scene: &mut Scene) -> Result<bool, Violation> {
        self.wakes_us = scene.findings.now_us + scene.draw.between(100, 16_000);
        if let Response::FindCoordinator(told) = &response {
            let told = &told.coordinators[0];
            let subject = Subject::Coordinator(scene.home_of(&told.key));
            scene.allows("FindCoordinator", subject, told.error, &[])?;
            match told.error {
                ErrorCode::None => drop(self.coordinators.insert(told.key.clone(), told.node)),
                _ => self.wakes_us += 40_000,
            }
        }
        let Some(pending) = self.pending.take_if(|it| it.is_sent) else {
            return Ok(true);
        };
        match &response {
            Response::Fetch(told) if !is_keyed(&pending.request) => {
                self.session_answered(told, scene)?
            }
            _ if Scripted::is_hidden(&pending, &response, scene)? => {
                self.try_again(&pending.request, scene);
                return Ok(true);
            }
            _ => {}
        }
        self.step(pending.made_us, scene, |script, scene| {
            script.answered(&pending.request, &response, scene)
        });
        Ok(true)
    }

    fn missed(&mut self, scene: &mut Scene) {
        match self.pending.take_if(|it| it.is_sent) {
            Some(pending) => self.try_again(&pending.request, scene),
            None => self.wakes_us = scene.findings.now_us + 20_000,
        }
    }

    fn learn(&mut self, _: &MetadataResponse) {
        self.trusts_routes = true;
    }

    fn is_numbered(&self) -> bool {
        true
    }

    fn wakes_us(&self) -> Option<u64> {
        Some(self.wakes_us)
    }

    fn is_done(&self, phase: Phase) -> bool {
        phase != Phase::Reading || self.is_done
    }
}
