//! Migrates a data directory from format 2 to the current format, before the broker starts on it.
//!
//! The segments' `.log` files stay unchanged. Their `.seal` files and the journals are replaced, and the records that
//! only a journal holds become a new segment. The stamp records the progress, so that a start can resume:
//!
//! | Stamp | The next start |
//! |---|---|
//! | [`Format::Two`] | writes each new file as `NAME.format-3` (`staging.rs`), and a [`Plan`] that lists them |
//! | [`Format::Migrating`] | renames each old `NAME` to `NAME.format-2`, and gives its name to the new file |
//! | [`Format::Current`] | removes the old files, and the plan last |
//!
//! Until the stamp changes, the old build can still open the directory. While it says `Migrating`, no older build can.

mod error;
mod journals;
mod metadata;
mod staging;
#[cfg(test)]
mod tests;

use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::time::SystemTime;

use seedlog_base::logging::writer::log;
use seedlog_base::random;
use seedlog_core::disk::DiskRequest;
use seedlog_core::metadata::METADATA;
use seedlog_disk::data_dir::{self, DataDir, Format, Stamp};
use seedlog_disk::worker::{Worker, path_of};
use serde::{Deserialize, Serialize};
use tracing::Level;

use crate::reader;
use staging::{Disk, STAGED, Stage, dir_of};

pub use error::MigrationError;

/// The file that holds the [`Plan`].
const PLAN: &str = "migration";
/// The suffix of a replaced file until it is removed.
const REPLACED: &str = ".format-2";
/// Files that the migration keeps open.
const OPEN_FILES: usize = 8;

/// The work that remains once the stamp has changed.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Plan {
    /// The final names of the staged files.
    files: Vec<String>,
    /// The directories of deleted topics.
    empty_dirs: Vec<String>,
}

struct Migration<'a> {
    root: &'a Path,
    stamp: Stamp,
    /// The size of each new journal.
    journal_bytes: u64,
    now_ms: i64,
    /// The id of the first new ring. It is random, because a client that knew it could forge a block inside its
    /// records.
    ring_id: u64,
}

/// Brings the data directory to the current format, resuming an interrupted migration if there is one.
pub fn run(data_dir: &DataDir, journal_bytes: u64) -> Result<(), MigrationError> {
    let (root, name) = (&data_dir.path, data_dir.path.display());
    if !is_due(data_dir) {
        return Ok(());
    }
    log(
        Level::INFO,
        &format!(
            "{name}: migrating the data directory from format 2; this reads every segment once"
        ),
    );
    let since_1970 = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let migration = Migration {
        root,
        stamp: data_dir.stamp,
        journal_bytes,
        now_ms: since_1970.as_millis() as i64,
        ring_id: u128::from_be_bytes(random::uuid()?.0) as u64,
    };
    let mut worker = Worker::new(root, OPEN_FILES).map_err(|e| MigrationError::io(root, e))?;
    let mut disk = |request: DiskRequest| match worker.execute(&request) {
        Ok(_) => Ok(()),
        Err(error) => Err(MigrationError::Disk {
            path: path_of(&request).into(),
            error,
        }),
    };
    let resumed = migration.resume(data_dir.format, &mut disk);
    resumed.map_err(|source| MigrationError::InDirectory {
        path: root.clone(),
        source: Box::new(source),
    })?;
    log(Level::INFO, &format!("{name}: the migration is complete"));
    Ok(())
}

fn is_due(data_dir: &DataDir) -> bool {
    data_dir.format != Format::Current || data_dir.path.join(PLAN).exists()
}

