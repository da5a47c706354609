//! Clients that follow a protocol, one request at a time: members of groups and their operator, the writer and the
//! reader of a compacted topic, and a consumer with a fetch session.

mod after_cut;
mod classic;
mod commits;
mod consumer;
mod drills;
mod member;
mod mischief;
mod operator;
mod process;
mod reader;
mod scene;
mod session;
mod writer;

use seedlog_core::api::{Request, Response};

use crate::legacy::plan::{Feature, HOUR_US, Plan};
use scene::{GROUPS, MEMBERS};

pub use after_cut::read_after_cut;
pub use scene::{KEYED, Next, OFFSETS, Scene, settings, waits_us};

#[derive(Clone, Debug)]
enum Kind {
    Member(Box<member::Member>),
    Operator(operator::Operator),
    Writer(writer::Writer),
    Reader(reader::Reader),
    Session(session::Session),
}

/// One such client.
#[derive(Clone, Debug)]
pub struct Script {
    kind: Kind,
    /// See [`Scene::calm_us`].
    pub calm_us: u64,
    /// It waits until then.
    pub wakes_us: u64,
}

impl Script {
    /// Those of a plan.
    pub fn all_of(plan: &Plan) -> Vec<Script> {
        let mut kinds = Vec::new();
        if plan.features.contains(&Feature::Groups) {
            kinds.push(Kind::Operator(operator::Operator::default()));
            let member = |n| Box::new(member::Member::new(plan.seed, n / MEMBERS, n % MEMBERS));
            kinds.extend((0..GROUPS * MEMBERS).map(member).map(Kind::Member));
        }
        if plan.features.contains(&Feature::Compaction) {
            kinds.push(Kind::Writer(writer::Writer::new(plan.seed)));
            kinds.push(Kind::Reader(reader::Reader::default()));
        }
        if plan.features.contains(&Feature::Sessions) {
            kinds.push(Kind::Session(session::Session::default()));
        }
        let faults = plan
            .faults
            .iter()
            .map(|it| it.at_us)
            .filter(|at| *at < HOUR_US);
        let calm_us = faults.max().unwrap_or(0).max(6_000_000) + 500_000;
        Vec::from_iter(kinds.into_iter().map(|kind| Script {
            kind,
            calm_us,
            wakes_us: 0,
        }))
    }

    /// Nothing of it is under way.
    pub fn next(&mut self, scene: &mut Scene) -> Next {
        match &mut self.kind {
            Kind::Member(it) => it.next(scene),
            Kind::Operator(it) => it.next(scene),
            Kind::Writer(it) => it.next(scene),
            Kind::Reader(it) => it.next(scene),
            Kind::Session(it) => it.next(scene),
        }
    }

    /// Its request was answered.
    pub fn answered(&mut self, request: &Request, response: &Response, scene: &mut Scene) {
        match &mut self.kind {
            Kind::Member(it) => it.answered(request, response, scene),
            Kind::Operator(it) => it.answered(request, response, scene),
            Kind::Writer(it) => it.answered(response, scene),
            Kind::Reader(it) => it.answered(response, scene),
            Kind::Session(it) => it.answered(response, scene),
        }
    }

    /// Its connection is gone, and with it the answer to a request if one was under way.
    pub fn disconnected(&mut self, was_waiting: bool) {
        match &mut self.kind {
            Kind::Member(it) if was_waiting => it.missed_answer(),
            Kind::Session(it) => it.disconnected(was_waiting),
            _ => {}
        }
    }
}
