//! A client that deletes records close behind the producers, so that a follower that is away falls below the log start.

use seedlog_core::api::Response;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::PartitionId;

use super::scene::{unasked, Call, Routes, Scene, Script, ELSEWHERE};
use crate::cluster::findings::{require, Violation};
use crate::cluster::history::Phase;
use crate::cluster::workload::TRIMMED;

#[derive(Clone, Default)]
pub struct Trimmer {
    asked: (PartitionId, i64),
    had_eligible: bool,
}

/// Below the min ISR a deletion does not wait for an eligible replica that is down, which may lead later with the records.
fn has_eligible(id: PartitionId, scene: &Scene) -> bool {
    let state = scene.monitor.newest().partition(id);
    state.is_some_and(|it| !it.elr.is_empty())
}

impl Script for Trimmer {
    fn ask(&mut self, routes: &Routes, scene: &mut Scene) -> Option<Call> {
        let is_chaos = scene.history.phase == Phase::Chaos;
        let route = scene.any_of(routes.values().filter(|it| is_chaos && it.name == TRIMMED))?;
        let log = scene.history.log(route.id);
        let offset = (log.end() - scene.draw.pick(&[0, 1, 4, 12])).max(0);
        log.start_asked = log.start_asked.max(offset);
        self.asked = (route.id, offset);
        self.had_eligible = has_eligible(route.id, scene);
        Some((route.leader, route.delete_before(offset)))
    }

    fn hear(&mut self, response: Response, scene: &mut Scene) -> Result<bool, Violation> {
        let Response::DeleteRecords(told) = &response else {
            return Err(unasked(&response));
        };
        let (told, (id, offset)) = (told.topics[0].partitions[0], self.asked);
        if told.error != ErrorCode::None {
            // A new leader's high watermark may be behind what was acknowledged.
            let later = [ErrorCode::OffsetOutOfRange, ErrorCode::RequestTimedOut];
            return scene
                .allows("DeleteRecords", told.error, &[ELSEWHERE, &later])
                .map(|()| false);
        }
        require!(
            told.low_watermark >= offset,
            "undeleted",
            "{id:?}: {told:?} for {offset}"
        );
        scene.findings.count("records-deleted");
        if !self.had_eligible && !has_eligible(id, scene) {
            let log = scene.history.log(id);
            log.start_acked = log.start_acked.max(offset);
        }
        Ok(true)
    }
}
