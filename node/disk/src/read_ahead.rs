//! Reads segments with direct I/O, and reads ahead, which the kernel does not do for direct I/O.
//!
//! A consumer has one fetch in flight, so without read-ahead the disk would idle while the client works. After a
//! sequential read, the disk thread reads the next range of the same size into a buffer, called a window. The core
//! verifies those bytes like any others.
//!
//! A read never returns bytes from before a completed change to its file. A window is registered before its file is
//! opened, a change removes the file's windows before it completes, and a removed window's bytes are discarded.

use std::collections::BTreeMap;
use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

use bytes::Bytes;
use seedlog_core::disk::{DiskRequest, Path as Name};

use crate::huge_pages::{Buffer, Pool, ALIGNED};
use crate::planted::planted;

/// The buffers for the direct reads of all shards. While none is free, reads go through the page cache.
pub static BUFFERS: Pool = Pool::new(48 << 20);
/// Read-ahead leaves this many bytes of the pool to reads that a client is waiting for.
pub const RESERVE: usize = 16 << 20;
/// An unused window releases its buffer after this time.
pub const KEPT_FOR: Duration = Duration::from_secs(1);

/// A buffer for a file's bytes from an offset on. `filled` counts the bytes of the whole blocks read so far.
#[derive(Debug)]
pub struct Blocks {
    buffer: Buffer,
    offset: u64,
    filled: usize,
}

/// Returns the read's offset within its first block, and the total size of the blocks that it touches.
fn span(offset: u64, len: usize) -> (usize, usize) {
    let before = (offset % ALIGNED as u64) as usize;
    (before, (before + len).next_multiple_of(ALIGNED))
}

impl Blocks {
    /// Takes a buffer for `len` bytes, if that leaves `reserve` bytes in [`BUFFERS`].
    pub fn new(offset: u64, len: usize, reserve: usize) -> Option<Blocks> {
        let buffer = BUFFERS.take(span(offset, len).1, reserve)?;
        Some(Blocks {
            buffer,
            offset,
            filled: 0,
        })
    }

    /// Reads the missing part of `len` bytes. Returns `None` if they do not fit, or the read fails or is short.
    pub fn fill(mut self, direct: &File, len: usize) -> Option<Blocks> {
        let (before, blocks) = span(self.offset, len);
        if self.filled >= blocks {
            return Some(self);
        }
        let available = self.buffer.as_mut().get_mut(self.filled..blocks)?;
        let at = self.offset - before as u64 + self.filled as u64;
        let end = self.filled + direct.read_at(available, at).ok()?;
        // Do not count a partial last block: the file may have grown by the next read.
        self.filled = end - end % ALIGNED;
        if planted!(KeepPartialBlock) {
            self.filled = blocks;
        }
        // Beyond the bytes that were read, the buffer holds its last user's records.
        (end >= before + len || planted!(ReturnStaleBuffer)).then_some(self)
    }

    /// Calls [`Blocks::fill`], and returns the requested bytes.
    pub fn read(self, direct: &File, len: usize) -> Option<Bytes> {
        let mut before = span(self.offset, len).0;
        if planted!(ReadFromBlockStart) {
            before = 0;
        }
        Some(Bytes::from_owner(self.fill(direct, len)?.buffer).slice(before..before + len))
    }
}

#[derive(Debug)]
struct Window {
    name: Name,
    range: Range<u64>,
    since: Instant,
    /// `None` while the read is in progress.
    blocks: Option<Blocks>,
}

/// A shard's read-ahead windows, by number. Each holds a buffer, so there are few.
#[derive(Debug, Default)]
pub struct Windows {
    listed: BTreeMap<u64, Window>,
    begun: u64,
}

impl Windows {
    /// Lists a window before it is read. Returns the number for [`Windows::end`].
    pub fn begin(&mut self, name: Name, range: Range<u64>, since: Instant) -> u64 {
        self.begun += 1;
        self.listed.insert(
            self.begun,
            Window {
                name,
                range,
                since,
                blocks: None,
            },
        );
        self.begun
    }

    /// Stores the result of the read, if it succeeded and the window is still listed.
    pub fn end(&mut self, number: u64, blocks: Option<Blocks>) {
        match self.listed.get_mut(&number) {
            Some(window) if blocks.is_some() => window.blocks = blocks,
            _ => drop(self.listed.remove(&number)),
        }
    }

    /// Takes the window that starts at exactly this offset.
    pub fn take(&mut self, name: &Name, offset: u64, now: Instant) -> Option<Blocks> {
        self.expire(now);
        let is_meant = |it: &Window| {
            it.range.start == offset && (it.name == *name || planted!(WindowOfAnotherFile))
        };
        let number = *self.listed.iter().find(|it| is_meant(it.1))?.0;
        self.listed.remove(&number)?.blocks
    }

    /// Drops the windows that this operation may have changed, whether it succeeded or failed.
    pub fn after(&mut self, request: &DiskRequest) {
        self.listed
            .retain(|_, Window { name, range, .. }| match request {
                DiskRequest::Write { file, offset, .. } => {
                    file != name
                        || *offset >= range.end.next_multiple_of(ALIGNED as u64)
                        || planted!(WindowOutlivesWrite)
                }
                DiskRequest::Truncate { file, .. } | DiskRequest::Unlink { file } => file != name,
                DiskRequest::Rename { from, to } => {
                    from != name && (to != name || planted!(WindowOutlivesRename))
                }
                DiskRequest::List { .. }
                | DiskRequest::Read { .. }
                | DiskRequest::Sync { .. }
                | DiskRequest::SyncMany { .. }
                | DiskRequest::SyncDir { .. }
                | DiskRequest::Allocate { .. }
                | DiskRequest::RemoveDir { .. } => true,
            });
    }

    /// Drops the windows that are older than [`KEPT_FOR`]. Returns whether any remain.
    pub fn expire(&mut self, now: Instant) -> bool {
        self.listed.retain(|_, it| now < it.since + KEPT_FOR);
        !self.listed.is_empty()
    }
}

/// A test that uses up [`BUFFERS`] would send the reads of the others through the page cache.
#[cfg(test)]
pub static POOL_USER: std::sync::Mutex<()> = std::sync::Mutex::new(());

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_whose_file_changes_while_it_is_read_is_not_kept() {
        let _exclusive = POOL_USER.lock();
        let (mut windows, name, now) = (Windows::default(), Name::from("0.log"), Instant::now());
        for (changed, is_kept) in [("0.log", false), ("1.log", true)] {
            let number = windows.begin(name.clone(), 7..9, now);
            windows.after(&DiskRequest::Unlink {
                file: changed.into(),
            });
            windows.end(number, Blocks::new(7, 2, 0));
            assert_eq!(windows.take(&name, 7, now).is_some(), is_kept);
        }
    }
}
