//! A copy-on-write view of a data directory. Reads come from the real files, and all changes stay in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use seedlog_core::disk::{DiskDone, DiskRequest, DiskResult};
use seedlog_disk::handle::IoFailure;
use seedlog_disk::worker;

/// Changes are stored in pages of this size.
const PAGE: usize = 4096;

/// A file that differs from the one on the disk.
#[derive(Clone, Debug, Default)]
struct Changed {
    /// The real file that supplies the first `base_len` bytes, except for the changed pages.
    base: Option<PathBuf>,
    base_len: u64,
    len: u64,
    pages: BTreeMap<u64, Vec<u8>>,
}

/// The data directory as it would be after the executed requests.
#[derive(Debug)]
pub struct Overlay {
    root: PathBuf,
    /// Files that were changed, by name; `None` for those that are gone.
    changed: BTreeMap<String, Option<Changed>>,
    /// The system's messages for failed operations.
    pub errors: BTreeSet<String>,
}

impl Overlay {
    /// Creates a view without changes.
    pub fn new(root: &Path) -> Overlay {
        Overlay {
            root: root.to_path_buf(),
            changed: BTreeMap::new(),
            errors: BTreeSet::new(),
        }
    }

    /// Executes one request, with the same result as a real disk worker.
    pub fn execute(&mut self, request: &DiskRequest) -> DiskResult {
        self.try_execute(request).map_err(|failure| {
            let (error, reason) = failure.split();
            if let Some(reason) = reason {
                let name = worker::path_of(request);
                self.errors.insert(format!("{name}: {reason}"));
            }
            error
        })
    }

    fn try_execute(&mut self, request: &DiskRequest) -> Result<DiskDone, IoFailure> {
        match request {
            DiskRequest::List { dir } => return self.list(dir).map(DiskDone::Listing),
            DiskRequest::Read {
                file, offset, len, ..
            } => return Ok(DiskDone::Data(self.read(file, *offset, *len)?)),
            DiskRequest::Write {
                file,
                offset,
                pieces,
                ..
            } => {
                let mut at = *offset;
                let file = self.change(file, true)?;
                for piece in pieces {
                    file.write(at, piece)?;
                    at += piece.len() as u64;
                }
            }
            // Syncs do nothing, because no change outlives the process.
            DiskRequest::Sync { .. }
            | DiskRequest::SyncMany { .. }
            | DiskRequest::SyncDir { .. } => {}
            DiskRequest::Allocate { file, len } => {
                let file = self.change(file, true)?;
                file.len = file.len.max(*len);
            }
            DiskRequest::Truncate { file, len } => self.change(file, false)?.set_len(*len),
            DiskRequest::Rename { from, to } => {
                let moved = self.change(from, false)?.clone();
                self.changed.insert(from.to_string(), None);
                self.changed.insert(to.to_string(), Some(moved));
            }
            DiskRequest::Unlink { file } => drop(self.changed.insert(file.to_string(), None)),
            DiskRequest::RemoveDir { dir } => self.remove_dir(dir)?,
        }
        Ok(DiskDone::Done)
    }

