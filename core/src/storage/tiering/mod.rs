//! The part of storage that serves tiered topics: which replicas the component `tier/` must look at, the retention of
//! an archive, and a new leader whose log contradicts the archive.

mod leading;

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::ids::PartitionId;
use crate::image::{Image, PartitionState};
use crate::log::{ColdRead, Log, OffsetRange};
use crate::turn::Turn;

/// What the component `tier/` has learned about a replica.
#[derive(Clone, Debug)]
pub(crate) enum TierUpdate {
    /// The store is not ahead of the pointer.
    Compared,
    /// Retention lets the archive start at this offset.
    Start(i64),
    /// The bytes that a read of the batch index has returned.
    IndexPage(ColdRead, Bytes),
    /// These offsets cannot be read.
    Faulty(OffsetRange),
}

/// The tiered replicas that wait for something.
#[derive(Clone, Debug, Default)]
pub(super) struct Tiered {
    /// Those whose role, pointer or retention may have changed.
    pub news: BTreeSet<PartitionId>,
    /// Those that lead once they have restarted at their pointer's end.
    pub restarting: BTreeSet<PartitionId>,
}

/// Applies `retention.ms` and `retention.bytes` to the objects of an archive, oldest first.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ArchiveRetention {
    limits: (i64, i64),
    now_ms: i64,
    /// The size of the objects that are left, and of the log after them.
    bytes: u64,
}

impl ArchiveRetention {
    /// Whether the next object goes. As for segments, the partition keeps at least `retention.bytes`.
    pub fn lets_go(&mut self, bytes: u64, aged_from_ms: i64) -> bool {
        self.bytes = self.bytes.saturating_sub(bytes);
        let (most_ms, least_bytes) = self.limits;
        (most_ms >= 0 && self.now_ms > aged_from_ms.saturating_add(most_ms))
            || (least_bytes >= 0 && self.bytes >= least_bytes as u64)
    }
}

/// Whether the winner of an unclean election has another record than the archive before the pointer's end. That may be
/// a committed one, because a second election can pick a log that the first has voided.
pub(super) fn contradicts_archive(
    turn: &Turn,
    image: &Image,
    log: &Log,
    state: &PartitionState,
) -> bool {
    let loss = state
        .loss
        .filter(|it| it.leader == turn.config.node && state.leader == it.leader);
    let pointer = image
        .archives()
        .pointer(log.id())
        .filter(|it| !it.awaits_adoption);
    loss.zip(pointer).is_some_and(|(loss, pointer)| {
        // After its first append, the log has been the leader's for good.
        let is_new = log.last_epoch() < loss.leader_epoch
            && (0..loss.leader_epoch).contains(&pointer.end_epoch);
        let differs = log.end() < pointer.end || log.epoch_before(pointer.end) != pointer.end_epoch;
        let is_restarted = log.pending_start().max(log.start()) >= pointer.end;
        is_new
            && differs
            && !is_restarted
            && log.end() > 0
            && !planted!(turn, UncleanLeaderKeepsLog)
    })
}
