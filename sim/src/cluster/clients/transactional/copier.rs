//! A consume-transform-produce application (KIP-447). It reads the first topic as a member of a group, and writes a
//! copy of each record in the transaction that commits its offset.

use std::collections::BTreeMap;

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{NodeId, PartitionId};

use super::dialect::Dialect;
use super::producer::Producer;
use super::reader::{Fetching, READ_COMMITTED};
use super::steps::{any_ending, is_copy, Batch, Offset, Step};
use crate::cluster::clients::errors::first_error;
use crate::cluster::clients::groups::membership::{
    GroupProtocol, MemberConfig, Membership, OF_MEMBERSHIP,
};
use crate::cluster::clients::scene::{usual_timeout_us, Call, Route, Routes, Scene, Script};
use crate::cluster::history::outcomes::Input;
use crate::cluster::history::Phase;
use crate::cluster::report::findings::Violation;
use crate::cluster::scenario::plan::Plan;
use crate::cluster::scenario::workload::{TransactionsPlan, SHORT_SESSION_MS, TRANSACTION_GROUPS};

#[derive(Clone)]
pub struct Copier {
    producer: Producer,
    member: Membership,
    coordinator: Option<NodeId>,
    /// The next offset to read in each assigned partition, once the committed one is known.
    positions: BTreeMap<PartitionId, i64>,
    fetching: Fetching,
    /// The records that are read and not yet copied.
    inputs: Vec<Input>,
    /// Whether the copier has just committed, or has found nothing to copy.
    may_pause: bool,
    /// Whether the last request is a JoinGroup or a SyncGroup, which waits for the other members.
    is_rebalancing: bool,
    /// The last phase in which the copier has committed, or has found nothing to copy.
    served_in: Phase,
}

impl Copier {
    /// Creates the `nth` copier. Odd ones use transaction protocol v1, and even ones v2.
    pub fn new(nth: u64, is_classic: bool, plan: &Plan) -> Copier {
        let dialect = [Dialect::V2, Dialect::V1][(nth % 2) as usize];
        let id = TransactionsPlan::copier_id(nth);
        let protocol = if is_classic {
            GroupProtocol::Eager
        } else {
            GroupProtocol::Consumer
        };
        Copier {
            producer: Producer::new(&id, dialect, false),
            member: Membership::new(MemberConfig::new(
                TRANSACTION_GROUPS[1 + usize::from(is_classic)],
                &id,
                protocol,
                plan.workload.first_topic(),
            )),
            coordinator: None,
            positions: BTreeMap::new(),
            fetching: Fetching::default(),
            inputs: Vec::new(),
            may_pause: false,
            is_rebalancing: false,
            served_in: Phase::Chaos,
        }
    }

    fn is_served(&self, phase: Phase) -> bool {
        self.served_in == phase && !self.producer.is_open() && self.inputs.is_empty()
    }

    fn begin(&mut self, routes: &Routes, scene: &mut Scene) -> Option<()> {
        let lasting = scene.plan.workload.topic_names();
        let output = scene.any_of(routes.values().filter(|it| lasting.contains(&&it.name[..])))?;
        let group = self.member.config.group;
        let input = self.fetching.route.clone();
        let id = input.id;
        let offset = self.positions[&input.id];
        let batch = Batch::new(output, self.inputs.drain(..).map(Some).collect());
        let mut steps = vec![
            Step::Add(vec![output.clone()]),
            Step::Produce(vec![batch]),
            Step::AddGroup(group),
            Step::CommitOffset(Offset {
                group,
                member: Some(self.member.identity()),
                route: input,
                offset,
                number: 0,
            }),
        ];
        match scene.history.phase {
            Phase::Chaos => {
                // During this stall, the group may give the partition to another member before the offset is committed.
                if scene.draw.chance(1, 20) {
                    steps.insert(2, Step::Stall(scene.draw.below(SHORT_SESSION_MS * 2_000)));
                }
                steps.extend(any_ending(scene));
            }
            _ => steps.push(Step::End(true)),
        }
        let number = self.producer.begin(steps, scene);
        scene.history.outcomes.transactions[number].consumed_to = Some((group, id, offset));
        Some(())
    }

    /// Handles the end of a transaction. After anything but a commit, the copier rewinds to the committed offsets.
    fn note_end(&mut self, scene: &mut Scene) {
        match self.producer.has_committed.take() {
            Some(true) => {
                scene.findings.count("copied");
                (self.served_in, self.may_pause) = (scene.history.phase, true);
            }
            Some(false) => self.positions.clear(),
            None => {}
        }
    }

