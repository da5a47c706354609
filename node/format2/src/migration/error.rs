//! The reasons why a migration from format 2 fails.

use std::io;
use std::path::PathBuf;

use seedlog_base::random::RandomError;
use seedlog_core::disk::DiskError;

use crate::reader::ReadError;

/// A migration has failed. Its next attempt resumes where it stopped.
#[derive(Debug, thiserror::Error)]
pub enum MigrationError {
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Random(#[from] RandomError),
    #[error("{path}: {source}")]
    Io { path: PathBuf, source: io::Error },
    #[error("{path}: the disk operation failed: {error:?}")]
    Disk { path: String, error: DiskError },
    #[error("{path} is missing; is its disk mounted?")]
    Missing { path: String },
    #[error("{path}: {fault}")]
    Invalid { path: String, fault: String },
    #[error(
        "{0}; the data directory stays at format 2, so the build that wrote it can still open it"
    )]
    Staging(#[source] Box<MigrationError>),
    #[error("{path}: the migration from format 2 failed: {source}")]
    InDirectory {
        path: PathBuf,
        source: Box<MigrationError>,
    },
}

impl MigrationError {
    /// An error in reading or encoding the file at `path`.
    pub fn io(path: impl Into<PathBuf>, source: impl Into<io::Error>) -> MigrationError {
        MigrationError::Io {
            path: path.into(),
            source: source.into(),
        }
    }
}
