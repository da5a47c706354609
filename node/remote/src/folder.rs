//! What a folder needs beyond the library: a check that it is still mounted, durable directories, listings in pages,
//! and the removal of unfinished uploads.

use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// An upload that is this old has no process left that could finish it.
const ABANDONED_AFTER: Duration = Duration::from_secs(86_400);

#[derive(Clone, Debug)]
pub struct Folder {
    pub path: PathBuf,
    /// A mount point without its file system has another inode.
    inode: u64,
}

impl Folder {
    pub fn open(path: &Path) -> io::Result<Folder> {
        fs::read_dir(path)?;
        Ok(Folder {
            path: path.canonicalize()?,
            inode: fs::metadata(path)?.ino(),
        })
    }

    /// The library would take a folder that is gone for an empty one, and would create it again.
    pub fn check(&self) -> Result<(), String> {
        match fs::metadata(&self.path) {
            Ok(it) if it.ino() == self.inode => Ok(()),
            Ok(_) => Err(format!(
                "{} is another directory than at the start, so its disk may not be mounted",
                self.path.display()
            )),
            Err(error) => Err(format!("{}: {error}", self.path.display())),
        }
    }

    /// Lists the first `count` keys above `after` that have this prefix. The library would list all, in no order.
    pub fn list(&self, prefix: &str, after: &str, count: usize) -> Result<Vec<String>, String> {
        let (mut keys, mut left) = (Vec::new(), vec![prefix.to_owned()]);
        while let Some(key) = left.pop().filter(|_| keys.len() < count) {
            if !key.ends_with('/') {
                keys.push(key);
                continue;
            }
            let path = self.path.join(&key);
            let names = names_in(&path).map_err(|it| format!("{}: {it}", path.display()))?;
            let below = names.into_iter().rev().map(|it| format!("{key}{it}"));
            left.extend(
                below.filter(|it| **it > *after || (it.ends_with('/') && after.starts_with(it))),
            );
        }
        Ok(keys)
    }

    /// Syncs the directories above a key's own. The library does that only for those that the same Put has created, but
    /// another Put may have created one and not synced it yet.
    pub fn sync_above(&self, key: &str) -> Result<(), String> {
        Path::new(key).ancestors().skip(2).try_for_each(|it| {
            let path = self.path.join(it);
            let synced = fs::File::open(&path).and_then(|it| it.sync_all());
            synced.map_err(|it| format!("{}: {it}", path.display()))
        })
    }
}

/// Leaves a directory to its owner, if all users have access to it. One that only a group shares stays as it is.
pub fn close_to_others(directory: &Path) -> io::Result<()> {
    match fs::metadata(directory)?.mode() & 0o007 {
        0 => Ok(()),
        _ => fs::set_permissions(directory, fs::Permissions::from_mode(0o700)),
    }
}

/// Whether the library has begun a Put in this file.
fn is_unfinished(name: &str) -> bool {
    name.rsplit_once('#')
        .is_some_and(|it| it.1.parse::<u32>().is_ok())
}

/// The objects and the directories in a directory, in the order of their keys. A directory's name ends with a slash.
fn names_in(directory: &Path) -> io::Result<Vec<String>> {
    let entries = match fs::read_dir(directory) {
        // The deletion of its last object removes a directory.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut names = Vec::new();
    for entry in entries {
        let entry = entry?;
        let (kind, name) = (entry.file_type()?, entry.file_name().into_string());
        let is_directory = kind.is_dir() || (kind.is_symlink() && entry.path().is_dir());
        let name = name.ok().filter(|it| !is_unfinished(it));
        names.extend(name.map(|it| if is_directory { it + "/" } else { it }));
    }
    names.sort();
    Ok(names)
}

/// Removes the unfinished uploads below this directory. No listing shows them.
pub fn remove_abandoned(directory: &Path) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            remove_abandoned(&entry.path())?;
        } else if is_unfinished(&entry.file_name().to_string_lossy())
            && entry
                .metadata()?
                .modified()?
                .elapsed()
                .is_ok_and(|it| it > ABANDONED_AFTER)
        {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}
