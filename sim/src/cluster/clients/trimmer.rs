//! A client that deletes records close behind the producers, so that an absent follower falls below the log start.

use seedlog_core::api::Response;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::PartitionId;

use super::scene::{unasked, usual_timeout_us, Call, Routes, Scene, Script};
use crate::cluster::history::{Phase, Promise};
use crate::cluster::report::excuses::Excuse;
use crate::cluster::report::findings::{require, Violation};
use crate::cluster::scenario::workload::TRIMMED;

#[derive(Clone, Default)]
pub struct Trimmer {
    asked: (PartitionId, i64),
    /// Whether a transaction may be open below the requested offset. The log start cannot pass an open transaction.
    may_be_open: bool,
}

impl Script for Trimmer {
    fn ask(&mut self, routes: &Routes, scene: &mut Scene) -> Option<Call> {
        let is_chaos = scene.history.phase == Phase::Chaos;
        let route = scene.any_of(routes.values().filter(|it| is_chaos && it.name == TRIMMED))?;
        let log = scene.history.log(route.id);
        let offset = (log.end() - scene.draw.pick(&[0, 1, 4, 12])).max(0);
        log.start_asked = log.start_asked.max(offset);
        self.asked = (route.id, offset);
        self.may_be_open = scene.plan.has_transactions() && log.stable < offset;
        Some((route.leader, route.delete_before(offset)))
    }

    /// Times out early if a transaction may be open, because the deletion would wait until that ends.
    fn timeout_us(&self, scene: &mut Scene) -> u64 {
        let most_us = if self.may_be_open { 500_000 } else { u64::MAX };
        usual_timeout_us(scene).min(most_us)
    }

    fn hear(&mut self, response: Response, scene: &mut Scene) -> Result<bool, Violation> {
        let Response::DeleteRecords(told) = &response else {
            return Err(unasked(&response));
        };
        let told = told.topics[0].partitions[0];
        let (id, offset) = self.asked;
        if told.error != ErrorCode::None {
            // A former leader does not know what its successor has acknowledged.
            let later = scene
                .may_be_deposed(id)
                .then_some(ErrorCode::OffsetOutOfRange);
            return scene.allows(told.error, later.as_slice()).map(|()| false);
        }
        require!(
            told.low_watermark >= offset,
            "undeleted",
            "{id:?} starts at {} after a deletion up to {offset}",
            told.low_watermark
        );
        scene.findings.count("records-deleted");
        let had_elr = scene.history.metadata.partitions[&id].elr_until_us >= scene.call.sent_us;
        if !scene.findings.excuses(Excuse::DeletionWithElr, had_elr) {
            let log = scene.history.log(id);
            log.start_acked = log.start_acked.max(offset);
            scene.history.promises.push(Promise::Trimmed(id, offset));
        }
        Ok(true)
    }
}
