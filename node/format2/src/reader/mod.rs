//! Reads a data directory of format 2, and never writes to it. Only the migration and the offline commands use it.
//!
//! In format 2 each shard has one journal ring and no checkpoint log. The ring holds batches, the manifests that list
//! segments and, in shard 0, the metadata. Two versions of the ring are supported: see [`journal::Version`].
//!
//! - `journal.rs` finds the live blocks of a ring, and `frame.rs` decodes their frames.
//! - `metadata.rs` and `log.rs` replay the frames into topics and logs.
//! - `segments.rs` verifies segments against their batch indexes, and classifies files that no manifest lists.

mod error;
mod fields;
mod frame;
mod journal;
mod log;
mod metadata;
mod segments;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use seedlog_core::format::frame::TOPICS;
use seedlog_core::ids::PartitionId;
use seedlog_core::shard::shards_to_run;
use seedlog_disk::data_dir::{SHARDS_MAX, Stamp};

use error::{JournalError, ReplayError};
use frame::Frame;
use journal::Journal;

pub use error::ReadError;
pub use log::Log;
pub use metadata::Metadata;
pub use segments::{Damage, SegmentReader, StoredBatch, Unlisted, list};

/// Either file shows that a broker has started here, so that a lost journal is not mistaken for a new one.
pub const BOOTSTRAP_MARKERS: [&str; 2] = ["founded", "journal/founded"];

/// The state that the journals of a data directory describe.
#[derive(Debug, Default)]
pub struct Contents {
    /// The number of journals.
    pub shards: u16,
    pub metadata: Metadata,
    /// The logs of existing topics, and those that the metadata neither has nor knows to be deleted.
    pub logs: BTreeMap<PartitionId, Log>,
    /// The directories of deleted partitions that still have files.
    pub deleted: BTreeMap<PartitionId, String>,
    /// Empty directories that belong to no partition.
    pub empty_dirs: Vec<String>,
    /// Warnings for the operator.
    pub warnings: Vec<String>,
}

/// Reads and replays all journals. A producer that only the journal knows counts as last seen at `now_ms`.
pub fn read(root: &Path, stamp: &Stamp, now_ms: i64) -> Result<Contents, ReadError> {
    let files = list(root, "journal")?;
    let shards = shards_to_run(1, files.iter().map(|(name, _)| name.as_str()));
    if shards > SHARDS_MAX {
        return Err(ReadError::TooManyShards);
    }
    let mut contents = Contents {
        shards,
        ..Contents::default()
    };
    let mut blank = BTreeSet::new();
    for shard in 0..shards {
        let name = format!("shard-{shard}.ring");
        let named = |source| ReadError::Journal { shard, source };
        // Without the first ring, an unused directory cannot be told from one whose journal disk is not mounted.
        let journal = match files.iter().any(|(file, _)| *file == name) {
            true => Some(Journal::read(root, stamp, shard).map_err(named)?),
            false if shard == 0 => return Err(named(JournalError::Missing)),
            false => None,
        };
        match journal.filter(|it| !it.blocks.is_empty()) {
            Some(journal) => {
                let warnings = journal.warnings().map(|it| format!("journal/{name}: {it}"));
                contents.warnings.extend(warnings);
                contents.replay(&journal, stamp, now_ms).map_err(named)?;
            }
            None => drop(blank.insert(shard)),
        }
    }
    contents.check_journals(root, &blank)?;
    contents.separate_deleted();
    contents.check_dirs(root)?;
    Ok(contents)
}

