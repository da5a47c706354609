//! Judges the queues of share groups. No rule has a grace period, and each holds between two resets of a queue.
//!
//! `stored.rs` replays the committed values without the broker's code, and requires a cause for each offset that is done.
//! `responses.rs` compares each delivery and each confirmation with those values, and with the earlier ones.

mod periods;
mod requests;
mod responses;
mod stored;

use std::collections::BTreeMap;

use seedlog_core::ids::PartitionId;

pub use periods::is_share_key;
use periods::{Period, QueueId};
pub use requests::acknowledgements_in;
use requests::Requests;

#[derive(Clone, Debug, Default)]
pub struct Judge {
    /// The current period of each queue.
    queues: BTreeMap<QueueId, Period>,
    pub requests: Requests,
    /// The rise of delivery counts that each process has shown to clients, by node and incarnation.
    counted: BTreeMap<(usize, u64), u64>,
    /// The offset up to which each partition of `__consumer_offsets` is replayed.
    ends: BTreeMap<PartitionId, i64>,
}
