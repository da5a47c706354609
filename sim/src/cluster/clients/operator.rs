//! An operator who adds and removes voters, and unregisters brokers.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::api::{
    AddRaftVoterRequest, MetadataResponse, RemoveRaftVoterRequest, Request, Response,
    UnregisterBrokerRequest,
};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;
use seedlog_core::image::DEAD_LETTERS_TOPIC;

use super::context::{Context, Outgoing, Routes, Script, unexpected_response};
use crate::cluster::history::{Phase, Promise};
use crate::cluster::report::findings::Violation;

#[derive(Clone, Default)]
pub struct Operator {
    /// The number of the last voter change, its node, and whether it adds that node.
    requested: (u64, NodeId, bool),
    /// The voter changes that may still take effect.
    maybe: BTreeSet<(u64, NodeId, bool)>,
    /// Whether each node is a voter, by the last acknowledged change.
    is_voter: BTreeMap<NodeId, bool>,
    /// Whether each node is a voter, by the last response that implied it, including refusals.
    seems_voter: BTreeMap<NodeId, bool>,
    /// The unfenced brokers in the last Metadata response, from which `internal_topics` is counted too.
    brokers: Vec<NodeId>,
    internal_topics: usize,
}

impl Script for Operator {
    fn next_request(&mut self, _: &Routes, cx: &mut Context) -> Option<Outgoing> {
        let plan = cx.plan;
        if cx.history.phase != Phase::Chaos {
            return None;
        }
        let away = (0..plan.holders() as i32)
            .map(NodeId)
            .filter(|it| !self.brokers.contains(it));
        let away = cx.any_of(away).filter(|_| cx.draw.chance(1, 3));
        let node = away.unwrap_or(NodeId(cx.draw.below(plan.brokers) as i32));
        let is_founder = node.0 as u64 >= plan.observers;
        let adds = !self.seems_voter.get(&node).copied().unwrap_or(is_founder);
        // Internal topics keep their first replicas, and only a registration reveals a restored directory.
        let may_unregister =
            self.internal_topics >= plan.internal_topics() && !plan.loses_directories();
        if may_unregister && ((adds && away == Some(node)) || cx.draw.chance(1, 10)) {
            cx.history.unregistered.insert(node);
            let request = Request::UnregisterBroker(UnregisterBrokerRequest { node });
            return Some((cx.any_node(), request));
        }
        let request = if adds {
            Request::AddRaftVoter(AddRaftVoterRequest {
                node,
                timeout_ms: 1_500,
                ..Default::default()
            })
        } else if plan.loses_directories() && node.0 as u64 + 3 >= plan.brokers {
            return None;
        } else {
            Request::RemoveRaftVoter(RemoveRaftVoterRequest {
                node,
                ..Default::default()
            })
        };
        self.requested = (self.requested.0 + 1, node, adds);
        self.maybe.insert(self.requested);
        Some((cx.any_node(), request))
    }

    fn on_metadata(&mut self, response: &MetadataResponse) {
        self.brokers = response.brokers.iter().map(|it| it.node).collect();
        let internal = response.topics.iter().filter(|it| it.is_internal);
        self.internal_topics = internal
            .filter(|it| it.name() != DEAD_LETTERS_TOPIC)
            .count();
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        let (counter, error, refusal) = match &response {
            Response::AddRaftVoter(it) => ("voter-added", it.error, ErrorCode::DuplicateVoter),
            Response::RemoveRaftVoter(it) => ("voter-removed", it.error, ErrorCode::VoterNotFound),
            Response::UnregisterBroker(it) => {
                ("unregistered", it.error, ErrorCode::BrokerIdNotRegistered)
            }
            other => return Err(unexpected_response(other)),
        };
        cx.allows(error, &[refusal, ErrorCode::InvalidRequest])?;
        if error == ErrorCode::None {
            cx.findings.count(counter);
        }
        if error != ErrorCode::RequestTimedOut && !matches!(response, Response::UnregisterBroker(_))
        {
            self.maybe.remove(&self.requested);
            let (_, node, adds) = self.requested;
            if error == ErrorCode::None || error == refusal {
                self.seems_voter.insert(node, adds);
            }
            if error == ErrorCode::None {
                self.is_voter.insert(node, adds);
            }
        }
        if !cx.history.decommissioned.is_empty() {
            self.is_voter.clear();
        }
        for (node, was) in &self.is_voter {
            if !self.maybe.iter().any(|it| (it.1, it.2) == (*node, !was)) {
                cx.history.promises.push(Promise::Voter(*node, *was));
            }
        }
        Ok(true)
    }
}