    /// The changed files directly in this directory.
    fn changed_in<'a>(
        &'a self,
        dir: &'a str,
    ) -> impl Iterator<Item = (&'a str, Option<&'a Changed>)> {
        self.changed.iter().filter_map(move |(name, changed)| {
            let name = match dir {
                "" => name.as_str(),
                dir => name.strip_prefix(dir)?.strip_prefix('/')?,
            };
            (!name.contains('/')).then_some((name, changed.as_ref()))
        })
    }

    /// Returns the names and sizes of the files in a directory.
    pub fn list(&self, dir: &str) -> Result<Vec<(String, u64)>, IoFailure> {
        let mut files: BTreeMap<String, u64> = worker::list(&self.root, dir)?.into_iter().collect();
        for (name, changed) in self.changed_in(dir) {
            match changed {
                Some(changed) => drop(files.insert(name.to_string(), changed.len)),
                None => drop(files.remove(name)),
            }
        }
        Ok(files.into_iter().collect())
    }

    /// Returns the names of the real files in a directory. Errors are ignored, because recovery reports them.
    pub fn stored(&self, dir: &str) -> impl Iterator<Item = String> + use<> {
        let files = worker::list(&self.root, dir).unwrap_or_default();
        files.into_iter().map(|(name, _)| name)
    }

    fn remove_dir(&self, dir: &str) -> io::Result<()> {
        let entries = match fs::read_dir(self.root.join(dir)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            other => other?,
        };
        let gone: BTreeSet<&str> = self
            .changed_in(dir)
            .filter_map(|(name, changed)| changed.is_none().then_some(name))
            .collect();
        for entry in entries {
            if !gone.contains(&*entry?.file_name().to_string_lossy()) {
                return Err(ErrorKind::DirectoryNotEmpty.into());
            }
        }
        Ok(())
    }

    fn read(&self, name: &str, offset: u64, len: u64) -> Result<Bytes, IoFailure> {
        match self.changed.get(name) {
            Some(Some(changed)) => Ok(changed.read(offset, len)?.into()),
            Some(None) => Err(io::Error::from(ErrorKind::NotFound).into()),
            None => Ok(read_file(&self.root.join(name), offset, len)?.into()),
        }
    }

    /// Returns the file for modification. With `create`, a missing file is created.
    fn change(&mut self, name: &str, create: bool) -> io::Result<&mut Changed> {
        let known = self.changed.entry(name.to_string());
        let changed = match known {
            std::collections::btree_map::Entry::Occupied(known) => known.into_mut(),
            std::collections::btree_map::Entry::Vacant(unknown) => {
                let path = self.root.join(name);
                let found = match fs::metadata(&path) {
                    Ok(found) if !found.is_file() => {
                        return Err(seedlog_disk::handle::not_a_file(name));
                    }
                    Ok(found) => Some(Changed {
                        base: Some(path),
                        base_len: found.len(),
                        len: found.len(),
                        pages: BTreeMap::new(),
                    }),
                    Err(error) if error.kind() == ErrorKind::NotFound => None,
                    Err(error) => return Err(error),
                };
                unknown.insert(found)
            }
        };
        if changed.is_none() && create {
            *changed = Some(Changed::default());
        }
        changed.as_mut().ok_or_else(|| ErrorKind::NotFound.into())
    }
}

impl Changed {
    fn read(&self, offset: u64, len: u64) -> io::Result<Vec<u8>> {
        let wanted = len.min(self.len.saturating_sub(offset));
        let below = wanted.min(self.base_len.saturating_sub(offset));
        let mut bytes = match &self.base {
            Some(base) if below > 0 => read_file(base, offset, below)?,
            _ => Vec::new(),
        };
        bytes.resize(wanted as usize, 0);
        let end = offset + wanted;
        let first = offset / PAGE as u64;
        for (page, changed) in self.pages.range(first..) {
            let start = page * PAGE as u64;
            if start >= end {
                break;
            }
            let (from, to) = (start.max(offset), end.min(start + PAGE as u64));
            let taken = &changed[(from - start) as usize..(to - start) as usize];
            bytes[(from - offset) as usize..(to - offset) as usize].copy_from_slice(taken);
        }
        Ok(bytes)
    }

    fn write(&mut self, offset: u64, mut bytes: &[u8]) -> io::Result<()> {
        let mut at = offset;
        while !bytes.is_empty() {
            let (page, within) = (at / PAGE as u64, (at % PAGE as u64) as usize);
            let size = bytes.len().min(PAGE - within);
            let (piece, rest) = bytes.split_at(size);
            if !self.pages.contains_key(&page) {
                let mut before = self.read(page * PAGE as u64, PAGE as u64)?;
                before.resize(PAGE, 0);
                self.pages.insert(page, before);
            }
            if let Some(page) = self.pages.get_mut(&page) {
                page[within..within + size].copy_from_slice(piece);
            }
            at += size as u64;
            self.len = self.len.max(at);
            bytes = rest;
        }
        Ok(())
    }

    fn set_len(&mut self, len: u64) {
        // A truncated range must read as zeroes if the file grows again.
        self.pages.retain(|page, _| page * (PAGE as u64) < len);
        if let Some(page) = self.pages.get_mut(&(len / PAGE as u64)) {
            page[(len % PAGE as u64) as usize..].fill(0);
        }
        self.base_len = self.base_len.min(len);
        self.len = len;
    }
}

