//! Judges the queues of share groups. No rule has a grace period, and each holds between two resets of a queue.
//!
//! The judge trusts no counter of the broker: an attempt exists only if a response has left with the record.
//! `stored.rs` replays the committed values without the broker's code, and `causes.rs` requires a cause for each offset that
//! is done. `responses.rs` compares each delivery and each confirmation with those values, and with the earlier ones.

mod causes;
mod configs;
mod groups;
mod letters;
mod liveness;
mod periods;
mod requests;
mod responses;
mod stored;

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::contract::Discarded;
use seedlog_core::ids::{PartitionId, Uuid};

use super::versions::Versions;
use configs::ConfigHistory;
pub use groups::StoredShareGroup;
pub use periods::is_share_key;
use periods::{Origin, Period, QueueId};
use requests::Requests;
pub use requests::acknowledgements_in;

#[derive(Clone, Debug, Default)]
pub struct Judge {
    /// The current period of each queue.
    queues: BTreeMap<QueueId, Period>,
    pub requests: Requests,
    /// The state of each share group after each of its batches, by the batch's base offset.
    pub groups: BTreeMap<String, Versions<i64, StoredShareGroup>>,
    pub configs: ConfigHistory,
    /// The time at which each of those groups first had a member.
    joined_us: BTreeMap<&'static str, u64>,
    /// The number of partitions that a topic had when a group began on it.
    partitions_at_start: BTreeMap<(&'static str, Uuid), u32>,
    /// The time at which the last dead letter of each record was committed.
    letters_us: BTreeMap<Origin, u64>,
    /// What the brokers have reported for their logs.
    discarded: Vec<Discarded>,
    /// The records of the topic with unclean elections that each group has got, by offset and leader epoch.
    delivered_in_epoch: BTreeSet<(&'static str, i64, i32)>,
    /// The offset up to which each partition of `__consumer_offsets`, and of the dead letter topic, is read.
    ends: BTreeMap<PartitionId, i64>,
}
