//! A client that deletes records close behind the producers, so that an absent follower falls below the log start.

use seedlog_core::api::Response;
use seedlog_core::error_code::ErrorCode;
use seedlog_core::ids::PartitionId;

use super::context::{Context, Outgoing, Routes, Script, unexpected_response, usual_timeout_us};
use crate::cluster::history::{Phase, Promise};
use crate::cluster::report::excuses::Excuse;
use crate::cluster::report::findings::{Violation, require};
use crate::cluster::scenario::workload::TRIMMED;

#[derive(Clone, Default)]
pub struct Trimmer {
    requested: (PartitionId, i64),
    /// Whether a transaction may be open below the requested offset. The log start cannot pass an open transaction.
    may_be_open: bool,
}

impl Script for Trimmer {
    fn next_request(&mut self, routes: &Routes, cx: &mut Context) -> Option<Outgoing> {
        let is_chaos = cx.history.phase == Phase::Chaos;
        let route = cx.any_of(routes.values().filter(|it| is_chaos && it.name == TRIMMED))?;
        let log = cx.history.log(route.id);
        let offset = (log.end() - cx.draw.pick(&[0, 1, 4, 12])).max(0);
        log.requested_start = log.requested_start.max(offset);
        self.requested = (route.id, offset);
        self.may_be_open = cx.plan.has_transactions() && log.stable < offset;
        Some((route.leader, route.delete_before(offset)))
    }

    /// Times out early if a transaction may be open, because the deletion would wait until that ends.
    fn timeout_us(&self, cx: &mut Context) -> u64 {
        let most_us = if self.may_be_open { 500_000 } else { u64::MAX };
        usual_timeout_us(cx).min(most_us)
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        let Response::DeleteRecords(response) = &response else {
            return Err(unexpected_response(&response));
        };
        let response = response.topics[0].partitions[0];
        let (id, offset) = self.requested;
        if response.error != ErrorCode::None {
            // A former leader does not know what its successor has acknowledged.
            let later = cx.may_be_deposed(id).then_some(ErrorCode::OffsetOutOfRange);
            return cx.allows(response.error, later.as_slice()).map(|()| false);
        }
        require!(
            response.low_watermark >= offset,
            "undeleted",
            "{id:?} starts at {} after a deletion up to {offset}",
            response.low_watermark
        );
        cx.findings.count("records-deleted");
        // A deposed leader acts on the ELR with which its epoch ended.
        let known = &cx.history.metadata.partitions[&id];
        let replaced_us = known
            .replaced_us
            .get(&cx.call.node)
            .filter(|_| cx.may_be_deposed(id));
        let had_elr = known.elr_until_us >= cx.call.sent_us.min(*replaced_us.unwrap_or(&u64::MAX));
        if !cx.findings.excuses(Excuse::DeletionWithElr, had_elr) {
            let log = cx.history.log(id);
            log.start_acked = log.start_acked.max(offset);
            cx.history.promises.push(Promise::Trimmed(id, offset));
        }
        Ok(true)
    }
}
