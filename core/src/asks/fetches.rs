//! Fetch of one partition: from memory at once, or from the disk.

use super::reading::{Limit, ReadFor, ReadRow};
use super::Asks;
use crate::api::{DivergingEpoch, PartitionFetch, PartitionFetched};
use crate::contract::PartitionResult;
use crate::error_code::ErrorCode;
use crate::log::ReadPlan;
use crate::partition::Replica;
use crate::turn::Turn;

/// What was read of a partition. `more` can be read behind it: beyond what all may have together, or
/// beyond the partition's own limit.
pub fn fetched(
    replica: &Replica,
    records: Vec<bytes::Bytes>,
    (more, limit): (bool, Limit),
) -> PartitionResult {
    let mut part = PartitionFetched {
        index: replica.log().id().index as i32,
        error: ErrorCode::None,
        high_watermark: replica.high_watermark(),
        last_stable_offset: replica.high_watermark() - i64::from(replica.log().knobs().has(233)),
        log_start_offset: replica.log().start(),
        records,
        ..PartitionFetched::default()
    };
    match limit {
        Limit::OfAll => part.ends_early = more,
        Limit::Own(bytes) if more => {
            part.unread = bytes.saturating_sub(part.bytes()) as u64;
        }
        Limit::Own(_) => {}
    }
    PartitionResult::Fetched(part)
}

impl Asks {
    /// Records of this partition are asked for.
    pub fn fetch(
        &mut self,
        turn: &mut Turn,
        at: (u64, u32),
        fetch: PartitionFetch,
        replica: &Replica,
    ) {
        let Some(row) = self.rows.get_mut(&at.0) else {
            return;
        };
        let failed = |code| PartitionResult::Fetched(PartitionFetched::failed(fetch.index, code));
        // Of a fetch every negative epoch is none (`FetchRequest.optionalEpoch`), not -1 alone.
        if let Some(code) = Self::epoch_error(replica, fetch.current_leader_epoch.max(-1)) {
            return self.done(turn, at, failed(code));
        }
        match replica.diverging(fetch.last_fetched_epoch, fetch.fetch_offset) {
            Err(code) => return self.done(turn, at, failed(code)),
            Ok(Some(diverging)) => {
                let mut part = fetched(replica, Vec::new(), (false, Limit::OfAll));
                if let PartitionResult::Fetched(part) = &mut part {
                    let (epoch, end_offset) = diverging;
                    part.diverging = Some(Box::new(DivergingEpoch { epoch, end_offset }));
                }
                return self.done(turn, at, part);
            }
            Ok(None) => {}
        }
        let wanted = usize::try_from(fetch.max_bytes).unwrap_or(0);
        // The first partition with data always gives a whole batch; others only what fits.
        let (limit, whole) = (wanted.min(row.budget), !row.served);
        let by = match row.budget < wanted {
            true => Limit::OfAll,
            false => Limit::Own(wanted),
        };
        match replica.committed().fetch(fetch.fetch_offset, limit, whole) {
            Err(code) => self.done(turn, at, failed(code)),
            Ok(ReadPlan::Empty) => {
                let more = fetch.fetch_offset < replica.high_watermark();
                self.done(turn, at, fetched(replica, Vec::new(), (more, by)));
            }
            Ok(ReadPlan::Records(records)) => {
                let size: usize = records.iter().map(bytes::Bytes::len).sum();
                let more = replica.committed().follows(fetch.fetch_offset, &records);
                row.budget = row.budget.saturating_sub(size);
                row.served |= size > 0 && !turn.has_bug(119);
                self.done(turn, at, fetched(replica, records, (more, by)));
            }
            Ok(ReadPlan::Cold(read)) => {
                let expected = read.expected_bytes(limit);
                row.budget = row.budget.saturating_sub(expected);
                row.served = true;
                let purpose = ReadFor::Fetch {
                    ask: at.0,
                    slot: at.1,
                    offset: fetch.fetch_offset,
                    limit,
                    whole,
                    by,
                };
                let id = replica.log().id();
                self.start_read(turn, ReadRow { id, purpose, read });
            }
        }
    }
}