impl Contents {
    fn replay(
        &mut self,
        journal: &Journal,
        stamp: &Stamp,
        now_ms: i64,
    ) -> Result<(), JournalError> {
        let mut logs: BTreeMap<PartitionId, Log> = BTreeMap::new();
        for (seq, payload) in &journal.blocks {
            let named = |source| JournalError::Block { seq: *seq, source };
            let mut rest = payload.clone();
            while !rest.is_empty() {
                let frame = Frame::read(&mut rest, journal.version);
                match frame.map_err(|_| named(ReplayError::MalformedFrame))? {
                    Frame::Metadata(batch) => self.metadata.replay(batch).map_err(named)?,
                    Frame::Drop(id) => {
                        let dropped = logs.remove(&id).filter(|it| !it.dir.is_empty());
                        self.deleted.extend(dropped.map(|it| (id, it.dir)));
                    }
                    Frame::Change(id, change) => {
                        let new = || Log::new(stamp.cluster, id, journal.version);
                        let log = logs.entry(id).or_insert_with(new);
                        log.replay(change, now_ms).map_err(named)?;
                    }
                }
            }
        }
        for (id, mut log) in logs {
            log.finish()
                .map_err(|source| JournalError::Partition { id, source })?;
            // A partition that was moving to another shard is in two journals, and both list the same segments.
            if self.logs.get(&id).is_some_and(|it| !it.is_same_as(&log)) {
                return Err(JournalError::ConflictingCopies { dir: log.dir });
            }
            self.logs.insert(id, log);
        }
        Ok(())
    }

    /// Refuses a blank journal that once held something.
    fn check_journals(&self, root: &Path, blank: &BTreeSet<u16>) -> Result<(), ReadError> {
        let mut is_used = !self.logs.is_empty();
        for name in BOOTSTRAP_MARKERS.into_iter().chain([TOPICS]) {
            let exists = root.join(name).try_exists();
            is_used |= exists.map_err(|source| ReadError::Io {
                path: name.into(),
                source,
            })?;
        }
        let needed = self.metadata.journals.max(u16::from(is_used));
        if let Some(shard) = (0..needed).find(|it| *it >= self.shards || blank.contains(it)) {
            return Err(ReadError::Journal {
                shard,
                source: JournalError::Blank,
            });
        }
        if !self.metadata.is_whole() || (self.metadata.journals == 0 && !self.logs.is_empty()) {
            return Err(ReadError::Journal {
                shard: 0,
                source: JournalError::MetadataIncomplete,
            });
        }
        Ok(())
    }

    /// A crash can come between the deletion of a topic and the frames that drop its partitions.
    fn separate_deleted(&mut self) {
        for (id, log) in std::mem::take(&mut self.logs) {
            if self.metadata.has_deleted(id.topic, log.seen) {
                self.deleted.insert(id, log.dir);
            } else {
                self.logs.insert(id, log);
            }
        }
        // A partition is also dropped when it moves to another shard.
        let in_use = BTreeSet::from_iter(self.logs.values().map(|it| &it.dir));
        self.deleted
            .retain(|id, dir| !self.metadata.has(*id) && !in_use.contains(dir));
    }

    /// Classifies each directory in `topics/` that belongs to no log.
    fn check_dirs(&mut self, root: &Path) -> Result<(), ReadError> {
        let failed = |source| ReadError::Io {
            path: TOPICS.into(),
            source,
        };
        let entries = match fs::read_dir(root.join(TOPICS)) {
            Err(e) if e.kind() == ErrorKind::NotFound => Vec::new(),
            other => other.and_then(Iterator::collect).map_err(failed)?,
        };
        let in_use = BTreeSet::from_iter(self.logs.values().map(|it| it.dir.as_str()));
        let deleted = std::mem::take(&mut self.deleted);
        let deleted = BTreeMap::from_iter(deleted.into_iter().map(|(id, dir)| (dir, id)));
        let names = entries.iter().map(|it| it.file_name());
        for name in BTreeSet::from_iter(names.filter_map(|it| it.into_string().ok())) {
            let dir = format!("{TOPICS}/{name}");
            if in_use.contains(dir.as_str()) || name == "lost+found" || !root.join(&dir).is_dir() {
                continue;
            }
            if list(root, &dir)?.is_empty() {
                self.empty_dirs.push(dir);
            } else if let Some(id) = deleted.get(&dir) {
                self.deleted.insert(*id, dir);
            } else if self.metadata.has_partition_named(&name) {
                return Err(ReadError::UnlistedPartition { dir });
            } else {
                self.warnings.push(format!(
                    "{dir}: the directory belongs to no topic, and is left unchanged"
                ));
            }
        }
        Ok(())
    }
}
