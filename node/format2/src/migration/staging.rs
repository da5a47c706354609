//! Writes the files of the current format beside those of format 2, under temporary names that no broker reads.

use std::collections::BTreeSet;
use std::path::Path;

use bytes::{Bytes, BytesMut};
use seedlog_base::logging::writer::log;
use seedlog_core::batch::BatchHeader;
use seedlog_core::disk::{DiskRequest, Path as DiskPath};
use seedlog_core::format::batch_index::{BatchEntry, Owner};
use seedlog_core::format::checkpoint::Manifest;
use seedlog_core::format::frame::{METADATA_DIR, identity_checksum};
use seedlog_core::ids::{PartitionId, Uuid};
use seedlog_core::limits::Limits;
use seedlog_core::log::{SET_ASIDE, Segment, SegmentName};
use seedlog_core::metadata::METADATA;
use seedlog_core::shard::{LOCAL_STORE, standalone_local_store};
use seedlog_disk::data_dir::Stamp;
use tracing::Level;

use super::error::MigrationError;
use crate::reader::{self, Damage, SegmentReader, StoredBatch, Unlisted};

/// The suffix of a new file until it replaces the old one.
pub const STAGED: &str = ".format-3";
/// The sequence of a ring's first block.
pub const FIRST_BLOCK: u64 = 1;
/// Index entries are written once this many bytes of them are buffered.
const WRITE_BYTES: usize = 1 << 20;

/// Executes one change to the data directory. Every change of a migration goes through it, so tests can interrupt it.
pub type Disk<'a> = dyn FnMut(DiskRequest) -> Result<(), MigrationError> + 'a;

/// The directory part of a relative path.
pub fn dir_of(file: &str) -> &str {
    file.rsplit_once('/').map_or("", |it| it.0)
}

/// The files that are staged so far.
pub struct Stage<'a, 'b> {
    root: &'a Path,
    cluster: Uuid,
    pub disk: &'a mut Disk<'b>,
    /// Their final names.
    files: Vec<String>,
    /// Unlisted files that may hold records, each with the name that it is kept under.
    set_aside: Vec<(String, String)>,
}

/// A segment whose batch index is being written.
struct IndexWriter {
    id: PartitionId,
    segment: Segment,
    file: DiskPath,
    written: u64,
    pending: BytesMut,
    rows_per_page: u64,
}

impl<'a, 'b> Stage<'a, 'b> {
    pub fn new(root: &'a Path, cluster: Uuid, disk: &'a mut Disk<'b>) -> Self {
        Stage {
            root,
            cluster,
            disk,
            files: Vec::new(),
            set_aside: Vec::new(),
        }
    }

    /// Registers a new file with this final name, and returns its temporary name.
    pub fn create(&mut self, name: &str) -> Result<DiskPath, MigrationError> {
        self.files.push(name.into());
        let file = DiskPath::from(format!("{name}{STAGED}"));
        // An interrupted migration may have left a longer one.
        (self.disk)(DiskRequest::Unlink { file: file.clone() })?;
        Ok(file)
    }

    pub fn write(
        &mut self,
        file: &DiskPath,
        at: u64,
        pieces: Vec<Bytes>,
    ) -> Result<(), MigrationError> {
        (self.disk)(DiskRequest::Write {
            file: file.clone(),
            offset: at,
            pieces,
            sync: false,
        })
    }

    pub fn allocate(&mut self, file: &DiskPath, len: u64) -> Result<(), MigrationError> {
        let file = file.clone();
        (self.disk)(DiskRequest::Allocate { file, len })
    }

    pub fn local_store(
        &mut self,
        stamp: &Stamp,
        shards: u16,
        starts: i32,
    ) -> Result<(), MigrationError> {
        let file = self.create(LOCAL_STORE)?;
        let bytes = standalone_local_store(stamp.node, stamp.directory, shards, starts);
        self.write(&file, 0, vec![bytes])
    }

