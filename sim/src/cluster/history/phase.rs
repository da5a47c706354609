//! The phases of a run.

use crate::cluster::report::words::InWords;

/// A run passes through these in their order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    /// Faults strike.
    #[default]
    Chaos,
    /// All is mended, but some brokers stay broken.
    Minority,
    /// All are back. Clients are silent, so that no request of theirs helps the cluster to converge.
    Healed,
    /// Nothing happens for the plan's `idle_s`. Another `Healed` follows.
    Idle,
    /// Every partition is written to.
    Writing,
    /// Everything is read from its start.
    Reading,
    Resting,
    /// The plan's `expiry_days` pass without power, and then old state must expire.
    Expiring,
    Over,
}

impl InWords for Phase {
    fn words(&self) -> String {
        match self {
            Phase::Chaos => "during the faults",
            Phase::Minority => "beside a broken minority",
            Phase::Healed => "after healing",
            Phase::Idle => "while the cluster is idle",
            Phase::Writing => "during the last writes",
            Phase::Reading => "during the last reads",
            Phase::Expiring => "days later",
            Phase::Resting | Phase::Over => "at the end",
        }
        .into()
    }
}
