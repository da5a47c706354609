//! A consumer of all partitions. It goes back to the start now and then, and once more at the end of a run.

use std::collections::BTreeMap;

use seedlog_core::api::{
    FetchRequest, ListOffsetsRequest, PartitionFetch, PartitionFetched, PartitionOffsetQuery,
    Request, Response, TopicFetch, TopicOffsetQuery,
};
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::PartitionId;

use super::scene::{unasked, Call, Route, Routes, Scene, Script, ELSEWHERE};
use crate::cluster::findings::{require, Verdict, Violation};
use crate::cluster::history::{Phase, KEYED, PLAIN, TRIMMED};

const EARLIEST: i64 = -2;
const LATEST: i64 = -1;

/// A leader has changed, and somebody has not caught up with that (KIP-320, KIP-207).
const NEW_LEADER: &[ErrorCode] = &[
    ErrorCode::FencedLeaderEpoch,
    ErrorCode::UnknownLeaderEpoch,
    ErrorCode::OffsetNotAvailable,
];

#[derive(Clone, Default)]
pub struct Consumer {
    positions: BTreeMap<PartitionId, i64>,
    phase: Phase,
    /// Of the last call: its partition, and its offset or one of the two ends.
    route: Route,
    asked: i64,
    /// The log start and end that its answer must reach.
    least_start: i64,
    least_end: i64,
}

impl Consumer {
    fn fetched(&mut self, told: &PartitionFetched, scene: &mut Scene) -> Verdict {
        let (id, from) = (self.route.id, self.asked);
        if told.error == ErrorCode::OffsetOutOfRange {
            let may_be = from < scene.history.log(id).start_asked || from > self.least_end;
            require!(may_be, "lost", "{id:?}: {from} is out of range");
            self.positions.remove(&id);
            return Ok(());
        }
        if told.error != ErrorCode::None {
            return scene.allows("Fetch", told.error, &[ELSEWHERE, NEW_LEADER]);
        }
        self.starts_at(told.log_start_offset, scene)?;
        let next = scene
            .history
            .read(id, from, &told.records, self.route.name == KEYED)?;
        if next > from {
            scene.findings.count("read");
            require!(
                next <= told.high_watermark,
                "implausible",
                "{id:?}: read to {next} in {told:?}"
            );
        }
        self.positions.insert(id, next);
        if self.phase == Phase::Reading
            && next >= told.high_watermark.max(scene.history.log(id).end())
        {
            scene.history.done.insert(id);
        }
        Ok(())
    }

    fn starts_at(&self, start: i64, scene: &mut Scene) -> Verdict {
        let (id, least) = (self.route.id, self.least_start);
        require!(
            start >= least,
            "undeleted",
            "{id:?} starts at {start}, and {least} was acknowledged"
        );
        require!(
            start <= scene.history.log(id).start_asked,
            "lost",
            "{id:?} starts at {start}"
        );
        Ok(())
    }

    fn listed(&mut self, offset: i64, scene: &mut Scene) -> Verdict {
        let (id, least) = (self.route.id, self.least_end);
        if self.asked == EARLIEST {
            self.positions.insert(id, offset);
            return self.starts_at(offset, scene);
        }
        require!(
            offset >= least,
            "end-back",
            "{id:?} ends at {offset}, and did at {least}"
        );
        Ok(())
    }
}

impl Script for Consumer {
    fn ask(&mut self, routes: &Routes, scene: &mut Scene) -> Option<Call> {
        if std::mem::replace(&mut self.phase, scene.history.phase) != self.phase {
            self.positions.clear();
        }
        let is_chaos = self.phase == Phase::Chaos;
        let route = scene
            .any_due(routes)
            .filter(|_| is_chaos || self.phase == Phase::Reading)?;
        let (id, index) = (route.id, route.id.index as i32);
        self.route = route.clone();
        (self.least_start, self.least_end) = match scene.must_be_current(id, route.leader) {
            true => (
                scene.history.log(id).start_acked,
                scene.history.log(id).end(),
            ),
            false => (0, 0),
        };
        self.asked = match self.positions.get(&id) {
            _ if is_chaos && route.name == PLAIN && scene.draw.chance(1, 3) => LATEST,
            Some(position) if !is_chaos || scene.draw.chance(9, 10) => *position,
            _ if route.name == TRIMMED => EARLIEST,
            _ => 0,
        };
        let current_leader_epoch = scene.draw.pick(&[-1, route.epoch]);
        if self.asked < 0 {
            let partitions = vec![PartitionOffsetQuery {
                index,
                current_leader_epoch,
                timestamp: self.asked,
            }];
            let topics = vec![TopicOffsetQuery {
                topic: route.by_name(),
                partitions,
            }];
            return Some((
                route.leader,
                Request::ListOffsets(ListOffsetsRequest {
                    topics,
                    ..Default::default()
                }),
            ));
        }
        let max_bytes = scene.draw.pick(&[2_000, 100_000]);
        let partition = PartitionFetch {
            index,
            current_leader_epoch,
            fetch_offset: self.asked,
            max_bytes,
            ..Default::default()
        };
        let request = FetchRequest {
            max_wait_ms: scene.draw.pick(&[0, 100]),
            min_bytes: 1,
            max_bytes,
            by_id: true,
            topics: vec![TopicFetch {
                topic: route.by_id(),
                partitions: vec![partition],
            }],
            ..FetchRequest::default()
        };
        Some((route.leader, Request::Fetch(request)))
    }

    fn hear(&mut self, response: Response, scene: &mut Scene) -> Result<bool, Violation> {
        match response {
            Response::Fetch(told) => {
                scene.allows("Fetch", told.error, &[])?;
                let told = &told.topics[0].partitions[0];
                self.fetched(told, scene)
                    .map(|()| told.error == ErrorCode::None)
            }
            Response::ListOffsets(told) => match told.topics[0].partitions[0] {
                told if told.error == ErrorCode::None => {
                    self.listed(told.offset, scene).map(|()| true)
                }
                told => scene
                    .allows("ListOffsets", told.error, &[ELSEWHERE, NEW_LEADER])
                    .map(|()| false),
            },
            other => Err(unasked(&other)),
        }
    }
}
