//! An operator who adds and removes voters, and unregisters brokers.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::api::{
    AddRaftVoterRequest, RemoveRaftVoterRequest, Request, Response, UnregisterBrokerRequest,
};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;
use seedlog_core::metadata::OFFSETS_TOPIC;

use super::scene::{unasked, Call, Routes, Scene, Script};
use crate::cluster::findings::{require, Violation};
use crate::cluster::history::Phase;

#[derive(Clone, Default)]
pub struct Operator {
    /// The number of the last call, its node, and whether that is to be a voter.
    asked: (u64, NodeId, bool),
    /// Calls that may yet take effect.
    maybe: BTreeSet<(u64, NodeId, bool)>,
    /// What was acknowledged last.
    is_voter: BTreeMap<NodeId, bool>,
}

impl Script for Operator {
    fn ask(&mut self, _: &Routes, scene: &mut Scene) -> Option<Call> {
        let (image, plan) = (scene.monitor.newest(), scene.plan);
        if scene.history.phase != Phase::Chaos {
            return None;
        }
        let away = image
            .members()
            .keys()
            .copied()
            .filter(|it| image.unfenced(*it).is_none());
        let away = scene.any_of(away).filter(|_| scene.draw.chance(1, 3));
        let node = away.unwrap_or(NodeId(scene.draw.below(plan.brokers) as i32));
        let adds = scene.monitor.voters.newest() & 1 << node.0 == 0;
        // The offsets keep the replicas that they get, and a registration is what tells a restored folder.
        let may_unregister = image.named(OFFSETS_TOPIC).is_some() && !plan.loses_folders();
        if may_unregister && ((adds && image.unfenced(node).is_none()) || scene.draw.chance(1, 10))
        {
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

    fn hear(&mut self, response: Response, scene: &mut Scene) -> Result<bool, Violation> {
        let (counter, error, refusal) = match &response {
            Response::AddRaftVoter(it) => ("voter-added", it.error, ErrorCode::DuplicateVoter),
            Response::RemoveRaftVoter(it) => ("voter-removed", it.error, ErrorCode::VoterNotFound),
            Response::UnregisterBroker(it) => {
                ("unregistered", it.error, ErrorCode::BrokerIdNotRegistered)
            }
            other => return Err(unasked(other)),
        };
        scene.allows(
            counter,
            error,
            &[&[
                refusal,
                ErrorCode::InvalidRequest,
                ErrorCode::RequestTimedOut,
            ]],
        )?;
        if error == ErrorCode::None {
            scene.findings.count(counter);
        }
        if error != ErrorCode::RequestTimedOut && !matches!(response, Response::UnregisterBroker(_))
        {
            self.maybe.remove(&self.asked);
            self.is_voter
                .extend((error == ErrorCode::None).then_some((self.asked.1, self.asked.2)));
        }
        for (node, was) in &self.is_voter {
            let is = scene.monitor.voters.newest() & 1 << node.0 != 0;
            require!(
                is == *was || self.maybe.iter().any(|it| (it.1, it.2) == (*node, is)),
                "change-lost",
                "{node:?} is a voter: {is}"
            );
        }
        Ok(true)
    }
}
