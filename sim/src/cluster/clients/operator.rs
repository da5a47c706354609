//! An operator who adds and removes voters, and unregisters brokers.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::api::{
    AddRaftVoterRequest, MetadataResponse, RemoveRaftVoterRequest, Request, Response,
    UnregisterBrokerRequest,
};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;

use super::scene::{unasked, Call, Routes, Scene, Script};
use crate::cluster::history::{Phase, Promise};
use crate::cluster::report::findings::Violation;

#[derive(Clone, Default)]
pub struct Operator {
    /// The number of the last voter change, its node, and whether it adds that node.
    asked: (u64, NodeId, bool),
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
    fn ask(&mut self, _: &Routes, scene: &mut Scene) -> Option<Call> {
        let plan = scene.plan;
        if scene.history.phase != Phase::Chaos {
            return None;
        }
        let away = (0..plan.holders() as i32)
            .map(NodeId)
            .filter(|it| !self.brokers.contains(it));
        let away = scene.any_of(away).filter(|_| scene.draw.chance(1, 3));
        let node = away.unwrap_or(NodeId(scene.draw.below(plan.brokers) as i32));
        let is_founder = node.0 as u64 >= plan.observers;
        let adds = !self.seems_voter.get(&node).copied().unwrap_or(is_founder);
        // Internal topics keep their first replicas, and only a registration reveals a restored directory.
        let may_unregister =
            self.internal_topics >= plan.internal_topics() && !plan.loses_folders();
        if may_unregister && ((adds && away == Some(node)) || scene.draw.chance(1, 10)) {
            scene.history.unregistered.insert(node);
            return Some((
                scene.any_node(),
                Request::UnregisterBroker(UnregisterBrokerRequest { node }),
            ));
        }
        let request = match adds {
            true => Request::AddRaftVoter(AddRaftVoterRequest {
                node,
                timeout_ms: 1_500,
                ..Default::default()
            }),
            false if plan.loses_folders() && node.0 as u64 + 3 >= plan.brokers => return None,
            false => Request::RemoveRaftVoter(RemoveRaftVoterRequest {
                node,
                ..Default::default()
            }),
        };
        self.asked = (self.asked.0 + 1, node, adds);
        self.maybe.insert(self.asked);
        Some((scene.any_node(), request))
    }

    fn learn(&mut self, told: &MetadataResponse) {
        self.brokers = told.brokers.iter().map(|it| it.node).collect();
        self.internal_topics = told.topics.iter().filter(|it| it.is_internal).count();
    }

    fn hear(&mut self, response: Response, scene: &mut Scene) -> Result<bool, Violation> {
        let (counter, error, refusal) = match &response {
            Response::AddRaftVoter(it) => ("voter-added", it.error, ErrorCode::DuplicateVoter),
            Response::RemoveRaftVoter(it) => ("voter-removed", it.error, ErrorCode::VoterNotFound),
            Response::UnregisterBroker(it) => {
                ("unregistered", it.error, ErrorCode::BrokerIdNotRegistered)
            }
            other => return Err(unasked(other)),
        };
        scene.allows(error, &[refusal, ErrorCode::InvalidRequest])?;
        if error == ErrorCode::None {
            scene.findings.count(counter);
        }
        if error != ErrorCode::RequestTimedOut && !matches!(response, Response::UnregisterBroker(_))
        {
            self.maybe.remove(&self.asked);
            let is_so = error == ErrorCode::None || error == refusal;
            self.seems_voter
                .extend(is_so.then_some((self.asked.1, self.asked.2)));
            self.is_voter
                .extend((error == ErrorCode::None).then_some((self.asked.1, self.asked.2)));
        }
        if !scene.history.decommissioned.is_empty() {
            self.is_voter.clear();
        }
        for (node, was) in &self.is_voter {
            if !self.maybe.iter().any(|it| (it.1, it.2) == (*node, !was)) {
                scene.history.promises.push(Promise::Voter(*node, *was));
            }
        }
        Ok(true)
    }
}
