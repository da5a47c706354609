//! The state that the workers of share groups share with each other and with their operator.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::ids::{NodeId, PartitionId};
use seedlog_core::image::DeadLetterConfigs;

/// A record that a member has been delivered, and has not acknowledged.
#[derive(Clone, Copy, Debug)]
pub struct Held {
    pub node: NodeId,
    /// Compaction has removed the record from its batch.
    pub is_gap: bool,
    /// The worker renews the lock until then.
    pub busy_until_us: u64,
}

/// A process that is a member of a share group. Two workers may be one member, as franz-go's two connections are.
#[derive(Clone, Debug, Default)]
pub struct Member {
    /// Each start of the process has another member id.
    pub starts: u64,
    pub held: BTreeMap<(PartitionId, i64), Held>,
}

#[derive(Clone, Debug, Default)]
pub struct Queues {
    /// Whether the groups have their configs. No member joins before that.
    pub is_set_up: bool,
    /// Whether a member has joined, after which the feature level cannot be lowered.
    pub has_joined: bool,
    /// The group whose members the operator wants to leave.
    pub paused: Option<&'static str>,
    /// The groups for which the fault `reset-queue` has ordered a reset that is not confirmed yet.
    pub ordered_resets: BTreeSet<&'static str>,
    /// What the writers of dead letters get from their brokers.
    pub dead_letter_configs: DeadLetterConfigs,
    pub members: BTreeMap<(&'static str, u64), Member>,
}