impl Migration<'_> {
    fn resume(&self, format: Format, disk: &mut Disk) -> Result<(), MigrationError> {
        if format == Format::Two {
            self.prepare(disk)
                .map_err(|error| MigrationError::Staging(Box::new(error)))?;
            self.write_stamp(Format::Migrating, disk)?;
        } else {
            // The last start may have been killed before its stamp was durable.
            disk(DiskRequest::SyncDir { dir: "".into() })?;
        }
        let plan = fs::read(self.root.join(PLAN)).map_err(|e| MigrationError::io(PLAN, e))?;
        let plan = serde_json::from_slice(&plan).map_err(|e| MigrationError::io(PLAN, e))?;
        if format != Format::Current {
            self.install(&plan, disk)?;
            self.write_stamp(Format::Current, disk)?;
        }
        self.remove_old_files(&plan, disk)
    }

    /// Makes the new files and the plan durable. After a failure it removes the new files again.
    fn prepare(&self, disk: &mut Disk) -> Result<(), MigrationError> {
        let old = reader::read(self.root, &self.stamp, self.now_ms)?;
        old.warnings.iter().for_each(|it| log(Level::WARN, it));
        let mut stage = Stage::new(self.root, self.stamp.cluster, disk);
        let staged = self.stage_all(&old, &mut stage).and_then(|()| {
            let plan = Plan {
                files: stage.finish()?,
                empty_dirs: old.empty_dirs,
            };
            let bytes = serde_json::to_vec(&plan).map_err(|e| MigrationError::io(PLAN, e))?;
            write_file(PLAN, bytes, stage.disk)?;
            (stage.disk)(DiskRequest::SyncDir { dir: "".into() })
        });
        staged.inspect_err(|_| stage.discard())
    }

    fn stage_all(&self, old: &reader::Contents, stage: &mut Stage) -> Result<(), MigrationError> {
        let metadata = metadata::MetadataLog::of(old, &self.stamp, self.now_ms)?;
        let mut journals = journals::Journals::new(self.stamp, old.shards);
        journals.list(METADATA, stage.new_log(metadata.batches(), self.now_ms)?)?;
        for log in old.logs.values() {
            let seen = metadata.seen(old.metadata.has(log.id));
            journals.list(log.id, stage.old_log(log, seen, self.now_ms)?)?;
        }
        for (id, dir) in &old.deleted {
            journals.list_deleted(*id, dir);
        }
        journals.write(stage, self.journal_bytes, self.ring_id, self.now_ms)?;
        stage.local_store(&self.stamp, old.shards, metadata.epoch())
    }

    /// Renames every staged file to its final name. A file that is no longer staged was renamed by an earlier start.
    fn install(&self, plan: &Plan, disk: &mut Disk) -> Result<(), MigrationError> {
        let exists = |name: &str| match fs::symlink_metadata(self.root.join(name)) {
            Err(e) if e.kind() == ErrorKind::NotFound => Ok(false),
            other => other.map(|_| true).map_err(|e| MigrationError::io(name, e)),
        };
        let rename = |from: &str, to: &str| DiskRequest::Rename {
            from: from.into(),
            to: to.into(),
        };
        for name in &plan.files {
            let staged = format!("{name}{STAGED}");
            match (exists(&staged)?, exists(name)?) {
                (false, false) => return Err(MigrationError::Missing { path: name.clone() }),
                (false, true) => continue,
                (true, true) => disk(rename(name, &format!("{name}{REPLACED}")))?,
                (true, false) => {}
            }
            disk(rename(&staged, name))?;
        }
        sync_dirs(plan, disk)
    }

    fn remove_old_files(&self, plan: &Plan, disk: &mut Disk) -> Result<(), MigrationError> {
        let replaced = plan.files.iter().map(|name| format!("{name}{REPLACED}"));
        for file in replaced.chain(reader::BOOTSTRAP_MARKERS.map(String::from)) {
            disk(DiskRequest::Unlink { file: file.into() })?;
        }
        for dir in &plan.empty_dirs {
            // A directory that stays does no harm, and the worker has logged the reason.
            let _ = disk(DiskRequest::RemoveDir {
                dir: dir.as_str().into(),
            });
        }
        sync_dirs(plan, disk)?;
        disk(DiskRequest::Unlink { file: PLAN.into() })?;
        disk(DiskRequest::SyncDir { dir: "".into() })
    }

    /// Replaces the copies one after the other, so that one survives a crash.
    fn write_stamp(&self, format: Format, disk: &mut Disk) -> Result<(), MigrationError> {
        for copy in data_dir::COPIES {
            let draft = format!("{copy}.new");
            write_file(&draft, data_dir::encode(&self.stamp, format), disk)?;
            disk(DiskRequest::Rename {
                from: draft.into(),
                to: copy.into(),
            })?;
            disk(DiskRequest::SyncDir { dir: "".into() })?;
        }
        Ok(())
    }
}

/// Replaces a file's contents durably.
fn write_file(name: &str, bytes: Vec<u8>, disk: &mut Disk) -> Result<(), MigrationError> {
    disk(DiskRequest::Unlink { file: name.into() })?;
    disk(DiskRequest::Write {
        file: name.into(),
        offset: 0,
        pieces: vec![bytes.into()],
        sync: true,
    })
}

/// Syncs the directories of the plan's files, and their parents.
fn sync_dirs(plan: &Plan, disk: &mut Disk) -> Result<(), MigrationError> {
    let mut dirs = Vec::from_iter(plan.files.iter().map(|it| dir_of(it).into()));
    dirs.dedup();
    let files = Vec::new();
    disk(DiskRequest::SyncMany { files, dirs })
}
