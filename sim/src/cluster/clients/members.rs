//! The members of a group of the consumer protocol (KIP-848), in turn. They change what they subscribe to, so that
//! partitions are on their way between them when the coordinator moves.

use std::collections::BTreeSet;

use seedlog_core::api::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, PartitionsById, Request,
    Response,
};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::{NodeId, Uuid};

use super::scene::{unasked, Call, Routes, Scene, Script, NO_COORDINATOR};
use crate::cluster::findings::{require, Verdict, Violation};
use crate::cluster::history::Phase;
use crate::cluster::workload::{KEYED, PLAIN};

const GROUP: &str = "c";
/// No session ends so soon after a heartbeat was sent, on the fastest clock.
const SESSION_US: u64 = 44_000_000;

#[derive(Clone, Debug, Default)]
struct Member {
    epoch: i32,
    owned: Vec<PartitionsById>,
    /// It has not subscribed to the plain topic.
    abstains: bool,
    /// Of its last heartbeat that was answered.
    sent_us: u64,
    served_in: Phase,
}

#[derive(Clone, Default)]
pub struct Members {
    all: Vec<Member>,
    /// Forgotten with each call, until that is answered well.
    coordinator: Option<NodeId>,
    /// Of the last call: whose it is, to whom and when it went, and whether that was the last coordinator.
    turn: usize,
    asked: NodeId,
    asked_us: u64,
    is_current: bool,
    last_coordinator: Option<NodeId>,
    /// Every partition has an owner.
    are_complete: bool,
}

impl Members {
    pub fn new(count: u64) -> Members {
        Members {
            all: vec![Member::default(); count as usize],
            ..Members::default()
        }
    }

    fn beaten(&mut self, told: ConsumerGroupHeartbeatResponse, scene: &mut Scene) -> Verdict {
        let has_session = |it: &Member| scene.findings.now_us < it.sent_us + SESSION_US;
        let member = &mut self.all[self.turn];
        if told.error != ErrorCode::None {
            // One that has missed answers may be fenced, but none is forgotten.
            require!(
                told.error == ErrorCode::FencedMemberEpoch || !has_session(member),
                "member-lost",
                "{member:?}"
            );
            *member = Member::default();
            return Ok(());
        }
        require!(
            told.member_epoch >= member.epoch,
            "member-lost",
            "{member:?} is told {told:?}"
        );
        (member.epoch, member.sent_us, member.served_in) =
            (told.member_epoch, self.asked_us, scene.history.phase);
        if let Some(assignment) = told.assignment {
            member.owned = assignment.topics;
        }
        let mut owned = BTreeSet::<(Uuid, i32)>::new();
        for topic in self
            .all
            .iter()
            .filter(|it| has_session(it))
            .flat_map(|it| &it.owned)
        {
            let is_alone = topic
                .partitions
                .iter()
                .all(|it| owned.insert((topic.topic_id, *it)));
            require!(is_alone, "two-owners", "{:?}", self.all);
        }
        let topics = [PLAIN, KEYED]
            .into_iter()
            .filter_map(|it| scene.monitor.newest().named(it));
        self.are_complete =
            owned.len() as u32 == topics.map(|(_, it)| it.partitions()).sum::<u32>();
        if self
            .last_coordinator
            .replace(self.asked)
            .is_some_and(|it| it != self.asked)
        {
            scene.findings.count("coordinator-moved");
        }
        Ok(())
    }
}

impl Script for Members {
    fn ask(&mut self, _: &Routes, scene: &mut Scene) -> Option<Call> {
        let phase = scene.history.phase;
        if phase != Phase::Chaos && self.is_done(phase) {
            return None;
        }
        let Some(node) = self.coordinator.take() else {
            return Some(scene.find_coordinator(GROUP));
        };
        (self.asked, self.asked_us) = (node, scene.findings.now_us);
        self.is_current = scene.must_be_current(scene.home_of(GROUP), node);
        self.turn = scene.draw.below(self.all.len() as u64) as usize;
        let member = &mut self.all[self.turn];
        member.abstains = phase == Phase::Chaos && member.abstains != scene.draw.chance(1, 4);
        let topics = [PLAIN, KEYED].into_iter().skip(member.abstains.into());
        let request = ConsumerGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: format!("m{}", self.turn),
            member_epoch: member.epoch,
            rebalance_timeout_ms: 300_000,
            topic_names: Some(topics.map(String::from).collect()),
            owned: Some(member.owned.clone()),
            names_itself: true,
            ..Default::default()
        };
        Some((node, Request::ConsumerGroupHeartbeat(request)))
    }

    fn hear(&mut self, response: Response, scene: &mut Scene) -> Result<bool, Violation> {
        let error = match response {
            Response::FindCoordinator(told) => {
                self.asked = told.coordinators[0].node;
                told.coordinators[0].error
            }
            Response::ConsumerGroupHeartbeat(told) => match told.error {
                ErrorCode::None | ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch => {
                    match self.is_current {
                        true => self.beaten(told, scene).map(|()| ErrorCode::None)?,
                        false => ErrorCode::NotCoordinator,
                    }
                }
                error => error,
            },
            other => return Err(unasked(&other)),
        };
        self.coordinator = (error == ErrorCode::None).then_some(self.asked);
        scene
            .allows("ConsumerGroupHeartbeat", error, &[NO_COORDINATOR])
            .map(|()| error == ErrorCode::None)
    }

    fn keeps_order(&self) -> bool {
        true
    }

    fn is_done(&self, phase: Phase) -> bool {
        phase != Phase::Writing
            || (self.are_complete && self.all.iter().all(|it| it.served_in == phase))
    }
}
