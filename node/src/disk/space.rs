//! How large the data folder's file system is. The main thread asks the system, so that no shard waits for it.

use std::path::Path;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use seedlog_core::api::Response;

/// Bytes, as they were last seen; -1 where the system did not tell.
#[derive(Debug, Default)]
pub struct Space {
    total: AtomicI64,
    usable: AtomicI64,
}

impl Space {
    /// Ask about the file system of this folder.
    pub fn refresh(&self, folder: &Path) {
        let (total, usable) = rustix::fs::statvfs(folder).map_or((-1, -1), |it| {
            let bytes =
                |blocks: u64| i64::try_from(blocks.saturating_mul(it.f_frsize)).unwrap_or(i64::MAX);
            (bytes(it.f_blocks), bytes(it.f_bavail))
        });
        self.total.store(total, Relaxed);
        self.usable.store(usable, Relaxed);
    }

    /// Put it into an answer to DescribeLogDirs: the core knows of no file system.
    pub fn fill_in(&self, response: &mut Response) {
        if let Response::DescribeLogDirs(response) = response {
            for dir in &mut response.dirs {
                dir.total_bytes = self.total.load(Relaxed);
                dir.usable_bytes = self.usable.load(Relaxed);
            }
        }
    }
}