    /// Stages the metadata log, which has these batches.
    pub fn new_log(
        &mut self,
        batches: &[(BatchHeader, Bytes)],
        now_ms: i64,
    ) -> Result<Manifest, MigrationError> {
        let segment = self.new_segment(METADATA, METADATA_DIR, batches, now_ms)?;
        let end = segment.as_ref().map_or(0, |it| it.end);
        let first = batches.first().map(|(header, _)| (header.leader_epoch, 0));
        Ok(Manifest {
            seen: -1,
            segments: Vec::from_iter(segment),
            epochs: first.into_iter().collect(),
            ..manifest(METADATA_DIR, end)
        })
    }

    /// Stages new batch indexes for a log's segments, and a segment for its tail. Damaged batches are kept and logged.
    pub fn old_log(
        &mut self,
        old: &reader::Log,
        seen: i64,
        now_ms: i64,
    ) -> Result<Manifest, MigrationError> {
        let mut dropped = self.sort_out_files(old)?;
        let (mut segments, mut damage) = (Vec::new(), Damage::default());
        for segment in old.segments() {
            let mut reader = SegmentReader::open(self.root, old, segment)?;
            let mut index = self.begin_index(old.id, &old.dir, segment.base)?;
            while let Some(batch) = reader.next_batch()? {
                damage.add(old, &batch);
                self.add_entry(&mut index, &batch)?;
            }
            segments.push(self.end_index(index, segment.begun_ms, segment.last_ms)?);
        }
        for (from, to) in damage.ranges {
            let (dir, last) = (&old.dir, to - 1);
            let text = format!("{dir}: offsets {from} to {last} are damaged, and cannot be read");
            log(Level::WARN, &text);
        }
        if let Some(tail) = self.new_segment(old.id, &old.dir, old.tail(), now_ms)? {
            dropped.remove(&tail.name());
            segments.push(tail);
        }
        Ok(Manifest {
            log_start: old.start,
            seen,
            segments,
            dropped,
            epochs: old.epochs.iter().copied().collect(),
            producers: old.producers.clone(),
            ..manifest(&old.dir, old.end)
        })
    }

    /// Returns the unlisted segments that the broker may remove, and records those that must be set aside.
    fn sort_out_files(
        &mut self,
        old: &reader::Log,
    ) -> Result<BTreeSet<SegmentName>, MigrationError> {
        let files = reader::list(self.root, &old.dir)?;
        let paths = files.iter().map(|it| format!("{}/{}", old.dir, it.0));
        let paths = BTreeSet::from_iter(paths);
        // Remove the files of an interrupted migration. The old build may have run since, so they may be outdated.
        for file in paths.iter().filter(|it| it.ends_with(STAGED)) {
            let file = file.as_str().into();
            (self.disk)(DiskRequest::Unlink { file })?;
        }
        let mut redundant = BTreeSet::new();
        for unlisted in Unlisted::find(self.root, old, &files)? {
            if unlisted.is_redundant {
                redundant.insert(unlisted.name);
                continue;
            }
            for file in unlisted.files {
                let (mut aside, mut number) = (format!("{file}{SET_ASIDE}"), 1);
                while paths.contains(&aside) {
                    number += 1;
                    aside = format!("{file}{SET_ASIDE}{number}");
                }
                self.set_aside.push((file, aside));
            }
        }
        Ok(redundant)
    }

    /// Stages a segment with these batches, if there are any.
    fn new_segment(
        &mut self,
        id: PartitionId,
        dir: &str,
        batches: &[(BatchHeader, Bytes)],
        now_ms: i64,
    ) -> Result<Option<Segment>, MigrationError> {
        let Some(base) = batches.first().map(|(header, _)| header.base_offset) else {
            return Ok(None);
        };
        let file = self.create(&format!("{dir}/{}.log", SegmentName::at(base)))?;
        self.write(&file, 0, batches.iter().map(|it| it.1.clone()).collect())?;
        let mut index = self.begin_index(id, dir, base)?;
        for (header, _) in batches {
            let batch = StoredBatch {
                base: header.base_offset,
                next: header.next_offset(),
                size: header.size as u32,
                max_timestamp: header.max_timestamp,
                header: Some(*header),
                is_whole: true,
            };
            self.add_entry(&mut index, &batch)?;
        }
        self.end_index(index, now_ms, now_ms).map(Some)
    }

