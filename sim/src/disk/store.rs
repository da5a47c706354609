//! The files on a simulated disk, and the effect of each operation when no fault strikes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use seedlog_core::disk::{DiskDone, DiskError, DiskRequest, DiskResult};

use super::file::{Change, File};

/// The files, and the changes of directories that are not durable yet. A clone shares all unchanged data.
#[derive(Clone, Debug, Default, Hash)]
pub struct Store {
    /// The files by path.
    pub files: BTreeMap<Arc<str>, Arc<File>>,
    /// The number of changes so far, over all files.
    changes: u64,
    /// The removed files whose removal is not durable yet.
    pub removed: BTreeMap<Arc<str>, Arc<File>>,
    /// The removed directories whose removal is not durable yet.
    pub removed_dirs: BTreeSet<String>,
    /// The renames that are not durable yet: the old path, the new path, and the file that was replaced.
    pub renamed: Vec<(Arc<str>, Arc<str>, Option<Arc<File>>)>,
}

/// Whether the path is directly in this directory.
pub fn is_in(path: &str, dir: &str) -> bool {
    path.rsplit_once('/').map_or("", |(folder, _)| folder) == dir
}

/// Returns the range of sorted paths that lie below this directory.
fn below(dir: &str) -> (Bound<String>, Bound<String>) {
    match dir {
        "" => (Bound::Unbounded, Bound::Unbounded),
        // In ASCII, `0` directly follows `/`.
        dir => (
            Bound::Included(format!("{dir}/")),
            Bound::Excluded(format!("{dir}0")),
        ),
    }
}

fn borrowed((from, to): &(Bound<String>, Bound<String>)) -> (Bound<&str>, Bound<&str>) {
    (
        from.as_ref().map(String::as_str),
        to.as_ref().map(String::as_str),
    )
}

impl Store {
    /// Carries out one operation.
    pub fn apply(&mut self, request: &DiskRequest) -> DiskResult {
        match request {
            DiskRequest::List { dir } => return Ok(DiskDone::Listing(self.list(dir))),
            DiskRequest::Read {
                file,
                offset,
                len,
                past_cache,
            } => {
                let file = self.files.get(&**file).ok_or(DiskError::NotFound)?;
                return Ok(DiskDone::Data(file.read(*offset, *len, *past_cache)?));
            }
            DiskRequest::Write {
                file,
                offset,
                pieces,
                sync,
            } => {
                self.write(file, *offset as usize, Bytes::from(pieces.concat()));
                if *sync {
                    self.sync(file)?;
                }
            }
            DiskRequest::Sync { file } => self.sync(file)?,
            DiskRequest::SyncMany { files, dirs } => {
                for file in files {
                    match self.sync(file) {
                        Err(DiskError::NotFound) | Ok(()) => {}
                        Err(error) => return Err(error),
                    }
                }
                dirs.iter().for_each(|dir| self.sync_dir(dir));
            }
            DiskRequest::SyncDir { dir } => self.sync_dir(dir),
            DiskRequest::Allocate { file, len } => self.made(file).grow(*len as usize),
            DiskRequest::Truncate { file, len } => {
                let number = self.next_change();
                let file = self.existing(file)?;
                if (*len as usize) < file.cache.len() {
                    file.change(number, Change::Truncate(*len as usize));
                }
            }
            DiskRequest::Rename { from, to } => {
                let file = self.files.remove(&**from).ok_or(DiskError::NotFound)?;
                let before = self.files.insert(to.clone(), file);
                self.renamed.push((from.clone(), to.clone(), before));
            }
            DiskRequest::RemoveDir { dir } => {
                let mut below = self.files.range::<str, _>(borrowed(&below(dir)));
                if below.any(|(path, _)| is_in(path, dir)) {
                    return Err(DiskError::Io);
                }
                self.removed_dirs.insert(dir.to_string());
            }
            DiskRequest::Unlink { file } => {
                if let Some(gone) = self.files.remove(&**file) {
                    self.removed.insert(file.clone(), gone);
                }
            }
        }
        Ok(DiskDone::Done)
    }

