//! Prepares each journal for recovery: reserves its disk space, and limits how many journals are in memory at once.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;

use rustix::fs::fstatvfs;
use rustix::io::Errno;
use seedlog_base::logging::writer::log;
use seedlog_base::os;
use seedlog_core::config::Config;
use seedlog_core::shard::LOCAL_STORE;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tracing::Level;

/// Mebibytes of journals that are read at once, unless memory is scarcer.
const AT_ONCE_MIB: u64 = 128;

/// What a checkpoint file of the metadata log may hold beyond the size at which the other file takes over.
const CHECKPOINT_MARGIN: u64 = 256 << 10;

/// Bounds the journals in memory during a start. A shard reads its journal whole, and a host may have 64 shards.
#[derive(Clone, Debug)]
pub struct JournalAdmission {
    mebibytes: u32,
    free: Arc<Semaphore>,
}

impl JournalAdmission {
    /// Creates the limit for a process that may use `memory` bytes.
    pub fn within(memory: u64) -> JournalAdmission {
        let mebibytes = ((memory / 4) >> 20).clamp(1, AT_ONCE_MIB) as u32;
        let free = Arc::new(Semaphore::new(mebibytes as usize));
        JournalAdmission { mebibytes, free }
    }

    /// Waits until this shard may read its journal. The shard drops the permit once it has recovered. A journal that is
    /// larger than the limit takes all of it.
    pub async fn admit(&self, config: &Config) -> Option<OwnedSemaphorePermit> {
        let data_dir = Path::new(&config.data_dir);
        let ring = data_dir.join(format!("journal/{}.ring", config.shard_name()));
        if config.is_quorum() {
            reserve(&data_dir.join(LOCAL_STORE));
        }
        let mebibytes = reserve(&ring).div_ceil(1 << 20).min(self.mebibytes.into());
        self.free
            .clone()
            .acquire_many_owned(mebibytes as u32)
            .await
            .ok()
    }
}

/// Allocates and unshares all blocks of a file that is overwritten in place, and returns its size. A copied file may be
/// sparse or share its extents, so that a write to it would fail on a full disk. Recovery reports a missing or
/// irregular file.
fn reserve(path: &Path) -> u64 {
    let size = fs::metadata(path)
        .ok()
        .filter(|it| it.is_file())
        .map_or(0, |it| it.len());
    let allocate = || -> io::Result<()> {
        let file = OpenOptions::new().write(true).open(path)?;
        // A failed `fallocate` keeps what it got, which is all the free space of the disk.
        if !holes_fit(&file, size)? {
            return Err(Errno::NOSPC.into());
        }
        match os::unshare(&file, size).or_else(|error| match error {
            Errno::OPNOTSUPP | Errno::INVAL => os::allocate(&file, size),
            error => Err(error),
        }) {
            Ok(()) | Err(Errno::OPNOTSUPP | Errno::NOSYS) => Ok(()),
            Err(error) => Err(error.into()),
        }
    };
    // The broker starts all the same: it may be needed to delete a topic.
    if let Some(error) = (size > 0)
        .then(allocate)
        .and_then(Result::err)
        .filter(|it| it.kind() == io::ErrorKind::StorageFull)
    {
        let name = path.display();
        log(
            Level::WARN,
            &format!(
                "{name}: cannot reserve disk space: {error}. If the disk fills up, the broker may \
                                   stop until it is restarted with more free space"
            ),
        );
    }
    size
}

/// Reserves the space of the metadata log's two checkpoint files, and changes neither their size nor their content.
///
/// Every start appends to that log. On a full disk only a snapshot frees its journal, and that takes a manifest.
pub fn reserve_checkpoints(data_dir: &Path, journal_max_bytes: u64) {
    let bytes = journal_max_bytes / 16 + CHECKPOINT_MARGIN;
    let allocate = |name: &str| -> io::Result<()> {
        let mut options = OpenOptions::new();
        let file = options.write(true).create(true).open(data_dir.join(name))?;
        if holes_fit(&file, bytes)? {
            os::allocate_ahead(&file, bytes)?;
        }
        Ok(())
    };
    // The broker works without the reservation, and reports a full or failing disk when it writes.
    for name in [
        "journal/metadata.checkpoints0",
        "journal/metadata.checkpoints1",
    ] {
        let _ = allocate(name);
    }
}

/// Whether the file system has room for the blocks that a file lacks up to `size`.
fn holes_fit(file: &File, size: u64) -> io::Result<bool> {
    let (metadata, disk) = (file.metadata()?, fstatvfs(file)?);
    let holes = size.saturating_sub(metadata.blocks() * 512);
    Ok(holes <= disk.f_bavail.saturating_mul(disk.f_frsize))
}