    fn consume(&mut self, routes: &Routes, scene: &mut Scene) -> Option<Call> {
        let Some(coordinator) = self.coordinator else {
            return Some(scene.find_coordinator(self.member.config.group));
        };
        if let Some(request) = self.member.request(scene) {
            self.is_rebalancing = matches!(request, Request::JoinGroup(_) | Request::SyncGroup(_));
            return Some((coordinator, request));
        }
        let assigned = &self.member.owned;
        if assigned.is_empty() {
            self.served_in = scene.history.phase;
            return None;
        }
        let is_own = |it: &&Route| assigned.contains_key(&it.id);
        let Some(route) = scene.any_of(routes.values().filter(is_own)) else {
            return Some(scene.fetch_metadata());
        };
        let Some(position) = self.positions.get(&route.id) else {
            self.fetching.route = route.clone();
            return Some((
                coordinator,
                route.fetch_offset(self.member.config.group, true),
            ));
        };
        self.fetching = Fetching::new(route, *position, READ_COMMITTED);
        Some(self.fetching.call(route.leader, scene))
    }

    fn fetched(&mut self, response: &Response, scene: &mut Scene) -> Result<bool, Violation> {
        let Some((records, next)) = self.fetching.hear(response, scene)? else {
            return Ok(false);
        };
        let group = self.member.config.group;
        let id = self.fetching.route.id;
        if self.positions.insert(id, next) == Some(next) {
            (self.served_in, self.may_pause) = (scene.history.phase, true);
        }
        let inputs = records.iter().filter(|it| !is_copy(it));
        self.inputs = inputs.map(|it| (group, id, it.offset)).collect();
        Ok(true)
    }

    fn fetched_offset(&mut self, told: &GroupOffsets, scene: &mut Scene) -> ErrorCode {
        if told.error != ErrorCode::None {
            return told.error;
        }
        let told = &told.topics[0].partitions[0];
        match told.error {
            ErrorCode::None => {
                self.positions
                    .insert(self.fetching.route.id, told.offset.max(0));
            }

            ErrorCode::UnstableOffsetCommit => scene.findings.count("offset-unstable"),
            error => return error,
        }
        ErrorCode::None
    }

    fn heard_group(&mut self, response: &Response, scene: &mut Scene) -> Result<bool, Violation> {
        self.is_rebalancing = false;
        let error = match response {
            Response::FindCoordinator(told) => {
                self.coordinator = scene.coordinator(told)?;
                return Ok(self.coordinator.is_some());
            }
            Response::OffsetFetch(told) => self.fetched_offset(&told.groups[0], scene),
            _ => {
                let before = (self.member.identity(), self.member.owned.clone());
                self.member.hear(response, scene)?;
                self.member.comply();
                if before != (self.member.identity(), self.member.owned.clone()) {
                    self.positions.clear();
                }
                first_error(response)
            }
        };
        scene.allows(error, OF_MEMBERSHIP)?;
        Ok(self
            .coordinator
            .take_if(|_| scene.may_retry(error))
            .is_none())
    }
}

impl Script for Copier {
    fn ask(&mut self, routes: &Routes, scene: &mut Scene) -> Option<Call> {
        let phase = scene.history.phase;
        self.may_pause = false;
        if !scene.runs_transactions() || (phase != Phase::Chaos && self.is_served(phase)) {
            return None;
        }
        if routes.is_empty() || (!self.inputs.is_empty() && self.begin(routes, scene).is_none()) {
            return Some(scene.fetch_metadata());
        }
        if self.producer.is_ready() {
            return self.consume(routes, scene);
        }
        let call = self.producer.ask(routes, scene);
        self.note_end(scene);
        call
    }

    fn hear(&mut self, response: Response, scene: &mut Scene) -> Result<bool, Violation> {
        if self.producer.is_asking() || matches!(response, Response::Produce(_)) {
            let is_well = self.producer.hear(response, scene)?;
            self.note_end(scene);
            return Ok(is_well);
        }
        match response {
            Response::Fetch(_) => self.fetched(&response, scene),
            _ => self.heard_group(&response, scene),
        }
    }

    fn missed(&mut self, scene: &mut Scene) {
        (self.coordinator, self.is_rebalancing) = (None, false);
        if !self.producer.is_asking() {
            self.member.missed();
        }
        self.producer.missed(scene);
    }

    fn timeout_us(&self, scene: &mut Scene) -> u64 {
        if self.is_rebalancing {
            4_000 * SHORT_SESSION_MS
        } else {
            usual_timeout_us(scene)
        }
    }

    fn version(&self) -> Option<i16> {
        self.producer.version()
    }

    fn takes_new_connection(&mut self) -> bool {
        self.producer.takes_new_connection()
    }

    fn may_be_held(&self) -> bool {
        self.producer.may_be_held()
    }

    fn is_done(&self, phase: Phase) -> bool {
        match phase {
            Phase::Chaos => self.may_pause,
            Phase::Writing => self.is_served(phase),
            _ => true,
        }
    }
}
