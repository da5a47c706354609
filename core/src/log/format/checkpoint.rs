//! The format of a shard's checkpoint log: what its logs were when their frames left the journal.
//!
//! A file is a header and entries. Each write is padded to whole pages, so that the next one touches no page that
//! counts already. How much of it counts is not in the file: every block of the journal carries a
//! [`Proof`](super::ring::Proof).
//!
//! Departures from the design: producers stand in the manifests and not in files of their own, as thousands of those
//! would each need a sync. And one checksum covers all entries, so damage refuses the start as it does in the ring,
//! where the design would rebuild the partitions that it hit from their segments. Segments tell neither where a log
//! starts nor whether its last one is missing, so a broker without peers would serve a guess.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::frame::{is_log_dir, OFFSET_MAX};
use super::ring::PAGE;
use crate::codec::{Form, Malformed, Reader, Wire, Writer};
use crate::ids::{PartitionId, Uuid};
use crate::log::producer::Producer;
use crate::log::segment::{OffsetRange, Segment, SegmentName};
use crate::schema;

/// Magic and version of the file.
pub const CHECKPOINT_HEADER: &[u8] = b"SEEDLOGC\0\0\0\x01";
/// The version of entries that is written. All from 1 on are read.
const VERSION: u8 = 2;

schema! {
    /// A log up to where its tail begins: all of it, or what has changed since its last manifest.
    pub struct Manifest {
        /// No earlier manifest is needed.
        whole: bool;
        /// Frames in blocks before this one are of an earlier replica of the partition.
        since: u64;
        /// Offset at which the tail begins.
        end: i64;
        /// Generation of the last batch below `end`. Batches of older ones are below `end`, or were cut off.
        end_generation: u32;
        /// The log's generation.
        generation: u32;
        /// First offset kept; it may lie in the tail.
        log_start: i64;
        /// Everything below is committed and durable.
        committed: i64;
        /// A segment is to begin here.
        roll_at: i64;
        /// Metadata offset at which the topic was seen.
        seen: i64;
        /// Folder of the segments.
        dir: String;
        /// Of the segments listed before, those with these base offsets stay as they are.
        unchanged: OffsetRange;
        /// The segments behind those.
        segments: Vec<Segment>;
        /// What version 1 has in place of the next; empty once it is read.
        dropped_bases: BTreeSet<i64>, until(1);
        /// Segments whose files are to be removed.
        dropped: BTreeSet<SegmentName>, since(2);
        /// First offsets by leader epoch.
        epochs: BTreeMap<i32, i64>;
        /// What could not be read.
        faulty: Vec<OffsetRange>;
        /// Ids of producers that are not remembered any more.
        forgotten: BTreeSet<i64>;
        /// Producers that have appended, by id.
        producers: BTreeMap<i64, Producer>;
        /// The last number that compaction has given to a segment.
        cleanings: u32, since(2);
        /// See [`crate::log::Log::cleaned_to`].
        cleaned_to: i64, since(2);
    }

    /// A partition is gone from this shard, and something of it is left.
    pub struct Tombstone {
        /// A frame that creates it counts only from this block on.
        since: u64;
        /// Folder to be removed; empty if it moved to another shard.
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

/// What the checkpoint log says of one partition.
#[derive(Clone, Debug, PartialEq)]
pub enum Entry {
    /// It is here.
    Manifest(Box<Manifest>),
    /// It is gone.
    Tombstone(Tombstone),
    /// Nothing is left of it.
    Removed,
}

impl Manifest {
    /// A broker can have written it. Sums are made with its fields, files named by them, and memory taken for them.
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
            && self.since > 0
            && is_log_dir(&self.dir)
    }
}

impl Entry {
    /// Its bytes: kind, version, partition, fields.
    pub fn encode(&self, partition: PartitionId) -> Bytes {
        let mut writer = Writer::new(VERSION.into(), Form::Stored);
        let kind = match self {
            Entry::Manifest(_) => 1,
            Entry::Tombstone(_) => 2,
            Entry::Removed => 3,
        };
        writer.raw(&[kind, VERSION]);
        partition.topic.write(&mut writer);
        partition.index.write(&mut writer);
        match self {
            Entry::Manifest(manifest) => manifest.write(&mut writer),
            Entry::Tombstone(tombstone) => tombstone.write(&mut writer),
            Entry::Removed => {}
        }
        writer.into_bytes()
    }

    /// The next entry of bytes that end with a page; `None` after the last.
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
        let (topic, index) = (Uuid::read(reader)?, u32::read(reader)?);
        let entry = match (kind, version) {
            (1, 1..=VERSION) => {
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
        match sound {
            true => Ok(Some((PartitionId { topic, index }, entry))),
            false => Err(Malformed("an entry that no broker wrote")),
        }
    }
}
