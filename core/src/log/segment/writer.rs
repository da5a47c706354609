//! What is being done for a partition in the background.

use crate::disk::Path;
use crate::log::look::Look;

/// How far a write-behind is.
#[derive(Clone, Debug, PartialEq)]
pub enum Job {
    /// The folder is looked through for what no manifest lists, before anything is written there.
    Looking(Look),
    /// Data and rows are being written.
    Writing {
        /// Operations still out.
        pending: usize,
        /// Offset after the last batch written.
        end: i64,
        /// Files to sync, and whether their folder has a new entry.
        files: Vec<Path>,
        /// A file was created.
        created: bool,
    },
    /// All is written; files and folder wait to be synced together with those of other partitions.
    Written {
        /// As before.
        end: i64,
        /// As before.
        files: Vec<Path>,
        /// As before.
        created: bool,
    },
    /// Files and folder are being synced.
    Syncing {
        /// As before.
        end: i64,
    },
    /// All is synced.
    Synced {
        /// As before.
        end: i64,
    },
}
