//! The directory in which `dev --secure` keeps its keys, its password and the settings for clients.

use std::fs::DirBuilder;
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use crate::error::CommandError;
use crate::private_file;

/// The directory's name in the data directory.
pub const NAME: &str = "secure";

/// The directory, by its absolute path. It and its files are accessible only to their owner.
#[derive(Debug)]
pub struct DevFiles(PathBuf);

impl DevFiles {
    /// Creates the directory if it is missing.
    pub fn open(data: &Path) -> Result<DevFiles, CommandError> {
        let path = data.join(NAME);
        let made = DirBuilder::new().recursive(true).mode(0o700).create(&path);
        let absolute = made.and_then(|()| path.canonicalize());
        let absolute = absolute.map_err(|it| CommandError::io(path.display().to_string(), it))?;
        if absolute
            .to_str()
            .is_some_and(|it| !it.contains(char::is_control))
        {
            Ok(DevFiles(absolute))
        } else {
            Err(CommandError::failed(format!(
                "{}: the settings of a client cannot name this path; choose a --data in UTF-8, without control characters",
                absolute.display()
            )))
        }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    /// The path as text, which `open` has shown to be exact.
    pub fn text_of(&self, name: &str) -> String {
        self.path(name).display().to_string()
    }

    /// Whether the name exists. A dangling link does, so that it is reported and not replaced.
    pub fn has(&self, name: &str) -> Result<bool, CommandError> {
        match self.path(name).symlink_metadata() {
            Ok(_) => Ok(true),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            Err(error) => Err(CommandError::io(self.text_of(name), error)),
        }
    }

    /// Replaces a file. A crash leaves either the old or the new text.
    pub fn write(&self, name: &str, text: &str) -> Result<(), CommandError> {
        private_file::replace(&self.0, name, text)
            .map_err(|it| CommandError::io(self.text_of(name), it))
    }
}
