//! CPU jobs: pure functions that would take too long inside a shard's turn. The driver runs them on any thread and
//! returns each result as an input.

#[cfg(feature = "work")]
mod check;
#[cfg(feature = "work")]
mod compact;
#[cfg(feature = "work")]
mod compression;
pub mod keys;
#[cfg(feature = "work")]
mod lz4;
#[cfg(feature = "work")]
mod records;
#[cfg(all(test, feature = "work"))]
mod samples;

#[cfg(feature = "work")]
pub use compression::{compress, plain, BadCompression};
#[cfg(feature = "work")]
pub use records::run;

use bytes::Bytes;

use crate::batch::{BatchHeader, Checked, Compression, RecordRules};
use crate::ids::WorkId;
use keys::{KeyMap, Run};

/// What compressed bytes that make no sense are refused with.
#[cfg(feature = "work")]
fn bad() -> std::io::Error {
    std::io::ErrorKind::InvalidData.into()
}

/// Bytes that may come out of a compressed batch that is produced: more, and it is refused as too
/// large, which makes Kafka's own client split it and go on. It bounds the time that a job takes.
pub const PLAIN_BATCH_MAX: u64 = 128 << 20;
/// Decompressed bytes of a batch in the log that are read at most. What is appended today holds less
/// ([`PLAIN_BATCH_MAX`]); batches of before that was so may hold more.
pub const PLAIN_LOGGED_MAX: u64 = 1 << 30;

/// A small batch is looked into as if it had so many bytes.
const LIGHT_BYTES: u64 = 64;

/// What a job may cost. Nearly every batch is looked into as a light one; one that turns out to hold more is
/// looked into again as a heavy one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Weight {
    /// In proportion to what a client sent.
    Light,
    /// Seconds, for a few bytes that are packed a thousand to one: no driver lets light ones wait for it.
    Heavy,
}

impl Weight {
    /// Bytes that may come out of a batch of this size, at most `most`: out of a light one `growth` times its
    /// size ([`crate::limits::Limits::light_growth`]).
    pub fn plain_max(self, size: usize, growth: u64, most: u64) -> u64 {
        match self {
            Weight::Light => (size as u64 + LIGHT_BYTES).saturating_mul(growth).min(most),
            Weight::Heavy => most,
        }
    }
}

/// One job, named so that its outcome can be matched.
#[derive(Clone, Debug, PartialEq, Hash)]
pub struct WorkJob {
    /// The name of this job.
    pub id: WorkId,
    /// What it may cost.
    pub weight: Weight,
    /// What to do.
    pub request: WorkRequest,
}

/// What there is to compute.
#[derive(Clone, Debug, PartialEq, Hash)]
pub enum WorkRequest {
    /// Look inside a batch for its first record, from offset `from` on, that is not older than
    /// `timestamp` (ms), or for the youngest of them.
    FindTimestamp {
        /// The batch's head.
        head: BatchHeader,
        /// What follows the head: records, maybe compressed.
        records: Bytes,
        /// Records below this offset are not meant.
        from: i64,
        /// Milliseconds.
        timestamp: i64,
        /// The youngest of those records instead, the first of them if several are.
        youngest: bool,
        /// Bytes that may come out of the compression, at most [`PLAIN_LOGGED_MAX`].
        plain_max: u64,
    },
    /// Look at every record of a compressed batch that is produced, before it may enter the log.
    CheckBatch {
        /// The batch's head.
        head: BatchHeader,
        /// What follows the head: compressed records.
        records: Bytes,
        /// The timestamps that they may have.
        bounds: RecordRules,
        /// Bytes that may come out of the compression, at most [`PLAIN_BATCH_MAX`].
        plain_max: u64,
    },
    /// The same for a topic that wants another compression, and then write the batch anew in that.
    Recompress {
        /// The whole batch.
        batch: Bytes,
        /// What its records must be.
        bounds: RecordRules,
        /// As before.
        plain_max: u64,
        /// How it is written.
        compression: Compression,
    },
    /// Find the keys of batches of a log.
    IndexKeys {
        /// Whole, verified batches.
        batches: Vec<Bytes>,
        /// How keys are hashed, and from where on they are wanted; without its leaves.
        map: KeyMap,
        /// Entries at most.
        room: usize,
    },
    /// See [`keys::merge`].
    MergeKeys {
        /// A leaf, and what was found since it was made.
        runs: Vec<Run>,
        /// The first and the last entry that the leaf is for.
        span: (u128, u128),
        /// Entries of a new leaf at most.
        leaf_max: usize,
    },
    /// Write batches of a log anew, without the records that are replaced.
    Filter(Box<Filter>),
}

/// See [`WorkRequest::Filter`].
#[derive(Clone, Debug, PartialEq, Hash)]
pub struct Filter {
    /// Whole, verified batches, and whether the head of each stays where none of its records does. Markers stay as
    /// they are. Any other transactional batch must be committed, and comes back as a plain one.
    pub batches: Vec<(Bytes, bool)>,
    /// What replaces records.
    pub map: KeyMap,
    /// Tombstones go whose horizon is no later than this wall time, ms.
    pub now_ms: i64,
    /// And only those below this offset.
    pub cleaned_by_all: i64,
    /// The horizon of those that have none yet.
    pub horizon_ms: i64,
    /// The levels of codecs; each batch keeps its own codec.
    pub levels: Compression,
    /// On only for M537.
    pub drops_tombstones_at_once: bool,
}

/// The outcome of a job.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum WorkResult {
    /// The record that was looked for.
    Record {
        /// Its offset.
        offset: i64,
        /// Its timestamp, ms.
        timestamp: i64,
    },
    /// There is none.
    Nothing,
    /// The records cannot be read, though the batch is as it was produced.
    Unreadable,
    /// The records of a batch are well formed, and this is what they say.
    Checked(Checked),
    /// The same, and the batch as it is written anew.
    Recompressed(Checked, Bytes),
    /// The keys of batches.
    Keys {
        /// Their entries.
        entries: Run,
        /// The offset up to which all are there.
        end: i64,
        /// That is not the end of the batches.
        is_full: bool,
    },
    /// The leaves in place of one.
    Merged(Vec<Run>),
    /// What stays of batches.
    Filtered {
        /// Whole batches.
        batches: Vec<Bytes>,
        /// When the first of their tombstones may go, ms since 1970.
        horizon_ms: Option<i64>,
    },
    /// They are not well formed: what is wrong, for people.
    Malformed(&'static str),
    /// More comes out of them than may.
    TooLarge,
}
