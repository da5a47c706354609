//! The only client of a group. It commits increasing offsets, and reads them back.

use std::collections::BTreeSet;

use seedlog_core::api::{OffsetCommitRequest, PartitionCommit, Request, Response, TopicCommit};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{NodeId, PartitionId};

use super::context::{Context, Outgoing, Route, Routes, Script, unexpected_response};
use crate::cluster::history::Phase;
use crate::cluster::report::facts::Fact;
use crate::cluster::report::findings::{Verdict, Violation, require};
use crate::cluster::scenario::workload::PLAIN;

#[derive(Clone, Default)]
pub struct Committer {
    group: String,
    /// The group's coordinator. Each request clears it, and a successful response restores it.
    coordinator: Option<NodeId>,
    sent_to: NodeId,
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

    fn read(&mut self, offset: i64, cx: &mut Context) -> Verdict {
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
                cx.history
                    .contradicted
                    .unless(holds, || Fact::GroupOffset(group.clone(), self.partition)),
                "commit-lost",
                "group {group} has {offset}, and had {stands}"
            );
            cx.findings.count("offset-fetched");
            (self.stands, self.read_in) = (offset, cx.history.phase);
        }
        self.is_read = true;
        Ok(())
    }
}

impl Script for Committer {
    fn next_request(&mut self, routes: &Routes, cx: &mut Context) -> Option<Outgoing> {
        let phase = cx.history.phase;
        let group_id = self.group.clone();
        if phase != Phase::Chaos && self.is_done(phase) {
            return None;
        }
        let is_first = |it: &&Route| it.name == PLAIN && it.id.index == 0;
        let route = routes.values().find(is_first)?;
        self.partition = route.id;
        let Some(node) = self.coordinator.take() else {
            self.is_read = false;
            return Some(cx.find_coordinator(&group_id));
        };
        self.sent_to = node;
        if !self.is_read || self.read_in != phase || cx.draw.chance(1, 4) {
            self.must_be_current = cx.must_be_current(cx.offsets_partition_of(&group_id), node);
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
        let request = OffsetCommitRequest {
            group_id,
            topics,
            ..Default::default()
        };
        Some((node, Request::OffsetCommit(request)))
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        let error = match response {
            Response::FindCoordinator(response) => {
                self.sent_to = response.coordinators[0].node;
                response.coordinators[0].error
            }
            Response::OffsetCommit(response) => {
                let error = response.topics[0].partitions[0].error;
                if error == ErrorCode::None {
                    cx.findings.count("offset-committed");
                    self.maybe.remove(&self.sent);
                    (self.stands, self.committed_in) = (self.sent, cx.history.phase);
                }
                error
            }
            Response::OffsetFetch(response) => {
                let group = &response.groups[0];
                if group.error == ErrorCode::None {
                    self.read(group.topics[0].partitions[0].offset, cx)?;
                }
                group.error
            }
            other => return Err(unexpected_response(&other)),
        };
        self.coordinator = (error == ErrorCode::None).then_some(self.sent_to);
        cx.allows(error, &[]).map(|()| error == ErrorCode::None)
    }

    fn is_done(&self, phase: Phase) -> bool {
        match phase {
            Phase::Writing => self.committed_in == phase,
            Phase::Reading => self.read_in == phase,
            _ => true,
        }
    }
}
