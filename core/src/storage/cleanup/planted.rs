//! Code that exists only for planted bugs.

use super::partitions::{Removals, Step};
use crate::contract::{DiskAction, HaltCause};
use crate::disk::DiskResult;
use crate::ids::PartitionId;
use crate::turn::Turn;

/// The producer expiration, as one of the three `ProducersExpireAfter` bugs distorts it.
pub fn planted_expiration(turn: &Turn, day_ms: i64) -> i64 {
    match () {
        () if planted!(turn, ProducersExpireAfterSecond) => day_ms / 86_400,
        () if planted!(turn, ProducersExpireAfterWeek) => day_ms * 7,
        () if planted!(turn, ProducersExpireAfterHour) => day_ms / 24,
        () => day_ms,
    }
}

/// For `HaltOnFailedRemoval`: the halt for a directory that cannot be removed.
pub fn planted_halt(
    turn: &Turn,
    removals: &Removals,
    id: PartitionId,
    result: &DiskResult,
) -> Option<HaltCause> {
    let error = *result
        .as_ref()
        .err()
        .filter(|_| planted!(turn, HaltOnFailedRemoval))?;
    let dropped = removals
        .dropped
        .get(&id)
        .filter(|it| it.step == Step::Removing)?;
    Some(HaltCause::Disk {
        path: dropped.dir.clone()?,
        action: DiskAction::Remove,
        error,
    })
}