    fn next_change(&mut self) -> u64 {
        self.changes += 1;
        self.changes
    }

    /// Returns an existing file for modification.
    pub fn existing(&mut self, name: &str) -> Result<&mut File, DiskError> {
        let file = self.files.get_mut(name).ok_or(DiskError::NotFound)?;
        Ok(Arc::make_mut(file))
    }

    /// Returns a file for modification, and creates it if it is absent.
    pub fn made(&mut self, name: &str) -> &mut File {
        self.removed.remove(name);
        self.removed_dirs.retain(|dir| !is_in(name, dir));
        let file = self.files.entry(name.into()).or_default();
        Arc::make_mut(file)
    }

    /// Returns a file's size in bytes; 0 if it is absent.
    pub fn len_of(&self, name: &str) -> usize {
        self.files.get(name).map_or(0, |file| file.cache.len())
    }

    /// Writes into a file's cache.
    pub fn write(&mut self, name: &str, offset: usize, data: Bytes) {
        let number = self.next_change();
        self.made(name).change(number, Change::Write(offset, data));
    }

    /// Makes a file's content durable.
    pub fn sync(&mut self, name: &str) -> Result<(), DiskError> {
        let file = self.files.get(name).ok_or(DiskError::NotFound)?;
        if !file.unsynced.is_empty() {
            self.existing(name)?.write_back();
        }
        Ok(())
    }

    /// Makes a directory's entries durable.
    pub fn sync_dir(&mut self, dir: &str) {
        let below = below(dir);
        let inside = self.files.range_mut::<str, _>(borrowed(&below));
        let inside = inside.filter(|(path, _)| is_in(path, dir));
        for (_, file) in inside.filter(|(_, file)| !file.named) {
            Arc::make_mut(file).named = true;
        }
        self.renamed.retain(|(_, to, _)| !is_in(to, dir));
        // Once the removal of a directory is durable, so are the removals of its files.
        let gone = std::mem::take(&mut self.removed_dirs);
        let (gone, open) = gone.into_iter().partition(|path| is_in(path, dir));
        self.removed_dirs = open;
        let gone: BTreeSet<String> = gone;
        let back = |path: &str| !is_in(path, dir) && !gone.iter().any(|d| is_in(path, d));
        self.removed.retain(|path, _| back(path));
    }

    /// Returns the names and sizes of the files directly in a directory.
    pub fn list(&self, dir: &str) -> Vec<(String, u64)> {
        let prefix = format!("{dir}/");
        let below = below(dir);
        let names = self.files.range::<str, _>(borrowed(&below));
        let names = names.filter_map(|(path, file)| {
            let name = path.strip_prefix(&prefix)?;
            (!name.contains('/')).then(|| (name.to_string(), file.cache.len() as u64))
        });
        names.collect()
    }

    /// Returns any segment other than `name`, as the source of a misdirected read.
    pub fn another_segment(&self, name: &str) -> Option<Arc<str>> {
        let other = |path: &&Arc<str>| path.ends_with(".log") && &***path != name;
        self.files.keys().find(other).cloned()
    }

    /// Returns another nonempty segment of a topic as the target of a misdirected write, if `name` is such a segment.
    pub fn other_segment(&self, name: &str) -> Option<Arc<str>> {
        let other = |(path, file): &(&Arc<str>, &Arc<File>)| {
            is_of_topic(path)
                && path.ends_with(".log")
                && &***path != name
                && !file.device.is_empty()
        };
        let found = self.files.iter().find(other).map(|(path, _)| path.clone());
        found.filter(|_| is_of_topic(name) && name.ends_with(".log"))
    }
}

/// Whether the file is outside `journal/`, so that a single broker must tolerate lasting damage to it. That broker's
/// metadata segments have no other copy, so they are damaged only at the end of a run, as journals are.
pub fn is_of_topic(path: &str) -> bool {
    !path.starts_with("journal/")
}
