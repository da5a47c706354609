//! `flush.ms` of a topic that opts out of syncing is a bound (`TopicConfig.java`): what was acknowledged is
//! synced by then, unless the disk or the broker stood still.

use seedlog_core::ids::{PartitionId, ShardId};

use super::marks::Monitor;
use crate::legacy::check::troubles::Troubles;

/// A flush waits for the block before it, and is one itself.
const WITHIN_US: u64 = 60_000;

/// What a shard should have synced by now. The disk was slow until then.
pub(super) fn overdue(
    now_us: u64,
    shard: ShardId,
    (monitor, troubles): (&Monitor, &Troubles),
    slow_until: u64,
) -> Option<(&'static str, String)> {
    let mut unsynced = monitor.unsynced(shard);
    let late = unsynced.find(|row| is_late(now_us, *row, troubles, slow_until));
    late.map(|(id, since, _)| ("late-flush", format!("{id:?}: not synced since {since}")))
}

fn is_late(
    now_us: u64,
    (_, since, flush_us): (PartitionId, u64, u64),
    troubles: &Troubles,
    slow_until: u64,
) -> bool {
    let waited = now_us - since;
    if waited <= flush_us.saturating_add(WITHIN_US) {
        return false;
    }
    let stood = troubles
        .idle_us(now_us)
        .saturating_sub(troubles.idle_us(since));
    let slow = since < slow_until;
    let excused = slow || troubles.writes_since(since, now_us);
    waited.saturating_sub(stood) > flush_us.saturating_add(WITHIN_US) && !excused
}

#[cfg(test)]
mod tests {
    use super::*;
    use seedlog_core::ids::Uuid;

    #[test]
    fn a_flush_is_late_when_nothing_excuses_it() {
        let id = PartitionId {
            topic: Uuid([1; 16]),
            index: 0,
        };
        let row = (id, 1_000_000, 300_000);
        let due = 1_000_000 + 300_000 + WITHIN_US;
        let late = |now_us, troubles: &Troubles, slow| is_late(now_us, row, troubles, slow);
        let none = Troubles::default();
        assert!(!late(due, &none, 0) && late(due + 1, &none, 0));
        assert!(!late(due + 1, &none, 1_000_001), "a slow disk");
        let mut stood = Troubles::default();
        stood.stands_still(1_100_000, 1_150_000);
        assert!(!late(due + 50_000, &stood, 0) && late(due + 50_001, &stood, 0));
        let mut full = Troubles::default();
        full.no_writes(1_100_000, 1_200_000);
        assert!(!late(due + 1, &full, 0));
        let mut before = Troubles::default();
        before.stands_still(100_000, 900_000);
        assert!(
            late(due + 1, &before, 0),
            "what was over counts for nothing"
        );
    }
}
