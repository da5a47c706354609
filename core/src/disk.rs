//! Disk operations as data. The core requests an operation, the driver performs it, and the result returns as an input.
//!
//! Paths are relative to the data directory and separated by `/`. Mutations of one file complete in request order, and
//! reads in any order. Nothing completes within the call that requested it. A driver never retries: it returns the
//! first error, and the core decides what that means.
//!
//! A write for which [`DiskRequest::is_write_through`] holds needs no ordering, as it is the only running mutation of
//! its file.

use bytes::Bytes;
use std::sync::Arc;

use crate::ids::OpId;

/// A file's path, relative to the data directory.
pub type Path = Arc<str>;

/// A disk operation, with the id that its completion carries.
#[derive(Clone, Debug, PartialEq, Hash)]
pub struct DiskOp {
    /// The operation's id.
    pub op: OpId,
    /// The operation.
    pub request: DiskRequest,
}

/// An operation that a driver performs on the disk.
#[derive(Clone, Debug, PartialEq, Hash)]
pub enum DiskRequest {
    /// Lists the names and sizes of the files directly in a directory. A missing directory gives an empty list.
    List {
        /// The directory.
        dir: Path,
    },
    /// Reads `len` bytes, or fewer at the end of the file ([`DiskDone::Data`]).
    Read {
        /// The file.
        file: Path,
        /// The position of the first byte.
        offset: u64,
        /// The number of bytes.
        len: u64,
        /// Whether to read from the device. After a failed sync the page cache may hold clean pages that the device
        /// lacks (ATC '20), so recovery bypasses it.
        past_cache: bool,
    },
    /// Writes the pieces consecutively from `offset`, and creates the file and its parent directories if needed. With
    /// `sync`, the data is durable (fdatasync) before the completion. The file's directory entry is durable only after
    /// [`DiskRequest::SyncDir`] on its directory.
    Write {
        /// The file.
        file: Path,
        /// The position of the first piece.
        offset: u64,
        /// The bytes.
        pieces: Vec<Bytes>,
        /// Whether the data must be durable before the completion.
        sync: bool,
    },
    /// Syncs one file's data (fdatasync).
    Sync {
        /// The file.
        file: Path,
    },
    /// Makes the data of these files and the entries of these directories durable. A checkpoint of many partitions is
    /// thus one operation, and a driver may sync the whole file system instead. A file or directory that no longer
    /// exists counts as synced. An error does not say which one failed.
    SyncMany {
        /// The files.
        files: Vec<Path>,
        /// The directories.
        dirs: Vec<Path>,
    },
    /// Makes the entries of a directory durable, and those of its ancestors up to the data directory.
    SyncDir {
        /// The directory.
        dir: Path,
    },
    /// Extends a file with zeroes to `len`, allocates the space, and makes that durable.
    Allocate {
        /// The file.
        file: Path,
        /// New length in bytes.
        len: u64,
    },
    /// Truncates a file to `len` bytes.
    Truncate {
        /// The file.
        file: Path,
        /// New length in bytes.
        len: u64,
    },
    /// Renames `from` to `to`, and replaces an existing file. This is durable only after [`DiskRequest::SyncDir`].
    Rename {
        /// Old name.
        from: Path,
        /// New name.
        to: Path,
    },
    /// Removes a file. A missing file is no error.
    Unlink {
        /// The file.
        file: Path,
    },
    /// Removes an empty directory. A missing directory is no error, and one with entries fails with [`DiskError::Io`].
    /// [`DiskRequest::SyncDir`] on the parent makes the removal durable, and with it that of all former entries.
    RemoveDir {
        /// The directory.
        dir: Path,
    },
}

impl DiskRequest {
    /// Whether this is a synced append to a segment or its batch index, for which acknowledgements wait.
    pub fn is_write_through(&self) -> bool {
        matches!(self, DiskRequest::Write { file, sync: true, .. }
            if file.ends_with(".log") || file.ends_with(".seal"))
    }
}

/// The result of a successful operation.
#[derive(Clone, Debug, PartialEq, Hash)]
pub enum DiskDone {
    /// A mutation is done.
    Done,
    /// Bytes read.
    Data(Bytes),
    /// A listing: (name, size in bytes), sorted by name.
    Listing(Vec<(String, u64)>),
}

/// Why an operation failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum DiskError {
    /// The device failed (EIO). What was written, if anything, is unknown.
    Io,
    /// No space (ENOSPC). Part of the write may be there.
    NoSpace,
    /// The file does not exist. Only a read returns this.
    NotFound,
    /// Only this many bytes of a write were taken.
    Short(u64),
}

/// The outcome of a [`DiskOp`].
pub type DiskResult = Result<DiskDone, DiskError>;
