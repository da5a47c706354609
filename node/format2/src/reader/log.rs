//! Rebuilds a partition's log by replaying its format 2 journal frames.

use std::collections::BTreeMap;

use bytes::{BufMut, Bytes};
use seedlog_core::batch::{BatchHeader, verify};
use seedlog_core::format::frame::TOPICS;
use seedlog_core::ids::{PartitionId, Uuid};
use seedlog_core::log::Producer;

use super::error::ReplayError;
use super::frame::{Change, Manifest, Segment};
use super::journal::Version;
use super::metadata::short_dir_name;

/// The longest directory name that Linux accepts.
const DIR_NAME_MAX: usize = 255;

/// A partition's log: segments, and behind them a tail that only the journal has.
#[derive(Debug)]
pub struct Log {
    pub(super) cluster: Uuid,
    pub id: PartitionId,
    pub(super) version: Version,
    /// The partition's directory, relative to the data directory. Empty until a frame names it.
    pub dir: String,
    pub start: i64,
    pub end: i64,
    /// Leader epochs with their first offsets, oldest first.
    pub epochs: Vec<(i32, i64)>,
    /// Idempotent producers as of `end`.
    pub producers: BTreeMap<i64, Producer>,
    /// The metadata offset at which its topic was last seen.
    pub(super) seen: Option<i64>,
    /// The segments and the tail may both begin with records below `start`.
    segments: Vec<Segment>,
    tail: Vec<(BatchHeader, Bytes)>,
    /// The batches below this offset have left the journal, so a later manifest must list them.
    awaits_manifest: Option<i64>,
}

impl Log {
    pub(super) fn new(cluster: Uuid, id: PartitionId, version: Version) -> Log {
        Log {
            cluster,
            id,
            version,
            dir: String::new(),
            start: 0,
            end: 0,
            epochs: Vec::new(),
            producers: BTreeMap::new(),
            seen: None,
            segments: Vec::new(),
            tail: Vec::new(),
            awaits_manifest: None,
        }
    }

    /// The segments that the log start has not passed.
    pub fn segments(&self) -> &[Segment] {
        &self.segments[self.segments.partition_point(|it| it.end <= self.start)..]
    }

    /// The batches of the tail that the log start has not passed.
    pub fn tail(&self) -> &[(BatchHeader, Bytes)] {
        let is_passed = |(header, _): &(BatchHeader, Bytes)| header.next_offset() <= self.start;
        &self.tail[self.tail.partition_point(is_passed)..]
    }

    /// The tail from the batch with this base offset on, including batches below the log start.
    pub(super) fn tail_from(&self, base: i64) -> Option<&[(BatchHeader, Bytes)]> {
        let at = self.tail.binary_search_by_key(&base, |it| it.0.base_offset);
        Some(&self.tail[at.ok()?..])
    }

    /// The offset at which the segments end.
    pub(super) fn tail_start(&self) -> i64 {
        self.tail.first().map_or(self.end, |it| it.0.base_offset)
    }

    /// The identity checksum, which binds a batch to its partition and offset.
    pub(super) fn identity_checksum(&self, header: &BatchHeader) -> u32 {
        let mut identity = [self.cluster.0, self.id.topic.0].concat();
        identity.put_u32(self.id.index);
        identity.put_i64(header.base_offset);
        identity.put_i32(header.leader_epoch);
        identity.put_u32(header.crc);
        crc32c::crc32c(&identity)
    }

    pub(super) fn replay(&mut self, change: Change, now_ms: i64) -> Result<(), ReplayError> {
        match change {
            Change::Create { seen, dir } => {
                *self = Log::new(self.cluster, self.id, self.version);
                (self.seen, self.dir) = (seen, dir);
            }
            Change::Batch {
                identity_checksum,
                batch,
            } => self.append(identity_checksum, batch, now_ms)?,
            Change::LogStart(offset) => self.start = self.start.max(offset),
            Change::Manifest(manifest) => self.adopt(manifest),
            Change::Carried(base) => self.skip_to(base),
        }
        Ok(())
    }

    fn skip_to(&mut self, base: i64) {
        self.tail.clear();
        (self.end, self.awaits_manifest) = (base, Some(base));
    }

    fn append(
        &mut self,
        identity_checksum: u32,
        batch: Bytes,
        now_ms: i64,
    ) -> Result<(), ReplayError> {
        let header = verify(&batch).map_err(ReplayError::InvalidBatch)?;
        let base = header.base_offset;
        if self.identity_checksum(&header) != identity_checksum || header.size != batch.len() {
            return Err(ReplayError::IdentityChecksum);
        }
        if base < self.end {
            return Err(ReplayError::OffsetOrder {
                base,
                end: self.end,
            });
        }
        if base > self.end {
            self.skip_to(base);
        }
        if self
            .epochs
            .last()
            .is_none_or(|it| it.0 < header.leader_epoch)
        {
            self.epochs.retain(|(_, start)| *start < base);
            self.epochs.push((header.leader_epoch, base));
        }
        if header.has_producer() {
            let producer = self.producers.entry(header.producer_id).or_default();
            producer.record(&header, now_ms);
        }
        self.end = header.next_offset();
        self.tail.push((header, batch));
        Ok(())
    }

    fn adopt(&mut self, manifest: Manifest) {
        let end = manifest.end;
        self.tail.retain(|(header, _)| header.base_offset >= end);
        (self.start, self.end) = (self.start.max(manifest.log_start), self.end.max(end));
        self.awaits_manifest = self.awaits_manifest.filter(|base| *base > end);
        (self.seen, self.dir) = (manifest.seen, manifest.dir);
        (self.segments, self.epochs) = (manifest.segments, manifest.epochs);
        self.producers = manifest.producers;
    }

    /// Checks, after the last frame, that the segments and the tail cover every offset from the start to the end.
    pub(super) fn finish(&mut self) -> Result<(), ReplayError> {
        if self.dir.is_empty() || self.awaits_manifest.is_some() {
            return Err(ReplayError::NoManifest);
        }
        let stored = self.segments().iter().map(|it| it.base..it.end);
        let tail = self.tail().iter();
        let mut ranges = stored
            .chain(tail.map(|(header, _)| header.base_offset..header.next_offset()))
            .peekable();
        let first = ranges
            .peek()
            .map_or(self.start, |it| it.start.min(self.start));
        let end = ranges.try_fold(first, |next, it| (it.start == next).then_some(it.end));
        if end != Some(self.end) {
            let (start, end) = (self.start, self.end);
            return Err(ReplayError::MissingOffsets { start, end });
        }
        let passed = self.epochs.iter().rposition(|it| it.1 <= self.start);
        self.epochs.drain(..passed.unwrap_or(0));
        if let Some((_, first)) = self.epochs.first_mut() {
            *first = self.start.max(*first);
        }
        // Version 4 gave a long topic name a directory that cannot be created. All records of such a log are in its
        // tail.
        let name = &self.dir[TOPICS.len() + 1..];
        if name.len() > DIR_NAME_MAX {
            self.dir = format!("{TOPICS}/{}", short_dir_name(name, self.id));
        }
        Ok(())
    }

    /// Whether both logs have the same records, all in the same segments.
    pub(super) fn is_same_as(&self, other: &Log) -> bool {
        (&self.dir, self.start, self.end) == (&other.dir, other.start, other.end)
            && self.segments() == other.segments()
            && self.tail().is_empty()
    }
}
