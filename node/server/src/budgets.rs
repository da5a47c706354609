//! The kinds of requests that wait for memory separately, and when one of each may be decoded.

use seedlog_core::shard::Shard;
use seedlog_net::server::Waiting;

/// The memory budget that a request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Budget {
    SmallProduce,
    LargeProduce,
    Small,
    Large,
    /// A small request behind one in flight. Only Produce requests overlap, so it would hold its memory and wait.
    Pipelined,
}

impl Budget {
    pub const ALL: [Budget; 5] = [
        Budget::SmallProduce,
        Budget::LargeProduce,
        Budget::Small,
        Budget::Large,
        Budget::Pipelined,
    ];

    pub fn of(Waiting { produce, small }: Waiting, has_in_flight: bool) -> Budget {
        match (produce, small) {
            (true, true) => Budget::SmallProduce,
            (true, false) => Budget::LargeProduce,
            (false, true) if has_in_flight => Budget::Pipelined,
            (false, true) => Budget::Small,
            (false, false) => Budget::Large,
        }
    }

    /// Whether a request may be decoded now.
    pub fn is_available(self, shard: &Shard) -> bool {
        let budget = shard.read_budget();
        match self {
            Budget::SmallProduce => budget.of(true, true) > 0,
            Budget::LargeProduce => budget.of(true, false) > 0,
            Budget::Small => budget.of(false, true) > 0,
            Budget::Large => budget.of(false, false) > 0,
            // The last quarter is for the requests that can be served at once.
            Budget::Pipelined => budget.of(false, true) > shard.pools().requests.max() / 4,
        }
    }
}
