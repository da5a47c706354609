//! The size and free space of the data directory's file system, for DescribeLogDirs and the metrics.
//!
//! The main thread refreshes them, so that no shard blocks on `statvfs`.

use std::path::Path;
use std::sync::{Mutex, PoisonError};

use seedlog_core::api::Response;

/// A file system's bytes.
#[derive(Clone, Copy, Debug)]
pub struct Space {
    pub total: i64,
    pub used: i64,
    /// The free bytes, without those that are reserved for root.
    pub usable: i64,
}

/// The latest values, or `None` if the system call failed.
#[derive(Debug, Default)]
pub struct DiskSpace(Mutex<Option<Space>>);

impl DiskSpace {
    /// Queries the file system of this directory.
    pub fn refresh(&self, dir: &Path) {
        let space = rustix::fs::statvfs(dir).ok().map(|it| {
            let bytes =
                |blocks: u64| i64::try_from(blocks.saturating_mul(it.f_frsize)).unwrap_or(i64::MAX);
            Space {
                total: bytes(it.f_blocks),
                used: bytes(it.f_blocks.saturating_sub(it.f_bfree)),
                usable: bytes(it.f_bavail),
            }
        });
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = space;
    }

    /// The latest values.
    pub fn read(&self) -> Option<Space> {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds the values to a DescribeLogDirs response. The core knows nothing of the file system.
    pub fn fill_in(&self, response: &mut Response) {
        if let Response::DescribeLogDirs(response) = response {
            for dir in &mut response.dirs {
                (dir.total_bytes, dir.usable_bytes) =
                    self.read().map_or((-1, -1), |it| (it.total, it.usable));
            }
        }
    }
}
