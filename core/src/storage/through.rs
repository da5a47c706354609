//! Which logs of a shard are to be written through: see `write_through.rs`.

use std::collections::BTreeSet;

use crate::config::Config;
use crate::ids::PartitionId;

/// A shard's part.
#[derive(Clone, Debug)]
pub struct WritingThrough {
    /// See `Limits::through_bytes`; `u64::MAX` for never.
    pub(super) least: u64,
    /// Logs of which that much may be staged.
    pub(super) due: BTreeSet<PartitionId>,
    /// Operations under way, also those of logs that are gone.
    pub(super) ops: usize,
}

impl WritingThrough {
    /// The metadata log never is.
    pub fn new(config: &Config) -> WritingThrough {
        let least = Some(config.limits.through_bytes).filter(|it| *it > 0 && !config.is_quorum());
        WritingThrough {
            least: least.unwrap_or(u64::MAX),
            due: BTreeSet::new(),
            ops: 0,
        }
    }

    /// Nothing is on its way to the disk.
    pub fn is_idle(&self) -> bool {
        self.ops == 0
    }
}
