//! The phases of a run.

use crate::cluster::report::words::InWords;

/// A phase of a run. A run passes through the phases in this order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    /// Faults are injected.
    #[default]
    Chaos,
    /// The faults have ended, but a minority of the brokers stays broken.
    Minority,
    /// All brokers are back. Clients send nothing, so that no request helps the cluster to converge.
    Healed,
    /// For the plan's `idle_s`, nothing happens but one long job in each share group. Another `Healed` follows.
    Idle,
    /// Clients write to every partition.
    Writing,
    /// Clients read every partition from its start.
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
