//! How a log is made durable and recovered: its journal frames (`journaled.rs`), its manifests in the checkpoint log
//! (`manifest.rs`), and the replay of both at a start (`replay.rs`).
//!
//! A log needs the journal blocks that hold its tail, and the blocks of all its other frames until a manifest records
//! the same changes.

mod journaled;
mod manifest;
mod replay;

/// The end of a log at the moment when frames were staged. A truncation may happen before their block is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The log's generation.
    pub generation: u32,
    /// The log end offset.
    pub end: i64,
}

/// What the journal and the checkpoint log hold of one log, apart from its tail.
#[derive(Clone, Debug, Default)]
pub(super) struct Persisted {
    first_seq: u64,
    /// The oldest block with a change that is neither in the tail nor in a manifest.
    uncheckpointed_seq: Option<u64>,
    /// The oldest block that the log needed before a truncation that is not durable yet.
    cut_seq: Option<u64>,
    /// Frames that copy the tail are staged.
    is_carrying: bool,
    checkpoint_file: u32,
    /// The segments that begin below this offset are unchanged since the last manifest.
    unchanged_below: i64,
    /// During replay: the journal continues at this offset, beyond the log's end.
    hole: Option<i64>,
}

impl Persisted {
    /// Makes the next manifest list the segments from this base offset on.
    pub fn segments_changed_from(&mut self, base: i64) {
        self.unchanged_below = self.unchanged_below.min(base);
    }

    /// Holds the blocks from `seq` on until [`Persisted::truncation_durable`].
    pub fn begin_truncation(&mut self, seq: u64) {
        self.cut_seq = Some(seq);
    }

    pub fn truncation_durable(&mut self) {
        self.cut_seq = None;
    }

    /// Whether the last truncation is not durable yet.
    pub fn is_truncating(&self) -> bool {
        self.cut_seq.is_some()
    }

    pub fn hole(&self) -> Option<i64> {
        self.hole
    }
}
