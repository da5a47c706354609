//! The only client of a group. It commits increasing offsets, and reads them back.

use std::collections::BTreeSet;

use seedlog_core::api::{OffsetCommitRequest, PartitionCommit, Request, Response, TopicCommit};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{NodeId, PartitionId};

use super::scene::{unasked, Call, Route, Routes, Scene, Script};
use crate::cluster::history::Phase;
use crate::cluster::report::facts::Fact;
use crate::cluster::report::findings::{require, Verdict, Violation};
use crate::cluster::scenario::workload::PLAIN;

#[derive(Clone, Default)]
pub struct Committer {
    group: String,
    /// The group's coordinator. Each request clears it, and a successful response restores it.
    coordinator: Option<NodeId>,
    asked: NodeId,
    partition: PartitionId,
    must_be_current: bool,
    /// The last offset that was sent.
    sent: i64,
    /// The last offset that was acknowledged or read.
    stands: i64,
    /// The offsets whose commits may still take effect.
    maybe: BTreeSet<i64>,
    /// Whether the offset was read since the last FindCoordinator. A commit before that read would hide a loss.
    is_read: bool,
    committed_in: Phase,
    read_in: Phase,
}

impl Committer {
    pub fn new(group: &str) -> Committer {
        Committer {
            group: group.into(),
            stands: -1,
            ..Committer::default()
        }
    }

    fn read(&mut self, offset: i64, scene: &mut Scene) -> Verdict {
        let group = &self.group;
        let stands = self.stands;
        require!(
            offset <= self.sent,
            "never-sent",
            "group {group} has offset {offset}"
        );
        if self.must_be_current {
            let holds = offset == stands || self.maybe.remove(&offset);
            require!(
                scene
                    .history
                    .contradicted
                    .unless(holds, || Fact::GroupOffset(group.clone(), self.partition)),
                "commit-lost",
                "group {group} has {offset}, and had {stands}"
            );
            scene.findings.count("offset-fetched");
            (self.stands, self.read_in) = (offset, scene.history.phase);
        }
        self.is_read = true;
        Ok(())
    }
}

impl Script for Committer {
    fn ask(&mut self, routes: &Routes, scene: &mut Scene) -> Option<Call> {
        let phase = scene.history.phase;
        let group_id = self.group.clone();
        if phase != Phase::Chaos && self.is_done(phase) {
            return None;
        }
        let is_first = |it: &&Route| it.name == PLAIN && it.id.index == 0;
        let route = routes.values().find(is_first)?;
        self.partition = route.id;
        let Some(node) = self.coordinator.take() else {
            self.is_read = false;
            return Some(scene.find_coordinator(&group_id));
        };
        self.asked = node;
        if !self.is_read || self.read_in != phase || scene.draw.chance(1, 4) {
            self.must_be_current = scene.must_be_current(scene.home_of(&group_id), node);
            return Some((node, route.fetch_offset(&group_id, false)));
        }
        self.sent += 1;
        self.maybe.insert(self.sent);
        let partitions = vec![PartitionCommit {
            offset: self.sent,
            ..Default::default()
        }];
        let topic = route.by_name();
        let topics = vec![TopicCommit { topic, partitions }];
        Some((
            node,
            Request::OffsetCommit(OffsetCommitRequest {
                group_id,
                topics,
                ..Default::default()
            }),
        ))
    }

    fn hear(&mut self, response: Response, scene: &mut Scene) -> Result<bool, Violation> {
        let error = match response {
            Response::FindCoordinator(told) => {
                self.asked = told.coordinators[0].node;
                told.coordinators[0].error
            }
            Response::OffsetCommit(told) => {
                let error = told.topics[0].partitions[0].error;
                if error == ErrorCode::None {
                    scene.findings.count("offset-committed");
                    self.maybe.remove(&self.sent);
                    (self.stands, self.committed_in) = (self.sent, scene.history.phase);
                }
                error
            }
            Response::OffsetFetch(told) => {
                let group = &told.groups[0];
                if group.error == ErrorCode::None {
                    self.read(group.topics[0].partitions[0].offset, scene)?;
                }
                group.error
            }
            other => return Err(unasked(&other)),
        };
        self.coordinator = (error == ErrorCode::None).then_some(self.asked);
        scene.allows(error, &[]).map(|()| error == ErrorCode::None)
    }

    fn is_done(&self, phase: Phase) -> bool {
        match phase {
            Phase::Writing => self.committed_in == phase,
            Phase::Reading => self.read_in == phase,
            _ => true,
        }
    }
}
