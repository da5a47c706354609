//! Files that no journal lists: see `strays.rs`.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

/// What is known of files that no journal lists.
#[derive(Clone, Debug, Default)]
pub struct Strays {
    /// Foreign segments, and their bytes.
    pub foreign: BTreeMap<String, Bytes>,
    /// Folders in which the broker failed while it looked for such files.
    pub failed: BTreeSet<String>,
    /// Files that a compaction had made of segments which no durable manifest listed yet.
    pub of_unlisted: BTreeSet<String>,
}
