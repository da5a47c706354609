//! Compaction as one log sees it: when a pass is due (`due.rs`), and how a rewritten segment replaces others
//! (`rewrite.rs`). The pass itself is in `storage/compaction/`.

mod due;
mod rewrite;

pub use due::CompactionDue;

/// The progress of compaction in one log.
#[derive(Clone, Debug, Default)]
pub(super) struct CleanerState {
    /// The highest number in the name of a rewritten segment.
    last_number: u32,
    swaps: u64,
    horizon_delay_ms: i64,
    cleaned_to: i64,
    /// `None` if there is no other replica.
    cleaned_by_all: Option<i64>,
}

impl CleanerState {
    pub fn last_number(&self) -> u32 {
        self.last_number
    }

    /// Keeps later segments from using a number that a file on disk already has.
    pub fn reserve_number(&mut self, number: u32) {
        self.last_number = self.last_number.max(number);
    }

    /// Takes over the state of a recovered manifest.
    pub fn adopt(&mut self, last_number: u32, cleaned_to: i64) {
        (self.last_number, self.cleaned_to) = (last_number, cleaned_to);
    }
}