    fn begin_index(
        &mut self,
        id: PartitionId,
        dir: &str,
        base: i64,
    ) -> Result<IndexWriter, MigrationError> {
        Ok(IndexWriter {
            id,
            segment: Segment::empty(base, 0),
            file: self.create(&format!("{dir}/{}.seal", SegmentName::at(base)))?,
            written: 0,
            pending: BytesMut::new(),
            rows_per_page: Limits::default().rows_per_page,
        })
    }

    fn add_entry(
        &mut self,
        index: &mut IndexWriter,
        batch: &StoredBatch,
    ) -> Result<(), MigrationError> {
        // A header that failed its old identity checksum must not get a valid new one.
        let checksum = batch
            .header
            .map(|it| identity_checksum(self.cluster, index.id, 0, &it));
        let entry = BatchEntry {
            base: batch.base,
            next: batch.next,
            position: index.segment.size,
            size: batch.size,
            max_timestamp: batch.max_timestamp,
            seal: checksum.unwrap_or(0),
            generation: 0,
        };
        entry.encode(Owner::of(self.cluster, index.id), &mut index.pending);
        index.segment.add(&entry, 0, index.rows_per_page);
        if index.pending.len() >= WRITE_BYTES {
            self.write_index(index)
        } else {
            Ok(())
        }
    }

    fn write_index(&mut self, index: &mut IndexWriter) -> Result<(), MigrationError> {
        let (at, bytes) = (index.written, index.pending.split().freeze());
        index.written += bytes.len() as u64;
        self.write(&index.file, at, vec![bytes])
    }

    fn end_index(
        &mut self,
        mut index: IndexWriter,
        begun_ms: i64,
        last_ms: i64,
    ) -> Result<Segment, MigrationError> {
        self.write_index(&mut index)?;
        Ok(Segment {
            begun_ms,
            last_ms,
            ..index.segment
        })
    }

    /// Removes the staged files, to free their space on a full disk.
    pub fn discard(&mut self) {
        for name in std::mem::take(&mut self.files) {
            let file = format!("{name}{STAGED}").into();
            // The failure that led here is the one to report, and the next attempt removes the file too.
            let _ = (self.disk)(DiskRequest::Unlink { file });
        }
    }

    /// Sets the unlisted files aside and makes everything durable. Returns the names that the staged files will get.
    pub fn finish(&mut self) -> Result<Vec<String>, MigrationError> {
        for (file, aside) in &self.set_aside {
            let text = format!("{file}: no journal lists this file, so it is kept as {aside}");
            log(Level::WARN, &text);
            (self.disk)(DiskRequest::Rename {
                from: file.as_str().into(),
                to: aside.as_str().into(),
            })?;
        }
        let changed = self.set_aside.iter().map(|it| &it.0).chain(&self.files);
        let dirs = BTreeSet::from_iter(changed.map(|it| dir_of(it).into()));
        let files = self.files.iter().map(|it| format!("{it}{STAGED}").into());
        (self.disk)(DiskRequest::SyncMany {
            files: files.collect(),
            dirs: dirs.into_iter().collect(),
        })?;
        Ok(self.files.clone())
    }
}

/// The manifest of a log that has no tail, and is committed up to its `end`.
fn manifest(dir: &str, end: i64) -> Manifest {
    Manifest {
        whole: true,
        since: FIRST_BLOCK,
        end,
        committed: end,
        dir: dir.into(),
        ..Manifest::default()
    }
}
