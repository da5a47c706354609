//! What a replica of a tiered topic knows of its archive.

use crate::ids::Uuid;
use crate::image::tiering_config::TieringConfig;

/// The most remembered batches that a follower gets when it restarts at its leader's log start.
pub(crate) const RESTART_BATCHES_MAX: usize = 4_000;

/// The state of a replica whose topic is tiered.
#[derive(Clone, Debug)]
pub(crate) struct Tiering {
    pub(super) archive: Uuid,
    pub(super) config: TieringConfig,
    /// The offsets of the committed pointer; `None` before the first.
    pub(super) archived: Option<(i64, i64)>,
    /// This process has found the store not to be ahead of the pointer. Until then it drops no archived segment.
    pub(super) is_compared: bool,
    /// The start that this leader wants to commit, for retention or for DeleteRecords.
    pub(super) wanted_start: i64,
    /// Local retention would drop records that are not uploaded yet.
    pub(super) awaits_upload: bool,
}

impl Tiering {
    pub fn uploads(&self) -> bool {
        self.config.uploads()
    }

    pub fn is_compared(&self) -> bool {
        self.is_compared
    }

    pub fn wanted_start(&self) -> i64 {
        self.wanted_start
    }

    pub fn awaits_upload(&self) -> bool {
        self.awaits_upload
    }
}
