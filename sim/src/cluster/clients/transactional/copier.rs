//! A consume-transform-produce application (KIP-447). It reads the first topic as a member of a group, and writes a
//! copy of each record in the transaction that commits its offset.

use std::collections::BTreeMap;

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{NodeId, PartitionId};

use super::dialect::Dialect;
use super::producer::Producer;
use super::reader::{Fetching, READ_COMMITTED};
use super::steps::{Batch, Offset, Step, any_ending, is_copy};
use crate::cluster::clients::context::{
    Context, Outgoing, Route, Routes, Script, usual_timeout_us,
};
use crate::cluster::clients::errors::first_error;
use crate::cluster::clients::groups::membership::{
    GroupProtocol, MemberConfig, Membership, OF_MEMBERSHIP,
};
use crate::cluster::history::Phase;
use crate::cluster::history::outcomes::Input;
use crate::cluster::report::findings::Violation;
use crate::cluster::scenario::plan::Plan;
use crate::cluster::scenario::workload::{SHORT_SESSION_MS, TRANSACTION_GROUPS, TransactionsPlan};

#[derive(Clone, Default)]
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
            ..Copier::default()
        }
    }

    fn is_served(&self, phase: Phase) -> bool {
        self.served_in == phase && !self.producer.is_open() && self.inputs.is_empty()
    }

    fn begin(&mut self, routes: &Routes, cx: &mut Context) -> Option<()> {
        let lasting = cx.plan.workload.topic_names();
        let output = cx.any_of(routes.values().filter(|it| lasting.contains(&&it.name[..])))?;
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
        match cx.history.phase {
            Phase::Chaos => {
                // During this stall, the group may give the partition to another member before the offset is committed.
                if cx.draw.chance(1, 20) {
                    steps.insert(2, Step::Stall(cx.draw.below(SHORT_SESSION_MS * 2_000)));
                }
                steps.extend(any_ending(cx));
            }
            _ => steps.push(Step::End(true)),
        }
        let number = self.producer.begin(steps, cx);
        cx.history.outcomes.transactions[number].consumed_to = Some((group, id, offset));
        Some(())
    }

    /// Handles the end of a transaction. After anything but a commit, the copier rewinds to the committed offsets.
    fn note_end(&mut self, cx: &mut Context) {
        match self.producer.has_committed.take() {
            Some(true) => {
                cx.findings.count("copied");
                (self.served_in, self.may_pause) = (cx.history.phase, true);
            }
            Some(false) => self.positions.clear(),
            None => {}
        }
    }

    fn consume(&mut self, routes: &Routes, cx: &mut Context) -> Option<Outgoing> {
        let Some(coordinator) = self.coordinator else {
            return Some(cx.find_coordinator(self.member.config.group));
        };
        if let Some(request) = self.member.request(cx) {
            self.is_rebalancing = matches!(request, Request::JoinGroup(_) | Request::SyncGroup(_));
            return Some((coordinator, request));
        }
        let assigned = &self.member.owned;
        if assigned.is_empty() {
            self.served_in = cx.history.phase;
            return None;
        }
        let is_own = |it: &&Route| assigned.contains_key(&it.id);
        let Some(route) = cx.any_of(routes.values().filter(is_own)) else {
            return Some(cx.fetch_metadata());
        };
        let Some(position) = self.positions.get(&route.id) else {
            self.fetching.route = route.clone();
            let request = route.fetch_offset(self.member.config.group, true);
            return Some((coordinator, request));
        };
        self.fetching = Fetching::new(route, *position, READ_COMMITTED);
        Some(self.fetching.call(route.leader, cx))
    }

    fn fetched(&mut self, response: &Response, cx: &mut Context) -> Result<bool, Violation> {
        let Some((records, next)) = self.fetching.on_response(response, cx)? else {
            return Ok(false);
        };
        let group = self.member.config.group;
        let id = self.fetching.route.id;
        if self.positions.insert(id, next) == Some(next) {
            (self.served_in, self.may_pause) = (cx.history.phase, true);
        }
        let inputs = records.iter().filter(|it| !is_copy(it));
        self.inputs = inputs.map(|it| (group, id, it.offset)).collect();
        Ok(true)
    }

    fn fetched_offset(&mut self, response: &GroupOffsets, cx: &mut Context) -> ErrorCode {
        if response.error != ErrorCode::None {
            return response.error;
        }
        let response = &response.topics[0].partitions[0];
        match response.error {
            ErrorCode::None => {
                self.positions
                    .insert(self.fetching.route.id, response.offset.max(0));
            }

            ErrorCode::UnstableOffsetCommit => cx.findings.count("offset-unstable"),
            error => return error,
        }
        ErrorCode::None
    }

    fn on_group_response(
        &mut self,
        response: &Response,
        cx: &mut Context,
    ) -> Result<bool, Violation> {
        self.is_rebalancing = false;
        let error = match response {
            Response::FindCoordinator(response) => {
                self.coordinator = cx.coordinator(response)?;
                return Ok(self.coordinator.is_some());
            }
            Response::OffsetFetch(response) => self.fetched_offset(&response.groups[0], cx),
            _ => {
                let before = (self.member.identity(), self.member.owned.clone());
                self.member.on_response(response, cx)?;
                self.member.revoke_and_rejoin();
                if before != (self.member.identity(), self.member.owned.clone()) {
                    self.positions.clear();
                }
                first_error(response)
            }
        };
        cx.allows(error, OF_MEMBERSHIP)?;
        Ok(self.coordinator.take_if(|_| cx.may_retry(error)).is_none())
    }
}

impl Script for Copier {
    fn next_request(&mut self, routes: &Routes, cx: &mut Context) -> Option<Outgoing> {
        let phase = cx.history.phase;
        self.may_pause = false;
        if !cx.runs_transactions() || (phase != Phase::Chaos && self.is_served(phase)) {
            return None;
        }
        if routes.is_empty() || (!self.inputs.is_empty() && self.begin(routes, cx).is_none()) {
            return Some(cx.fetch_metadata());
        }
        if self.producer.is_ready() {
            return self.consume(routes, cx);
        }
        let call = self.producer.next_request(routes, cx);
        self.note_end(cx);
        call
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        if self.producer.is_in_flight() || matches!(response, Response::Produce(_)) {
            let is_well = self.producer.on_response(response, cx)?;
            self.note_end(cx);
            return Ok(is_well);
        }
        match response {
            Response::Fetch(_) => self.fetched(&response, cx),
            _ => self.on_group_response(&response, cx),
        }
    }

    fn on_no_response(&mut self, cx: &mut Context) {
        (self.coordinator, self.is_rebalancing) = (None, false);
        if !self.producer.is_in_flight() {
            self.member.on_no_response();
        }
        self.producer.on_no_response(cx);
    }

    fn timeout_us(&self, cx: &mut Context) -> u64 {
        if self.is_rebalancing {
            4_000 * SHORT_SESSION_MS
        } else {
            usual_timeout_us(cx)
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
