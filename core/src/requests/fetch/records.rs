//! Serves the fetch of one partition from memory, or starts a segment read for it.

use crate::api::{DivergingEpoch, PartitionFetch, PartitionFetched};
use crate::contract::PartitionResult;
use crate::error_code::ErrorCode;
use crate::ids::{NodeId, PartId};
use crate::log::ReadPlan;
use crate::partition::Replica;
use crate::requests::Requests;
use crate::requests::disk_reads::{DiskRead, FetchRead, Limit, ReadFor};
use crate::turn::Turn;

/// Builds a partition's result. `more` says that further records exist beyond `limit`.
pub fn fetched(
    replica: &Replica,
    mut records: Vec<bytes::Bytes>,
    more: bool,
    limit: Limit,
) -> PartitionFetched {
    replica.log().drop_adjacent_empty_batches(&mut records);
    let mut part = PartitionFetched {
        index: replica.log().id().index as i32,
        error: ErrorCode::None,
        high_watermark: replica.high_watermark(),
        last_stable_offset: replica.last_stable_offset(),
        log_start_offset: replica.start(),
        records,
        ..PartitionFetched::default()
    };
    planted!(replica.log(), StableOffsetOneTooLow => part.last_stable_offset -= 1);
    match limit {
        Limit::Request => part.ends_early = more,
        Limit::Partition(bytes) if more => {
            part.unread = bytes.saturating_sub(part.bytes()) as u32;
        }
        Limit::Partition(_) => {}
    }
    part
}

/// The result for a client that must truncate or use another replica; `None` if it gets records here.
fn redirect(
    turn: &Turn,
    fetch: PartitionFetch,
    replica: &Replica,
) -> Result<Option<PartitionResult>, ErrorCode> {
    let log = replica.log();
    // In a fetch every negative epoch means none, not only -1 (`FetchRequest.optionalEpoch`).
    let epoch = fetch.current_leader_epoch.max(-1);
    if replica.leader_epoch() < 0 {
        // Only the leader may report a bad offset, because that makes the consumer reset its position.
        let me = turn.config.node;
        let current = turn.image.partition(log.id()).filter(|it| {
            [-1, it.leader_epoch].contains(&epoch)
                && (it.isr.contains(&me) || turn.image.stopping(me).is_some())
        });
        let leader = current
            .map(|it| it.leader)
            .filter(|it| ![me, NodeId::NONE].contains(it));
        // franz-go does not leave a follower for an error.
        if let Some(leader) = leader.filter(|_| replica.is_remote(fetch.fetch_offset)) {
            let mut part = fetched(replica, Vec::new(), false, Limit::Request);
            part.preferred_read_replica = leader;
            return Ok(Some(PartitionResult::Fetched(part)));
        }
        let has_offset = (replica.local_start()..=log.end()).contains(&fetch.fetch_offset);
        return (current.is_some() && has_offset)
            .then_some(None)
            .ok_or(ErrorCode::NotLeaderOrFollower);
    }
    Requests::epoch_error(replica.leader_epoch(), epoch).map_or(Ok(()), Err)?;
    let diverging = replica.diverging(fetch.last_fetched_epoch, fetch.fetch_offset)?;
    let follower = fetch.follower.filter(|it| {
        *it != turn.config.node
            && (replica.local_start()..=replica.high_watermark()).contains(&fetch.fetch_offset)
    });
    Ok((diverging.is_some() || follower.is_some()).then(|| {
        let mut part = fetched(replica, Vec::new(), false, Limit::Request);
        part.diverging =
            diverging.map(|(epoch, end_offset)| Box::new(DivergingEpoch { epoch, end_offset }));
        part.preferred_read_replica = follower.unwrap_or(NodeId::NONE);
        PartitionResult::Fetched(part)
    }))
}

impl Requests {
    /// Serves one partition of a fetch.
    pub fn fetch(&mut self, turn: &mut Turn, at: PartId, fetch: PartitionFetch, replica: &Replica) {
        let Some(pending) = self.pending.get_mut(&at.request) else {
            return;
        };
        let failed = |code| PartitionResult::Fetched(PartitionFetched::failed(fetch.index, code));
        if let Some(part) = redirect(turn, fetch, replica).unwrap_or_else(|code| Some(failed(code)))
        {
            return self.done(turn, at, part);
        }
        let wanted = usize::try_from(fetch.max_bytes).unwrap_or(0);
        // The first partition with data always returns a whole batch. The others return only what fits.
        let limit = wanted.min(pending.budget);
        let whole = !pending.served;
        let by = if pending.budget < wanted {
            Limit::Request
        } else {
            Limit::Partition(wanted)
        };
        let wanted = FetchRead {
            at,
            offset: fetch.fetch_offset,
            until: pending.until,
            limit,
            whole,
            by,
            isolation: pending.isolation,
        };
        let log = replica.log();
        if replica.has_pointer() && fetch.fetch_offset < replica.local_start() {
            pending.budget = pending.budget.saturating_sub(limit);
            pending.served = true;
            return self.plan_fetch(turn, wanted, fetch.fetch_offset, replica);
        }
        let visible = pending.isolation.visible(replica).until(pending.until);
        let from = visible.skip_empty(fetch.fetch_offset);
        match visible.read(from, limit, whole) {
            Err(code) => self.done(turn, at, failed(code)),
            Ok(ReadPlan::Empty) => {
                let more = fetch.fetch_offset < visible.end();
                self.finish_fetch(turn, wanted, log, fetched(replica, Vec::new(), more, by));
            }
            Ok(ReadPlan::Records(records)) => {
                let size: usize = records.iter().map(bytes::Bytes::len).sum();
                let more = visible.continues_after_batches(from, &records);
                pending.budget = pending.budget.saturating_sub(size);
                pending.served |= size > 0 && !planted!(turn, EveryPartitionExceedsLimit);
                self.finish_fetch(turn, wanted, log, fetched(replica, records, more, by));
            }
            Ok(ReadPlan::Cold(read)) => {
                let expected = read.expected_bytes(limit);
                pending.budget = pending.budget.saturating_sub(expected);
                pending.served = true;
                let id = log.id();
                let purpose = ReadFor::Fetch(wanted);
                self.start_read(turn, DiskRead { id, purpose, read });
            }
        }
    }
}
