//! The temporary directory of a run.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use rustix::process::geteuid;
use seedlog_base::random;

use crate::error::ChaosError;

const PREFIX: &str = "seedlog-chaos-";
const TOKEN_DIGITS: usize = 32;

/// Returns hex digits that nobody can guess.
pub fn token() -> Result<String, ChaosError> {
    let number = u128::from_le_bytes(random::uuid()?.0);
    Ok(format!("{number:0TOKEN_DIGITS$x}"))
}

/// A directory that is removed on drop. Its lock tells other runs that it is in use.
#[derive(Debug)]
pub struct Scratch {
    path: PathBuf,
    _lock: File,
}

impl Scratch {
    /// Creates the directory, and removes those of runs that were killed.
    pub fn create() -> Result<Scratch, ChaosError> {
        let parent = std::env::temp_dir();
        for entry in fs::read_dir(&parent).into_iter().flatten().flatten() {
            // Another run may be removing it too.
            let _ = remove_if_abandoned(&entry);
        }
        loop {
            let path = parent.join(format!("{PREFIX}{}", token()?));
            let failed =
                || ChaosError::io(format!("cannot create a directory in {}", parent.display()));
            DirBuilder::new()
                .mode(0o700)
                .create(&path)
                .map_err(failed())?;
            // Until it is locked, another run may take the directory for an abandoned one.
            match File::open(&path).and_then(|it| it.lock().map(|()| it)) {
                Ok(_lock) if path.is_dir() => return Ok(Scratch { path, _lock }),
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(failed()(error));
                }
                _ => {}
            }
        }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // The next run removes what is left.
        let _ = fs::remove_dir_all(&self.path);
    }
}

fn remove_if_abandoned(entry: &fs::DirEntry) -> io::Result<()> {
    let name = entry.file_name();
    let token = name.to_str().and_then(|it| it.strip_prefix(PREFIX));
    if !token
        .is_some_and(|it| it.len() == TOKEN_DIGITS && it.bytes().all(|it| it.is_ascii_hexdigit()))
    {
        return Ok(());
    }
    let metadata = entry.metadata()?;
    if metadata.is_dir() && metadata.uid() == geteuid().as_raw() {
        let lock = File::open(entry.path())?;
        lock.try_lock()?;
        fs::remove_dir_all(entry.path())?;
    }
    Ok(())
}