/// Reads up to `len` bytes of a real file. It opens the file read-only, so it works on a read-only mount.
fn read_file(path: &Path, offset: u64, len: u64) -> io::Result<Vec<u8>> {
    // Opened this way, a named pipe does not block.
    let nonblocking = rustix::fs::OFlags::NONBLOCK.bits() as i32;
    let file = fs::OpenOptions::new()
        .read(true)
        .custom_flags(nonblocking)
        .open(path)?;
    let found = file.metadata()?;
    if !found.is_file() {
        return Err(seedlog_disk::handle::not_a_file(
            &path.display().to_string(),
        ));
    }
    let wanted = len.min(found.len().saturating_sub(offset)) as usize;
    worker::check_memory(&path.to_string_lossy(), found.len(), wanted)?;
    // Read from the device if possible: the page cache may hide damage.
    let _ = seedlog_base::os::drop_cached(&file, offset..found.len());
    let mut bytes = vec![0; wanted];
    file.read_exact_at(&mut bytes, offset)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proptest::prelude::*;
    use seedlog_disk::worker::Worker;

    use super::*;

    const NAMES: [&str; 4] = ["a", "b", "d/a", "d/b"];

    fn request() -> impl Strategy<Value = DiskRequest> {
        let name = || prop::sample::select(&NAMES[..]).prop_map(Arc::<str>::from);
        let dir = || prop::sample::select(&["", "d", "none"][..]).prop_map(Arc::<str>::from);
        // Across the ends of pages, of files and of what was on the disk.
        let at = || 0..3 * PAGE as u64;
        let bytes = prop::collection::vec(any::<u8>(), 0..2 * PAGE).prop_map(Bytes::from);
        prop_oneof![
            dir().prop_map(|dir| DiskRequest::List { dir }),
            (name(), at(), at()).prop_map(|(file, offset, len)| DiskRequest::Read {
                file,
                offset,
                len,
                past_cache: false,
            }),
            (name(), at(), prop::collection::vec(bytes, 0..3)).prop_map(
                |(file, offset, pieces)| DiskRequest::Write {
                    file,
                    offset,
                    pieces,
                    sync: false,
                }
            ),
            // The core never allocates zero bytes, which the system would refuse.
            (name(), at()).prop_map(|(file, len)| DiskRequest::Allocate {
                file,
                len: len.max(1),
            }),
            (name(), at()).prop_map(|(file, len)| DiskRequest::Truncate { file, len }),
            (name(), name()).prop_map(|(from, to)| DiskRequest::Rename { from, to }),
            name().prop_map(|file| DiskRequest::Unlink { file }),
        ]
    }

    fn data_dir(name: &str) -> PathBuf {
        let path = std::env::temp_dir().join(format!("seedlog-{name}-{}", std::process::id()));
        let _ = fs::remove_dir_all(&path);
        fs::create_dir_all(path.join("d")).expect("made");
        for name in ["a", "d/b"] {
            fs::write(path.join(name), vec![7; PAGE + 100]).expect("written");
        }
        path
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

        /// Every result equals that of a real disk, and the underlying files stay unchanged.
        #[test]
        fn the_overlay_behaves_like_a_real_disk(requests in prop::collection::vec(request(), 1..40)) {
            let (below, real) = (data_dir("overlay"), data_dir("overlaid"));
            let mut overlay = Overlay::new(&below);
            let mut worker = Worker::new(&real, 4).expect("open");
            for request in &requests {
                prop_assert_eq!(overlay.execute(request), worker.execute(request), "{:?}", request);
            }
            let untouched = data_dir("untouched");
            for name in NAMES {
                prop_assert_eq!(fs::read(below.join(name)).ok(), fs::read(untouched.join(name)).ok());
            }
            for path in [below, real, untouched] {
                fs::remove_dir_all(path).expect("removed");
            }
        }
    }

    #[test]
    fn a_directory_is_removed_only_once_it_is_empty() {
        let below = data_dir("emptied");
        let mut overlay = Overlay::new(&below);
        let remove = DiskRequest::RemoveDir { dir: "d".into() };
        assert!(overlay.execute(&remove).is_err());
        let gone = DiskRequest::Unlink { file: "d/b".into() };
        assert_eq!(overlay.execute(&gone), Ok(DiskDone::Done));
        assert_eq!(overlay.execute(&remove), Ok(DiskDone::Done));
        fs::remove_dir_all(&below).expect("removed");
    }
}
