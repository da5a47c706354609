//! The last reader of the mixed clients' topics. It reads each partition from its start, and the history then checks
//! that nothing is missing.

use std::collections::BTreeSet;

use seedlog_core::api::{PartitionFetched, Response};
use seedlog_core::error_code::ErrorCode;

use super::answers::Subject;
use super::scene::{unasked, Call, Routes, Scene, Script};
use crate::check::part::Part;
use crate::cluster::findings::{Verdict, Violation};
use crate::cluster::history::Phase;
use crate::cluster::numbered::load_plan;
use crate::cluster::plan::Plan;
use crate::load::ops::{Known, Op};

#[derive(Clone)]
pub struct Auditor {
    /// The partitions that are left, the present one last.
    parts: Vec<Part>,
    start: i64,
    /// The offset to read next; -1 until it knows the log start.
    next: i64,
    found: BTreeSet<i64>,
}

impl Auditor {
    pub fn new(plan: &Plan) -> Auditor {
        let topics = load_plan(plan).topics.into_iter().enumerate();
        let parts = topics
            .flat_map(|(topic, it)| (0..it.partitions as i32).map(move |index| (topic, index)));
        Auditor {
            parts: parts.collect(),
            start: 0,
            next: -1,
            found: BTreeSet::new(),
        }
    }

    fn fetched(&mut self, part: Part, told: &PartitionFetched, scene: &mut Scene) -> Verdict {
        let is_steady = scene.is_steady(scene.history.id_of(part));
        let (load, mut seen) = (&mut scene.history.load, Vec::new());
        let read = load
            .read_before
            .read(part, (&told.records, self.next), &mut seen, &mut |_| {});
        read.map_err(|why| ("H2", format!("{part:?}@{}: {why}", self.next)))?;
        load.read(part, self.next, &seen);
        self.found.extend(seen.iter().map(|it| it.offset));
        self.next = seen.last().map_or(self.next, |it| it.offset + 1);
        if is_steady && self.next >= told.high_watermark {
            load.audit(part, self.start, self.next, &self.found, &BTreeSet::new());
            self.parts.pop();
            (self.next, self.found) = (-1, BTreeSet::new());
        }
        Ok(())
    }
}

impl Script for Auditor {
    fn ask(&mut self, routes: &Routes, scene: &mut Scene) -> Option<Call> {
        let part = *self
            .parts
            .last()
            .filter(|_| scene.history.phase == Phase::Reading)?;
        let route = routes.get(&scene.history.id_of(part))?;
        let known = Known {
            topics: &[],
            ids: &scene.history.load.ids,
        };
        Some((
            route.leader,
            Op::Audit {
                part,
                offset: self.next,
            }
            .request(known)
            .0,
        ))
    }

    fn hear(&mut self, response: Response, scene: &mut Scene) -> Result<bool, Violation> {
        let part = *self.parts.last().expect("it has asked for one");
        let (id, before) = (scene.history.id_of(part), self.next);
        scene.set_load_time();
        let error = match &response {
            Response::ListOffsets(told) => {
                let told = told.topics[0].partitions[0];
                if told.error == ErrorCode::None {
                    (self.start, self.next) = (told.offset, told.offset);
                }
                told.error
            }
            Response::Fetch(told) => {
                let told = &told.topics[0].partitions[0];
                match told.error {
                    ErrorCode::None => self.fetched(part, told, scene)?,
                    // Retention has overtaken it.
                    ErrorCode::OffsetOutOfRange => self.next = -1,
                    _ => {}
                }
                told.error
            }
            other => return Err(unasked(other)),
        };
        scene.allows(
            "The last reader",
            Subject::Partition(id),
            error,
            &[ErrorCode::OffsetOutOfRange],
        )?;
        Ok(self.next != before)
    }

    fn is_numbered(&self) -> bool {
        true
    }

    fn is_done(&self, phase: Phase) -> bool {
        phase != Phase::Reading || self.parts.is_empty()
    }
}
