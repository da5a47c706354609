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
pub use compression::{BadCompression, compress, plain};
#[cfg(feature = "work")]
pub use records::run;

use bytes::Bytes;

use crate::batch::{BatchHeader, Checked, Compression, RecordRules};
use crate::ids::WorkId;
use keys::{KeyMap, Run};

/// Returns the error for malformed compressed data.
#[cfg(feature = "work")]
fn bad() -> std::io::Error {
    std::io::ErrorKind::InvalidData.into()
}

/// The most bytes that a produced batch may decompress to. It bounds the time of a job. A batch beyond it is refused as
/// too large, which makes Kafka's own client split it and retry.
pub const PLAIN_BATCH_MAX: u64 = 128 << 20;
/// The most bytes that are decompressed from a batch in the log. A batch that an older build appended may exceed
/// [`PLAIN_BATCH_MAX`].
pub const PLAIN_LOGGED_MAX: u64 = 1 << 30;

/// The bytes added to a batch's size when its light limit is computed, so that tiny batches stay light.
const LIGHT_BYTES: u64 = 64;

/// The cost class of a job. Nearly every batch is processed by a light job. A batch that exceeds the light limit is
/// processed again by a heavy job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Weight {
    /// The cost is proportional to the bytes that the client sent.
    Light,
    /// The job may take seconds, for a small batch that expands a thousandfold. No driver makes light jobs wait for it.
    Heavy,
}

impl Weight {
    /// Returns the limit on the decompressed bytes of a batch of `size` bytes. It never exceeds `most`. A light job
    /// allows about `growth` times the size ([`crate::limits::Limits::light_growth`]).
    pub fn plain_max(self, size: usize, growth: u64, most: u64) -> u64 {
        match self {
            Weight::Light => (size as u64 + LIGHT_BYTES).saturating_mul(growth).min(most),
            Weight::Heavy => most,
        }
    }
}

/// A CPU job.
#[derive(Clone, Debug, PartialEq, Hash)]
pub struct WorkJob {
    /// The id that matches the result to the job.
    pub id: WorkId,
    /// The cost class.
    pub weight: Weight,
    /// The computation to run.
    pub request: WorkRequest,
}

/// The computation of a job.
#[derive(Clone, Debug, PartialEq, Hash)]
pub enum WorkRequest {
    /// Searches a batch for the first record at or after `timestamp`, or for the record with the largest timestamp.
    FindTimestamp {
        /// The batch header.
        head: BatchHeader,
        /// The records after the header, possibly compressed.
        records: Bytes,
        /// The first offset to consider.
        from: i64,
        /// The smallest timestamp that matches, in ms.
        timestamp: i64,
        /// Whether to return the match with the largest timestamp instead of the first match. The first wins a tie.
        youngest: bool,
        /// The limit on decompressed bytes, at most [`PLAIN_LOGGED_MAX`].
        plain_max: u64,
    },
    /// Validates every record of a compressed batch from a producer, before the batch is appended.
    CheckBatch {
        /// The batch header.
        head: BatchHeader,
        /// The compressed records after the header.
        records: Bytes,
        /// The rules for the records' timestamps and keys.
        bounds: RecordRules,
        /// The limit on decompressed bytes, at most [`PLAIN_BATCH_MAX`].
        plain_max: u64,
    },
    /// Validates a batch as `CheckBatch` does, and then rewrites it with the topic's `compression.type`.
    Recompress {
        /// The whole batch.
        batch: Bytes,
        /// The rules for the records' timestamps and keys.
        bounds: RecordRules,
        /// The limit on decompressed bytes, at most [`PLAIN_BATCH_MAX`].
        plain_max: u64,
        /// The target codec and its level.
        compression: Compression,
    },
    /// Collects the keys of a log's batches for the key map of a compaction pass.
    IndexKeys {
        /// Whole, verified batches.
        batches: Vec<Bytes>,
        /// The key map without its leaves. It gives the hash secret and the offset at which to begin.
        map: KeyMap,
        /// The most entries to collect.
        room: usize,
    },
    /// Merges new entries into one leaf of the key map. See [`keys::merge`].
    MergeKeys {
        /// The leaf, and the runs collected since it was built.
        runs: Vec<Run>,
        /// The inclusive range of entries that the leaf covers.
        span: (u128, u128),
        /// The most entries in a new leaf.
        leaf_max: usize,
    },
    /// Rewrites a log's batches without their superseded records.
    Filter(Box<Filter>),
}

/// See [`WorkRequest::Filter`].
#[derive(Clone, Debug, PartialEq, Hash)]
pub struct Filter {
    /// Whole, verified batches, each with whether to keep its header if all its records are removed. Markers are copied
    /// unchanged. Any other transactional batch must be committed, and loses its transactional flag.
    pub batches: Vec<(Bytes, bool)>,
    /// The last offset of each key. An earlier record with that key is superseded.
    pub map: KeyMap,
    /// The wall time, in ms. A tombstone may be removed if its delete horizon is no later.
    pub now_ms: i64,
    /// The offset up to which all replicas have compacted. Only tombstones below it are removed.
    pub cleaned_by_all: i64,
    /// The delete horizon for tombstones that have none yet, in ms since 1970.
    pub horizon_ms: i64,
    /// The compression levels. Each batch keeps its own codec.
    pub levels: Compression,
    /// Whether the planted bug `TombstoneDroppedInFirstPass` is on.
    pub drops_tombstones_at_once: bool,
}

/// The outcome of a job.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum WorkResult {
    /// The record that the search found.
    Record {
        /// The record's offset.
        offset: i64,
        /// The record's timestamp, in ms.
        timestamp: i64,
    },
    /// No record matches the search.
    Nothing,
    /// The records cannot be read, although the batch has not changed since it was produced.
    Unreadable,
    /// The records are well formed. The value summarises their timestamps and keys.
    Checked(Checked),
    /// As `Checked`, with the recompressed batch.
    Recompressed(Checked, Bytes),
    /// The keys that `IndexKeys` collected.
    Keys {
        /// The sorted entries for the key map.
        entries: Run,
        /// The offset below which all keys have been collected.
        end: i64,
        /// Whether the job stopped before the end of the batches, because the map can take no more.
        is_full: bool,
    },
    /// The leaves that replace the merged leaf.
    Merged(Vec<Run>),
    /// The output of `Filter`.
    Filtered {
        /// The batches that remain.
        batches: Vec<Bytes>,
        /// The earliest delete horizon of their tombstones, in ms since 1970.
        horizon_ms: Option<i64>,
    },
    /// The records are malformed. The text is the error message.
    Malformed(&'static str),
    /// The decompressed records exceed the job's limit.
    TooLarge,
}
