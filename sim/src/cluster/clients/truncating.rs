//! A consumer that reads across unclean elections, and truncates where the leader says that its log diverges (KIP-320).
//!
//! After the faults it reads the log again from its start. It must then have exactly what it had kept. A leader
//! cannot tell where logs diverge below its local start, so what was only in an archive by then is not compared.

use seedlog_core::api::*;
use seedlog_core::batch::BatchHeader;
use seedlog_core::error_code::ErrorCode;
use seedlog_net::records;

use super::context::{Context, Outgoing, Routes, Script, unexpected_response};
use crate::cluster::history::Phase;
use crate::cluster::report::findings::{Verdict, Violation, require};
use crate::cluster::scenario::workload::UNCLEAN;

#[derive(Clone, Default)]
pub struct TruncatingConsumer {
    batches: Vec<BatchHeader>,
    /// What the consumer had when it came to the end of the final log.
    kept: Option<Vec<BatchHeader>>,
    is_compared: bool,
    /// The last unclean election whose winner or a successor has answered, and the local start at that time.
    lost_at: Option<i64>,
    compared_from: i64,
}

impl TruncatingConsumer {
    fn position(&self) -> i64 {
        self.batches.last().map_or(0, BatchHeader::next_offset)
    }

    fn fetched(&mut self, response: &PartitionFetched, cx: &mut Context) -> Verdict {
        let id = cx.history.metadata.partition(UNCLEAN, 0);
        let lost_at = cx.history.metadata.partitions[&id].lost_at;
        if self.lost_at != lost_at && cx.has_led(id) {
            (self.lost_at, self.compared_from) = (lost_at, cx.history.log(id).local_start);
        }
        if let Some(it) = &response.diverging {
            cx.findings.count("consumer-truncated");
            self.batches.retain(|batch| {
                batch.leader_epoch <= it.epoch && batch.next_offset() <= it.end_offset
            });
            return Ok(());
        }
        let batches = records::batches(response.records.concat().into());
        let (batches, position) = (
            batches.map_err(|it| ("garbled", it.0.to_string()))?,
            self.position(),
        );
        self.batches.extend(
            batches
                .into_iter()
                .map(|(it, _)| it)
                .filter(|it| it.base_offset >= position),
        );
        let is_final = cx.history.phase == Phase::Reading
            && cx.history.is_sound_since(cx.call.sent_us)
            && cx.has_led(id);
        if !is_final || self.position() < response.high_watermark {
            return Ok(());
        }
        let Some(kept) = &self.kept else {
            self.kept = Some(std::mem::take(&mut self.batches));
            return Ok(());
        };
        let first =
            |all: &[BatchHeader]| all.partition_point(|it| it.base_offset < self.compared_from);
        require!(
            self.batches[first(&self.batches)..].starts_with(&kept[first(kept)..]),
            "diverging",
            "a consumer of {UNCLEAN}/0 keeps batches that the log has lost, and was not told to truncate"
        );
        let end = kept.last().map_or(0, BatchHeader::next_offset);
        self.batches.retain(|it| it.base_offset < end);
        cx.history.unclean_log.clone_from(&self.batches);
        self.is_compared = true;
        Ok(())
    }
}

impl Script for TruncatingConsumer {
    fn next_request(&mut self, routes: &Routes, _: &mut Context) -> Option<Outgoing> {
        let route = routes
            .values()
            .find(|it| it.name == UNCLEAN && !self.is_compared)?;
        let mut request = route.fetch(self.position(), 20_000);
        request.max_wait_ms = 100;
        let partition = &mut request.topics[0].partitions[0];
        partition.current_leader_epoch = route.epoch;
        partition.last_fetched_epoch = self.batches.last().map_or(-1, |it| it.leader_epoch);
        Some((route.leader, Request::Fetch(request)))
    }

    fn on_response(&mut self, response: Response, cx: &mut Context) -> Result<bool, Violation> {
        let Response::Fetch(response) = &response else {
            return Err(unexpected_response(&response));
        };
        let fetched = &response.topics[0].partitions[0];
        // A former leader does not know the epochs of its successors.
        let may_be_behind = cx.may_be_deposed(cx.history.metadata.partition(UNCLEAN, 0));
        cx.allows(
            fetched.error,
            may_be_behind
                .then_some(ErrorCode::OffsetOutOfRange)
                .as_slice(),
        )?;
        if fetched.error == ErrorCode::None {
            self.fetched(fetched, cx)?;
        }
        Ok(fetched.error == ErrorCode::None)
    }

    fn is_private(&self) -> bool {
        true
    }

    fn is_done(&self, phase: Phase) -> bool {
        phase != Phase::Reading || self.is_compared
    }
}
