//! An operator who forces unclean elections in a topic of its own, and writes to that topic.
//!
//! Such an election may lose any earlier record. What is acknowledged afterwards must stay.

use seedlog_core::api::*;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::NodeId;
use seedlog_net::records;

use super::answers::Subject;
use super::scene::{unasked, Call, Route, Routes, Scene, Script};
use crate::cluster::findings::{require, Verdict, Violation};
use crate::cluster::history::Phase;
use crate::cluster::workload::UNCLEAN;
use crate::load::ops::fetch_request;
use crate::load::records::{record, values};
use crate::plan::Clock;

#[derive(Clone, Default)]
pub struct Unclean {
    is_created: bool,
    route: Route,
    /// The number of the last record that it has sent.
    sent: u64,
    /// The offset and number of each record that must still be there.
    owed: Vec<(i64, u64)>,
    /// Its last call forces an election.
    is_forcing: bool,
    /// Such a call has had no clear answer, and may take effect until the faults end.
    may_force: bool,
    written_in: Phase,
    /// The offset to read next.
    next: i64,
    is_read: bool,
}

fn create(scene: &Scene) -> Request {
    let configs = [
        ("min.insync.replicas", "1"),
        ("internal.segment.bytes", "4096"),
    ];
    let topic = NewTopic {
        name: UNCLEAN.into(),
        partitions: -1,
        replication_factor: -1,
        assignments: vec![Assignment {
            index: 0,
            brokers: (0..scene.plan.holders().min(2) as i32)
                .map(NodeId)
                .collect(),
        }],
        configs: configs
            .iter()
            .map(|it| NewConfig::new(it.0, it.1))
            .collect(),
    };
    Request::CreateTopics(CreateTopicsRequest {
        topics: vec![topic],
        timeout_ms: 1_500,
        validate_only: false,
    })
}

fn force() -> Request {
    let topic = TopicElections {
        name: UNCLEAN.into(),
        partitions: vec![0],
    };
    Request::ElectLeaders(ElectLeadersRequest {
        election_type: ELECTION_UNCLEAN,
        topics: Some(vec![topic]),
        timeout_ms: 1_500,
    })
}

impl Unclean {
    fn may_have_forced(&mut self) {
        self.may_force = true;
        self.owed.clear();
    }

    fn forced(&mut self, told: &ElectLeadersResponse, scene: &mut Scene) -> Verdict {
        use ErrorCode::*;
        self.is_forcing = false;
        let error = told
            .topics
            .first()
            .map_or(told.error, |it| it.partitions[0].error);
        match error {
            ElectionNotNeeded | EligibleLeadersNotAvailable => {}
            None => {
                scene.findings.count("elected-uncleanly");
                self.owed.clear();
            }
            _ => self.may_have_forced(),
        }
        let refusals = [ElectionNotNeeded, EligibleLeadersNotAvailable];
        scene.allows("ElectLeaders", Subject::Controller, error, &refusals)
    }

    fn fetched(&mut self, told: &PartitionFetched, scene: &Scene) -> Verdict {
        for (offset, number) in values(&told.records, self.next).map_err(|why| ("garbled", why))? {
            require!(
                number <= self.sent,
                "never-sent",
                "{UNCLEAN}/0 has record {number} at {offset}"
            );
            require!(
                offset == self.next,
                "lost",
                "{UNCLEAN}/0 has nothing at {}",
                self.next
            );
            self.owed.retain(|it| *it != (offset, number));
            self.next += 1;
        }
        self.is_read = scene.is_steady(self.route.id) && self.next >= told.high_watermark;
        require!(
            !self.is_read || self.owed.is_empty(),
            "lost",
            "{UNCLEAN}/0 lacks (offset, record) {:?}, acknowledged after its last unclean election",
            self.owed
        );
        Ok(())
    }
}

impl Script for Unclean {
    fn ask(&mut self, routes: &Routes, scene: &mut Scene) -> Option<Call> {
        let phase = scene.history.phase;
        self.is_forcing = false;
        if !self.is_created {
            return Some((scene.any_node(), create(scene)));
        }
        let route = routes.values().find(|it| it.name == UNCLEAN);
        if phase == Phase::Chaos && (route.is_none() || scene.draw.chance(1, 8)) {
            self.is_forcing = true;
            return Some((scene.any_node(), force()));
        }
        self.route = route
            .filter(|_| phase == Phase::Chaos || !self.is_done(phase))?
            .clone();
        if phase == Phase::Reading {
            let mut request = fetch_request((0, 0), self.next, 50);
            request.topics[0].topic = self.route.by_name();
            return Some((self.route.leader, Request::Fetch(request)));
        }
        self.sent += 1;
        let record = record(
            self.sent,
            Clock::default().wall_ms(scene.findings.now_us),
            300,
        );
        Some((
            self.route.leader,
            self.route.produce(records::build(&[record], None), 1_500),
        ))
    }

    fn hear(&mut self, response: Response, scene: &mut Scene) -> Result<bool, Violation> {
        let error = match &response {
            Response::CreateTopics(told) => {
                let (error, exists) = (told.topics[0].error, ErrorCode::TopicAlreadyExists);
                self.is_created = error == ErrorCode::None || error == exists;
                return scene
                    .allows("CreateTopics", Subject::Controller, error, &[exists])
                    .map(|()| false);
            }
            Response::ElectLeaders(told) => return self.forced(told, scene).map(|()| false),
            Response::Produce(told) => {
                let told = &told.topics[0].partitions[0];
                // A former leader that is its own ISR goes on committing until it hears of the election.
                let is_safe = scene.history.calm_us.is_some()
                    || (!self.may_force && scene.has_led(self.route.id));
                if told.error == ErrorCode::None {
                    self.owed
                        .extend(is_safe.then_some((told.base_offset, self.sent)));
                    self.written_in = scene.history.phase;
                }
                told.error
            }
            Response::Fetch(told) => {
                let told = &told.topics[0].partitions[0];
                if told.error == ErrorCode::None {
                    self.fetched(told, scene)?;
                }
                told.error
            }
            other => return Err(unasked(other)),
        };
        scene.allows("A request", Subject::Partition(self.route.id), error, &[])?;
        Ok(error == ErrorCode::None)
    }

    fn missed(&mut self, _: &mut Scene) {
        if std::mem::take(&mut self.is_forcing) {
            self.may_have_forced();
        }
    }

    fn is_numbered(&self) -> bool {
        true
    }

    fn is_done(&self, phase: Phase) -> bool {
        match phase {
            Phase::Chaos => self.is_created,
            Phase::Reading => self.is_read,
            _ => self.written_in == phase,
        }
    }
}
