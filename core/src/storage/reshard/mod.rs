//! Resharding: after a start with another shard count, every partition moves to the journal of its new shard before
//! any client is served, and then the broker reboots.
//!
//! A partition is always in one journal or in two, never in none. Its tail is written behind, its manifest becomes
//! durable on the new shard, and only then does a frame drop it from the old journal. Nothing is appended meanwhile, so
//! after a crash either copy will do, whatever shard count the next start wants. Before the first move the local store
//! records that all journals may hold partitions, and after the last it records the new shard count.
//!
//! Only committed batches can be written behind, so the start refuses to reshard while any tail is uncommitted.

mod moves;

use std::collections::BTreeSet;

use crate::format::checkpoint::Manifest;
use crate::ids::{PartitionId, ShardId};

/// How many shards must run if `wanted` are configured and the journal directory holds these files. Every journal needs
/// a shard, if only to be emptied. The quorum's shard is not counted.
pub fn shards_to_run<'a>(wanted: u16, journals: impl IntoIterator<Item = &'a str>) -> u16 {
    let number = |name: &str| {
        let digits = name.strip_prefix("shard-")?.strip_suffix(".ring")?;
        let number = digits.parse::<u16>().ok()?;
        // Only the canonical spelling counts: "+3" and "03" name no journal.
        (digits == number.to_string()).then_some(number.checked_add(1)?)
    };
    let held = journals.into_iter().filter_map(number).max();
    held.unwrap_or(0).max(wanted)
}

/// One shard's part in resharding.
#[derive(Clone, Debug, Default)]
pub struct Reshard {
    outgoing: Option<Outgoing>,
    /// Partitions that other shards have sent, and that are not adopted yet.
    incoming: Vec<Incoming>,
    /// Adopted partitions and removals whose sender waits to hear that they are durable here.
    unconfirmed: Vec<(ShardId, PartitionId)>,
    reboot: Option<Reboot>,
}

/// The partitions that must leave this shard.
#[derive(Clone, Debug, Default)]
struct Outgoing {
    /// Those that this journal has not durably dropped yet.
    remaining: BTreeSet<PartitionId>,
    /// Those whose manifest was sent to the new shard.
    sent: BTreeSet<PartitionId>,
    /// The quorum's shard has been notified that all partitions have left.
    is_reported: bool,
}

#[derive(Clone, Debug)]
struct Incoming {
    from: ShardId,
    id: PartitionId,
    manifest: Manifest,
}

/// The steps with which a shard ends before the reboot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reboot {
    /// Waiting for the disk operations in flight.
    Requested,
    /// Unlinking the journal of a shard that is no longer wanted.
    Unlinking,
    /// Syncing the journal directory.
    Syncing,
}

impl Reshard {
    /// Whether this shard has begun to move its partitions.
    pub fn is_active(&self) -> bool {
        self.outgoing.is_some()
    }

    /// Records that the `Drop` frame of this partition is durable.
    pub fn dropped(&mut self, id: PartitionId) {
        if let Some(outgoing) = &mut self.outgoing {
            outgoing.remaining.remove(&id);
        }
    }

    /// The number of unfinished steps, for reports.
    pub fn pending(&self) -> usize {
        self.unconfirmed.len() + self.incoming.len() + usize::from(self.reboot.is_some())
    }

    /// The partitions whose manifest has not been sent yet. `None` if this shard is not resharding.
    fn unsent(&self) -> Option<Vec<PartitionId>> {
        let outgoing = self.outgoing.as_ref()?;
        Some(
            outgoing
                .remaining
                .difference(&outgoing.sent)
                .copied()
                .collect(),
        )
    }

    /// Returns true once, when all partitions have left.
    fn take_finished(&mut self) -> bool {
        let finished = self.outgoing.as_mut().filter(|it| it.remaining.is_empty());
        finished.is_some_and(|it| !std::mem::replace(&mut it.is_reported, true))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_journal_needs_a_shard() {
        assert_eq!(shards_to_run(2, []), 2);
        assert_eq!(shards_to_run(2, ["shard-0.ring", "shard-4.ring"]), 5);
        assert_eq!(shards_to_run(4, ["shard-0.ring", "shard-x.ring"]), 4);
        assert_eq!(shards_to_run(1, ["shard-65535.ring", "notes"]), 1);
    }
}
