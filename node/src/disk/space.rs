//! The size and free space of the data directory's file system, for DescribeLogDirs.
//!
//! The main thread refreshes them, so that no shard blocks on `statvfs`.

use std::path::Path;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use seedlog_core::api::Response;

/// The latest values in bytes, or -1 if the system call failed.
#[derive(Debug, Default)]
pub struct DiskSpace {
    total: AtomicI64,
    usable: AtomicI64,
}

impl DiskSpace {
    /// Queries the file system of this directory.
    pub fn refresh(&self, dir: &Path) {
        let (total, usable) = rustix::fs::statvfs(dir).map_or((-1, -1), |it| {
            let bytes =
                |blocks: u64| i64::try_from(blocks.saturating_mul(it.f_frsize)).unwrap_or(i64::MAX);
            (bytes(it.f_blocks), bytes(it.f_bavail))
        });
        self.total.store(total, Relaxed);
        self.usable.store(usable, Relaxed);
    }

    /// Adds the values to a DescribeLogDirs response. The core knows nothing of the file system.
    pub fn fill_in(&self, response: &mut Response) {
        if let Response::DescribeLogDirs(response) = response {
            for dir in &mut response.dirs {
                dir.total_bytes = self.total.load(Relaxed);
                dir.usable_bytes = self.usable.load(Relaxed);
            }
        }
    }
}
