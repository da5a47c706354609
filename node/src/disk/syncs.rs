//! Syncs of files and folders.
//!
//! `syncfs` alone is not believed. A file system that met an error and gave up (ext4 with `errors=remount-ro`, an
//! aborted journal, btrfs) is read-only from then on, and for such a one `syncfs` answers at once that all is well
//! (`sync_filesystem` in Linux' fs/sync.c, `ext4_handle_error`); pages that wait for it are never written. ext4
//! tells of a shutdown only since e80597b47c4a. It never recovers by itself, so it is enough to look afterwards.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::StatVfsMountFlags;
use seedlog_core::disk::Path as DiskPath;

/// From so many files on, one `syncfs` is cheaper than a sync per file even where others use the
/// file system too: 5,000 partitions checkpointed file by file took 480 device flushes per request
/// of one batch each, and producers waited for room in the ring (.ci/power/flushes.py).
const SYNC_ALL_FROM: usize = 32;

/// True if `syncfs` tells of all that failed: from Linux 5.17 on. Since 5.8 it tells of pages that could not be
/// written; a file system's own failure came to nobody before 5.17.
fn tells_of_errors(release: &str) -> bool {
    let mut numbers = release.split(|it: char| !it.is_ascii_digit());
    let mut next = || numbers.next().and_then(|it| it.parse::<u32>().ok());
    (next(), next()) >= (Some(5), Some(17))
}

/// File systems of which it is known that `syncfs` syncs them and tells: ext4, xfs, btrfs, by their magic numbers.
/// On overlayfs errors stay with the file system below, and what a FUSE server does is its own matter.
fn is_synced_whole(magic: u32) -> bool {
    matches!(magic, 0xef53 | 0x5846_5342 | 0x9123_683e)
}

/// Syncs of what is in a data folder.
pub struct Syncs {
    root: PathBuf,
    /// Open from the start: `syncfs` tells of errors since then.
    folder: File,
    /// It does so, and has told of none. It tells of an error once, and of what others were writing at that time
    /// too: those would be told that all is well. A file that is opened anew tells of its own.
    trusted: Cell<bool>,
}

impl Syncs {
    /// Of this data folder.
    pub fn of(root: &Path) -> io::Result<Syncs> {
        let folder = File::open(root)?;
        let system = rustix::system::uname();
        let tells = tells_of_errors(&system.release().to_string_lossy());
        let magic = rustix::fs::fstatfs(&folder)?.f_type as u32;
        Ok(Syncs {
            root: root.to_path_buf(),
            folder,
            trusted: Cell::new(tells && is_synced_whole(magic)),
        })
    }

    /// What was written to these files, and the entries of these folders and of those above them. Files are
    /// opened anew: one of the same name may have taken the place of one kept open.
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

    /// The whole file system, and with it these files.
    fn whole(&self, files: &[DiskPath]) -> io::Result<()> {
        rustix::fs::syncfs(&self.folder)?;
        let flags = rustix::fs::fstatvfs(&self.folder)?.f_flag;
        if flags.contains(StatVfsMountFlags::RDONLY) {
            return Err(io::ErrorKind::ReadOnlyFilesystem.into());
        }
        // ext4 may have given up and not say so there, but it says so of each file.
        for file in files {
            match File::open(self.root.join(&**file)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                file => return file?.sync_data(),
            }
        }
        Ok(())
    }

    /// `syncfs` reaches one file system: `topics/` may be on another, or some folder in it.
    fn are_synced_together(&self, files: &[DiskPath]) -> io::Result<bool> {
        if !self.trusted.get() {
            return Ok(false);
        }
        let own = self.folder.metadata()?.dev();
        let folders = files.iter().filter_map(|file| Path::new(&**file).parent());
        for folder in folders.collect::<BTreeSet<_>>() {
            match fs::metadata(self.root.join(folder)) {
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

    /// The entries of a folder, and of those above it. It is made if it is not there.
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
    use super::tells_of_errors;

    #[test]
    fn old_kernels_are_known() {
        for (release, tells) in [
            ("6.18.44-fc", true),
            ("5.17.0", true),
            ("5.15.0-1034-aws", false),
            ("4.18.0-553.el8", false),
            ("", false),
        ] {
            assert_eq!(tells_of_errors(release), tells, "{release}");
        }
    }
}
