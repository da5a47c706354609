//! Syncs files and directories, with one `syncfs` for many files where that is safe.
//!
//! `syncfs` alone cannot be trusted. A file system that has given up after an error (ext4 with `errors=remount-ro` or
//! an aborted journal, btrfs) becomes read-only. `syncfs` then succeeds at once, although dirty pages are never written
//! (`sync_filesystem` in Linux's fs/sync.c). Only recent kernels report an ext4 shutdown. Such a file system never
//! recovers by itself, so a check after the call is enough.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::StatVfsMountFlags;
use seedlog_base::os;
use seedlog_core::disk::Path as DiskPath;

/// From this many files on, one `syncfs` is cheaper than a sync per file, even on a shared file system. With 5,000
/// partitions, a sync per file takes about 480 device flushes per produce request, and producers wait for journal
/// space. `.ci/power/flushes.py` checks this.
///
/// A sync per file would not avoid the stalls beside a busy neighbour, whose pages the kernel writes in bursts anyway.
const SYNC_ALL_FROM: usize = 32;

/// Whether `syncfs` reports all errors on this kernel, which it does from Linux 5.17 on. From 5.8 on it reports failed
/// page writes, but not failures of the file system itself.
pub fn reports_errors(release: &str) -> bool {
    let mut numbers = release.split(|it: char| !it.is_ascii_digit());
    let mut next = || numbers.next().and_then(|it| it.parse::<u32>().ok());
    (next(), next()) >= (Some(5), Some(17))
}

/// Whether `syncfs` is known to be reliable on this file system: ext4, XFS or btrfs. On overlayfs errors stay with the
/// underlying file system, and FUSE servers vary.
fn is_synced_whole(magic: u32) -> bool {
    matches!(magic, 0xef53 | 0x5846_5342 | 0x9123_683e)
}

/// Syncs the contents of one data directory.
pub struct Syncs {
    root: PathBuf,
    /// Opened at startup, because `syncfs` reports the errors since the descriptor was opened.
    dir: File,
    /// Whether `syncfs` is reliable here and has never failed. It reports each error once, including errors in other
    /// writers' data, so later calls would wrongly succeed. After a failure each file is synced separately.
    trusted: Cell<bool>,
}

impl Syncs {
    /// Opens the data directory, and checks whether `syncfs` can be used.
    pub fn of(root: &Path) -> io::Result<Syncs> {
        let dir = File::open(root)?;
        let system = rustix::system::uname();
        let reports = reports_errors(&system.release().to_string_lossy());
        let magic = os::file_system_magic(&dir)?;
        Ok(Syncs {
            root: root.to_path_buf(),
            dir,
            trusted: Cell::new(reports && magic.is_some_and(is_synced_whole)),
        })
    }

    /// Syncs these files, these directories and their parents. Each file is opened again, because a new file may have
    /// replaced one that is kept open.
    pub fn many(&self, files: &[DiskPath], dirs: &[DiskPath]) -> io::Result<()> {
        if files.len() >= SYNC_ALL_FROM && self.are_synced_together(files)? {
            let synced = self.whole(files);
            self.trusted.set(synced.is_ok());
            return synced;
        }
        for file in files {
            match File::open(self.root.join(&**file)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                file => file?.sync_data()?,
            }
        }
        let all: BTreeSet<&Path> = dirs
            .iter()
            .flat_map(|dir| Path::new(&**dir).ancestors())
            .collect();
        all.iter().try_for_each(|dir| match self.one_dir(dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            synced => synced,
        })
    }

    /// Syncs the whole file system, which includes these files.
    fn whole(&self, files: &[DiskPath]) -> io::Result<()> {
        os::syncfs(&self.dir)?;
        let flags = rustix::fs::fstatvfs(&self.dir)?.f_flag;
        if flags.contains(StatVfsMountFlags::RDONLY) {
            return Err(io::ErrorKind::ReadOnlyFilesystem.into());
        }
        // ext4 may have shut down without the read-only flag, but then the sync of any file fails.
        for file in files {
            match File::open(self.root.join(&**file)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                file => return file?.sync_data(),
            }
        }
        Ok(())
    }

    /// Whether one `syncfs` covers these files. `topics/` or a directory in it may be on another file system.
    fn are_synced_together(&self, files: &[DiskPath]) -> io::Result<bool> {
        if !self.trusted.get() {
            return Ok(false);
        }
        let own = self.dir.metadata()?.dev();
        let parents = files.iter().filter_map(|file| Path::new(&**file).parent());
        for dir in parents.collect::<BTreeSet<_>>() {
            match fs::metadata(self.root.join(dir)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                meta => {
                    if meta?.dev() != own {
                        return Ok(false);
                    }
                }
            }
        }
        Ok(true)
    }

    /// Syncs a directory and its parents. It is created if it is missing.
    pub fn dir(&self, dir: &str) -> io::Result<()> {
        fs::create_dir_all(self.root.join(dir))?;
        Path::new(dir)
            .ancestors()
            .try_for_each(|dir| self.one_dir(dir))
    }

    fn one_dir(&self, dir: &Path) -> io::Result<()> {
        File::open(self.root.join(dir))?.sync_all()
    }
}

#[cfg(test)]
mod tests {
    use super::reports_errors;

    #[test]
    fn old_kernels_are_known() {
        for (release, reports) in [
            ("6.18.44-fc", true),
            ("5.17.0", true),
            ("5.15.0-1034-aws", false),
            ("4.18.0-553.el8", false),
            ("", false),
        ] {
            assert_eq!(reports_errors(release), reports, "{release}");
        }
    }
}
