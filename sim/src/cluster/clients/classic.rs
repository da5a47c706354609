//! A member of a classic group: it joins, syncs, commits, and joins again. Wherever the coordinator is, a generation
//! has one assignment, and nothing is committed in it once a later one has its own.

use bytes::Bytes;
use seedlog_core::api::{
    HeartbeatRequest, JoinGroupRequest, MemberAssignment, OffsetCommitRequest, PartitionCommit,
    Protocol, Request, Response, SyncGroupRequest, TopicCommit, TopicRef,
};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;

use super::scene::{unasked, Call, Routes, Scene, Script, NO_COORDINATOR};
use crate::cluster::findings::{require, Verdict, Violation};
use crate::cluster::history::Phase;
use crate::cluster::workload::PLAIN;

const GROUP: &str = "d";
const JOIN_AGAIN: &[ErrorCode] = &[
    ErrorCode::MemberIdRequired,
    ErrorCode::UnknownMemberId,
    ErrorCode::IllegalGeneration,
    ErrorCode::RebalanceInProgress,
];

#[derive(Clone, Default)]
enum Stage {
    #[default]
    Joining,
    Syncing(Vec<MemberAssignment>),
    Stable,
}

#[derive(Clone, Default)]
pub struct Member {
    id: String,
    generation: i32,
    stage: Stage,
    /// Forgotten with each call, until that is answered well.
    coordinator: Option<NodeId>,
    asked: NodeId,
    /// The last generation with an assignment, when it asked.
    newest: i32,
    committed_in: Phase,
}

impl Member {
    fn request(&self, scene: &mut Scene) -> Request {
        let (group_id, member_id, generation_id) = (GROUP.into(), self.id.clone(), self.generation);
        match &self.stage {
            Stage::Joining => Request::JoinGroup(JoinGroupRequest {
                group_id,
                member_id,
                session_timeout_ms: 6_000,
                rebalance_timeout_ms: 1_000,
                protocol_type: "sim".into(),
                protocols: vec![Protocol {
                    name: "any".into(),
                    metadata: Bytes::new(),
                }],
                takes_member_id: true,
                ..Default::default()
            }),
            Stage::Syncing(all) => Request::SyncGroup(SyncGroupRequest {
                group_id,
                member_id,
                generation_id,
                assignments: all.clone(),
                ..Default::default()
            }),
            Stage::Stable if scene.draw.chance(1, 2) => Request::Heartbeat(HeartbeatRequest {
                group_id,
                member_id,
                generation_id,
                ..Default::default()
            }),
            Stage::Stable => {
                let topic = TopicRef {
                    name: PLAIN.into(),
                    ..TopicRef::default()
                };
                let topics = vec![TopicCommit {
                    topic,
                    partitions: vec![PartitionCommit::default()],
                }];
                Request::OffsetCommit(OffsetCommitRequest {
                    group_id,
                    member_id,
                    epoch: generation_id,
                    topics,
                    ..Default::default()
                })
            }
        }
    }

    fn served(&mut self, response: Response, scene: &mut Scene) -> Verdict {
        let generation = self.generation;
        match response {
            Response::FindCoordinator(told) => self.asked = told.coordinators[0].node,
            Response::JoinGroup(told) => {
                let mark = Bytes::from(scene.findings.now_us.to_string());
                let all = told.members.into_iter().map(|it| MemberAssignment {
                    member_id: it.member_id,
                    assignment: mark.clone(),
                });
                (self.generation, self.stage) = (told.generation_id, Stage::Syncing(all.collect()));
            }
            Response::SyncGroup(told) => {
                scene.findings.count("member-synced");
                self.stage = Stage::Stable;
                // A leader that joined at a former coordinator may have left this one out.
                if !told.assignment.is_empty() {
                    let first = scene
                        .history
                        .generations
                        .entry(generation)
                        .or_insert(told.assignment.clone());
                    require!(
                        *first == told.assignment,
                        "two-owners",
                        "generation {generation} has {first:?} and {told:?}"
                    );
                }
            }
            Response::OffsetCommit(_) => {
                require!(
                    generation >= self.newest,
                    "zombie-commit",
                    "of generation {generation} in {}",
                    self.newest
                );
                self.committed_in = scene.history.phase;
            }
            _ if scene.history.phase == Phase::Chaos && scene.draw.chance(1, 4) => {
                self.stage = Stage::Joining
            }
            _ => {}
        }
        Ok(())
    }
}

impl Script for Member {
    fn ask(&mut self, _: &Routes, scene: &mut Scene) -> Option<Call> {
        if scene.history.phase != Phase::Chaos && self.is_done(scene.history.phase) {
            return None;
        }
        let Some(node) = self.coordinator.take() else {
            return Some(scene.find_coordinator(GROUP));
        };
        self.asked = node;
        self.newest = scene
            .history
            .generations
            .last_key_value()
            .map_or(0, |it| *it.0);
        Some((node, self.request(scene)))
    }

    fn hear(&mut self, response: Response, scene: &mut Scene) -> Result<bool, Violation> {
        let error = match &response {
            Response::FindCoordinator(it) => it.coordinators[0].error,
            Response::JoinGroup(it) => it.error,
            Response::SyncGroup(it) => it.error,
            Response::Heartbeat(it) => it.error,
            Response::OffsetCommit(it) => it.topics[0].partitions[0].error,
            other => return Err(unasked(other)),
        };
        match (error, response) {
            (ErrorCode::None, response) => self.served(response, scene)?,
            (ErrorCode::MemberIdRequired, Response::JoinGroup(told)) => self.id = told.member_id,
            (ErrorCode::UnknownMemberId, _) => (self.id, self.stage) = Default::default(),
            _ if JOIN_AGAIN.contains(&error) => self.stage = Stage::Joining,
            _ => {
                return scene
                    .allows("A member", error, &[NO_COORDINATOR])
                    .map(|()| false)
            }
        }
        self.coordinator = Some(self.asked);
        Ok(true)
    }

    fn is_done(&self, phase: Phase) -> bool {
        match phase {
            Phase::Chaos => matches!(self.stage, Stage::Stable),
            Phase::Writing => self.committed_in == phase,
            _ => true,
        }
    }
}
