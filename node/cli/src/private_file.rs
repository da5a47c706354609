//! Writes the files that hold passwords and keys.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// Replaces a file in `directory`. Only its owner can read it at any time, and a crash leaves the old or the new text.
pub fn replace(directory: &Path, name: &str, text: &str) -> io::Result<()> {
    // Several processes may replace the file at once.
    let new = directory.join(format!("{name}.{}.new", std::process::id()));
    // A leftover would keep its mode. If it cannot be removed, `create_new` reports that.
    let _ = fs::remove_file(&new);
    let mut file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&new)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(&new, directory.join(name))?;
    File::open(directory)?.sync_all()
}
