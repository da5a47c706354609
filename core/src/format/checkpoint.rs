//! The format of a shard's checkpoint log, which holds the state of its logs whose frames have left the journal.
//!
//! A file is a header followed by entries. Each write is padded to whole pages, so the next one touches no page that
//! already counts. The file does not say how much of it counts: every journal block carries a
//! [`Proof`](super::ring::Proof) for that.
//!
//! Producer state is part of the manifests, because thousands of snapshot files would each need a sync. One checksum
//! covers all entries, so damage refuses the start. A log cannot be rebuilt from its segments instead, because they
//! show neither where it starts nor whether the last one is missing.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::frame::{OFFSET_MAX, is_log_dir};
use super::producer::{OpenTransaction, Producer, TRANSACTIONS_VERSION};
use super::ring::PAGE;
use super::segment::{OffsetRange, Segment, SegmentName};
use crate::codec::{Form, Malformed, Reader, Wire, Writer};
use crate::ids::{PartitionId, Uuid};
use crate::schema;

/// The magic number and the version of the file.
pub const CHECKPOINT_HEADER: &[u8] = b"SEEDLOGC\0\0\0\x01";
/// The version of all entries but the manifests of logs that have seen a transaction. This build reads all from 1 on.
const VERSION: u8 = 2;

schema! {
    /// A log up to the start of its tail: whole, or as the changes since its last manifest.
    pub struct Manifest {
        /// No earlier manifest is needed.
        whole: bool;
        /// Frames in blocks before this one belong to an earlier replica of the partition.
        since: u64;
        /// The offset at which the tail begins.
        end: i64;
        /// The generation of the last batch below `end`. Batches of older generations are below `end`, or were
        /// truncated.
        end_generation: u32;
        /// The log's generation.
        generation: u32;
        /// The log start offset. It may lie in the tail.
        log_start: i64;
        /// The batches below this offset are committed and durable.
        committed: i64;
        /// A new segment is to begin at this offset.
        roll_at: i64;
        /// The metadata offset at which the topic was last seen.
        seen: i64;
        /// The directory of the segments.
        dir: String;
        /// The segments of the last manifest whose base offsets lie in this range are unchanged.
        unchanged: OffsetRange;
        /// The segments after those.
        segments: Vec<Segment>;
        /// Version 1 has this in place of `dropped`. It is empty after decoding.
        dropped_bases: BTreeSet<i64>, until(1);
        /// The segments whose files are to be unlinked.
        dropped: BTreeSet<SegmentName>, since(2);
        /// The first offset of each leader epoch.
        epochs: BTreeMap<i32, i64>;
        /// The ranges whose last read failed.
        faulty: Vec<OffsetRange>;
        /// The ids of the producers that were forgotten.
        forgotten: BTreeSet<i64>;
        /// The producers that have changed, by id.
        producers: BTreeMap<i64, Producer>;
        /// The highest number in the name of a rewritten segment.
        cleanings: u32, since(2);
        /// See [`crate::log::Log::cleaned_to`].
        cleaned_to: i64, since(2);
        /// The log has seen a transaction. Only then is the manifest written in version 3.
        has_transactions: bool, implied_since(3);
        /// All transactions that are open at `end`.
        transactions: Vec<OpenTransaction>, since(3);
    }

    /// A partition was dropped from this shard, and its removal is not complete.
    pub struct Tombstone {
        /// A `Create` frame of the partition counts only from this block on.
        since: u64;
        /// The directory to remove. It is empty if the partition has moved to another shard.
        dir: String;
    }
}

/// A position in the checkpoint log. Later positions compare greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CheckpointPosition {
    /// The number of the file.
    pub file: u32,
    /// The byte offset in that file.
    pub offset: u64,
}

/// An entry of the checkpoint log, about one partition.
#[derive(Clone, Debug, PartialEq)]
pub enum Entry {
    /// The partition is hosted.
    Manifest(Box<Manifest>),
    /// The partition was dropped.
    Tombstone(Tombstone),
    /// The removal of the partition is complete.
    Removed,
}

impl Manifest {
    /// Whether a broker can have written this. Its fields go into sums, file names and allocations.
    fn is_valid(&self) -> bool {
        let mut offsets = [self.log_start, self.end, self.committed, self.cleaned_to]
            .into_iter()
            .chain(self.segments.iter().flat_map(|it| [it.base, it.end]))
            .chain(
                self.epochs
                    .values()
                    .copied()
                    .chain(self.dropped.iter().map(|it| it.base)),
            );
        offsets.all(|offset| (0..=OFFSET_MAX).contains(&offset))
            && self.segments.iter().all(Segment::is_valid)
            && self.cleaned_to <= self.end
            && self
                .transactions
                .iter()
                .all(|it| (0..self.end).contains(&it.first_offset))
            && self.since > 0
            && is_log_dir(&self.dir)
    }
}

impl Entry {
    /// Encodes the kind, the version, the partition and the fields.
    pub fn encode(&self, partition: PartitionId) -> Bytes {
        let version = match self {
            Entry::Manifest(manifest) if manifest.has_transactions => TRANSACTIONS_VERSION,
            Entry::Manifest(_) | Entry::Tombstone(_) | Entry::Removed => VERSION,
        };
        let mut writer = Writer::new(version.into(), Form::Stored);
        let kind = match self {
            Entry::Manifest(_) => 1,
            Entry::Tombstone(_) => 2,
            Entry::Removed => 3,
        };
        writer.raw(&[kind, version]);
        partition.topic.write(&mut writer);
        partition.index.write(&mut writer);
        match self {
            Entry::Manifest(manifest) => manifest.write(&mut writer),
            Entry::Tombstone(tombstone) => tombstone.write(&mut writer),
            Entry::Removed => {}
        }
        writer.into_bytes()
    }

    /// Decodes the next entry from bytes that end at a page boundary. Returns `None` after the last.
    ///
    /// # Errors
    /// If neither this build nor an older one can have written it.
    pub fn read(reader: &mut Reader) -> Result<Option<(PartitionId, Entry)>, Malformed> {
        let kind = loop {
            if reader.remaining() == 0 {
                return Ok(None);
            }
            match u8::read(reader)? {
                0 => drop(reader.raw(reader.remaining() % PAGE as usize)?),
                kind => break kind,
            }
        };
        let version = u8::read(reader)?;
        reader.switch(version.into(), Form::Stored);
        let topic = Uuid::read(reader)?;
        let index = u32::read(reader)?;
        let entry = match (kind, version) {
            (1, 1..=TRANSACTIONS_VERSION) => {
                let mut manifest: Box<Manifest> = Wire::read(reader)?;
                let bases = std::mem::take(&mut manifest.dropped_bases);
                manifest
                    .dropped
                    .extend(bases.into_iter().map(SegmentName::at));
                Entry::Manifest(manifest)
            }
            (2, 1..=VERSION) => Entry::Tombstone(Wire::read(reader)?),
            (3, 1..=VERSION) => Entry::Removed,
            _ => return Err(Malformed("an entry of an unknown kind or version")),
        };
        let sound = match &entry {
            Entry::Manifest(manifest) => manifest.is_valid(),
            Entry::Tombstone(Tombstone { dir, .. }) => dir.is_empty() || is_log_dir(dir),
            Entry::Removed => true,
        };
        if sound {
            Ok(Some((PartitionId { topic, index }, entry)))
        } else {
            Err(Malformed("an entry that no broker wrote"))
        }
    }
}
